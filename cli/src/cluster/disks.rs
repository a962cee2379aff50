//! The sealed requests for a node's disks, of `kodo disk` and `kodo volume NAME repair`.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use kodo_api::{Bytes, DISK_COMMAND};
use kodo_engine::Key;
use kodo_sealed::disks::{self, Answer, Command, Plan, Refusal, Request, Step};
use kodo_sys::machine::random;

use crate::cluster::client::Client;
use crate::error::{Error, Kind};
use crate::local::cluster_file::load_cluster;
use crate::output::terminal::{Progress, say};

const POLL: Duration = Duration::from_millis(500);
/// A node that does not report its progress for this long is given up.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

/// One node, and the key for its disks.
pub(crate) struct DiskSession<'a> {
    client: &'a Client,
    node: &'a str,
    key: Key,
}

impl<'a> DiskSession<'a> {
    /// Takes the key from this cluster file.
    pub(crate) fn new(client: &'a Client, node: &'a str, file: &Path) -> Result<Self, Error> {
        let cluster = load_cluster(file).map_err(Error::invalid_file)?;
        Ok(DiskSession { client, node, key: disks::key(&cluster.keys[0]) })
    }

    /// Has the node check a command. `None` if there is nothing to do.
    pub(crate) fn plan(&self, command: Command) -> Result<Option<Plan>, Error> {
        match self
            .exchange(&Request::Plan(command))
            .map_err(|error| error.followed_by("Nothing was changed."))?
        {
            Answer::Planned(plan) => Ok(Some(plan)),
            Answer::Unneeded => Ok(None),
            _ => Err(unexpected_answer()),
        }
    }

    /// Sends a request whose answer has no data.
    pub(crate) fn order(&self, request: &Request) -> Result<(), Error> {
        if self.exchange(request)? == Answer::Accepted { Ok(()) } else { Err(unexpected_answer()) }
    }

    /// Shows the progress and the output of a started plan, until it ends or `is_reached`.
    pub(crate) fn follow(
        &self,
        plan: &Plan,
        mut is_reached: impl FnMut(&Step) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let begun = Instant::now();
        let mut progress_line = Progress::new();
        let mut line = 0;
        let mut answered_at = begun;
        loop {
            let progress = match self.exchange(&Request::Progress(plan.ticket, line)) {
                Ok(Answer::Progress(progress)) => progress,
                Ok(_) => return Err(unexpected_answer()),
                Err(error)
                    if error.kind == Kind::Unknown && answered_at.elapsed() < PROGRESS_TIMEOUT =>
                {
                    sleep(POLL);
                    continue;
                }
                Err(error) if error.kind == Kind::Unknown => {
                    return Err(error.hint("repeat the command when the node is back"));
                }
                Err(error) => return Err(error),
            };
            line = progress.next_line;
            answered_at = Instant::now();
            if !progress.lines.is_empty() {
                // That clears the progress line.
                progress_line = Progress::new();
                say(&(progress.lines.join("\n") + "\n"));
            }
            let text = match progress.step {
                Step::Ended(result) => return result.map_err(|refusal| self.refused(refusal)),
                _ if is_reached(&progress.step)? => return Ok(()),
                Step::Beginning => "releasing the disk".to_owned(),
                Step::Writing(done, total) => describe_writing(done, total),
                Step::Comparing(percent) => format!("comparing the replicas: {percent} %"),
                Step::AwaitingGroup => format!("starting the group on {}", self.node),
                Step::Stopping => "stopping the services".to_owned(),
                Step::Repairing => "repairing".to_owned(),
            };
            if progress.lines.is_empty() {
                progress_line.say(&text, begun.elapsed());
                sleep(POLL);
            }
        }
    }

    /// Seals a request, sends it, and opens the answer. The node's refusal becomes an error.
    fn exchange(&self, request: &Request) -> Result<Answer, Error> {
        let number = u64::from_le_bytes(random().map_err(Error::refused)?);
        let sealed = request.seal(&self.key, number, random().map_err(Error::refused)?);
        let answer =
            self.client.bytes("POST", DISK_COMMAND, &sealed.map_err(|_| unexpected_answer())?)?;
        match Answer::open(answer, &self.key, number).ok_or_else(unexpected_answer)? {
            Answer::Refused(refusal) => Err(self.refused(refusal)),
            answer => Ok(answer),
        }
    }

    fn refused(&self, Refusal { why, remedy }: Refusal) -> Error {
        let error = Error::refused(why).at(self.node);
        if remedy.is_empty() { error } else { error.hint(remedy) }
    }
}

/// The progress line of a write, in whole percent.
pub(crate) fn describe_writing(done: u64, total: u64) -> String {
    format!("writing {}: {} %", Bytes(total), done / total.div_ceil(100).max(1))
}

fn unexpected_answer() -> Error {
    Error::unknown("the node's answer is damaged, or does not fit the request")
}
