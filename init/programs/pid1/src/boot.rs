//! The boot, from the first instruction to the decision loop.
//!
//! Owns the order. First the kernel is set to fail fast. Drivers load in a process of their own
//! while the loader reads the cluster file. Memory is locked and the priority is real-time before
//! the first decision. The boot waits only for the packet filter, and for the NICs that identify
//! this machine if the kernel's command line does not name the node.

use std::fs;
use std::os::fd::{IntoRawFd as _, OwnedFd};
use std::time::Duration;

use kodo_api::{Fault, Reason};
use kodo_node::Node;
use kodo_node::fact::LogClass;
use kodo_processes::balancer::ToBalancer;
use kodo_processes::channel::{Link, memory};
use kodo_processes::dev::{FromDev, ToDev};
use kodo_processes::filter::{FromFilter, ToFilter};
use kodo_processes::loader::{BootSettings, FromLoader};
use kodo_processes::net::ToNet;
use kodo_processes::{Process, spawn};
use kodo_settings::image::{NAME, PARAMETER};
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::signal::{Signal, SignalFd};
use kodo_sys::{clock, cmdline};

use crate::pid1::{BootParts, Pid1, Processes};
use crate::{kernel, last_words};

/// Above the helpers, below the kernel's most important threads.
const PRIORITY: u8 = 20;
/// How long a machine may wait for the NIC that identifies it.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(30);

/// Boots and runs the decision loop. Never returns. `start` is the time of the first instruction.
pub(crate) fn run(start: Duration) -> ! {
    // The image builder finds the release by this text, so it must be in the program as a whole.
    let marked = std::hint::black_box(concat!("\0", env!("KODO_RELEASE_MARK"), "\0"));
    let mut notes = vec![(LogClass::INFO, marked.trim_matches('\0').to_owned())];
    kodo_sys::memory::keep_heap();
    let faults = kernel::mount_all();
    last_words::prepare();
    kernel::apply_sysctls(&mut notes);
    kodo_sys::process::set_name("kodo");
    match boot(start, notes, faults) {
        Ok((mut pid1, early)) => {
            for (event, descriptor) in early {
                pid1.handle_device_event(event, descriptor);
            }
            pid1.run()
        }
        Err(why) => last_words::give_up(&why.to_string()),
    }
}

/// Messages of the dev helper from before the loop began.
type EarlyMessages = Vec<(FromDev, Option<OwnedFd>)>;
type BootResult<T> = Result<T, Box<dyn std::error::Error>>;

/// Starts the helpers, loads the cluster file and builds the decision loop. Also returns the dev
/// helper's messages that arrived meanwhile. `start` is the uptime at which PID 1 began, and
/// `notes` are lines for the log.
fn boot(
    start: Duration,
    mut notes: Vec<(LogClass, String)>,
    mut faults: Vec<Fault>,
) -> BootResult<(Pid1, EarlyMessages)> {
    let signals =
        SignalFd::new(&[Signal::Child, Signal::Terminate, Signal::Interrupt, Signal::Power])
            .map_err(|error| format!("signalfd: {error}"))?;
    let mut dev = Link::new(launch(Process::Dev)?);
    let loader = Link::new(launch(Process::Loader)?);
    let mut processes = Processes::default();
    for process in [Process::Net, Process::Svc] {
        processes.register(process, launch(process)?);
    }
    let mounted = clock::boottime();

    let mut early = EarlyMessages::new();
    let (settings, running) = wait_for_loader(loader, &mut dev, &mut early)?;
    let BootSettings {
        cluster,
        config,
        plan,
        active,
        watchdog,
        softdog,
        kernel_parameters,
        udp_ports,
    } = settings;
    faults.extend(kernel::check_command_line(&cmdline::read(), &kernel_parameters));
    processes.register(Process::Dev, Channel::from_fd(dev.into_fd()));
    if let Err(error) = kodo_sys::machine::set_hostname(&plan.node) {
        notes.push((LogClass::WARN, format!("host name: {error}")));
    }
    let image = cmdline::parameter(PARAMETER);
    let served = fs::read_to_string(NAME).ok().filter(|_| image.is_none());
    if let Some(rules) = plan.duties.settings.get(&Process::Filter) {
        let channel = start_filter(rules.clone(), plan.state_partition.is_none())?;
        processes.register(Process::Filter, channel);
    }
    // Start the helpers that only some nodes need, and send each helper its setup.
    let balancers = &plan.duties.balancers;
    for (process, is_needed) in [
        (Process::Disk, plan.state_partition.is_some()),
        (Process::Slots, image.is_some()),
        (Process::Bgp, plan.duties.settings.contains_key(&Process::Bgp)),
        (Process::Proxy, plan.duties.settings.contains_key(&Process::Proxy)),
        (Process::Volume, plan.volumes.iter().any(Option::is_some) || plan.heartbeat.is_some()),
        (Process::Balancer, !balancers.balancers.is_empty()),
    ] {
        if is_needed {
            processes.register(process, launch(process)?);
        }
    }
    let set_up = || {
        processes
            .send(Process::Dev, &ToDev::Setup { lines: plan.lines.clone(), watchdog, softdog })?;
        processes.send(Process::Net, &ToNet::Gate(plan.duties.vips.clone()))?;
        processes.send(Process::Net, &ToNet::Sysctls(plan.duties.sysctls.clone()))?;
        if processes.runs(Process::Bgp) {
            processes.send(Process::Net, &ToNet::GatePeerings)?;
        }
        if processes.runs(Process::Balancer) {
            processes.send(Process::Balancer, &ToBalancer::Setup(balancers.clone()))?;
        }
        processes.send_services(&plan.duties)
    };
    set_up().map_err(|error| format!("a helper did not accept its setup: {error}"))?;
    let configured = clock::boottime();

    faults.extend(harden());
    notes.extend(udp_ports.into_iter().filter_map(reserve_udp_port));
    let boot_id = kodo_sys::machine::unique().map_err(|error| format!("no boot id: {error}"))?;
    let seed = kodo_sys::machine::unique().map_err(|error| format!("no seed: {error}"))?;
    let node = Box::new(Node::new(*config, boot_id, seed, clock::boottime()));
    let ready = clock::boottime();
    let step = |from: Duration, to: Duration| to.saturating_sub(from).as_millis();
    notes.push((
        LogClass::INFO,
        format!(
            "boot: {} of cluster {cluster}; PID 1 began {} ms after the kernel; {} ms to decide \
             (mounts and helpers {}, cluster file {}, memory {})",
            plan.node,
            start.as_millis(),
            step(start, ready),
            step(start, mounted),
            step(mounted, configured),
            step(configured, ready)
        ),
    ));
    let parts = BootParts {
        start,
        plan,
        node,
        signals,
        processes,
        image,
        served,
        notes,
        faults,
        active,
        running,
    };
    let pid1 =
        Pid1::new(parts).map_err(|error| format!("the decision loop cannot begin: {error}"))?;
    Ok((pid1, early))
}

