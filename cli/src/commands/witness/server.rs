//! The witness's server: decides for every cluster, and writes the log.
//!
//! Owns one [`VoteGranter`] for each cluster, and the texts of the log. Callers pass the time.
//! Every table has a limit: unknown and forged questions are only counted.

use std::collections::HashMap;
use std::mem::discriminant;
use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools as _;
use kodo_api::Level;
use kodo_config::Cluster;
use kodo_engine::limits::NODES;
use kodo_engine::surface::RejectReason;
use kodo_engine::witness::codec::cluster_of;
use kodo_engine::witness::{Answer, Codec, Question, VoteGranter, WitnessFrame, WitnessVerdict};
use kodo_engine::{NodeId, NodeSet, Now};
use kodo_settings::time::RoundedDuration;

use super::clusters::{KnownCluster, labels};
use super::state::Tables;
use crate::output::text::counted;

/// Time between two log lines about the same continuing problem, such as rejects and refusals.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// After this long without a question, the log reports the node as silent.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LogLine {
    pub(super) level: Level,
    pub(super) text: String,
}

/// State of the witness.
pub(super) struct Server {
    clusters: Vec<ServedCluster>,
    /// Clusters by the id in their questions. Several may have the same name.
    by_id: HashMap<u32, Vec<usize>>,
    hold_off: Duration,
    is_hold_off_over: bool,
    /// Whether a record may have changed since the last write.
    has_unstored: bool,
    is_disk_failing: bool,
    rejects: RejectCounters,
    lines: Vec<LogLine>,
}

/// A cluster that the witness serves.
struct ServedCluster {
    name: String,
    /// Its name in the state directory.
    label: String,
    nodes: Vec<String>,
    codecs: Vec<Codec>,
    granter: VoteGranter,
    known_nodes: [Option<KnownNode>; NODES],
    /// The holders of grants in the last log line about them.
    last_logged: Vec<(NodeId, NodeSet)>,
}

/// State of a node, from its questions.
struct KnownNode {
    boot: u64,
    from: SocketAddr,
    /// Time of its newest fresh question.
    fresh: Option<Now>,
    /// Times of the first and the newest question in a row without a fresh one.
    unproven: Option<(Now, Now)>,
    /// The last refusal in the log, and its time.
    last_refusal: Option<(WitnessVerdict, Now)>,
    silent: bool,
    misses_answers: bool,
}

impl KnownNode {
    fn new(question: &Question, from: SocketAddr) -> KnownNode {
        KnownNode {
            boot: question.boot,
            from,
            fresh: None,
            unproven: None,
            last_refusal: None,
            silent: false,
            misses_answers: false,
        }
    }
}

/// Datagrams that were rejected since the start.
#[derive(Default)]
struct RejectCounters {
    malformed: u64,
    unknown: u64,
    forged: u64,
    replayed: u64,
    newest: Option<SocketAddr>,
    /// The total in the last log line about them, and its time.
    last_logged: (u64, Option<Now>),
}

impl RejectCounters {
    fn total(&self) -> u64 {
        self.malformed + self.unknown + self.forged + self.replayed
    }
}

impl Server {
    /// Creates the server at the start of the program. `new_run_id` returns a new random id for
    /// each cluster, which identifies this run of the witness. `stored` is from the state
    /// directory, if any.
    pub(super) fn new(
        served: Vec<KnownCluster>,
        stored: Option<&Tables>,
        hold_off: Duration,
        now: Now,
        new_run_id: &mut dyn FnMut() -> Result<u64, String>,
    ) -> Result<Server, String> {
        let mut by_id: HashMap<u32, Vec<usize>> = HashMap::new();
        let mut clusters = Vec::new();
        let labels = labels(&served);
        for (n, (cluster, label)) in served.into_iter().zip(labels).enumerate() {
            let records = stored.map(|tables| tables.get(&label).copied().unwrap_or_default());
            let id = Cluster::id_of(&cluster.name);
            by_id.entry(id).or_default().push(n);
            clusters.push(ServedCluster {
                codecs: cluster.keys.iter().map(|key| Codec::new(id, key)).collect(),
                granter: VoteGranter::new(new_run_id()?, hold_off, now, records),
                name: cluster.name,
                label,
                nodes: cluster.nodes,
                known_nodes: [const { None }; NODES],
                last_logged: Vec::new(),
            });
        }
        Ok(Server {
            clusters,
            by_id,
            hold_off,
            is_hold_off_over: false,
            has_unstored: false,
            is_disk_failing: false,
            rejects: RejectCounters::default(),
            lines: Vec::new(),
        })
    }

