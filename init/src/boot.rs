//! The boot, from the first instruction to the decision loop.
//!
//! Owns the order. First the kernel is set to fail fast. Drivers load in a process of their own
//! while the cluster file is read. Memory is locked and the priority is real-time before the first
//! decision. The boot waits only for the NICs that identify this machine, and only if the kernel's
//! command line does not name the node.

use std::fs;
use std::os::fd::{IntoRawFd as _, OwnedFd};
use std::path::Path;
use std::time::Duration;

use kodo_admin::relay::Active;
use kodo_config::cluster::{self, Cluster, Mac, ServiceKind};
use kodo_config::files::{self, Listing};
use kodo_config::start::{self, Start};
use kodo_config::update::slot;
use kodo_config::{Bundle, Secret, Severity, recipe, secrets};
use kodo_engine::surface::Level;
use kodo_node::{Node, WITNESS_PORT};
use kodo_sys::clock;
use kodo_sys::filter::DHCP_CLIENT;
use kodo_sys::signal::{Signal, SignalFd};

use crate::helpers::balancer::messages::ToBalancer;
use crate::helpers::dev::messages::{FromDev, ToDev};
use crate::helpers::net::messages::ToNet;
use crate::helpers::svc::messages::ToSvc;
use crate::pid1::{Helper, Parts, Pid1};
use crate::reader::messages::Running;
use crate::setup::{self, Starts};
use crate::wire::MESSAGE;
use crate::{enrolled, kernel, last_words, reader};

const CLUSTER_FILE: &str = "/etc/kodo/cluster.toml";
const KEY_FILE: &str = "/etc/kodo/key";
const WITNESS_FILE: &str = "/etc/kodo/witness";
const TOKENS_FILE: &str = "/etc/kodo/tokens";

/// Above the helpers, below the kernel's most important threads.
const PRIORITY: u8 = 20;
/// Most time added to the watchdog's timeout for the keepalive. Watchdogs count whole seconds, so a
/// longer keepalive must not add another one.
const SLACK: Duration = Duration::from_millis(999);
/// How long a machine may wait for the NIC that identifies it.
const IDENTITY: Duration = Duration::from_secs(30);

/// Boots and runs the decision loop. Never returns. `start` is the time of the first instruction.
pub(crate) fn run(start: Duration) -> ! {
    // The image builder finds the release by this text, so it must be in the program as a whole.
    let marked = std::hint::black_box(concat!("\0", env!("KODO_RELEASE_MARK"), "\0"));
    let mut notes = vec![(Level::Info, marked.trim_matches('\0').to_owned())];
    kodo_sys::memory::keep_heap();
    kernel::mount_all(&mut notes);
    last_words::prepare();
    kernel::settle(&mut notes);
    kodo_sys::process::set_name("kodo");
    match boot(start, notes) {
        Ok((mut pid1, early)) => {
            for (event, descriptor) in early {
                pid1.device(event, descriptor);
            }
            pid1.run()
        }
        Err(why) => last_words::give_up(&why),
    }
}

/// Messages of the dev helper from before the loop began.
type Early = Vec<(FromDev, Option<OwnedFd>)>;

