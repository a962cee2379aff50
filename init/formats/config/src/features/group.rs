//! `[[group]]`: its members, the nodes that may run it, and its weight. `moves` checks when it
//! moves.

pub(crate) mod changes;
mod circles;
pub(crate) mod clones;
pub(crate) mod constraints;
mod failures;
pub(crate) mod locations;
mod moves;
pub(crate) mod role;
pub(crate) mod room;
pub(crate) mod rules;

use core::ops::Range;
use core::time::Duration;

use kodo_config_derive::Documented;
use kodo_engine::config::{Failback, HealthRule, OnStopFailure};
use kodo_engine::limits;
use kodo_engine::operator::tag;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Group, Member};
use crate::diagnostic::DiagnosticSink;
use crate::features::node::Nodes;
use crate::shared::check::{suggest, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::{UniqueValues, refuse_too_many};
use crate::shared::resources::Resources;
use crate::shared::value::{Clones, Name, Text};

/// Services and addresses that move together: [where groups run](../configure/placement.md).
///
/// Change: live
#[derive(Clone, Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name.
    ///
    /// Change: restart
    pub(crate) name: Text<Name>,
    /// `true`: the group holds data, and fails over only when the old node has stopped for certain.
    ///
    /// Default: `false`
    ///
    /// Change: restart
    pub(crate) guarded: Option<Spanned<bool>>,
    /// Volumes, services and VIPs, started in this order and stopped in reverse.
    ///
    /// Change: restart; live for VIPs
    pub(crate) members: Spanned<Vec<Text<Name>>>,
    /// The nodes that may run it, the best first.
    ///
    /// Default: all nodes, in the file's order
    pub(crate) prefer: Option<Spanned<Vec<Text<Name>>>>,
    /// When not all groups can run, those with higher numbers run.
    ///
    /// Default: `0`
    pub(crate) priority: Option<Spanned<i16>>,
    /// How much of a node's `capacity` it takes.
    ///
    /// Default: `0`
    pub(crate) weight: Option<Spanned<u16>>,
    /// The group runs on this many nodes at once, or on `"all"`.
    ///
    /// Change: restart
    pub(crate) clones: Option<Text<Clones>>,
    /// The name of a group with `clones`. The clone's instance on the node that runs this group is
    /// promoted to primary.
    ///
    /// Change: restart
    pub(crate) promotes: Option<Text<Name>>,
    /// How much higher another node's score must be for a failback. Not allowed with
    /// `failback = "manual"`.
    ///
    /// Default: `0`
    pub(crate) stickiness: Option<Spanned<i32>>,
    /// Whether the group returns to a better node by itself: `"manual"` never, `"auto"` at once,
    /// `"delayed"` after `failback_delay`.
    ///
    /// Default: `"manual"`
    pub(crate) failback: Option<Text<moves::FailbackRule>>,
    /// With `failback = "delayed"`: how long the better node must have been healthy.
    pub(crate) failback_delay: Option<Text<Duration>>,
    /// The group leaves a node after this many failures there.
    ///
    /// Default: `3`
    pub(crate) migration_threshold: Option<Spanned<u8>>,
    /// After this long without a failure, the failure count is cleared.
    ///
    /// Default: `"10min"`
    pub(crate) failure_timeout: Option<Text<Duration>>,
    /// Whether the group leaves [an unhealthy node](../configure/placement.md#node-health):
    /// `"migrate-on-red"`, `"only-green"`.
    ///
    /// Default: `"none"`
    pub(crate) health: Option<Text<HealthRule>>,
    /// `false`: a failed start is retried on the same node.
    ///
    /// Default: `true`
    pub(crate) start_failure_is_fatal: Option<Spanned<bool>>,
    /// `false`: the group [keeps
    /// running](../configure/placement.md#a-gateway-with-a-proxy-or-a-service) even if its proxies
    /// and hot standbys fail on every node.
    ///
    /// Default: `true`
    ///
    /// Change: restart
    pub(crate) requires_services: Option<Spanned<bool>>,
    /// `true`: if the group is [banned](../configure/placement.md#bans) after failures and no node
    /// may run it, the bans are lifted after a back-off. `false`: the bans stay.
    ///
    /// Default: `true`
    pub(crate) retry_when_down: Option<Spanned<bool>>,
    /// If a member cannot be stopped, the node resets itself (self-fencing, without a BMC); with
    /// `"block"` the group stays blocked until `kodo cleanup`.
    ///
    /// Default: `"fence"`
    pub(crate) on_stop_failure: Option<Text<OnStopFailure>>,
}

