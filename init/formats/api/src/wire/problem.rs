//! The problems of a status. Every display and every alert channel reads this one list.

use kodo_node::fact::{EventKind, Level, LogClass};
use serde::{Deserialize, Serialize};

/// Below this number of days left, a certificate's problem is critical.
pub const CRITICAL_DAYS: i64 = 3;

/// One of a status's `concerns`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Problem {
    /// Its kind.
    pub reason: Reason,
    /// With the reason `reported`: its kind on the node that has it.
    #[serde(default)]
    pub cause: Option<Reason>,
    /// How urgent it is; `null` before 0.5.0.
    #[serde(default)]
    pub severity: Option<Severity>,
    /// The group, service, path, balancer, certificate, process or channel; may be empty.
    pub subject: String,
    /// The node that the reason names; may be empty.
    pub peer: String,
    /// The sentence.
    pub text: String,
}

/// How urgent a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// The cluster may not survive the next failure.
    Warning,
    /// Clients are not served, or soon will not be.
    #[serde(other)]
    Critical,
}

/// Which nodes see a problem, and which of them sends its alert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All nodes see it. The first live member sends it.
    Cluster,
    /// All nodes check real servers. The active node sends it.
    Servers,
    /// Each node sees and sends its own side of it.
    EachNode,
    /// One node sees and sends it. The others show its report.
    OneNode,
}

impl Problem {
    /// Returns the problem with `peer` set to `node`.
    #[must_use]
    pub fn at(self, node: &str) -> Problem {
        Problem { peer: node.to_owned(), ..self }
    }

    /// Returns a problem of `node` as the other nodes list it.
    #[must_use]
    pub fn reported_by(self, node: &str) -> Problem {
        Problem { reason: Reason::Reported, cause: Some(self.reason), ..self }.at(node)
    }

    /// Its reason on the node that has it.
    #[must_use]
    pub fn kind(&self) -> Reason {
        self.cause.unwrap_or(self.reason)
    }

    pub(crate) fn is_same(&self, other: &Problem) -> bool {
        self.kind() == other.kind() && self.subject == other.subject && self.peer == other.peer
    }
}

