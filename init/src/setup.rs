//! Translates the cluster file into the setup of this machine's ports, lines, services and
//! children.
//!
//! [`Duties`] are the part that another cluster file may change while the machine runs.
//! `kodo-config` makes the configuration of the engine and the other deciding parts.

mod admin;
pub(crate) mod network;
mod volumes;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use kodo_admin::admin::AdminConfig;
use kodo_boot_server::BootServer;
use kodo_config::admin::TlsMode;
use kodo_config::cluster::{
    self, Agent, Cluster, NicId, Node, ProbeKind, Root, Service, ServiceKind,
};
use kodo_config::haproxy;
use kodo_config::start::{BOOT, COMMON_FILTER, Identity, Start};
use kodo_config::update::slot::{Uploads, signer};
use kodo_node::ServiceSlots;
use kodo_node::io::{Line, Port, ServiceId};
use kodo_probe::{ProbeConfig, Target};
use kodo_web_server::role::InstanceRole;
use serde::{Deserialize, Serialize};

use crate::fence::messages::FencedNode;
use crate::helpers::SELF;
use crate::helpers::balancer::messages::BalancerSetup;
use crate::helpers::dev::messages::LineSetup;
use crate::helpers::net::messages::{PortSetup, Prefixed};
use crate::helpers::svc::messages::{RootSetup, ServiceSetup};
use crate::helpers::volume::messages::{HeartbeatSetup, Secrets, VolumeSetup};
use crate::sizes::Sizes;
use crate::start;

/// The state partition of every `kodo.img`.
const STATE_PARTITION: &str = "kodo-state";
/// User id of the first service. The children's ids are lower.
const FIRST_SERVICE_ID: u32 = 200;

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) node: String,
    /// NICs and bonds, with their ports.
    pub(crate) wires: Vec<network::WirePlan>,
    /// The first crossover.
    pub(crate) crossover: Option<Port>,
    /// Serial lines, by [`Line`].
    pub(crate) lines: Vec<LineSetup>,
    /// The partition that keeps operators' orders, if any.
    pub(crate) state_partition: Option<String>,
    /// The cluster file does not name that partition, so it may be missing.
    pub(crate) state_is_optional: bool,
    /// Volumes, by [`VolumeId`](kodo_node::io::VolumeId). `None` for one that is never used here.
    pub(crate) volumes: Vec<Option<VolumeSetup>>,
    pub(crate) heartbeat: Option<HeartbeatSetup>,
    /// Time after boot at which this node takes part, if it can.
    pub(crate) settled: Duration,
    /// The part that depends on the active cluster file.
    pub(crate) duties: Duties,
}

/// The part of the setup that changes with the cluster file while the machine runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Duties {
    /// The addresses of each VIP, by `VipIndex`.
    pub(crate) vips: Vec<Vec<Prefixed>>,
    /// Services by `ServiceId`. `None` for one that the file no longer has.
    pub(crate) services: Vec<Option<ServiceSetup>>,
    /// Setup of the admin child. `None` if the file has no API.
    pub(crate) admin: Option<AdminConfig>,
    /// Setup of the notify process. `None` without SNMP, syslog and alerts.
    pub(crate) notify: Option<kodo_config::monitoring::Setup>,
    /// The NTP servers.
    pub(crate) ntp: Vec<String>,
    pub(crate) probe: ProbeConfig,
    /// Signers whose images this node accepts.
    pub(crate) uploads: Uploads,
    /// Setup of the boot child. `None` if the file has no `boot_range`.
    pub(crate) boot: Option<BootServer>,
    /// Controllers of the other nodes, by `NodeId`.
    pub(crate) fences: Vec<FencedNode>,
    pub(crate) balancers: BalancerSetup,
    /// The secrets of the volume helper.
    pub(crate) secrets: Secrets,
}

impl Duties {
    /// Whether another node has a controller.
    pub(crate) fn can_fence(&self) -> bool {
        self.fences.iter().any(|node| !node.devices.is_empty())
    }

