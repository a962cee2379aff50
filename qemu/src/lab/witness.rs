//! The cluster's witness: a real program on this machine, behind a host on the LAN.
//!
//! Owns the witness's process, and adds its log lines to the journal. Relies on its command line,
//! on `--listen`, and on its first line, which contains the address (`… listens on ADDR:PORT …`).

use std::io::{BufRead as _, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use rustix::process::{Pid, Signal, kill_process};

use super::Lab;
use crate::core::LabState;
use crate::error::{Context as _, Error, Result, thread};
use crate::journal::Event;

/// The witness's name in the journal, and the name of its host. So its cable is `lan-witness`.
const NAME: &str = "witness";

/// The command line of the witness. The lab adds `--listen ADDR:PORT`.
#[derive(Clone, Debug)]
pub struct WitnessProgram {
    /// The program.
    pub program: PathBuf,
    /// Its arguments.
    pub arguments: Vec<String>,
}

/// The witness's address and process. The address stays the same after a restart.
#[derive(Debug)]
pub(super) struct WitnessProcess {
    at: SocketAddr,
    child: Option<Child>,
}

impl Lab {
    /// Starts the witness at its address in `boot.json`. After [`Lab::stop_witness`] it can start
    /// again, and has forgotten its votes. Its state directory is among the lab's files.
    ///
    /// Fails if the cluster has no witness, if its address is not on the nodes' first LAN, or if it
    /// runs already.
    pub fn start_witness(&self, program: &WitnessProgram) -> Result<()> {
        let none = || Error::Command("boot.json names no witness".to_owned());
        let place = self.boot.witness.ok_or_else(none)?;
        let mut process = self.witness.lock();
        let known = process.as_ref().map(|process| process.at);
        if process.as_ref().is_some_and(|one| one.child.is_some()) {
            return Err(Error::Command("the witness runs already".to_owned()));
        }
        self.note("the witness starts");
        let listen = known.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        let (child, at) = launch(program, listen, &self.place.dir().join(NAME), &self.core)?;
        let child = Some(child);
        *process = Some(WitnessProcess { at, child });
        match known {
            None => self.add_relay(NAME, (place.address, place.port).into(), at),
            Some(_) => Ok(()),
        }
    }

    /// Stalls the witness's process, or lets it go on. It then reads the requests that arrived
    /// meanwhile.
    pub fn stall_witness(&self, stall: bool) -> Result<()> {
        let process = self.witness.lock();
        let child = process.as_ref().and_then(|process| process.child.as_ref());
        let child = child.ok_or_else(|| Error::Command("the witness does not run".to_owned()))?;
        self.note(if stall { "the witness stalls" } else { "the witness goes on" });
        let signal = if stall { Signal::STOP } else { Signal::CONT };
        kill_process(Pid::from_child(child), signal).context("cannot signal the witness")
    }

    /// Kills the witness, with the effect of a power cut.
    pub fn stop_witness(&self) {
        self.note("the witness is killed");
        if let Some(process) = self.witness.lock().as_mut() {
            process.stop();
        }
    }
}

impl WitnessProcess {
    fn stop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for WitnessProcess {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Starts the witness, and copies its output to the journal. Returns the process and the address
/// that it listens on.
fn launch(
    program: &WitnessProgram,
    listen: SocketAddr,
    state: &Path,
    core: &Arc<LabState>,
) -> Result<(Child, SocketAddr)> {
    let mut child = Command::new(&program.program)
        .args(&program.arguments)
        .args(["--listen", &listen.to_string()])
        // A witness of an older release would refuse `--state`.
        .env("STATE_DIRECTORY", state)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context(format!("cannot run {}", program.program.display()))?;
    let log_output = |core: &LabState, line: &str| {
        core.note(Event::from_console_line(NAME.into(), line.trim_end()));
    };
    let output = child.stdout.take().map(BufReader::new);
    let first = output.and_then(|mut output| {
        let mut line = String::new();
        output.read_line(&mut line).ok()?;
        let (_, place) = line.split_once("listens on ")?;
        let at = place.split_whitespace().next()?.parse().ok()?;
        log_output(core, &line);
        Some((at, output))
    });
    let Some((at, output)) = first else {
        let _ = child.kill();
        let _ = child.wait();
        let why = "the witness did not print its address; its output is above";
        return Err(Error::Command(why.to_owned()));
    };
    let core = Arc::downgrade(core);
    thread(NAME, move || {
        for line in output.lines().map_while(std::result::Result::ok) {
            let Some(core) = core.upgrade() else { return };
            log_output(&core, &line);
        }
    })?;
    Ok((child, at))
}
