//! `[[location]]`: scores of single nodes for a group, beside its `prefer`.

use kodo_config_derive::Documented;
use serde::Deserialize;
use toml::Spanned;

use super::Groups;
use super::constraints::find_group;
use crate::cluster::{Location, LocationScore};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::check::take_parsed;
use crate::shared::entry::Entry;
use crate::shared::lists::UniqueValues;
use crate::shared::value::{self, Name, Text};

/// Changes a group's [score](../configure/placement.md) on some nodes.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The group.
    pub(crate) group: Text<Name>,
    /// The node.
    pub(crate) node: Option<Text<Name>>,
    /// Instead of `node`: a list of nodes.
    pub(crate) nodes: Option<Spanned<Vec<Text<Name>>>>,
    /// A number added to the group's score on these nodes, or `"never"`.
    pub(crate) score: Text<LocationScore>,
}

/// Checks each `[[location]]`, and adds its score to the group.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    nodes: &Nodes,
    groups: &mut Groups,
) {
    let mut seen = UniqueValues::new();
    for Entry { span, value: raw, .. } in tables {
        let group = find_group(sink, raw.group, nodes, groups);
        let worth = take_parsed(sink, raw.score);
        let both = raw.node.as_ref().map(value::Text::span);
        let both = both.zip(raw.nodes.as_ref().map(Spanned::span));
        if let Some((one, several)) = both {
            sink.error(several, "this location has both `node` and `nodes`")
                .see(one, "already listed here")
                .help("write `node` for one, or `nodes` for several");
            continue;
        }
        let list = raw.nodes.map(Spanned::into_inner);
        let names: Vec<_> = raw.node.into_iter().chain(list.into_iter().flatten()).collect();
        if names.is_empty() {
            sink.error(span, "this location names no node")
                .help("write `node = \"...\"` for one, or `nodes = [...]` for several");
            continue;
        }
        let reason = "a location gives a score to a node that can run the group";
        let found: Vec<_> =
            names.into_iter().filter_map(|text| nodes.find_by_name(sink, text, reason)).collect();
        let (Some(group), Some(worth)) = (group, worth) else {
            continue;
        };
        for node in found {
            let first = seen.insert((*group.get_ref(), *node.get_ref()), node.span());
            if let Some(first) = first {
                sink.error(
                    &node,
                    format!(
                        "`{}` has two locations for `{}`",
                        groups.list[*group.get_ref()].name,
                        nodes.list[*node.get_ref()].display_name()
                    ),
                )
                .see(first, "the first one")
                .help("remove one of the two");
                continue;
            }
            add_location(sink, groups, *group.get_ref(), &node, *worth.get_ref(), nodes);
        }
    }
    for group in &mut groups.list {
        group.locations.sort_by_key(|location| location.node);
    }
}

/// Adds a location to a group, unless the node cannot run the group anyway.
fn add_location(
    sink: &mut DiagnosticSink<'_>,
    groups: &mut Groups,
    at: usize,
    node: &Spanned<usize>,
    worth: LocationScore,
    nodes: &Nodes,
) {
    let group = &mut groups.list[at];
    let places = &mut groups.places[at];
    let title = nodes.list[*node.get_ref()].display_name();
    if !group.prefer.contains(node.get_ref())
        && let Some(prefer) = &places.prefer
    {
        sink.error(node, format!("`{}` never runs on `{title}`", group.name))
            .see(prefer, "not listed here")
            .because(
                "`prefer` lists the nodes that may run a group; a location only scores or bans \
                 one of them",
            )
            .help(format!("add `{title}` to its `prefer`, or remove the location"));
        return;
    }
    if worth == LocationScore::Never {
        places.never.push(node.clone());
    }
    group.locations.push(Location { node: *node.get_ref(), worth });
}
