//! `[[colocation]]` and `[[order]]`: rules between groups.
//!
//! Checks each rule by itself, in pairs and in cycles. `clash` finds out whether all rules together
//! leave a place for every group.

use core::ops::Range;

use kodo_config_derive::Documented;
use kodo_engine::config::Affinity;
use kodo_engine::limits;
use serde::Deserialize;
use toml::Spanned;

use super::Groups;
use super::circles::{self, Edge};
use super::role::{self, Promotions};
use crate::cluster::{Colocation, Order};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::check::{suggest, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::value::{Choice, Name, Text};

/// Keeps two groups [together or apart](../configure/placement.md).
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct ColocationTable {
    /// The dependent group, which is placed according to `with`.
    pub(crate) group: Text<Name>,
    /// The group whose node decides where `group` runs.
    pub(crate) with: Text<Name>,
    /// `"must"`, `"never"`, or a number.
    pub(crate) score: Text<Affinity>,
}

/// The [order](../configure/placement.md) in which two groups start and stop.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct OrderTable {
    /// The group that starts first and stops last.
    pub(crate) first: Text<Name>,
    /// The group that starts second and stops first.
    pub(crate) then: Text<Name>,
    /// `"should"`: the order applies only when both groups start or stop together.
    ///
    /// Default: `"must"`
    pub(crate) kind: Option<Text<OrderKind>>,
}

/// The values of an order's `kind`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderKind {
    Must,
    Should,
}

impl Choice for OrderKind {
    const WHAT: &'static str = "a kind of order constraint";
    const WORDS: &'static [(&'static str, Self)] =
        &[("must", Self::Must), ("should", Self::Should)];
}

/// All rules between groups. A colocation has the place of its score, an order that of its first
/// group.
#[derive(Debug, Default)]
pub(crate) struct Constraints {
    pub(crate) colocations: Vec<Spanned<Colocation>>,
    pub(crate) orders: Vec<Spanned<Order>>,
}

/// Reads all colocations and orders. Those that follow from `promotes` come first.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    (colocations, orders): (Vec<Entry<ColocationTable>>, Vec<Entry<OrderTable>>),
    nodes: &Nodes,
    groups: &Groups,
    promotes: &Promotions,
) -> Constraints {
    let (pairs, implied): (Vec<_>, Vec<_>) =
        role::implied_constraints(promotes).into_iter().unzip();
    let mut spans: Vec<_> = pairs.iter().map(Spanned::span).collect();
    spans.extend(colocations.iter().map(|entry| entry.span.clone()));
    refuse_too_many(sink, "colocations", &spans, limits::COLOCATIONS);
    let mut is_within_limits = spans.len() <= limits::COLOCATIONS;
    let mut spans: Vec<_> = implied.iter().map(Spanned::span).collect();
    spans.extend(orders.iter().map(|entry| entry.span.clone()));
    refuse_too_many(sink, "orders", &spans, limits::ORDERS);
    is_within_limits &= spans.len() <= limits::ORDERS;
    let mut read = Constraints { colocations: pairs, orders: implied };
    for Entry { value: raw, .. } in colocations {
        let score = take_parsed(sink, raw.score);
        let pair = find_two_groups(sink, (raw.group, raw.with), "colocation", nodes, groups);
        if let (Some(score), Some((group, with))) = (score, pair) {
            refuse_following_clone(sink, groups, &group, &score);
            let group = group.into_inner();
            let with = with.into_inner();
            let affinity = *score.get_ref();
            let pair = Colocation { group, with, affinity };
            read.colocations.push(Spanned::new(score.span(), pair));
        }
    }
    for Entry { value: raw, .. } in orders {
        let has_kind = raw.kind.is_some();
        let kind = raw.kind.and_then(|text| take_parsed(sink, text));
        let is_kind_valid = has_kind == kind.is_some();
        let must = kind.is_none_or(|kind| kind.into_inner() == OrderKind::Must);
        let pair = find_two_groups(sink, (raw.first, raw.then), "order", nodes, groups);
        if let (Some((first, then)), true) = (pair, is_kind_valid) {
            let place = first.span();
            let first = first.into_inner();
            let then = then.into_inner();
            let order = Order { first, then, must };
            read.orders.push(Spanned::new(place, order));
        }
    }
    if is_within_limits {
        report_duplicates(sink, groups, &read);
        circles::validate(sink, groups, &edges(&read));
    }
    read
}

