//! `promotes`: a group that gives one instance of a clone a role.
//!
//! Checks which clones a group may promote, and adds two rules: the group runs with the clone and
//! starts after it. All later checks treat these rules like those that are written in the file.

pub(crate) mod everywhere;

use core::time::Duration;

use kodo_engine::config::Affinity;
use kodo_engine::{ResourceId, config as engine, limits};
use toml::Spanned;

use super::constraints::find_group;
use super::{Groups, moves};
use crate::cluster::{Cluster, Colocation, Member, Order, Service};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::fixed::{fixed_string, id};
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::resources::Resources;
use crate::shared::value::{Name, Text};

/// The groups that promote, by position, with their clones and the place of `promotes`.
pub(crate) type Promotions = Vec<(usize, Spanned<usize>)>;

/// Links each group that has `promotes` to its clone. `texts` has the position of each such group,
/// with the name of its clone.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    texts: Vec<(usize, Text<Name>)>,
    nodes: &Nodes,
    resources: &Resources,
    groups: &mut Groups,
) -> Promotions {
    let mut promotes: Promotions = Vec::new();
    let mut taken = UniqueValues::new();
    let is_complete = groups.complete && resources.complete;
    for (group, text) in texts {
        let Some(clone) = find_group(sink, text, nodes, groups) else {
            groups.complete = false;
            continue;
        };
        let place = clone.span();
        let clone_index = *clone.get_ref();
        if let Some(first) = taken.insert(clone_index, place.clone()) {
            let name = &groups.list[clone_index].name;
            sink.error(place, format!("`{name}` is already promoted by another group"))
                .see(first, "here")
                .because("two groups could promote two instances at once")
                .help("keep one of the two groups; it can have several VIPs");
        } else if let Some(service) =
            find_promotable_service(sink, groups, resources, group, &clone)
        {
            let member = Spanned::new(place, Member::Service(service));
            let promoter = &groups.list[group];
            let places = &groups.places[group];
            moves::check_failure_timeout(
                sink,
                promoter.failure_timeout,
                places.failure_timeout.clone(),
                places.name.clone(),
                &[member],
                resources,
            );
            groups.list[group].promotes = Some(clone_index);
            promotes.push((group, clone));
        }
    }
    for (group, clone) in &promotes {
        let spans = vec![clone.span(); groups.list[*group].members.len() + 1];
        refuse_too_many(
            sink,
            "members in this group, including the promoted role",
            &spans,
            limits::MEMBERS,
        );
    }
    if is_complete {
        warn_of_unpromoted_services(sink, groups, resources);
    }
    promotes
}

/// The rules that follow from `promotes`.
pub(crate) fn implied_constraints(
    promotes: &Promotions,
) -> Vec<(Spanned<Colocation>, Spanned<Order>)> {
    let rules = promotes.iter().map(|(group, clone)| {
        let group = *group;
        let with = *clone.get_ref();
        let place = clone.span();
        let affinity = Affinity::Must;
        let colocation = Colocation { group, with, affinity };
        let order = Order { first: with, then: group, must: true };
        (Spanned::new(place.clone(), colocation), Spanned::new(place, order))
    });
    rules.collect()
}

/// Finds the service of a clone that a group may promote, or reports why there is none.
fn find_promotable_service(
    sink: &mut DiagnosticSink<'_>,
    groups: &Groups,
    resources: &Resources,
    group: usize,
    clone: &Spanned<usize>,
) -> Option<usize> {
    let clone_index = *clone.get_ref();
    let name = &groups.list[clone_index].name;
    let own_name = &groups.list[group].name;
    if clone_index == group {
        sink.error(clone, format!("`{own_name}` cannot promote itself")).help(
            "write two groups: a clone of the service, and one that promotes it and has the VIP",
        );
        return None;
    }
    if let Some(clones) = &groups.places[group].clones {
        sink.error(clone, "a clone cannot promote another group")
            .see(clones, "it runs on several nodes at once")
            .because("only one instance is promoted at a time")
            .help("remove `clones` here: the promoting group runs on one node");
        return None;
    }
    if groups.places[clone_index].clones.is_none() {
        sink.error(clone, format!("`{name}` is not a clone"))
            .see(&groups.places[clone_index].name, "it runs on one node at a time")
            .because("one of several running instances is promoted; the others are standbys")
            .help(format!(
                "write `clones = \"all\"` in `{name}`, or put its members into `{own_name}`"
            ));
        return None;
    }
    let members = groups.list[clone_index].members.iter();
    let services = members.filter_map(|member| member.service());
    let services = services.filter(|at| resources.services[*at].promotable);
    let services: Vec<usize> = services.collect();
    match services[..] {
        [service] => Some(service),
        [] => {
            sink.error(clone, format!("nothing in `{name}` can be promoted"))
                .see(&groups.places[clone_index].name, "none of its members is promotable")
                .help("write `promotable = true` in the `[[service]]` that supports promotion");
            None
        }
        [one, other, ..] => {
            sink.error(clone, format!("`{name}` has two promotable services"))
                .see(resources.name(Member::Service(one)), "this one")
                .see(resources.name(Member::Service(other)), "and this one")
                .because(
                    "a group promotes one service, because two services might be promoted on \
                     different nodes",
                )
                .help("give each service its own clone, and a group that promotes it");
            None
        }
    }
}

/// Warns of promotable services that no group promotes.
fn warn_of_unpromoted_services(
    sink: &mut DiagnosticSink<'_>,
    groups: &Groups,
    resources: &Resources,
) {
    for (name, member) in &resources.names {
        let service = member.service();
        let promotable = service.is_some_and(|at| resources.services[at].promotable);
        let mut promoted = groups.list.iter().filter_map(|group| group.promotes);
        let promoted = promoted.any(|clone| groups.list[clone].members.contains(member));
        if promotable && !promoted && !sink.has_errors() {
            sink.warning(name, format!("`{}` is never promoted", name.get_ref()))
                .because("it is promotable, but no group promotes it")
                .help("write a `[[group]]` that `promotes` its clone, or remove `promotable`");
        }
    }
}

impl Cluster {
    /// Each group that promotes or has a service that runs everywhere, and the service that gets
    /// the role. If there are several, it is the last one: the others are ready before it.
    pub(crate) fn roles(&self) -> impl Iterator<Item = (usize, usize)> {
        let groups = self.groups.iter().enumerate();
        groups.filter_map(|(group, rule)| {
            let members = self.groups[rule.promotes?].members.iter();
            let mut services = members.rev().filter_map(|member| member.service());
            let service = services.find(|at| self.services[*at].has_role());
            Some((group, service?))
        })
    }
}

/// The role of the service at a position, for the engine.
pub(crate) fn resource(
    service: &Service,
    position: usize,
    act_timeout: Duration,
) -> engine::Resource {
    let config = service.config();
    engine::Resource {
        name: role_name(service),
        exclusivity: engine::Exclusivity::Promoted(ResourceId(id(position))),
        spec_hash: service.spec_hash(),
        starts_early: false,
        // A hook may take as long as a start or a stop, and so may its confirmation.
        start_timeout: config.start_bound() + act_timeout,
        stop_timeout: config.stop_bound() + act_timeout,
    }
}

/// The name of a service's role. It has a space, so it differs from all names in the file.
fn role_name<const N: usize>(service: &Service) -> heapless::String<N> {
    let what = if service.everywhere { " in use" } else { " role" };
    let name = &service.name[..service.name.len().min(N - what.len())];
    fixed_string(&format!("{name}{what}"))
}