    pub(crate) fn service(&self, id: ServiceId) -> Option<&ServiceSetup> {
        self.services.get(usize::from(id.0))?.as_ref()
    }
}

impl Plan {
    /// All network ports.
    pub(crate) fn ports(&self) -> impl Iterator<Item = &PortSetup> {
        self.wires.iter().flat_map(|wire| &wire.setup.ports)
    }
}

/// A position as an id, which is one byte. The file's limits are far below 256.
fn id(position: usize) -> u8 {
    u8::try_from(position).unwrap_or(u8::MAX)
}

/// How the image starts the services that have a root, by their names.
pub(crate) type Starts = BTreeMap<String, Start>;

/// Whether a node on a `kodo.img` may use that disk's state partition although its cluster file
/// names none. It may unless the file uses the partition for something else.
pub(crate) fn state_partition_is_free(cluster: &Cluster, position: usize) -> bool {
    let volumes =
        cluster.volumes.iter().filter_map(|volume| Some(volume.partition()?.name.as_str()));
    let heartbeats = cluster.nodes[position].heartbeat_partition.as_deref();
    !volumes.chain(heartbeats).any(|name| name == STATE_PARTITION)
}

/// The setup of the node at `position` in the file. The node boots with this file and
/// configuration.
///
/// # Errors
/// When the file and the image together do not define how a service is started.
pub(crate) fn plan(
    cluster: &Cluster,
    position: usize,
    config: &kodo_node::Config,
    starts: &Starts,
) -> Result<Plan, String> {
    let slots = (0..cluster.services.len()).map(|number| ServiceId(id(number)));
    let node = &cluster.nodes[position];
    let duties = duties(cluster, position, config, &slots.collect(), starts)?;
    Ok(Plan {
        node: node.name.clone(),
        wires: network::wires(cluster, node),
        crossover: Cluster::ports(node, cluster::NicRole::Crossover)
            .next()
            .map(|(at, _)| Port(id(at))),
        lines: lines(node),
        state_partition: node
            .state_partition
            .clone()
            .or_else(|| config.engine.keeps_state.then(|| STATE_PARTITION.to_owned())),
        state_is_optional: config.engine.keeps_state && node.state_partition.is_none(),
        volumes: (0..cluster.volumes.len())
            .map(|at| volumes::volume(cluster, at, position, &duties))
            .collect(),
        heartbeat: volumes::heartbeat(cluster, position),
        settled: config.engine.timing.initdead + config.engine.timing.linkwait,
        duties,
    })
}

/// The changeable part of the setup, for the node at `position` in the file and its configuration.
/// `slots` are the ids of the file's services on that node.
///
/// # Errors
/// As [`plan`].
pub(crate) fn duties(
    cluster: &Cluster,
    position: usize,
    config: &kodo_node::Config,
    slots: &ServiceSlots,
    starts: &Starts,
) -> Result<Duties, String> {
    let node = &cluster.nodes[position];
    let numbered = |number: usize| {
        let slot = slots.iter().position(|slot| usize::from(slot.0) == number);
        cluster.services.get(slot?)
    };
    let services = (0..config.supervisor.services.len()).map(numbered);
    let ids = FIRST_SERVICE_ID..;
    let setups = ids.zip(services.clone()).map(|(id, known)| {
        known.map(|known| service(cluster, node, known, starts, id)).transpose()
    });
    Ok(Duties {
        vips: network::vips(cluster, node, config),
        services: setups.collect::<Result<_, _>>()?,
        admin: admin::admin(cluster, position),
        notify: admin::notify(cluster, node),
        ntp: cluster.ntp.clone(),
        probe: ProbeConfig { services: services.map(|known| known.map(target)).collect() },
        uploads: Uploads {
            signers: cluster.keys.iter().map(signer).collect(),
            // PID 1 adds it.
            id: String::new(),
            plain: cluster.admin.as_ref().is_some_and(|it| it.tls.mode != TlsMode::Required),
        },
        boot: boot(cluster, node),
        fences: fences(cluster, node),
        balancers: balancers(cluster, node),
        secrets: volumes::secrets(cluster),
    })
}

