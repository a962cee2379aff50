//! Runs the command that the command line names.

use kodo_host_tools::{image, lab};

use crate::cli::{self, Cli, Command};
use crate::cluster::access::NodeAccess;
use crate::commands::*;
use crate::error::{DONE, Error};
use crate::interrupt;
use crate::local::tools::tools;

/// What a command changes. The text is printed if the command is interrupted.
enum CommandEffect {
    Nothing,
    OnThisHost(&'static str),
    OnTheCluster(&'static str),
    /// The command is a server, which normally ends by a signal.
    Serves,
}

fn effect_of(command: &Command) -> CommandEffect {
    use Command::*;
    match command {
        Lab(_) | Witness(_) | BootServer(_) => CommandEffect::Serves,
        Balancer(args) if args.action.is_none() => CommandEffect::Nothing,
        Certificate(args) if args.action.is_none() => CommandEffect::Nothing,
        Volume(args) if args.action.is_none() => CommandEffect::Nothing,
        Disk(args) if args.action.is_none() => CommandEffect::Nothing,
        Backup(args) if matches!(args.action, None | Some(backup::Action::List)) => {
            CommandEffect::Nothing
        }
        Backup(args) if matches!(args.action, Some(backup::Action::Drill(_))) => {
            CommandEffect::OnThisHost(
                "No real node was changed. .lab/drill may contain the backup's data.",
            )
        }
        Connections(args) if !args.delete => CommandEffect::Nothing,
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
        | Completions { .. } => CommandEffect::Nothing,
        Image(_)
        | Init(_)
        | Import(_)
        | Keygen(_)
        | Recover { .. }
        | Support(_)
        | Capture(_)
        | Man { .. } => {
            CommandEffect::OnThisHost("Its output files may be incomplete. No node was changed.")
        }
        Apply(_) | Rollback(_) | Disk(_) => CommandEffect::OnTheCluster("No node was changed."),
        Drain { .. } => CommandEffect::OnTheCluster(
            "The node may be on standby now. `kodo online NODE` undoes that.",
        ),
        Update(args) if !args.clear => CommandEffect::OnTheCluster(
            "The nodes may run different images, and a reboot that has begun goes on. Run the same command again to finish.",
        ),
        Rotate(_) | Resize(_) | Enrol | Connections(_) => CommandEffect::OnTheCluster(
            "If the change has begun, it is NOT finished: run the same command again.",
        ),
        Run(_) => CommandEffect::OnTheCluster("The node stops the program."),
        Volume(args) if matches!(args.action, Some(volume::Action::Transfer(_))) => {
            CommandEffect::OnTheCluster(
                "No file of the volume was changed. An export is incomplete. After 30 s, the node starts any services that it has stopped, and accepts the command again.",
            )
        }
        Backup(_) => CommandEffect::OnTheCluster(
            "No file of the volume was changed. An unfinished backup does not count.",
        ),
        Volume(args) if matches!(args.action, Some(volume::Action::Repair)) => {
            CommandEffect::OnTheCluster(
                "A repair that has begun goes on: `kodo log` shows its end.",
            )
        }
        Fence(_) => CommandEffect::OnTheCluster(
            "If a BMC has received a command, it is carried out: see `kodo fence NODE status`.",
        ),
        Drill(_) => CommandEffect::OnTheCluster(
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
        | Certificate(_) => CommandEffect::OnTheCluster(
            "Commands that the nodes have already received are carried out: see `kodo status`.",
        ),
    }
}

pub(crate) fn run(Cli { mut access, command }: Cli) -> u8 {
    let effect = effect_of(&command);
    access.is_changing = matches!(effect, CommandEffect::OnTheCluster(_));
    if let CommandEffect::OnThisHost(state) | CommandEffect::OnTheCluster(state) = effect {
        interrupt::set_message(state);
    }
    if !matches!(effect, CommandEffect::Serves) {
        interrupt::listen();
    }
    run_command(command, &access).unwrap_or_else(Error::report)
}

fn run_command(command: Command, access: &NodeAccess) -> Result<u8, Error> {
    let done = match command {
        Command::Status(args) => return status::run(&args, access),
        Command::Diff(args) => return diff::run(&args, access),
        Command::Fence(args) => return fence::run(&args),
        Command::Cable(args) => return cable::run(&args),
        Command::Run(args) => return Ok(run::run(&args, access)),
        Command::Backup(args) => return backup::run(&args, access),
        Command::Witness(args) => return Ok(witness::run(&args)),
        Command::Log(args) => log::run(&args, access),
        Command::Timeline(args) => timeline::run(&args, access),
        Command::Support(args) => support::run(&args, access),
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
        Command::Restart(args) => restart::run(&args, access.client_for_each_node()?),
        Command::Balancer(args) => balancer::run(args.action, access),
        Command::Certificate(args) => certificate::run(args, &access.client_for_any_node()?),
        Command::Volume(args) => volume::run(&args, access),
        Command::Disk(args) => disk::run(&args, access),
        Command::Drill(args) => drill::run(&args, access),
        Command::Capture(args) => capture::run(&args, access),
        Command::Connections(args) => connections::run(&args, access),
        Command::Ping(args) => net_test::ping(args, access),
        Command::Connect(args) => net_test::connect(args, access),
        Command::Lookup(args) => net_test::lookup(args, access),
        Command::Processes { json } => processes::run(json, access),
        Command::Halt(args) => halt::run(args, access),
        Command::Init(args) => init::run(&args, access.file()),
        Command::Import(args) => import::run(&args).map_err(Error::refused),
        Command::Check { file, without_secrets: false } => check::run(&file),
        Command::Check { file, without_secrets: true } => check::run_without_secrets(&file),
        Command::Schema => schema::run(),
        Command::Vm(args) => vm::run(&args, access.file()),
        Command::Explain { what } => explain::run(&what, access.file()),
        Command::Simulate(args) => simulate::run(&args, access),
        Command::Apply(args) => apply::run(&args, apply::Mode::Apply, access).map(drop),
        Command::Rollback(args) => apply::rollback::run(&args, access),
        Command::Jobs { json } => jobs::run(json, access),
        Command::Image(options) => {
            image::run(&options.args, &tools(options.no_install)).map_err(Error::refused)
        }
        Command::Lab(mut options) => {
            if options.args.token.is_none() && access.token_file.is_some() {
                options.args.token = Some(access.token()?);
            }
            lab::run(&options.args, &tools(options.no_install)).map_err(Error::refused)
        }
        Command::Update(args) => update::run(&args, access),
        Command::Resize(options) => resize::run(&options.args, access, &tools(options.no_install)),
        Command::Rotate(options) => rotate::run(&options.args, access, &tools(options.no_install)),
        Command::Enrol => enrol::run(access),
        Command::Hw => hardware::run(access),
        Command::Net { json } => net::run(json, access),
        Command::Filter { drops, json } => filter::run(drops, json, access),
        Command::BootServer(args) => boot_server::run(&args).map_err(Error::usage),
        Command::Keygen(args) => keygen::run(&args, access.file()),
        Command::Recover { image, directory } => recover::run(&image, &directory),
        Command::Completions { shell } => manual::completions(cli::command(), shell),
        Command::Man { directory } => manual::man_pages(cli::command(), &directory),
    };
    done.map(|()| DONE)
}
