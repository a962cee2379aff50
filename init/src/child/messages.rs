//! The unprivileged processes of a node.

use serde::{Deserialize, Serialize};

/// One of the node's own unprivileged processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Child {
    /// The operators' API.
    Admin,
    /// Checks the health of services.
    Probe,
    /// Shows log and status on the consoles.
    Console,
    /// Reads one new cluster file, then ends.
    Reader,
    /// Starts other machines over the network.
    Boot,
    /// Switches other nodes off through their management controllers.
    Fence,
    /// Leases the address of a management port.
    Dhcp,
    /// Checks the health of the balancers' real servers.
    Checker,
    /// Asks NTP servers for the time.
    Time,
    /// SNMP, syslog and alerts: a program of its own.
    Notify,
}

impl Child {
    pub(crate) const ALL: [Child; 10] = [
        Child::Admin,
        Child::Probe,
        Child::Console,
        Child::Reader,
        Child::Boot,
        Child::Fence,
        Child::Dhcp,
        Child::Checker,
        Child::Time,
        Child::Notify,
    ];

    /// Its name: the argument of this binary, its cgroup, and its name in the log.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Child::Admin => "admin",
            Child::Probe => "probe",
            Child::Console => "console",
            Child::Reader => "reader",
            Child::Boot => "boot",
            Child::Fence => "fence",
            Child::Dhcp => "dhcp",
            Child::Checker => "checker",
            Child::Time => "time",
            Child::Notify => "notify",
        }
    }

    /// The most files that it may have open.
    pub(crate) fn files(self) -> u64 {
        match self {
            // One for each server.
            Child::Checker => 4096,
            _ => 256,
        }
    }

    /// The most processes and threads that it may have.
    pub(crate) fn processes(self) -> u32 {
        match self {
            // One for each controller and each order.
            Child::Fence => 256,
            _ => 32,
        }
    }
}