/// All groups, and some places in the file for messages.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    pub(crate) list: Vec<Group>,
    /// One for each group in `list`.
    pub(crate) places: Vec<GroupSpans>,
    /// Whether all groups could be read.
    pub(crate) complete: bool,
    /// No group lacks a member because of an error that was reported.
    pub(crate) has_all_members: bool,
    /// The place of `guarded` in the first guarded group.
    pub(crate) guarded: Option<Range<usize>>,
    /// The members of the first group that has no VIP, is not guarded, is not a clone and promotes
    /// nothing.
    pub(crate) without_vip: Option<Range<usize>>,
    /// The place of `promotes` in the first group that has it and is not guarded.
    pub(crate) unguarded_promotion: Option<Range<usize>>,
}

/// The places of a group's settings, if they are written.
#[derive(Debug)]
pub(crate) struct GroupSpans {
    pub(crate) name: Range<usize>,
    pub(crate) prefer: Option<Range<usize>>,
    pub(crate) weight: Option<Range<usize>>,
    pub(crate) clones: Option<Range<usize>>,
    pub(crate) failure_timeout: Option<Range<usize>>,
    pub(crate) requires_services: Option<Range<usize>>,
    /// The nodes that never run the group.
    pub(crate) never: Vec<Spanned<usize>>,
}

/// What a kind of resource requires of its group: gets the group's table, its members, and its
/// `on_stop_failure`.
pub(crate) type CheckMembers =
    fn(&mut DiagnosticSink<'_>, &Entry<Table>, &[Spanned<Member>], OnStopFailure, &Resources);

/// Reads all groups. Also returns the position of each group that has `promotes`, with that key's
/// value. Checks references only if all tables that they may refer to could be read.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    tables: Vec<Entry<Table>>,
    nodes: &Nodes,
    resources: &Resources,
    readable: bool,
    check_members: CheckMembers,
) -> (Groups, Vec<(usize, Text<Name>)>) {
    let mut promotes = Vec::new();
    refuse_too_many(sink, "groups", &tables, limits::GROUPS);
    let has_no_groups = tables.is_empty();
    let mut names = UniqueValues::new();
    let mut tags = UniqueValues::new();
    let mut used: UniqueValues<Member> = UniqueValues::new();
    let mut complete = readable && resources.complete;
    let mut groups = Groups { complete: readable, ..Groups::default() };
    for table in tables {
        let raw = &table.value;
        let name = take_parsed(sink, raw.name.clone());
        if let Some(name) = &name {
            check_name_is_unique(sink, name, &mut names, &mut tags);
        }
        let members = read_members(sink, raw, resources, &mut used, &mut complete);
        let guarded = raw.guarded.as_ref().filter(|guarded| *guarded.get_ref());
        if let Some(guarded) = guarded {
            groups.guarded.get_or_insert(guarded.span());
        }
        let clones = raw.clones.clone().and_then(|text| take_parsed(sink, text));
        if let Some(clones) = &clones {
            clones::refuse_exclusive_members(sink, clones, &members, guarded, &resources.vips);
        }
        let mut group = Group {
            name: name.as_ref().map_or(String::new(), |name| name.get_ref().0.clone()),
            guarded: guarded.is_some(),
            members: members.iter().map(|member| *member.get_ref()).collect(),
            prefer: read_prefer(sink, raw.prefer.clone(), nodes),
            locations: Vec::new(),
            priority: raw.priority.clone().map_or(0, Spanned::into_inner),
            weight: raw.weight.clone().map_or(0, Spanned::into_inner),
            clones: clones.as_ref().map(|clones| clones::requested_instances(*clones.get_ref())),
            promotes: None,
            stickiness: 0,
            failback: Failback::Manual,
            migration_threshold: 3,
            failure_timeout: Duration::from_secs(600),
            health: HealthRule::None,
            start_failure_is_fatal: true,
            retry_when_down: true,
            requires_services: raw.requires_services.as_ref().is_none_or(|word| *word.get_ref()),
            optional_clone: None,
            on_stop_failure: OnStopFailure::Fence,
        };
        let place = raw.members.span();
        let name_span = name.as_ref().map_or(place.clone(), Spanned::span);
        let moves = moves::read(sink, &table, &name_span, &members, resources, &mut group);
        let failures = failures::read(sink, raw, &mut group);
        check_members(sink, &table, &members, group.on_stop_failure, resources);
        let has_vip = members.iter().any(|member| matches!(member.get_ref(), Member::Vip(_)));
        match table.place("promotes") {
            Some(role) if guarded.is_none() => {
                groups.unguarded_promotion.get_or_insert(role);
            }
            None if guarded.is_none() && !has_vip && raw.clones.is_none() => {
                groups.without_vip.get_or_insert(place);
            }
            _ => {}
        }
        let are_clones_valid = raw.clones.is_some() == clones.is_some();
        if name.is_none() || moves.is_none() || failures.is_none() || !are_clones_valid {
            groups.complete = false;
            continue;
        }
        groups.places.push(GroupSpans {
            name: name_span,
            prefer: table.place("prefer"),
            weight: table.place("weight"),
            clones: table.place("clones"),
            failure_timeout: table.place("failure_timeout"),
            requires_services: table.place("requires_services"),
            never: Vec::new(),
        });
        promotes.extend(table.value.promotes.map(|text| (groups.list.len(), text)));
        groups.list.push(group);
    }
    groups.has_all_members = complete;
    if complete {
        report_ungrouped_resources(sink, resources, &used);
    }
    if has_no_groups && readable {
        sink.warning(0..0, "the file has no `[[group]]`")
            .because("the cluster runs only groups; without one it only monitors the nodes")
            .help("write a `[[group]]` with the services and VIPs that belong together as its `members`");
    }
    (groups, promotes)
}

