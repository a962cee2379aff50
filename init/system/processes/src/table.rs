//! The table of processes.

use std::time::Duration;

use kodo_settings::image::{ACME, NOTIFY, WORKER};
use serde::{Deserialize, Serialize};

use crate::spec::{
    FileAccess, HangDetection, Limits, Network, OnDeath, Privileges, Share, Spec, Start,
};

/// Passes the rows of the table to a macro. A row has:
///
/// - the variant of [`Process`];
/// - in parentheses the function of the worker program that runs it, unless it has a program of its
///   own;
/// - in brackets the function of the worker program that makes its settings, unless PID 1 needs
///   those too. It runs while that function returns some, and is restarted when they change;
/// - its [`Spec`].
#[macro_export]
macro_rules! table {
    ($with:ident) => {
        $with! {
            Dev (helpers::dev::run) = Spec {
                death: OnDeath::Reset,
                ..helper("dev", "load drivers, or watch sensors and the power button")
            };
            // Above svc, because the other node waits for the address.
            Net (helpers::net::run) = Spec {
                share: Share::RealTime(11),
                death: OnDeath::Reset,
                ..helper("net", "bind or remove addresses")
            };
            Svc (helpers::svc::run) = Spec {
                share: Share::RealTime(10),
                death: OnDeath::Reset,
                ..helper("svc", "start or stop services")
            };
            Volume (helpers::volume::run) = Spec {
                death: OnDeath::Reset,
                ..helper("volume", "mount or unmount volumes")
            };
            // Every new connection passes through it on its way to the standby.
            Balancer (helpers::balancer::run) = Spec {
                share: Share::High,
                ..helper("balancer", "update the balancers' rules, or copy their connections")
            };
            Disk (helpers::state_partition::run) = helper("disk", "write to the state partition");
            Slots (helpers::slots::run) = helper("slots", "install or confirm images");
            Files (helpers::files::run) = Spec {
                start: Start::OnDemand,
                ..helper("files", "install or store applied files")
            };
            Storage (helpers::storage::run) = Spec {
                start: Start::OnDemand,
                ..helper("storage", "list, partition or erase disks, or watch their health")
            };
            Feeder (helpers::feeder::run) = Spec {
                start: Start::ByHelper,
                share: Share::RealTime(10),
                hang: HangDetection::Watchdog,
                death: OnDeath::Reset,
                ..helper("feeder", "feed a slow watchdog")
            };
            Loader (loader::run) = Spec {
                privileges: Privileges::Jailed,
                hang: deadline(60),
                death: OnDeath::Reset,
                ..helper("loader", "read the image's cluster file")
            };
            // It never waits for the disk before it replies.
            Archive (helpers::volume::archive_child) = Spec {
                start: Start::ByHelper,
                privileges: Privileges::Jailed,
                share: Share::Low,
                hang: deadline(5),
                death: OnDeath::TaskFails,
                ..helper("archive", "export or import a volume")
            };
            // Its task is one round, which may copy the whole directory.
            Sync (helpers::volume::sync_child) = Spec {
                start: Start::ByHelper,
                privileges: Privileges::Owner,
                hang: ping(5, 30),
                death: OnDeath::TaskFails,
                ..helper("sync", "copy a synced directory")
            };
            Console (console::run) = Spec {
                privileges: Privileges::User(Network::Ports, FileAccess::Consoles),
                hang: HangDetection::Tolerated,
                ..child("console", "show the log and the status on the consoles")
            };
            Probe (entries::probe) = Spec {
                hang: ping(2, 3),
                ..child("probe", "run the services' health checks")
            };
            Admin (entries::admin) = Spec {
                privileges: Privileges::User(Network::Ports, FileAccess::Kernel),
                share: Share::Restrained(DEFAULT_LIMITS),
                hang: ping(2, 3),
                ..child("admin", "serve the API and the web page")
            };
            // It has an update and the parts made from it in memory, and the services come first.
            Reader (reader::run) = Spec {
                start: Start::OnDemand,
                privileges: Privileges::User(Network::None, FileAccess::Nothing),
                share: Share::Restrained(Limits { memory: 64 << 20, ..DEFAULT_LIMITS }),
                hang: deadline(30),
                death: OnDeath::TaskFails,
                ..child("reader", "check a new cluster file")
            };
            Boot (boot_server::run) [boot_server::settings] = Spec {
                privileges: Privileges::User(Network::LowPorts, FileAccess::BootFiles),
                share: Share::Restrained(DEFAULT_LIMITS),
                ..child("boot", "boot other machines over the network")
            };
            // A thread for each BMC and each request.
            Fence (fence::run) = Spec {
                share: Share::Favoured(Limits { threads: 256, ..DEFAULT_LIMITS }),
                ..child("fence", "power other nodes off")
            };
            Dhcp (dhcp::run) = child("dhcp", "lease the management port's address");
            // A socket for each server.
            Checker (entries::checker) = Spec {
                share: Share::Favoured(Limits { files: 4096, ..DEFAULT_LIMITS }),
                ..child("checker", "check the balancers' real servers")
            };
            Time (sntp::run) [sntp::settings] = Spec {
                privileges: Privileges::User(Network::Ports, FileAccess::Etc),
                ..child("time", "query NTP servers")
            };
            Notify [setup::admin::notify] = Spec {
                program: NOTIFY,
                privileges: Privileges::User(Network::LowPorts, FileAccess::Etc),
                share: Share::Restrained(DEFAULT_LIMITS),
                ..child("notify", "answer SNMP, or send syslog and alerts")
            };
            Proxy (helpers::proxy::run) [setup::proxy::helper] = helper("proxy", "drain the proxies' servers, or install and store their certificates");
            Acme [setup::proxy::acme] = Spec {
                program: ACME,
                privileges: Privileges::User(Network::Ports, FileAccess::Etc),
                share: Share::Restrained(DEFAULT_LIMITS),
                ..child("acme", "order or renew certificates")
            };
            Filter (helpers::filter::run) [Cluster::ruleset] =
                helper("filter", "change its packet filter, or read its counters");
            // Two threads for each other node.
            Conntrack (conntrack::run) [conntrack::settings] = Spec {
                privileges: Privileges::User(Network::Admin, FileAccess::Nothing),
                share: Share::Favoured(Limits { threads: 128, files: 1024, ..DEFAULT_LIMITS }),
                ..child("conntrack", "replicate forwarded connections")
            };
            // BIRD inherits the priority, so that BFD is on time under load.
            Bgp (helpers::bgp::run) [Cluster::speaker] = Spec {
                share: Share::High,
                ..helper("bgp", "announce routed VIPs")
            };
            Capture (diagnosis::capture::run) =
                streamer("capture", "capture packets", Network::None, FileAccess::Packets);
            Connections (diagnosis::connections::run) =
                streamer("connections", "list connections, or delete flows", Network::Admin, FileAccess::Proc);
            NetTest (diagnosis::net_test::run) =
                streamer("net-test", "ping, connect or look up a name for an operator", Network::Echo, FileAccess::Etc);
            Run (diagnosis::run::run) [diagnosis::run::keys] =
                streamer("run", "relay the input and output of `kodo run`", Network::None, FileAccess::Nothing);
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
const fn helper(name: &'static str, job: &'static str) -> Spec {
    Spec {
        name,
        program: WORKER,
        job,
        start: Start::AtBoot,
        privileges: Privileges::Root,
        share: Share::Normal,
        hang: ping(10, 30),
        death: OnDeath::Restart,
    }
}

/// The defaults for an unprivileged process.
const fn child(name: &'static str, job: &'static str) -> Spec {
    Spec {
        start: Start::WithSettings,
        privileges: Privileges::User(Network::Ports, FileAccess::Nothing),
        share: Share::Favoured(DEFAULT_LIMITS),
        hang: ping(10, 3),
        ..helper(name, job)
    }
}

/// The defaults for a process that runs only while it writes [streams](crate::streams).
const fn streamer(
    name: &'static str,
    job: &'static str,
    network: Network,
    reads: FileAccess,
) -> Spec {
    Spec {
        start: Start::ForStreams,
        privileges: Privileges::User(network, reads),
        share: Share::Restrained(DEFAULT_LIMITS),
        death: OnDeath::TaskFails,
        ..child(name, job)
    }
}

/// Returns `spec`, or fails the compilation if the row is inconsistent. `has_entry` is whether the
/// row names an entry point in the worker program.
const fn checked(spec: Spec, has_entry: bool) -> Spec {
    let is_worker = spec.program.eq_ignore_ascii_case(WORKER);
    assert!(has_entry == is_worker, "a process has an entry or a program of its own");
    let is_user = matches!(spec.privileges, Privileges::User(..));
    assert!(is_user == spec.limits().is_some(), "a user of its own comes with a cgroup");
    let by_svc = matches!(spec.start, Start::WithSettings | Start::OnDemand | Start::ForStreams);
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

        static SPECS: [Spec; Process::ALL.len()] =
            [$(checked($spec, !stringify!($($entry)?).is_empty())),*];
    };
}

table!(declare);

impl Process {
    /// Its row of the table.
    #[must_use]
    pub const fn spec(self) -> &'static Spec {
        &SPECS[self as usize]
    }

    /// Its [name](Spec::name).
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.spec().name
    }
}
