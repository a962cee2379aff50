//! Turns a plan into the nodes' configurations, with the shipped parser of cluster files.
//!
//! Owns the text of the simulated cluster file and the addresses in it.

use core::net::Ipv4Addr;
use core::time::Duration;
use std::fmt::Write as _;

use kodo_config::Cluster;

use crate::plan::{ClusterPlan, ClusterVariant, Plan, Policy, Rule};

/// The largest number of groups in a scenario.
pub const GROUPS: usize = 64;
/// The gateway, which is also the ping group.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 1);
/// The witness.
pub const WITNESS: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 5);
/// The witness's port.
pub const WITNESS_PORT: u16 = 5581;
/// The client.
pub const CLIENT: Ipv4Addr = Ipv4Addr::new(192, 168, 0, 100);
/// The start timeout of a service.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Position of the LAN port in every node's file entry.
pub const LAN_PORT: u8 = 0;
/// Position of the crossover port.
pub const CROSSOVER_PORT: u8 = 1;

const KEY: &str = "73696d756c6174656420636c757374657273206e656564206e6f207365637265";
const WITNESS_KEY: &str = "746865207769746e657373206f66207468652073696d756c61746f7220736565";
const NEW_KEY: &str = "61206b6579207468617420636f6d657320616674657220746865206f6c64206f";
const WRONG_KEY: &str = "73696d756c6174656420666f7267657273206861766520616e6f74686572206b";

/// The VIP of a group.
#[must_use]
pub fn vip(group: usize) -> Ipv4Addr {
    // Beyond the first few, they are above the nodes and the client.
    let first = if group < 8 { 33 } else { 101 };
    Ipv4Addr::new(192, 168, 0, first + u8::try_from(group).unwrap_or(0))
}

/// The group whose VIP this address is.
#[must_use]
pub fn group_of(address: Ipv4Addr) -> Option<usize> {
    let last = usize::from(address.octets()[3]);
    let groups = [33, 101].into_iter().filter_map(|first| last.checked_sub(first));
    groups.filter(|group| *group < GROUPS).find(|group| vip(*group) == address)
}

/// The static address of a node.
#[must_use]
pub fn address(node: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 168, 0, 64 + u8::try_from(node).unwrap_or(0))
}

/// The hardware address of a machine's port.
#[must_use]
pub fn mac(machine: usize, port: u8) -> [u8; 6] {
    [0x52, 0x54, 0, 0, 1 + u8::try_from(machine).unwrap_or(0), 1 + port]
}

/// The cluster file as read by a node with this variant of it.
///
/// # Panics
/// If the shipped parser refuses it: the plan is wrong.
#[must_use]
pub fn cluster(plan: &ClusterPlan, file: ClusterVariant) -> Cluster {
    parse(&file_text(plan, file, KEY))
}

/// The same cluster with another key: what a forger would run.
///
/// # Panics
/// As [`cluster`].
#[must_use]
pub fn forged(plan: &ClusterPlan) -> Cluster {
    parse(&file_text(plan, ClusterVariant::Same, WRONG_KEY))
}

/// The cluster files of a run, each read once.
#[derive(Debug)]
pub struct ClusterFiles(Vec<(ClusterVariant, Cluster)>);

impl ClusterFiles {
    /// Reads the files of this plan.
    #[must_use]
    pub fn new(plan: &Plan) -> ClusterFiles {
        let mut all: Vec<(ClusterVariant, Cluster)> = Vec::new();
        for file in plan.files() {
            if all.iter().all(|(known, _)| *known != file) {
                all.push((file, cluster(&plan.cluster, file)));
            }
        }
        ClusterFiles(all)
    }

    /// The file of this variant.
    ///
    /// # Panics
    /// If the plan does not name it: a bug.
    #[must_use]
    pub fn of(&self, file: ClusterVariant) -> &Cluster {
        let mut all = self.0.iter();
        let found = all.find(|(known, _)| *known == file);
        &found.expect("a file of the plan").1
    }
}

