//! Texts of actions, refusals, errors and drills, as the log shows them.

use core::fmt;

use kodo_engine::surface::Refusal;

use crate::config::{Config, ResourceTarget};
use crate::ids::{ServiceId, VolumeId};
use crate::io::{
    ActError, Action, AgentCode, Drill, Exit, HaltAction, ProbeError, RequestRefusal, VipIndex,
};

impl Action {
    /// Describes the action with the names of the cluster file.
    pub fn describe<'a>(&'a self, config: &'a Config) -> impl fmt::Display + 'a {
        let name = move |wanted: ResourceTarget| {
            let mut all = config.resources.iter().zip(&config.engine.resources);
            let found = all.find(|(target, _)| **target == wanted);
            found.map_or("unknown", |(_, resource)| resource.name.as_str())
        };
        let service = move |id: &ServiceId| name(ResourceTarget::Service(*id));
        let volume = move |id: &VolumeId| name(ResourceTarget::Volume(*id));
        let addresses = move |vip: &'a VipIndex| {
            fmt::from_fn(move |f| match config.netstack.vips.addresses(*vip) {
                [only] => write!(f, "{only}"),
                _ => f.write_str(name(ResourceTarget::Vip(*vip))),
            })
        };
        fmt::from_fn(move |f| match self {
            Action::Bind(vip, _) => write!(f, "binding VIP {}", addresses(vip)),
            Action::Rebind(vip, _) => write!(f, "changing VIP {}", addresses(vip)),
            Action::Unbind(vip) => write!(f, "removing VIP {}", addresses(vip)),
            Action::Flush(vip) => write!(f, "sending the connections of VIP {}", addresses(vip)),
            Action::Drain(id) => write!(f, "waiting for the requests of service {}", service(id)),
            Action::DrainVip(vip) => {
                write!(f, "waiting for the requests of VIP {}", addresses(vip))
            }
            Action::Spawn(id, _) => write!(f, "starting service {}", service(id)),
            Action::Terminate(id) => write!(f, "terminating service {}", service(id)),
            Action::Kill(id) => write!(f, "killing service {}", service(id)),
            Action::Promote(id, _) => write!(f, "promoting service {}", service(id)),
            Action::Demote(id) => write!(f, "demoting service {}", service(id)),
            Action::Mount(id, _) => write!(f, "mounting volume {}", volume(id)),
            Action::Unmount(id) => write!(f, "unmounting volume {}", volume(id)),
        })
    }
}

impl RequestRefusal {
    /// The reason, for the log and the API alike. `member` names the node of
    /// [`Refusal::NotStaged`].
    pub fn reason(self, member: &str) -> impl fmt::Display + '_ {
        fmt::from_fn(move |f| {
            f.write_str(match self {
                RequestRefusal::NothingToReload => "no service of that group that can reload runs here",
                RequestRefusal::NothingToRestart => "no service of that name is running on this node, or it is still starting",
                RequestRefusal::Promoted => "the instance on this node is the active one",
                RequestRefusal::DrillsForbidden => "drills are not allowed on this cluster",
                RequestRefusal::Engine(Refusal::Unknown) => "no such node or group in the cluster file",
                RequestRefusal::Engine(Refusal::NotMember) => "that node is not a cluster member at present",
                RequestRefusal::Engine(Refusal::NotEligible) => {
                    "that node is on standby, has banned the group, or has no instance or data ready"
                }
                RequestRefusal::Engine(Refusal::PeerAlive) => "the peer sends heartbeats: it is alive",
                RequestRefusal::Engine(Refusal::Frozen) => {
                    "the nodes run different cluster files, so planned moves are suspended"
                }
                RequestRefusal::Engine(Refusal::Untouched) => "maintenance is on, or the group is not managed",
                RequestRefusal::Engine(Refusal::Blocked) => "the group is blocked: its stop failed on a node",
                RequestRefusal::Engine(Refusal::Full) => "too many real servers are drained",
                RequestRefusal::Engine(Refusal::NotNow) => {
                    "this node is shutting down, has a duplicate identity, or is not a cluster member"
                }
                RequestRefusal::Engine(Refusal::NotStaged(_)) => {
                    return write!(f, "{member} has not staged that cluster file");
                }
            })
        })
    }
}

impl fmt::Display for ActError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ActError::Errno(errno) => write!(f, "the kernel refused with errno {errno}"),
            ActError::Ended(exit) => write!(f, "it {exit}"),
            ActError::Overdue => f.write_str("it did not end in time"),
            ActError::Absent => f.write_str("it is not on this machine"),
        }
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Code(code) => write!(f, "exited with status {code}"),
            Exit::Signal(signal) => write!(f, "was killed by signal {signal}"),
        }
    }
}

impl fmt::Display for ProbeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ProbeError::Refused => f.write_str("connection refused"),
            ProbeError::Timeout => f.write_str("timed out"),
            ProbeError::Tls => f.write_str("TLS handshake failed"),
            ProbeError::Status(status) => write!(f, "HTTP status {status}"),
            ProbeError::Garbage => f.write_str("the response is not HTTP"),
            ProbeError::Text => f.write_str("the page lacks the text of `body`"),
            ProbeError::Agent(code) => write!(f, "its agent reports: {code}"),
            ProbeError::Program(exit) => write!(f, "its `command` {exit}"),
            ProbeError::Closed => f.write_str("connection closed without an answer"),
            ProbeError::NotRun => f.write_str("no socket or process is left to run it"),
        }
    }
}

/// A [`crate::io::ServiceDiagnosis`] as the rest of a sentence about its service.
#[derive(Clone, Copy, Debug)]
pub struct FindingText(pub crate::io::ServiceDiagnosis);

impl fmt::Display for FindingText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use crate::io::ServiceDiagnosis;
        match self.0 {
            ServiceDiagnosis::Serving { connections } => {
                write!(f, "is busy: it serves {connections} connections, and new clients wait")
            }
            ServiceDiagnosis::Starved => f.write_str("is busy: it gets too little processor time"),
            ServiceDiagnosis::Full { connections: 0 } => {
                f.write_str("is busy or hangs: it works, and does not answer its health check")
            }
            ServiceDiagnosis::Full { connections } => {
                write!(f, "is busy or hangs: it holds {connections} connections, and takes no more")
            }
            ServiceDiagnosis::Stalled => {
                f.write_str("is busy or hangs: it waits for a disk or for memory")
            }
            ServiceDiagnosis::Stopped => f.write_str("was stopped by a signal"),
            ServiceDiagnosis::Spinning => f.write_str("uses the processor, and answers no client"),
            ServiceDiagnosis::Stuck => f.write_str("answers no client, and is not full"),
        }
    }
}

impl fmt::Display for AgentCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let meaning = match self.0 {
            0 => "success",
            1 => "failed",
            2 => "invalid arguments",
            3 => "action not implemented",
            4 => "not permitted",
            5 => "a dependency is not installed",
            6 => "misconfigured",
            7 => "not running",
            8 => "running and promoted",
            9 => "promoted and failed",
            190 => "running, but degraded",
            191 => "promoted, but degraded",
            _ => "not an OCF exit status",
        };
        write!(f, "{meaning} (code {})", self.0)
    }
}

impl fmt::Display for Drill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Drill::ServiceKill => "service-kill",
            Drill::KernelPanic => "kernel-panic",
            Drill::Pid1Stuck => "pid1-stuck",
            Drill::Pid1Dies => "pid1-dies",
        })
    }
}

impl fmt::Display for HaltAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HaltAction::PowerOff => "power off",
            HaltAction::Reboot => "reboot",
        })
    }
}
