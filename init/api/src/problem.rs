//! The reasons for a degraded status, for programs that must not parse its sentences.

use serde::{Deserialize, Serialize};

/// Below this number of days left, a certificate's alert is critical.
pub const CRITICAL_DAYS: i64 = 3;

/// One of a status's `concerns`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Problem {
    /// Its kind.
    pub reason: Reason,
    /// The group, path, balancer, certificate, process or channel; may be empty.
    pub subject: String,
    /// The node that the reason names; may be empty.
    pub peer: String,
    /// The sentence.
    pub text: String,
}

impl Problem {
    /// Returns the problem with `peer` set to `node`.
    #[must_use]
    pub fn at(self, node: &str) -> Problem {
        Problem { peer: node.to_owned(), ..self }
    }
}

macro_rules! reasons {
    ($($(#[$meaning:meta])* $name:ident,)*) => {
        /// Why a cluster is not healthy.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(rename_all = "kebab-case")]
        pub enum Reason {
            $($(#[$meaning])* $name,)*
            /// A reason that only a newer node knows.
            #[serde(other)]
            Unknown,
        }

        impl Reason {
            /// All that this release reports.
            pub const ALL: &[Reason] = &[$(Reason::$name),*];
        }
    };
}

reasons! {
    /// This node is not a member, or may not take over from missing nodes.
    NoQuorum,
    /// Maintenance is on.
    Maintenance,
    /// An operator has put the node `peer` on standby.
    Standby,
    /// An operator has ended the management of a group.
    Unmanaged,
    /// A group runs nowhere.
    GroupDown,
    /// A group is starting, stopping or blocked, or a member of it is down.
    GroupUnsettled,
    /// A group runs on too few nodes.
    TooFewClones,
    /// A group may not run on the node `peer`.
    GroupBanned,
    /// A group could not be stopped.
    GroupStuck,
    /// A foreign host answers for a VIP.
    AddressConflict,
    /// The node `peer` is dead, or not a member.
    NodeAbsent,
    /// Two machines have the identity of the node `peer`.
    NodeRefused,
    /// The node `peer` is in quarantine.
    Quarantine,
    /// The node `peer` is too hot, or short of memory.
    Hardware,
    /// The state partition of the node `peer` does not answer.
    StatePartition,
    /// The node `peer` has another cluster file, or other `files`.
    OtherFiles,
    /// A bond of the node `peer` has lost members.
    Bond,
    /// A heartbeat path to the node `peer` is down.
    PathDown,
    /// This node does not reach the public network.
    Unreachable,
    /// BGP or BFD with a router is down.
    PeeringDown,
    /// This node has no watchdog.
    NoWatchdog,
    /// The witness could not decide a split.
    Witness,
    /// A volume of a group has no second current replica.
    Replica,
    /// A volume is nearly full, or its file system has errors.
    VolumeUsage,
    /// A balancer or route has no regular server.
    NoServer,
    /// This node gives a group up, because others reach more of its servers.
    CutOff,
    /// A server of a balancer or route is down.
    ServerDown,
    /// The node `peer` lacks connections.
    ConnectionTable,
    /// A service is busy, or a limit is near.
    Overload,
    /// The kernel lacks rules of the packet filter or of a balancer.
    Rules,
    /// A certificate is due for renewal, or its order has failed.
    Certificate,
    /// A certificate is missing, has expired, or is in its last three days.
    CertificateEnding,
    /// This node is loading the applied `files`.
    FilesLoading,
    /// This node cannot install or store them.
    FilesFailed,
    /// The node `peer` has rolled an image back.
    Rollback,
    /// A process of this node has died, or hangs.
    Process,
    /// The last delivery to a channel has failed for good.
    Channel,
    /// Another node has reported a problem of its own.
    Reported,
}

impl Reason {
    /// Makes a problem with this reason, and without a `peer`.
    #[must_use]
    pub fn of(self, subject: &str, text: String) -> Problem {
        Problem { reason: self, subject: subject.to_owned(), peer: String::new(), text }
    }

    /// The reason to report for a certificate that is due for renewal and has `days` left.
    #[must_use]
    pub fn of_certificate(days: i64) -> Reason {
        if days < CRITICAL_DAYS { Reason::CertificateEnding } else { Reason::Certificate }
    }
}

impl crate::Status {
    /// Adds a problem, and marks the status as degraded. Nothing else may mark it so, which ensures
    /// that each cause has its alert.
    pub fn add_problem(&mut self, problem: Problem) {
        self.health = crate::Health::Degraded;
        self.concerns.push(problem.text.clone());
        self.problems.push(problem);
    }
}
