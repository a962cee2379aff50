//! The names of events, actions and verdicts, the same on the command line and in test cases.

use kodo_engine::config::Config;
use kodo_engine::placement::Verdict;
use kodo_engine::surface::AssignmentCause;
use kodo_engine::types::{GroupId, NodeId, ResourceId};

use super::{Action, StartReason};

/// An event in a simulated cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum Event {
    /// The node loses power, and the others know that it is gone
    Fail,
    /// The node joins or rejoins as a healthy member that clients can reach
    Join,
    /// The node shuts down gracefully: it stops all its groups first
    Leave,
    /// Like `kodo standby NODE`
    Standby,
    /// A network partition has healed, and the other side had received `kodo standby NODE`
    StandbyElsewhere,
    /// Like `kodo online NODE`; ends a quarantine too
    Online,
    /// The node is in quarantine, because it failed too often
    Quarantine,
    /// The node is unhealthy: health red
    Red,
    /// The node is under pressure: health yellow
    Yellow,
    /// The node is healthy again: health green
    Green,
    /// The group cannot be stopped on the node, and `on_stop_failure` is "block"
    Stuck,
    /// Clients have been unable to reach the node for longer than the settling time
    LoseClients,
    /// Clients have reached the node again for the settling time; failbacks to it still wait
    RegainClients,
    /// The node runs another cluster file than the rest: voluntary moves stop
    OtherFile,
    /// The node runs the same cluster file again
    SameFile,
    /// The group's failures on the node reach `migration_threshold`
    Broken,
    /// The group stops by itself and cannot be restarted: like `broken` on each node that runs it.
    /// Takes a group, or a service or VIP of one
    Stop,
    /// An instance fails once on the node and is restarted in place: it loses its role, if it had
    /// one
    Crash,
    /// The promotion score that the node's instance reports to the group; below 0, it must not be
    /// promoted
    Promotion,
    /// Like `kodo cleanup GROUP`
    Cleanup,
    /// Like `kodo move GROUP NODE`: the group prefers the node from then on
    Move,
    /// Like `kodo move --once GROUP NODE`: the group stays there until it has to move again
    MoveOnce,
    /// Maintenance: no group is started, stopped or moved until it is off
    Maintenance,
    /// Like `kodo unmanage GROUP`: the cluster only monitors the group
    Unmanage,
    /// Like `kodo manage GROUP`: the cluster manages the group again
    Manage,
    /// Time passes: damping, failback delays and the back-off before a retry expire
    Wait,
    /// All nodes switch to another cluster file
    Apply,
}

impl Event {
    /// The event's name on the command line.
    #[cfg(feature = "clap")]
    pub fn name(self) -> String {
        let word = clap::ValueEnum::to_possible_value(&self);
        word.map_or_else(String::new, |word| word.get_name().to_owned())
    }

    /// Placeholder for its value in the help text; `None` if it takes no value.
    pub fn value_name(self) -> Option<&'static str> {
        Some(match self {
            Event::Cleanup | Event::Manage | Event::Unmanage => "GROUP",
            Event::Stop => "NAME",
            Event::Stuck | Event::Broken | Event::Crash | Event::Move | Event::MoveOnce => {
                "GROUP=NODE"
            }
            Event::Promotion => "GROUP=NODE:SCORE",
            Event::Maintenance => "on|off",
            Event::Apply => "FILE",
            Event::Wait => return None,
            _ => "NODE",
        })
    }
}

/// The node with this name.
pub fn node(config: &Config, name: &str) -> Result<NodeId, String> {
    let found = config.nodes.iter().position(|node| node == name);
    let found = found.map(NodeId::from_index);
    found.ok_or_else(|| format!("there is no node `{name}` in the file"))
}

/// The group with this name.
pub fn group(config: &Config, name: &str) -> Result<GroupId, String> {
    let found = config.groups.iter().position(|group| group.name == name);
    let found = found.map(GroupId::from_index);
    found.ok_or_else(|| format!("there is no group `{name}` in the file"))
}

/// The group with this name, or else the group that has a member with this name.
pub(crate) fn group_with(config: &Config, name: &str) -> Result<GroupId, String> {
    let member = |id: &ResourceId| config.resources[id.index()].name == name;
    let mut groups = config.groups.iter();
    let holds = groups.position(|group| group.members.iter().any(member));
    let holds = holds.map(GroupId::from_index);
    let named = group(config, name).ok().or(holds);
    named.ok_or_else(|| format!("there is no group, service or VIP `{name}` in the file"))
}

/// Parses `GROUP=NODE`.
pub fn pair(config: &Config, text: &str) -> Result<(GroupId, NodeId), String> {
    let (one, other) = text.split_once('=').ok_or_else(|| format!("`{text}` is not GROUP=NODE"))?;
    Ok((group(config, one)?, node(config, other)?))
}

/// Parses `GROUP=NODE:SCORE`.
pub(crate) fn score(config: &Config, text: &str) -> Result<(GroupId, NodeId, i16), String> {
    let invalid = || format!("`{text}` is not GROUP=NODE:SCORE, a score of -32768 to 32767");
    let (place, score) = text.rsplit_once(':').ok_or_else(invalid)?;
    let (group, node) = pair(config, place)?;
    Ok((group, node, score.parse().map_err(|_| invalid())?))
}

fn cause(cause: AssignmentCause) -> &'static str {
    match cause {
        AssignmentCause::Start => "first start",
        AssignmentCause::Failover => "failover",
        AssignmentCause::Failback => "failback",
        AssignmentCause::Move => "operator command",
        AssignmentCause::Health => "unreachable for clients",
        AssignmentCause::Displaced => "displaced, or follows another group",
    }
}

/// The text for an action.
pub fn action(config: &Config, action: Action) -> String {
    let group = |id: GroupId| config.groups[id.index()].name.as_str();
    let node = |id: NodeId| config.nodes[id.index()].as_str();
    match action {
        Action::Stop(id, at) => format!("stop {} on {}", group(id), node(at)),
        Action::Start(id, at, StartReason::Placed(why)) => {
            format!("start {} on {} ({})", group(id), node(at), cause(why))
        }
        Action::Start(id, at, StartReason::After(first)) => {
            format!("start {} on {} (after {})", group(id), node(at), group(first))
        }
        Action::Start(id, at, StartReason::Changed) => {
            format!("start {} on {} (changed)", group(id), node(at))
        }
        Action::Keep(id, at) => format!("keep {} on {}", group(id), node(at)),
        Action::Quorum(false) => "quorum is lost".to_owned(),
        Action::Quorum(true) => "quorum is regained".to_owned(),
        Action::Down(id) => format!("{} is down", group(id)),
        Action::Wait(id, first) => format!("{} waits for {}", group(id), group(first)),
    }
}

/// The text for placement's verdict on a node.
pub fn judged(config: &Config, at: NodeId, verdict: Verdict) -> String {
    let mut text = format!("{}: ", config.nodes[at.index()]);
    // writing to a String cannot fail
    let _ = verdict.text(config, &mut text);
    text
}
