//! Interprets the `status` action of a script: by its exit code for the Linux Standard Base, by its
//! output for Heartbeat.

use std::fs::File;
use std::os::unix::fs::FileExt;

use kodo_config::cluster::Provider;
use kodo_node::io::AgentCode;
use kodo_sys::process::ProcessExit;

/// Exit code of a monitor: it does not run.
const NOT_RUNNING: AgentCode = AgentCode(7);
/// Bytes that are read of a script's output.
const MAX_OUTPUT: usize = 1024;

/// The result of a `status` action.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StatusResult {
    /// The exit code that an OCF agent's monitor would have.
    pub(super) code: AgentCode,
    /// The explanation, for the log.
    pub(super) why: String,
}

/// Interprets a `status` action by its exit status and its standard output.
pub(super) fn interpret(provider: &Provider, ended: ProcessExit, output: &str) -> StatusResult {
    let (code, why) = match (provider, ended) {
        (Provider::ResourceD, _) if reports_running(output) => {
            (AgentCode::SUCCESS, "running".to_owned())
        }
        (Provider::ResourceD, _) => {
            (NOT_RUNNING, "it does not say \"running\" or \"OK\"".to_owned())
        }
        (_, ProcessExit::Signal(signal)) => {
            (AgentCode::GENERIC, format!("ended by signal {signal}"))
        }
        (_, ProcessExit::Code(code)) => {
            let (judged, words) = match code {
                0 => (AgentCode::SUCCESS, "running"),
                1 => (NOT_RUNNING, "dead, and its pid file is still there"),
                2 => (NOT_RUNNING, "dead, and its lock file is still there"),
                3 => (NOT_RUNNING, "not running"),
                4 => (AgentCode::GENERIC, "it cannot tell"),
                _ => (AgentCode::GENERIC, "no status that LSB knows"),
            };
            (judged, format!("{words} (code {code})"))
        }
    };
    let output = output.trim();
    let why =
        if output.is_empty() { why } else { format!("{why}: {}", output.replace('\n', " / ")) };
    StatusResult { code, why }
}

/// Heartbeat's rule: the output contains "running" or "OK", but no "not " before a "running".
/// "Running" counts as well, and "not " in any case.
fn reports_running(output: &str) -> bool {
    let running = |text: &str| text.contains("running") || text.contains("Running");
    let lower = output.to_ascii_lowercase();
    let mut denials = lower.match_indices("not ");
    let denied = denials.any(|(at, not)| running(&output[at + not.len()..]));
    !denied && (running(output) || output.contains("OK"))
}

/// Reads the beginning of a script's output from this file.
pub(super) fn read_output(file: &File) -> String {
    let mut bytes = [0; MAX_OUTPUT];
    let read = file.read_at(&mut bytes, 0).unwrap_or(0);
    String::from_utf8_lossy(&bytes[..read]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lsb_status_is_decided_by_exit_code() {
        let judged = |code| interpret(&Provider::Lsb, ProcessExit::Code(code), "x is running").code;
        let codes = [0, 1, 2, 3, 4, 5, 150].map(judged);
        assert_eq!(codes.map(|code| code.0), [0, 7, 7, 7, 1, 1, 1]);
        let killed = interpret(&Provider::Lsb, ProcessExit::Signal(9), "");
        assert_eq!(killed.code, AgentCode::GENERIC);
        let stopped = interpret(&Provider::Lsb, ProcessExit::Code(3), "x is not running\n");
        assert_eq!(stopped.why, "not running (code 3): x is not running");
    }

    #[test]
    fn heartbeat_script_status_is_decided_by_output() {
        for (output, runs) in [
            ("running", true),
            ("httpd (pid 12) is running...", true),
            ("Running", true),
            ("INFO:  Running OK", true),
            ("OK", true),
            ("is not OK", true),
            ("stopped", false),
            ("not running", false),
            ("Not  Running", false),
            ("NOT yet running", false),
            ("\u{e9} is not running", false),
            ("ok", false),
            ("RUNNING", false),
            ("", false),
        ] {
            for end in [ProcessExit::Code(0), ProcessExit::Code(3)] {
                let code = interpret(&Provider::ResourceD, end, output).code;
                assert_eq!(code == AgentCode::SUCCESS, runs, "{output}");
            }
        }
    }
}
