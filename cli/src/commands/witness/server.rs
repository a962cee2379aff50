//! The witness's server: decides for every cluster, and writes the log.
//!
//! Owns one [`Granter`] for each cluster, and the texts of the log. Callers pass the time. Every
//! table has a limit: unknown and forged questions are only counted.

use std::collections::HashMap;
use std::mem::discriminant;
use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools as _;
use kodo_api::Level;
use kodo_config::Cluster;
use kodo_engine::limits::NODES;
use kodo_engine::surface::Reject;
use kodo_engine::witness::codec::cluster_of;
use kodo_engine::witness::{Answer, Codec, Granter, Question, WitnessFrame, Word};
use kodo_engine::{NodeId, NodeSet, Now};
use kodo_settings::time::Rounded;

use super::clusters::{KnownCluster, labels};
use super::state::Tables;
use crate::output::text::counted;

/// Time between two log lines about the same continuing problem, such as rejects and refusals.
const AGAIN: Duration = Duration::from_secs(10);
/// After this long without a question, the log reports the node as silent.
const SILENT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) level: Level,
    pub(super) text: String,
}

/// State of the witness.
pub(super) struct Server {
    clusters: Vec<Client>,
    /// Clusters by the id in their questions. Several may have the same name.
    by_id: HashMap<u32, Vec<usize>>,
    hold_off: Duration,
    free: bool,
    /// Whether a record may have changed since the last write.
    has_unstored: bool,
    is_disk_failing: bool,
    rejects: Rejects,
    lines: Vec<Line>,
}

/// A cluster that the witness serves.
struct Client {
    name: String,
    /// Its name in the state directory.
    label: String,
    nodes: Vec<String>,
    codecs: Vec<Codec>,
    granter: Granter,
    askers: [Option<KnownNode>; NODES],
    /// The holders of grants in the last log line about them.
    told: Vec<(NodeId, NodeSet)>,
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
    said: Option<(Word, Now)>,
    silent: bool,
    unheard: bool,
}

impl KnownNode {
    fn new(question: &Question, from: SocketAddr) -> KnownNode {
        KnownNode {
            boot: question.boot,
            from,
            fresh: None,
            unproven: None,
            said: None,
            silent: false,
            unheard: false,
        }
    }
}

/// Datagrams that were rejected since the start.
#[derive(Default)]
struct Rejects {
    malformed: u64,
    unknown: u64,
    forged: u64,
    replayed: u64,
    newest: Option<SocketAddr>,
    /// The total in the last log line about them, and its time.
    told: (u64, Option<Now>),
}

impl Rejects {
    fn total(&self) -> u64 {
        self.malformed + self.unknown + self.forged + self.replayed
    }
}

impl Server {
    /// Creates the server at the start of the program. `life` returns a new random id for each
    /// cluster, which identifies this run of the witness. `stored` is from the state directory, if
    /// any.
    pub(super) fn new(
        served: Vec<KnownCluster>,
        stored: Option<&Tables>,
        hold_off: Duration,
        now: Now,
        life: &mut dyn FnMut() -> Result<u64, String>,
    ) -> Result<Server, String> {
        let mut by_id: HashMap<u32, Vec<usize>> = HashMap::new();
        let mut clusters = Vec::new();
        let labels = labels(&served);
        for (n, (cluster, label)) in served.into_iter().zip(labels).enumerate() {
            let records = stored.map(|tables| tables.get(&label).copied().unwrap_or_default());
            let id = Cluster::id_of(&cluster.name);
            by_id.entry(id).or_default().push(n);
            clusters.push(Client {
                codecs: cluster.keys.iter().map(|key| Codec::new(id, key)).collect(),
                granter: Granter::new(life()?, hold_off, now, records),
                name: cluster.name,
                label,
                nodes: cluster.nodes,
                askers: [const { None }; NODES],
                told: Vec::new(),
            });
        }
        Ok(Server {
            clusters,
            by_id,
            hold_off,
            free: false,
            has_unstored: false,
            is_disk_failing: false,
            rejects: Rejects::default(),
            lines: Vec::new(),
        })
    }