/// Parses a cluster file, and supplies its key files. Panics if the parser refuses it.
fn parse(text: &str) -> Cluster {
    let keys = |_, path: &str| match path {
        "both" => Ok(format!("{KEY}\n{NEW_KEY}\n")),
        "turned" => Ok(format!("{NEW_KEY}\n{KEY}\n")),
        "new" => Ok(format!("{NEW_KEY}\n")),
        _ => Err("no other files".to_owned().into()),
    };
    match Cluster::parse("sim.toml", text, &keys) {
        Ok(cluster) => cluster,
        Err(errors) => {
            panic!("{:?}\n{text}", errors.iter().map(|error| &error.message).collect::<Vec<_>>())
        }
    }
}

/// The TOML text of this variant of the cluster file.
fn file_text(plan: &ClusterPlan, file: ClusterVariant, key: &str) -> String {
    let mut text = String::new();
    let policy = match plan.policy {
        Policy::Accept => "accept",
        Policy::Ping => "ping",
        Policy::Quorum | Policy::QuorumFirst => "quorum",
        Policy::Witness => "witness",
        Policy::Fence => "fence",
    };
    let key = match file {
        ClusterVariant::BothKeys => "key_file = \"both\"".into(),
        ClusterVariant::Turned => "key_file = \"turned\"".into(),
        ClusterVariant::NewKey => "key_file = \"new\"".into(),
        ClusterVariant::Same
        | ClusterVariant::Changed
        | ClusterVariant::Slower
        | ClusterVariant::Remade
        | ClusterVariant::Grown => {
            format!("key = \"{key}\"")
        }
    };
    let mut write = |part: std::fmt::Arguments<'_>| {
        text.write_fmt(part).expect("a String takes everything");
    };
    write(format_args!(
        "schema = 1\n[cluster]\nname = \"sim\"\n{key}\nprofile = \"{}\"\n\
         split_brain = \"{policy}\"\ndrills = true\n",
        plan.profile
    ));
    if plan.pings {
        write(format_args!("ping = [\"{GATEWAY}\"]\n"));
    }
    if plan.policy == Policy::QuorumFirst {
        write(format_args!("even_split = \"first\"\n"));
    }
    if let Some((exits, window)) = plan.quarantine {
        let window = window.as_millis();
        write(format_args!("quarantine_exits = {exits}\nquarantine_window = \"{window}ms\"\n"));
    }
    write(format_args!("[watchdog]\ntimeout = \"{}ms\"\n", plan.watchdog.as_millis()));
    write(format_args!("[timing]\n"));
    if let Some(wait) = plan.boot_wait {
        write(format_args!("initdead = \"{0}ms\"\nlinkwait = \"{0}ms\"\n", wait.as_millis()));
    }
    if let Some((keepalive, deadtime)) = plan.times {
        let keepalive = keepalive.as_millis();
        let deadtime = deadtime.as_millis();
        write(format_args!("keepalive = \"{keepalive}ms\"\ndeadtime = \"{deadtime}ms\"\n"));
    } else if file == ClusterVariant::Slower {
        // Three times the profile's deadtime.
        let deadtime = match plan.profile.as_str() {
            "lab" => "6s",
            "fast" => "600ms",
            "prompt" => "645ms",
            _ => "1500ms",
        };
        write(format_args!("deadtime = \"{deadtime}\"\n"));
    }
    if plan.policy == Policy::Witness {
        write(format_args!(
            "[witness]\naddress = \"{WITNESS}\"\nport = {WITNESS_PORT}\nkey = \"{WITNESS_KEY}\"\n"
        ));
    }
    for node in 0..plan.nodes {
        write(format_args!("{}", NodeTable { plan, node }));
    }
    for group in 0..plan.group_count() {
        write(format_args!("{}", GroupTables { plan, group, file }));
    }
    // After the other VIPs, so that these have the numbers of their groups.
    for group in (0..plan.group_count()).filter(|_| plan.inside) {
        let addresses = format!("10.0.{0}.1-10.0.{0}.20/16", group + 1);
        write(format_args!("[[vip]]\nname = \"inside{group}\"\naddress = \"{addresses}\"\n"));
    }
    if plan.volume {
        write(format_args!(
            "[[volume]]\nname = \"data\"\npartition = \"data\"\nmount = \"/data\"\n"
        ));
    }
    if plan.balancer {
        write(format_args!(
            "[[balancer]]\nname = \"farm\"\nvip = \"vip\"\nport = 7000\nforward = \"direct\"\n\
             [[balancer.server]]\naddress = \"192.168.0.21\"\n"
        ));
    }
    if plan.router.is_some() {
        write(format_args!(
            "[bgp]\nasn = 65001\n[[vip]]\nname = \"shared\"\naddress = \"203.0.113.9/32\"\nrouted = true\n"
        ));
    }
    if plan.agents > 0 {
        let shared = if plan.router.is_some() { ", \"shared\"" } else { "" };
        write(format_args!(
            "[[service]]\nname = \"agent\"\nport = 79\nstart_timeout = \"{}ms\"\n\
             [[group]]\nname = \"agents\"\nmembers = [\"agent\"{shared}]\nclones = {}\n\
             failure_timeout = \"{}ms\"\n",
            (plan.failure_timeout / 2).as_millis(),
            plan.agents,
            plan.failure_timeout.as_millis()
        ));
    }
    // After the other groups, so that these keep their numbers.
    for group in (0..plan.group_count()).filter(|group| plan.promotable(*group)) {
        write(format_args!("{}", CloneTable { plan, group }));
    }
    for rule in &plan.rules {
        write(format_args!("{}", RuleTable(*rule)));
    }
    text
}