    /// Handles a datagram. Returns the answer, unless the datagram is rejected.
    pub(super) fn handle_datagram(
        &mut self,
        now: Now,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Option<WitnessFrame> {
        let judged = self.open(bytes).and_then(|(cluster, codec, question)| {
            let answer = self.clusters[cluster].granter.judge(now, &question)?;
            Ok((cluster, codec, question, answer))
        });
        match judged {
            Ok((n, codec, question, answer)) => {
                let cluster = &mut self.clusters[n];
                cluster.record_question(
                    now,
                    from,
                    &question,
                    &answer,
                    self.hold_off,
                    &mut self.lines,
                );
                cluster.log_grant_changes(now, &mut self.lines);
                self.has_unstored |= cluster.granter.unstored().is_some();
                Some(cluster.codecs[codec].answer(&answer))
            }
            Err(reject) => {
                let rejects = &mut self.rejects;
                *match reject {
                    RejectReason::OtherCluster => &mut rejects.unknown,
                    RejectReason::Forged => &mut rejects.forged,
                    RejectReason::Replayed => &mut rejects.replayed,
                    _ => &mut rejects.malformed,
                } += 1;
                rejects.newest = Some(from);
                self.log_rejects(now);
                None
            }
        }
    }

    pub(super) fn has_unstored(&self) -> bool {
        self.has_unstored
    }

    /// The records that belong in the state directory.
    pub(super) fn tables(&self) -> Tables {
        let table = |granter: &VoteGranter| granter.unstored().unwrap_or_else(|| granter.records());
        self.clusters
            .iter()
            .map(|cluster| (cluster.label.clone(), table(&cluster.granter)))
            .collect()
    }

    /// Takes the result of a write.
    pub(super) fn handle_stored(&mut self, result: std::io::Result<Tables>) {
        for cluster in &mut self.clusters {
            let before = cluster.granter.records();
            let table = result.as_ref().ok().and_then(|tables| tables.get(&cluster.label));
            cluster.granter.handle_stored(table.copied());
            let changed =
                cluster.granter.records().into_iter().filter(|record| !before.contains(record));
            for node in changed.filter_map(|record| record?.claimant) {
                let text =
                    format!("recorded that {} writes to a volume alone", cluster.node_name(node));
                self.lines.push(cluster.line(Level::Warn, &text));
            }
        }
        self.has_unstored =
            self.clusters.iter().any(|cluster| cluster.granter.unstored().is_some());
        if std::mem::replace(&mut self.is_disk_failing, result.is_err()) != result.is_err() {
            self.lines.push(match result {
                Ok(_) => {
                    LogLine { level: Level::Info, text: "the state directory works again".into() }
                }
                Err(error) => LogLine {
                    level: Level::Alert,
                    text: format!(
                        "cannot write to the state directory: {error}; if a node with a mirrored \
                         volume fails now, writes are paused until this is repaired"
                    ),
                },
            });
        }
    }

    /// Logs changes that come with time alone.
    pub(super) fn handle_timer(&mut self, now: Now) {
        let holds_off = |cluster: &ServedCluster| !cluster.granter.holds_off(now).is_zero();
        if !self.is_hold_off_over && !self.clusters.iter().any(holds_off) {
            self.is_hold_off_over = true;
            self.lines.push(LogLine {
                level: Level::Info,
                text: "the hold-off is over: voting from now on".to_owned(),
            });
        }
        for cluster in &mut self.clusters {
            cluster.log_grant_changes(now, &mut self.lines);
            cluster.log_silent_nodes(now, &mut self.lines);
        }
        self.log_rejects(now);
    }

    /// Takes the log lines that are not written yet.
    pub(super) fn take_lines(&mut self) -> impl Iterator<Item = LogLine> {
        std::mem::take(&mut self.lines).into_iter()
    }

    /// Finds the cluster whose key signed a question.
    fn open(&self, bytes: &[u8]) -> Result<(usize, usize, Question), RejectReason> {
        let id = cluster_of(bytes).ok_or(RejectReason::Malformed)?;
        let candidates = self.by_id.get(&id).ok_or(RejectReason::OtherCluster)?;
        let mut why = RejectReason::Forged;
        for cluster in candidates {
            for (n, codec) in self.clusters[*cluster].codecs.iter().enumerate() {
                match codec.question(bytes) {
                    Ok(question) => return Ok((*cluster, n, question)),
                    Err(RejectReason::Forged) => {}
                    Err(other) => why = other,
                }
            }
        }
        Err(why)
    }

    /// Logs the counts of ignored packets if they have grown, at most once per `REPEAT_INTERVAL`.
    fn log_rejects(&mut self, now: Now) {
        let rejects = &mut self.rejects;
        let (before, at) = rejects.last_logged;
        let total = rejects.total();
        if total == before || at.is_some_and(|at| now.saturating_sub(at) < REPEAT_INTERVAL) {
            return;
        }
        rejects.last_logged = (total, Some(now));
        let kinds = counted(&[
            (rejects.forged, "not signed with a key of their cluster"),
            (rejects.unknown, "of a cluster that is not served here"),
            (rejects.replayed, "replayed"),
            (rejects.malformed, "malformed"),
        ]);
        let from = rejects.newest.map(|from| format!("; the last came from {from}"));
        let from = from.unwrap_or_default();
        self.lines.push(LogLine {
            level: Level::Warn,
            text: format!("packets ignored since the start: {kinds}{from}"),
        });
    }
}

impl ServedCluster {
    fn node_name(&self, node: NodeId) -> String {
        match self.nodes.get(node.index()) {
            Some(name) => name.clone(),
            None => format!("node #{}", node.index() + 1),
        }
    }

