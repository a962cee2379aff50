//! `kodo backup drill`: boots the cluster file in a lab, imports a backup, and runs the owner's
//! check.
//!
//! Only restic on this host reads the repository, without a lock. The lab's image has no
//! `[[backup]]`, and the lab's network ends in this process.

use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use clap::Args;
use kodo_api::{CopyState, Status};
use kodo_host_tools::Requirement;
use kodo_host_tools::lab::{MachineOptions, UnattendedLab};
use kodo_settings::backup::{AUTHORITY, ListedBackup};

use super::Backup;
use super::choice::BackupChoice;
use crate::error::{DONE, Error};
use crate::local::tools::tools;

/// Time for the lab's nodes to boot and find each other.
const BOOT_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Room on the lab's volume beyond the backup's files, in MB: for what the services create first.
const HEADROOM_MB: u64 = 1024;
/// The size of the lab's volume if restic is too old to print that of the backup. It is sparse.
const FALLBACK_SIZE_MB: u64 = 64 << 10;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    choice: BackupChoice,
    /// Read the repository at this URL or directory, if this host reaches it in another way than
    /// the nodes.
    #[arg(long, value_name = "URL")]
    repository: Option<String>,
    #[command(flatten)]
    machines: MachineOptions,
    /// Do not install missing packages.
    #[arg(long)]
    no_install: bool,
    /// The command that checks the data. Without one, the drill passes if the services start.
    #[arg(last = true, value_name = "COMMAND")]
    check: Vec<String>,
}

/// How restic on this host reads a backup's repository.
#[derive(Clone, Copy)]
struct Repository<'a> {
    backup: Backup<'a>,
    /// Replaces the `repository` of the cluster file.
    url: Option<&'a str>,
    /// The drill's directory.
    home: &'a Path,
}

pub(super) fn run(args: &Arguments, backup: Backup<'_>) -> Result<u8, Error> {
    let tools = tools(args.no_install);
    tools.host.require(&[Requirement::Restic, Requirement::Qemu]).map_err(Error::refused)?;
    let home = tools.lab.join("drill");
    let _lock = lock(&home)?;
    let repository = Repository { backup, url: args.repository.as_deref(), home: &home };
    let chosen = args.choice.choose(list(repository)?)?;
    // `dump` silently leaves out a directory that it cannot read.
    let walked = restic(repository)?.args(["ls", &chosen.id]).stdout(Stdio::null()).status();
    if !walked.map_err(cannot_run("restic"))?.success() {
        return Err(unreadable_backup());
    }
    let mut machines = args.machines.clone();
    machines.volume_size.get_or_insert(volume_size(&chosen));
    let file = backup.access.file();
    let text =
        cluster_text_for_drill(&kodo_config::text::read(file).map_err(Error::invalid_file)?)?;
    let lab = UnattendedLab::boot(file, &text, &machines, &tools, &home).map_err(Error::refused)?;
    let status =
        import_backup(&lab, repository, &chosen).and_then(|()| run_check(&lab, &args.check));
    drop(lab);
    if matches!(status, Ok(DONE)) {
        eprintln!("the drill has passed");
        std::fs::remove_dir_all(&home).map_err(|error| unusable_path(&home, &error))?;
    } else {
        status.iter().for_each(|code| eprintln!("the check has exited with status {code}"));
        eprintln!("the drill has FAILED; {} has the nodes' consoles and disks", home.display());
    }
    status
}

fn unusable_path(path: &Path, error: &dyn std::fmt::Display) -> Error {
    Error::refused(format!("cannot use {}: {error}", path.display()))
}

/// Creates the drill's directory for this user alone, and keeps other drills out of it.
fn lock(home: &Path) -> Result<std::fs::File, Error> {
    use std::os::unix::fs::DirBuilderExt as _;
    let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(home);
    let directory = created.and_then(|()| std::fs::File::open(home));
    let directory = directory.map_err(|error| unusable_path(home, &error))?;
    directory.try_lock().map_err(|_| unusable_path(home, &"another drill is running"))?;
    Ok(directory)
}

/// A command of restic that writes nothing to the repository.
fn restic(Repository { backup, url, home }: Repository<'_>) -> Result<Command, Error> {
    let mut command = Command::new("restic");
    command.args(["--no-lock", "--no-cache"]).stdin(Stdio::null()).stderr(Stdio::inherit());
    // These would take precedence over the cluster file.
    for name in ["RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND"] {
        command.env_remove(name);
    }
    let variables = backup.service.kind.root().map(|root| &root.environment);
    let variable = |name: &str| Some(variables?.get(name)?.expose());
    command.envs(variables.into_iter().flatten().map(|(name, value)| (name, value.expose())));
    let url = url.or(variable("RESTIC_REPOSITORY"));
    command.envs(url.map(|url| ("RESTIC_REPOSITORY", url)));
    // Before version 0.16.1, restic takes a login only in the URL.
    let login = variable("RESTIC_REST_USERNAME").zip(variable("RESTIC_REST_PASSWORD"));
    let url_without_login = url.filter(|url| !url.contains('@'));
    if let Some(((user, password), repository)) = login.zip(url_without_login) {
        if repository.starts_with("rest:http://") {
            return Err(Error::usage("the login would cross the network in clear text")
                .hint("use `rest:https://` in --repository"));
        }
        let encoded = |text: &str| {
            text.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat()
        };
        let login = format!("rest:https://{}:{}@", encoded(user), encoded(password));
        command.env("RESTIC_REPOSITORY", repository.replacen("rest:https://", &login, 1));
    }
    if let Some(certificates) = variable(AUTHORITY) {
        let file: PathBuf = home.join("authority.pem");
        std::fs::write(&file, certificates).map_err(|error| unusable_path(&file, &error))?;
        command.arg("--cacert").arg(file);
    }
    Ok(command)
}

