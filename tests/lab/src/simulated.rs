//! Compares a cluster's actions with the output of `kodo simulate`.
//!
//! Owns this comparison. Before a fault or an order, the scenario asks the real `kodo` command for
//! the consequences in the cluster's present state. At the next fault or order, and at the end, the
//! starts and stops in the nodes' logs must be exactly these, each as often. After a scenario has
//! settled, nothing may start or stop unless it was simulated.
//!
//! Placement does not decide about votes, leases and pauses. A node that is cut off is simulated as
//! a failed node for the others, and as a node that gives up its groups for itself
//! ([`Way::CutOff`]). Where docs/internals/partitions.md leaves the outcome to a race (a gap, a
//! witness that both sides reach), any of the possible outcomes is right
//! ([`Story::simulate_one_of`]).
//!
//! Two cases are not compared. A cold cluster has no earlier state from which to simulate. This
//! concerns every scenario until it has settled, and all of `duplicate_address`.
//! The other case is `plain.rs`, which does not use the lab.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kodo_qemu::Mark;
use serde_json::Value;

use crate::image;
use crate::story::{Story, TOKEN};

/// Timeout for the remaining log lines, once a scenario has seen the state that it waits for.
const TOLD: Duration = Duration::from_secs(30);

/// Starts and stops in any order, as `start www on node1`.
type Acts = Vec<String>;

/// One allowed outcome of a scenario's next step.
#[derive(Clone, Copy, Debug)]
pub enum Way<'a> {
    /// The output of `kodo simulate` for these events, such as `--fail node1`.
    Events(&'a str),
    /// The other nodes act as if this node had failed, and it gives up its groups.
    CutOff(&'a str),
    /// An outcome that only the documents define, not placement: `stop www on node1`.
    Documented(&'a [&'a str]),
}

/// The starts and stops that are expected since a mark.
pub(crate) struct Chapter {
    since: Mark,
    about: String,
    ways: Vec<Acts>,
}

impl Story {
    /// Simulates events, such as `--fail node1`, and expects the cluster to act accordingly. Must
    /// be called before the events, when nothing else is under way.
    pub fn simulate(&self, events: &str) {
        self.simulate_one_of(&[Way::Events(events)]);
    }

    /// Expects the outcome for a node that hears no other node but may go on running.
    pub fn simulate_cut_off(&self, node: &str) {
        self.simulate_one_of(&[Way::CutOff(node)]);
    }