    fn line(&self, level: Level, text: &str) -> LogLine {
        LogLine { level, text: format!("{}: {text}", self.name) }
    }

    /// Records a question, and logs changes of its sender.
    fn record_question(
        &mut self,
        now: Now,
        from: SocketAddr,
        question: &Question,
        answer: &Answer,
        hold_off: Duration,
        lines: &mut Vec<LogLine>,
    ) {
        if answer.word == WitnessVerdict::Unproven {
            return self.record_unproven_question(now, from, question, lines);
        }
        let n = question.node.index();
        let name = self.node_name(question.node);
        let known = self.known_nodes[n].as_ref();
        let mut log = |level, text: String| lines.push(self.line(level, &text));
        match known.filter(|known| known.fresh.is_some()) {
            None => log(
                Level::Info,
                format!(
                    "{name} connected from {from}; a vote for it lasts {}",
                    RoundedDuration(question.wait())
                ),
            ),
            Some(known) if known.boot != question.boot => {
                log(Level::Info, format!("{name} has restarted"));
            }
            Some(known) if known.silent || known.misses_answers => {
                log(Level::Info, format!("{name} is back, at {from}"));
            }
            Some(known) if known.from.ip() != from.ip() => {
                log(
                    Level::Warn,
                    format!("{name} changed its address from {} to {from}", known.from),
                );
            }
            Some(_) => {}
        }
        let last_refusal = known.and_then(|known| known.last_refusal);
        let last_refusal = self.log_refusal(now, question, answer, hold_off, last_refusal, lines);
        self.known_nodes[n] =
            Some(KnownNode { fresh: Some(now), last_refusal, ..KnownNode::new(question, from) });
    }

    /// Records a question that is not fresh, as every node's first one is. Logs a warning if no
    /// fresh one follows for long, because the node then does not receive the answers.
    fn record_unproven_question(
        &mut self,
        now: Now,
        from: SocketAddr,
        question: &Question,
        lines: &mut Vec<LogLine>,
    ) {
        let name = self.node_name(question.node);
        let known = &mut self.known_nodes[question.node.index()];
        let known = known.get_or_insert(KnownNode::new(question, from));
        let run = known.unproven.filter(|(_, newest)| now - *newest < REPEAT_INTERVAL);
        let (first, _) = *known.unproven.insert((run.map_or(now, |(first, _)| first), now));
        if now - first >= REPEAT_INTERVAL && !known.misses_answers {
            known.misses_answers = true;
            let text = format!(
                "requests of {name} come from {from}, but it does not seem to receive the answers: \
                 is UDP from this machine to it blocked?"
            );
            lines.push(self.line(Level::Warn, &text));
        }
    }