fn boot(start: Duration, mut notes: Vec<(Level, String)>) -> Result<(Pid1, Early), String> {
    let signals =
        SignalFd::new(&[Signal::Child, Signal::Terminate, Signal::Interrupt, Signal::Power])
            .map_err(|error| format!("signalfd: {error}"))?;
    let helper = |name| {
        Helper::start(name).map_err(|error| format!("the {name} helper does not start: {error}"))
    };
    let (dev, net, svc) = (helper("dev")?, helper("net")?, helper("svc")?);
    let mounted = clock::boottime();

    let (bundle, cluster) = read_cluster()?;
    let mut early = Early::new();
    let position = identify(&cluster, &dev, &mut early)?;
    let name = &cluster.nodes[position].name;
    let mut config = cluster.node(name).map_err(|error| error.to_string())?;
    let has_kodo_img = kernel::parameter(slot::PARAMETER).is_some();
    config.engine.keeps_state |= has_kodo_img && setup::state_partition_is_free(&cluster, position);
    let starts = read_starts(&cluster)?;
    let plan = setup::plan(&cluster, position, &config, &starts)?;
    if let Err(error) = kodo_sys::machine::set_hostname(&plan.node) {
        notes.push((Level::Warn, format!("host name: {error}")));
    }
    let disk = match plan.state_partition {
        Some(_) => Some(helper("disk")?),
        None => None,
    };
    let image = kernel::parameter(slot::PARAMETER);
    let slots = image.map(|image| Ok::<_, String>((helper("slots")?, image)));
    let slots = slots.transpose()?;
    let volume = match plan.volumes.iter().any(Option::is_some) || plan.heartbeat.is_some() {
        true => Some(helper("volume")?),
        false => None,
    };
    let balancers = &plan.duties.balancers;
    let balancer = (!balancers.balancers.is_empty()).then(|| helper("balancer")).transpose()?;
    let slack = config.engine.timing.keepalive.min(SLACK);
    let dev_setup = ToDev::Setup {
        lines: plan.lines.clone(),
        // The longest time from the last feeding to the reset that other nodes count on.
        watchdog: cluster.watchdog.timeout + slack,
        softdog: cluster.watchdog.softdog,
    };
    dev.send(&dev_setup)
        .and_then(|()| net.send(&ToNet::Gate(plan.duties.vips.clone())))
        .and_then(|()| svc.send(&ToSvc::Setup(plan.duties.services.clone())))
        .and_then(|()| {
            balancer.iter().try_for_each(|it| it.send(&ToBalancer::Setup(balancers.clone())))
        })
        .map_err(|error| format!("a helper did not accept its setup: {error}"))?;
    let running = Running { bundle, config: config.clone(), starts };
    let running = reader::memory(&running)
        .map_err(|error| format!("cannot keep the running cluster file in memory: {error}"));
    let active = active(&cluster, config.engine.file_hash);
    let configured = clock::boottime();

    notes.extend(harden());
    let witness = cluster.witness.as_ref().map(|_| WITNESS_PORT);
    let heartbeats = plan.ports().find_map(|port| port.udp);
    let dhcp = cluster.nodes[position].nics.iter().any(|nic| nic.dhcp).then_some(DHCP_CLIENT);
    notes.extend([witness, heartbeats, dhcp].into_iter().flatten().filter_map(reserve));
    let boot_id = kodo_sys::machine::unique().map_err(|error| format!("no boot id: {error}"))?;
    let seed = kodo_sys::machine::unique().map_err(|error| format!("no seed: {error}"))?;
    let node = Box::new(Node::new(config, boot_id, seed, clock::boottime()));
    let ready = clock::boottime();
    let step = |from: Duration, to: Duration| to.saturating_sub(from).as_millis();
    notes.push((
        Level::Info,
        format!(
            "boot: {} of cluster {}; PID 1 began {} ms after the kernel; {} ms to decide (mounts \
             and helpers {}, cluster file {}, memory {})",
            plan.node,
            cluster.name,
            start.as_millis(),
            step(start, ready),
            step(start, mounted),
            step(mounted, configured),
            step(configured, ready)
        ),
    ));
    let parts = Parts {
        start,
        plan,
        node,
        signals,
        net,
        svc,
        dev,
        disk,
        slots,
        volume,
        balancer,
        notes,
        active,
        running,
        served: kernel::parameter(slot::SERVED),
    };
    let pid1 =
        Pid1::new(parts).map_err(|error| format!("the decision loop cannot begin: {error}"))?;
    Ok((pid1, early))
}

/// Reads the cluster file and its secrets. They were checked when the image was built.
fn read_cluster() -> Result<(Bundle, Cluster), String> {
    let text =
        fs::read_to_string(CLUSTER_FILE).map_err(|error| format!("{CLUSTER_FILE}: {error}"))?;
    let load = |secret: Secret, path: &str| {
        let path = match secret {
            Secret::Key => KEY_FILE.to_owned(),
            Secret::Witness => WITNESS_FILE.to_owned(),
            Secret::Tokens => TOKENS_FILE.to_owned(),
            Secret::Password => format!("/etc/kodo/{}", secrets::carried(path)),
            Secret::Recipe => format!("/etc/kodo/{}", recipe::carried(path)),
            Secret::Sealed => return unseal(path, &text),
        };
        let read = fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"));
        match secret {
            Secret::Key | Secret::Witness if !Path::new(&path).exists() => enrolled::read(secret),
            _ => read,
        }
    };
    Bundle::gather(CLUSTER_FILE, &text, &load).map_err(|diagnostics| {
        let errors = diagnostics.iter().filter(|diagnostic| diagnostic.severity == Severity::Error);
        errors.map(ToString::to_string).collect::<Vec<_>>().join("\n")
    })
}

