//! Writes the text of the cluster file.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};

use kodo_config::secrets::hex;

use super::network::{self, Network, Subnet};
use super::{lists, timing};
use crate::model::agents::{POSTGRESQL, database};
use crate::model::draft::{Draft, OldNode};
use crate::model::group::{Failback, Group, Member, Service};
use crate::model::names::{quoted, quoted_list};
use crate::model::section::TomlKeys;
use crate::model::storage::Volume;
use crate::model::time::NonZeroMillis;

/// Placeholders for keys. `kodo check` recognises them by their first words.
const NO_KEY: &[u8; 32] = b"kodo import, not a key. Replace.";
const NO_WITNESS_KEY: &[u8; 32] = b"kodo import, not a witness key. ";
/// A placeholder for a token's hash. No token has it.
const NO_TOKEN: &[u8; 32] = b"kodo import, no token. Replace. ";

/// A network for documentation (RFC 5737). No real BMC answers at a placeholder in it.
const UNROUTED: Ipv4Addr = Ipv4Addr::new(198, 51, 100, 1);

/// The default `failure_timeout` of a group.
const FAILURE_TIMEOUT: NonZeroMillis = NonZeroMillis(600_000);

/// The text of the cluster file, without balancers, proxies and notes.
pub(super) fn render(draft: &Draft, network: &Network) -> String {
    let mut out = String::new();
    let mut taken = network.taken.clone();
    let cluster = draft.cluster.as_deref().unwrap_or("imported");
    let _ = write!(
        out,
        "# Written by `kodo import`. Edit the lines marked REPLACE; the old files lack their values.\n\
         # The notes at the end list what was not imported, with its place and the reason.\n\
         # Then run: kodo check FILE\n\nschema = 1\n\n[cluster]\nname = \"{cluster}\"\n\
         suite = \"{}\"\n\
         # REPLACE: a placeholder. Run `kodo keygen cluster.key`, then set key_file = \"cluster.key\"\n\
         key = \"{}\"\n",
        kodo_config::cluster::Suite::NEWEST,
        hex(NO_KEY),
    );
    if draft.timing.is_some() {
        out.push_str(
            "profile = \"prompt\"   # without the old timing below, failover starts after 215ms\n",
        );
    }
    if network.has_udp() {
        let _ = match draft.udp_port {
            Some(port) => {
                writeln!(out, "udp_port = {port}   # of heartbeats, as in the old cluster")
            }
            None => writeln!(
                out,
                "# Heartbeats use UDP: firewalls must pass `udp_port`, by default 5582."
            ),
        };
    }
    let mut ping: Vec<IpAddr> = draft.ping.iter().map(|(address, _)| *address).collect();
    let mut mark = "";
    let (policy, remark) = split_brain(draft);
    let _ = writeln!(out, "split_brain = \"{policy}\"{remark}");
    if policy == "ping" && ping.is_empty() {
        ping.extend(network.ping);
        mark = "   # REPLACE: an address that every client depends on, such as the gateway";
    }
    if !ping.is_empty() {
        let _ = writeln!(out, "ping = [{}]{mark}", quoted_list(ping));
    }
    if !draft.dns.is_empty() {
        let _ = writeln!(out, "dns = [{}]", quoted_list(&draft.dns));
    }
    if policy == "witness" {
        let address = network.home.and_then(|net| net.free_addresses(&taken).next());
        let address = address.unwrap_or(IpAddr::V4(UNROUTED));
        taken.insert(address);
        let _ = write!(
            out,
            "\n[witness]\naddress = \"{address}\"   # REPLACE: a third machine that runs `kodo witness`\n\
             # REPLACE: a placeholder. Run `kodo keygen witness.key`, then set key_file = \"witness.key\"\n\
             key = \"{}\"\n",
            hex(NO_WITNESS_KEY),
        );
    }
    let _ = write!(
        out,
        "\n[admin]\ntls = \"required\"   # `kodo keygen --tls cluster.toml` creates the certificates\n\
         \n[[admin.token]]\nname = \"operator\"\n\
         # REPLACE: a placeholder. `kodo keygen --token operator` prints a token and its hash\n\
         sha256 = \"{}\"\n",
        hex(NO_TOKEN),
    );
    if draft.watchdog {
        // PID 1 feeds the watchdog once per keepalive, so its timeout must outlast a few of them.
        let keepalive = draft.timing.as_ref().map(timing::keepalive);
        let timeout = keepalive.map_or(0, |keepalive| keepalive.seconds().saturating_mul(4));
        let _ = writeln!(out, "\n[watchdog]\ntimeout = \"{}s\"", timeout.max(5));
    }
    if let Some(old) = &draft.timing {
        let _ = writeln!(out, "\n[timing]   # {}", old.source);
        write_keys(&mut out, &timing::keys(old));
        if draft.groups.iter().any(|group| group.promotes.is_some()) {
            out.push_str("release = \"50ms\"   # to kill a promoted instance\n");
        }
    }
    for (index, node) in draft.nodes.iter().enumerate() {
        write_node(&mut out, draft, network, index, node);
        write_fences(&mut out, draft, node, &mut taken);
    }

    for parts in
        draft.groups.iter().flat_map(|group| group.members.chunk_by(Member::is_listed_with))
    {
        match &parts[0] {
            Member::Vip(_) => {
                lists::write_vip(
                    &mut out,
                    &parts.iter().filter_map(Member::vip).collect::<Vec<_>>(),
                );
            }
            Member::Service(known) => write_service(&mut out, known),
            Member::Volume(known) => write_volume(&mut out, known),
        }
    }
    for known in &draft.groups {
        write_group(&mut out, draft, known);
    }
    for table in &draft.tables {
        let _ = writeln!(out, "\n{}   # {}", table.header, table.place);
        write_keys(&mut out, &table.keys);
    }
    // A comment may repeat text from a damaged file.
    out.retain(|c| c == '\n' || !c.is_control());
    out
}

