//! Runs restic: removes the locks of killed runs, and gives up on a repository that keeps failing.
//! See "Scripting" in restic's manual for its exit statuses and its JSON.

use std::fs::File;
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kodo_settings::backup::{AUTHORITY, RESTIC};
use kodo_sys::clock;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use serde_json::Value;

use super::lease::{Lease, Request};
use crate::Outcome;

const FILES_SKIPPED: i32 = 3;
const NO_REPOSITORY: i32 = 10;
const LOCKED: i32 = 11;
const WRONG_PASSWORD: i32 = 12;
/// restic is stopped when it has reported errors, and no progress, for this long. By itself it
/// would go on for 15 minutes, with at most a minute between two attempts.
const TIMEOUT: Duration = Duration::from_secs(90);
/// restic takes another host's lock for stale after 30 minutes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(35 * 60);
const LOCK_PAUSE: Duration = Duration::from_secs(15);
/// The interval at which the lease is checked.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const AUTHORITY_FILE: &str = "/tmp/authority.pem";

/// The repository has not been created.
#[derive(Debug)]
pub(super) struct NoRepository;

impl std::fmt::Display for NoRepository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("there is no repository at that address: check `repository`. `kodo backup now` creates one")
    }
}

impl std::error::Error for NoRepository {}

/// One command of restic.
#[derive(Default)]
pub(super) struct ResticCommand {
    pub(super) arguments: Vec<String>,
    pub(super) directory: Option<PathBuf>,
    /// `GOMEMLIMIT`, in place of that of the service.
    pub(super) memory: Option<&'static str>,
    /// Its errors are printed only if it fails.
    pub(super) is_quiet: bool,
    /// Files that vanish or cannot be read are not a failure.
    pub(super) may_skip_files: bool,
}

impl ResticCommand {
    pub(super) fn of(arguments: &[&str]) -> ResticCommand {
        ResticCommand {
            arguments: arguments.iter().map(ToString::to_string).collect(),
            ..ResticCommand::default()
        }
    }

    /// Runs it to its end, unless the lease is lost. `read` gets each line of its output, and
    /// returns whether that shows progress.
    pub(super) fn run(
        &self,
        mut lease: Option<&mut Lease>,
        mut read: impl FnMut(&str) -> Outcome<bool>,
    ) -> Outcome {
        let began = clock::boottime();
        for attempt in 0.. {
            let (status, error) = self.run_once(lease.as_deref_mut(), &mut read)?;
            // restic can have failed for that reason.
            check_lease(lease.as_deref_mut())?;
            match status {
                Some(0) => break,
                Some(FILES_SKIPPED) if self.may_skip_files => break,
                Some(NO_REPOSITORY) => return Err(NoRepository.into()),
                Some(WRONG_PASSWORD) => {
                    return Err(
                        "the password in `password_file` does not open the repository".into()
                    );
                }
                Some(LOCKED) if lease.is_some() && clock::boottime() < began + LOCK_TIMEOUT => {}
                Some(_) => return Err(format!("restic has failed: {error}").into()),
                None => return Err("restic was killed; if memory ran out, raise `memory`".into()),
            }
            // With the lease, no other run of this host name is alive. restic removes such a lock
            // unless one of its own threads has that pid, and the next attempt has other pids.
            if attempt >= 2 {
                eprintln!("waiting: another host has locked the repository");
                clock::sleep(LOCK_PAUSE);
            }
            ResticCommand::of(&["unlock", "--quiet"])
                .run_once(lease.as_deref_mut(), &mut |_| Ok(true))?;
        }
        Ok(())
    }

    /// Runs the command once. Returns the exit status and the last error.
    fn run_once(
        &self,
        lease: Option<&mut Lease>,
        read: &mut impl FnMut(&str) -> Outcome<bool>,
    ) -> Outcome<(Option<i32>, String)> {
        let mut child = self.command()?.spawn()?;
        let error = self.read_output(&mut child, lease, read).inspect_err(|_| drop(child.kill()));
        Ok((child.wait()?.code(), error?))
    }

    fn command(&self) -> Outcome<Command> {
        let mut command = Command::new(RESTIC);
        // A cache could only be in memory.
        command.arg("--no-cache").args(&self.arguments).env("RESTIC_PROGRESS_FPS", "1");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.envs(self.memory.map(|limit| ("GOMEMLIMIT", limit)));
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        if let Ok(certificates) = std::env::var(AUTHORITY) {
            std::fs::write(AUTHORITY_FILE, certificates)?;
            command.env("RESTIC_CACERT", AUTHORITY_FILE);
        }
        Ok(command)
    }

