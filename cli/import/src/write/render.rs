//! Writes the text of the cluster file.

use std::fmt::Write as _;
use std::net::IpAddr;

use super::super::draft::{
    Draft, Failback, Group, Machine, Member, Service, Vip, Words, listed, quoted,
};
use super::lan::Lan;
use super::timing;

/// `kodo import, not a key. Replace.` in hex: an obvious placeholder.
const NO_KEY: &str = "6b6f646f20696d706f72742c206e6f742061206b65792e205265706c6163652e";

/// Prefix of a placeholder for an unknown MAC address.
const NO_MAC: &str = "02:00:00:00";

pub(super) fn render(draft: &Draft, lan: &Lan<'_>) -> String {
    let mut out = String::new();
    let pings = || draft.ping.iter().map(|(address, _)| *address);
    let mut taken: Vec<IpAddr> = draft.vips().map(|vip| vip.address).collect();
    taken.extend(lan.known.nodes.iter().map(|node| node.address));
    taken.extend(draft.nodes.iter().filter_map(|node| node.address));
    taken.extend(pings().chain(lan.known.gateway));
    let first = lan.nets[0];
    let mut gateways = lan.known.gateway.into_iter().chain(pings());
    let gateway = gateways.find(|it| first.takes(*it));
    let gateway = gateway.or_else(|| first.free(&taken));
    taken.extend(gateway);
    let cluster = draft.cluster.as_deref().unwrap_or("imported");
    let _ = write!(
        out,
        "# Written by `kodo import`. Lines marked REPLACE hold what the old files do not say.\n\
         # At the end: everything that was not carried over, where it stood and why.\n\
         # Then: kodo check FILE\n\nschema = 1\n\n[cluster]\nname = \"{cluster}\"\n\
         # REPLACE: this is no key. `kodo keygen cluster.key`, then key_file = \"cluster.key\"\n\
         key = \"{NO_KEY}\"\n",
    );
    if draft.timing.is_some() {
        out.push_str(
            "profile = \"prompt\"   # without the old times below, a takeover after 215ms\n",
        );
    }
    let mut ping: Vec<IpAddr> = pings().collect();
    let mut mark = "";
    if draft.nodes.len() == 2 {
        if ping.is_empty() {
            ping.extend(gateway);
            mark = "   # REPLACE: what every client depends on, such as the gateway";
        }
        out.push_str("split_brain = \"ping\"\n");
    } else {
        out.push_str("split_brain = \"quorum\"\n");
    }
    if !ping.is_empty() {
        let _ = writeln!(out, "ping = [{}]{mark}", listed(ping));
    }
    if draft.watchdog {
        // PID 1 feeds the watchdog once per keepalive, so its timeout must outlast a few of them.
        let beat = draft.timing.as_ref().map(timing::keepalive);
        let timeout = beat.map_or(0, |beat| beat.seconds().saturating_mul(4));
        let _ = writeln!(out, "\n[watchdog]\ntimeout = \"{}s\"", timeout.max(5));
    }
    if let Some(old) = &draft.timing {
        let _ = writeln!(out, "\n[timing]   # {}", old.source);
        lines(&mut out, &timing::keys(old));
        if draft.groups.iter().any(|group| group.promotes.is_some()) {
            out.push_str("release = \"50ms\"   # to kill a promoted instance\n");
        }
    }
    for (index, node) in draft.nodes.iter().enumerate() {
        machine(&mut out, draft, lan, (index, node), gateway, &mut taken);
    }
    let mut services = 0;
    for member in draft.groups.iter().flat_map(|group| &group.members) {
        match member {
            Member::Vip(vip) => {
                let Vip { name, address, .. } = vip;
                let prefix = vip.prefix.unwrap_or(24);
                let _ = writeln!(out, "\n[[vip]]   # {}\nname = \"{name}\"", vip.place);
                let _ = writeln!(out, "address = \"{address}/{prefix}\"");
            }
            Member::Service(known) => {
                let port = if services == 0 { 80 } else { 8079 + services };
                services += 1;
                service(&mut out, known, port);
            }
        }
    }
    for known in &draft.groups {
        group(&mut out, draft, known);
    }
    for table in &draft.tables {
        let _ = writeln!(out, "\n{}   # {}", table.header, table.place);
        lines(&mut out, &table.keys);
    }
    // A comment may repeat text from a damaged file.
    out.retain(|c| c == '\n' || !c.is_control());
    out
}