/// The policy for a network partition, and a comment on it.
fn split_brain(draft: &Draft) -> (&'static str, &'static str) {
    let has_bmc = |node: &OldNode| draft.fences.iter().any(|fence| fence.node == node.name);
    if draft.nodes.len() != 2 {
        ("quorum", "")
    } else if !draft.unfenced && draft.nodes.iter().all(has_bmc) {
        ("fence", "")
    } else if draft.groups.iter().any(|group| group.volume().is_some()) {
        ("witness", "   # REPLACE: a volume needs a witness, or \"fence\" with a BMC for each node")
    } else {
        ("ping", "")
    }
}

/// Writes a node's `[[node.fence]]` tables. Adds the placeholder addresses that it uses to `taken`.
fn write_fences(out: &mut String, draft: &Draft, node: &OldNode, taken: &mut BTreeSet<IpAddr>) {
    let own = draft.fences.iter().filter(|fence| fence.node == node.name);
    for (level, fence) in (1..).zip(own) {
        let _ = writeln!(out, "\n[[node.fence]]   # {}\nkind = \"{}\"", fence.place, fence.kind);
        let address = match &fence.address {
            Ok(address) => quoted(address),
            Err(name) => {
                let unrouted = IpAddr::V4(UNROUTED);
                let address =
                    Subnet::new(unrouted, 24).free_addresses(taken).next().unwrap_or(unrouted);
                taken.insert(address);
                format!("\"{address}\"   # REPLACE: the numeric address of {name}")
            }
        };
        let unknown = || "\"REPLACE\"   # REPLACE: the BMC's user".to_owned();
        // Any one device was enough in the old cluster, so each gets its own level.
        let suffix = if level == 1 { String::new() } else { format!("-{level}") };
        let mark = "REPLACE: create this file, with the BMC's password in it";
        let keys = [
            ("address", Some(address)),
            ("port", fence.port.map(|port| port.to_string())),
            ("system", fence.system.as_ref().map(quoted)),
            ("level", (level > 1).then(|| level.to_string())),
            ("user", Some(fence.user.as_ref().map_or_else(unknown, quoted))),
            ("password_file", Some(format!("\"{}{suffix}.password\"   # {mark}", node.name))),
        ];
        write_keys(out, &keys.into_iter().filter_map(|(key, value)| Some((key, value?))).collect());
    }
}

fn write_volume(out: &mut String, volume: &Volume) {
    let Volume { name, device, mount, file_system, place, .. } = volume;
    let old = if volume.disks.is_empty() { device.clone() } else { volume.disks.join(" and ") };
    let _ = write!(
        out,
        "\n[[volume]]   # {place}\nname = \"{name}\"\n\
         partition = \"{name}\"   # REPLACE: the GPT name of a new, empty partition; the data was on {old}\n\
         mount = \"{mount}\"\nfile_system = \"{file_system}\"\n",
    );
    write_keys(out, &volume.timeouts);
    if volume.shared {
        out.push_str(
            "shared = true   # REPLACE: guessed, because the old device was not on DRBD\n",
        );
    }
}

fn write_node(out: &mut String, draft: &Draft, network: &Network, index: usize, node: &OldNode) {
    let remark = node.remark.as_ref().filter(|_| !network.describes(&node.name));
    let remark = remark.map_or_else(String::new, |remark| format!("   # {remark}"));
    let _ = writeln!(out, "\n[[node]]\nname = \"{}\"{remark}", node.name);
    network::text::write_ports(out, network, index, &node.name);
    if !draft.serial.is_empty() {
        // ttyS0 is reserved for the console.
        let serial: Vec<&str> = draft.serial.keys().map(String::as_str).collect();
        let serial = serial.join(", ");
        let _ = writeln!(out, "\n[[node.serial]]\ndevice = \"ttyS1\"   # was {serial}");
        if let Some(baud) = draft.baud {
            let _ = writeln!(out, "baud = {baud}");
        }
    }
}

