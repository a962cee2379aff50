//! `kodo fence`: powers a node off or on through its BMCs.
//!
//! Owns the question before a machine goes off, and the report. [`kodo_fence`] talks to the
//! controllers. No node takes part.

use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kodo_fence::levels::{self, DeviceResult, PowerCommand};
use kodo_fence::{Device, Error as FenceError, Permission, Power};
use serde_json::{Value, json};

use crate::error::{DONE, Error, REFUSED, UNKNOWN};
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster};
use crate::output::terminal::{ask_yes_no, print, say};

/// Arguments of `kodo fence`.
#[derive(Debug, Args)]
pub(crate) struct Fence {
    /// The node's name in the cluster file.
    node: String,
    /// What to do with its power.
    action: Action,
    /// The cluster file, which names the BMCs and their passwords.
    #[arg(long, value_name = "FILE", default_value = DEFAULT_FILE)]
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
    /// Query every BMC for the power state and the user's privilege. Changes nothing.
    Status,
    /// Power off at once, without a graceful shutdown.
    Off,
    /// Power on.
    On,
    /// Power off at once, then power on.
    Reboot,
}

impl Action {
    /// The command to the controllers, and the power that follows from it.
    fn power_command(self) -> Option<(PowerCommand, Power)> {
        match self {
            Action::Status => None,
            Action::Off => Some((PowerCommand::Off, Power::Off)),
            Action::On => Some((PowerCommand::On, Power::On)),
            Action::Reboot => Some((PowerCommand::Reboot, Power::On)),
        }
    }
}

pub(crate) fn run(args: &Fence) -> Result<u8, Error> {
    let cluster = load_cluster(&args.file).map_err(Error::invalid_file)?;
    let node = &args.node;
    let file = args.file.display();
    let Some(position) = cluster.node_by_name(node) else {
        let names: Vec<&str> = cluster.nodes.iter().map(|node| &*node.name).collect();
        let names = names.join(", ");
        return Err(Error::usage(format!("{file} has no node {node}; it has {names}")));
    };
    let devices: Vec<Device> = cluster.nodes[position].fences.iter().map(Device::from).collect();
    if devices.is_empty() {
        return Err(Error::usage(format!(
            "{file} has no BMC for {node}: add a `[[node.fence]]` below it"
        )));
    }
    let Some((order, power)) = args.action.power_command() else {
        return status(args, &devices);
    };
    eprintln!("cluster {}, from {file}", cluster.name);
    if order != PowerCommand::On && !args.yes {
        confirm(node)?;
    }
    let mut steps = Vec::new();
    let done = levels::carry_out(&devices, order, |level| {
        if !args.json {
            level.iter().for_each(|step| say(&step_line(step)));
        }
        steps.extend_from_slice(level);
    });
    if args.json {
        print_json(
            node,
            &steps.iter().map(step_json).collect::<Vec<_>>(),
            done.then_some(power),
            done,
        )?;
    } else if done {
        print(&format!("{node} is {power}\n"))?;
    } else {
        return Err(Error::refused(format!("no BMC confirms that {node} is {power}")).hint(
            format!("kodo fence {node} status --file {file}, or the machine's own power button"),
        ));
    }
    Ok(if done { DONE } else { REFUSED })
}

fn confirm(node: &str) -> Result<(), Error> {
    if !io::stdin().is_terminal() {
        let why = "without a terminal, `kodo fence` needs --yes; `status` changes nothing";
        return Err(Error::usage(why));
    }
    let question = format!(
        "{node} loses its power at once, and what it serves stops without warning.\n\
         For a graceful shutdown use `kodo halt`. Power it off?"
    );
    if ask_yes_no(&question) { Ok(()) } else { Err(Error::refused("nothing was changed")) }
}

/// Prints the power state, and whether each BMC would obey a command.
fn status(args: &Fence, devices: &[Device]) -> Result<u8, Error> {
    let node = &args.node;
    let (steps, permissions): (Vec<_>, Vec<_>) = levels::check(devices).into_iter().unzip();
    let power = levels::power(&steps);
    let code = match power {
        None => UNKNOWN,
        Some(_) if permissions.contains(&Permission::Denied) => REFUSED,
        Some(_) => DONE,
    };
    let checked = steps.iter().zip(permissions);
    if args.json {
        let with_permission = |(step, permission)| {
            let mut value = step_json(step);
            value["may_fence"] = match permission {
                Permission::Unknown => Value::Null,
                known => (known == Permission::Granted).into(),
            };
            value
        };
        print_json(node, &checked.map(with_permission).collect::<Vec<_>>(), power, code == DONE)?;
        return Ok(code);
    }
    let mut text = String::new();
    for (step, permission) in checked {
        text += &step_line(step);
        match permission {
            _ if step.result.is_err() => {}
            Permission::Granted => {}
            Permission::Denied => text += &format!("  {}\n", FenceError::Forbidden),
            Permission::Unknown => {
                text += "  the BMC does not show this user's privileges: test them once with `reboot`\n";
            }
        }
    }
    let power = power.map_or("not known to be on or off".to_owned(), |power| power.to_string());
    print(&format!("{text}{node} is {power}\n"))?;
    Ok(code)
}

/// Prints the result as JSON.
fn print_json(node: &str, steps: &[Value], power: Option<Power>, done: bool) -> Result<(), Error> {
    let power = power.map(|power| power.to_string());
    let whole = json!({ "node": node, "done": done, "power": power, "steps": steps });
    print(&format!("{whole:#}\n"))
}

fn step_line(step: &DeviceResult<'_>) -> String {
    let DeviceResult { device, result } = step;
    let outcome = match result {
        Ok(power) => power.to_string(),
        Err(error) => format!("failed: {error}"),
    };
    format!("level {}, {device}: {outcome}\n", device.level)
}

fn step_json(step: &DeviceResult<'_>) -> Value {
    let DeviceResult { device, result } = step;
    json!({
        "level": device.level,
        "device": device.to_string(),
        "power": result.as_ref().ok().map(ToString::to_string),
        "error": result.as_ref().err().map(ToString::to_string),
    })
}
