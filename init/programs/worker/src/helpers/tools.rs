//! Runs the programs that the image has for volumes and the packet filter.
//!
//! They come from Debian's packages with the libraries that they need, in a directory of their own.
//! So the loader there is started, and told where the libraries are.

use std::io::{PipeReader, Read as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

/// Where the image has them. Tests run those of the host.
pub(super) const TOOLS: &str = if cfg!(test) { "" } else { "/lib/tools" };
/// Where `drbdmeta` locks a disk.
pub(super) const LOCKS: &str = "/var/lock";
const LIBRARIES: &str = "usr/lib/x86_64-linux-gnu";
const LOADER: &str = "ld-linux-x86-64.so.2";

/// Bytes of a program's output that are kept for a message.
const OUTPUT: u64 = 2000;

pub(super) const SETUP: &str = "usr/lib/drbd/drbdsetup-84";
pub(super) const METADATA: &str = "usr/sbin/drbdmeta";

fn command(program: &str, arguments: &[&str]) -> Command {
    let libraries = format!("{TOOLS}/{LIBRARIES}");
    let mut command = Command::new(format!("{libraries}/{LOADER}"));
    command.args(["--library-path", &libraries]).arg(format!("{TOOLS}/{program}")).args(arguments);
    command.env_clear().stdin(Stdio::null()).stdout(Stdio::piped());
    command
}

/// The end of a program: its exit status, `None` if a signal ended it, and the lines that it wrote.
#[derive(Debug)]
pub(super) struct ToolOutput {
    pub(super) status: Option<i32>,
    pub(super) lines: Vec<String>,
}

/// Starts a program whose output and errors go to one pipe.
pub(super) fn start(program: &str, arguments: &[&str]) -> std::io::Result<(Child, PipeReader)> {
    let (reader, writer) = std::io::pipe()?;
    let child = command(program, arguments).stdout(writer.try_clone()?).stderr(writer).spawn()?;
    Ok((child, reader))
}

/// Runs a program to its end, or kills it after this time. Either takes as long as the disk hangs.
pub(super) fn run_with_timeout(
    program: &str,
    arguments: &[&str],
    timeout: Duration,
) -> Result<ToolOutput, String> {
    let name = program.rsplit('/').next().unwrap_or(program);
    let run = || {
        let (mut child, mut reader) = start(program, arguments)?;
        let (ended, output) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let mut text = Vec::new();
            let read = reader.by_ref().take(OUTPUT).read_to_end(&mut text);
            ended.send(read.and(std::io::copy(&mut reader, &mut std::io::sink())).map(|_| text))
        });
        let text =
            output.recv_timeout(timeout).unwrap_or_else(|_| child.kill().map(|()| Vec::new()))?;
        let text = String::from_utf8_lossy(&text);
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
        Ok(ToolOutput { status: child.wait()?.code(), lines: lines.map(str::to_owned).collect() })
    };
    run().map_err(|error: std::io::Error| format!("{name} cannot be run: {error}"))
}

/// Runs a program that must succeed. The error is what it wrote.
pub(super) fn run(program: &str, arguments: &[&str]) -> Result<(), String> {
    let name = program.rsplit('/').next().unwrap_or(program);
    let ToolOutput { status, lines } = run_with_timeout(program, arguments, Duration::MAX)?;
    // The reason may be followed by a line of advice.
    let last = lines[lines.len().saturating_sub(2)..].join(" ");
    match status {
        Some(0) => Ok(()),
        Some(status) => Err(format!("{name} exited with status {status}: {last}")),
        None => Err(format!("{name} was killed: {last}")),
    }
}

/// Starts a program whose output is read while it runs.
pub(super) fn spawn_piped(
    program: &str,
    arguments: &[&str],
) -> std::io::Result<(Child, ChildStdout)> {
    let mut child = command(program, arguments).spawn()?;
    match child.stdout.take() {
        Some(output) => Ok((child, output)),
        None => Err(std::io::ErrorKind::BrokenPipe.into()),
    }
}