fn write_keys(out: &mut String, keys: &TomlKeys) {
    for (key, value) in keys {
        let _ = writeln!(out, "{key} = {value}");
    }
}

fn write_service(out: &mut String, service: &Service) {
    let port = service.port.unwrap_or_default();
    let label = service.label.chars().filter(|c| !c.is_control());
    let label: String = label.take(60).collect();
    let place = &service.place;
    let name = &service.name;
    let recipe = service.recipe;
    let _ = writeln!(out, "\n[[service]]   # {place}: {label}\nname = \"{name}\"");
    let recipe_comment = match recipe {
        _ if service.is_carried => {
            "Debian's package; `port` is that of the health check".to_owned()
        }
        "lsb" | "resource-d" => {
            format!("runs the script without root; see `kodo init --recipe {recipe}`")
        }
        "haproxy" => "Debian's package; pass haproxy.cfg to `kodo import` too".to_owned(),
        _ if database(recipe).is_some() => "Debian's package; restore a dump into it".to_owned(),
        _ if recipe.starts_with("ocf-") => "Debian's agent, in its own root file system".to_owned(),
        _ => format!(
            "Debian's package; put your pages into `files`; configuration: `kodo init --recipe \
             {recipe}`"
        ),
    };
    let mark = match recipe {
        "lsb" | "resource-d" => "   # REPLACE: the port that the program listens on",
        _ => "",
    };
    let _ = writeln!(out, "recipe = \"{recipe}\"   # {recipe_comment}\nport = {port}{mark}");
    if recipe == POSTGRESQL.recipe {
        out.push_str("debian = [\"postgresql-17\"]\n");
    }
    if let Some(variable) = database(recipe).map(|database| database.password) {
        let mark = "REPLACE: the first start needs a password for the database's administrator";
        let _ = writeln!(out, "# {mark}\n# environment = {{ {variable} = \"...\" }}");
    }
    write_keys(out, &service.keys);
    if !service.probe.is_empty() {
        out.push_str("[service.probe]\n");
        write_keys(out, &service.probe);
    }
    if !service.parameters.is_empty() {
        out.push_str("[service.parameters]\n");
    }
    for (name, value) in &service.parameters {
        let _ = writeln!(out, "{name} = \"{value}\"");
    }
}

fn write_group(out: &mut String, draft: &Draft, group: &Group) {
    let Group { name, place, .. } = group;
    let members = || group.members.chunk_by(Member::is_listed_with).map(|parts| parts[0].name());
    let order = match members().count() {
        0 | 1 => "",
        _ => "   # started in this order, stopped in reverse",
    };
    let _ = writeln!(out, "\n[[group]]   # {place}\nname = \"{name}\"");
    let _ = writeln!(out, "members = [{}]{order}", quoted_list(members()));
    if let Some(clone) = &group.promotes {
        let why = "one instance of this clone is promoted, on the node that runs this group";
        let _ = writeln!(out, "promotes = \"{clone}\"   # {why}");
    }
    if !group.prefer.is_empty() {
        let others = draft.nodes.iter().map(|node| &node.name);
        let others = others.filter(|name| !group.only && !group.prefer.contains(name));
        let review_hint = group.review_hint.map(|review_hint| format!("   # {review_hint}"));
        let prefer = quoted_list(group.prefer.iter().chain(others));
        let _ = writeln!(out, "prefer = [{prefer}]{}", review_hint.unwrap_or_default());
    }
    if let Some(clones) = &group.clones {
        let _ = writeln!(out, "clones = {clones}");
    } else {
        let failback = group.failback.map(|failback| match failback {
            Failback::Auto => "failback = \"auto\"\n".to_owned(),
            Failback::Manual => "failback = \"manual\"\n".to_owned(),
            Failback::Delayed(time) => {
                format!("failback = \"delayed\"\nfailback_delay = \"{time}\"\n")
            }
        });
        out.extend(failback);
        if let Some(stickiness) = group.stickiness {
            let _ = writeln!(out, "stickiness = {stickiness}");
        }
    }
    write_keys(out, &group.keys);
    let is_set = group.keys.iter().any(|(key, _)| *key == "failure_timeout");
    if let Some(longest) = longest_action(group).filter(|time| *time >= FAILURE_TIMEOUT && !is_set)
    {
        let timeout = NonZeroMillis(longest.0.saturating_mul(3));
        let _ = writeln!(out, "failure_timeout = \"{timeout}\"   # longer than any start or stop");
    }
}

/// The longest start or stop timeout of the group's members.
fn longest_action(group: &Group) -> Option<NonZeroMillis> {
    let keys = group.members.iter().flat_map(|member| match member {
        Member::Service(service) => &service.keys[..],
        Member::Volume(volume) => &volume.timeouts,
        Member::Vip(_) => &[],
    });
    let timeouts = keys.filter(|(key, _)| key.ends_with("_timeout"));
    timeouts.filter_map(|(_, value)| NonZeroMillis::parse(value.split('"').nth(1)?)).max()
}
