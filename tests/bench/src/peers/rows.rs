//! The rows of the comparison: each is one fault on pairs with one setup.

use std::path::Path;
use std::time::Duration;

use kodo_qemu::{BootDescription, Lab};
use kodo_tests_lab::router::{self, ROUTED, Router};
use kodo_tests_lab::{Cluster, FileEdits, PAIR};

use super::{NO_SERIAL, Result};
use crate::figures::millis;

/// Makes both pairs do the same work. keepalived does not probe the page, and has no serial line.
pub(super) const SAME_WORK: FileEdits = &[
    ("fall = 2 ", "fall = 30 "),
    NO_SERIAL[0],
    NO_SERIAL[1],
    ("kind = \"builtin\"", "recipe = \"nginx\"\nmode = \"everywhere\""),
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("migration_threshold = 3", "migration_threshold = 200"),
    ("backoff_max = \"30s\"", "backoff_max = \"200ms\""),
];
const ADDRESS_LIST: FileEdits = &[
    ("\"192.168.0.33/24\"", "[\"192.168.0.33/24\", \"192.168.1.1-192.168.1.255/24\"]"),
    ("/24", "/22"),
];
const EQUAL_TIMEOUTS: FileEdits =
    &[("\n[watchdog]", "\n[timing]\ndeadtime = \"361ms\"\n[watchdog]")];
const FAST: FileEdits = &[("profile = \"prompt\"", "profile = \"instant\"")];

/// A fault of the node that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    PowerLoss,
    LanCut,
    ServerKilled,
    PlannedMove,
}

/// The settings that both pairs have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    /// One address, and a heartbeat every 100 ms.
    Plain,
    /// The same, and kodo waits as long for a heartbeat as keepalived does.
    Equal,
    /// 256 addresses.
    List,
    /// A heartbeat every 10 ms.
    Fast,
    /// The VIP is announced to FRR by BIRD, with BFD at 100 ms.
    Routed,
}

impl Setup {
    /// keepalived's `advert_int`, and kodo's `keepalive`.
    pub(super) fn heartbeat_interval(self) -> Duration {
        Duration::from_millis(if self == Self::Fast { 10 } else { 100 })
    }

    /// The longest stall of the active node, in milliseconds, that keepalived and kodo always
    /// survive. It may begin just before a heartbeat. `file` is kodo's cluster file.
    pub(super) fn survived_stalls(self, file: &Path) -> Result<(u64, u64)> {
        let text = std::fs::read_to_string(file)?;
        let cluster = kodo_config::Cluster::parse("", &text, &kodo_config::secrets::beside(file));
        let kodo = cluster.map_err(|_| "not a cluster file")?.timing.survived_stall();
        // RFC 9568, section 6.1, for a backup of priority 99.
        let timeout = self.heartbeat_interval() * 3 + self.heartbeat_interval() * (256 - 99) / 256;
        Ok((millis(timeout.saturating_sub(self.heartbeat_interval())), millis(kodo)))
    }

    /// kodo's pair.
    pub(super) fn cluster(self) -> Cluster {
        let more = match self {
            Self::Plain => &[],
            Self::Equal => EQUAL_TIMEOUTS,
            Self::List => ADDRESS_LIST,
            Self::Fast => FAST,
            Self::Routed => ROUTED,
        };
        PAIR.with([SAME_WORK, more].concat().leak())
    }

    /// A pair with the same addresses, and without a service in its image.
    pub(super) fn cluster_without_service(self) -> Cluster {
        PAIR.with(match self {
            Self::List => ADDRESS_LIST,
            Self::Routed => ROUTED,
            Self::Plain | Self::Equal | Self::Fast => &[],
        })
    }

    /// Puts the machines behind a router, if the setup has one.
    pub(super) fn adapt_wiring(self, boot: BootDescription) -> BootDescription {
        if self == Self::Routed { router::behind_router(boot) } else { boot }
    }

    /// Starts FRR, if the setup has a router.
    pub(super) fn start_router(self, lab: &Lab) -> Option<Router> {
        let mut router = (self == Self::Routed).then(|| Router::join(lab))?;
        router.serve_client(lab);
        router.start(lab, "");
        Some(router)
    }
}

#[derive(Debug)]
pub(super) struct Row {
    /// Its name on the command line.
    pub(super) key: &'static str,
    pub(super) what: &'static str,
    pub(super) setup: Setup,
    pub(super) fault: Fault,
    /// kodo's target for its outage, as a fraction of keepalived's.
    pub(super) aim: f64,
}

const fn row(key: &'static str, what: &'static str, setup: Setup, fault: Fault, aim: f64) -> Row {
    Row { key, what, setup, fault, aim }
}

pub(super) const ROWS: [Row; 8] = [
    row("power", "power of the active node", Setup::Plain, Fault::PowerLoss, 0.55),
    row("equal", "power, equal timeouts", Setup::Equal, Fault::PowerLoss, 1.0),
    row("cable", "its LAN cable", Setup::Plain, Fault::LanCut, 0.3),
    row("server", "its web server", Setup::Plain, Fault::ServerKilled, 0.6),
    row("move", "nothing: planned move", Setup::Plain, Fault::PlannedMove, 0.3),
    row("256", "power, 256 addresses", Setup::List, Fault::PowerLoss, 0.7),
    row("10ms", "power, 10 ms heartbeats", Setup::Fast, Fault::PowerLoss, 1.2),
    row("routed", "power, routed VIP", Setup::Routed, Fault::PowerLoss, 0.7),
];
