//! keepalived's `virtual_server` blocks, with their real servers and health checks.

use std::net::IpAddr;

use kodo_config::cluster::Cidr;

use crate::model::balancer::{
    BALANCERS_MAX, Balancer, Endpoint, FIREWALL_MARK, ForwardingMethod, NO_PROGRAM, Probe, Server,
    parse_port,
};
use crate::model::draft::Draft;
use crate::model::draft::balancers::parse_weight;
use crate::model::names::{quoted, shorten};
use crate::model::note::{Importance, SourceLocation};
use crate::model::time::NonZeroMillis;
use crate::read::statement::{Statement, named};

/// keepalived's defaults for `persistence_timeout` without a value, `connect_timeout` and
/// `delay_loop`.
const PERSISTENCE: NonZeroMillis = NonZeroMillis(360_000);
const TIMEOUT: NonZeroMillis = NonZeroMillis(5_000);
const INTERVAL: NonZeroMillis = NonZeroMillis(60_000);

/// Reads one block. `blocks` are all of its file, with the groups that it may refer to.
pub(super) fn read(draft: &mut Draft, block: &Statement, blocks: &[Statement]) {
    let members: Vec<&Statement> = named(blocks, "virtual_server_group")
        .filter(|group| block.take(1) == "group" && group.peek(1) == block.take(2))
        .inspect(|group| _ = group.take(1))
        .flat_map(Statement::inside)
        .collect();
    let services = members.iter().flat_map(|line| endpoints(line, 0));
    let mut services: Vec<_> = services.take(BALANCERS_MAX + 1).collect();
    if let Some((line, _)) = services.get(BALANCERS_MAX) {
        let why = format!("a cluster has at most {BALANCERS_MAX} balancers");
        draft.note_lost(&line.place, "the rest of this group", &why);
        services.pop();
        members.iter().for_each(|line| line.take_all());
    }
    if services.is_empty() {
        services = endpoints(block, 1);
    }
    for (line, at) in services {
        let is_member = block.take(1) == "group";
        match read_service(draft, block, &line.place, at, is_member) {
            Ok(balancer) => balancer.add_to(draft),
            Err(why) => {
                draft.note_lost(&line.place, &line.shown(), &why);
                block.take_all();
            }
        }
    }
}

/// Warns of a balancer whose only server is near its VIP. One file does not show whether that
/// server is the machine itself.
pub(super) fn warn_of_only_server(draft: &mut Draft, balancer: &Balancer) {
    let prefix = if balancer.address.is_ipv4() { 24 } else { 64 };
    if let [server] = &balancer.servers[..]
        && (Cidr { address: balancer.address, prefix }).contains(server.at.address)
    {
        let why = "if this only server is the old machine itself, replace the balancer by a `[[service]]` in the VIP's group";
        draft.add_note(
            Importance::NoFailover,
            &server.place,
            &format!("the server {}", server.at),
            why,
        );
    }
}

/// `ADDRESS[-LAST] PORT`, from the word at `from`. `LAST` replaces the last byte of an IPv4
/// address.
fn endpoints(line: &Statement, from: usize) -> Vec<(&Statement, Result<Endpoint, &'static str>)> {
    let host = line.take(from);
    let port = line.take(from + 1);
    let range = host.split_once('-').and_then(|(first, last)| {
        let Endpoint { address: IpAddr::V4(first), port } =
            Endpoint::from_host_and_port(first, port).ok()?
        else {
            return None;
        };
        let [a, b, c, first] = first.octets();
        let last = last.parse::<u8>().ok()?;
        let each = move |d| (line, Ok(Endpoint { address: [a, b, c, d].into(), port }));
        (first <= last).then(|| (first..=last).map(each).collect())
    });
    let single = match host {
        "fwmark" => Err(FIREWALL_MARK),
        "group" => Err("its `virtual_server_group` is empty, or not in the given files"),
        _ => Endpoint::from_host_and_port(host, port),
    };
    range.unwrap_or_else(|| vec![(line, single)])
}

/// Converts a `virtual_server` block to the balancer at `at`. `is_member` means that the address
/// comes from a `virtual_server_group`.
fn read_service(
    draft: &mut Draft,
    block: &Statement,
    place: &SourceLocation,
    at: Result<Endpoint, &'static str>,
    is_member: bool,
) -> Result<Balancer, String> {
    let mut balancer = Balancer::new(place, at)?;
    balancer.name = is_member.then(|| block.take(2).to_owned());
    let mut forward = ForwardingMethod::Nat;
    let mut probe = Probe { interval: Some(INTERVAL), timeout: Some(TIMEOUT), ..Probe::default() };
    if named(block.inside(), "protocol").next().is_none() {
        draft.note_guessed(
            place,
            &balancer.label(),
            "it has no `protocol`: TCP is imported, but keepalived 2 takes UDP",
        );
    }
    for line in block.inside() {
        match line.keyword() {
            "protocol" => balancer.set_protocol(line.take(1))?,
            "lb_algo" | "lvs_sched" => balancer.set_scheduler(draft, &line.place, line.take(1)),
            "lb_kind" | "lvs_method" => forward = parse_forwarding_method(line)?,
            "lb-kind" | "lvs-method" => {
                let why = "keepalived ignores this misspelt line, so its default NAT is imported: \
                           check `forward`";
                draft.note_guessed(&line.place, &line.shown(), why);
            }
            "persistence_timeout" => {
                let time = |word: &str| match word {
                    "" => Some(Some(PERSISTENCE)),
                    word => NonZeroMillis::parse_or_off(word),
                };
                balancer.sticky = line.parsed(1, time).flatten();
            }
            "sorry_server" => {
                balancer.set_emergency_server(
                    draft,
                    &line.place,
                    Endpoint::from_host_and_port(line.take(1), line.take(2)),
                );
            }
            _ => read_probe_setting(line, &mut probe),
        }
    }
    for block in named(block.inside(), "real_server") {
        match read_real_server(draft, block, balancer.udp, forward, probe.clone()) {
            Ok(server) => balancer.servers.push(server),
            Err(why) => draft.note_lost(&block.place, &block.shown(), why),
        }
    }
    Ok(balancer)
}

