//! Interprets the `status` action of a script: by its exit code for the Linux Standard Base, by its
//! output for Heartbeat.

use std::fs::File;
use std::os::unix::fs::FileExt;

use kodo_config::cluster::Provider;
use kodo_node::io::AgentCode;
use kodo_sys::process::Ended;

/// Exit code of a monitor: it does not run.
const NOT_RUNNING: AgentCode = AgentCode(7);
/// Bytes that are read of a script's output.
const HEARD: usize = 1024;

/// The result of a `status` action.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The exit code that an OCF agent's monitor would have.
    pub(super) code: AgentCode,
    /// The explanation, for the log.
    pub(super) why: String,
}

/// Interprets a `status` action by its end and its standard output.
pub(super) fn judge(provider: &Provider, ended: Ended, said: &str) -> Verdict {
    let (code, why) = match (provider, ended) {
        (Provider::ResourceD, _) if runs(said) => (AgentCode::SUCCESS, "running".to_owned()),
        (Provider::ResourceD, _) => {
            (NOT_RUNNING, "it does not say \"running\" or \"OK\"".to_owned())
        }
        (_, Ended::Signal(signal)) => (AgentCode::GENERIC, format!("ended by signal {signal}")),
        (_, Ended::Code(code)) => {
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
    let said = said.trim();
    let why = if said.is_empty() { why } else { format!("{why}: {}", said.replace('\n', " / ")) };
    Verdict { code, why }
}

/// Heartbeat's rule: the output contains "running" or "OK", but no "not " before a "running".
/// "Running" counts as well, and "not " in any case.
fn runs(said: &str) -> bool {
    let running = |text: &str| text.contains("running") || text.contains("Running");
    let lower = said.to_ascii_lowercase();
    let mut denials = lower.match_indices("not ");
    let denied = denials.any(|(at, not)| running(&said[at + not.len()..]));
    !denied && (running(said) || said.contains("OK"))
}

/// The beginning of the output in this file.
pub(super) fn heard(file: &File) -> String {
    let mut bytes = [0; HEARD];
    let read = file.read_at(&mut bytes, 0).unwrap_or(0);
    String::from_utf8_lossy(&bytes[..read]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_of_an_init_script_counts() {
        let judged = |code| judge(&Provider::Lsb, Ended::Code(code), "x is running").code;
        let codes = [0, 1, 2, 3, 4, 5, 150].map(judged);
        assert_eq!(codes.map(|code| code.0), [0, 7, 7, 7, 1, 1, 1]);
        let killed = judge(&Provider::Lsb, Ended::Signal(9), "");
        assert_eq!(killed.code, AgentCode::GENERIC);
        let stopped = judge(&Provider::Lsb, Ended::Code(3), "x is not running\n");
        assert_eq!(stopped.why, "not running (code 3): x is not running");
    }

    #[test]
    fn the_words_of_a_resource_script_count() {
        for (said, runs) in [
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
            for end in [Ended::Code(0), Ended::Code(3)] {
                let code = judge(&Provider::ResourceD, end, said).code;
                assert_eq!(code == AgentCode::SUCCESS, runs, "{said}");
            }
        }
    }
}
