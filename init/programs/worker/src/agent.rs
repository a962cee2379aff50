//! Runs a resource agent as a service, inside the service's own root.
//!
//! An agent is a program that carries out one action and ends. Agents of the Open Cluster Framework
//! (resource agent API 1.1) know `start`, `monitor`, `stop`, `promote` and `demote`. Init scripts
//! and Heartbeat's resource scripts know `start`, [`status`] and `stop`. For the rest of the node,
//! a service is one process that lives as long as the service. [`runner`] is that process. It
//! starts the agent, and then carries out the svc helper's requests. As for every other service,
//! the supervisor decides how often to probe, what a failure means and how long an action may take.
//!
//! A failed monitor is a failed probe. After as many failures as the cluster file allows, the
//! service is killed with its whole cgroup, its memory and its mounts, and the agent starts in a
//! new root. `stop` runs only when a service is stopped in order. Pacemaker runs `stop` in both
//! cases, but after a kill there is nothing left to stop.
//!
//! The runner adopts and reaps the daemon that an agent leaves behind.

pub(crate) mod messages;
pub(crate) mod program;
pub(crate) mod runner;
pub(crate) mod score;
mod status;

use std::path::Path;

use kodo_settings::service::AGENT_RUNNER;

/// The names under which this program appears in a service's root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgentProgram {
    /// The process that runs the agent.
    Runner,
    /// The program that agents call to set their promotion score.
    Score,
}

/// Returns the agent-related program that the name `program` selects, if any.
pub(crate) fn role(program: &str) -> Option<AgentProgram> {
    use kodo_config::cluster::Agent;
    let name = |path: &str| Path::new(path).file_name().map(ToOwned::to_owned);
    let own = name(program)?;
    let is = |path: &str| name(path).as_ref() == Some(&own);
    if is(AGENT_RUNNER) {
        return Some(AgentProgram::Runner);
    }
    Agent::SCORE.iter().any(|path| is(path)).then_some(AgentProgram::Score)
}

#[cfg(test)]
mod tests;
