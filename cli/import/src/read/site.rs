//! A server's own configuration: `haproxy.cfg`, `nginx.conf` or `unbound.conf`.
//!
//! It is carried over, not translated. The service's `files` have it and all that it refers to, at
//! their old paths. Only lines that cannot work on a node are changed, each marked `# kodo:`.

pub(crate) mod haproxy;
mod nginx;
mod service;
mod unbound;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::tree::{FileTree, HostFiles};
use super::{File, text};
use crate::model::behaviour::{Listener, OldHost, Server};
use crate::model::draft::Draft;
use crate::model::names::shorten;
use crate::model::note::SourceLocation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    Haproxy,
    Nginx,
    Unbound,
}

impl Program {
    pub(crate) const ALL: [Program; 3] = [Program::Haproxy, Program::Nginx, Program::Unbound];

    /// The program's name, which is also the name of its recipe and of its directory in `/etc`.
    pub(super) fn name(self) -> &'static str {
        ["haproxy", "nginx", "unbound"][self as usize]
    }

    /// The name of the program's main configuration file.
    pub(super) fn file(self) -> &'static str {
        ["haproxy.cfg", "nginx.conf", "unbound.conf"][self as usize]
    }

    /// Detects from its name and text which program a file configures; `None` if it is none of
    /// these.
    pub(crate) fn of(name: &str, text: &str) -> Option<Program> {
        let lines = || text::lines("", text).map(|(_, line)| line);
        let has = |words: &[&str]| {
            lines().any(|line| {
                line.split([' ', '\t', '{']).next().is_some_and(|first| words.contains(&first))
            })
        };
        let has_statements =
            lines().any(|line| line.ends_with(';') || line.contains("; }") || line.contains(";}"));
        match () {
            () if has(&["frontend", "listen"])
                && has(&["bind", "defaults", "balance"])
                && !has(&["events", "location"])
                && !nginx::is_site(text) =>
            {
                Some(Program::Haproxy)
            }
            () if has_statements && (nginx::is_main_file(text) || nginx::is_site(text)) => {
                Some(Program::Nginx)
            }
            () if has(&["server:"])
                || (name.contains("unbound") && has(&["include:", "include-toplevel:"])) =>
            {
                Some(Program::Unbound)
            }
            () => None,
        }
    }
}

/// What was found in one program's files.
struct SiteFindings<'a> {
    draft: &'a mut Draft,
    program: Program,
    tree: FileTree<'a>,
    /// The port of the health check.
    port: u16,
    /// Where it listens. `None` means all addresses.
    addresses: BTreeSet<Option<IpAddr>>,
    /// The Unix sockets at which it listens.
    sockets: BTreeSet<String>,
    /// Its TCP ports, except large ranges.
    ports: BTreeSet<u16>,
    packages: BTreeSet<String>,
    /// Files of packages that it needs.
    keep: BTreeSet<String>,
    writable: BTreeSet<String>,
    /// A line that names a server by its host name.
    resolves: Option<SourceLocation>,
    /// Whether it refers to a file that was not found.
    is_incomplete: bool,
    logs_requests: bool,
}

/// The ports of the listeners that are added for health checks begin here.
const HEALTH_PORT: u16 = 5590;

/// Limit of the ports of one range that become `other_ports`. A larger one gets a rule.
const LISTED_PORTS: u16 = 64;
/// Parts of the paths at which ACME clients keep certificates.
const RENEWED: [&str; 6] = ["letsencrypt", "certbot", "acme", "dehydrated", ".lego", ".getssl"];

/// Splits `HOST:PORT`, `[HOST]:PORT`, `:PORT` or `PORT` into the host, and the first and last port:
/// `PORT` may be a range. Without a valid port, the whole text is the host.
fn host_and_ports(text: &str) -> (&str, Option<(u16, u16)>) {
    let (host, ports) = text.rsplit_once(':').unwrap_or(("", text));
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    match first
        .parse()
        .ok()
        .zip(last.parse().ok())
        .filter(|(first, last)| (1..=*last).contains(first))
    {
        Some(ports) => (host.trim_matches(['[', ']']), Some(ports)),
        None => (text.trim_matches(['[', ']']), None),
    }
}

/// The text that replaces a `line` of a configuration: `new`, which may be empty, and a `# kodo:`
/// comment with the reason and the old line.
fn replaced(line: &str, new: &str, why: &str) -> String {
    let indent = &line[..line.len() - line.trim_start().len()];
    let old = line.trim();
    format!("{indent}{new}{}# kodo: {why}; was: {old}", if new.is_empty() { "" } else { "   " })
}

