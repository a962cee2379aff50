//! Runs a compiler and reports its output line by line.

use std::io::{BufRead, BufReader, Read, Result, Seek};
use std::process::{Command, ExitStatus, Stdio};

/// Runs `command` to its end. Calls `line` for each line of its standard output, and returns its
/// standard error.
pub(crate) fn run_watched(
    command: &mut Command,
    mut line: impl FnMut(&str),
) -> Result<(ExitStatus, String)> {
    // A file, not a pipe: it is read only at the end, and a full pipe would block the command.
    let mut stderr = tempfile::tempfile()?;
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr.try_clone()?).spawn()?;
    if let Some(stdout) = child.stdout.take() {
        for output_line in BufReader::new(stdout).lines() {
            line(&output_line?);
        }
    }
    let status = child.wait()?;
    let mut bytes = Vec::new();
    stderr.rewind()?;
    stderr.read_to_end(&mut bytes)?;
    Ok((status, format!("\n{}", String::from_utf8_lossy(&bytes))))
}