fn lines(node: &Node) -> Vec<LineSetup> {
    let lines = node.serial.iter().enumerate().map(|(position, serial)| LineSetup {
        line: Line(id(position)),
        device: serial.device.clone(),
        baud: serial.baud,
    });
    lines.collect()
}

fn service(
    cluster: &Cluster,
    node: &Node,
    service: &Service,
    starts: &Starts,
    id: u32,
) -> Result<ServiceSetup, String> {
    let common = ServiceSetup {
        name: service.name.clone(),
        program: String::new(),
        arguments: Vec::new(),
        reads: None,
        root: None,
        promotable: service.promotable,
        promote: Vec::new(),
        demote: Vec::new(),
        agent: false,
        identity: Identity::alone(id),
        filter: Some(COMMON_FILTER.to_owned()),
        low_port: service.port < 1024 || service.proxies_of.is_some(),
        open_files: Sizes::of_this_machine().open_files(),
        node: node.name.clone(),
        bounds: service.bounds,
        stop_signal: service.stop_signal,
        reload_signal: service.reload_signal,
        before_stop: Vec::new(),
        probe: Vec::new(),
        notifies: false,
    };
    match &service.kind {
        ServiceKind::Builtin => Ok(builtin(cluster, service, common)),
        ServiceKind::Root(root) => rooted(cluster, service, root, starts, common)
            .map(|setup| if service.proxies_of.is_some() { proxy(service, setup) } else { setup })
            .map_err(|why| format!("service {}: {why}", service.name)),
    }
}

/// Adds what HAProxy needs to the setup of a group's proxies. None of it enters the file's hash.
fn proxy(service: &Service, mut setup: ServiceSetup) -> ServiceSetup {
    (setup.open_files, setup.bounds.pids) = (haproxy::OPEN_FILES, haproxy::THREADS);
    setup.arguments.extend(haproxy::master_arguments(service.port));
    let limit = format!("{}={}", haproxy::NODE_LIMIT, Sizes::of_this_machine().proxy_connections());
    setup.root.iter_mut().for_each(|root| root.environment.push(limit.clone()));
    setup
}

/// The setup of the built-in web server.
fn builtin(cluster: &Cluster, service: &Service, common: ServiceSetup) -> ServiceSetup {
    let reads = service.files.as_ref();
    let reads = reads.map(|_| format!("/srv/{}", service.name));
    let mut arguments = vec![
        "init".to_owned(),
        "web".to_owned(),
        format!("port={}", service.port),
        format!("node={}", common.node),
        format!("cluster={}", cluster.name),
    ];
    arguments.extend(reads.iter().map(|reads| format!("directory={reads}")));
    if service.promotable {
        arguments.push("roles".to_owned());
    }
    let hook = |role: InstanceRole| match service.promotable {
        true => [SELF, "web-role", role.word()].map(str::to_owned).to_vec(),
        false => Vec::new(),
    };
    ServiceSetup {
        program: SELF.to_owned(),
        arguments,
        reads,
        promote: hook(InstanceRole::Promoted),
        demote: hook(InstanceRole::Unpromoted),
        ..common
    }
}