/// The cluster file and service files of this image, which are active at first.
fn active(cluster: &Cluster, file: u64) -> Active {
    let listing = |service: &cluster::Service| {
        let bytes = fs::read(format!("{}/{}", files::DIRECTORY, service.name)).ok()?;
        let digest = Listing::from_bytes(&bytes)?.digest;
        Some((service.name.clone(), digest))
    };
    let files = cluster.services.iter().filter_map(listing).collect();
    Active { file, image: files::image(file, &files), files, ..Active::default() }
}

/// Reads how the image starts the services that have a root.
fn read_starts(cluster: &Cluster) -> Result<Starts, String> {
    let rooted = |kind: &ServiceKind| matches!(kind, ServiceKind::Root(_));
    let services = cluster.services.iter().filter(|service| rooted(&service.kind));
    let read = |name: &str| {
        let path = format!("{}/{name}", start::DIRECTORY);
        let bytes = fs::read(&path).map_err(|error| error.to_string());
        let start = bytes.and_then(|bytes| Start::from_bytes(&bytes));
        start.map_err(|why| format!("{path}: {why}"))
    };
    services.map(|service| Ok((service.name.clone(), read(&service.name)?))).collect()
}

/// The machine's serial number, as the kernel shows it.
/// Reads a secret that the image has sealed with a key of its cluster file.
fn unseal(path: &str, cluster_file: &str) -> Result<String, String> {
    let sealed = fs::read(format!("/etc/kodo/{}", secrets::carried(path)));
    let keys = secrets::inline_key(cluster_file)
        .map_or_else(|| fs::read_to_string(KEY_FILE).or_else(|_| enrolled::read(Secret::Key)), Ok);
    let keys = secrets::parse_keys(&keys?)?;
    kodo_config::update::open_secret(&keys, sealed.map_err(|error| error.to_string())?)
        .ok_or_else(|| "it is sealed with another cluster key than this machine has".to_owned())
}

const SERIAL_NUMBER: &str = "/sys/class/dmi/id/product_serial";

/// Finds out which node this machine is: by the command line, else by its serial number, else by
/// its hardware addresses.
fn identify(cluster: &Cluster, dev: &Helper, early: &mut Early) -> Result<usize, String> {
    if let Some(name) = kernel::parameter("kodo.node") {
        return cluster.node_by_name(&name).ok_or_else(|| {
            format!(
                "kodo.node={name} on the kernel's command line: the cluster file has no such node"
            )
        });
    }
    let number = fs::read_to_string(SERIAL_NUMBER).unwrap_or_default();
    if let Some(node) = cluster.node_by_serial_number(&number) {
        return Ok(node);
    }
    let deadline = clock::boottime() + IDENTITY;
    let mut buffer = vec![0; MESSAGE];
    let mut macs = Vec::new();
    let mut answer = cluster.node_by_mac(&macs);
    while answer.is_err() && clock::boottime() < deadline {
        let left = deadline.saturating_sub(clock::boottime());
        let Some((event, descriptor)) = dev.receive_within(&mut buffer, left) else {
            break;
        };
        if let FromDev::Nic(nic) = &event {
            macs.push(Mac(nic.mac));
            answer = cluster.node_by_mac(&macs);
        }
        early.push((event, descriptor));
    }
    answer.map_err(|error| error.to_string())
}

/// Reserves a UDP port for as long as this process lives. Its datagrams are read from a packet
/// socket, and the kernel would otherwise report to their senders that the port is closed.
fn reserve(port: u16) -> Option<(Level, String)> {
    match kodo_sys::reserved_port::reserve(port) {
        Ok(held) => {
            let _ = held.into_raw_fd();
            None
        }
        Err(error) => Some((Level::Warn, format!("UDP port {port} cannot be reserved: {error}"))),
    }
}

/// Protects this process from running out of memory or processor time.
fn harden() -> Vec<(Level, String)> {
    let steps = [
        ("locking memory", kodo_sys::memory::lock_all()),
        ("real-time priority", kodo_sys::schedule::real_time(PRIORITY)),
        (
            "protection from the out-of-memory killer",
            fs::write("/proc/self/oom_score_adj", "-1000"),
        ),
    ];
    let failed = steps.into_iter().filter_map(|(what, result)| Some((what, result.err()?)));
    failed.map(|(what, error)| (Level::Alert, format!("{what}: {error}"))).collect()
}