    /// Reads both pipes to their ends. Returns the last error.
    fn read_output(
        &self,
        child: &mut Child,
        mut lease: Option<&mut Lease>,
        read: &mut impl FnMut(&str) -> Outcome<bool>,
    ) -> Outcome<String> {
        const OUTPUT: u64 = 0;
        let ends = [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
        let mut pipes =
            ends.map(|end| end.map(|end| LineReader { pipe: end.into(), rest: Vec::new() }));
        let poller = Poller::new()?;
        for (key, lines) in (OUTPUT..).zip(pipes.iter().flatten()) {
            poller.add(&lines.pipe, key, Interest::Read)?;
        }
        let mut ready = EventBuffer::new();
        let mut errors = ErrorTracker::default();
        let mut checked_at = clock::boottime();
        while pipes.iter().any(Option::is_some) {
            poller.wait(&mut ready, Some(LEASE_CHECK_INTERVAL))?;
            let now = clock::boottime();
            for wake in ready.iter() {
                let pipe = &mut pipes[usize::from(wake.key != OUTPUT)];
                let Some(lines) = pipe.as_mut().map(LineReader::read).transpose()?.flatten() else {
                    pipe.take().map_or(Ok(()), |closed| poller.remove(&closed.pipe))?;
                    continue;
                };
                for line in lines.lines().filter(|line| !line.is_empty()) {
                    if wake.key != OUTPUT {
                        errors.add(now, line, self.is_quiet || self.may_skip_files)?;
                    } else if read(line)? {
                        errors.streak = None;
                    }
                }
            }
            if now >= checked_at + LEASE_CHECK_INTERVAL {
                checked_at = now;
                check_lease(lease.as_deref_mut())?;
            }
        }
        Ok(errors.last)
    }
}

/// Fails if there is a lease and the volume helper has revoked it.
fn check_lease(lease: Option<&mut Lease>) -> Outcome {
    lease.map_or(Ok(()), |lease| lease.request(&Request::Check).map(drop))
}

struct LineReader {
    pipe: File,
    rest: Vec<u8>,
}

impl LineReader {
    /// Reads once, and returns the lines that are complete. `None` at the end.
    fn read(&mut self) -> std::io::Result<Option<String>> {
        let mut buffer = [0; 16 << 10];
        let length = self.pipe.read(&mut buffer)?;
        self.rest.extend_from_slice(&buffer[..length]);
        let after_last = buffer[..length].iter().rev().position(|byte| *byte == b'\n');
        let end = after_last.map_or(0, |after| self.rest.len() - after);
        let lines: Vec<u8> = self.rest.drain(..end).collect();
        Ok((length > 0).then(|| String::from_utf8_lossy(&lines).into_owned()))
    }
}

#[derive(Default)]
struct ErrorTracker {
    /// The times of the first and the last error since any progress.
    streak: Option<(Duration, Duration)>,
    last: String,
}

impl ErrorTracker {
    /// Records and prints a line of restic's standard error. Fails when errors have kept coming for
    /// too long.
    fn add(&mut self, now: Duration, line: &str, is_quiet: bool) -> Outcome {
        let json: Value = serde_json::from_str(line).unwrap_or_default();
        let message = json["message"].as_str().or(json["error"]["message"].as_str());
        self.last = message.unwrap_or(line).replace('\n', " ");
        // The caller reports the last error of a failed command.
        if json["message_type"] == "exit_error" {
            return Ok(());
        }
        // restic would try again for 15 minutes. `restic init` creates the bucket.
        if self.last.contains("bucket does not exist") {
            return Err(NoRepository.into());
        }
        if !is_quiet {
            eprintln!("restic: {}", self.last);
        }
        // `restic snapshots` would print an empty list, and exit with 0.
        if self.last.starts_with("could not load snapshots") {
            return Err(format!("restic has failed: {}", self.last).into());
        }
        if self.last.contains("operation successful after") {
            self.streak = None;
            return Ok(());
        }
        let earlier = self.streak.filter(|(_, last)| now < *last + TIMEOUT);
        let first = earlier.map_or(now, |(first, _)| first);
        self.streak = Some((first, now));
        if now >= first + TIMEOUT {
            return Err(format!("the repository keeps failing: {}", cause(&self.last)).into());
        }
        Ok(())
    }
}

/// An error without the attempt and the URL that precede it, for which an alert has no room.
fn cause(error: &str) -> &str {
    let after_attempt =
        error.split_once("retrying after ").and_then(|(_, rest)| rest.split_once(": "));
    let error = after_attempt.map_or(error, |(_, rest)| rest);
    error.split_once("\": ").map_or(error, |(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_is_the_end_of_an_error() {
        let attempt = "Save(<lock/1>) returned error, retrying after 1m9.2s: ";
        assert_eq!(
            cause(&format!("{attempt}Post \"https://a:1/b\": dial: refused")),
            "dial: refused"
        );
        assert_eq!(cause(&format!("{attempt}response (507): full")), "response (507): full");
        assert_eq!(cause("denied"), "denied");
    }

    #[test]
    fn missing_bucket_is_a_missing_repository() {
        let line = "Stat(<config/>) returned error, retrying after 1s: Stat: The specified bucket does not exist";
        let added = ErrorTracker::default().add(Duration::ZERO, line, true);
        assert!(added.is_err_and(|error| error.is::<NoRepository>()));
    }

    #[test]
    fn only_errors_that_keep_coming_end_a_run() {
        let fails = |seconds: &[u64]| {
            let mut errors = ErrorTracker::default();
            seconds.iter().any(|at| errors.add(Duration::from_secs(*at), "refused", true).is_err())
        };
        assert!(fails(&[0, 1, 30, 89, 150]));
        assert!(!fails(&[0, 1, 30, 89]));
        assert!(!fails(&[0, 200, 400, 600]));
    }
}