macro_rules! reasons {
    ($($(#[doc = $meaning:literal])* $name:ident $word:literal $severity:ident $scope:ident,)*) => {
        /// Why a cluster is not healthy.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        pub enum Reason {
            $($(#[doc = $meaning])* #[serde(rename = $word)] $name,)*
            /// A reason that only a newer node knows.
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl Reason {
            /// All that this release reports.
            pub const ALL: &[Reason] = &[$(Reason::$name),*];

            /// Its name in JSON, metrics and alerts.
            #[must_use]
            pub fn word(self) -> &'static str {
                match self { $(Reason::$name => $word,)* Reason::Unknown => "unknown" }
            }

            /// Its doc comment, for the manual.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(Reason::$name => concat!($($meaning),*).trim(),)* Reason::Unknown => "" }
            }

            /// The severity of its problems.
            #[must_use]
            pub fn severity(self) -> Severity {
                match self { $(Reason::$name => Severity::$severity,)* Reason::Unknown => Severity::Warning }
            }

            /// The scope of its problems.
            #[must_use]
            pub fn scope(self) -> Scope {
                match self { $(Reason::$name => Scope::$scope,)* Reason::Unknown => Scope::OneNode }
            }
        }
    };
}

reasons! {
    /// This node is not a member, or may not take over from missing nodes.
    NoQuorum "no-quorum" Critical EachNode,
    /// Maintenance is on.
    Maintenance "maintenance" Warning Cluster,
    /// An operator has put the node `peer` on standby.
    Standby "standby" Warning Cluster,
    /// An operator has ended the management of a group.
    Unmanaged "unmanaged" Warning Cluster,
    /// A group runs completely on no node.
    GroupDown "group-down" Critical Cluster,
    /// A service is down while it is restarted, or during an export, import or repair.
    GroupUnsettled "group-unsettled" Warning OneNode,
    /// A service does not start on this node, or has failed too often.
    ServiceFailing "service-failing" Warning OneNode,
    /// The last run of a scheduled job or a backup has failed.
    JobFailed "job-failed" Warning OneNode,
    /// A backup, or a job with a `max_age`, has not succeeded for too long.
    JobOverdue "job-overdue" Warning OneNode,
    /// A group runs on too few nodes.
    TooFewClones "too-few-clones" Warning Cluster,
    /// A group may not run on the node `peer`.
    GroupBanned "group-banned" Warning Cluster,
    /// A group could not be stopped.
    GroupStuck "group-stuck" Warning Cluster,
    /// A foreign host answers for a VIP.
    AddressConflict "address-conflict" Warning OneNode,
    /// The node `peer` is dead, or not a member.
    NodeAbsent "node-absent" Warning Cluster,
    /// Two machines have the identity of the node `peer`.
    NodeRefused "node-refused" Warning Cluster,
    /// The node `peer` is in quarantine.
    Quarantine "quarantine" Warning Cluster,
    /// The node `peer` is too hot, or short of memory.
    Hardware "hardware" Warning Cluster,
    /// The state partition of the node `peer` does not answer.
    StatePartition "state-partition" Warning Cluster,
    /// The node `peer` has another cluster file, or other `files`.
    OtherFiles "other-files" Warning Cluster,
    /// A bond of the node `peer` has lost members.
    Bond "bond" Warning Cluster,
    /// A heartbeat path to the node `peer` is down.
    PathDown "path-down" Warning EachNode,
    /// This node does not reach the public network.
    Unreachable "unreachable" Warning EachNode,
    /// BGP or BFD with a router is down.
    PeeringDown "peering-down" Warning OneNode,
    /// This node has no watchdog.
    NoWatchdog "no-watchdog" Warning OneNode,
    /// The witness could not decide a split.
    Witness "witness" Warning OneNode,
    /// A volume of a group has no second current replica.
    Replica "replica" Warning EachNode,
    /// A volume is nearly full, its file system has errors, or a file was in the way of `durable`.
    VolumeUsage "volume-usage" Warning OneNode,
    /// A restore or an import in place has not finished, so the volume's services stay stopped.
    VolumeIncomplete "volume-incomplete" Critical OneNode,
    /// A disk reports by SMART that it is failing or worn out.
    DiskHealth "disk-health" Warning OneNode,
    /// A second partition has the name of a volume's partition, so the next boot would use neither.
    DuplicatePartition "duplicate-partition" Warning OneNode,
    /// A balancer or route has no regular server.
    NoServer "no-server" Critical Servers,
    /// This node gives a group up, because others reach more of its servers.
    CutOff "cut-off" Warning EachNode,
    /// A server of a balancer or route is down.
    ServerDown "server-down" Warning Servers,
    /// The node `peer` lacks connections.
    ConnectionTable "connection-table" Warning Cluster,
    /// A service is busy, or a limit is near.
    Overload "overload" Warning OneNode,
    /// The kernel lacks rules of the packet filter or of a balancer.
    Rules "rules" Warning OneNode,
    /// A certificate is due for renewal, or its order has failed.
    Certificate "certificate" Warning EachNode,
    /// A certificate is missing, has expired, or is in its last three days.
    CertificateEnding "certificate-ending" Critical OneNode,
    /// This node is loading the applied `files`.
    FilesLoading "files-loading" Warning EachNode,
    /// This node cannot install or store them.
    FilesFailed "files-failed" Warning OneNode,
    /// The node `peer` has rolled an image back.
    Rollback "rollback" Warning Cluster,
    /// A process of this node has died, or hangs.
    Process "process" Warning OneNode,
    /// The last delivery to a channel has failed for good.
    Channel "channel" Warning OneNode,
    /// A BMC of the node `subject` does not answer, or refuses the login.
    Bmc "bmc" Warning OneNode,
    /// A writable directory of a service is nearly full.
    DirectoryFull "directory-full" Warning OneNode,
    /// This node has no gate.
    NoGate "no-gate" Warning OneNode,
    /// A NIC, a port or a setting of the kernel could not be set up.
    Setup "setup" Warning OneNode,
    /// GRUB's settings cannot be written.
    BootDisk "boot-disk" Warning OneNode,
    /// Drains or certificates of a proxy are not in force.
    Proxy "proxy" Warning OneNode,
    /// The API of the member `peer` no longer answers.
    NoReport "no-report" Warning EachNode,
    /// The node `peer` has a problem of its own, whose kind is `cause`.
    Reported "reported" Warning EachNode,
}

impl Reason {
    /// Makes a problem with this reason, and without a `peer`.
    #[must_use]
    pub fn of(self, subject: &str, text: String) -> Problem {
        let subject = subject.to_owned();
        let severity = Some(self.severity());
        Problem { reason: self, cause: None, severity, subject, peer: String::new(), text }
    }

    /// The reason to report for a certificate that is due for renewal and has `days` left.
    #[must_use]
    pub fn of_certificate(days: i64) -> Reason {
        if days < CRITICAL_DAYS { Reason::CertificateEnding } else { Reason::Certificate }
    }

    /// The class of the log line with which such a problem begins.
    #[must_use]
    pub fn raised(self) -> LogClass {
        LogClass::alert(EventKind::ProblemRaised, self.word())
    }

    /// The class of the log line with which it ends.
    #[must_use]
    pub fn cleared(self) -> LogClass {
        LogClass::new(Level::Info, EventKind::ProblemCleared, self.word())
    }
}
