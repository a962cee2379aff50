//! Checks the `persistent` directories of a group's services against its volume.

use std::collections::BTreeMap;

use toml::Spanned;

use crate::cluster::{Member, Recipe, Service, Volume};
use crate::diagnostic::DiagnosticSink;
use crate::shared::place::is_within;
use crate::shared::resources::Resources;

/// Checks that each `persistent` directory of the group's services links into its volume.
pub(super) fn check(
    sink: &mut DiagnosticSink<'_>,
    members: &[Spanned<Member>],
    resources: &Resources,
) {
    let volume = members.iter().find_map(|member| member.get_ref().volume());
    let volume = volume.map(|at| &resources.volumes[at]);
    let mut sources = BTreeMap::new();
    for service in members.iter().filter_map(|member| member.get_ref().service()) {
        let title = resources.name(Member::Service(service));
        let Some(layout) = resources.services[service].layout() else { continue };
        for (from, to) in &layout.persistent {
            if let Some(help) = remedy(volume, from, to) {
                sink.error(title, format!("`persistent` cannot keep {from} in {to}"))
                    .because("each entry must link a directory outside the volume to one inside")
                    .help(help);
            }
            if let Some(other) = sources.insert(to, from).filter(|other| *other != from) {
                sink.warning(title, format!("`persistent` keeps both {other} and {from} in {to}"))
                    .help("give each its own directory, unless they are to share their files");
            }
            if let Some(similar) = volume.and_then(|volume| misspelling(&volume.durable, to)) {
                sink.warning(title, format!("{to} is not durable, but {similar} is"))
                    .help("if that is a typo, correct the volume's `durable` or this `persistent`");
            }
        }
        if let Some(volume) = volume.filter(|volume| volume.partition().is_some()) {
            warn_unless_durable(sink, title, &resources.services[service], volume);
        }
    }
}

/// Reports a service that has persistent directories, of which none is durable.
fn warn_unless_durable(
    sink: &mut DiagnosticSink<'_>,
    title: &Spanned<String>,
    service: &Service,
    volume: &Volume,
) {
    let Some(root) = service.kind.root() else { return };
    let mut targets = root.layout.persistent.values();
    let is_meant =
        |to: &String| is_covered(&volume.durable, to) || misspelling(&volume.durable, to).is_some();
    let Some(first) = targets.clone().next().filter(|_| !targets.any(is_meant)) else { return };
    let message = format!("a power loss can lose the last uploads of `{}`", service.name);
    // Another program may be a database, which syncs its writes.
    let has_uploads =
        matches!(&root.recipe, Some(Recipe::Ready(name)) if name == "php" || name == "python");
    let item = if has_uploads { sink.warning(title, message) } else { sink.note(title, message) };
    item.because("none of its `persistent` directories is durable, and few applications sync the files that they write")
        .help(format!("add \"{first}\" to `durable` in the `[[volume]]`"));
}

/// Whether `target` is in a durable directory, or contains one.
fn is_covered(durable: &[String], target: &str) -> bool {
    durable.iter().any(|path| is_within(target, path) || is_within(path, target))
}

/// Returns a help text if the directory `from` cannot be linked to `to` on the volume, or `None` if
/// the link is valid.
fn remedy(volume: Option<&Volume>, from: &str, to: &str) -> Option<String> {
    let Some(Volume { mount, .. }) = volume else {
        return Some("give its group a `[[volume]]`".to_owned());
    };
    let is_valid =
        is_within(to, mount) && to != mount && !is_within(from, mount) && !is_within(mount, from);
    let example = format!("{{ \"/var/lib/app\" = \"{mount}/app\" }}");
    (!is_valid)
        .then(|| format!("write the service's directory, and then one below {mount}: {example}"))
}

/// If `target` overlaps no durable directory, finds one whose path differs from it by one typo.
fn misspelling<'a>(durable: &'a [String], target: &str) -> Option<&'a String> {
    durable
        .iter()
        .find(|path| !is_covered(durable, target) && strsim::osa_distance(path, target) == 1)
}
