//! Runs the command that the command line names.

use std::env;
use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use kodo_api::{ENROL, HaltKind, Health, LogLine, Order};
use kodo_host_tools::{Host, Tools, image, lab};
use kodo_image::program::Programs;

use crate::cli::{Access, Apply, Cli, Command, Explain, Switch};
use crate::client::{Authority, Client, Failure};
use crate::exit::{DONE, Error, REFUSED};
use crate::terminal::{agrees, print};
use crate::{
    apply, balancer, boot_server, cable, drain, fence, hardware, kept, net, offline, show, update,
    volume, witness,
};

/// The environment variable with the operator's token.
const TOKEN: &str = "KODO_TOKEN";
/// Pause between two requests with `log --follow`.
const FOLLOW: Duration = Duration::from_secs(1);

pub(crate) fn run(cli: Cli) -> u8 {
    carry_out(cli).unwrap_or_else(Error::report)
}

fn carry_out(cli: Cli) -> Result<u8, Error> {
    let access = &cli.access;
    let done = match cli.command {
        Command::Status { json } => return status(access, json),
        Command::Log { lines, follow } => log(access, lines, follow),
        Command::Standby { node } => standby(&connect(access)?, node),
        Command::Online { node } => {
            let said = format!("{node} is online");
            order(&connect(access)?, &Order::Standby { node, on: false }, &said)
        }
        Command::Drain { node, timeout } => {
            let client = connect(access)?;
            standby(&client, node.clone())?;
            drain::wait(&client, &node, timeout)
        }
        Command::Move { group, node, once } => {
            let this = if once { ", this once" } else { "" };
            let said = format!("{group} moves to {node}{this}");
            order(&connect(access)?, &Order::Move { group, node, once }, &said)
        }
        Command::Maintenance { node: Some(node), .. } => Err(Error::Usage(format!(
            "maintenance is for the whole cluster; to work on {node} alone: `kodo drain {node}`, \
             and `kodo online {node}` when you are done"
        ))),
        Command::Maintenance { switch, node: None } => {
            let on = switch == Switch::On;
            let said = match on {
                true => "maintenance is on: nothing is started, stopped or moved",
                false => "maintenance is off",
            };
            order(&connect(access)?, &Order::Maintenance { on }, said)
        }
        Command::Manage { group } => {
            let said = format!("{group} is managed again");
            order(&connect(access)?, &Order::Manage { group, on: true }, &said)
        }
        Command::Unmanage { group } => {
            let said = format!("{group} is unmanaged: it is only monitored");
            order(&connect(access)?, &Order::Manage { group, on: false }, &said)
        }
        Command::TakeoverAnyway { yes } => {
            let client = connect(access)?;
            if !yes {
                confirm_takeover()?;
            }
            order(&client, &Order::TakeoverAnyway, "taking over")
        }
        Command::Cleanup { group } => {
            let said = format!("the failures of {group} are cleared");
            order(&connect(access)?, &Order::Cleanup { group }, &said)
        }
        Command::Reload { group } => reload(access, &group),
        Command::Restart(asked) => crate::restart::run(&asked, each(access)?),
        Command::Balancer(asked) => balancer(access, asked.action),
        Command::Volume(asked) => volume::run(&asked, each(access)?),
        Command::Drill { kind } => {
            let client = connect_to_one(access)?;
            order(&client, &Order::Drill { kind }, "the drill begins")
        }
        Command::Halt(halt) => {
            let client = connect_to_one(access)?;
            let kind = match halt.reboot {
                true => HaltKind::Reboot,
                false => HaltKind::PowerOff,
            };
            order(&client, &Order::Halt { kind }, "the node is shutting down gracefully")
        }
        Command::Fence(asked) => return fence::run(&asked),
        Command::Init(asked) => crate::init::run(&asked),
        Command::Import(asked) => offline::import(&asked),
        Command::Check { file } => offline::check(&file),
        Command::Explain { what: Explain::Timing { file } } => offline::explain_timing(&file),
        Command::Simulate(asked) => {
            let ask = || Ok::<_, Error>(connect(access)?.status()?);
            let status = asked.is_of_running().then(ask).transpose()?;
            offline::simulate(&asked, status.as_ref())
        }
        Command::Diff { file, new } => match new {
            Some(new) => offline::diff(&file, &new),
            None => {
                let (yes, without) = (false, Vec::new());
                let asked = Apply { file, yes, without };
                apply::run(&asked, true, &authorities(access)?, &token(access)?)
            }
        },
        Command::Apply(asked) if !asked.yes && !io::stdin().is_terminal() => Err(Error::Usage(
            "apply needs --yes when there is no terminal; `kodo diff` shows the changes without \
             applying them"
                .to_owned(),
        )),
        Command::Apply(asked) => apply::run(&asked, false, &authorities(access)?, &token(access)?),
        Command::Image(asked) => image::run(&asked.args, &tools(asked.no_install))
            .map_err(|why| Error::Refused(why.to_string())),
        Command::Lab(asked) => lab::run(&asked.args, &tools(asked.no_install))
            .map_err(|why| Error::Refused(why.to_string())),
        Command::Update(asked) => update::run(&asked, named(access)?, &token(access)?),
        Command::Enrol => each(access)?.try_for_each(|(node, named)| {
            node.post::<()>(ENROL, b"")?;
            print(&format!("{named} has stored the cluster's keys\n"))
        }),
        Command::Hw if access.node.is_empty() => print(&hardware::driven()),
        Command::Hw => {
            each(access)?.try_for_each(|(node, _)| print(&hardware::found(&node.status()?)))
        }
        Command::Net { json } => each(access)?.try_for_each(|(node, named)| match json {
            true => print(&format!("{:#}\n", node.get::<serde_json::Value>(kodo_api::NET)?)),
            false => print(&net::show(&named.to_string(), &node.get(kodo_api::NET)?)),
        }),
        Command::BootServer(asked) => boot_server::run(&asked).map_err(Error::Usage),
        Command::Witness(options) => return Ok(witness::run(&options)),
        Command::Cable(asked) => return cable::run(&asked),
        Command::Keygen { token, file } => match (token, file) {
            (Some(name), file) => offline::keygen_token(&name, file.as_deref()),
            (None, Some(file)) => offline::keygen(&file),
            (None, None) => {
                Err(Error::Usage("keygen needs a file for the key, or --token NAME".to_owned()))
            }
        },
    };
    done.map(|()| DONE)
}

