//! Compares a cluster's actions with the output of `kodo simulate`.
//!
//! Owns this comparison. Before a fault or a command, the scenario asks the real `kodo` command for
//! the consequences in the cluster's present state. At the next fault or command, and at the end,
//! the starts and stops in the nodes' logs must be exactly these, each as often. After a scenario
//! has settled, nothing may start or stop unless it was simulated.
//!
//! Placement does not decide about votes, leases and pauses. A node that is cut off is simulated as
//! a failed node for the others, and as a node that gives up its groups for itself
//! ([`ExpectedOutcome::CutOff`]). Where docs/internals/partitions.md leaves the outcome to a race
//! (a gap, a witness that both sides reach), any of the possible outcomes is right
//! ([`Scenario::simulate_one_of`]).
//!
//! Two cases are not compared. A cold cluster has no earlier state from which to simulate. This
//! concerns every scenario until it has settled, and all of `duplicate_address`.
//! The other case is `plain.rs`, which does not use the lab.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kodo_qemu::JournalMark;
use serde_json::Value;

use crate::image;
use crate::story::{Scenario, TOKEN};

/// Timeout for the remaining log lines, once a scenario has seen the state that it waits for.
const LOG_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts and stops in any order, as `start www on node1`.
type Actions = Vec<String>;

/// One allowed outcome of a scenario's next step.
#[derive(Clone, Copy, Debug)]
pub enum ExpectedOutcome<'a> {
    /// The output of `kodo simulate` for these events, such as `--fail node1`.
    Events(&'a str),
    /// The other nodes act as if this node had failed, and it gives up its groups.
    CutOff(&'a str),
    /// An outcome that only the documents define, not placement: `stop www on node1`.
    Documented(&'a [&'a str]),
}

/// The starts and stops that are expected since a mark.
pub(crate) struct Expectation {
    since: JournalMark,
    about: String,
    outcomes: Vec<Actions>,
}

impl Scenario {
    /// Simulates events, such as `--fail node1`, and expects the cluster to act accordingly. Must
    /// be called before the events, when nothing else is under way.
    pub fn simulate(&self, events: &str) {
        self.simulate_one_of(&[ExpectedOutcome::Events(events)]);
    }

    /// Expects the outcome for a node that hears no other node but may go on running.
    pub fn simulate_cut_off(&self, node: &str) {
        self.simulate_one_of(&[ExpectedOutcome::CutOff(node)]);
    }