/// One `[[node]]` of the file.
struct NodeTable<'a> {
    plan: &'a ClusterPlan,
    node: usize,
}

impl std::fmt::Display for NodeTable<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let NodeTable { plan, node } = *self;
        let hex = |port| mac(node, port).map(|byte| format!("{byte:02x}")).join(":");
        writeln!(f, "[[node]]\nname = \"node{}\"", node + 1)?;
        if plan.votes(node) != 1 {
            writeln!(f, "votes = {}", plan.votes(node))?;
        }
        if node >= plan.runners() {
            writeln!(f, "voter = true")?;
        } else if let Some(capacity) = plan.capacity {
            writeln!(f, "capacity = {capacity}")?;
        }
        if plan.router.is_some() {
            writeln!(f, "bgp = [{{ peer = \"{GATEWAY}\", asn = 65000 }}]")?;
        }
        if plan.disks {
            writeln!(f, "state_partition = \"kodo-state\"")?;
        }
        if plan.policy == Policy::Fence {
            writeln!(
                f,
                "[[node.fence]]\nkind = \"ipmi\"\naddress = \"192.168.0.{}\"\nuser = \"sim\"\npassword = \"sim\"",
                200 + node
            )?;
        }
        writeln!(
            f,
            "[[node.nic]]\nrole = \"lan\"\nmac = \"{}\"\naddress = [\"{}/24\"]\ngateway = [\"{GATEWAY}\"]",
            hex(LAN_PORT),
            address(node),
        )?;
        if plan.udp {
            writeln!(f, "heartbeat = \"udp\"")?;
        }
        if plan.inside {
            let mac = hex(CROSSOVER_PORT);
            let last = node + 1;
            writeln!(
                f,
                "[[node.nic]]\nrole = \"lan\"\nmac = \"{mac}\"\naddress = [\"10.0.0.{last}/16\"]"
            )?;
        } else if plan.private {
            let mac = hex(CROSSOVER_PORT);
            writeln!(f, "[[node.nic]]\nrole = \"crossover\"\nmac = \"{mac}\"")?;
        }
        let baud = plan.baud.unwrap_or_default();
        for (device, (_, peer)) in lines_of(plan, node).into_iter().enumerate() {
            let device = device + 1;
            writeln!(f, "[[node.serial]]\ndevice = \"ttyS{device}\"\nbaud = {baud}")?;
            if plan.nodes > 2 {
                writeln!(f, "peer = \"node{}\"", peer + 1)?;
            }
        }
        Ok(())
    }
}