    /// Logs why a question was refused, unless that was logged recently. Returns the new
    /// `last_refusal`.
    fn log_refusal(
        &self,
        now: Now,
        question: &Question,
        answer: &Answer,
        hold_off: Duration,
        last_refusal: Option<(WitnessVerdict, Now)>,
        lines: &mut Vec<LogLine>,
    ) -> Option<(WitnessVerdict, Now)> {
        let name = self.node_name(question.node);
        let wants_vote = !question.side.is_empty();
        let (level, text) = match answer.word {
            WitnessVerdict::Taken => {
                let holder = answer.holder.map_or_else(String::new, |holder| {
                    format!(
                        ": {} has the vote, for {} more",
                        self.node_name(holder.node),
                        RoundedDuration(Duration::from_millis(holder.left.into()))
                    )
                });
                (Level::Warn, format!("{name} is refused{holder}"))
            }
            WitnessVerdict::HoldingOff(left) if wants_vote => (
                Level::Warn,
                format!(
                    "{name} is refused for {} more: this witness has just started and may have \
                     forgotten a vote",
                    RoundedDuration(Duration::from_millis(left.into()))
                ),
            ),
            WitnessVerdict::WaitTooLong => (
                Level::Alert,
                format!(
                    "{name} can never get a vote: its failover wait W of {} is longer than the hold-off of \
                     {}; restart this witness with a longer --hold-off",
                    RoundedDuration(question.wait()),
                    RoundedDuration(hold_off)
                ),
            ),
            // The node asks for nothing, or has its grant: no refusal goes on.
            WitnessVerdict::Granted
            | WitnessVerdict::Idle
            | WitnessVerdict::Unproven
            | WitnessVerdict::HoldingOff(_) => return None,
        };
        let is_new = last_refusal.is_none_or(|(word, at)| {
            discriminant(&word) != discriminant(&answer.word)
                || now.saturating_sub(at) >= REPEAT_INTERVAL
                    && answer.word != WitnessVerdict::WaitTooLong
        });
        if !is_new {
            return last_refusal;
        }
        lines.push(self.line(level, &text));
        Some((answer.word, now))
    }

    /// Logs changes in the holders of grants.
    fn log_grant_changes(&mut self, now: Now, lines: &mut Vec<LogLine>) {
        let grants = self.granter.words(now).map(|(node, side, _)| (node, side));
        let grants: Vec<(NodeId, NodeSet)> = grants.collect();
        if grants == self.last_logged {
            return;
        }
        for (node, _) in self.last_logged.iter().filter(|old| !grants.contains(old)) {
            let text = format!("the vote for {} has expired", self.node_name(*node));
            lines.push(self.line(Level::Info, &text));
        }
        for (node, side) in grants.iter().filter(|new| !self.last_logged.contains(new)) {
            let others = side.without(*node).iter().map(|n| self.node_name(n)).join(", ");
            let others = if others.is_empty() { others } else { format!(" with {others}") };
            let text = format!("votes for {}{others} from now on", self.node_name(*node));
            lines.push(self.line(Level::Alert, &text));
        }
        self.last_logged = grants;
    }

    /// Logs nodes that have fallen silent.
    fn log_silent_nodes(&mut self, now: Now, lines: &mut Vec<LogLine>) {
        for n in 0..NODES {
            let silent = self.known_nodes[n].as_ref().is_some_and(|known| {
                let fresh = known.fresh.map(|at| now.saturating_sub(at));
                !known.silent && fresh.is_some_and(|silent| silent >= SILENCE_TIMEOUT)
            });
            if silent {
                let name = self.node_name(NodeId::from_index(n));
                let text = format!("{name} has been silent for {} s", SILENCE_TIMEOUT.as_secs());
                lines.push(self.line(Level::Warn, &text));
                if let Some(known) = &mut self.known_nodes[n] {
                    known.silent = true;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
