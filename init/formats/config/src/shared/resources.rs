//! Kinds of resources: the members of groups, and the role that a group gives to one of them.
//!
//! Each kind has one place for its table in the file, its checks, the cost of a change, and its
//! translation for the engine and the node. The rest of the crate finds resources by their names in
//! [`Resources`]. A new kind is registered
//!
//! - here, in [`Resources`] and `assembly::check::read_resources`
//! - in `read.rs`, with the header of its table
//! - in `cluster.rs`: its list in `Cluster`, with `#[serde(skip)]`, and its case of `Member`
//! - in `identity.rs`, which hashes the list only if a file has it: other files keep their hash
//! - in `assembly/changes.rs`, with its list
//! - in `lower.rs`, which numbers all resources
//! - where only some kinds are allowed, or their order matters, which the compiler does not notice:
//!   `group.rs`, `group/clones.rs`, `group/moves.rs` and `group/role/everywhere.rs`

use core::ops::Range;

use kodo_settings::network::Cidr;
use toml::Spanned;

use super::value::Name;
use crate::cluster::{Member, Service, Vip, Volume};
use crate::diagnostic::DiagnosticSink;

/// All resources of a file.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    pub(crate) services: Vec<Service>,
    pub(crate) vips: Vec<Vip>,
    /// The addresses of all VIPs, with their places.
    pub(crate) vip_addresses: Vec<Spanned<Cidr>>,
    pub(crate) volumes: Vec<Volume>,
    /// The place of `mount` in each volume.
    pub(crate) volume_mounts: Vec<Range<usize>>,
    /// The names by which groups refer to their members.
    pub(crate) names: Vec<(Spanned<String>, Member)>,
    /// Whether all resources could be read.
    pub(crate) complete: bool,
}

impl Resources {
    /// Registers a resource's name, and reports an error if the name is already in use.
    pub(crate) fn register(
        &mut self,
        sink: &mut DiagnosticSink<'_>,
        name: &Spanned<Name>,
        member: Member,
    ) {
        let place = name.span();
        let name = &name.get_ref().0;
        let mut names = self.names.iter();
        if let Some((first, _)) =
            names.find(|(known, _)| known.get_ref().eq_ignore_ascii_case(name))
        {
            self.complete = false;
            sink.error(&place, format!("the name `{name}` is already in use"))
                .see(first, "by this one")
                .because("services, VIPs and volumes share one namespace")
                .help("choose another name; letter case is ignored");
        }
        self.names.push((Spanned::new(place, name.clone()), member));
    }

    /// The member with this name.
    pub(crate) fn named(&self, name: &str) -> Option<Member> {
        let mut names = self.names.iter();
        names.find(|(known, _)| known.get_ref() == name).map(|(_, member)| *member)
    }

    /// The name of a member, and its place.
    pub(crate) fn name(&self, member: Member) -> &Spanned<String> {
        let mut names = self.names.iter();
        let found = names.find(|(_, known)| *known == member);
        found.map_or_else(|| unreachable!("every resource has a name"), |(name, _)| name)
    }
}
