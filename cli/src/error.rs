//! Exit codes and error messages of commands.

use std::fmt::{self, Display};
use std::io::Write as _;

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

/// The kind of an error, which decides the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The command line, or a file that it names, cannot be used.
    Usage,
    /// This host or a node refused.
    Refused,
    /// No node could answer.
    Unknown,
    /// A cluster file is refused. The cause is the parser's report, which shows the wrong lines.
    InvalidFile,
    /// Standard output is closed, because its reader needs no more.
    Closed,
}

/// Why a command ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub(crate) kind: Kind,
    pub(crate) cause: String,
    /// What the operator can try.
    hints: Vec<String>,
    /// Closing lines, such as the state that the command leaves.
    remarks: Vec<String>,
}

impl Error {
    pub(crate) fn new(kind: Kind, cause: impl Display) -> Error {
        Error { kind, cause: cause.to_string(), hints: Vec::new(), remarks: Vec::new() }
    }

    pub(crate) fn usage(cause: impl Display) -> Error {
        Error::new(Kind::Usage, cause)
    }

    pub(crate) fn refused(cause: impl Display) -> Error {
        Error::new(Kind::Refused, cause)
    }

    pub(crate) fn unknown(cause: impl Display) -> Error {
        Error::new(Kind::Unknown, cause)
    }

    pub(crate) fn invalid_file(cause: impl Display) -> Error {
        Error::new(Kind::InvalidFile, cause)
    }

    pub(crate) fn hint(mut self, hint: impl Display) -> Error {
        self.hints.push(hint.to_string());
        self
    }

    pub(crate) fn with_kind(self, kind: Kind) -> Error {
        Error { kind, ..self }
    }

    /// Puts a node's name before the cause.
    pub(crate) fn at(self, node: &str) -> Error {
        Error { cause: format!("{node}: {}", self.cause), ..self }
    }

    /// Adds a closing line. The command has begun its work by then, so any kind other than
    /// `Unknown` becomes `Refused`.
    pub(crate) fn followed_by(mut self, remark: impl Display) -> Error {
        self.remarks.push(remark.to_string());
        if self.kind == Kind::Unknown { self } else { self.with_kind(Kind::Refused) }
    }

    /// Prints the error on standard error and returns the exit code.
    pub(crate) fn report(self) -> u8 {
        let (prefix, code) = match self.kind {
            Kind::Usage => ("kodo: ", USAGE),
            Kind::Refused => ("kodo: ", REFUSED),
            Kind::Unknown => ("kodo: ", UNKNOWN),
            Kind::InvalidFile => ("", REFUSED),
            Kind::Closed => return DONE,
        };
        let _ = writeln!(std::io::stderr(), "{prefix}{self}");
        code
    }
}

/// Converts a plain message to an error of kind `Refused`, without a hint.
impl From<String> for Error {
    fn from(cause: String) -> Error {
        Error::refused(cause)
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.cause.trim_end())?;
        self.hints.iter().try_for_each(|hint| write!(f, "\n  try: {hint}"))?;
        self.remarks.iter().try_for_each(|remark| write!(f, "\n{remark}"))
    }
}
