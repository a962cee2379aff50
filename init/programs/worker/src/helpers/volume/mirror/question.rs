//! The kernel's questions about volumes.
//!
//! When a replica has lost the other one, the kernel runs this program with the command
//! `fence-peer`, and reads the answer from its exit status. The program passes the question to the
//! helper and waits. It is also run to tell that the replicas have diverged.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::ExitCode;
use std::sync::Arc;

use kodo_sys::Result;

use super::Mirror;

/// The path by which the kernel starts this program. It is what the module's parameter
/// `usermode_helper` says.
pub(crate) const KERNEL: &str = kodo_settings::image::WORKER;
const SOCKET: &str = "/run/volume-questions";

/// "The peer is outdated": the kernel notes that and goes on, even with a replica that has not been
/// connected since the boot. See `conn_try_outdate_peer` in `drivers/block/drbd/drbd_nl.c`.
const GO_ALONE: u8 = 4;
/// "The helper is broken": the kernel changes nothing.
const STAY: u8 = 1;

/// The program that the kernel runs, with a command and the name of a resource or device.
pub(crate) fn ask(arguments: &[String]) -> ExitCode {
    let asks = arguments.first().is_some_and(|command| command == "fence-peer");
    let answer = || -> Result<u8> {
        let mut helper = UnixStream::connect(SOCKET)?;
        writeln!(helper, "{}", arguments.join(" "))?;
        let mut answer = [STAY];
        if asks {
            helper.read_exact(&mut answer)?;
        }
        Ok(answer[0])
    };
    match answer() {
        Ok(GO_ALONE) if asks => GO_ALONE.into(),
        // To everything else, success means: go on.
        _ if asks => STAY.into(),
        _ => ExitCode::SUCCESS,
    }
}

/// A question that waits for its answer. Without one the kernel changes nothing.
#[derive(Debug)]
pub(super) struct PendingQuestion(UnixStream);

/// The answer to DRBD's question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FenceAnswer {
    GoAlone,
    Stay,
}

impl PendingQuestion {
    pub(super) fn answer(mut self, verdict: FenceAnswer) {
        // If this fails, the program was killed, and the kernel changes nothing.
        let _ = self.0.write_all(&[if verdict == FenceAnswer::GoAlone { GO_ALONE } else { STAY }]);
    }
}

/// Takes the kernel's questions from now on.
pub(in crate::helpers::volume) fn listen(mirrors: Vec<Arc<Mirror>>) -> Result<()> {
    // Only root may write to a new socket, and so connect.
    let listener = UnixListener::bind(SOCKET)?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut line = String::new();
            // The program writes at once.
            let read = BufReader::new(&stream).read_line(&mut line);
            let Some((command, object)) = line.trim().split_once(' ').filter(|_| read.is_ok())
            else {
                continue;
            };
            let is = |mirror: &&Arc<Mirror>| {
                object == mirror.drbd.name || object == format!("minor-{}", mirror.volume.id.0)
            };
            if let Some(mirror) = mirrors.iter().find(is) {
                mirror.handle_kernel_call(command, PendingQuestion(stream));
            }
        }
    });
    Ok(())
}