/// The setup of a program in a root of its own.
fn rooted(
    cluster: &Cluster,
    service: &Service,
    root: &Root,
    starts: &Starts,
    common: ServiceSetup,
) -> Result<ServiceSetup, String> {
    let known = starts.get(&service.name);
    let known = known.ok_or("the image has no root for it; build the image anew")?;
    let launch = root.launch(known)?;
    let (program, arguments) = match &root.agent {
        Some(agent) => (Agent::RUNNER.to_owned(), runner(cluster, service, agent)),
        None if root.before_start.is_empty() => (launch.command, launch.arguments),
        None => {
            let arguments = start::arguments(&root.before_start, &launch.arguments);
            (Root::STARTER.to_owned(), arguments)
        }
    };
    let probe = match &service.probe.kind {
        ProbeKind::Exec(command) => command.clone(),
        ProbeKind::Tcp | ProbeKind::Http { .. } | ProbeKind::Agent => Vec::new(),
    };
    Ok(ServiceSetup {
        program,
        arguments,
        root: Some(RootSetup {
            directory: format!("/srv/{}", service.name),
            writable: root.writable.clone(),
            environment: launch.environment,
            work: launch.directory,
            volume: volumes::of_service(cluster, service),
        }),
        agent: root.agent.is_some(),
        identity: launch.identity.unwrap_or(common.identity),
        filter: root.filter(&service.name),
        before_stop: root.before_stop.clone(),
        probe,
        notifies: root.notifies,
        ..common
    })
}

/// The arguments of the process that runs an OCF agent, starting with its name.
fn runner(cluster: &Cluster, service: &Service, agent: &Agent) -> Vec<String> {
    let time = |name: &str, time: Duration| format!("{name}={}", time.as_millis());
    let mut arguments = vec![
        Agent::RUNNER.to_owned(),
        format!("{}:{}", agent.provider, agent.kind),
        time("start", service.start_timeout),
        time("stop", service.stop_timeout),
        time("monitor", service.probe.timeout),
        time("interval", service.probe.interval),
    ];
    if service.promotable {
        arguments.push(format!("clones={}", cluster.runners().count()));
    }
    arguments
}

/// The setup for booting other machines. A machine gets the same address from every node.
fn boot(cluster: &Cluster, node: &Node) -> Option<BootServer> {
    let range = cluster.boot_range?;
    let lan = |node| Cluster::ports(node, cluster::NicRole::Lan).map(|(_, nic)| nic);
    let own = lan(node).flat_map(|nic| &nic.addresses);
    let (address, length) =
        own.filter(|cidr| cidr.contains(range.first.into())).find_map(|cidr| {
            match cidr.address {
                IpAddr::V4(address) => Some((address, cidr.prefix)),
                IpAddr::V6(_) => None,
            }
        })?;
    let known = cluster.nodes.iter().flat_map(|node| {
        lan(node).flat_map(cluster::Nic::nics).filter_map(|id| match id {
            NicId::Mac(mac) => Some((mac.to_string().to_lowercase(), node.name.clone())),
            _ => None,
        })
    });
    let mut known: Vec<(String, String)> = known.collect();
    let mut seen = std::collections::BTreeSet::new();
    known.retain(|(mac, _)| seen.insert(mac.clone()));
    Some(BootServer {
        directory: BOOT.into(),
        address,
        length,
        range: Some((range.first, range.last)),
        first: known.iter().map(|(mac, _)| mac.clone()).collect(),
        port: None,
        names: known.into_iter().collect(),
        anonymous: cluster.nodes_without_lan_mac().map(|node| node.name.clone()).collect(),
        any_machine: false,
        networks: Vec::new(),
        enrolled: cluster.enrolled,
    })
}

/// The controllers through which this node switches the others off.
fn fences(cluster: &Cluster, node: &Node) -> Vec<FencedNode> {
    let fenced = cluster.nodes.iter().map(|other| FencedNode {
        name: other.name.clone(),
        devices: match other.name == node.name {
            true => Vec::new(),
            false => other.fences.iter().map(Into::into).collect(),
        },
    });
    fenced.collect()
}

