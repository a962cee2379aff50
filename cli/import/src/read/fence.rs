//! Fence (STONITH) devices, which become `[[node.fence]]` tables.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::model::agents::is_in;
use crate::model::draft::{Draft, Place, is_host, is_made_of, shorten};
use crate::model::fence::Fence;

/// Agents for IPMI. All `fence_` agents in this list are the same program.
const IPMI: &str = "external/ipmi ipmilan fence_ipmilan fence_ipmilanplus fence_idrac fence_imm \
                    fence_ilo3 fence_ilo4 fence_ilo5";

// The names of each parameter, in all agents and their versions.
const TARGET: &str = "pcmk_host_list hostname hostlist pcmk_host_map plug port";
const ADDRESS: &str = "ip ipaddr";
const USER: &str = "username login userid";
const PASSWORD: &str = "password passwd";
/// Parameters that make no difference, or are read under one name only.
const OTHERS: &str = "ipport systems_uri lanplus interface pcmk_host_check ssl_insecure";

/// Limit of devices: many times as many as a cluster has.
const DEVICES_MAX: usize = 128;

/// Reads `stonith_host FROM TYPE PARAMETER...`, without its first word.
pub(crate) fn stonith_host(draft: &mut Draft, words: &[&str], place: &Place) {
    let (agent, values) = match words {
        [_, agent, values @ ..] => (*agent, values),
        _ => ("", &[][..]),
    };
    let (names, least): (&[&str], _) = match agent {
        "ipmilan" => (&["hostname", "ipaddr", "ipport", "auth", "priv", "login", "password"], 7),
        _ => (&["hostname", "ipaddr", "userid", "passwd", "interface"], 5),
    };
    // If a value is missing, the password may be at any later position.
    let is_short = values.len() < least;
    let is_safe = |at: usize, value: &str| !is_short || at == 0 || value.parse::<IpAddr>().is_ok();
    let pairs = names.iter().copied().zip(values.iter().copied()).enumerate();
    let pairs = pairs.filter(|(at, (_, value))| is_safe(*at, value)).map(|(_, pair)| pair);
    let what = match kind(agent).is_some() || agent.starts_with("external/") {
        true => format!("stonith_host {}", shorten(agent)),
        false => "stonith_host".to_owned(),
    };
    device(draft, &what, agent, &pairs.collect(), place);
}

fn kind(agent: &str) -> Option<&'static str> {
    is_in(IPMI, agent).then_some("ipmi").or((agent == "fence_redfish").then_some("redfish"))
}

/// Adds the device with these parameters, or reports why that is not possible. `what` is its name
/// in notes.
pub(crate) fn device(
    draft: &mut Draft,
    what: &str,
    agent: &str,
    parameters: &BTreeMap<&str, &str>,
    place: &Place,
) {
    let get = |names: &str| names.split(' ').find_map(|name| parameters.get(name).copied());
    let Some(kind) = kind(agent) else {
        let why = "kodo fences through a BMC only: write a `[[node.fence]]` for IPMI or Redfish";
        return draft.lost(place, what, why);
    };
    let Some(node) = get(TARGET).and_then(|list| target(draft, list)) else {
        let why = "its parameters do not name exactly one node to power off: write that node's \
                   `[[node.fence]]` by hand";
        return draft.lost(place, what, why);
    };
    let address = match get(ADDRESS).map(|written| (written.parse(), written)) {
        Some((Ok(address), _)) => Ok(address),
        Some((_, name)) if is_host(name) && Some(name) != get(PASSWORD) => Err(shorten(name)),
        _ => {
            return draft.lost(
                place,
                what,
                "it has no address: write its `[[node.fence]]` by hand",
            );
        }
    };
    let user = get(USER).filter(|user| !user.is_empty() && is_made_of(user, "._-@"));
    let user = user.filter(|user| get(PASSWORD).is_none_or(|password| !user.contains(password)));
    let system = get("systems_uri").and_then(|uri| uri.trim_end_matches('/').rsplit('/').next());
    let fence = Fence {
        node,
        kind,
        address,
        port: get("ipport").and_then(|port| port.parse().ok()),
        user: user.map(shorten),
        system: system.filter(|id| kind == "redfish" && is_made_of(id, "._-")).map(shorten),
        place: place.clone(),
    };
    let is_read =
        |name: &str| [TARGET, ADDRESS, USER, PASSWORD, OTHERS].iter().any(|keys| is_in(keys, name));
    let others = parameters.keys().copied().filter(|name| !is_read(name) && is_made_of(name, "_-"));
    let others: Vec<&str> = others.collect();
    if !others.is_empty() {
        let why = "these parameters of the fence device are not imported";
        draft.note(place, &format!("{what}: {}", others.join(", ")), why);
    }
    if get("interface") == Some("lan") || agent == "ipmilan" {
        draft.note(place, what, "kodo uses IPMI 2.0 (lanplus) only: enable it in the BMC");
    }
    // Each other node may have its own line for the same BMC.
    let is_same = |known: &Fence| {
        (&known.node, &known.address, known.kind) == (&fence.node, &fence.address, kind)
    };
    if draft.fences.len() >= DEVICES_MAX {
        draft.lost(place, what, "too many fence devices");
    } else if !draft.fences.iter().any(is_same) {
        draft.fences.push(fence);
    }
}

/// The only node in a list such as `oak`, `oak,oak.example` or `oak:1`.
fn target(draft: &Draft, list: &str) -> Option<String> {
    let names = list.split([' ', ',', ';']).filter(|name| !name.is_empty());
    let mut nodes = names.map(|name| draft.find(name.split([':', '=']).next().unwrap_or(name)));
    let first = &nodes.next()??.name;
    nodes.all(|node| node.is_some_and(|node| node.name == *first)).then(|| first.clone())
}