fn cannot_run(program: &str) -> impl Fn(std::io::Error) -> Error {
    move |error| Error::refused(format!("cannot run {program}: {error}"))
}

fn unreadable_backup() -> Error {
    Error::refused("restic on this host cannot read the backup, for the reason above")
}

fn list(repository: Repository<'_>) -> Result<Vec<ListedBackup>, Error> {
    let mut command = restic(repository)?;
    command.args(["snapshots", "--json", "--host", &repository.backup.source.host]);
    let output = command.output().map_err(cannot_run("restic"))?;
    serde_json::from_slice(&output.stdout)
        .ok()
        .filter(|_| output.status.success())
        .ok_or_else(unreadable_backup)
}

/// The size in MB of a lab volume that holds the backup. Each file takes a block, and ext4 has an
/// inode for each 16 KiB.
fn volume_size(backup: &ListedBackup) -> u64 {
    backup.summary.map_or(FALLBACK_SIZE_MB, |totals| {
        HEADROOM_MB
            + ((2 * totals.total_bytes_processed + (32 << 10) * totals.total_files_processed) >> 20)
    })
}

/// The cluster file without its backups, and with mirrors in the place of shared disks.
fn cluster_text_for_drill(text: &str) -> Result<String, Error> {
    let mut file: toml::Table = text.parse().map_err(Error::invalid_file)?;
    file.remove("backup");
    let volumes = file.get_mut("volume").and_then(toml::Value::as_array_mut);
    for volume in volumes.into_iter().flatten().filter_map(toml::Value::as_table_mut) {
        volume.remove("shared");
    }
    Ok(file.to_string())
}

/// Waits for the lab's nodes, and imports the backup. That ends when the services are ready.
fn import_backup(
    lab: &UnattendedLab,
    repository: Repository<'_>,
    chosen: &ListedBackup,
) -> Result<(), Error> {
    let backup = repository.backup;
    let volume = &backup.source.volume;
    let mut access = backup.access.with_file(backup.access.file());
    access.node = lab.nodes();
    access.token_file = None;
    let is_ready = |status: &Status| {
        status.volumes.iter().any(|own| own.name == *volume && own.copy == CopyState::InSync)
    };
    let booted = access.client_for_any_node()?.poll_status(BOOT_TIMEOUT, |status| {
        status.filter(is_ready).map(drop).ok_or_else(|| "waiting for the lab's nodes".to_owned())
    })?;
    booted.map_err(|waiting| Error::refused(format!("still {waiting}")))?;
    eprintln!(
        "importing the backup. The next messages are about the lab's volume; yours is not touched"
    );
    let mut dump = restic(repository)?;
    dump.args(["dump", &chosen.id, "/"]).stdout(Stdio::piped());
    let mut dump = dump.spawn().map_err(cannot_run("restic"))?;
    let mut import = command_in_lab(lab, std::env::current_exe().map_err(cannot_run("kodo"))?);
    import.args(["volume", volume, "import", "-", "--yes", "--cluster"]).arg(backup.access.file());
    import.stdin(dump.stdout.take().map_or_else(Stdio::null, Stdio::from));
    let imported = import.status().map_err(cannot_run("kodo"))?;
    // restic waits for as long as the pipe has a reader.
    drop(import);
    // After an error, restic ends its archive as if that were complete.
    let dumped = dump.wait().map_err(cannot_run("restic"))?;
    if !dumped.success() && dumped.signal().is_none() {
        return Err(unreadable_backup());
    }
    if !imported.success() || !dumped.success() {
        return Err(Error::refused(
            "the backup was not imported, or the services do not start on it",
        ));
    }
    Ok(())
}

/// A command in whose environment `kodo` talks to the lab's nodes.
fn command_in_lab(lab: &UnattendedLab, program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env("KODO_NODE", lab.nodes().join(",")).env_remove("KODO_TOKEN").env_remove("KODO_CA");
    command.envs(lab.port().map(|port| ("KODO_VIP", format!("127.0.0.1:{port}"))));
    command
}

/// Runs the operator's command against the lab, and returns its exit status as a shell reports it.
fn run_check(lab: &UnattendedLab, command: &[String]) -> Result<u8, Error> {
    let [program, arguments @ ..] = command else { return Ok(DONE) };
    let status =
        command_in_lab(lab, program).args(arguments).status().map_err(cannot_run(program))?;
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX))
}
