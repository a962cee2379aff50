//! Runs a service's check command, such as `nginx -t`, on the root of a change. It is a run like a
//! job, so it has the service's volume, and is killed when the service leaves this node.

use std::collections::VecDeque;
use std::os::fd::AsFd as _;

use kodo_node::RunPermission;
use kodo_node::io::{Exit, ServiceId, Token};
use kodo_node::trial::CheckResult;
use kodo_processes::svc::{CheckSetup, FromSvc};
use kodo_sys::{Result, process};

use super::Helper;
use super::output::Output;
use super::runs::Owner;
use super::service::{add_temporary_directory, descriptors};

/// The last lines of the output that are reported.
const LINES: usize = 8;
/// A line that begins with this is shown although the check has passed.
const NOTE: &str = "note: ";

/// A check command that runs.
pub(super) struct RunningCheck {
    token: Token,
    command: String,
    is_partial: bool,
    /// The mount point of a volume that is not mounted on this node.
    absent_volume: Option<String>,
    pub(super) has_volume: bool,
    pub(super) output: Output,
    last: VecDeque<String>,
}

impl RunningCheck {
    pub(super) fn keep_last_lines(&mut self, lines: Vec<String>) {
        self.last.extend(lines);
        self.last.drain(..self.last.len().saturating_sub(LINES));
    }

    /// The answer for PID 1.
    pub(super) fn report(self, result: &std::result::Result<Exit, String>) -> FromSvc {
        let how = match result {
            Ok(Exit::Code(0)) => {
                let notes = self.last.iter().filter_map(|line| line.strip_prefix(NOTE));
                return FromSvc::Checked(
                    self.token,
                    CheckResult::Passed,
                    notes.map(Into::into).collect(),
                );
            }
            Ok(exit) => exit.to_string(),
            Err(why) => why.clone(),
        };
        let mentions = |mount: &String| self.last.iter().any(|line| line.contains(mount));
        let is_doubtful = self.is_partial || self.absent_volume.iter().any(mentions);
        let lines = [format!("`{}` {how}", self.command)].into_iter().chain(self.last).collect();
        FromSvc::Checked(
            self.token,
            if is_doubtful { CheckResult::Doubtful } else { CheckResult::Failed },
            lines,
        )
    }
}

/// A command, without the arguments after the first few.
fn shortened(words: &[String]) -> String {
    const SHOWN: usize = 8;
    let rest = if words.len() > SHOWN { " ..." } else { "" };
    words[..words.len().min(SHOWN)].join(" ") + rest
}

impl Helper {
    pub(super) fn start_check(
        &mut self,
        token: Token,
        id: ServiceId,
        CheckSetup { mut setup, is_partial, timeout }: CheckSetup,
    ) -> Result<()> {
        self.runs.cancel_checks();
        let Some((root, service)) = setup.root.as_mut().zip(self.services.get(usize::from(id.0)))
        else {
            return self.pid1.send(&FromSvc::Checked(token, CheckResult::Absent, Vec::new()));
        };
        add_temporary_directory(root);
        let absent = root.volume.take_if(|_| service.presence == RunPermission::Absent);
        let absent_volume = absent.map(|(_, mount)| mount);
        root.writable.extend(absent_volume.clone());
        let has_volume = root.volume.is_some();
        let mut checking = RunningCheck {
            token,
            command: shortened(&setup.arguments),
            is_partial,
            absent_volume,
            has_volume,
            output: Output::default(),
            last: VecDeque::new(),
        };
        let started = process::pipe(setup.identity.user).and_then(|(reader, writer)| {
            let variables = ["KODO_EVENT=START".to_owned()];
            let given = descriptors(writer.as_fd(), None);
            let child = self.spawn_run(id, &setup, &setup.arguments, &variables, &given)?;
            checking.output = self.watch_run_output(reader)?;
            Ok(child)
        });
        match started {
            Ok(child) => self.runs.add(id, Owner::Check(checking), child, timeout),
            Err(error) => {
                self.pid1.send(&checking.report(&Err(format!("could not be run: {error}"))))?;
            }
        }
        Ok(())
    }
}
