//! The error type of this crate. Each message tells a person how to go on.
//!
//! Does not use terms of the engine.

use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

/// An error of the lab.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// `boot.json` is unusable: the reason and the remedy.
    #[error("{path}: {1}", path = .0.display())]
    Boot(PathBuf, String),
    /// The cluster has no node, cable, VIP, … of this name. The list has the existing ones.
    #[error("no {0} is named `{1}`; there {known}", known = listed(.2))]
    Unknown(&'static str, String, Vec<String>),
    /// A node, its machine or its API did not execute a command.
    #[error("{0}: {1}")]
    Node(String, String),
    /// The host refused an operation.
    #[error("{0}: {1}")]
    Io(String, std::io::Error),
    /// The lab waited in vain.
    #[error("waited {ms} ms in vain for {0}", ms = .1.as_millis())]
    Timeout(String, Duration),
    /// A command is invalid, or an expectation did not hold.
    #[error("{0}")]
    Command(String),
}

/// The crate's result.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    pub(crate) fn node(node: &str, what: impl Into<String>) -> Self {
        Self::Node(node.to_owned(), what.into())
    }

    pub(crate) fn unknown<T: ToString>(
        kind: &'static str,
        name: &str,
        known: impl IntoIterator<Item = T>,
    ) -> Self {
        let known = known.into_iter().map(|name| name.to_string()).collect();
        Self::Unknown(kind, name.to_owned(), known)
    }

    /// Adds the last state seen to a timeout.
    pub(crate) fn with_last_state(self, last: &str) -> Self {
        match self {
            Self::Timeout(what, waited) => Self::Timeout(what + last, waited),
            other => other,
        }
    }
}

/// Formats a list for messages: `are a, b and c`.
fn listed(names: &[String]) -> String {
    match names {
        [] => "are none".to_owned(),
        [one] => format!("is only `{one}`"),
        [init @ .., last] => format!("are {} and {last}", init.join(", ")),
    }
}

/// Adds the operation that failed to an I/O error.
pub(crate) trait Context<T> {
    fn context(self, what: impl Into<String>) -> Result<T>;
}

impl<T, E: Into<std::io::Error>> Context<T> for std::result::Result<T, E> {
    fn context(self, what: impl Into<String>) -> Result<T> {
        self.map_err(|source| Error::Io(what.into(), source.into()))
    }
}

/// Starts a thread with a name, which debuggers show.
pub(crate) fn thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<JoinHandle<T>> {
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(work).context("cannot start a thread")
}