fn machine(
    out: &mut String,
    draft: &Draft,
    lan: &Lan<'_>,
    (index, node): (usize, &Machine),
    gateway: Option<IpAddr>,
    taken: &mut Vec<IpAddr>,
) {
    let told = lan.known.nodes.iter().find(|n| n.name == node.name);
    let remark = node.remark.as_ref().filter(|_| told.is_none());
    let remark = remark.map_or_else(String::new, |remark| format!("   # {remark}"));
    let _ = writeln!(out, "\n[[node]]\nname = \"{}\"{remark}", node.name);
    let chosen = match lan.chosen {
        true => {
            "   # a choice: the old VIPs were on several LANs, and one can have them; see the end"
        }
        false => "",
    };
    let _ = writeln!(out, "\n[[node.nic]]\nrole = \"lan\"{chosen}");
    mac(out, told.and_then(|n| n.macs.first()), index, 0);
    let mut own = Vec::new();
    let mut marks: Vec<&str> = Vec::new();
    for net in &lan.nets {
        let known = told.map(|n| n.address).filter(|a| net.holds(*a));
        let known = known.or(node.address.filter(|a| net.takes(*a)));
        if known.is_none() {
            marks.push("the node's own address");
        }
        let Some(address) = known.or_else(|| net.free(taken)) else {
            continue;
        };
        taken.push(address);
        if net.guessed {
            marks.push("the LAN's prefix length");
        }
        own.push(format!("{address}/{}", net.of.prefix));
    }
    marks.dedup();
    let mark = match marks.is_empty() {
        true => String::new(),
        false => format!("   # REPLACE: {}", marks.join(", and ")),
    };
    let _ = writeln!(out, "address = [{}]{mark}", listed(own));
    if let Some(gateway) = gateway {
        let mark = match lan.known.gateway == Some(gateway) {
            true => "",
            false => "   # REPLACE: the network's gateway",
        };
        let _ = writeln!(out, "gateway = [\"{gateway}\"]{mark}");
    }
    let second = told.and_then(|n| n.macs.get(1));
    if second.is_some() || (told.is_none() && draft.media.len() > 1) {
        out.push_str("\n[[node.nic]]\nrole = \"crossover\"   # a cable between the nodes; it needs no address\n");
        mac(out, second, index, 1);
    }
    if draft.nodes.len() == 2 && !draft.serial.is_empty() {
        // ttyS0 is reserved for the console.
        let serial: Vec<&str> = draft.serial.keys().map(String::as_str).collect();
        let serial = serial.join(", ");
        let _ = writeln!(out, "\n[[node.serial]]\ndevice = \"ttyS1\"   # was {serial}");
        if let Some(baud) = draft.baud {
            let _ = writeln!(out, "baud = {baud}");
        }
    }
}

fn lines(out: &mut String, words: &Words) {
    for (key, value) in words {
        let _ = writeln!(out, "{key} = {value}");
    }
}

fn mac(out: &mut String, told: Option<&String>, node: usize, port: usize) {
    let (node, port) = (node + 1, port + 1);
    let mac = match told {
        Some(mac) => quoted(mac),
        None => format!("\"{NO_MAC}:{node:02x}:{port:02x}\"   # REPLACE: from the card's label"),
    };
    let _ = writeln!(out, "mac = {mac}");
}

fn service(out: &mut String, service: &Service, port: u16) {
    let was = service.was.chars().filter(|c| !c.is_control());
    let was: String = was.take(60).collect();
    let (place, name, recipe) = (&service.place, &service.name, service.recipe);
    let _ = writeln!(out, "\n[[service]]   # {place}: {was}\nname = \"{name}\"");
    let brought = match recipe {
        "lsb" | "resource-d" => format!("runs the script; see image/recipes/{recipe}"),
        "haproxy" => "Debian's; your haproxy.cfg goes into `files`".to_owned(),
        _ if recipe.starts_with("ocf-") => "Debian's agent, in a root of its own".to_owned(),
        _ => format!(
            "Debian's; your pages go into `files`, its configuration is in image/recipes/{recipe}"
        ),
    };
    let _ = writeln!(out, "recipe = \"{recipe}\"   # {brought}\nport = {port}");
    if let Some(old) = service.port.filter(|old| *old != port) {
        let _ = writeln!(out, "# It was port {old} there.");
    }
    lines(out, &service.words);
    if !service.probe.is_empty() {
        out.push_str("[service.probe]\n");
        lines(out, &service.probe);
    }
    if !service.parameters.is_empty() {
        out.push_str("[service.parameters]\n");
    }
    for (name, value) in &service.parameters {
        let _ = writeln!(out, "{name} = \"{value}\"");
    }
}

fn group(out: &mut String, draft: &Draft, group: &Group) {
    let Group { name, place, .. } = group;
    let members = listed(group.members.iter().map(Member::name));
    let order = match group.members.len() {
        0 | 1 => "",
        _ => "   # started in this order, stopped in reverse",
    };
    let _ = writeln!(out, "\n[[group]]   # {place}\nname = \"{name}\"");
    let _ = writeln!(out, "members = [{members}]{order}");
    if let Some(clone) = &group.promotes {
        let why = "one instance of it, on the node that holds this group";
        let _ = writeln!(out, "promotes = \"{clone}\"   # {why}");
    }
    if !group.prefer.is_empty() {
        let others = draft.nodes.iter().map(|node| &node.name);
        let others = others.filter(|name| !group.only && !group.prefer.contains(name));
        let doubt = group.doubt.map(|doubt| format!("   # {doubt}"));
        let prefer = listed(group.prefer.iter().chain(others));
        let _ = writeln!(out, "prefer = [{prefer}]{}", doubt.unwrap_or_default());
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
    lines(out, &group.words);
}
