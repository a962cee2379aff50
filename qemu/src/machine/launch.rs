//! Starts QEMU so that it ends with the lab.
//!
//! Owns the launch, from the arguments to a running process with an open control channel. Three
//! steps ensure that no machine outlives the lab: `setpriv` asks the kernel to kill QEMU when its
//! parent thread ends. A shell then checks that the parent still exists. Only then does it replace
//! itself with QEMU.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::Machine;
use super::argv::{arguments, bays};
use crate::error::{Context, Result};
use crate::options::Options;

/// Timeout for QEMU's connection to the control socket.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// Starts QEMU unless the lab has ended already. `$0` is the lab's process id.
const EXEC_IF_LAB_ALIVE: &str = r#"[ "$PPID" = "$0" ] || exit 1; exec "$@""#;

impl Machine {
    /// Starts QEMU, stopped before its first instruction. The kernel kills the machine when the
    /// calling thread ends, so that thread must live as long as the machine.
    pub(super) fn launch(&self, options: &Options) -> Result<(Child, UnixStream)> {
        // Removes connections that an earlier QEMU left in the queue.
        while self.listener.accept().is_ok() {}
        let what = format!("cannot create {}", self.log.display());
        let log = File::create(&self.log).context(&what)?;
        let node = &self.ends.node;
        let missing = format!("{node}: cannot start `setpriv` (package util-linux)");
        let mut child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--", "sh", "-c", EXEC_IF_LAB_ALIVE])
            .arg(std::process::id().to_string())
            .arg(&options.qemu)
            .args(arguments(&self.ends, options))
            .args(bays(&self.ends, &self.plugged.lock()))
            .stdin(Stdio::null())
            .stdout(log.try_clone().context(&what)?)
            .stderr(log)
            // A Ctrl-C at the lab's prompt must not reach the machines.
            .process_group(0)
            .spawn()
            .context(missing)?;
        match self.accept_control(&mut child) {
            Ok(stream) => Ok((child, stream)),
            Err(why) => {
                let _ = child.kill();
                let _ = child.wait();
                Err(why)
            }
        }
    }

    /// Waits until QEMU connects to the control socket.
    fn accept_control(&self, child: &mut Child) -> Result<UnixStream> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        loop {
            if let Ok((stream, _)) = self.listener.accept() {
                let blocking = stream.set_nonblocking(false);
                blocking.context("cannot use a control socket")?;
                return Ok(stream);
            }
            if let Ok(Some(status)) = child.try_wait() {
                let output = self.last_output();
                return Err(self.error(format!("QEMU ended at once ({status}): {output}")));
            }
            if Instant::now() > deadline {
                let seconds = CONNECT_TIMEOUT.as_secs();
                let output = self.last_output();
                let what = format!("QEMU did not start within {seconds} s: {output}");
                return Err(self.error(what));
            }
            // This poll does not notice the end of the process, so it returns often.
            let mut fds = [PollFd::new(&self.listener, PollFlags::IN)];
            let _ = poll(&mut fds, Some(&POLL_INTERVAL));
        }
    }

    /// The last lines of QEMU's output.
    pub(super) fn last_output(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(5)..].join("; ")
    }
}