const CONFINED: &str = "the node starts and confines the program";

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Udp,
    Tcp,
}

impl SiteFindings<'_> {
    /// Carries over the files that match `pattern`, or reports at `place` that they are missing.
    /// Returns the old paths of those that were not carried over before.
    fn carry_over(&mut self, place: &SourceLocation, pattern: &str) -> Vec<String> {
        self.tree.add(pattern).unwrap_or_else(|why| {
            // An include's directory is often empty.
            self.is_incomplete |= !pattern.contains('*') || why.contains("link");
            self.draft.note_lost(
                place,
                pattern,
                &format!("{why}: if the old machine had it, copy it to the same path below the service's `files`"),
            );
            Vec::new()
        })
    }

    /// Carries over a certificate. If its path shows that an ACME client renewed it, reports that
    /// renewal ends.
    fn carry_certificate(&mut self, place: &SourceLocation, path: &str) {
        self.carry_over(place, path);
        if RENEWED.iter().any(|part| path.contains(part)) {
            self.note_lost_renewal(place, path);
        }
    }

    /// Reports that a certificate is no longer renewed.
    fn note_lost_renewal(&mut self, place: &SourceLocation, what: &str) {
        let why = "nothing renews the certificate any more, because no ACME client runs beside a service: renew it on your host and run `kodo apply`, or let a `[[proxy]]` with `acme` serve HTTPS (docs/operate/certificates.md)";
        self.draft.note_lost(place, what, why);
    }

    /// Records that the program listens on these ports. A `host` that is not a specific IP address
    /// counts as all addresses.
    fn add_listener(
        &mut self,
        place: &SourceLocation,
        host: &str,
        ports @ (first, last): (u16, u16),
        protocol: Protocol,
    ) {
        let host = if matches!(host, "localhost" | "lo") { "127.0.0.1" } else { host };
        let address = host.parse().ok().filter(|address: &IpAddr| !address.is_unspecified());
        let is_listed = protocol == Protocol::Tcp && last - first < LISTED_PORTS;
        self.addresses.insert(address);
        self.ports.extend((first..=last).filter(|_| is_listed));
        let label = address.map_or(format!("listening on port {first}"), |address| {
            format!("listening on {address}")
        });
        self.draft.behaviour.listeners.push(Listener {
            place: place.clone(),
            label,
            address,
            ports,
            is_udp: protocol == Protocol::Udp,
            recipe: Some(self.program.name()),
            is_listed,
        });
    }

    /// Records that the program listens at a Unix socket.
    fn add_socket(&mut self, path: &str) {
        self.writable.insert(super::tree::absolute(path, ".."));
        self.sockets.insert(path.to_owned());
    }

    /// Records a server to which the program connects.
    fn add_server(&mut self, place: &SourceLocation, written: &str) {
        let (host, ports) = host_and_ports(written);
        let host = match host {
            // Without an address, HAProxy connects to the address that the client connected to.
            "" | "*" | "0.0.0.0" if ports.is_some() => OldHost::Address([127, 0, 0, 1].into()),
            _ if host.is_empty() || host.contains('$') => return,
            _ if self.sockets.iter().any(|own| host.split(':').any(|part| part == own)) => return,
            _ if host.starts_with('/') || host.starts_with("unix:") => OldHost::UnixSocket,
            _ if let Ok(address) = host.parse() => OldHost::Address(address),
            "localhost" => OldHost::Address([127, 0, 0, 1].into()),
            name => {
                self.resolves = Some(place.clone());
                OldHost::Name(name.to_owned())
            }
        };
        let port = ports.map(|(port, _)| port);
        self.draft.behaviour.servers.push(Server {
            place: place.clone(),
            written: shorten(written),
            host,
            port,
            behind: None,
        });
    }

    /// Turns on `request_log`, which sends the program's standard output to the syslog servers.
    fn enable_request_log(&mut self, place: &SourceLocation) {
        if !std::mem::replace(&mut self.logs_requests, true) {
            self.draft.note_request_log(place);
        }
    }
}

