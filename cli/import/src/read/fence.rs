//! Fence (STONITH) devices, which become `[[node.fence]]` tables.

use std::net::IpAddr;

use super::statement::{Statement, named};
use super::value::Value;
use crate::model::draft::Draft;
use crate::model::fence::Fence;
use crate::model::names::{is_host_name, is_in, is_made_of, shorten};
use crate::model::note::SourceLocation;

/// Agents for IPMI. All `fence_` agents in this list are the same program.
const IPMI: &str = "external/ipmi ipmilan fence_ipmilan fence_ipmilanplus fence_idrac fence_imm \
                    fence_ilo3 fence_ilo4 fence_ilo5";

// The names of each parameter, in all agents and their versions.
const TARGET: &str = "pcmk_host_list hostname hostlist pcmk_host_map plug port";
const ADDRESS: &str = "ip ipaddr";
const USER: &str = "username login userid";
const PASSWORD: &str = "password passwd";
/// Limit of devices: many times as many as a cluster has.
const DEVICES_MAX: usize = 128;

/// Reads `stonith_host FROM TYPE PARAMETER...`, without its first word.
pub(crate) fn read_stonith_host(draft: &mut Draft, words: &[&str], place: &SourceLocation) {
    let (agent, values) = match words {
        [_, agent, values @ ..] => (*agent, values),
        _ => ("", &[][..]),
    };
    let (names, required): (&[&str], _) = match agent {
        "ipmilan" => (&["hostname", "ipaddr", "ipport", "auth", "priv", "login", "password"], 7),
        _ => (&["hostname", "ipaddr", "userid", "passwd", "interface"], 5),
    };
    // If a value is missing, the password may be at any later position.
    let is_short = values.len() < required;
    let is_safe = |at: usize, value: &str| !is_short || at == 0 || value.parse::<IpAddr>().is_ok();
    let pairs = names.iter().copied().zip(values.iter().copied()).enumerate();
    let pairs = pairs.filter(|(at, (_, value))| is_safe(*at, value)).map(|(_, pair)| pair);
    let what = if fence_kind(agent).is_some() || agent.starts_with("external/") {
        format!("stonith_host {}", shorten(agent))
    } else {
        "stonith_host".to_owned()
    };
    let line = |(name, value)| Statement::new(place, vec![Value::new(name), Value::new(value)]);
    let lines: Vec<Statement> = pairs.map(line).collect();
    let parameter = |name: &'static str| named(&lines, name).next().map(|line| line.take(1));
    match add_device(draft, &what, agent, &parameter, place) {
        Ok(()) => {
            for line in lines.iter().filter(|line| !line.is_used()) {
                let what = format!("{what}: {}", line.keyword());
                draft.note_unused(place, &what, &["stonith"], line.keyword());
            }
        }
        Err(why) => draft.note_lost(place, &what, why),
    }
}

/// The `kind` of the `[[node.fence]]` that replaces this agent, if there is one.
fn fence_kind(agent: &str) -> Option<&'static str> {
    is_in(IPMI, agent).then_some("ipmi").or((agent == "fence_redfish").then_some("redfish"))
}

/// Adds a device, or returns why that is not possible. `what` is its name in notes, and `parameter`
/// takes a value by its name.
pub(crate) fn add_device<'a>(
    draft: &mut Draft,
    what: &str,
    agent: &str,
    parameter: &dyn Fn(&'static str) -> Option<&'a str>,
    place: &SourceLocation,
) -> Result<(), &'static str> {
    let get = |names: &'static str| names.split(' ').find_map(parameter);
    let kind = fence_kind(agent)
        .ok_or("kodo fences through a BMC only: write a `[[node.fence]]` for IPMI or Redfish")?;
    let node = get(TARGET).and_then(|list| only_target(draft, list)).ok_or(
        "its parameters do not name exactly one node to power off: write that node's \
         `[[node.fence]]` by hand",
    )?;
    let password = get(PASSWORD);
    let address = match get(ADDRESS).map(|written| (written.parse(), written)) {
        Some((Ok(address), _)) => Ok(address),
        Some((_, name)) if is_host_name(name) && Some(name) != password => Err(shorten(name)),
        _ => return Err("it has no address: write its `[[node.fence]]` by hand"),
    };
    let user = get(USER).filter(|user| !user.is_empty() && is_made_of(user, "._-@"));
    let user = user.filter(|user| password.is_none_or(|password| !user.contains(password)));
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
    let is_old = get("lanplus").is_some_and(|word| super::hacf::parse_bool(word) == Some(false));
    if get("interface") == Some("lan") || is_old || agent == "ipmilan" {
        draft.note(place, what, "kodo uses IPMI 2.0 (lanplus) only: enable it in the BMC");
    }
    // Each other node may have its own line for the same BMC.
    let is_same = |known: &Fence| {
        (&known.node, &known.address, known.kind) == (&fence.node, &fence.address, kind)
    };
    if draft.fences.len() >= DEVICES_MAX {
        return Err("too many fence devices");
    }
    if !draft.fences.iter().any(is_same) {
        draft.fences.push(fence);
    }
    Ok(())
}

/// The only node in a list such as `oak`, `oak,oak.example` or `oak:1`.
fn only_target(draft: &Draft, list: &str) -> Option<String> {
    let names = list.split([' ', ',', ';']).filter(|name| !name.is_empty());
    let mut nodes =
        names.map(|name| draft.find_node(name.split([':', '=']).next().unwrap_or(name)));
    let first = &nodes.next()??.name;
    nodes.all(|node| node.is_some_and(|node| node.name == *first)).then(|| first.clone())
}