/// One service, its VIP, and the group of both.
struct GroupTables<'a> {
    plan: &'a ClusterPlan,
    group: usize,
    file: ClusterVariant,
}

impl std::fmt::Display for GroupTables<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let GroupTables { plan, group, file } = *self;
        let number = match group {
            0 => String::new(),
            more => (more + 1).to_string(),
        };
        let backoff = match file {
            ClusterVariant::Changed => "6s",
            _ => "5s",
        };
        let port = match file {
            ClusterVariant::Remade if group == 0 => 8080,
            _ => 80 + group,
        };
        let prefer: Vec<_> =
            plan.prefer(group).iter().map(|node| format!("\"node{}\"", node + 1)).collect();
        let group_plan = plan.groups.get(group).cloned().unwrap_or_default();
        let failback = match group_plan.delay {
            Some(_) => "delayed",
            None if plan.auto_failback => "auto",
            None => "manual",
        };
        // The simulated kernels know a VIP by its number, so the client's packets keep the usual
        // address.
        let address = match (plan.router.filter(|_| group == 0), file) {
            (Some(_), ClusterVariant::Grown) => {
                "\"203.0.113.1-203.0.113.2/32\"\nrouted = true".to_owned()
            }
            (Some(_), _) => "\"203.0.113.1/32\"\nrouted = true".to_owned(),
            (None, _) => format!("\"{}/24\"", vip(group)),
        };
        let promotable = plan.promotable(group);
        let members = if promotable {
            format!("\"vip{number}\"]\npromotes = \"web{number}\"")
        } else if plan.volume && group == 0 {
            "\"data\", \"web\", \"vip\"]".to_owned()
        } else if plan.inside {
            format!("\"web{number}\", \"vip{number}\", \"inside{group}\"]")
        } else {
            format!("\"web{number}\", \"vip{number}\"]")
        };
        write!(
            f,
            "[[service]]\nname = \"web{number}\"\nkind = \"builtin\"\nport = {}\nbackoff_max = \"{backoff}\"\n\
             start_timeout = \"{}ms\"\npromotable = {promotable}\n\
             [service.probe]\npath = \"/\"\ninterval = \"1s\"\ntimeout = \"1s\"\nrise = 1\nfall = 2\n\
             [[vip]]\nname = \"vip{number}\"\naddress = {address}\n\
             [[group]]\nname = \"www{number}\"\nmembers = [{members}\nprefer = [{}]\n\
             failback = \"{failback}\"\nmigration_threshold = {}\nfailure_timeout = \"{}ms\"\n",
            port,
            // Failures must not expire before they can add up.
            START_TIMEOUT.min(plan.failure_timeout / 2).as_millis(),
            prefer.join(", "),
            plan.migration_threshold,
            plan.failure_timeout.as_millis()
        )?;
        if plan.guarded(group) {
            writeln!(f, "guarded = true")?;
        }
        if let Some(delay) = group_plan.delay {
            writeln!(f, "failback_delay = \"{}ms\"", delay.as_millis())?;
        }
        if group_plan.block {
            writeln!(f, "on_stop_failure = \"block\"")?;
        }
        if group_plan.priority != 0 {
            writeln!(f, "priority = {}", group_plan.priority)?;
        }
        if group_plan.weight != 0 {
            writeln!(f, "weight = {}", group_plan.weight)?;
        }
        Ok(())
    }
}

/// The clone of a promotable service.
struct CloneTable<'a> {
    plan: &'a ClusterPlan,
    group: usize,
}

impl std::fmt::Display for CloneTable<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = match self.group {
            0 => "web".to_owned(),
            more => format!("web{}", more + 1),
        };
        write!(
            f,
            "[[group]]\nname = \"{name}\"\nmembers = [\"{name}\"]\nclones = \"all\"\n\
             migration_threshold = {}\nfailure_timeout = \"{}ms\"\n",
            self.plan.migration_threshold,
            self.plan.failure_timeout.as_millis()
        )
    }
}