/// Refuses a name that can be confused with another group's.
fn check_name_is_unique(
    sink: &mut DiagnosticSink<'_>,
    name: &Spanned<Name>,
    names: &mut UniqueValues<String>,
    tags: &mut UniqueValues<u32>,
) {
    let place = name.span();
    let word = name.get_ref().0.as_str();
    if let Some(first) = names.insert(word.to_lowercase(), place.clone()) {
        sink.error(name, format!("two groups are named `{word}`"))
            .see(first, "the first one")
            .help("give every group a unique name; letter case is ignored");
    }
    if let Some(first) = tags.insert(tag(word), place.clone())
        && !sink.text(first.clone()).eq_ignore_ascii_case(sink.text(place))
    {
        sink.error(name, format!("the name `{word}` has a hash collision"))
            .see(first, "this one")
            .because(
                "heartbeats identify a group by a short hash of its name, and these two names \
                 have the same hash",
            )
            .help("rename one of the two groups");
    }
}

/// Resolves a group's `members`, and checks their order. `used` has the members of all groups so
/// far. Clears `complete` if a member cannot be resolved.
fn read_members(
    sink: &mut DiagnosticSink<'_>,
    table: &Table,
    resources: &Resources,
    used: &mut UniqueValues<Member>,
    complete: &mut bool,
) -> Vec<Spanned<Member>> {
    let list = &table.members;
    if list.get_ref().is_empty() {
        // A role alone is enough: the group has something to hold.
        if table.promotes.is_none() {
            *complete = false;
            sink.error(list, "the group has no members")
                .help("list its services and VIPs in start order");
        }
        return Vec::new();
    }
    refuse_too_many(sink, "members in this group", list.get_ref(), limits::MEMBERS);
    let mut members: Vec<Spanned<Member>> = Vec::new();
    for text in list.get_ref().clone() {
        let Some(name) = take_parsed(sink, text) else {
            *complete = false;
            continue;
        };
        let place = name.span();
        let name = name.into_inner().0;
        let Some(member) = resources.named(&name) else {
            if resources.complete {
                report_unknown_member(sink, place, &name, resources);
            }
            *complete = false;
            continue;
        };
        if let Some(first) = used.insert(member, place.clone()) {
            sink.error(place, format!("`{name}` is already a member of a group"))
                .see(first, "here")
                .because("a resource belongs to exactly one group, and is listed once")
                .help("remove one of the two");
            continue;
        }
        members.push(Spanned::new(place, member));
    }
    let is_early = |member: &Spanned<Member>| {
        member.get_ref().service().is_some_and(|at| resources.services[at].start_early)
    };
    for (at, member) in members.iter().enumerate().filter(|(_, member)| is_early(member)) {
        if members[..at].last().is_none_or(|earlier| earlier.get_ref().service().is_none()) {
            sink.warning(member, "`start_early` has no effect on this service")
                .because("a service starts early only beside another service, never beside a volume or a VIP")
                .help("list it directly after that service, or remove `start_early`");
        }
    }
    // Clients would reach an address before the service behind it is up.
    let service = |member: &Spanned<Member>| member.get_ref().service();
    let starts_with_group =
        |member| service(member).is_some_and(|at| !resources.services[at].everywhere);
    let last = members.iter().rposition(starts_with_group).unwrap_or(0);
    let mut early = members[..last].iter();
    if let Some(member) = early.find(|member| matches!(member.get_ref(), Member::Vip(_))) {
        sink.note(member, "this VIP starts before its service")
            .because(
                "members start in the listed order and stop in reverse; clients are refused \
                 until the service is ready",
            )
            .help("list the VIP after its service");
    }
    members
}

