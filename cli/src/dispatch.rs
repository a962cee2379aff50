//! Runs the command that the command line names.

use std::io::{self, IsTerminal as _};
use std::path::Path;

use kodo_api::{ENROL, HaltKind, Order};
use kodo_host_tools::{Host, Tools, image, lab};
use kodo_image::program::Programs;

use crate::access::Access;
use crate::cli::{Alert, Cli, Command, Explain, Switch};
use crate::client::{Client, Failure};
use crate::diagnose::{capture, connections, net_test, on_each, processes};
use crate::exit::{DONE, Error};
use crate::terminal::{agrees, print};
use crate::{
    apply, balancer, boot_server, cable, drain, drill, fence, hardware, kept, manual, net, observe,
    offline, update, volume, witness,
};

pub(crate) fn run(cli: Cli) -> u8 {
    carry_out(cli).unwrap_or_else(Error::report)
}

fn carry_out(cli: Cli) -> Result<u8, Error> {
    let access = &cli.access;
    let done = match cli.command {
        Command::Status(asked) => return observe::status::run(&asked, access),
        Command::Log(asked) => observe::log::run(&asked, access),
        Command::Timeline(asked) => observe::timeline::run(&asked, access),
        Command::Support(asked) => observe::support::run(&asked, access),
        Command::Alert { what: Alert::Test } => observe::alert::test(access),
        Command::Standby { node } => standby(&access.any()?, node),
        Command::Online { node } => {
            let said = format!("{node} is online");
            order(&access.any()?, &Order::Standby { node, on: false }, &said)
        }
        Command::Drain { node, timeout } => {
            let client = access.any()?;
            standby(&client, node.clone())?;
            drain::wait(&client, &node, timeout)
        }
        Command::Move { group, node, once } => {
            let this = if once { ", this once" } else { "" };
            let said = format!("{group} moves to {node}{this}");
            let client = access.any()?;
            balancer::await_connection_sync(&client, &group, &node)?;
            order(&client, &Order::Move { group, node, once }, &said)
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
            order(&access.any()?, &Order::Maintenance { on }, said)
        }
        Command::Manage { group } => {
            let said = format!("{group} is managed again");
            order(&access.any()?, &Order::Manage { group, on: true }, &said)
        }
        Command::Unmanage { group } => {
            let said = format!("{group} is unmanaged: it is only monitored");
            order(&access.any()?, &Order::Manage { group, on: false }, &said)
        }
        Command::TakeoverAnyway { yes } => {
            let client = access.any()?;
            if !yes {
                confirm_takeover()?;
            }
            order(
                &client,
                &Order::TakeoverAnyway,
                "the silent nodes are declared dead; `kodo status` shows whether the groups start",
            )
        }
        Command::Cleanup { group } => {
            let said = format!("the failures of {group} are cleared");
            order(&access.any()?, &Order::Cleanup { group }, &said)
        }
        Command::Reload { group } => reload(access, &group),
        Command::Run(asked) => return Ok(crate::run::run(&asked, access)),
        Command::Restart(asked) => crate::restart::run(&asked, access.each()?),
        Command::Balancer(asked) => balancer(access, asked.action),
        Command::Certificate(asked) => crate::certificate::run(asked, &access.any()?),
        Command::Volume(asked) => {
            volume::run(&asked, access.with_file(asked.cluster.as_deref()).each()?)
        }
        Command::Drill(drill::Asked { kind: Some(kind), all: None }) => {
            order(&access.one()?, &Order::Drill { kind }, "the drill begins")
        }
        Command::Drill(drill::Asked { kind: None, all: Some(drill::All::All(asked)) }) => {
            drill::run(&asked, access)
        }
        Command::Drill(_) => Err(Error::Usage("name either one drill, or `all`".to_owned())),
        Command::Capture(asked) => capture::run(&asked, access),
        Command::Connections(asked) => connections::run(&asked, access),
        Command::Ping(asked) => net_test::ping(asked, access),
        Command::Connect(asked) => net_test::connect(asked, access),
        Command::Lookup(asked) => net_test::lookup(asked, access),
        Command::Processes { json } => processes::run(json, access),
        Command::Halt(halt) => {
            let client = access.one()?;
            let kind = match halt.reboot {
                true => HaltKind::Reboot,
                false => HaltKind::PowerOff,
            };
            order(&client, &Order::Halt { kind }, "the node is shutting down gracefully")
        }
        Command::Fence(asked) => return fence::run(&asked),
        Command::Init(asked) => crate::init::run(&asked),
        Command::Import(asked) => crate::import::run(&asked).map_err(Error::Refused),
        Command::Check { file, without_secrets: false } => offline::check(&file),
        Command::Check { file, without_secrets: true } => offline::check_without_secrets(&file),
        Command::Schema => crate::schema::run(),
        Command::Vm(asked) => crate::vm::run(&asked),
        Command::Explain { what: Explain::Timing { file } } => offline::explain_timing(&file),
        Command::Explain { what: Explain::Packet(asked) } => crate::explain_packet::run(&asked),
        Command::Simulate(asked) => {
            let ask = || Ok::<_, Error>(access.with_file(Some(&asked.file)).any()?.status()?);
            let status = asked.is_of_running().then(ask).transpose()?;
            offline::simulate(&asked, status.as_ref())
        }
        Command::Diff(asked) => return crate::diff::run(&asked, access),
        Command::Apply(asked) if !asked.yes && !io::stdin().is_terminal() => Err(Error::Usage(
            "apply needs --yes when there is no terminal; `kodo diff` shows the changes without \
             applying them"
                .to_owned(),
        )),
        Command::Apply(asked) => apply::run(&asked, apply::Mode::Apply, access).map(drop),
        Command::Image(asked) => image::run(&asked.args, &tools(asked.no_install))
            .map_err(|why| Error::Refused(why.to_string())),
        Command::Lab(mut asked) => {
            if asked.args.token.is_none() && access.token_file.is_some() {
                asked.args.token = Some(access.token()?);
            }
            lab::run(&asked.args, &tools(asked.no_install))
                .map_err(|why| Error::Refused(why.to_string()))
        }
        Command::Update(asked) => update::run(&asked, access.named()?, &access.login()?),
        Command::Resize(asked) => crate::resize::run(&asked.args, access, &tools(asked.no_install)),
        Command::Rotate(asked) => crate::rotate::run(&asked.args, access, &tools(asked.no_install)),
        Command::Enrol => access.each()?.try_for_each(|(node, named)| {
            node.post::<()>(ENROL, b"")?;
            print(&format!("{named} has stored the cluster's keys\n"))
        }),
        Command::Hw if access.node.is_empty() => print(&hardware::driven()),
        Command::Hw => {
            access.each()?.try_for_each(|(node, _)| print(&hardware::found(&node.status()?)))
        }
        Command::Net { json } => on_each(access, |node, named| match json {
            true => print(&format!("{:#}\n", node.get::<serde_json::Value>(kodo_api::NET)?)),
            false => print(&net::show(named, &node.get(kodo_api::NET)?)),
        }),
        Command::Filter { drops, json } => on_each(access, |node, named| match json {
            true => print(&format!("{:#}\n", node.get::<serde_json::Value>(kodo_api::FILTER)?)),
            false => print(&crate::filter::show(named, &node.get(kodo_api::FILTER)?, drops)),
        }),
        Command::BootServer(asked) => boot_server::run(&asked).map_err(Error::Usage),
        Command::Witness(options) => return Ok(witness::run(&options)),
        Command::Cable(asked) => return cable::run(&asked),
        Command::Keygen(asked) => crate::keygen::run(&asked),
        Command::Recover { image, directory } => update::recover::run(&image, &directory),
        Command::Completions { shell } => manual::completions(shell),
        Command::Man { directory } => manual::man_pages(&directory),
    };
    done.map(|()| DONE)
}

