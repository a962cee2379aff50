//! User interfaces of a lab: a prompt with a live table, plain lines without a terminal, and a
//! socket for a second terminal.
//!
//! Owns the output, and the end of the lab by a command, a signal or the end of the input.
//! `crate::command` defines the commands.

pub mod control;
mod editor;
mod plain;
mod tui;

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::command::Session;
use crate::command::script::Script;
use crate::error::{Context, Result, thread};
use crate::lab::Lab;

/// Options of the user interface.
#[derive(Clone, Debug)]
pub struct FrontOptions {
    /// The lab's home, where a second terminal finds it.
    pub home: PathBuf,
    /// Goes on after the end of the input, for a lab in the background.
    pub stay: bool,
}

/// Switches all machines on, and serves the user until the lab ends.
pub fn run(lab: Lab, options: &FrontOptions) -> Result<()> {
    let session = Arc::new(Session::new(lab));
    let _control = control::ControlSocket::open(&options.home, &session)?;
    end_on_signals(&session)?;
    let terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let shown = if terminal { tui::run(&session) } else { plain::run(&session, options.stay) };
    session.end();
    let saved = session.lab().save();
    // The cursor is still where the prompt was.
    print_text(&format!("\r{}", files_location(session.lab())));
    shown.and(saved)
}

/// Runs a script, and leaves its timeline and captures in the lab's directory. Fails if a command
/// does.
pub fn run_script(lab: Lab, script: &Script, home: &Path) -> Result<()> {
    let session = Arc::new(Session::new(lab));
    let _control = control::ControlSocket::open(home, &session)?;
    end_on_signals(&session)?;
    let lab = session.lab();
    let done = script.run(&session, &mut print_text);
    if done.is_err() {
        print_text(&format!("\n{}", lab.timeline()));
    }
    lab.save()?;
    print_text(&files_location(lab));
    done
}

/// Ends the lab in order after a signal, so that the timeline is saved and the captures are
/// complete.
fn end_on_signals(session: &Arc<Session>) -> Result<()> {
    let signals = Signals::new([SIGINT, SIGTERM, SIGHUP]);
    let mut signals = signals.context("cannot wait for signals")?;
    let session = Arc::downgrade(session);
    thread("signals", move || {
        for _ in signals.forever() {
            let Some(session) = session.upgrade() else {
                return;
            };
            // The second signal ends the process at once.
            if session.is_over() {
                std::process::exit(130);
            }
            session.end();
        }
    })
    .map(drop)
}

fn files_location(lab: &Lab) -> String {
    format!("timeline, captures and consoles: {}\n", lab.dir().display())
}

/// Prints a text. A closed output is not an error.
fn print_text(text: &str) {
    let mut out = std::io::stdout().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}
