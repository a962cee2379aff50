//! Output, questions and progress on the terminal.

use std::io::{self, BufRead as _, IsTerminal as _, Write as _};
use std::time::Duration;

use crate::error::{Error, Kind};

/// Prints to standard output.
///
/// # Errors
/// When standard output is closed, because its reader needs no more.
pub(crate) fn print(text: &str) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    let printed = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    printed.map_err(|error| Error::new(Kind::Closed, error))
}

/// Prints progress. A closed output is not an error, because the command must finish what it has
/// begun.
pub(crate) fn say(text: &str) {
    let _ = print(text);
}

/// Asks a question. True if the person at the terminal types yes.
pub(crate) fn ask_yes_no(question: &str) -> bool {
    eprint!("{question} Type yes: ");
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    read.is_ok() && answer.trim() == "yes"
}

/// Fails unless a person at the terminal agrees.
pub(crate) fn confirm(question: &str) -> Result<(), Error> {
    if io::stdin().is_terminal() && ask_yes_no(question) {
        return Ok(());
    }
    Err(Error::usage("nothing was done; --yes confirms it"))
}

/// Asks whether `command` should begin. `refusal` is the error's text if the answer is no.
pub(crate) fn ask_to_begin(command: &str, question: &str, refusal: &str) -> Result<(), Error> {
    if !io::stdin().is_terminal() {
        return Err(Error::usage(format!("{command} needs --yes when there is no terminal")));
    }
    if ask_yes_no(question) { Ok(()) } else { Err(Error::refused(refusal)) }
}

/// Progress on standard error: on a terminal one line that changes, elsewhere a line for each
/// change. Later output begins on a new line.
pub(crate) struct Progress {
    terminal: bool,
    last_shown: String,
}

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress { terminal: io::stderr().is_terminal(), last_shown: String::new() }
    }

    /// Shows the current step and the time spent.
    pub(crate) fn say(&mut self, what: &str, spent: Duration) {
        let mut err = io::stderr().lock();
        // Progress is optional, so a failed write does not matter.
        let _ = if self.terminal {
            write!(err, "\r{what} ({} s)\x1b[K", spent.as_secs())
        } else if self.last_shown == what {
            Ok(())
        } else {
            writeln!(err, "{what}")
        };
        let _ = err.flush();
        what.clone_into(&mut self.last_shown);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.terminal && !self.last_shown.is_empty() {
            eprint!("\r\x1b[K");
        }
    }
}