    /// Expects one of several outcomes.
    pub fn simulate_one_of(&self, ways: &[Way<'_>]) {
        let since = self.agree();
        let mut acts = Vec::new();
        for way in ways {
            acts.push(match way {
                Way::Events(events) => self.ask_simulator(&self.asked().0, events),
                Way::CutOff(node) => {
                    let (asked, status) = self.asked();
                    let mut acts = self.ask_simulator(&asked, &format!("--fail {node}"));
                    let held = held(&status, node);
                    acts.extend(held.map(|group| format!("stop {group} on {node}")));
                    sorted(acts)
                }
                Way::Documented(acts) => sorted(acts.iter().map(ToString::to_string).collect()),
            });
        }
        let about = format!("{ways:?}");
        self.lab.note(format!("simulated {about}: {acts:?}"));
        *self.chapter.borrow_mut() = Some(Chapter { since, about, ways: acts });
    }

    /// From now on, nothing may start or stop unless it is simulated.
    pub(crate) fn expect_nothing(&self) {
        let mut chapter = self.chapter.borrow_mut();
        chapter.get_or_insert_with(|| Chapter {
            since: self.now(),
            about: "a settled cluster".to_owned(),
            ways: vec![Acts::new()],
        });
    }

    /// Waits until the cluster has done all that was simulated. Fails if something is missing, or
    /// if it did more. Returns the mark up to which it compared.
    pub fn agree(&self) -> Mark {
        let Some(chapter) = self.chapter.borrow_mut().take() else {
            return self.now();
        };
        let mut last = (self.now(), Acts::new());
        let agreed = self.lab.wait_for("what was simulated", TOLD, |lab| {
            let now = lab.mark();
            last = (now, self.done(chapter.since, now));
            chapter.ways.contains(&last.1).then_some(now)
        });
        agreed.unwrap_or_else(|_| {
            panic!(
                "kodo simulate and the cluster disagree about {}\n  simulated: {:?}\n  done:      {:?}",
                chapter.about, chapter.ways, last.1
            )
        })
    }

    /// The starts and stops that nodes began between two marks.
    fn done(&self, since: Mark, until: Mark) -> Acts {
        let mut acts = Acts::new();
        for node in self.nodes() {
            let lines = self.lab.console(&node, since);
            let lines = lines.iter().filter(|(at, _)| *at <= until.at);
            acts.extend(lines.filter_map(|(_, line)| act(line, &node)));
        }
        sorted(acts)
    }

    /// The starts and stops that `kodo simulate` predicts for the running cluster, from the status
    /// of this node.
    fn ask_simulator(&self, node: &str, events: &str) -> Acts {
        let told = Command::new(image::command())
            .arg("simulate")
            .arg(self.file_of(node))
            .args(["--running", "--node"])
            .arg(self.admin(node).address().to_string())
            .args(events.split_whitespace())
            .env("KODO_TOKEN", TOKEN)
            .output()
            .expect("the kodo command runs");
        let text = String::from_utf8_lossy(&told.stdout);
        assert!(
            told.status.success(),
            "kodo simulate {events}, asking {node}: {text}{}",
            String::from_utf8_lossy(&told.stderr)
        );
        // The lines before the first empty one describe the present state.
        let lines = text.lines().skip_while(|line| !line.is_empty());
        sorted(lines.filter_map(simulated).collect())
    }

    /// The node to ask, and its status. The node must be in the newest view that any machine
    /// reports, and all members of that view must hear each other. Delays must be over: a node
    /// counts as reaching clients only after a while, and the simulator has no notion of time.
    fn asked(&self) -> (String, Value) {
        let told = |node: String| {
            let machine = self.lab.machine(&node).ok()?;
            let runs = machine.pid.is_some() && !machine.paused && !machine.stalled;
            let status = runs.then(|| self.admin(&node).status())?.ok()?;
            let epoch = status["view"]["epoch"].as_u64()?;
            let members = status["view"]["members"].as_array()?;
            let mut nodes = status["nodes"].as_array()?.iter();
            let open = |node: &Value| {
                let clients = &node["placement"];
                let soon = clients["reachable"] == true && clients["found"] == false;
                members.contains(&node["name"]) && (node["role"] == "dead" || soon)
            };
            (!nodes.any(open)).then_some((epoch, (node, status)))
        };
        let asked = |_: &_| {
            let told: Vec<_> = self.nodes().into_iter().rev().filter_map(told).collect();
            // Separated halves number their views independently, so the half that serves decides.
            let apart = told.iter().any(|(_, (_, status))| status["view"] != told[0].1.1["view"]);
            let serves = |node: &str, status: &Value| {
                let mut groups = status["groups"].as_array().into_iter().flatten();
                groups.any(|group| group["holder"] == node)
            };
            told.into_iter()
                .max_by_key(|(epoch, (node, status))| (*epoch, apart && serves(node, status)))
        };
        let asked = self.lab.wait_for("a member to ask", TOLD, asked);
        asked.unwrap_or_else(|error| panic!("{error}")).1
    }

    /// The cluster file that a node runs: the one in its image, unless an update is active.
    fn file_of(&self, node: &str) -> PathBuf {
        if let Some(file) = &*self.adopted.borrow() {
            return file.clone();
        }
        let own = self.files.iter().find(|(name, _)| name == node);
        own.map_or_else(|| self.file.clone(), |(_, file)| file.clone())
    }
}

impl Drop for Story {
    fn drop(&mut self) {
        let open = self.chapter.borrow().is_some();
        assert!(
            !open || std::thread::panicking(),
            "the story ended before it was compared with what was simulated"
        );
    }
}

fn sorted(mut acts: Acts) -> Acts {
    acts.sort();
    acts
}

/// The groups that a node holds according to a status.
fn held<'a>(status: &'a Value, node: &'a str) -> impl Iterator<Item = &'a str> {
    let groups = status["groups"].as_array().into_iter().flatten();
    let holds = move |group: &&Value| {
        let holders = group["placement"]["holders"].as_array();
        holders.is_some_and(|names| names.iter().any(|name| name == node))
    };
    groups.filter(holds).filter_map(|group| group["name"].as_str())
}

/// Parses a line of `kodo simulate`; `None` if it is no start or stop.
fn simulated(line: &str) -> Option<String> {
    let mut words = line.strip_prefix("  ")?.split(' ');
    let act = [words.next()?, words.next()?, words.next()?, words.next()?];
    (matches!(act[0], "start" | "stop") && act[2] == "on").then(|| act.join(" "))
}

/// Parses a line of a node's console; `None` if it does not begin a start or stop of a group.
fn act(line: &str, node: &str) -> Option<String> {
    const ACTS: [(&str, &str); 4] = [
        (": starting (", "start"),
        (": resuming, ", "start"),
        (": taking over from ", "start"),
        (": stopping (", "stop"),
    ];
    let (words, act) = ACTS.iter().find(|(words, _)| line.contains(words))?;
    let (before, _) = line.split_once(words)?;
    let group = before.rsplit(' ').next()?;
    Some(format!("{act} {group} on {node}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_tell_of_one_act_in_one_way() {
        for (told, line, act_told) in [
            (
                "  start www on node2 (failover)",
                "[   10.554] alert www: taking over from node1 (epoch 3): silent 2004 ms",
                Some("start www on node2"),
            ),
            (
                "  start www on node2 (first start)",
                "info  www: starting (epoch 2, first start)",
                Some("start www on node2"),
            ),
            (
                "  stop www on node2",
                "info  www: stopping (operator command)",
                Some("stop www on node2"),
            ),
            ("  www is down", "info  www: started in 40 ms", None),
        ] {
            assert_eq!(simulated(told).as_deref(), act_told);
            assert_eq!(act(line, "node2").as_deref(), act_told);
        }
    }
}
