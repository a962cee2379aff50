//! `virtual_routes` and `static_routes`, and other signs that the nodes were routers.

use std::net::IpAddr;

use kodo_config::cluster::Cidr;

use crate::model::draft::Draft;
use crate::model::network::Route;
use crate::read::statement::{Statement, named};
use crate::read::value::Value;

/// Reads a block of routes.
pub(super) fn read(draft: &mut Draft, block: &Statement) {
    for line in block.inside() {
        let Some((to, via)) = parse(&line.words) else {
            let why = "only routes of the form `NETWORK via ROUTER` are supported";
            draft.note_lost(&line.place, &line.shown(), why);
            continue;
        };
        let floating = block.keyword() == "virtual_routes";
        draft.add_route(Route {
            to,
            via,
            floating,
            label: line.shown(),
            place: line.place.clone(),
        });
    }
}

/// `[to] NETWORK via|gw ROUTER [dev INTERFACE]`, with the pairs in any order. The router's address
/// identifies the port.
fn parse(words: &[Value]) -> Option<(Option<Cidr>, IpAddr)> {
    let mut to = None;
    let mut via = None;
    let mut words = words.iter().map(Value::peek);
    while let Some(word) = words.next() {
        match word {
            "via" | "gw" if via.is_none() => via = Some(words.next()?.parse::<IpAddr>().ok()?),
            "dev" => drop(words.next()?),
            "to" => {}
            _ if to.is_none() => to = Some(word),
            _ => return None,
        }
    }
    let to = to?;
    let via = via?;
    let width = if via.is_ipv4() { 32 } else { 128 };
    let (address, prefix) = match to.split_once('/') {
        _ if matches!(to, "default" | "default6") => return Some((None, via)),
        Some((address, prefix)) => (address, prefix.parse().ok()?),
        None => (to, width),
    };
    let address: IpAddr = address.parse().ok()?;
    let is_valid = address.is_ipv4() == via.is_ipv4() && prefix <= width;
    is_valid.then_some(((prefix > 0).then_some(Cidr { address, prefix }), via))
}

/// The line that shows that the nodes forwarded packets: a route to another network that moves with
/// the VIPs, or load balancing by NAT.
pub(super) fn forwarding_evidence(blocks: &[Statement]) -> Option<&Statement> {
    let routes = named(blocks, "vrrp_instance")
        .flat_map(|instance| named(instance.inside(), "virtual_routes"));
    let mut routes = routes.flat_map(Statement::inside);
    let mut settings = named(blocks, "virtual_server").flat_map(Statement::inside);
    let is_nat = |line: &&Statement| {
        matches!(line.keyword(), "lb_kind" | "lvs_method")
            && line.peek(1).eq_ignore_ascii_case("nat")
    };
    let route = routes.find(|line| matches!(parse(&line.words), Some((Some(_), _))));
    route.or_else(|| settings.find(is_nat))
}
