//! `kodo drain`: puts a node on standby and waits until it runs nothing.
//!
//! Owns the wait: polls the status and shows what still runs there. Ends early when waiting cannot
//! help. The node stays on standby in any case.

use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{ClusterRole, Group, Status};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Client;
use crate::error::Error;
use crate::output::terminal::print;

/// State of the node that is drained.
#[derive(Debug, PartialEq, Eq)]
enum DrainState {
    /// It runs nothing.
    Empty,
    /// It still runs this.
    StillRuns(String),
    /// It runs something, and waiting does not change that.
    Blocked(String),
    /// It is silent, so nobody knows what it runs.
    Silent,
}

pub(crate) fn run(node: &str, timeout: Duration, access: &NodeAccess) -> Result<(), Error> {
    super::standby::run(node.to_owned(), true, access)?;
    wait(&access.client_for_any_node()?, node, timeout)
}

/// Waits until `node` runs nothing, for at most `timeout`.
///
/// # Errors
/// When it still runs something, no node can tell, or the answer is not a status.
fn wait(client: &Client, node: &str, timeout: Duration) -> Result<(), Error> {
    let begun = Instant::now();
    let mut is_known = false;
    let state = client.poll_status(timeout, |status| {
        let state = status.as_ref().map(|status| drain_state(status, node));
        is_known = matches!(state, Some(DrainState::StillRuns(_)));
        match state {
            Some(DrainState::Empty) => Ok(Ok(status.map(|status| group_locations(&status)))),
            Some(DrainState::Blocked(why)) => Ok(Err(why)),
            Some(DrainState::StillRuns(what)) => Err(format!("{node} still holds {what}")),
            Some(DrainState::Silent) => {
                Err(format!("{node} is silent: what it still holds is not known"))
            }
            None => Err("no node answers".to_owned()),
        }
    })?;
    let with_timeout = |what| format!("{what}, after {} s", timeout.as_secs());
    let (why, error): (_, fn(String) -> Error) = match state {
        Ok(Ok(locations)) => {
            return print(&format!(
                "{node} holds nothing any more, after {} s{}\n\
                 it can be powered off; `kodo online {node}` when it is back\n",
                begun.elapsed().as_secs(),
                locations.unwrap_or_default()
            ));
        }
        Ok(Err(why)) => (why, Error::refused),
        Err(what) if is_known => (with_timeout(what), Error::refused),
        Err(what) => (with_timeout(what), Error::unknown),
    };
    Err(error(why).hint(format!(
        "kodo status, to see why; {node} stays on standby until `kodo online {node}`"
    )))
}

fn drain_state(status: &Status, name: &str) -> DrainState {
    let node = status.nodes.iter().find(|node| node.name == name);
    let held: Vec<&Group> = status.groups.iter().filter(|group| group.is_on(name)).collect();
    let names = |groups: &[&Group]| groups.iter().map(|group| &group.name).join(", ");
    if node.is_some_and(|node| node.role == ClusterRole::Dead) {
        return DrainState::Silent;
    }
    if status.maintenance && !held.is_empty() {
        return DrainState::Blocked(format!(
            "{name} keeps {}: maintenance is on, and nothing is moved",
            names(&held)
        ));
    }
    let unmanaged: Vec<&Group> = held.iter().copied().filter(|group| !group.managed).collect();
    if !unmanaged.is_empty() {
        return DrainState::Blocked(format!(
            "{name} keeps {}: not managed, and so not moved",
            names(&unmanaged)
        ));
    }
    match node {
        _ if !held.is_empty() => DrainState::StillRuns(names(&held)),
        Some(node) if node.carries || node.role == ClusterRole::Active => {
            DrainState::StillRuns("what it is stopping".to_owned())
        }
        _ => DrainState::Empty,
    }
}

/// Lists where each group runs, as in `: www on node2, db NOWHERE`.
fn group_locations(status: &Status) -> String {
    let place = |group: &Group| {
        let nodes = match (&group.holder, group.nodes.as_slice()) {
            (Some(holder), _) => format!("on {holder}"),
            (None, []) => "NOWHERE".to_owned(),
            (None, nodes) => format!("on {}", nodes.join(" and ")),
        };
        format!("{} {nodes}", group.name)
    };
    match status.groups.iter().map(place).join(", ") {
        none if none.is_empty() => none,
        places => format!(": {places}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn status(edit: impl Fn(&mut Value)) -> Status {
        let node = |name, role| {
            json!({"name": name, "role": role, "standby": false, "boot": null,
                   "silent_ms": 80, "same_file": true, "paths": []})
        };
        let mut value = json!({
            "schema": 1, "cluster": "web", "node": "node2", "uptime_ms": 5000, "role": "active",
            "health": "healthy", "concerns": [], "notes": [], "view": null, "reachable": true,
            "watchdog": null, "counters": {}, "last_event": "",
            "nodes": [node("node1", "active"), node("node2", "standby")],
            "groups": [{"name": "www", "holder": "node1", "epoch": 2, "state": "stopped",
                        "failures": 0, "members": []}],
        });
        edit(&mut value);
        serde_json::from_value(value).unwrap()
    }

    fn state(edit: impl Fn(&mut Value)) -> DrainState {
        drain_state(&status(edit), "node1")
    }

    #[test]
    fn node_is_empty_only_when_all_its_groups_have_stopped() {
        let still_runs = |what: &str| DrainState::StillRuns(what.to_owned());
        assert_eq!(state(|_| {}), still_runs("www"));
        let moved = |value: &mut Value| {
            value["groups"][0]["holder"] = json!("node2");
            value["nodes"][0]["role"] = json!("standby");
        };
        assert_eq!(state(moved), DrainState::Empty);
        // Its address has moved, but a service is still stopping.
        let stopping = |value: &mut Value| {
            moved(value);
            value["nodes"][0]["carries"] = json!(true);
        };
        assert_eq!(state(stopping), still_runs("what it is stopping"));
        let clone = |value: &mut Value| {
            moved(value);
            value["groups"][0]["holder"] = json!(null);
            value["groups"][0]["clones"] = json!(2);
            value["groups"][0]["nodes"] = json!(["node1", "node2"]);
        };
        assert_eq!(state(clone), still_runs("www"));
    }

    #[test]
    fn maintenance_and_unmanaged_groups_block_the_drain() {
        let blocked = |why: &str| DrainState::Blocked(why.to_owned());
        assert_eq!(
            state(|value| value["maintenance"] = json!(true)),
            blocked("node1 keeps www: maintenance is on, and nothing is moved")
        );
        assert_eq!(
            state(|value| value["groups"][0]["managed"] = json!(false)),
            blocked("node1 keeps www: not managed, and so not moved")
        );
    }

    #[test]
    fn dead_node_is_not_reported_as_empty() {
        let silent = |value: &mut Value| {
            value["groups"][0]["holder"] = json!("node2");
            value["nodes"][0]["role"] = json!("dead");
        };
        assert_eq!(state(silent), DrainState::Silent);
    }

    #[test]
    fn locations_list_every_group() {
        let text = group_locations(&status(|value| {
            let www = value["groups"][0].clone();
            let groups = value["groups"].as_array_mut().unwrap();
            for (name, nodes) in [("db", json!([])), ("dns", json!(["node2", "node3"]))] {
                let mut group = www.clone();
                group["name"] = json!(name);
                group["holder"] = json!(null);
                group["nodes"] = nodes;
                groups.push(group);
            }
        }));
        assert_eq!(text, ": www on node1, db NOWHERE, dns on node2 and node3");
    }
}
