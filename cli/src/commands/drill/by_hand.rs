//! The steps of `kodo drill all` in which the operator pulls a cable or the power.

use std::time::{Duration, Instant};

use kodo_api::{self as api, ClusterRole, PathState};
use kodo_config::cluster::{Cluster, NicRole, PathKind, SplitBrain, Transport};
use kodo_config::explain::Outages;

use super::bench::{DrillRun, Outcome, status};
use crate::cluster::nodes::ReachableNode;

/// What is pulled.
#[derive(Clone, Copy)]
enum PulledCable<'a> {
    Power,
    /// The cable of the path with this name.
    Lan(&'a str),
    Heartbeat(&'a str),
}

impl PulledCable<'_> {
    fn name(self) -> String {
        match self {
            PulledCable::Power => "power".to_owned(),
            PulledCable::Lan(path) | PulledCable::Heartbeat(path) => format!("{path} cable"),
        }
    }

    /// The outage that is promised when this is pulled. `None` if clients must not notice it.
    fn promised(self, outages: &Outages) -> Option<Duration> {
        match self {
            PulledCable::Power => Some(outages.node),
            PulledCable::Lan(_) => Some(outages.cable),
            PulledCable::Heartbeat(_) => None,
        }
    }

    /// Whether `node`, as another node reports it, shows that this power or cable was pulled.
    fn is_seen(self, node: &api::Node) -> bool {
        match self {
            PulledCable::Power => node.role == ClusterRole::Dead,
            PulledCable::Lan(name) | PulledCable::Heartbeat(name) => {
                node.paths.iter().any(|path| path.name == name && path.state == PathState::Down)
            }
        }
    }
}

/// One thing that the operator pulls from one node.
#[derive(Clone, Copy)]
struct Step<'a> {
    node: &'a ReachableNode,
    /// Another node, whose status shows that the operator has done so.
    observer: &'a ReachableNode,
    pulled: PulledCable<'a>,
}

/// Runs one step: asks the operator to pull the power or a cable of `node`, waits until `observer`
/// notices that and clients are served, and asks the operator to connect it again.
fn pull(drill: &mut DrillRun<'_>, Step { node, observer, pulled }: Step<'_>) -> Outcome {
    let what = format!("the {} of {}", pulled.name(), node.name);
    drill.move_groups_to(node)?;
    drill.run_step(
        (node, &format!("{} pulled", pulled.name())),
        |outages| pulled.promised(outages),
        |drill| {
            drill.say(&format!("-> Pull {what} now.\n"));
            let is_pulled = || {
                let is_seen = status(observer)?
                    .nodes
                    .iter()
                    .any(|other| other.name == node.name && pulled.is_seen(other));
                is_seen.then(Instant::now).ok_or_else(|| format!("waiting until {what} is pulled"))
            };
            let pulled_at = drill.wait(drill.args.timeout, is_pulled, |_| {
                format!("{} has not seen that {what} was pulled", observer.name)
            })?;
            drill
                .wait_for(|| drill.check_served_after(pulled_at))
                .map_err(|why| format!("{why}; connect {what} again"))?;
            drill.say(&format!("-> Connect {what} again.\n"));
            Ok(String::new())
        },
    )
}

/// Runs the steps for each node's power and cables. Without `--by-hand`, it only lists them in the
/// report as untested.
pub(super) fn run_all(drill: &mut DrillRun<'_>) -> Outcome {
    let steps = plan_steps(drill);
    if drill.args.by_hand {
        return steps.into_iter().try_for_each(|step| pull(drill, step));
    }
    report_untested(drill, &steps);
    Ok(())
}

/// The first node other than the one at `position`.
fn first_other_node(nodes: &[ReachableNode], position: usize) -> &ReachableNode {
    if position == 0 { &nodes[1] } else { &nodes[0] }
}

/// Returns the steps, node by node. Power and cables that no step can test are listed in the report
/// as untested.
fn plan_steps<'a>(drill: &mut DrillRun<'a>) -> Vec<Step<'a>> {
    let nodes = drill.nodes;
    let cluster = drill.cluster;
    let mut steps = Vec::new();
    for (position, node) in nodes.iter().enumerate() {
        match cluster.split_brain {
            SplitBrain::Fence => drill.report.untested.push(format!(
                "{}: power; without it the BMC cannot confirm, and nothing fails over",
                node.name
            )),
            _ => {
                let observer = first_other_node(nodes, position);
                steps.push(Step { node, observer, pulled: PulledCable::Power });
            }
        }
        let own = &cluster.nodes[position];
        for (port, _) in
            Cluster::ports(own, NicRole::Lan).filter(|(_, nic)| nic.heartbeat == Transport::None)
        {
            drill.report.untested.push(format!(
                "{}: {} cable, which has no heartbeats",
                node.name,
                Cluster::port_name(own, port)
            ));
        }
        for path in
            cluster.paths.iter().filter(|path| path.ends.iter().any(|end| end.node == position))
        {
            let Some(other) = path.ends.iter().find(|end| end.node != position) else { continue };
            let observer = &nodes[other.node];
            match path.kind {
                PathKind::Lan => {
                    steps.push(Step { node, observer, pulled: PulledCable::Lan(&path.name) });
                }
                // One end of a cable is enough.
                PathKind::Crossover | PathKind::Serial
                    if path.ends.len() > 2 || position < other.node =>
                {
                    steps.push(Step { node, observer, pulled: PulledCable::Heartbeat(&path.name) });
                }
                PathKind::Crossover | PathKind::Serial | PathKind::Disk => {}
            }
        }
    }
    steps
}

/// Lists the `steps` in the report as untested, with one line for each node.
fn report_untested(drill: &mut DrillRun<'_>, steps: &[Step<'_>]) {
    for node_steps in steps.chunk_by(|one, other| one.node.name == other.node.name) {
        let node = node_steps[0].node;
        let pulled =
            node_steps.iter().map(|step| step.pulled.name()).collect::<Vec<_>>().join(", ");
        let note = format!("{}: {pulled}; that needs a hand (--by-hand)", node.name);
        drill.report.untested.push(note);
    }
}