/// The balancers, and the nodes with which this one shares their connections.
fn balancers(cluster: &Cluster, node: &Node) -> BalancerSetup {
    let shares = |node: &&Node| Cluster::ports(node, cluster::NicRole::Crossover).next().is_some();
    let peers = cluster.runners().filter(|other| other.name != node.name && shares(&node));
    BalancerSetup {
        cluster: cluster.cluster_id(),
        node: node.name.clone(),
        peers: peers.filter(shares).map(|other| other.name.clone()).collect(),
        balancers: if node.voter { Vec::new() } else { cluster.balancers.clone() },
        timeouts: cluster.balancing,
    }
}

/// How a service is checked.
fn target(service: &Service) -> Target {
    Target {
        port: service.port,
        kind: service.probe.kind.clone(),
        timeout: service.probe.timeout,
        proxy: service.proxies_of.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::helpers::volume::messages::StoreSetup;

    fn planned(starts: &Starts) -> Result<Plan, String> {
        let text = include_str!("../../image/examples/services.toml");
        let cluster = Cluster::parse("services.toml", text, &|_, _| Err("none".into())).unwrap();
        let config = cluster.node("node1").unwrap();
        plan(&cluster, 0, &config, starts)
    }

    #[test]
    fn a_service_with_a_root_is_started_in_it() {
        let own = Start::default();
        let named = Start {
            identity: Some(Identity { user: 33, group: 34, groups: vec![4] }),
            ..Start::default()
        };
        let starts = Starts::from([("pages".to_owned(), named), ("balancer".to_owned(), own)]);
        let plan = planned(&starts).unwrap();
        let [Some(pages), Some(balancer)] = &plan.duties.services[..] else {
            panic!("two services")
        };
        assert_eq!(pages.program, "/usr/sbin/apache2");
        let root = pages.root.as_ref().unwrap();
        assert_eq!(root.directory, "/srv/pages");
        assert_eq!(root.writable, ["/run/apache2"]);
        let who = &pages.identity;
        assert_eq!((who.user, who.group, &who.groups[..]), (33, 34, &[4][..]));
        assert_eq!(balancer.identity, Identity::alone(FIRST_SERVICE_ID + 1));
        assert_eq!((pages.low_port, balancer.low_port), (true, false));
        let common = Some(COMMON_FILTER.to_owned());
        assert_eq!((&pages.filter, &balancer.filter), (&common, &common));
    }

    #[test]
    fn both_nodes_mirror_a_volume_and_its_services_see_it() {
        let volume =
            "[[volume]]\nname = \"data\"\npartition = \"data\"\nmount = \"/data\"\n\n[[vip]]";
        let text = include_str!("../../image/examples/witness.toml")
            .replace("[[vip]]", volume)
            .replace("kind = \"builtin\"", "program = \"records\"")
            .replace("members = [", "members = [\"data\", ");
        let cluster = Cluster::parse("data.toml", &text, &|_, _| Err("none".into())).unwrap();
        let starts = Starts::from([(
            "web".to_owned(),
            Start { entrypoint: vec!["/records".to_owned()], ..Start::default() },
        )]);
        let plans = [0, 1].map(|at| {
            let config = cluster.node(&cluster.nodes[at].name).unwrap();
            plan(&cluster, at, &config, &starts).unwrap()
        });
        let stores = plans.each_ref().map(|plan| &plan.volumes[0].as_ref().unwrap().store);
        let [StoreSetup::Mirrored(one), StoreSetup::Mirrored(two)] = stores else {
            panic!("two copies")
        };
        assert_eq!((one.own, one.peer), (two.peer, two.own));
        assert!(one.first && !two.first && plans[0].duties.secrets == plans[1].duties.secrets);
        let service = plans[0].duties.services[0].as_ref().unwrap();
        let seen = service.root.as_ref().unwrap().volume.clone();
        assert_eq!(seen, Some(("data".to_owned(), "/data".to_owned())));
    }

    #[test]
    fn a_root_that_the_image_lacks_is_told() {
        let error = planned(&Starts::new()).unwrap_err();
        assert!(
            error.contains("service pages") && error.contains("build the image anew"),
            "{error}"
        );
    }
}