/// Adds a service for each program whose configuration was given. `files_of` returns a program's
/// files from all nodes, and `others` are the files without a format. Returns the paths of those
/// among `others` that the programs use.
pub(crate) fn read<'a>(
    draft: &mut Draft,
    files_of: impl Fn(Program) -> Vec<File<'a>>,
    others: &[File<'a>],
    disk: HostFiles<'_>,
) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    for program in Program::ALL {
        let files = files_of(program);
        // nginx's site files are only parts of a configuration.
        let is_whole = |file: &&File<'_>| program != Program::Nginx || nginx::is_main_file(file.1);
        let wholes = || files.iter().filter(is_whole);
        let Some(&(first_path, _)) = files.first() else { continue };
        let frame = nginx::default_main_file(&files);
        let framed = (first_path, &*frame);
        let main = wholes()
            .find(|(path, _)| path.ends_with(program.file()))
            .or(wholes().next())
            .unwrap_or(&framed);
        let (main_path, _) = *main;
        let given = [others, &files].concat();
        let path = format!("/etc/{}/{}", program.name(), program.file());
        let (addresses, ports, packages, keep, writable) = Default::default();
        let mut site = SiteFindings {
            draft,
            program,
            tree: FileTree::new(&path, *main, &given, disk),
            port: HEALTH_PORT + program as u16,
            addresses,
            ports,
            packages,
            keep,
            writable,
            sockets: BTreeSet::new(),
            resolves: None,
            is_incomplete: false,
            logs_requests: false,
        };
        if wholes().next().is_none() {
            nginx::add_sites(&mut site, &files);
        }
        match program {
            Program::Haproxy => haproxy::adapt(&mut site, &path),
            Program::Nginx => nginx::adapt(&mut site, &path),
            Program::Unbound => unbound::adapt(&mut site, &path),
        }
        import_name_servers(&mut site);
        used.extend(
            others.iter().filter(|file| site.tree.uses(file)).map(|file| file.0.to_owned()),
        );
        for file in files.iter().filter(|file| !site.tree.uses(file)) {
            let why = if is_whole(&file) {
                format!(
                    "{main_path} differs, and is the one imported: all nodes run the same files"
                )
            } else {
                format!("no `include` of {main_path} names it: pass a copy of the whole /etc/nginx")
            };
            site.draft.note_lost(&SourceLocation::new(file.0, 1), "this file", &why);
        }
        service::add(site, program, SourceLocation::new(main_path, 1));
    }

    used
}

/// If the program resolves host names, carries over the old machine's `/etc/hosts` and takes the
/// name servers from its `resolv.conf`. Reports if there are none.
fn import_name_servers(site: &mut SiteFindings<'_>) {
    let Some(place) = site.resolves.clone() else { return };
    let has_hosts = site.tree.add("/etc/hosts").is_ok();
    resolve_servers(site.draft, &site.tree.read("/etc/hosts").1);
    let text: String =
        site.tree.texts("/etc/resolv.conf").into_iter().flatten().map(|(_, text)| text).collect();
    let values = |key| {
        text::lines("", &text).filter_map(move |(_, line)| line.strip_prefix(key)).map(str::trim)
    };
    let servers = values("nameserver")
        .filter_map(|value| value.parse::<IpAddr>().ok())
        .filter(|address| !address.is_loopback());
    site.draft.dns = servers.take(3).collect();
    if site.draft.dns.is_empty() {
        let why = "no name server was found: pass resolv.conf too, or write `dns` in `[cluster]`";
        if has_hosts {
            site.draft.note_guessed(&place, "host names that /etc/hosts lacks", why);
        } else {
            site.draft.note_lost(&place, "servers with host names", why);
        }
    } else if values("search").chain(values("domain")).next().is_some() {
        // `dns` has no search domains, so carry over the file. It was just read, so it exists.
        let _ = site.tree.add("/etc/resolv.conf");
    }
}

/// Replaces the servers' host names by their addresses in `/etc/hosts`, except for the names of
/// nodes.
fn resolve_servers(draft: &mut Draft, hosts: &str) {
    let mut addresses = BTreeMap::new();
    for (_, line) in text::lines("", hosts) {
        let words: Vec<_> = line.split_whitespace().collect();
        let Some((Ok(address), names)) =
            words.split_first().map(|(first, names)| (first.parse(), names))
        else {
            continue;
        };
        let node = names.iter().find_map(|name| draft.find_node(name));
        let host = node.map_or(OldHost::Address(address), |node| OldHost::Name(node.name.clone()));
        for name in names {
            addresses.entry(name.to_lowercase()).or_insert_with(|| host.clone());
        }
    }
    for server in &mut draft.behaviour.servers {
        if let OldHost::Name(name) = &server.host
            && let Some(host) = addresses.get(&name.to_lowercase())
        {
            server.host = host.clone();
        }
    }
}
