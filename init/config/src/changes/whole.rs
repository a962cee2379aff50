//! Differences between settings of the whole cluster, and between its nodes.

use std::collections::BTreeSet;

use kodo_engine::Key;

use super::group::{InFile, paths, rules};
use super::{Change, List, Named, Row, Takes, each, or_none, secret, time, word};
use crate::cluster::{
    Admin, Cluster, Fence, Nic, Node, Quarantine, Serial, Timing, Token, Transport, Watchdog,
    Witness,
};
use crate::kind::{balancer, vip, volume};
use crate::time::Show;
use crate::value::Choice as _;

/// The places of changes that are not settings, but what an image needs for other changes.
const MODULES: &str = "kernel modules";
const PROGRAM: &str = "program";

pub(super) fn is_part_of_an_image(change: &Change) -> bool {
    [MODULES, PROGRAM].contains(&change.place.as_str())
}

pub(super) fn whole(list: &mut List, old: &Cluster, new: &Cluster) {
    // Every field is compared below.
    let Cluster {
        name: _,
        keys: _,
        timing: _,
        split_brain: _,
        even_split: _,
        resizing: _,
        witness: _,
        quarantine: _,
        ping: _,
        udp_port: _,
        announce_rate: _,
        drills: _,
        boot_range: _,
        enrolled: _,
        firmware: _,
        image: _,
        admin: _,
        watchdog: _,
        nodes: _,
        services: _,
        vips: _,
        volumes: _,
        balancers: _,
        balancing: _,
        sysctl: _,
        proxies: _,
        acme: _,
        acme_account: _,
        all_well: _,
        filter: _,
        bgp: _,
        ntp: _,
        dns: _,
        monitoring: _,
        groups: _,
        colocations: _,
        orders: _,
        paths: _,
        notes: _,
    } = new;
    let (live, images) = (Takes::Nothing, Takes::Images);
    let both = [old, new];
    list.rows("cluster", both.map(|it| vec![("name", images, it.name.clone())]));
    if old.keys != new.keys {
        let [was, becomes] = rotation(&old.keys, &new.keys).map(Some);
        list.push("cluster: key".to_owned(), was, becomes, live);
    }
    list.rows("timing", both.map(|it| timing(&it.timing)));
    let policy = |it: &Cluster| {
        vec![
            ("split_brain", images, word(it.split_brain)),
            ("even_split", images, word(it.even_split)),
            ("resizing", live, it.resizing.is_some().to_string()),
        ]
    };
    list.rows("cluster", both.map(policy));
    arbiter(list, old.witness.as_ref(), new.witness.as_ref());
    let [was, becomes] = both.map(|it| {
        let Quarantine { exits, window } = it.quarantine?;
        Some(format!("{exits} node failures, each within {}", Show(window)))
    });
    list.push("quarantine".to_owned(), was, becomes, live);
    let rest = |it: &Cluster| {
        vec![
            ("ping", images, each(&it.ping)),
            ("ntp", live, each(&it.ntp)),
            ("dns", images, each(&it.dns)),
            ("udp_port", images, it.udp_port.to_string()),
            ("announce_rate", live, it.announce_rate.to_string()),
            ("drills", live, it.drills.to_string()),
            ("boot_range", images, or_none(&it.boot_range)),
            ("enrolled", images, it.enrolled.to_string()),
            ("firmware", images, word(it.firmware)),
        ]
    };
    list.rows("cluster", both.map(rest));
    list.rows(
        "cluster",
        both.map(|it| it.image.keys().map(|(key, value)| (key, images, value)).into()),
    );
    operators(list, old.admin.as_ref(), new.admin.as_ref());
    let watchdog = |it: &Cluster| {
        let Watchdog { timeout, softdog } = it.watchdog;
        vec![("timeout", images, time(timeout)), ("softdog", images, softdog.to_string())]
    };
    list.rows("watchdog", both.map(watchdog));
    machines(list, &old.nodes, &new.nodes);
    list.named("service", &old.services, &new.services);
    list.named("vip", &vip::InFile::all(old), &vip::InFile::all(new));
    list.named("volume", &volume::InFile::all(old), &volume::InFile::all(new));
    list.named("balancer", &old.balancers, &new.balancers);
    let lacking = balancer::changes::lacking(&old.balancers, &new.balancers);
    list.push(MODULES.to_owned(), None, lacking.map(str::to_owned), images);
    let timeouts = |it: &Cluster| it.balancing.all().map(|(key, it)| (key, live, time(it))).into();
    list.rows("balancing", both.map(timeouts));
    let sysctls = |cluster: &Cluster| {
        crate::sysctl::KNOWN
            .map(|(name, ..)| (name, live, or_none(&cluster.sysctl.get(name))))
            .into()
    };
    list.rows("sysctl", both.map(sysctls));
    list.named("proxy", &old.proxies, &new.proxies);
    let [was, becomes] = both.map(|it| {
        it.acme
            .as_ref()
            .map(|it| format!("{} ({:08x})", it.directory, crate::identity::spec_hash(&it.trust)))
    });
    // The image has the program only where it is used.
    list.push("acme".to_owned(), was, becomes, if old.acme.is_some() { live } else { images });
    let account = |Cluster { acme_account: account, .. }: &Cluster| {
        let id = account
            .binding
            .as_ref()
            .map(|binding| format!("{} ({:08x})", binding.0, crate::identity::spec_hash(binding)));
        vec![("contact", live, each(&account.contact)), ("eab_key_id", live, each(id))]
    };
    list.rows("acme", both.map(account));
    let all_well = |it: &Cluster| {
        let channels =
            it.all_well.iter().map(|(channel, interval)| format!("{channel} {}", time(*interval)));
        vec![("all_well_interval", live, each(channels))]
    };
    list.rows("monitoring", both.map(all_well));
    filter(list, both);
    for node in &new.nodes {
        let [was, is] = both.map(|it| it.speaker(node));
        // BIRD starts with the node.
        let takes = if was.is_some() && is.is_some() { live } else { images };
        list.push(
            format!("node {}: bgp", node.name),
            was.map(|it| it.summary(None)),
            is.map(|it| it.summary(was)),
            takes,
        );
    }
    let (was, is) = (&old.monitoring, &new.monitoring);
    list.rows(
        "monitoring",
        [crate::monitoring::rows(was, None), crate::monitoring::rows(is, Some(was))],
    );
    let program = (was.is_empty() && !is.is_empty()).then(|| "SNMP, syslog and alerts".to_owned());
    list.push(PROGRAM.to_owned(), None, program, images);
    list.named("group", &InFile::all(old), &InFile::all(new));
    let order = both.map(|it| it.groups.iter().map(|group| &group.name).collect::<Vec<_>>());
    let [was, becomes] = order.each_ref().map(BTreeSet::from_iter);
    if was == becomes {
        let rows = order.map(|names| vec![("order in the file", live, each(names))]);
        list.rows("groups", rows);
    }
    rules(list, old, new);
    paths(list, &old.paths, &new.paths);
}