/// One rule between two groups.
struct RuleTable(Rule);

impl std::fmt::Display for RuleTable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let pair = |f: &mut std::fmt::Formatter<'_>, group, with, score: &str| {
            let group = group_name(group);
            let with = group_name(with);
            writeln!(f, "[[colocation]]\ngroup = \"{group}\"\nwith = \"{with}\"\nscore = {score}")
        };
        match self.0 {
            Rule::Affinity(group, with) => pair(f, group, with, "\"must\""),
            Rule::Apart(group, with) => pair(f, group, with, "\"never\""),
            Rule::Worth(group, with, score) => pair(f, group, with, &score.to_string()),
            Rule::After { first, then, must } => {
                let first = group_name(first);
                let then = group_name(then);
                let kind = if must { "must" } else { "should" };
                writeln!(f, "[[order]]\nfirst = \"{first}\"\nthen = \"{then}\"\nkind = \"{kind}\"")
            }
        }
    }
}

fn group_name(group: usize) -> String {
    match group {
        0 => "www".into(),
        more => format!("www{}", more + 1),
    }
}

/// The serial lines of a node in the order of its ports: the line, and the node at the other end.
#[must_use]
pub fn lines_of(plan: &ClusterPlan, node: usize) -> Vec<(usize, usize)> {
    let lines = plan.line_ends().into_iter().enumerate();
    lines
        .filter_map(|(line, (from, to))| match node {
            _ if node == from => Some((line, to)),
            _ if node == to => Some((line, from)),
            _ => None,
        })
        .collect()
}

/// A node's configuration, as PID 1 makes it from the file.
///
/// # Panics
/// If there is no such node: the plan is wrong.
#[must_use]
pub fn node(cluster: &Cluster, node: usize) -> kodo_node::Config {
    let name = &cluster.nodes[node].name;
    let mut config = cluster.node(name).expect("a name from the same file");
    // The built-in server stands for any program, and most have a reload signal.
    config.supervisor.services.iter_mut().for_each(|service| service.reloads = true);
    // Most faults last only seconds. On these nodes, they can outlast the wait for the net helper.
    if node.is_multiple_of(2) {
        config.bind_timeout = core::time::Duration::from_secs(1);
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::fault_free_plan;

    #[test]
    fn the_file_is_accepted_and_its_variants_differ() {
        let plan = fault_free_plan(1).cluster;
        let same = cluster(&plan, ClusterVariant::Same);
        assert_ne!(same.file_hash(), cluster(&plan, ClusterVariant::Changed).file_hash());
        assert_ne!(same.file_hash(), forged(&plan).file_hash());
        assert_eq!(node(&same, 1).engine.me.index(), 1);
    }

    #[test]
    fn files_of_every_size_and_policy_are_accepted() {
        for (nodes, policy) in [
            (2, Policy::Witness),
            (3, Policy::Quorum),
            (4, Policy::QuorumFirst),
            (5, Policy::Accept),
            (32, Policy::Quorum),
        ] {
            let mut plan = fault_free_plan(1).cluster;
            plan.nodes = nodes;
            plan.policy = policy;
            plan.pings = false;
            plan.baud = (nodes <= 5).then_some(115_200);
            plan.lines = nodes;
            plan.groups = vec![crate::plan::GroupPlan::default(); 3];
            let file = cluster(&plan, ClusterVariant::Same);
            let last = node(&file, nodes - 1);
            assert_eq!(last.engine.nodes.len(), nodes);
            assert_eq!(last.engine.groups.len(), 3);
            assert_eq!(last.engine.witness_key.is_some(), policy == Policy::Witness);
        }
    }

    #[test]
    fn each_line_has_two_ends() {
        let mut plan = fault_free_plan(1).cluster;
        assert_eq!(lines_of(&plan, 1), [(0, 0)]);
        plan.nodes = 3;
        plan.lines = 3;
        assert_eq!(lines_of(&plan, 0), [(0, 1), (2, 2)]);
        assert_eq!(lines_of(&plan, 2), [(1, 1), (2, 0)]);
    }
}