    /// Handles a datagram. Returns the answer, unless the datagram is rejected.
    pub(super) fn hear(
        &mut self,
        now: Now,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Option<WitnessFrame> {
        let heard = self.open(bytes).and_then(|(cluster, codec, question)| {
            let answer = self.clusters[cluster].granter.judge(now, &question)?;
            Ok((cluster, codec, question, answer))
        });
        match heard {
            Ok((n, codec, question, answer)) => {
                let cluster = &mut self.clusters[n];
                cluster.note(now, from, &question, &answer, self.hold_off, &mut self.lines);
                cluster.compare(now, &mut self.lines);
                self.has_unstored |= cluster.granter.unstored().is_some();
                Some(cluster.codecs[codec].answer(&answer))
            }
            Err(reject) => {
                let rejects = &mut self.rejects;
                *match reject {
                    Reject::OtherCluster => &mut rejects.unknown,
                    Reject::Forged => &mut rejects.forged,
                    Reject::Replayed => &mut rejects.replayed,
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
        let table = |granter: &Granter| granter.unstored().unwrap_or_else(|| granter.records());
        self.clusters.iter().map(|it| (it.label.clone(), table(&it.granter))).collect()
    }

    /// Takes the result of a write.
    pub(super) fn handle_stored(&mut self, result: std::io::Result<Tables>) {
        for cluster in &mut self.clusters {
            let before = cluster.granter.records();
            let table = result.as_ref().ok().and_then(|tables| tables.get(&cluster.label));
            cluster.granter.handle_stored(table.copied());
            let changed = cluster.granter.records().into_iter().filter(|it| !before.contains(it));
            for node in changed.filter_map(|record| record?.claimant) {
                let text = format!("recorded that {} writes to a volume alone", cluster.node(node));
                self.lines.push(cluster.line(Level::Warn, &text));
            }
        }
        self.has_unstored = self.clusters.iter().any(|it| it.granter.unstored().is_some());
        if std::mem::replace(&mut self.is_disk_failing, result.is_err()) != result.is_err() {
            self.lines.push(match result {
                Ok(_) => {
                    Line { level: Level::Info, text: "the state directory works again".into() }
                }
                Err(error) => Line {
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
    pub(super) fn look(&mut self, now: Now) {
        let holds_off = |cluster: &Client| !cluster.granter.holds_off(now).is_zero();
        if !self.free && !self.clusters.iter().any(holds_off) {
            self.free = true;
            self.lines.push(Line {
                level: Level::Info,
                text: "the hold-off is over: voting from now on".to_owned(),
            });
        }
        for cluster in &mut self.clusters {
            cluster.compare(now, &mut self.lines);
            cluster.miss(now, &mut self.lines);
        }
        self.log_rejects(now);
    }

    /// Takes the log lines that are not written yet.
    pub(super) fn lines(&mut self) -> impl Iterator<Item = Line> {
        std::mem::take(&mut self.lines).into_iter()
    }

    /// Finds the cluster whose key signed a question.
    fn open(&self, bytes: &[u8]) -> Result<(usize, usize, Question), Reject> {
        let id = cluster_of(bytes).ok_or(Reject::Malformed)?;
        let candidates = self.by_id.get(&id).ok_or(Reject::OtherCluster)?;
        let mut why = Reject::Forged;
        for cluster in candidates {
            for (n, codec) in self.clusters[*cluster].codecs.iter().enumerate() {
                match codec.question(bytes) {
                    Ok(question) => return Ok((*cluster, n, question)),
                    Err(Reject::Forged) => {}
                    Err(other) => why = other,
                }
            }
        }
        Err(why)
    }

    /// Logs the counts of ignored packets if they have grown, at most once per `AGAIN`.
    fn log_rejects(&mut self, now: Now) {
        let rejects = &mut self.rejects;
        let (before, at) = rejects.told;
        let total = rejects.total();
        if total == before || at.is_some_and(|at| now.saturating_sub(at) < AGAIN) {
            return;
        }
        rejects.told = (total, Some(now));
        let kinds = counted(&[
            (rejects.forged, "not signed with a key of their cluster"),
            (rejects.unknown, "of a cluster that is not served here"),
            (rejects.replayed, "replayed"),
            (rejects.malformed, "malformed"),
        ]);
        let from = rejects.newest.map(|from| format!("; the last came from {from}"));
        let from = from.unwrap_or_default();
        self.lines.push(Line {
            level: Level::Warn,
            text: format!("packets ignored since the start: {kinds}{from}"),
        });
    }
}

impl Client {
    fn node(&self, node: NodeId) -> String {
        match self.nodes.get(node.index()) {
            Some(name) => name.clone(),
            None => format!("node #{}", node.index() + 1),
        }
    }

    fn line(&self, level: Level, text: &str) -> Line {
        Line { level, text: format!("{}: {text}", self.name) }
    }

    /// Records a question, and logs changes of its sender.
    fn note(
        &mut self,
        now: Now,
        from: SocketAddr,
        question: &Question,
        answer: &Answer,
        hold_off: Duration,
        lines: &mut Vec<Line>,
    ) {
        if answer.word == Word::Unproven {
            return self.note_unproven(now, from, question, lines);
        }
        let n = question.node.index();
        let name = self.node(question.node);
        let known = self.askers[n].as_ref();
        let mut say = |level, text: String| lines.push(self.line(level, &text));
        match known.filter(|known| known.fresh.is_some()) {
            None => say(
                Level::Info,
                format!(
                    "{name} connected from {from}; a vote for it lasts {}",
                    Rounded(question.wait())
                ),
            ),
            Some(known) if known.boot != question.boot => {
                say(Level::Info, format!("{name} has restarted"));
            }
            Some(known) if known.silent || known.unheard => {
                say(Level::Info, format!("{name} is back, at {from}"));
            }
            Some(known) if known.from.ip() != from.ip() => {
                say(
                    Level::Warn,
                    format!("{name} changed its address from {} to {from}", known.from),
                );
            }
            Some(_) => {}
        }
        let said = known.and_then(|known| known.said);
        let said = self.refusal(now, question, answer, hold_off, said, lines);
        self.askers[n] =
            Some(KnownNode { fresh: Some(now), said, ..KnownNode::new(question, from) });
    }

    /// Every node begins with a question that is not fresh. If no fresh one follows for long, the
    /// node does not receive the answers.
    fn note_unproven(
        &mut self,
        now: Now,
        from: SocketAddr,
        question: &Question,
        lines: &mut Vec<Line>,
    ) {
        let name = self.node(question.node);
        let asker = &mut self.askers[question.node.index()];
        let asker = asker.get_or_insert(KnownNode::new(question, from));
        let run = asker.unproven.filter(|(_, newest)| now - *newest < AGAIN);
        let (first, _) = *asker.unproven.insert((run.map_or(now, |(first, _)| first), now));
        if now - first >= AGAIN && !asker.unheard {
            asker.unheard = true;
            let text = format!(
                "requests of {name} come from {from}, but it does not seem to receive the answers: \
                 is UDP from this machine to it blocked?"
            );
            lines.push(self.line(Level::Warn, &text));
        }
    }

    /// Logs that a question was refused, and why, unless the log has it already.
    fn refusal(
        &self,
        now: Now,
        question: &Question,
        answer: &Answer,
        hold_off: Duration,
        said: Option<(Word, Now)>,
        lines: &mut Vec<Line>,
    ) -> Option<(Word, Now)> {
        let name = self.node(question.node);
        let wants = !question.side.is_empty();
        let (level, text) = match answer.word {
            Word::Taken => {
                let holder = answer.holder.map_or_else(String::new, |holder| {
                    format!(
                        ": {} has the vote, for {} more",
                        self.node(holder.node),
                        Rounded(Duration::from_millis(holder.left.into()))
                    )
                });
                (Level::Warn, format!("{name} is refused{holder}"))
            }
            Word::HoldingOff(left) if wants => (
                Level::Warn,
                format!(
                    "{name} is refused for {} more: this witness has just started and may have \
                     forgotten a vote",
                    Rounded(Duration::from_millis(left.into()))
                ),
            ),
            Word::WaitTooLong => (
                Level::Alert,
                format!(
                    "{name} can never get a vote: its failover wait W of {} is longer than the hold-off of \
                     {}; restart this witness with a longer --hold-off",
                    Rounded(question.wait()),
                    Rounded(hold_off)
                ),
            ),
            // The node asks for nothing, or has its grant: no refusal goes on.
            Word::Granted | Word::Idle | Word::Unproven | Word::HoldingOff(_) => return None,
        };
        let news = said.is_none_or(|(word, at)| {
            discriminant(&word) != discriminant(&answer.word)
                || now.saturating_sub(at) >= AGAIN && answer.word != Word::WaitTooLong
        });
        if !news {
            return said;
        }
        lines.push(self.line(level, &text));
        Some((answer.word, now))
    }

    /// Logs changes in the holders of grants.
    fn compare(&mut self, now: Now, lines: &mut Vec<Line>) {
        let words = self.granter.words(now).map(|(node, side, _)| (node, side));
        let words: Vec<(NodeId, NodeSet)> = words.collect();
        if words == self.told {
            return;
        }
        for (node, _) in self.told.iter().filter(|old| !words.contains(old)) {
            let text = format!("the vote for {} has expired", self.node(*node));
            lines.push(self.line(Level::Info, &text));
        }
        for (node, side) in words.iter().filter(|new| !self.told.contains(new)) {
            let others = side.without(*node).iter().map(|n| self.node(n)).join(", ");
            let others = if others.is_empty() { others } else { format!(" with {others}") };
            let text = format!("votes for {}{others} from now on", self.node(*node));
            lines.push(self.line(Level::Alert, &text));
        }
        self.told = words;
    }

    /// Logs nodes that have fallen silent.
    fn miss(&mut self, now: Now, lines: &mut Vec<Line>) {
        for n in 0..NODES {
            let silent = self.askers[n].as_ref().is_some_and(|asker| {
                let fresh = asker.fresh.map(|at| now.saturating_sub(at));
                !asker.silent && fresh.is_some_and(|silent| silent >= SILENT)
            });
            if silent {
                let name = self.node(NodeId::from_index(n));
                let text = format!("{name} has been silent for {} s", SILENT.as_secs());
                lines.push(self.line(Level::Warn, &text));
                if let Some(asker) = &mut self.askers[n] {
                    asker.silent = true;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
