//! `kodo drain`: puts a node on standby and waits until it runs nothing.
//!
//! Owns the wait: polls the status and shows what still runs there. Ends early when waiting cannot
//! help. The node stays on standby in any case.

use std::time::{Duration, Instant};

use itertools::Itertools as _;
use kodo_api::{ClusterRole, Group, Status};

use crate::cluster::access::Access;
use crate::cluster::client::Client;
use crate::error::Error;
use crate::output::terminal::print;

/// State of the node that is drained.
#[derive(Debug, PartialEq, Eq)]
enum Seen {
    /// It runs nothing.
    Empty,
    /// It still runs this.
    Carries(String),
    /// It runs something, and waiting does not change that.
    Stays(String),
    /// It is silent, so nobody knows what it runs.
    Silent,
}

pub(crate) fn run(node: &str, timeout: Duration, access: &Access) -> Result<(), Error> {
    super::standby::run(node.to_owned(), true, access)?;
    wait(&access.any()?, node, timeout)
}

/// Waits until `node` runs nothing, for at most `timeout`.
///
/// # Errors
/// When it still runs something, no node can tell, or the answer is not a status.
fn wait(client: &Client, node: &str, timeout: Duration) -> Result<(), Error> {
    let begun = Instant::now();
    let mut is_known = false;
    let seen = client.watch(timeout, |status| {
        let seen = status.as_ref().map(|status| look(status, node));
        is_known = matches!(seen, Some(Seen::Carries(_)));
        match seen {
            Some(Seen::Empty) => Ok(Ok(status.map(|status| whereto(&status)))),
            Some(Seen::Stays(why)) => Ok(Err(why)),
            Some(Seen::Carries(what)) => Err(format!("{node} still holds {what}")),
            Some(Seen::Silent) => {
                Err(format!("{node} is silent: what it still holds is not known"))
            }
            None => Err("no node answers".to_owned()),
        }
    })?;
    let late = |what| format!("{what}, after {} s", timeout.as_secs());
    let (why, error): (_, fn(String) -> Error) = match seen {
        Ok(Ok(whereto)) => {
            return print(&format!(
                "{node} holds nothing any more, after {} s{}\n\
                 it can be powered off; `kodo online {node}` when it is back\n",
                begun.elapsed().as_secs(),
                whereto.unwrap_or_default()
            ));
        }
        Ok(Err(why)) => (why, Error::refused),
        Err(what) if is_known => (late(what), Error::refused),
        Err(what) => (late(what), Error::unknown),
    };
    Err(error(why).hint(format!(
        "kodo status, to see why; {node} stays on standby until `kodo online {node}`"
    )))
}

fn look(status: &Status, name: &str) -> Seen {
    let node = status.nodes.iter().find(|node| node.name == name);
    let held: Vec<&Group> = status.groups.iter().filter(|group| group.is_on(name)).collect();
    let names = |groups: &[&Group]| groups.iter().map(|group| &group.name).join(", ");
    if node.is_some_and(|node| node.role == ClusterRole::Dead) {
        return Seen::Silent;
    }
    if status.maintenance && !held.is_empty() {
        return Seen::Stays(format!(
            "{name} keeps {}: maintenance is on, and nothing is moved",
            names(&held)
        ));
    }
    let left: Vec<&Group> = held.iter().copied().filter(|g| !g.managed).collect();
    if !left.is_empty() {
        return Seen::Stays(format!(
            "{name} keeps {}: not managed, and so not moved",
            names(&left)
        ));
    }
    match node {
        _ if !held.is_empty() => Seen::Carries(names(&held)),
        Some(node) if node.carries || node.role == ClusterRole::Active => {
            Seen::Carries("what it is stopping".to_owned())
        }
        _ => Seen::Empty,
    }
}

/// `: www on node2, db NOWHERE`
fn whereto(status: &Status) -> String {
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

    fn seen(edit: impl Fn(&mut Value)) -> Seen {
        look(&status(edit), "node1")
    }

    #[test]
    fn a_node_is_empty_when_nothing_of_it_is_up() {
        let carries = |what: &str| Seen::Carries(what.to_owned());
        assert_eq!(seen(|_| {}), carries("www"));
        let moved = |value: &mut Value| {
            value["groups"][0]["holder"] = json!("node2");
            value["nodes"][0]["role"] = json!("standby");
        };
        assert_eq!(seen(moved), Seen::Empty);
        // Its address has moved, but a service is still stopping.
        let stopping = |value: &mut Value| {
            moved(value);
            value["nodes"][0]["carries"] = json!(true);
        };
        assert_eq!(seen(stopping), carries("what it is stopping"));
        let clone = |value: &mut Value| {
            moved(value);
            value["groups"][0]["holder"] = json!(null);
            value["groups"][0]["clones"] = json!(2);
            value["groups"][0]["nodes"] = json!(["node1", "node2"]);
        };
        assert_eq!(seen(clone), carries("www"));
    }

    #[test]
    fn what_waiting_does_not_change_is_said_at_once() {
        let stays = |why: &str| Seen::Stays(why.to_owned());
        assert_eq!(
            seen(|value| value["maintenance"] = json!(true)),
            stays("node1 keeps www: maintenance is on, and nothing is moved")
        );
        assert_eq!(
            seen(|value| value["groups"][0]["managed"] = json!(false)),
            stays("node1 keeps www: not managed, and so not moved")
        );
    }

    #[test]
    fn a_silent_node_is_not_called_empty() {
        let silent = |value: &mut Value| {
            value["groups"][0]["holder"] = json!("node2");
            value["nodes"][0]["role"] = json!("dead");
        };
        assert_eq!(seen(silent), Seen::Silent);
    }

    #[test]
    fn it_says_where_everything_is_now() {
        let text = whereto(&status(|value| {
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