fn report_unknown_member(
    sink: &mut DiagnosticSink<'_>,
    place: Range<usize>,
    name: &str,
    resources: &Resources,
) {
    let known = resources.names.iter();
    let known: Vec<&str> = known.map(|(name, _)| name.get_ref().as_str()).collect();
    let item = sink.error(place, format!("there is no service, VIP or volume `{name}`"));
    match known[..] {
        [] => item.help("define it in a `[[service]]`, `[[vip]]` or `[[volume]]` table"),
        _ => suggest(item, name, &known),
    };
}

/// Resolves `prefer` to positions of nodes. The default is all nodes that run groups.
fn read_prefer(
    sink: &mut DiagnosticSink<'_>,
    list: Option<Spanned<Vec<Text<Name>>>>,
    nodes: &Nodes,
) -> Vec<usize> {
    let Some(list) = list else {
        return (0..nodes.list.len()).filter(|node| nodes.list[*node].runs_groups()).collect();
    };
    let span = list.span();
    let mut seen = UniqueValues::new();
    let mut order = Vec::new();
    let mut is_valid = true;
    for text in list.into_inner() {
        let reason = "`prefer` lists the nodes that may run the group";
        let Some(node) = nodes.find_by_name(sink, text, reason) else {
            is_valid = false;
            continue;
        };
        let place = node.span();
        let position = node.into_inner();
        if let Some(first) = seen.insert(position, place.clone()) {
            sink.error(place, format!("`{}` is listed twice", nodes.list[position].display_name()))
                .see(first, "here")
                .help("remove one of the two");
            is_valid = false;
            continue;
        }
        order.push(position);
    }
    let runners = nodes.list.iter().filter(|node| node.runs_groups()).count();
    let advice = match runners {
        2 => "list both nodes, the preferred one first",
        _ => "list several nodes, the preferred one first",
    };
    if is_valid && order.is_empty() {
        sink.error(span, "`prefer` is empty")
            .because("only the listed nodes may run the group")
            .help(format!("{advice}, or omit `prefer` to use the order of the file"));
    } else if is_valid && order.len() == 1 && runners > 1 {
        sink.warning(span, "the group can run on one node only")
            .because("only the nodes in `prefer` may run it, so it cannot fail over")
            .help(advice);
    }
    order
}

/// Warns of resources that no group starts.
fn report_ungrouped_resources(
    sink: &mut DiagnosticSink<'_>,
    resources: &Resources,
    used: &UniqueValues<Member>,
) {
    for (name, member) in &resources.names {
        if used.seen.iter().any(|(known, _)| known == member) {
            continue;
        }
        if member.volume().is_some() {
            sink.error(name, "this volume is not in any group")
                .because("a volume has its replicas on the two nodes that may run its group")
                .help("list it first in the `members` of the group whose services use it");
        } else {
            sink.warning(name, "this resource is not in any group")
                .because("only members of groups are started")
                .help("add it to the `members` of a group, or remove it");
        }
    }
}
