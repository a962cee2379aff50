//! `ldirectord.cf`: global settings, and virtual services with their real servers.

mod check;

use std::net::{IpAddr, Ipv4Addr};

use super::assignment::{Assignment, Assignments};
use super::{File, text};
use crate::model::balancer::{
    Balancer, Endpoint, FIREWALL_MARK, ForwardingMethod, Probe, SERVERS_MAX, Server,
};
use crate::model::draft::Draft;
use crate::model::draft::balancers::parse_weight;
use crate::model::names::{is_in, shorten};
use crate::model::note::SourceLocation;

/// Settings that are global if they are not indented, even after a virtual service.
const GLOBAL: &str = "checktimeout connecttimeout negotiatetimeout checkinterval checkcount \
                      failurecount fallback fallbackcommand autoreload callback logfile execute \
                      fork supervised quiescent readdquiescent emailalert emailalertfreq \
                      emailalertstatus emailalertfrom smtp cleanstop maintenancedir";

/// An assignment. The names for IPv6, such as `real6`, lose their 6.
fn assignment(place: &SourceLocation, line: &str) -> Option<Assignment> {
    let mut line = Assignment::parse(place, line)?;
    if is_in("virtual6 real6 fallback6", &line.name) {
        line.name.pop();
    }
    Some(line)
}

/// Whether the file has a virtual service with a server.
pub(crate) fn is_ldirectord(text: &str) -> bool {
    let lines = text::numbered("", text).filter_map(|(place, line)| assignment(&place, line));
    let mut lines = lines.skip_while(|line| line.name != "virtual");
    lines.any(|line| line.name == "real" || line.name == "fallback")
}

pub(crate) fn read(draft: &mut Draft, (file, text): File<'_>) {
    let mut global = Assignments::default();
    let mut services: Vec<Assignments> = Vec::new();
    for ((place, line), raw) in text::numbered(file, text).zip(text.lines()) {
        let Some(line) = assignment(&place, line) else {
            if !text::uncommented(line).is_empty() {
                draft.note_lost(&place, "this line", "it is not of the form `name=value`");
            }
            continue;
        };
        let is_global = !raw.starts_with(char::is_whitespace) && is_in(GLOBAL, &line.name);
        match services.last_mut() {
            _ if line.name == "virtual" => services.push(Assignments(vec![line])),
            Some(service) if !is_global => service.0.push(line),
            _ => global.0.push(line),
        }
    }
    for own in &services {
        match read_service(draft, own, &global) {
            Ok(balancer) => {
                balancer.add_to(draft);
                own.report_unused(draft, "ldirectord.cf");
            }
            Err(why) => {
                let head = &own.0[0];
                draft.note_lost(&head.place, &format!("virtual={}", shorten(head.value())), &why);
            }
        }
    }
    global.report_unused(draft, "ldirectord.cf");
}

/// Converts one `virtual=` section to a balancer. `global` has the defaults.
fn read_service(
    draft: &mut Draft,
    own: &Assignments,
    global: &Assignments,
) -> Result<Balancer, String> {
    let at = match own.value("virtual").unwrap_or("") {
        mark if mark.parse::<u32>().is_ok() => Err(FIREWALL_MARK),
        written => Endpoint::parse(written),
    };
    let mut balancer = Balancer::new(&own.0[0].place, at)?;
    // ldirectord's defaults.
    let usual = if balancer.port == 53 { "udp" } else { "tcp" };
    balancer.set_protocol(own.value("protocol").unwrap_or(usual))?;
    "wrr".clone_into(&mut balancer.schedule);
    if own.value("checktype") == Some("off") {
        return Err("`checktype=off` disabled it".to_owned());
    }
    if let Some(line) = own.get("scheduler") {
        balancer.set_scheduler(draft, &line.place, line.value());
    }
    balancer.name = own.value("servicename").map(str::to_owned);
    balancer.sticky = own.time("persistent");
    if let Some(line) = own.get("fallback").or(global.get("fallback")) {
        let mut words = line.value().split_whitespace();
        balancer.set_emergency_server(
            draft,
            &line.place,
            Endpoint::parse(words.next().unwrap_or("")),
        );
        if let Some(method) = words.next() {
            let why = "an emergency server has the forwarding method of the other servers";
            draft.note(&line.place, &format!("fallback {}", shorten(method)), why);
        }
    }
    let probe = check::read(draft, &balancer, own, global);
    for line in own.all("real") {
        if let Err(why) = add_real_servers(draft, line, &probe, &mut balancer.servers) {
            let at = line.written.take().split_whitespace().next().unwrap_or("");
            draft.note_lost(&line.place, &format!("real={}", shorten(at)), why);
        }
    }
    Ok(balancer)
}

/// Adds the servers of a `real=` line: `ADDRESS[->ADDRESS][:PORT] [METHOD] [WEIGHT] ["REQUEST",
/// "RECEIVE"]`.
fn add_real_servers(
    draft: &mut Draft,
    line: &Assignment,
    probe: &Probe,
    servers: &mut Vec<Server>,
) -> Result<(), &'static str> {
    let place = &line.place;
    let mut probe = probe.clone();
    let mut parts = line.written.take().split('"');
    let mut words = parts.next().unwrap_or("").split_whitespace();
    let written = words.next().unwrap_or("");
    let mut forward = ForwardingMethod::Direct;
    let mut weight = 1;
    for word in words {
        match ForwardingMethod::parse(word) {
            Some(method) => forward = method,
            // The option of ipvsadm, written here by mistake.
            None if word == "-w" => {}
            None if word.starts_with(|c: char| c.is_ascii_digit()) => {
                weight = parse_weight(draft, place, word);
            }
            None => return Err("its forwarding method is not `gate`, `masq` or `ipip`"),
        }
    }
    if let (Some(request), Some(receive)) = (parts.next(), parts.nth(1)) {
        if probe.kind.starts_with("http") {
            probe.set_request_path(draft, place, request);
            probe.set_expected_body(draft, place, receive);
        } else {
            draft.note(place, "the server's own request", "it is imported only for HTTP checks");
        }
    }
    let server = |at| Server { place: place.clone(), at, forward, weight, probe: probe.clone() };
    let Some((first, last)) = written.split_once("->") else {
        servers.push(server(Endpoint::parse(written)?));
        return Ok(());
    };
    let first = Endpoint::parse(first)?;
    let last = Endpoint::parse(last)?;
    let range = match (first.address, last.address) {
        (IpAddr::V4(from), IpAddr::V4(to)) if from <= to => from..=to,
        _ => return Err("a range must go from an IPv4 address to a higher one"),
    };
    if range.clone().nth(SERVERS_MAX.saturating_sub(servers.len())).is_some() {
        return Err("the range has more servers than a cluster may have");
    }
    servers.extend(range.map(|ip: Ipv4Addr| server(Endpoint { address: ip.into(), ..last })));
    Ok(())
}