    /// Expects one of several outcomes.
    pub fn simulate_one_of(&self, outcomes: &[ExpectedOutcome<'_>]) {
        let since = self.check_simulation();
        let mut actions = Vec::new();
        for outcome in outcomes {
            actions.push(match outcome {
                ExpectedOutcome::Events(events) => {
                    self.run_simulator(&self.node_to_query().0, events)
                }
                ExpectedOutcome::CutOff(node) => {
                    let (asked, status) = self.node_to_query();
                    let mut actions = self.run_simulator(&asked, &format!("--fail {node}"));
                    let held = held_groups(&status, node);
                    actions.extend(held.map(|group| format!("stop {group} on {node}")));
                    sorted(actions)
                }
                ExpectedOutcome::Documented(actions) => {
                    sorted(actions.iter().map(ToString::to_string).collect())
                }
            });
        }
        let about = format!("{outcomes:?}");
        self.lab.note(format!("simulated {about}: {actions:?}"));
        *self.expectation.borrow_mut() = Some(Expectation { since, about, outcomes: actions });
    }

    /// From now on, nothing may start or stop unless it is simulated.
    pub(crate) fn expect_nothing(&self) {
        let mut expectation = self.expectation.borrow_mut();
        expectation.get_or_insert_with(|| Expectation {
            since: self.now(),
            about: "a settled cluster".to_owned(),
            outcomes: vec![Actions::new()],
        });
    }

    /// Waits until the cluster has done all that was simulated. Fails if something is missing, or
    /// if it did more. Returns the mark up to which it compared.
    pub fn check_simulation(&self) -> JournalMark {
        let Some(expectation) = self.expectation.borrow_mut().take() else {
            return self.now();
        };
        let mut last = (self.now(), Actions::new());
        let agreed = self.lab.wait_for("what was simulated", LOG_TIMEOUT, |lab| {
            let now = lab.mark();
            last = (now, self.logged_actions(expectation.since, now));
            expectation.outcomes.contains(&last.1).then_some(now)
        });
        agreed.unwrap_or_else(|_| {
            panic!(
                "kodo simulate and the cluster disagree about {}\n  simulated: {:?}\n  done:      {:?}",
                expectation.about, expectation.outcomes, last.1
            )
        })
    }

    /// The starts and stops that nodes began between two marks.
    fn logged_actions(&self, since: JournalMark, until: JournalMark) -> Actions {
        let mut actions = Actions::new();
        for node in self.nodes() {
            let lines = self.lab.console(&node, since);
            let lines = lines.iter().filter(|(at, _)| *at <= until.at);
            actions.extend(lines.filter_map(|(_, line)| parse_log_line(line, &node)));
        }
        sorted(actions)
    }

    /// The starts and stops that `kodo simulate` predicts for the running cluster, from the status
    /// of this node.
    fn run_simulator(&self, node: &str, events: &str) -> Actions {
        let output = Command::new(image::command())
            .arg("simulate")
            .arg(self.active_file_of(node))
            .args(["--running", "--node"])
            .arg(self.admin(node).address().to_string())
            .args(events.split_whitespace())
            .env("KODO_TOKEN", TOKEN)
            .output()
            .expect("the kodo command runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success(),
            "kodo simulate {events}, asking {node}: {text}{}",
            String::from_utf8_lossy(&output.stderr)
        );
        // The lines before the first empty one describe the present state.
        let lines = text.lines().skip_while(|line| !line.is_empty());
        sorted(lines.filter_map(parse_simulated_line).collect())
    }

    /// The node to query, and its status. The node must be in the newest view that any machine
    /// reports, and all members of that view must hear each other. Delays must be over: a node
    /// counts as reaching clients only after a while, and the simulator has no notion of time.
    fn node_to_query(&self) -> (String, Value) {
        let query = |node: String| {
            let machine = self.lab.machine(&node).ok()?;
            let runs = machine.pid.is_some() && !machine.paused && !machine.stalled;
            let status = runs.then(|| self.admin(&node).status())?.ok()?;
            let epoch = status["view"]["epoch"].as_u64()?;
            let members = status["view"]["members"].as_array()?;
            let mut nodes = status["nodes"].as_array()?.iter();
            let is_changing = |node: &Value| {
                let clients = &node["placement"];
                let soon = clients["reachable"] == true && clients["found"] == false;
                members.contains(&node["name"]) && (node["role"] == "dead" || soon)
            };
            (!nodes.any(is_changing)).then_some((epoch, (node, status)))
        };
        let asked = |_: &_| {
            let reported: Vec<_> = self.nodes().into_iter().rev().filter_map(query).collect();
            // Separated halves number their views independently, so the half that serves decides.
            let (_, (_, first)) = reported.first()?;
            let is_partitioned =
                reported.iter().any(|(_, (_, status))| status["view"] != first["view"]);
            let serves = |node: &str, status: &Value| {
                let mut groups = status["groups"].as_array().into_iter().flatten();
                groups.any(|group| group["holder"] == node)
            };
            reported.into_iter().max_by_key(|(epoch, (node, status))| {
                (*epoch, is_partitioned && serves(node, status))
            })
        };
        let asked = self.lab.wait_for("a member to ask", LOG_TIMEOUT, asked);
        asked.unwrap_or_else(|error| panic!("{error}")).1
    }

    /// The cluster file that a node runs: the one in its image, unless an update is active.
    fn active_file_of(&self, node: &str) -> PathBuf {
        if let Some(file) = &*self.adopted.borrow() {
            return file.clone();
        }
        let own = self.files.iter().find(|(name, _)| name == node);
        own.map_or_else(|| self.file.clone(), |(_, file)| file.clone())
    }
}

impl Drop for Scenario {
    fn drop(&mut self) {
        let open = self.expectation.borrow().is_some();
        assert!(
            !open || std::thread::panicking(),
            "the scenario ended before its actions were compared with the simulation"
        );
    }
}

fn sorted(mut actions: Actions) -> Actions {
    actions.sort();
    actions
}

/// The groups that a node holds according to a status.
fn held_groups<'a>(status: &'a Value, node: &'a str) -> impl Iterator<Item = &'a str> {
    let groups = status["groups"].as_array().into_iter().flatten();
    let holds = move |group: &&Value| {
        let holders = group["placement"]["holders"].as_array();
        holders.is_some_and(|names| names.iter().any(|name| name == node))
    };
    groups.filter(holds).filter_map(|group| group["name"].as_str())
}

/// Parses a line of `kodo simulate`; `None` if it is not a start or stop.
fn parse_simulated_line(line: &str) -> Option<String> {
    let mut words = line.strip_prefix("  ")?.split(' ');
    let action = [words.next()?, words.next()?, words.next()?, words.next()?];
    (matches!(action[0], "start" | "stop") && action[2] == "on").then(|| action.join(" "))
}

/// Parses a line of a node's console; `None` if it does not begin a start or stop of a group.
fn parse_log_line(line: &str, node: &str) -> Option<String> {
    const LOG_PHRASES: [(&str, &str); 4] = [
        (": starting (", "start"),
        (": resuming, ", "start"),
        (": taking over from ", "start"),
        (": stopping (", "stop"),
    ];
    let (words, action) = LOG_PHRASES.iter().find(|(words, _)| line.contains(words))?;
    let (before, _) = line.split_once(words)?;
    let group = before.rsplit(' ').next()?;
    Some(format!("{action} {group} on {node}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulator_output_and_log_line_give_the_same_action() {
        for (simulated_line, line, expected) in [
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
            assert_eq!(parse_simulated_line(simulated_line).as_deref(), expected);
            assert_eq!(parse_log_line(line, "node2").as_deref(), expected);
        }
    }
}
