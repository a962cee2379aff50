//! The table of processes.

use std::time::Duration;

use kodo_settings::image::{ACME, NOTIFY, WORKER};
use serde::{Deserialize, Serialize};

use crate::spec::{
    FileAccess, HangDetection, Limits, NetworkAccess, OnDeath, Privileges, ProcessSpec,
    ResourceShare, StartedBy,
};

/// Passes the rows of the table to a macro. A row has:
///
/// - the variant of [`Process`];
/// - in parentheses the function of the worker program that runs it, unless it has a program of its
///   own;
/// - in brackets the function of the worker program that makes its settings, unless PID 1 needs
///   those too. It runs while that function returns some, and is restarted when they change;
/// - its [`ProcessSpec`].
#[macro_export]
macro_rules! table {
    ($with:ident) => {
        $with! {
            Dev (helpers::dev::run) = ProcessSpec {
                death: OnDeath::Reset,
                ..helper("dev", "load drivers, or watch sensors and the power button")
            };
            // Above svc, because the other node waits for the address.
            Net (helpers::net::run) = ProcessSpec {
                share: ResourceShare::RealTime(11),
                death: OnDeath::Reset,
                ..helper("net", "bind or remove addresses")
            };
            Svc (helpers::svc::run) = ProcessSpec {
                share: ResourceShare::RealTime(10),
                death: OnDeath::Reset,
                ..helper("svc", "start or stop services")
            };
            Volume (helpers::volume::run) = ProcessSpec {
                death: OnDeath::Reset,
                ..helper("volume", "mount or unmount volumes")
            };
            // Every new connection passes through it on its way to the standby.
            Balancer (helpers::balancer::run) = ProcessSpec {
                share: ResourceShare::High,
                ..helper("balancer", "update the balancers' rules, or copy their connections")
            };
            Disk (helpers::state_partition::run) = helper("disk", "write to the state partition");
            Slots (helpers::slots::run) = helper("slots", "install or confirm images");
            Files (helpers::files::run) = ProcessSpec {
                start: StartedBy::OnDemand,
                ..helper("files", "install or store applied files")
            };
            Storage (helpers::storage::run) = ProcessSpec {
                start: StartedBy::OnDemand,
                ..helper("storage", "list, partition or erase disks, or watch their health")
            };
            Feeder (helpers::feeder::run) = ProcessSpec {
                start: StartedBy::ByHelper,
                share: ResourceShare::RealTime(10),
                hang: HangDetection::Watchdog,
                death: OnDeath::Reset,
                ..helper("feeder", "feed a slow watchdog")
            };
            Loader (loader::run) = ProcessSpec {
                privileges: Privileges::Jailed,
                hang: deadline(60),
                death: OnDeath::Reset,
                ..helper("loader", "read the image's cluster file")
            };
            // It waits a second at most for the disk, but gets little of a busy processor.
            Archive (helpers::volume::archive_child) = ProcessSpec {
                start: StartedBy::ByHelper,
                privileges: Privileges::Jailed,
                share: ResourceShare::Low,
                hang: deadline(30),
                death: OnDeath::TaskFails,
                ..helper("archive", "export or import a volume")
            };
            // Its task is one round, which may copy the whole directory.
            Sync (helpers::volume::sync_child) = ProcessSpec {
                start: StartedBy::ByHelper,
                privileges: Privileges::Owner,
                hang: ping(5, 30),
                death: OnDeath::TaskFails,
                ..helper("sync", "copy a synced directory")
            };
            Console (console::run) = ProcessSpec {
                privileges: Privileges::User(NetworkAccess::Ports, FileAccess::Consoles),
                hang: HangDetection::Tolerated,
                ..child("console", "show the log and the status on the consoles")
            };
            Probe (entries::probe) = ProcessSpec {
                hang: ping(2, 3),
                ..child("probe", "run the services' health checks")
            };
            Admin (entries::admin) = ProcessSpec {
                privileges: Privileges::User(NetworkAccess::Ports, FileAccess::Kernel),
                share: ResourceShare::Restrained(DEFAULT_LIMITS),
                hang: ping(2, 3),
                ..child("admin", "serve the API and the web page")
            };
            // It has an update and the parts made from it in memory. With a smaller share it would
            // miss its deadline during a flood; with a larger one it would starve the services.
            Reader (reader::run) = ProcessSpec {
                start: StartedBy::OnDemand,
                privileges: Privileges::User(NetworkAccess::None, FileAccess::Nothing),
                share: ResourceShare::Equal(Limits { memory: 64 << 20, ..DEFAULT_LIMITS }),
                hang: deadline(30),
                death: OnDeath::TaskFails,
                ..child("reader", "check a new cluster file")
            };
            Boot (boot_server::run) [boot_server::settings] = ProcessSpec {
                privileges: Privileges::User(NetworkAccess::LowPorts, FileAccess::BootFiles),
                share: ResourceShare::Restrained(DEFAULT_LIMITS),
                ..child("boot", "boot other machines over the network")
            };
            // A thread for each BMC and each request.
            Fence (fence::run) = ProcessSpec {
                share: ResourceShare::Favoured(Limits { threads: 256, ..DEFAULT_LIMITS }),
                ..child("fence", "power other nodes off")
            };
            Dhcp (dhcp::run) = child("dhcp", "lease the management port's address");
            // A socket for each server.
            Checker (entries::checker) = ProcessSpec {
                share: ResourceShare::Favoured(Limits { files: 4096, ..DEFAULT_LIMITS }),
                ..child("checker", "check the balancers' real servers")
            };
            Time (sntp::run) [sntp::settings] = ProcessSpec {
                privileges: Privileges::User(NetworkAccess::Ports, FileAccess::Etc),
                ..child("time", "query NTP servers")
            };
            Notify [setup::admin::notify] = ProcessSpec {
                program: NOTIFY,
                privileges: Privileges::User(NetworkAccess::LowPorts, FileAccess::Etc),
                share: ResourceShare::Restrained(DEFAULT_LIMITS),
                ..child("notify", "answer SNMP, or send syslog and alerts")
            };
            Proxy (helpers::proxy::run) [setup::proxy::helper] = helper("proxy", "drain the proxies' servers, or install and store their certificates");
            Acme [setup::proxy::acme] = ProcessSpec {
                program: ACME,
                privileges: Privileges::User(NetworkAccess::Ports, FileAccess::Etc),
                share: ResourceShare::Restrained(DEFAULT_LIMITS),
                ..child("acme", "order or renew certificates")
            };
            Filter (helpers::filter::run) [Cluster::ruleset] =
                helper("filter", "change its packet filter, or read its counters");
            // Two threads for each other node.
            Conntrack (conntrack::run) [conntrack::settings] = ProcessSpec {
                privileges: Privileges::User(NetworkAccess::Admin, FileAccess::Nothing),
                share: ResourceShare::Favoured(Limits { threads: 128, files: 1024, ..DEFAULT_LIMITS }),
                ..child("conntrack", "replicate forwarded connections")
            };
            // BIRD inherits the priority, so that BFD is on time under load.
            Bgp (helpers::bgp::run) [Cluster::speaker] = ProcessSpec {
                share: ResourceShare::High,
                ..helper("bgp", "announce routed VIPs")
            };
            Capture (diagnosis::capture::run) =
                streamer("capture", "capture packets", NetworkAccess::None, FileAccess::Packets);
            Connections (diagnosis::connections::run) =
                streamer("connections", "list connections, or delete flows", NetworkAccess::Admin, FileAccess::Proc);
            NetTest (diagnosis::net_test::run) =
                streamer("net-test", "ping, connect or look up a name for an operator", NetworkAccess::Echo, FileAccess::Etc);
            Run (diagnosis::run::run) [diagnosis::run::keys] =
                streamer("run", "relay the input and output of `kodo run`", NetworkAccess::None, FileAccess::Nothing);
        }
    };
}

