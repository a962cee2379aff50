//! What a node answers to a command for its disks.

use serde::{Deserialize, Serialize};

/// Why a command was refused, or has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The reason.
    pub why: String,
    /// What the operator can try. It may be empty.
    pub remedy: String,
}

impl Refusal {
    /// A reason with its remedy.
    pub fn new(why: impl Into<String>, remedy: impl Into<String>) -> Refusal {
        Refusal { why: why.into(), remedy: remedy.into() }
    }
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal::new(why, "")
    }
}

impl From<std::io::Error> for Refusal {
    fn from(error: std::io::Error) -> Refusal {
        Refusal::new(error.to_string(), "`kodo log --kernel` shows the errors of disks")
    }
}

/// The state of a command that goes on without the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// What it does now.
    pub step: Step,
    /// The next lines of a repair's output.
    pub lines: Vec<String>,
    /// The number of the line after these.
    pub next_line: u64,
}

/// A step of such a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// It has just begun.
    #[default]
    Beginning,
    /// So many bytes of so many have been written.
    Writing(u64, u64),
    /// So many percent of the replicas have been compared.
    Comparing(u8),
    /// The repair waits until the volume's group starts on this node.
    AwaitingGroup,
    /// The volume's services are stopping.
    Stopping,
    /// The file system's repair program runs.
    Repairing,
    /// It has ended.
    Ended(Result<(), Refusal>),
}
