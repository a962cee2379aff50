//! Exit codes and error messages of commands.

use std::io::Write as _;

use crate::client::Failure;

/// Done. For `status`: healthy.
pub(crate) const DONE: u8 = 0;
/// Refused. For `status`: degraded.
pub(crate) const REFUSED: u8 = 1;
/// Unknown: no node could answer.
pub(crate) const UNKNOWN: u8 = 2;
/// `diff --exit-code`: the files differ.
pub(crate) const DIFFERENT: u8 = 3;
/// The command line was not understood (EX_USAGE of sysexits.h).
pub(crate) const USAGE: u8 = 64;

/// Why a command ended early.
#[derive(Debug)]
pub(crate) enum Error {
    /// The command line, or a file that it names, cannot be used.
    Usage(String),
    /// This host or a node refused.
    Refused(String),
    /// No node could answer.
    Unknown(String),
    /// A cluster file is refused. The text shows its lines.
    Drawn(String),
    /// Standard output is closed, because its reader needs no more.
    Closed,
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        let why = failure.to_string();
        match failure {
            Failure::Refused(..) => Error::Refused(why),
            _ => Error::Unknown(why),
        }
    }
}

impl Error {
    /// Returns this error with `line` appended. Any kind other than `Unknown` becomes `Refused`.
    pub(crate) fn followed_by(&self, line: &str) -> Error {
        let text = format!("{}\n{line}", self.text().trim_end());
        match self {
            Error::Unknown(_) => Error::Unknown(text),
            _ => Error::Refused(text),
        }
    }

    pub(crate) fn text(&self) -> &str {
        match self {
            Error::Usage(text)
            | Error::Refused(text)
            | Error::Unknown(text)
            | Error::Drawn(text) => text,
            Error::Closed => "",
        }
    }

    /// Prints the error on standard error and returns the exit code.
    pub(crate) fn report(self) -> u8 {
        let (why, code) = match self {
            Error::Usage(why) => (why, USAGE),
            Error::Refused(why) => (why, REFUSED),
            Error::Unknown(why) => (why, UNKNOWN),
            Error::Drawn(text) => {
                let _ = std::io::stderr().write_all(text.as_bytes());
                return REFUSED;
            }
            Error::Closed => return DONE,
        };
        let _ = writeln!(std::io::stderr(), "kodo: {}", why.trim_end());
        code
    }
}
