//! `haresources`: one line for each group, with its preferred node and its members.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::agents::{no_place, recipe, setting};
use super::draft::{Draft, Failback, Fault, Group, Member, Place, Service, Vip, is_host, shorten};
use super::scripts::Scripts;
use super::text;

/// Why a host name cannot be a VIP.
pub(crate) const NO_ADDRESS: &str =
    "no numeric address; host names would need a name service while failing over";

/// Reads the files of all nodes, which must be equal.
pub(crate) fn read(
    draft: &mut Draft,
    scripts: &mut Scripts,
    files: &[(&str, &str)],
    failback: Failback,
) -> Result<(), Fault> {
    // From the words of a line to its first place.
    let mut known: BTreeMap<Vec<String>, Place> = BTreeMap::new();
    for (file, text) in files {
        for (place, words) in lines(file, text) {
            let Some((node, members)) = words.split_first() else {
                continue;
            };
            if !is_host(node) {
                return Err(Fault::new(
                    &place,
                    "a line of haresources begins with the name of a node, and this one does not",
                    "name the file that is in use, /etc/ha.d/haresources",
                ));
            }
            let node = draft.member(node, &place)?;
            let mut line = vec![node.clone()];
            line.extend(members.iter().map(|word| (*word).to_owned()));
            if let Some(there) = known.get(&line) {
                if there.file == place.file {
                    let why = format!("{there} says the same");
                    draft.note(&place, "this line", &why);
                }
                continue;
            }
            if files.len() > 1 && known.values().any(|there| there.file != place.file) {
                let why = "the other file has no such line, though Heartbeat wants them to be the same on every node: \
                           carried over, but for what the other one has already";
                draft.note(&place, &format!("the resources of {node}"), why);
            }
            let group = group(draft, scripts, &place, (&node, members), failback);
            draft.group(group);
            known.insert(line, place);
        }
    }
    if let ([(file, _), ..], true) = (files, known.is_empty()) {
        let why = "no line of it names a resource, so nothing runs: name the file that is in use";
        draft.lost(&Place::new(file, 1), "haresources", why);
    }
    Ok(())
}

/// The lines with content, split into words.
pub(crate) fn lines<'a>(file: &str, text: &'a str) -> Vec<(Place, Vec<&'a str>)> {
    let words = |line: &'a str, _: &Place| line.split_whitespace().collect();
    let mut lines = text::statements(text::lines(file, text), words);
    lines.retain(|(_, words)| !words.is_empty());
    lines
}

fn group(
    draft: &mut Draft,
    scripts: &mut Scripts,
    place: &Place,
    (node, words): (&str, &[&str]),
    failback: Failback,
) -> Group {
    let mut members = Vec::new();
    for word in words {
        let (agent, rest) = word.split_once("::").unwrap_or((word, ""));
        let is_address = matches!(agent, "IPaddr" | "IPaddr2" | "IPv6addr");
        let written = match is_address {
            // An IPv6 address may itself contain `::`.
            true if address(rest).is_some() => rest,
            true => rest.split("::").next().unwrap_or(""),
            false => word,
        };
        // `db::/srv` is a script with a path, although the same text could begin an IPv6 address.
        let found = address(written).filter(|(address, _)| is_address || address.is_ipv4());
        let parameters: Vec<&str> = word.split("::").skip(1).collect();
        if let Some((address, prefix)) = found {
            // `ADDRESS/PREFIX/INTERFACE/BROADCAST`
            let port = written.split('/').nth(2);
            let port = port.filter(|port| port.parse::<IpAddr>().is_err());
            members.push(Member::Vip(Vip {
                name: draft.fresh("vip"),
                address,
                prefix,
                port: port.map(port_of),
                place: place.clone(),
            }));
        } else if is_address {
            draft.lost(place, &shorten(word), NO_ADDRESS);
        } else if let Some(service) = scripts.service(draft, agent, ("", agent), &parameters, place)
        {
            members.push(patient(service));
        } else if let Some(recipe) = recipe(agent) {
            for parameter in parameters {
                let why =
                    "a parameter of its script: what stands in has a configuration of its own";
                draft.note(place, &setting(&shorten(agent), parameter), why);
            }
            members.push(patient(Service {
                name: draft.fresh(agent),
                was: agent.to_owned(),
                recipe,
                place: place.clone(),
                ..Service::default()
            }));
        } else {
            // Its arguments may be secret.
            draft.lost(place, &shorten(agent), no_place(agent, true));
        }
    }
    Group {
        name: draft.fresh(&format!("group-{node}")),
        place: place.clone(),
        members,
        prefer: vec![node.to_owned()],
        failback: Some(failback),
        ..Group::default()
    }
}

/// A service with explicit timeouts for start and stop.
fn patient(mut service: Service) -> Member {
    let word = |key| (key, "\"60s\"   # Heartbeat waited without end".to_owned());
    let words = ["start_timeout", "stop_timeout"].map(word);
    service.words.extend(words);
    Member::Service(service)
}

/// The interface of an alias such as `eth0:1`.
pub(crate) fn port_of(interface: &str) -> String {
    interface.split(':').next().unwrap_or(interface).to_owned()
}

/// `ADDRESS[/PREFIX[/INTERFACE[/BROADCAST]]]`; the netmask may be in dotted form.
pub(crate) fn address(written: &str) -> Option<(IpAddr, Option<u8>)> {
    let mut parts = written.split('/');
    let address: IpAddr = parts.next()?.parse().ok()?;
    Some((address, parts.next().and_then(|mask| prefix(address, mask))))
}

/// The prefix length of an address, given as a number or as a netmask.
pub(crate) fn prefix(address: IpAddr, written: &str) -> Option<u8> {
    let bits = written.parse().ok().or_else(|| {
        let mask = u32::from(written.parse::<std::net::Ipv4Addr>().ok()?);
        let whole = mask.leading_ones() + mask.trailing_zeros() == 32;
        u8::try_from(mask.leading_ones()).ok().filter(|_| whole)
    })?;
    let width = if address.is_ipv4() { 32 } else { 128 };
    (1..=width).contains(&bits).then_some(bits)
}
