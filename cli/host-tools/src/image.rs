//! `image`: builds a directory of bootable files from a cluster file, or writes a disk.

use crate::kernel_choice::KernelChoice;
use crate::target_disk::TargetDisk;
use crate::{BuildProgress, DEFAULT_FILE, Host, HostSettings, Requirement, Result};
use kodo_config::Severity;
use kodo_image::cache::Cache;
use kodo_image::disk::{DiskImageOptions, Keys, Sizes};
use kodo_image::progress::Progress;
use kodo_image::{BuildRequest, BuildResult, apt, artefact, plan, report};
use std::path::{Path, PathBuf};

/// Build the boot image of a cluster
#[derive(Debug, Default, clap::Args)]
pub struct Args {
    /// Cluster file [default: cluster.toml]
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// Build nothing; list the packages of this output directory or kodo.lock that have newer
    /// versions. Exits with 0 only if all are current
    #[arg(long, value_name = "DIR", conflicts_with_all = ["cluster", "out", "to", "lock"])]
    outdated: Option<PathBuf>,
    /// Directory for kodo.img and the other boot files [default: out beside the cluster file; with
    /// --to, none]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Write kodo.img to this disk or USB drive, after a confirmation. Partitions of volumes are
    /// kept
    #[arg(long, value_name = "DEVICE", conflicts_with = "no_disk")]
    to: Option<PathBuf>,
    /// Do not ask before writing to the disk
    #[arg(long, requires = "to")]
    yes: bool,
    /// Erase the partitions of volumes on the disk, too
    #[arg(long, requires = "to")]
    erase: bool,
    /// Shrink the partitions so that kodo.img fits a medium of this size, such as 256M or 1G
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with = "no_disk")]
    disk_size: Option<u64>,
    /// Size of each A/B slot, which limits later updates [default: 512M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with = "no_disk")]
    slot_size: Option<u64>,
    /// Size of the state partition, which limits the files of `kodo apply` [default: 640M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with = "no_disk")]
    state_size: Option<u64>,
    /// Do not build kodo.img, which boots from a disk, a USB drive or a CD (ISO)
    #[arg(long, conflicts_with = "secure_boot")]
    no_disk: bool,
    /// Also print the size of each part
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    content: ContentOptions,
}

/// The options that decide what an image contains, besides its cluster file.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ContentOptions {
    /// Sign kodo.img for Secure Boot with the key in this directory; a missing key is created
    #[arg(long, value_name = "DIR")]
    secure_boot: Option<PathBuf>,
    /// Use exactly the packages of this kodo.lock, which an earlier build wrote
    #[arg(long, value_name = "FILE")]
    lock: Option<PathBuf>,
    /// Do not test the configurations of HAProxy, nginx, Apache, Unbound, nftables and BIRD
    #[arg(long)]
    no_check: bool,
    #[command(flatten)]
    kernel: KernelChoice,
}

/// Parses `512M` or `2G`, in binary units.
fn parse_size(text: &str) -> std::result::Result<u64, String> {
    let parse = |(unit, shift): (char, u32)| {
        let number: u32 = text.strip_suffix([unit, unit.to_ascii_lowercase()])?.parse().ok()?;
        (number > 0).then_some(u64::from(number) << shift)
    };
    let size = [('M', 20), ('G', 30)].into_iter().find_map(parse);
    size.ok_or_else(|| "write a whole number and the unit M (MiB) or G (GiB), such as 512M".into())
}

/// Runs the command.
pub fn run(args: &Args, tools: &HostSettings) -> Result {
    if let Some(image) = &args.outdated {
        return crate::outdated::run(image);
    }
    let cluster = args.cluster.as_deref().unwrap_or(Path::new(DEFAULT_FILE));
    if args.out.is_none() && args.to.is_none() && !cluster.ends_with(DEFAULT_FILE) {
        return Err(format!(
            "name a directory with --out, because only {DEFAULT_FILE} has a default"
        )
        .into());
    }
    let open = |path| TargetDisk::at(path, &plan::load(cluster)?.0, args.erase);
    let target = args.to.as_deref().map(open).transpose()?;
    if let Some(target) = target.as_ref().filter(|_| !args.yes) {
        target.confirm()?;
    }
    let source = args.content.kernel.source(&tools.host)?;
    let disk = match disk_settings(args, target.as_ref(), &tools.host) {
        Err(why) if args.content.secure_boot.is_none() && target.is_none() => {
            eprintln!("  kodo.img is left out: {why}");
            None
        }
        disk => disk?,
    };
    let kept_directory =
        args.out.clone().or_else(|| target.is_none().then(|| cluster.with_file_name("out")));
    // Files that are not kept go to a temporary directory, because they contain the cluster key.
    let (scratch, cache);
    let out = match &kept_directory {
        Some(out) => out,
        None => {
            cache = Cache::user()?;
            scratch = cache.scratch()?;
            scratch.path()
        }
    };

    let lock = args.content.lock.as_deref().map(apt::Lock::read).transpose()?;
    let built = build(cluster, None, out, tools, |request| {
        request.kernel = source;
        request.disk = disk;
        request.lock = lock;
        request.checks = !args.content.no_check;
    })?;
    if args.verbose || built.report.iter().any(|line| !line.holds()) {
        print!("{}", report::table(&built.report));
    }
    for untested in &built.untested {
        println!("note: {}", untested.lines().next().unwrap_or_default().trim_end_matches(':'));
    }
    if let Some(line) = built.report.iter().find(|line| !line.holds()) {
        return Err(format!("{} is over its budget", line.what.trim()).into());
    }
    let image = out.join(artefact::name::DISK);
    if let Some(target) = target {
        target.write(&image, &mut BuildProgress::new())?;
    }
    let option = args
        .cluster
        .as_ref()
        .map(|file| format!(" --cluster {}", file.display()))
        .unwrap_or_default();
    let (file, next) = match (&args.to, &built.disk) {
        (Some(device), _) => {
            (device, format!("boot the node from this disk, and run `kodo status{option}`"))
        }
        (None, Some(_)) => (
            &image,
            format!(
                "boot each node from it as an ISO or USB drive, and run `kodo disk install`; for installed nodes: kodo update {}{option}",
                image.display()
            ),
        ),
        (None, None) => (&built.boot, "boot the kernel and initramfs that it names".to_owned()),
    };
    println!("\nWrote {}.\n{}\nNext: {next}", file.display(), requirements(&built));
    Ok(())
}

