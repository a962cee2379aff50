//! The faults that a node's processes raise and clear, and their wording.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Problem, Reason};

/// A lasting fault that does not follow from the other fields of a status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// Its kind.
    pub reason: Reason,
    /// What it concerns. With the reason, this identifies the fault.
    pub subject: String,
    /// An error or a measurement, only for display. With `Reason::Process`, the task that the
    /// process cannot do.
    pub cause: String,
}

impl Fault {
    /// Creates a fault. `subject` and `cause` are each cut to one short line, because they may
    /// quote a remote server.
    #[must_use]
    pub fn new(reason: Reason, subject: &str, cause: &str) -> Fault {
        let line = |text: &str, bytes| {
            text[..text.floor_char_boundary(bytes)].replace(char::is_control, " ")
        };
        let has_output = matches!(reason, Reason::ServiceFailing | Reason::JobFailed);
        Fault {
            reason,
            subject: line(subject, 72),
            cause: line(cause, if has_output { 640 } else { 200 }),
        }
    }

    /// Whether it has this reason and subject.
    #[must_use]
    pub fn is(&self, reason: Reason, subject: &str) -> bool {
        self.reason == reason && self.subject == subject
    }

    /// The line to log when this fault is cleared.
    #[must_use]
    pub fn end(&self) -> String {
        let subject = &self.subject;
        match self.reason {
            Reason::Bmc => format!("the BMCs of {subject} answer again"),
            Reason::DirectoryFull => format!("service {subject}: no directory is full any more"),
            Reason::ServiceFailing => format!("service {subject}: its failure is cleared"),
            Reason::JobFailed => format!("job {subject}: its failure is cleared"),
            Reason::JobOverdue => format!("job {subject} is no longer overdue"),
            Reason::Setup => format!("{subject}: the setup error is cleared"),
            reason => format!("the problem `{}` has ended", reason.word()),
        }
    }

    /// Converts this fault of `node` to a problem for the status.
    #[must_use]
    pub fn problem(&self, node: &str) -> Problem {
        let colon = if matches!(self.reason, Reason::Process | Reason::Channel) { "" } else { ":" };
        self.reason.of(&self.subject, format!("{node}{colon} {self}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { reason, subject, cause } = self;
        match reason {
            Reason::Process => write!(
                f,
                "cannot {cause}: its {subject} process has died or hangs; see `kodo log --warnings`"
            ),
            Reason::Channel => write!(
                f,
                "cannot send alerts to {subject}; correct that, then `kodo alert test`: {cause}"
            ),
            Reason::Bmc => write!(f, "a BMC of {subject} fails, so fencing may fail: {cause}"),
            Reason::DirectoryFull => write!(
                f,
                "service {subject}: its directory {cause}. Find out what fills it; `kodo restart {subject}` deletes its content"
            ),
            Reason::NoGate => write!(
                f,
                "no kernel gate: {cause}; if the node hangs, it answers for its VIPs until its watchdog fires"
            ),
            Reason::ServiceFailing => write!(f, "service {subject} does not run: {cause}"),
            Reason::JobFailed => write!(f, "job {subject} has failed: {cause}"),
            Reason::JobOverdue => {
                write!(f, "job {subject} is overdue: it has not succeeded for {cause}")
            }
            Reason::VolumeIncomplete => write!(
                f,
                "the services of {subject} stay stopped until a restore or an import has replaced what it erased: {cause}. If none is in progress, repeat it"
            ),
            Reason::Setup => write!(f, "cannot set up {subject}: {cause}"),
            Reason::BootDisk => write!(f, "cannot write GRUB's settings: {cause}"),
            Reason::DiskHealth => write!(
                f,
                "disk {subject}: {cause}. Replace it: see `kodo disk`, and docs/operate/replacing-hardware.md"
            ),
            Reason::DuplicatePartition => write!(
                f,
                "disk {subject} has a second partition of volume {cause}, so the next boot would use neither. Remove that disk, or rename the partition: `kodo disk use` the disk that is in use"
            ),
            _ => f.write_str(cause),
        }
    }
}
