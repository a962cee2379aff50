//! Runs the command that the command line names.

use kodo_host_tools::{image, lab};

use crate::cli::{self, Cli, Command};
use crate::cluster::access::Access;
use crate::commands::*;
use crate::error::{DONE, Error};
use crate::interrupt;
use crate::local::tools::tools;

/// What a command changes. The text is printed if the command is interrupted.
enum Effect {
    Nothing,
    OnThisHost(&'static str),
    OnTheCluster(&'static str),
    /// The command is a server, which normally ends by a signal.
    Serves,
}

fn effect(command: &Command) -> Effect {
    use Command::*;
    match command {
        Lab(_) | Witness(_) | BootServer(_) => Effect::Serves,
        Balancer(asked) if asked.action.is_none() => Effect::Nothing,
        Certificate(asked) if asked.action.is_none() => Effect::Nothing,
        Volume(asked) if asked.action.is_none() => Effect::Nothing,
        Disk(asked) if asked.action.is_none() => Effect::Nothing,
        Backup(asked) if matches!(asked.action, None | Some(backup::Action::List)) => {
            Effect::Nothing
        }
        Backup(asked) if matches!(asked.action, Some(backup::Action::Drill(_))) => {
            Effect::OnThisHost(
                "No real node was changed. .lab/drill may contain the backup's data.",
            )
        }
        Connections(asked) if !asked.delete => Effect::Nothing,
        Status(_)
        | Log(_)
        | Timeline(_)
        | Alert { .. }
        | Check { .. }
        | Schema
        | Vm(_)
        | Explain { .. }
        | Simulate(_)
        | Diff(_)
        | Hw
        | Filter { .. }
        | Net { .. }
        | Ping(_)
        | Connect(_)
        | Lookup(_)
        | Processes { .. }
        | Jobs { .. }
        | Cable(_)
        | Completions { .. } => Effect::Nothing,
        Image(_)
        | Init(_)
        | Import(_)
        | Keygen(_)
        | Recover { .. }
        | Support(_)
        | Capture(_)
        | Man { .. } => {
            Effect::OnThisHost("Its output files may be incomplete. No node was changed.")
        }
        Apply(_) | Rollback(_) | Disk(_) => Effect::OnTheCluster("No node was changed."),
        Drain { .. } => {
            Effect::OnTheCluster("The node may be on standby now. `kodo online NODE` undoes that.")
        }
        Update(asked) if !asked.clear => Effect::OnTheCluster(
            "The nodes may run different images, and a reboot that has begun goes on. Run the same command again to finish.",
        ),
        Rotate(_) | Resize(_) | Enrol | Connections(_) => Effect::OnTheCluster(
            "If the change has begun, it is NOT finished: run the same command again.",
        ),
        Run(_) => Effect::OnTheCluster("The node stops the program."),
        Volume(asked) if matches!(asked.action, Some(volume::Action::Transfer(_))) => {
            Effect::OnTheCluster(
                "No file of the volume was changed. An export is incomplete. Stopped services restart after 30 s.",
            )
        }
        Backup(_) => Effect::OnTheCluster(
            "No file of the volume was changed. An unfinished backup does not count.",
        ),
        Volume(asked) if matches!(asked.action, Some(volume::Action::Repair)) => {
            Effect::OnTheCluster("A repair that has begun goes on: `kodo log` shows its end.")
        }
        Fence(_) => Effect::OnTheCluster(
            "If a BMC has received a command, it is carried out: see `kodo fence NODE status`.",
        ),
        Drill(_) => Effect::OnTheCluster(
            "A node may be rebooting, and groups may have moved: see `kodo status`.",
        ),
        Standby { .. }
        | Online { .. }
        | Move { .. }
        | Maintenance { .. }
        | Manage { .. }
        | Unmanage { .. }
        | TakeoverAnyway { .. }
        | Cleanup { .. }
        | Reload { .. }
        | Restart(_)
        | Volume(_)
        | Update(_)
        | Halt(_)
        | Balancer(_)
        | Certificate(_) => Effect::OnTheCluster(
            "Commands that the nodes have already received are carried out: see `kodo status`.",
        ),
    }
}

pub(crate) fn run(Cli { mut access, command }: Cli) -> u8 {
    let effect = effect(&command);
    access.is_changing = matches!(effect, Effect::OnTheCluster(_));
    if let Effect::OnThisHost(state) | Effect::OnTheCluster(state) = effect {
        interrupt::leaves(state);
    }
    if !matches!(effect, Effect::Serves) {
        interrupt::listen();
    }
    carry_out(command, &access).unwrap_or_else(Error::report)
}

fn carry_out(command: Command, access: &Access) -> Result<u8, Error> {
    let done = match command {
        Command::Status(asked) => return status::run(&asked, access),
        Command::Diff(asked) => return diff::run(&asked, access),
        Command::Fence(asked) => return fence::run(&asked),
        Command::Cable(asked) => return cable::run(&asked),
        Command::Run(asked) => return Ok(run::run(&asked, access)),
        Command::Backup(asked) => return backup::run(&asked, access),
        Command::Witness(asked) => return Ok(witness::run(&asked)),
        Command::Log(asked) => log::run(&asked, access),
        Command::Timeline(asked) => timeline::run(&asked, access),
        Command::Support(asked) => support::run(&asked, access),
        Command::Alert { what: alert::Alert::Test } => alert::test(access),
        Command::Standby { node } => standby::run(node, true, access),
        Command::Online { node } => standby::run(node, false, access),
        Command::Drain { node, timeout } => drain::run(&node, timeout, access),
        Command::Move { group, node, once } => move_group::run(group, node, once, access),
        Command::Maintenance { switch, node } => maintenance::run(switch, node.as_deref(), access),
        Command::Manage { group } => manage::run(group, true, access),
        Command::Unmanage { group } => manage::run(group, false, access),
        Command::TakeoverAnyway { yes } => takeover_anyway::run(yes, access),
        Command::Cleanup { group } => cleanup::run(group, access),
        Command::Reload { group } => reload::run(&group, access),
        Command::Restart(asked) => restart::run(&asked, access.each()?),
        Command::Balancer(asked) => balancer::run(asked.action, access),
        Command::Certificate(asked) => certificate::run(asked, &access.any()?),
        Command::Volume(asked) => volume::run(&asked, access),
        Command::Disk(asked) => disk::run(&asked, access),
        Command::Drill(asked) => drill::run(&asked, access),
        Command::Capture(asked) => capture::run(&asked, access),
        Command::Connections(asked) => connections::run(&asked, access),
        Command::Ping(asked) => net_test::ping(asked, access),
        Command::Connect(asked) => net_test::connect(asked, access),
        Command::Lookup(asked) => net_test::lookup(asked, access),
        Command::Processes { json } => processes::run(json, access),
        Command::Halt(asked) => halt::run(asked, access),
        Command::Init(asked) => init::run(&asked, access.file()),
        Command::Import(asked) => import::run(&asked).map_err(Error::refused),
        Command::Check { file, without_secrets: false } => check::run(&file),
        Command::Check { file, without_secrets: true } => check::run_without_secrets(&file),
        Command::Schema => schema::run(),
        Command::Vm(asked) => vm::run(&asked, access.file()),
        Command::Explain { what } => explain::run(&what, access.file()),
        Command::Simulate(asked) => simulate::run(&asked, access),
        Command::Apply(asked) => apply::run(&asked, apply::Mode::Apply, access).map(drop),
        Command::Rollback(asked) => apply::rollback::run(&asked, access),
        Command::Jobs { json } => jobs::run(json, access),
        Command::Image(asked) => {
            image::run(&asked.args, &tools(asked.no_install)).map_err(Error::refused)
        }
        Command::Lab(mut asked) => {
            if asked.args.token.is_none() && access.token_file.is_some() {
                asked.args.token = Some(access.token()?);
            }
            lab::run(&asked.args, &tools(asked.no_install)).map_err(Error::refused)
        }
        Command::Update(asked) => update::run(&asked, access),
        Command::Resize(asked) => resize::run(&asked.args, access, &tools(asked.no_install)),
        Command::Rotate(asked) => rotate::run(&asked.args, access, &tools(asked.no_install)),
        Command::Enrol => enrol::run(access),
        Command::Hw => hardware::run(access),
        Command::Net { json } => net::run(json, access),
        Command::Filter { drops, json } => filter::run(drops, json, access),
        Command::BootServer(asked) => boot_server::run(&asked).map_err(Error::usage),
        Command::Keygen(asked) => keygen::run(&asked, access.file()),
        Command::Recover { image, directory } => recover::run(&image, &directory),
        Command::Completions { shell } => manual::completions(cli::command(), shell),
        Command::Man { directory } => manual::man_pages(cli::command(), &directory),
    };
    done.map(|()| DONE)
}