/// Describes the keys of both files: how many there were, which one signs now, and which other one
/// is accepted.
fn rotation(old: &[Key], new: &[Key]) -> [String; 2] {
    let part = |key: &Key| match old.iter().position(|own| own == key) {
        Some(0) => "the previous signing key",
        Some(_) => "the previously accepted key",
        None => "a new key",
    };
    let signs = new.first().map_or("none", part);
    let accepts = match new.get(1) {
        Some(other) => format!("accepts {} too", part(other)),
        None => "accepts no other key".to_owned(),
    };
    let was = match old.len() {
        1 => "one key",
        _ => "two keys",
    };
    [was.to_owned(), format!("signs with {signs}, {accepts}")]
}

fn timing(timing: &Timing) -> Vec<Row> {
    let Timing {
        profile: _,
        keepalive,
        warntime,
        deadtime,
        initdead,
        linkwait,
        lease,
        release,
        written: _,
    } = *timing;
    let times = [
        ("keepalive", keepalive),
        ("warntime", warntime),
        ("deadtime", deadtime),
        ("initdead", initdead),
        ("linkwait", linkwait),
        ("lease", lease),
        ("release", release),
    ];
    let rows = times.map(|(word, value)| (word, Takes::Images, time(value)));
    rows.to_vec()
}

fn arbiter(list: &mut List, old: Option<&Witness>, new: Option<&Witness>) {
    let show = |witness: &Witness| {
        let Witness { address, port, key: _, id: _ } = witness;
        format!("{address} port {port}")
    };
    let images = Takes::Images;
    list.push("witness".to_owned(), old.map(show), new.map(show), images);
    if let (Some(old), Some(new)) = (old, new) {
        let key = |other| vec![("key", images, secret("key", other))];
        list.rows("witness", [false, old.key != new.key || old.id != new.id].map(key));
    }
}

fn operators(list: &mut List, old: Option<&Admin>, new: Option<&Admin>) {
    let port = |admin: &Admin| {
        let Admin { port, tokens: _, tls: _ } = admin;
        format!("port {port}")
    };
    let [was, becomes] = [old, new].map(|admin| admin.map(port));
    list.push("admin".to_owned(), was, becomes, Takes::Images);
    if let (Some(old), Some(new)) = (old, new) {
        list.named("admin token", &old.tokens, &new.tokens);
        let tls = |admin: &Admin| {
            let other = admin.tls.certificates != old.tls.certificates;
            let certificates = secret("set", other);
            vec![
                ("tls", Takes::Nothing, word(admin.tls.mode)),
                ("certificates", Takes::Nothing, certificates),
            ]
        };
        list.rows("admin", [old, new].map(tls));
    }
}

impl Named for Token {
    fn name(&self) -> &str {
        &self.name
    }

    fn summary(&self) -> String {
        "valid".to_owned()
    }

    fn rows(&self, old: Option<&Self>) -> Vec<Row> {
        let Token { name: _, sha256, role } = self;
        let other = old.is_some_and(|old| old.sha256 != *sha256);
        vec![
            ("sha256", Takes::Nothing, secret("token", other)),
            ("role", Takes::Nothing, word(*role)),
        ]
    }
}