/// The resources that `kodo` provides to build images and run labs.
fn tools(no_install: bool) -> Tools {
    const NODE: [&[u8]; 4] = [
        include_bytes!(concat!(env!("OUT_DIR"), "/init")),
        include_bytes!(concat!(env!("OUT_DIR"), "/worker")),
        include_bytes!(concat!(env!("OUT_DIR"), "/notify")),
        include_bytes!(concat!(env!("OUT_DIR"), "/acme")),
    ];
    let programs = match NODE {
        // This build belongs to a checkout: see build.rs.
        [[], ..] => {
            let own = Path::new(env!("CARGO_MANIFEST_DIR"));
            Programs::checkout(own.parent().unwrap_or(own).to_owned())
        }
        all => Programs::Carried(all),
    };
    Tools { host: Host::new(!no_install), programs, lab: ".lab".into() }
}

fn balancer(access: &Access, action: Option<balancer::Action>) -> Result<(), Error> {
    let client = access.any()?;
    let (server, on) = match action {
        Some(balancer::Action::Drain { server }) => (server, true),
        Some(balancer::Action::Enable { server }) => (server, false),
        None => {
            // Only the active node counts a proxy's connections.
            let first = client.status()?;
            let holds = |status: &kodo_api::Status| {
                let mut held = status.groups.iter().filter(|group| group.is_on(&status.node));
                held.any(|group| {
                    status.balancers.iter().any(|balancer| balancer.group == group.name)
                })
            };
            let active = access
                .each()?
                .filter(|_| !holds(&first))
                .filter_map(|(node, _)| node.status().ok())
                .find(holds);
            let status = active.unwrap_or(first);
            if status.balancers.is_empty() {
                return print(&format!(
                    "{} runs no balancer and no proxy with servers. If the cluster file has one, `kodo status` says why.\n",
                    status.node
                ));
            }
            return print(&format!("BALANCERS on {}\n{}", status.node, balancer::show(&status)));
        }
    };
    if !on {
        for server in balancer::drained_ports(&client.status()?, &server) {
            client.order(&Order::Drain { server, on })?;
        }
    }
    let said = format!("{server} is {} in all balancers", if on { "drained" } else { "enabled" });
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
    for (node, named) in access.each()? {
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
