//! keepalived's `virtual_server` blocks, with their real servers and health checks.

use std::net::IpAddr;

use super::language::{Statement, named};
use super::shown;
use crate::model::balancer::{
    BALANCERS_MAX, Balancer, Endpoint, FIREWALL_MARK, Forward, NO_EQUIVALENT, NO_PROGRAM, Probe,
    Server, port, weight,
};
use crate::model::draft::{Draft, Place, quoted, shorten};
use crate::model::reasons::reason;
use crate::model::time::Time;

/// keepalived's defaults for `persistence_timeout` without a value, `connect_timeout` and `delay_loop`.
const PERSISTENCE: Time = Time(360_000);
const TIMEOUT: Time = Time(5_000);
const INTERVAL: Time = Time(60_000);

/// Reads one block. `blocks` are all of its file, with the groups that it may refer to.
pub(super) fn read(draft: &mut Draft, block: &Statement, blocks: &[Statement]) {
    let members: Vec<&Statement> = named(blocks, "virtual_server_group")
        .filter(|group| block.word(1) == "group" && group.word(1) == block.word(2))
        .flat_map(Statement::inside)
        .collect();
    let services = members.iter().flat_map(|line| endpoints(line, 0));
    let mut services: Vec<_> = services.take(BALANCERS_MAX + 1).collect();
    if let Some((line, _)) = services.get(BALANCERS_MAX) {
        let why = format!("a cluster has at most {BALANCERS_MAX} balancers");
        draft.lost(&line.place, "the rest of this group", &why);
        services.pop();
    }
    if services.is_empty() {
        services = endpoints(block, 1);
    }
    for (line, at) in services {
        let is_member = block.word(1) == "group";
        match service(draft, block, &line.place, at, is_member) {
            Ok(balancer) => balancer.add_to(draft),
            Err(why) => draft.lost(&line.place, &shown(line), &why),
        }
    }
}

/// `ADDRESS[-LAST] PORT`, from the word at `from`. `LAST` replaces the last byte of an IPv4 address.
fn endpoints(line: &Statement, from: usize) -> Vec<(&Statement, Result<Endpoint, &'static str>)> {
    let (host, port) = (line.word(from), line.word(from + 1));
    let range = host.split_once('-').and_then(|(first, last)| {
        let Endpoint { address: IpAddr::V4(first), port } = Endpoint::of(first, port).ok()? else {
            return None;
        };
        let ([a, b, c, first], last) = (first.octets(), last.parse::<u8>().ok()?);
        let each = move |d| (line, Ok(Endpoint { address: [a, b, c, d].into(), port }));
        (first <= last).then(|| (first..=last).map(each).collect())
    });
    let single = match host {
        "fwmark" => Err(FIREWALL_MARK),
        "group" => Err("its `virtual_server_group` is empty, or not in the given files"),
        _ => Endpoint::of(host, port),
    };
    range.unwrap_or_else(|| vec![(line, single)])
}

fn service(
    draft: &mut Draft,
    block: &Statement,
    place: &Place,
    at: Result<Endpoint, &'static str>,
    is_member: bool,
) -> Result<Balancer, String> {
    let mut balancer = Balancer::new(place, at)?;
    balancer.name = is_member.then(|| block.word(2).to_owned());
    let mut forward = Forward::Nat;
    let mut probe = Probe { interval: Some(INTERVAL), timeout: Some(TIMEOUT), ..Probe::default() };
    if named(block.inside(), "protocol").next().is_none() {
        draft.guessed(
            place,
            &balancer.was(),
            "it has no `protocol`: TCP is imported, but keepalived 2 takes UDP",
        );
    }
    for line in block.inside() {
        let value = line.word(1);
        match line.word(0) {
            "real_server" => {}
            "protocol" => balancer.protocol(value)?,
            "lb_algo" | "lvs_sched" => balancer.schedule(draft, &line.place, value),
            "lb_kind" | "lvs_method" => forward = method(line)?,
            "lb-kind" | "lvs-method" => {
                let why = "keepalived ignores this misspelt line, so its default NAT is imported: \
                           check `forward`";
                draft.guessed(&line.place, &shown(line), why);
            }
            "persistence_timeout" if value.is_empty() => balancer.sticky = Some(PERSISTENCE),
            "persistence_timeout" if value == "0" || Time::read(value).is_some() => {
                balancer.sticky = Time::read(value);
            }
            "sorry_server" => {
                balancer.emergency(draft, &line.place, Endpoint::of(value, line.word(2)));
            }
            _ => shared_setting(draft, line, &mut probe),
        }
    }
    for block in named(block.inside(), "real_server") {
        match server(draft, block, balancer.udp, forward, probe.clone()) {
            Ok(server) => balancer.servers.push(server),
            Err(why) => draft.lost(&block.place, &shown(block), why),
        }
    }
    Ok(balancer)
}

