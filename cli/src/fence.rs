//! `kodo fence`: switches a node's machine through its management controllers.
//!
//! Owns the question before a machine goes off, and the report. [`kodo_fence`] talks to the
//! controllers. No node takes part.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kodo_fence::levels::{self, Order, Step};
use kodo_fence::{Device, Power};
use serde_json::{Value, json};

use crate::exit::{DONE, Error, REFUSED, UNKNOWN};
use crate::offline;
use crate::terminal::{agrees, print, say};

/// Arguments of `kodo fence`.
#[derive(Debug, Args)]
pub(crate) struct Fence {
    /// The node's name in the cluster file.
    node: String,
    /// What to do with its power.
    action: Action,
    /// The cluster file, which names the controllers and their passwords.
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Print JSON instead.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Ask every controller, and change nothing.
    Status,
    /// Off at once, without an orderly stop.
    Off,
    /// On.
    On,
    /// Off at once, and then on.
    Reboot,
}

impl Action {
    /// The order to the controllers, and the power that follows from it.
    fn order(self) -> Option<(Order, Power)> {
        match self {
            Action::Status => None,
            Action::Off => Some((Order::Off, Power::Off)),
            Action::On => Some((Order::On, Power::On)),
            Action::Reboot => Some((Order::Reboot, Power::On)),
        }
    }
}

pub(crate) fn run(asked: &Fence) -> Result<u8, Error> {
    let cluster = offline::loaded(&asked.file).map_err(Error::Drawn)?;
    let node = &asked.node;
    let file = asked.file.display();
    let Some(position) = cluster.node_by_name(node) else {
        let names: Vec<&str> = cluster.nodes.iter().map(|node| &*node.name).collect();
        let names = names.join(", ");
        return Err(Error::Usage(format!("{file} has no node {node}; it has {names}")));
    };
    let devices: Vec<Device> = cluster.nodes[position].fences.iter().map(Device::from).collect();
    if devices.is_empty() {
        return Err(Error::Usage(format!(
            "{file} has no controller of {node}: add a `[[node.fence]]` below it"
        )));
    }
    let Some((order, power)) = asked.action.order() else {
        let steps = levels::status(&devices);
        let power = levels::power(&steps);
        report(asked, &steps, power, power.is_some())?;
        return Ok(if power.is_some() { DONE } else { UNKNOWN });
    };
    if order != Order::On && !asked.yes {
        confirm(node)?;
    }
    let mut steps = Vec::new();
    let done = levels::carry_out(&devices, order, |level| {
        if !asked.json {
            level.iter().for_each(|step| say(&line(step)));
        }
        steps.extend_from_slice(level);
    });
    if asked.json {
        report(asked, &steps, done.then_some(power), done)?;
    } else if done {
        print(&format!("{node} is {power}\n"))?;
    } else {
        return Err(Error::Refused(format!(
            "no controller confirms that {node} is {power}\n  \
             try: kodo fence {node} status --file {file}, or the machine's own power button"
        )));
    }
    Ok(if done { DONE } else { REFUSED })
}

fn confirm(node: &str) -> Result<(), Error> {
    if !io::stdin().is_terminal() {
        let why = "fence wants --yes when nobody can be asked; `status` only looks";
        return Err(Error::Usage(why.to_owned()));
    }
    let question = format!(
        "{node} loses its power at once, and what it serves stops without warning.\n\
         For an orderly stop: kodo halt. Switch it off?"
    );
    match agrees(&question) {
        true => Ok(()),
        false => Err(Error::Refused("nothing was switched".to_owned())),
    }
}

/// Prints the state that all steps together show.
fn report(
    asked: &Fence,
    steps: &[Step<'_>],
    power: Option<Power>,
    done: bool,
) -> Result<(), Error> {
    let node = &asked.node;
    let power = power.map(|power| power.to_string());
    if asked.json {
        let steps: Vec<Value> = steps.iter().map(value).collect();
        let whole = json!({ "node": node, "done": done, "power": power, "steps": steps });
        return print(&format!("{whole:#}\n"));
    }
    let lines: String = steps.iter().map(line).collect();
    let power = power.as_deref().unwrap_or("not known to be on or off");
    print(&format!("{lines}{node} is {power}\n"))
}

fn line(step: &Step<'_>) -> String {
    let Step { device, result } = step;
    let said = match result {
        Ok(power) => power.to_string(),
        Err(error) => format!("failed: {error}"),
    };
    format!("level {}, {device}: {said}\n", device.level)
}

fn value(step: &Step<'_>) -> Value {
    let Step { device, result } = step;
    json!({
        "level": device.level,
        "device": device.to_string(),
        "power": result.as_ref().ok().map(ToString::to_string),
        "error": result.as_ref().err().map(ToString::to_string),
    })
}