/// The position of the group with this name, and the place of the name.
pub(crate) fn find_group(
    sink: &mut DiagnosticSink<'_>,
    text: Text<Name>,
    nodes: &Nodes,
    groups: &Groups,
) -> Option<Spanned<usize>> {
    let name = take_parsed(sink, text)?;
    let place = name.span();
    let name = name.into_inner().0;
    let found = groups.list.iter().position(|group| group.name == name);
    if found.is_none() && groups.complete {
        let known: Vec<&str> = groups.list.iter().map(|group| group.name.as_str()).collect();
        let node = nodes.list.iter().any(|node| node.display_name() == name);
        let item = sink.error(&place, format!("there is no group `{name}`"));
        match known[..] {
            _ if node => item.help(format!(
                "`{name}` is a node; use a `[[location]]` to relate a group to a node"
            )),
            [] => item.help("define it in a `[[group]]` table"),
            _ => suggest(item, &name, &known),
        };
    }
    found.map(|group| Spanned::new(place, group))
}

/// Resolves the two group names of a constraint, and refuses the same group twice. `what` names the
/// kind of constraint.
fn find_two_groups(
    sink: &mut DiagnosticSink<'_>,
    (one, other): (Text<Name>, Text<Name>),
    what: &str,
    nodes: &Nodes,
    groups: &Groups,
) -> Option<(Spanned<usize>, Spanned<usize>)> {
    let one = find_group(sink, one, nodes, groups);
    let other = find_group(sink, other, nodes, groups);
    let one = one?;
    let other = other?;
    if one.get_ref() == other.get_ref() {
        let name = &groups.list[*one.get_ref()].name;
        sink.error(&other, format!("this constraint relates `{name}` to itself"))
            .see(&one, "the same group")
            .help(format!("name two groups, or remove the {what}"));
        return None;
    }
    Some((one, other))
}

/// Refuses a clone that follows another group.
fn refuse_following_clone(
    sink: &mut DiagnosticSink<'_>,
    groups: &Groups,
    group: &Spanned<usize>,
    score: &Spanned<Affinity>,
) {
    let Some(clones) = &groups.places[*group.get_ref()].clones else {
        return;
    };
    if *score.get_ref() == Affinity::Never {
        return;
    }
    let name = &groups.list[*group.get_ref()].name;
    sink.error(group, format!("the clone `{name}` cannot follow another group"))
        .see(clones, "it runs on several nodes at once")
        .because("clones are placed first, so the other group has no node yet")
        .help(
            "swap `group` and `with`, so that the other group follows the clone; or write \
             \"never\"",
        );
}

/// Reports pairs of groups that have the same kind of constraint twice. The module `clash` reports
/// a "must" together with a "never", with a better explanation.
fn report_duplicates(sink: &mut DiagnosticSink<'_>, groups: &Groups, all: &Constraints) {
    let name = |group: usize| &groups.list[group].name;
    let mut seen = UniqueValues::new();
    for colocation in &all.colocations {
        let Colocation { group, with, affinity } = *colocation.get_ref();
        // The rule is the same in both directions.
        let (one, other) = match affinity {
            Affinity::Never => (group.min(with), group.max(with)),
            Affinity::Must | Affinity::Score(_) => (group, with),
        };
        let key = (one, other, affinity == Affinity::Never);
        if let Some(first) = seen.insert(key, colocation.span()) {
            report_duplicate(
                sink,
                colocation.span(),
                first,
                format!("`{}` and `{}` already have a colocation", name(group), name(with)),
            );
        }
    }
    let mut seen = UniqueValues::new();
    for order in &all.orders {
        let Order { first, then, .. } = *order.get_ref();
        if let Some(place) = seen.insert((first, then), order.span()) {
            report_duplicate(
                sink,
                order.span(),
                place,
                format!("`{}` is already ordered before `{}`", name(first), name(then)),
            );
        }
    }
}

fn report_duplicate(
    sink: &mut DiagnosticSink<'_>,
    place: Range<usize>,
    first: Range<usize>,
    message: String,
) {
    sink.error(place, message).see(first, "here").help("keep one of the two");
}

/// The edges that must not form a cycle: those of orders, then those of "must" colocations.
fn edges(all: &Constraints) -> [Vec<Edge>; 2] {
    let orders = all.orders.iter().map(|order| Edge {
        from: order.get_ref().first,
        to: order.get_ref().then,
        place: order.span(),
    });
    let must = |pair: &&Spanned<Colocation>| pair.get_ref().affinity == Affinity::Must;
    let follows = all.colocations.iter().filter(must).map(|pair| Edge {
        from: pair.get_ref().group,
        to: pair.get_ref().with,
        place: pair.span(),
    });
    [orders.collect(), follows.collect()]
}