fn method(line: &Statement) -> Result<Forward, &'static str> {
    if line.word(2) == "type" && line.word(3) != "ipip" {
        return Err("only IP in IP tunnels are supported");
    }
    Forward::parse(line.word(1)).ok_or("its forwarding method is not NAT, DR or TUN")
}

/// A setting of health checks that is valid in a service, a server and a check. Reports any other.
fn shared_setting(draft: &mut Draft, line: &Statement, probe: &mut Probe) {
    let value = line.word(1);
    match line.word(0) {
        "delay_loop" if let Some(time) = Time::read(value) => probe.interval = Some(time),
        "connect_timeout" | "misc_timeout" if let Some(time) = Time::read(value) => {
            probe.timeout = Some(time);
        }
        "retry" | "nb_get_retry" if let Ok(count) = value.parse::<u32>() => {
            probe.fall = Some(count.saturating_add(1));
        }
        "virtualhost" => probe.host = Some(value.to_owned()),
        word => {
            let why = reason("virtual_server", word).unwrap_or(NO_EQUIVALENT);
            draft.note(&line.place, &shown(line), why);
        }
    }
}

fn server(
    draft: &mut Draft,
    block: &Statement,
    udp: bool,
    forward: Forward,
    probe: Probe,
) -> Result<Server, &'static str> {
    let at = Endpoint::of(block.word(1), block.word(2))?;
    let mut server = Server { place: block.place.clone(), at, forward, weight: 1, probe };
    let mut checks = Vec::new();
    for line in block.inside() {
        match line.word(0) {
            "weight" => server.weight = weight(draft, &line.place, line.word(1)),
            "lb_kind" | "lvs_method" => server.forward = method(line)?,
            word if line.block.is_some() || word.ends_with("_CHECK") => checks.push(line),
            _ => shared_setting(draft, line, &mut server.probe),
        }
    }
    // A request tells more than a connection, and that more than a stand-in.
    checks.sort_by_key(|check| (!check.word(0).ends_with("_GET"), check.word(0) != "TCP_CHECK"));
    match checks.first() {
        Some(first) => check(draft, first, udp, &mut server.probe),
        None => {
            let why = "it had no health check, so it always counts as up: `kind = \"none\"`";
            draft.note(&block.place, &format!("the server {at}"), why);
            server.probe.kind = "none";
        }
    }
    for other in checks.iter().skip(1) {
        draft.lost(&other.place, &shown(other), "a server has one health check");
    }
    Ok(server)
}

fn check(draft: &mut Draft, block: &Statement, udp: bool, probe: &mut Probe) {
    probe.kind = match block.word(0) {
        "TCP_CHECK" => "tcp",
        "UDP_CHECK" => "udp",
        "HTTP_GET" => "http",
        "SSL_GET" => "https",
        "DNS_CHECK" => "dns",
        other => {
            let why = match other {
                "MISC_CHECK" => NO_PROGRAM,
                _ => {
                    "there is no such health check: a check of the port stands in for it, marked \
                      REPLACE"
                }
            };
            draft.lost(&block.place, &shown(block), why);
            probe.host = None;
            return probe
                .stand_in(udp, "the old check is not imported; this one tests only the port");
        }
    };
    let is_http = probe.kind.starts_with("http");
    let mut name = None;
    for line in block.inside() {
        match line.word(0) {
            "connect_port" if let Some(port) = port(line.word(1)) => probe.port = Some(port),
            "name" if probe.kind == "dns" => name = Some(line.word(1).to_owned()),
            "url" if is_http => {}
            _ => shared_setting(draft, line, probe),
        }
    }
    if probe.kind == "dns" {
        probe.fall.get_or_insert(4);
    } else if probe.fall != Some(1) {
        draft.note(&block.place, block.word(0), "a failed check is repeated after its `interval`, not after 1s or 3s: a long one removes a server later");
    }
    if !is_http {
        probe.host = name;
        return;
    }
    probe.status = Some(quoted("2xx"));
    let mut urls = named(block.inside(), "url");
    for line in urls.next().into_iter().flat_map(Statement::inside) {
        match line.word(0) {
            "path" => probe.request(draft, &line.place, line.word(1)),
            "status_code" if line.words[1..] == ["200-299"] => {}
            "status_code" => {
                probe.status =
                    line.words[1..].join(" ").parse::<u16>().ok().map(|port| port.to_string());
                if probe.status.is_none() {
                    shared_setting(draft, line, probe);
                }
            }
            // The inverse of the text would be wrong.
            "regex" if !has_inverse(block) => probe.expect(draft, &line.place, line.word(1)),
            _ => shared_setting(draft, line, probe),
        }
    }
    for url in urls {
        let what = format!("a further url of {}", shorten(block.word(0)));
        draft.lost(&url.place, &what, "a health check requests one page");
    }
}

fn has_inverse(check: &Statement) -> bool {
    let mut lines = named(check.inside(), "url").flat_map(Statement::inside);
    lines.any(|line| line.word(0) == "regex_no_match")
}
