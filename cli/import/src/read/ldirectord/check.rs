//! The health check of one of ldirectord's virtual services.

use crate::model::balancer::{Balancer, NO_PROGRAM, Probe, parse_port};
use crate::model::draft::Draft;
use crate::model::names::shorten;
use crate::model::time::NonZeroMillis;
use crate::read::assignment::Assignments;

/// ldirectord's default timeouts, for a connection and for a request.
const CONNECT: NonZeroMillis = NonZeroMillis(5_000);
const NEGOTIATE: NonZeroMillis = NonZeroMillis(30_000);
/// Its default `checkinterval`.
const INTERVAL: NonZeroMillis = NonZeroMillis(10_000);

/// The protocol that ldirectord assumes for a port.
fn usual_service(port: u16) -> &'static str {
    match port {
        21 => "ftp",
        25 => "smtp",
        53 => "dns",
        80 => "http",
        110 => "pop",
        119 => "nntp",
        143 => "imap",
        389 => "ldap",
        443 => "https",
        587 => "submission",
        993 => "imaps",
        995 => "pops",
        1521 => "oracle",
        1812 => "radius",
        3128 => "http_proxy",
        3306 => "mysql",
        5060 => "sip",
        5432 => "pgsql",
        _ => "none",
    }
}

/// Converts the check of a virtual service. Its `own` settings override the `global` ones.
pub(super) fn read(
    draft: &mut Draft,
    balancer: &Balancer,
    own: &Assignments,
    global: &Assignments,
) -> Probe {
    let count = |block: &Assignments| block.parsed("failurecount", |value| value.parse().ok());
    let mut probe = Probe {
        port: own.parsed("checkport", parse_port),
        interval: own.time("checkinterval").or(global.time("checkinterval")).or(Some(INTERVAL)),
        fall: count(own).or(count(global)).or(Some(1)),
        ..Probe::default()
    };
    // Each of the two timeouts is the default of the other.
    let timeout = |first, second| {
        let of = |block: &Assignments| block.time(first).or(block.time(second));
        of(own).or(of(global))
    };
    probe.timeout = timeout("checktimeout", "negotiatetimeout").or(Some(CONNECT));
    let line = own.get("checktype");
    let place = line.map_or(&balancer.place, |line| &line.place);
    match line.map_or("negotiate", |line| line.value()) {
        "on" => probe.kind = "none",
        "connect" if !balancer.udp => probe.kind = "tcp",
        "connect" | "ping" => {
            let why =
                "servers are not pinged: a check of the port stands in for it, marked REPLACE";
            draft.note_guessed(place, "the check by ping", why);
            probe.fall_back_to_port_check(balancer.udp, "the old check was a ping");
        }
        // A number mixes connections and requests.
        kind if kind == "negotiate" || kind.parse::<u32>().is_ok() => {
            probe.timeout = timeout("negotiatetimeout", "checktimeout").or(Some(NEGOTIATE));
            read_negotiate_check(draft, balancer, own, &mut probe);
            if kind != "negotiate" {
                draft.note(place, &format!("checktype={kind}"), "every check sends the request");
            }
        }
        kind => {
            draft.note_lost(place, &format!("checktype={}", shorten(kind)), NO_PROGRAM);
            probe.fall_back_to_port_check(balancer.udp, "the old check was a program");
        }
    }
    probe
}

/// Sets `probe` for `checktype=negotiate`, which uses the service's own protocol.
fn read_negotiate_check(
    draft: &mut Draft,
    balancer: &Balancer,
    own: &Assignments,
    probe: &mut Probe,
) {
    let service = own.value("service").unwrap_or(usual_service(balancer.port));
    let place = own.get("service").map_or(&balancer.place, |line| &line.place);
    match service {
        "http" | "https" => {
            probe.kind = if service == "http" { "http" } else { "https" };
            draft.note(place, &format!("the check by {service}"), "a redirect is not followed, and its status counts as healthy: check the final page, with `status = \"2xx\"`");
            probe.host = own.value("virtualhost").map(str::to_owned);
            if let Some(line) = own.get("request") {
                probe.set_request_path(draft, &line.place, line.value());
            }
            if let Some(line) = own.get("receive") {
                probe.set_expected_body(draft, &line.place, line.value());
            }
        }
        "dns" => {
            probe.kind = "dns";
            probe.host = own.value("request").map(|name| name.trim_start_matches('/').to_owned());
            if let Some(line) = own.get("receive") {
                let why = "a DNS check looks up the name, and does not compare the records";
                draft.note(&line.place, &line.shown(), why);
            }
        }
        "none" => probe.kind = "none",
        _ => {
            let why = "health checks do not speak this protocol: a check of the port stands in for \
                       it, marked REPLACE";
            draft.note_lost(place, &format!("the check by {}", shorten(service)), why);
            probe.fall_back_to_port_check(
                balancer.udp,
                "the old check spoke the service's protocol",
            );
        }
    }
}