fn machines(list: &mut List, old: &[Node], new: &[Node]) {
    let images = Takes::Images;
    let order = |nodes: &[Node]| {
        let names = nodes.iter().map(|node| &node.name);
        vec![("names in order", images, each(names))]
    };
    list.rows("nodes", [old, new].map(order));
    let both = old.iter().zip(new);
    for (was, becomes) in both.filter(|(was, becomes)| was.name == becomes.name) {
        let place = format!("node {}", was.name);
        list.rows(&place, [was, becomes].map(machine));
        for at in 0..was.nics.len().max(becomes.nics.len()) {
            let [was, becomes] = [was, becomes].map(|node| node.nics.get(at).map(port));
            list.push(format!("{place}: nic {}", at + 1), was, becomes, images);
        }
        for at in 0..was.serial.len().max(becomes.serial.len()) {
            let [was, becomes] = [was, becomes].map(|node| node.serial.get(at).map(line));
            list.push(format!("{place}: serial {}", at + 1), was, becomes, images);
        }
        for at in 0..was.fences.len().max(becomes.fences.len()) {
            let place = format!("{place}: fence {}", at + 1);
            let both = [was, becomes].map(|node| node.fences.get(at));
            let [was, becomes] = both.map(|fence| fence.map(controller));
            list.push(place.clone(), was, becomes, Takes::Nothing);
            if let [Some(was), Some(becomes)] = both {
                let password =
                    |other| vec![("password", Takes::Nothing, secret("password", other))];
                list.rows(&place, [false, was.password != becomes.password].map(password));
            }
        }
    }
}

fn machine(node: &Node) -> Vec<Row> {
    let Node {
        name: _,
        votes,
        voter,
        capacity,
        nics: _,
        serial: _,
        fences: _,
        state_partition,
        heartbeat_partition,
        serial_number,
    } = node;
    let capacity = match *capacity {
        u16::MAX => "no limit".to_owned(),
        some => some.to_string(),
    };
    let images = Takes::Images;
    vec![
        ("votes", images, votes.to_string()),
        ("voter", images, voter.to_string()),
        ("capacity", Takes::Nothing, capacity),
        ("state_partition", images, or_none(state_partition)),
        ("heartbeat_partition", images, or_none(heartbeat_partition)),
        ("serial_number", images, or_none(serial_number)),
    ]
}

fn port(nic: &Nic) -> String {
    let Nic {
        role,
        id: _,
        addresses,
        gateways,
        bond,
        vlan,
        mtu,
        routes,
        heartbeat,
        forward,
        dhcp,
        tuning,
    } = nic;
    let addresses = if *dhcp { "by DHCP".to_owned() } else { each(addresses) };
    let nics = each(nic.nics());
    let parts = [
        Some(format!("{} {nics}, addresses {addresses}, gateways {}", role.word(), each(gateways))),
        bond.as_ref().map(|bond| format!("{} bond", bond.mode.word())),
        vlan.map(|vlan| format!("VLAN {vlan}")),
        mtu.map(|mtu| format!("MTU {mtu}")),
        (!routes.is_empty()).then(|| format!("routes {}", each(routes))),
        (*heartbeat != Transport::Ethernet).then(|| format!("heartbeat {}", heartbeat.word())),
        tuning.rings[0].map(|entries| format!("rx_ring {entries}")),
        tuning.rings[1].map(|entries| format!("tx_ring {entries}")),
        tuning.hashes_ports.then(|| "bond_hash layer3+4".to_owned()),
        forward.then(|| "forwards".to_owned()),
    ];
    each(parts.into_iter().flatten())
}

fn line(serial: &Serial) -> String {
    let Serial { device, baud } = serial;
    format!("{device} at {baud} baud")
}

fn controller(fence: &Fence) -> String {
    let Fence { kind, address, port, user, password: _, system, level, timeout } = fence;
    let system = system.as_ref().map_or(String::new(), |system| format!(", system {system}"));
    let (kind, timeout) = (kind.word(), time(*timeout));
    format!("{kind} {address} port {port}, user {user}{system}, level {level}, timeout {timeout}")
}

/// The image has nftables only where it is used, and its helper starts with the node.
fn filter(list: &mut List, both: [&Cluster; 2]) {
    let [was, is] =
        both.map(|it| it.filter.as_ref().map(crate::filter::Filter::summaries).unwrap_or_default());
    let takes = if was.is_empty() || is.is_empty() { Takes::Images } else { Takes::Nothing };
    for gone in was.iter().filter(|it| !is.contains(it)) {
        list.push("filter".into(), Some(gone.clone()), None, takes);
    }
    for new in is.iter().filter(|it| !was.contains(it)) {
        list.push("filter".into(), None, Some(new.clone()), takes);
    }
    if !was.iter().filter(|rule| is.contains(rule)).eq(is.iter().filter(|rule| was.contains(rule)))
    {
        list.push("filter".into(), None, Some("another order of the rules".into()), takes);
    }
}