/// The memory and the disk that a node needs.
fn requirements(built: &BuildResult) -> String {
    let memory = |sizes| format!("Minimum memory: {sizes}, plus what the services use");
    let Some(disk) = &built.disk else { return memory(report::size(built.memory)) };
    let [bios, uefi, size] = [disk.memory.bios, disk.memory.uefi, disk.size].map(report::size);
    format!("{}\nMinimum disk size: {size}", memory(format!("{bios} with BIOS, {uefi} with UEFI")))
}

/// Builds a `kodo.img` for running nodes. Returns its path.
pub fn for_update(
    cluster: &Path,
    out: &Path,
    content: &ContentOptions,
    tools: &HostSettings,
) -> Result<PathBuf> {
    let source = content.kernel.source(&tools.host)?;
    let disk =
        disk_settings(&Args { content: content.clone(), ..Args::default() }, None, &tools.host)?;
    let lock = content.lock.as_deref().map(apt::Lock::read).transpose()?;
    build(cluster, None, out, tools, |request| {
        request.kernel = source;
        request.disk = disk;
        request.lock = lock;
        request.checks = !content.no_check;
    })?;
    Ok(out.join(artefact::name::DISK))
}

/// Builds an image as [`for_update`] does and discards it, to check that this host can build it.
pub fn try_build(cluster: &Path, content: &ContentOptions, tools: &HostSettings) -> Result {
    for_update(cluster, Cache::user()?.scratch()?.path(), content, tools).map(drop)
}

/// The settings for `kodo.img`. If the host cannot build it, the rest is built all the same.
fn disk_settings(
    args: &Args,
    target: Option<&TargetDisk>,
    host: &Host,
) -> Result<Option<DiskImageOptions>> {
    if args.no_disk {
        return Ok(None);
    }
    host.require(&[Requirement::Grub])?;
    if args.content.kernel.is_given() {
        apt::check_installed()?;
    }
    let sizes = Sizes {
        slot: args.slot_size,
        state: args.state_size,
        total: args.disk_size.into_iter().chain(target.map(TargetDisk::room)).min(),
    };
    let Some(directory) = &args.content.secure_boot else {
        return Ok(Some(DiskImageOptions { keys: None, sizes }));
    };
    host.require(&[Requirement::Openssl, Requirement::Sbsign])?;
    let keys = Some(Keys::of(directory)?);
    Ok(Some(DiskImageOptions { keys, sizes }))
}

/// Builds an image, with progress on standard error. Other commands use this too. A `text` takes
/// the place of the cluster file's own.
pub fn build(
    cluster: &Path,
    text: Option<String>,
    out: &Path,
    tools: &HostSettings,
    options: impl FnOnce(&mut BuildRequest),
) -> Result<BuildResult> {
    let mut steps = BuildProgress::new();
    let (plan, notes) = match text {
        Some(text) => plan::load_text(cluster, text)?,
        None => plan::load(cluster)?,
    };
    plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    plan.remarks.iter().for_each(|line| eprintln!("{line}"));
    let mut request = BuildRequest::new(tools.programs.clone(), plan, out);
    options(&mut request);
    let (warnings, notes): (Vec<_>, Vec<_>) =
        notes.iter().partition(|message| message.severity == Severity::Warning);
    for warning in warnings {
        eprintln!("{warning}");
    }
    if !notes.is_empty() {
        let count = notes.len();
        let file = cluster.display();
        let notes = if count == 1 { "note" } else { "notes" };
        steps.note(&format!("{count} {notes} on this file's policies: see `kodo check {file}`"));
    }
    Ok(kodo_image::build(&request, &Cache::user()?, &mut steps)?)
}
