//! `mode = "everywhere"`: a service that runs on all nodes, while its clients reach it on one.
//!
//! Turns such services into a clone: a group of their own, with the name of the first such service.
//! The group that the file has them in then promotes that clone: it goes to a node with a healthy
//! instance. With `requires_services = false` or a volume, it only prefers such a node. All later
//! checks see only these two groups.

use kodo_engine::config::{Failback, HealthRule};
use kodo_engine::limits;
use kodo_engine::operator::tag;
use toml::Spanned;

use super::Promotions;
use crate::cluster::{Group, Member};
use crate::diagnostic::DiagnosticSink;
use crate::features::group::{GroupSpans, Groups, clones};
use crate::shared::lists::refuse_too_many;
use crate::shared::resources::Resources;
use crate::shared::value::Clones;

/// Moves the services that run everywhere from each group to a new clone.
pub(crate) fn split_into_clones(
    sink: &mut DiagnosticSink<'_>,
    resources: &Resources,
    groups: &mut Groups,
    promotes: &mut Promotions,
) {
    let everywhere = |member: &Member| {
        let service = member.service();
        service.filter(|at| resources.services[*at].everywhere)
    };
    let written_groups = groups.list.len();
    for at in 0..written_groups {
        let services: Vec<usize> = groups.list[at].members.iter().filter_map(everywhere).collect();
        refuse_required_service(sink, resources, groups, at);
        let Some(first) = services.first() else {
            continue;
        };
        let name = resources.name(Member::Service(*first));
        let place = name.span();
        let name = name.get_ref();
        if refuse_if_impossible(sink, resources, groups, at, &services) {
            continue;
        }
        let clone_index = groups.list.len();
        let group = &mut groups.list[at];
        let members = group.members.iter().copied();
        let (on_all_nodes, on_one_node) = members.partition(|member| everywhere(member).is_some());
        group.members = on_one_node;
        // A volume's group cannot promote: it must be free to run where the newest replica is.
        let has_volume = group.members.iter().any(|member| member.volume().is_some());
        let is_required = group.requires_services && !has_volume;
        group.promotes = is_required.then_some(clone_index);
        group.optional_clone = (!is_required).then_some(clone_index);
        let clone = Group {
            name: name.clone(),
            members: on_all_nodes,
            clones: Some(clones::requested_instances(Clones::All)),
            promotes: None,
            requires_services: true,
            optional_clone: None,
            // The capacity of a node is taken by the group that has the clients.
            weight: 0,
            stickiness: 0,
            failback: Failback::Manual,
            health: HealthRule::None,
            ..group.clone()
        };
        groups.list.push(clone);
        let of = &groups.places[at];
        let places = GroupSpans {
            name: place.clone(),
            prefer: of.prefer.clone(),
            weight: None,
            clones: Some(place.clone()),
            failure_timeout: None,
            requires_services: None,
            never: of.never.clone(),
        };
        groups.places.push(places);
        if is_required {
            promotes.push((at, Spanned::new(place, clone_index)));
        }
    }
    if groups.list.len() > written_groups {
        let spans: Vec<_> = groups.places.iter().map(|of| of.name.clone()).collect();
        let what = "groups, including those of services that run everywhere";
        refuse_too_many(sink, what, &spans, limits::GROUPS);
    }
}

/// Refuses `requires_services = false` for a group with a service that starts and stops with it.
fn refuse_required_service(
    sink: &mut DiagnosticSink<'_>,
    resources: &Resources,
    groups: &Groups,
    at: usize,
) {
    let group = &groups.list[at];
    let place = &groups.places[at].requires_services;
    let mut services = group.members.iter().filter_map(|member| member.service());
    if let Some(place) = place.as_ref().filter(|_| !group.requires_services)
        && let Some(service) = services.find(|at| !resources.services[*at].everywhere)
    {
        let name = resources.name(Member::Service(service));
        sink.error(place, format!("`{}` cannot run without `{}`", group.name, name.get_ref()))
            .see(name, "this starts and stops with the group")
            .because(
                "only a hot standby can fail apart from its group. A group that is guarded, is a \
                 clone, promotes or has a volume cannot have one",
            )
            .help("write `mode = \"everywhere\"` in each service of the group, or move the service to another group");
    }
}

/// Reports why services of a group cannot run everywhere. Returns whether there was a reason.
fn refuse_if_impossible(
    sink: &mut DiagnosticSink<'_>,
    resources: &Resources,
    groups: &Groups,
    at: usize,
    services: &[usize],
) -> bool {
    let group = &groups.list[at];
    let spans = &groups.places[at];
    let group_name = &group.name;
    let first = services[0];
    let place = resources.name(Member::Service(first));
    let name = place.get_ref();
    if let Some(clones) = &spans.clones {
        sink.error(place, format!("`{name}` already runs on several nodes"))
            .see(clones, "its group is a clone")
            .help("remove `mode`");
        return true;
    }
    if group.guarded {
        sink.error(place, format!("`{name}` cannot run everywhere"))
            .see(&spans.name, "its group is guarded")
            .because(
                "`guarded` guarantees that the whole group, with its data, is on one node at a \
                 time",
            )
            .help("remove `mode`, or `guarded`");
        return true;
    }
    if let Some(volume) = group.members.iter().find(|member| member.volume().is_some())
        && let Some(service) =
            services.iter().find(|at| resources.services[**at].proxies_of.is_none())
    {
        let place = resources.name(Member::Service(*service));
        sink.error(place, format!("`{}` cannot run everywhere", place.get_ref()))
            .see(resources.name(*volume), "its group has this volume")
            .because(
                "a volume is mounted on one node at a time, so the service would have no data \
                 on the other nodes",
            )
            .help("remove `mode`, or move the service to a group without a volume");
        return true;
    }
    if group.promotes.is_some() {
        sink.error(place, format!("`{name}` cannot run everywhere"))
            .see(&spans.name, "its group promotes an instance of a clone")
            .because("a group can follow only one clone")
            .help(format!("move `{name}` to its own group with `clones = \"all\"`"));
        return true;
    }
    let mut members = group.members.iter().filter_map(|member| member.service());
    let early = members.find(|at| !services.contains(at));
    let late = members.find(|at| services.contains(at));
    if let (Some(early), Some(late)) = (early, late) {
        let place = resources.name(Member::Service(late));
        let name = place.get_ref();
        sink.error(place, format!("`{name}` cannot wait for earlier members of `{group_name}`"))
            .see(resources.name(Member::Service(early)), "this runs on one node only")
            .because(
                "a service that runs everywhere starts on all nodes before the rest of its \
                 group starts on one",
            )
            .help(format!("list `{name}` before it in `members`"));
        return true;
    }
    if group.members.len() == services.len() {
        if !groups.has_all_members {
            return true;
        }
        sink.error(place, format!("`{group_name}` has no member that runs on a single node"))
            .see(&spans.name, "all its members run everywhere")
            .help(
                "add the VIP that clients use, or write `clones = \"all\"` in the group \
                 instead of `mode`",
            );
        return true;
    }
    let known = groups.list.iter().zip(&groups.places);
    let namesake = known
        .into_iter()
        .find(|(other, _)| other.name.eq_ignore_ascii_case(name) || tag(&other.name) == tag(name));
    if let Some((other, spans)) = namesake {
        sink.error(
            place,
            format!("`{name}` runs everywhere as its own group, and a group of that name exists"),
        )
        .see(&spans.name, format!("by `{}`", other.name))
        .because("the status shows its instances and failures under that name")
        .help("rename the group or the service");
    }
    namesake.is_some()
}