const DEFAULT_LIMITS: Limits = Limits { memory: 32 << 20, threads: 32, files: 256 };

/// Hang detection by a ping after `silence` seconds, to be answered within `patience` seconds.
const fn ping(silence: u64, answer_timeout: u64) -> HangDetection {
    HangDetection::Ping {
        silence: Duration::from_secs(silence),
        answer_timeout: Duration::from_secs(answer_timeout),
    }
}

/// Hang detection by a time limit for the whole task.
const fn deadline(seconds: u64) -> HangDetection {
    HangDetection::Deadline(Duration::from_secs(seconds))
}

/// The defaults for a privileged helper. Its pings have a long timeout, because a driver that
/// resets its hardware can block it for many seconds.
const fn helper(name: &'static str, job: &'static str) -> ProcessSpec {
    ProcessSpec {
        name,
        program: WORKER,
        job,
        start: StartedBy::AtBoot,
        privileges: Privileges::Root,
        share: ResourceShare::Normal,
        hang: ping(10, 30),
        death: OnDeath::Restart,
    }
}

/// The defaults for an unprivileged process.
const fn child(name: &'static str, job: &'static str) -> ProcessSpec {
    ProcessSpec {
        start: StartedBy::WithSettings,
        privileges: Privileges::User(NetworkAccess::Ports, FileAccess::Nothing),
        share: ResourceShare::Favoured(DEFAULT_LIMITS),
        hang: ping(10, 3),
        ..helper(name, job)
    }
}

/// The defaults for a process that runs only while it writes [streams](crate::streams).
const fn streamer(
    name: &'static str,
    job: &'static str,
    network: NetworkAccess,
    reads: FileAccess,
) -> ProcessSpec {
    ProcessSpec {
        start: StartedBy::ForStreams,
        privileges: Privileges::User(network, reads),
        share: ResourceShare::Restrained(DEFAULT_LIMITS),
        death: OnDeath::TaskFails,
        ..child(name, job)
    }
}

/// Returns `spec`, or fails the compilation if the row is inconsistent. `has_entry` is whether the
/// row names an entry point in the worker program.
const fn checked(spec: ProcessSpec, has_entry: bool) -> ProcessSpec {
    let is_worker = spec.program.eq_ignore_ascii_case(WORKER);
    assert!(has_entry == is_worker, "a process has an entry or a program of its own");
    let is_user = matches!(spec.privileges, Privileges::User(..));
    assert!(is_user == spec.limits().is_some(), "a user of its own comes with a cgroup");
    let by_svc =
        matches!(spec.start, StartedBy::WithSettings | StartedBy::OnDemand | StartedBy::ForStreams);
    assert!(by_svc || !is_user, "only the svc helper makes cgroups");
    spec
}

macro_rules! declare {
    ($($name:ident $(($entry:path))? $([$settings:path])? = $spec:expr;)*) => {
        /// A process of a node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[expect(missing_docs, reason = "the table describes them")]
        pub enum Process {
            $($name),*
        }

        impl Process {
            /// All processes, in the order in which they are started.
            pub const ALL: [Process; [$(Process::$name),*].len()] = [$(Process::$name),*];
        }

        static SPECS: [ProcessSpec; Process::ALL.len()] =
            [$(checked($spec, !stringify!($($entry)?).is_empty())),*];
    };
}

table!(declare);

impl Process {
    /// Its row of the table.
    #[must_use]
    pub const fn spec(self) -> &'static ProcessSpec {
        &SPECS[self as usize]
    }

    /// Its [name](ProcessSpec::name).
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.spec().name
    }
}