/// The resources that `kodo` provides to build images and run labs.
fn tools(no_install: bool) -> Tools {
    const NODE: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/node"));
    const NOTIFY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/notify"));
    let programs = match NODE {
        // This build belongs to a checkout: see build.rs.
        [] => {
            let own = Path::new(env!("CARGO_MANIFEST_DIR"));
            Programs::checkout(own.parent().unwrap_or(own).to_owned())
        }
        program => Programs::Carried(program.into(), NOTIFY.into()),
    };
    Tools { host: Host::new(!no_install), programs, lab: ".lab".into() }
}

fn status(access: &Access, json: bool) -> Result<u8, Error> {
    let mut status = connect(access)?.status()?;
    volume::add_concerns_of_active_nodes(&mut status, each(access)?);
    print(&match json {
        true => serde_json::to_string_pretty(&status).unwrap_or_default() + "\n",
        false => show::status(&status),
    })?;
    Ok(match status.health {
        Health::Healthy => DONE,
        Health::Degraded => REFUSED,
    })
}

fn log(access: &Access, lines: Option<usize>, follow: bool) -> Result<(), Error> {
    let client = connect(access)?;
    let mut from = 0;
    let all = read_log(&client, &mut from)?;
    let skipped = lines.map_or(0, |lines| all.len().saturating_sub(lines));
    print_lines(&all[skipped..])?;
    if !follow {
        return Ok(());
    }
    loop {
        sleep(FOLLOW);
        match read_log(&client, &mut from) {
            Ok(lines) => print_lines(&lines)?,
            // The node may be rebooting. Wait for it, to show its first lines after the boot.
            Err(Failure::Unreachable(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}

/// All log lines from `from` on, page by page.
fn read_log(client: &Client, from: &mut u64) -> Result<Vec<LogLine>, Failure> {
    let mut all = Vec::new();
    loop {
        let page = client.log(*from)?;
        if page.next < *from {
            // The node has rebooted, and its log begins again.
            *from = 0;
            continue;
        }
        *from = page.next;
        if page.lines.is_empty() {
            return Ok(all);
        }
        all.extend(page.lines);
    }
}

fn print_lines(lines: &[LogLine]) -> Result<(), Error> {
    let mut lines = lines.iter();
    lines.try_for_each(|line| print(&format!("{}\n", show::log_line(line))))
}

fn balancer(access: &Access, action: Option<balancer::Action>) -> Result<(), Error> {
    let client = connect(access)?;
    let (server, on) = match action {
        Some(balancer::Action::Drain { server }) => (server, true),
        Some(balancer::Action::Enable { server }) => (server, false),
        None => {
            // Only the active node counts a proxy's connections.
            let first = client.status()?;
            let holds = |status: &kodo_api::Status| {
                let mut held =
                    status.groups.iter().filter(|it| it.holder.as_ref() == Some(&status.node));
                held.any(|group| status.balancers.iter().any(|it| it.group == group.name))
            };
            if first.balancers.is_empty() {
                return print("The cluster file has no balancer and no proxy with servers.\n");
            }
            let active = each(access)?
                .filter(|_| !holds(&first))
                .filter_map(|(node, _)| node.status().ok())
                .find(holds);
            let status = active.unwrap_or(first);
            return print(&format!("BALANCERS on {}\n{}", status.node, balancer::show(&status)));
        }
    };
    let said = format!("{server} is {}", if on { "drained" } else { "enabled" });
    order(&client, &Order::Drain { server: server.clone(), on }, &said)?;
    balancer::confirm(&client, &server, on)
}

fn standby(client: &Client, node: String) -> Result<(), Error> {
    let said = format!("{node} is on standby");
    order(client, &Order::Standby { node, on: true }, &said)
}

fn order(client: &Client, order: &Order, said: &str) -> Result<(), Error> {
    let done = client.order(order)?;
    let mut text = format!("{said} ({} of {} nodes know)\n", done.nodes, done.of);
    if !done.warning.is_empty() {
        text.push_str(&format!("but not yet: {}\n", done.warning));
    }
    if !done.forgotten_by.is_empty() {
        text.push_str(&format!("forgotten by: {}\n", done.forgotten_by));
    }
    print(&text)?;
    match done.kept_on.is_empty() {
        true => Ok(()),
        false => print(&kept::line(client, &done.kept_on)),
    }
}

/// Sends the order to every node, because only those that run the group can carry it out.
fn reload(access: &Access, group: &str) -> Result<(), Error> {
    let order = Order::Reload { group: group.to_owned() };
    let (mut told, mut refused, mut silent) = (false, None, None);
    for (node, named) in each(access)? {
        match node.order(&order) {
            Ok(_) => {
                told = true;
                print(&format!("{group} reloads its files on {named}\n"))?;
            }
            Err(failure @ Failure::Refused(..)) => refused = Some(failure),
            Err(failure) => silent = Some(failure),
        }
    }
    match silent.or(refused.filter(|_| !told)) {
        Some(failure) => Err(failure.into()),
        None => Ok(()),
    }
}

fn confirm_takeover() -> Result<(), Error> {
    let why = if !io::stdin().is_terminal() {
        "takeover-anyway needs --yes when there is no terminal"
    } else if agrees(
        "If the silent node still runs, both nodes will own the address and the data.\n\
         Is its power off?",
    ) {
        return Ok(());
    } else {
        "nothing was done"
    };
    Err(Error::Usage(why.to_owned()))
}

fn connect(access: &Access) -> Result<Client, Error> {
    Ok(Client::new(named(access)?, token(access)?))
}

/// A client for each named node, with the name that the operator used.
fn each(access: &Access) -> Result<impl Iterator<Item = (Client, &String)>, Error> {
    let token = token(access)?;
    let nodes = named(access)?.into_iter().zip(&access.node);
    Ok(nodes.map(move |(node, named)| (Client::new(vec![node], token.clone()), named)))
}

/// The nodes to ask, at least one.
fn named(access: &Access) -> Result<Vec<Authority>, Error> {
    if access.node.is_empty() {
        let why = "no node was named: --node ADDR, or KODO_NODE=ADDR,ADDR in the environment";
        return Err(Error::Usage(why.to_owned()));
    }
    authorities(access)
}

fn authorities(access: &Access) -> Result<Vec<Authority>, Error> {
    let parse = |text: &String| Authority::parse(text.trim());
    let nodes = access.node.iter().map(parse).collect::<Result<_, _>>();
    nodes.map_err(Error::Usage)
}

/// For orders that affect the node that is asked. The operator must name exactly one.
fn connect_to_one(access: &Access) -> Result<Client, Error> {
    if access.node.len() > 1 {
        let why =
            "this command acts on the node that it is sent to: name exactly one with --node ADDR";
        return Err(Error::Usage(why.to_owned()));
    }
    connect(access)
}

fn token(access: &Access) -> Result<String, Error> {
    let token = match (&access.token_file, env::var(TOKEN)) {
        (Some(file), _) => {
            let text = kodo_config::text::read(file).map_err(|error| {
                let file = file.display();
                Error::Usage(format!("cannot read the token in {file}: {error}"))
            })?;
            text.lines().next().unwrap_or_default().trim().to_owned()
        }
        (None, Ok(token)) => token.trim().to_owned(),
        (None, Err(_)) => {
            let why = "no token was given: --token-file FILE, or KODO_TOKEN in the environment";
            return Err(Error::Usage(why.to_owned()));
        }
    };
    let sound = !token.is_empty() && token.chars().all(|c| c.is_ascii_graphic() || c == ' ');
    sound
        .then_some(token)
        .ok_or_else(|| Error::Usage("the token is empty or contains invalid characters".to_owned()))
}