/// Starts a process, and returns its channel.
fn launch(process: Process) -> Result<Channel, String> {
    let start = |(ours, theirs)| {
        spawn::start(process, &theirs, spawn::SpawnContext::default()).map(|_| ours)
    };
    let started = seqpacket::pair().and_then(start);
    started.map_err(|error| format!("the {} process does not start: {error}", process.name()))
}

/// Starts the filter helper, waits until it has loaded the rules, and returns its channel. This
/// precedes bringing up any link, and a failure ends the boot.
fn start_filter(rules: Vec<u8>, is_open: bool) -> BootResult<Channel> {
    let mut link = Link::new(launch(Process::Filter)?);
    link.send(&ToFilter::Load { rules, is_open })?;
    let answer = spawn::answer(Process::Filter, &mut link)
        .map_err(|why| format!("the filter helper fails: {why}"))?;
    match answer {
        FromFilter::Loaded(Some(why)) => Err(why.into()),
        FromFilter::Loaded(None) | FromFilter::Tried(..) => Ok(Channel::from_fd(link.into_fd())),
    }
}

/// Waits for the loader's result. Returns the settings, and the memory that the reader process
/// later needs to compare a new cluster file with this one, or the reason why that is missing.
fn wait_for_loader(
    mut loader: Link,
    dev: &mut Link,
    early: &mut EarlyMessages,
) -> BootResult<(BootSettings, Result<OwnedFd, String>)> {
    let mut running = Err(String::new());
    let mut identity = None;
    loop {
        if !loader.is_readable_within(Process::Loader.spec().deadline())? {
            return Err("the loader process hangs".into());
        }
        match loader.expect().map_err(|_| "the loader process died")? {
            (FromLoader::Failed(why), _) => return Err(why.into()),
            (FromLoader::Unidentified(why), _) => {
                let until = *identity.get_or_insert(clock::boottime() + IDENTITY_TIMEOUT);
                loader.send(&next_mac(dev, early, until).ok_or(why)?)?;
            }
            (FromLoader::Running(Err(why)), _) => running = Err(why),
            (FromLoader::Running(Ok(())), Some(memory)) => running = Ok(memory),
            (FromLoader::Boot, Some(settings)) => return Ok((memory::decode(settings)?, running)),
            (_, None) => return Err("the loader process sent an invalid message".into()),
        }
    }
}

/// Waits for the dev helper to report another NIC, and returns its MAC address. `None` after
/// `until`. All received messages are kept in `early`.
fn next_mac(dev: &mut Link, early: &mut EarlyMessages, until: Duration) -> Option<[u8; 6]> {
    while dev.is_readable_within(Some(until.checked_sub(clock::boottime())?)).ok()? {
        early.push(dev.expect().ok()?);
        if let Some((FromDev::Nic(nic), _)) = early.last() {
            return Some(nic.mac);
        }
    }
    None
}

/// Reserves a UDP port for as long as this process lives, and returns a warning if that fails. Its
/// datagrams are read from a packet socket, and the kernel would otherwise report to their senders
/// that the port is closed.
fn reserve_udp_port(port: u16) -> Option<(LogClass, String)> {
    match kodo_sys::reserved_port::reserve(port) {
        Ok(held) => {
            let _ = held.into_raw_fd();
            None
        }
        Err(error) => {
            Some((LogClass::WARN, format!("UDP port {port} cannot be reserved: {error}")))
        }
    }
}

/// Protects this process from running out of memory or processor time.
fn harden() -> Vec<Fault> {
    let steps = [
        ("locked memory", kodo_sys::memory::lock_all()),
        ("real-time priority", kodo_sys::schedule::set_real_time(PRIORITY)),
        (
            "protection from the out-of-memory killer",
            fs::write("/proc/self/oom_score_adj", "-1000"),
        ),
    ];
    let failed = steps.into_iter().filter_map(|(what, result)| Some((what, result.err()?)));
    failed.map(|(what, error)| Fault::new(Reason::Setup, what, &error.to_string())).collect()
}