fn parse_forwarding_method(line: &Statement) -> Result<ForwardingMethod, &'static str> {
    let has_type = line.parsed(2, |word| (word == "type").then_some(())).is_some();
    if has_type && line.take(3) != "ipip" {
        return Err("only IP in IP tunnels are supported");
    }
    ForwardingMethod::parse(line.take(1)).ok_or("its forwarding method is not NAT, DR or TUN")
}

/// Reads a setting of health checks that is valid in a service, a server and a check.
fn read_probe_setting(line: &Statement, probe: &mut Probe) {
    match line.keyword() {
        "delay_loop" => probe.interval = line.parsed(1, NonZeroMillis::parse).or(probe.interval),
        "connect_timeout" | "misc_timeout" => {
            probe.timeout = line.parsed(1, NonZeroMillis::parse).or(probe.timeout);
        }
        "retry" | "nb_get_retry" => {
            let retries = line.parsed(1, |word| word.parse::<u32>().ok());
            probe.fall = retries.map(|count| count.saturating_add(1)).or(probe.fall);
        }
        "virtualhost" => probe.host = Some(line.take(1).to_owned()),
        _ => {}
    }
}

/// Converts a `real_server` block. `forward` and `probe` are the defaults from its virtual server.
fn read_real_server(
    draft: &mut Draft,
    block: &Statement,
    udp: bool,
    forward: ForwardingMethod,
    probe: Probe,
) -> Result<Server, &'static str> {
    let at = Endpoint::from_host_and_port(block.take(1), block.take(2))?;
    let mut server = Server { place: block.place.clone(), at, forward, weight: 1, probe };
    let mut checks = Vec::new();
    for line in block.inside() {
        match line.keyword() {
            "weight" => server.weight = parse_weight(draft, &line.place, line.take(1)),
            "lb_kind" | "lvs_method" => server.forward = parse_forwarding_method(line)?,
            word if line.block.is_some() || word.ends_with("_CHECK") => checks.push(line),
            _ => read_probe_setting(line, &mut server.probe),
        }
    }
    // A request tells more than a connection, and that more than a stand-in.
    checks
        .sort_by_key(|check| (!check.keyword().ends_with("_GET"), check.keyword() != "TCP_CHECK"));
    match checks.first() {
        Some(first) => read_check(draft, first, udp, &mut server.probe),
        None => {
            let why = "it had no health check, so it always counts as up: `kind = \"none\"`";
            draft.note(&block.place, &format!("the server {at}"), why);
            server.probe.kind = "none";
        }
    }
    for other in checks.iter().skip(1) {
        draft.note_lost(&other.place, &other.shown(), "a server has one health check");
    }
    Ok(server)
}

/// Sets `probe` from a check block such as `HTTP_GET`, and reports what has no equivalent.
fn read_check(draft: &mut Draft, block: &Statement, udp: bool, probe: &mut Probe) {
    probe.kind = match block.take(0) {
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
            draft.note_lost(&block.place, &block.shown(), why);
            probe.host = None;
            return probe.fall_back_to_port_check(
                udp,
                "the old check is not imported; this one tests only the port",
            );
        }
    };
    let is_http = probe.kind.starts_with("http");
    let mut name = None;
    for line in block.inside() {
        match line.keyword() {
            "connect_port" if let Some(port) = line.parsed(1, parse_port) => {
                probe.port = Some(port);
            }
            "name" if probe.kind == "dns" => name = Some(line.take(1).to_owned()),

            _ => read_probe_setting(line, probe),
        }
    }
    if probe.kind == "dns" {
        probe.fall.get_or_insert(4);
    } else if probe.fall != Some(1) {
        draft.note(&block.place, block.keyword(), "a failed check is repeated after its `interval`, not after 1s or 3s: a long one removes a server later");
    }
    if !is_http {
        probe.host = name;
        return;
    }
    probe.status = Some(quoted("2xx"));
    let mut urls = named(block.inside(), "url");
    for line in urls.next().into_iter().flat_map(Statement::inside) {
        match line.keyword() {
            "path" => probe.set_request_path(draft, &line.place, line.take(1)),
            "status_code" if line.words.len() > 2 => probe.status = None,
            "status_code" => {
                let status = |word: &str| match word {
                    "200-299" => Some(quoted("2xx")),
                    word => word.parse::<u16>().ok().map(|status| status.to_string()),
                };
                probe.status = line.parsed(1, status);
            }
            // The inverse of the text would be wrong.
            "regex" if !has_inverse(block) => {
                probe.set_expected_body(draft, &line.place, line.take(1));
            }
            _ => read_probe_setting(line, probe),
        }
    }
    for url in urls {
        url.take_all();
        let what = format!("a further url of {}", shorten(block.keyword()));
        draft.note_lost(&url.place, &what, "a health check requests one page");
    }
}

/// Whether the check has `regex_no_match`, which inverts its `regex`.
fn has_inverse(check: &Statement) -> bool {
    let mut lines = named(check.inside(), "url").flat_map(Statement::inside);
    lines.any(|line| line.keyword() == "regex_no_match")
}
