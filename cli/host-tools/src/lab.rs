//! `lab`: boots a cluster in QEMU and shows a prompt, sends a command to a running lab, or runs a
//! script of faults.

use std::fs::File;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use kodo_config::cluster::{Cluster, Member, ProbeKind, RootOrigin, Service};
use kodo_image::cache::Cache;
use kodo_image::program::Programs;
use kodo_image::{EXAMPLE, certificates};
use kodo_program::OptimisationLevel;
use kodo_qemu::front::{self, FrontOptions, control};
use kodo_qemu::{Accel, BootDescription, Lab, NicModel, Options, Script, WitnessProgram};

use crate::kernel_choice::KernelChoice;
use crate::lab_token::{self, Registration};
use crate::{BuildProgress, DEFAULT_FILE, HostSettings, Requirement, Result, image, lab_servers};

/// The operator's token in the example cluster file, which is public.
const EXAMPLE_TOKEN: &str = "kodo-example-token";
/// How long a new witness grants nothing. The nodes start together with their witness, so the
/// grants that it forgot are never older than the lab's W.
const WITNESS_HOLD_OFF: &str = "10s";
/// The size of a state partition, as in a `kodo.img`.
const STATE_MB: u64 = 640;
/// The environment variable with an operator's token.
const TOKEN_VARIABLE: &str = "KODO_TOKEN";

/// Run a cluster in QEMU: no root, no bridges, virtual cables to pull
///
/// Without COMMAND, builds the image, boots all nodes and shows a prompt (`help` lists its
/// commands). With COMMAND, sends it to the lab that runs here: `lab status`. `lab run SCRIPT` runs
/// a script from a cold start, and saves its timeline and captures. It fails if one of its commands
/// fails.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Cluster file [default: cluster.toml if it exists, or else an example]
    #[arg(long, value_name = "FILE", conflicts_with = "boot")]
    cluster: Option<PathBuf>,
    /// An existing boot.json, instead of a new build
    #[arg(long, value_name = "FILE", conflicts_with = "real_times")]
    boot: Option<PathBuf>,
    /// Loopback port that leads to the first VIP; 0 for any free port
    #[arg(long, default_value_t = 8080)]
    port: u16,
    /// A free address on the nodes' first LAN that leads to the same port of 127.0.0.1, for a
    /// backup server or another program on this host
    #[arg(long, value_name = "ADDRESS:PORT")]
    relay: Option<SocketAddr>,
    /// The lab's home, for image, captures, consoles and timeline; .lab by default
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    machines: MachineOptions,
    /// Seed of the random faults on cables
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// With --boot: the operator's token; by default KODO_TOKEN, or that of the examples. Otherwise
    /// the lab creates its own
    #[arg(long)]
    pub token: Option<String>,
    /// Keep running after the end of the input, for a lab in the background
    #[arg(long)]
    stay: bool,
    /// A command for the running lab, or `run SCRIPT`
    #[arg(trailing_var_arg = true)]
    command: Vec<String>,
}

/// The options for a lab's machines.
#[derive(Clone, Debug, clap::Args)]
pub struct MachineOptions {
    /// Keep the times of the file's profile; otherwise most profiles run with those of "lab"
    #[arg(long)]
    real_times: bool,
    /// Memory of each machine in MB [default: 128, or more for a large image]
    #[arg(long, value_name = "MB")]
    memory: Option<u32>,
    /// Size of each volume in MB; its file takes only what is written [default: 512, or what a
    /// drill needs]
    #[arg(long, value_name = "MB", value_parser = clap::value_parser!(u64).range(16..1 << 24))]
    pub volume_size: Option<u64>,
    /// NIC model: virtio, e1000 or e1000e
    #[arg(long, value_name = "MODEL", default_value = "virtio")]
    nic: NicModel,
    /// QEMU's machine type
    #[arg(long, value_name = "TYPE", default_value = "q35")]
    machine: String,
    /// QEMU's accelerator: kvm or tcg; by default from KODO_ACCEL, or chosen by the processor
    #[arg(long)]
    accel: Option<Accel>,
    #[command(flatten)]
    kernel: KernelChoice,
}

/// Runs the command. A new lab runs until the user ends it.
pub fn run(args: &Args, tools: &HostSettings) -> Result {
    let home = args.dir.clone().unwrap_or_else(|| tools.lab.clone());
    match args.command.as_slice() {
        [] => {
            let (lab, _reservation) = start(args, None, tools, &home, &home.join("log"))?;
            let stay = args.stay;
            Ok(front::run(lab, &FrontOptions { home, stay })?)
        }
        [verb, script] if verb == "run" => {
            let path = Path::new(script);
            let script = Script::read(path)?;
            let name = path.file_stem().unwrap_or_default();
            let (lab, _reservation) =
                start(args, None, tools, &home, &home.join("runs").join(name))?;
            Ok(front::run_script(lab, &script, &home)?)
        }
        [verb, ..] if verb == "run" => Err("`run` needs one script: see qemu/scripts".into()),
        [verb, about @ ..] if verb == "help" => {
            print!("{}", kodo_qemu::help(about.first().map(String::as_str)));
            Ok(())
        }
        words => {
            let line = match words {
                // The whole command is one quoted argument: `lab "wait outage <= 3s"`.
                [line] => line.clone(),
                words => words.iter().map(quoted).collect::<Vec<_>>().join(" "),
            };
            if control::send(&home, &line, &mut std::io::stdout())? {
                Ok(())
            } else {
                Err(format!("`{line}` was not done").into())
            }
        }
    }
}

/// A lab without a prompt, for a drill. It ends when it is dropped.
pub struct UnattendedLab {
    lab: Lab,
    _reservation: Reservation,
}

/// What a lab holds on this host until it ends.
struct Reservation {
    _lock: File,
    _registration: Registration,
}

impl UnattendedLab {
    /// Boots a cluster. `text` takes the place of the file's content.
    pub fn boot(
        cluster: &Path,
        text: &str,
        machines: &MachineOptions,
        tools: &HostSettings,
        home: &Path,
    ) -> Result<Self> {
        let args = Args {
            cluster: Some(cluster.to_owned()),
            boot: None,
            port: 0,
            relay: None,
            dir: None,
            machines: machines.clone(),
            seed: 1,
            token: None,
            stay: false,
            command: Vec::new(),
        };
        let (lab, reservation) = start(&args, Some(text), tools, home, &home.join("log"))?;
        lab.power_on_all()?;
        Ok(UnattendedLab { lab, _reservation: reservation })
    }

    /// The addresses of the nodes' APIs.
    #[must_use]
    pub fn nodes(&self) -> Vec<String> {
        let apis = self.lab.nodes().filter_map(|node| self.lab.admin(node).ok());
        apis.map(|api| api.address().to_string()).collect()
    }

    /// The loopback port that leads to the first VIP.
    #[must_use]
    pub fn port(&self) -> Option<u16> {
        self.lab.client().port()
    }
}

/// Builds the image if necessary and sets up the lab. All machines are off. `drill` is the text of
/// the cluster file for a drill.
fn start(
    args: &Args,
    drill: Option<&str>,
    tools: &HostSettings,
    home: &Path,
    log: &Path,
) -> Result<(Lab, Reservation)> {
    let lock = lock_home(home)?;
    tools.host.require(&[Requirement::Qemu])?;
    let token = match &args.boot {
        Some(_) => token_of_image(args),
        None => lab_token::create()?,
    };
    let (boot, cluster, minimum_bytes) = match &args.boot {
        Some(boot) => (boot.clone(), None, 0),
        None => {
            let cluster = choose_cluster_file(args, home)?;
            create_example_certificate(&cluster)?;
            let source = args.machines.kernel.source(&tools.host)?;
            let original =
                drill.map(str::to_owned).or_else(|| kodo_config::text::read(&cluster).ok());
            let text = original.as_ref().and_then(|original| slowed_text(&cluster, original));
            let text = text.filter(|_| !args.machines.real_times);
            if text.is_some() {
                eprintln!(
                    "  note: this file's profile runs as \"lab\" here, with a failover after 2s; --real-times keeps it"
                );
            }
            let text = text.or(original).map(|text| with_access(&cluster, &text, &token));
            let tools = &HostSettings { programs: programs(args, tools), ..tools.clone() };
            let built = image::build(&cluster, text, &home.join("image"), tools, |request| {
                request.kernel = source;
                request.packs_quickly = true;
            })?;
            (built.boot, Some(cluster), built.lab_memory)
        }
    };
    // Add 50 % to the minimum memory, for the services.
    let default_mb =
        u32::try_from((minimum_bytes + minimum_bytes / 2) >> 20)?.max(Options::default().memory_mb);
    if let Some(memory) =
        args.machines.memory.filter(|memory| u64::from(*memory) << 20 < minimum_bytes)
    {
        eprintln!(
            "  warning: the nodes may not boot with --memory {memory}; without it, they get {default_mb} MB"
        );
    }
    let mut options = Options {
        dir: Some(log.to_owned()),
        port: args.port,
        seed: args.seed,
        memory_mb: args.machines.memory.unwrap_or(default_mb),
        state_mb: STATE_MB,
        volume_mb: args.machines.volume_size.unwrap_or(Options::default().volume_mb),
        machine: args.machines.machine.clone(),
        accel: args.machines.accel,
        nic_model: args.machines.nic,
        token: Some(token.clone()),
        // In a drill, packet captures would hold all of the backup's data twice.
        captures: drill.is_none(),
        ..Options::default()
    };
    let boot = BootDescription::read(&boot)?;
    if let Some(cluster) = &cluster {
        adapt_to_cluster(&mut options, cluster, &boot);
    }
    let lab = Lab::with(boot, options)?;
    if let Some(at) = args.relay {
        if lab.is_address_in_use(at.ip()) {
            return Err(
                format!("--relay needs a free address, and the lab uses {}", at.ip()).into()
            );
        }
        lab.add_relay("relay", at, (Ipv4Addr::LOCALHOST, at.port()).into())?;
    }
    if lab.boot().witness.is_some() {
        let missing = "the nodes ask a witness that is not there: it needs --cluster FILE to run";
        match &cluster {
            Some(cluster) => start_witness(cluster, tools, &lab)?,
            None => eprintln!("{missing}"),
        }
    }
    // The token of an existing image may be that of real nodes, so it is not stored.
    let apis = lab.boot().nodes.keys().filter_map(|node| lab.admin(node).ok());
    let addresses = apis.filter(|_| args.boot.is_none()).map(|api| api.address());
    let registration = Registration::new(&Cache::user()?, &token, addresses)?;
    Ok((lab, Reservation { _lock: lock, _registration: registration }))
}

/// Keeps other labs out of this home, also while the image is built.
fn lock_home(home: &Path) -> Result<File> {
    let created = std::fs::create_dir_all(home).and_then(|()| File::create(home.join("lock")));
    let lock = created.map_err(|error| format!("cannot use {}: {error}", home.display()))?;
    lock.try_lock().map_err(|_| {
        format!(
            "a lab is running in {} already\n  next: `kodo lab quit` ends it, --dir chooses another home",
            home.display()
        )
    })?;
    Ok(lock)
}

/// Creates the certificate of an example that was copied without `kodo init`.
fn create_example_certificate(file: &Path) -> Result {
    let cluster = parse(file, &kodo_config::text::read(file).unwrap_or_default());
    let proxies = cluster.iter().flat_map(|cluster| &cluster.proxies);
    let path = file.with_file_name(certificates::EXAMPLE);
    if proxies.flat_map(|proxy| &proxy.certificates).any(|name| name == certificates::EXAMPLE)
        && !path.exists()
    {
        let mut created = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
        created.write_all(certificates::self_signed()?.as_bytes())?;
        eprintln!("  note: wrote a self-signed certificate to {}", path.display());
    }
    Ok(())
}

/// The programs for the lab. A checkout compiles the node's program quickly, unless the nodes
/// must keep the times of real machines.
fn programs(args: &Args, tools: &HostSettings) -> Programs {
    match &tools.programs {
        Programs::Checkout(workspace, _) if !args.machines.real_times => {
            eprintln!(
                "  note: the lab runs a quick build; `image` and --real-times optimise fully"
            );
            Programs::Checkout(workspace.clone(), OptimisationLevel::Quick)
        }
        programs => programs.clone(),
    }
}

/// Runs the cluster's witness on this machine, with the cluster's own file. Its cable is
/// `lan-witness`.
fn start_witness(cluster: &Path, tools: &HostSettings, lab: &Lab) -> Result {
    let program = tools.programs.command(&mut BuildProgress::new())?;
    let file = cluster.display().to_string();
    let hold_off = ["witness", "--hold-off", WITNESS_HOLD_OFF];
    let words = [&hold_off[..], &["--cluster", &file]].concat();
    Ok(lab.start_witness(&WitnessProgram {
        program,
        arguments: words.into_iter().map(str::to_owned).collect(),
    })?)
}

/// Chooses the cluster file: `--cluster`, then `cluster.toml` in the current directory, then the
/// example.
fn choose_cluster_file(args: &Args, home: &Path) -> Result<PathBuf> {
    if let Some(cluster) = &args.cluster {
        return Ok(cluster.clone());
    } else if Path::new(DEFAULT_FILE).exists() {
        return Ok(DEFAULT_FILE.into());
    }
    // In the directory of the other files that every build writes again.
    let directory = home.join("image");
    let example = directory.join("web.toml");
    std::fs::create_dir_all(directory)?;
    std::fs::write(&example, EXAMPLE)?;
    Ok(example)
}

/// The text of the cluster file at `path` without TLS, and with the lab's token.
#[must_use]
pub fn with_access(path: &Path, text: &str, token: &str) -> String {
    let load = kodo_config::secrets::beside(path);
    kodo_config::lab::with_token(&kodo_config::lab::plain(text), token, &load)
}

/// The cluster file's text with the lab's timing, or `None` unless that lengthens the deadtime.
/// With the profile `prompt`, machines that share a few processors declare each other dead.
#[must_use]
pub fn slowed(path: &Path) -> Option<String> {
    slowed_text(path, &kodo_config::text::read(path).ok()?)
}

fn slowed_text(path: &Path, original: &str) -> Option<String> {
    let slowed = kodo_config::lab::slowed(original)?;
    let deadtime = |text| Some(parse(path, text)?.timing.deadtime);
    (deadtime(&slowed)? > deadtime(original)?).then_some(slowed)
}

fn parse(path: &Path, text: &str) -> Option<Cluster> {
    Cluster::parse(&path.display().to_string(), text, &kodo_config::secrets::beside(path)).ok()
}

/// Fits the lab's gateway, servers and client to a cluster file. The build has already refused one
/// that cannot be read.
fn adapt_to_cluster(options: &mut Options, path: &Path, boot: &BootDescription) {
    let text = kodo_config::text::read(path).unwrap_or_default();
    let Some(cluster) = parse(path, &text) else { return };
    if let Some(service) = service_behind_first_vip(&cluster).filter(|service| service.port != 80) {
        options.service_ports = vec![service.port];
        if !matches!(service.probe.kind, ProbeKind::Http { secure: false, .. }) {
            options.probe.connect_only();
        }
    }
    if cluster.services.is_empty() {
        options.service_ports.clear();
    }
    for limit in missing_features(&cluster) {
        eprintln!("  note: {limit}");
    }
    lab_servers::fit(options, &cluster, boot.vips.first().map(|vip| vip.addr));
    // Full requests at the test client's rate would overload an application, so only connect.
    if service_behind_first_vip(&cluster).is_some_and(is_application) {
        options.probe.connect_only();
    }
    options.gateway = cluster.ping;
}

/// Whether a service probably generates its pages dynamically, which makes requests expensive.
fn is_application(service: &Service) -> bool {
    service.layout().is_some()
        || service
            .kind
            .root()
            .is_some_and(|root| matches!(root.origin.get_ref(), RootOrigin::Oci(_)))
}

/// Notes on what the cluster file needs and the lab lacks, which will look like a fault.
fn missing_features(cluster: &Cluster) -> Vec<String> {
    let mut nics = cluster.nodes.iter().flat_map(|node| &node.nics);
    let general = [
        (
            !cluster.bgp.is_empty(),
            "the lab's gateway has no BGP: the nodes report their peers as down, and a routed VIP on several nodes shows as AT ONCE",
        ),
        (
            cluster.acme.is_some(),
            "the lab reaches no certificate authority: the proxy gets no certificate by ACME",
        ),
        (
            cluster.filter.is_some() && nics.any(|nic| nic.forward),
            "the lab tests forwarding with UDP port 9: a direction that the filter closes shows as nobody",
        ),
    ];
    let shared = cluster.volumes.iter().filter(|volume| volume.is_shared()).map(|volume| {
        format!("the lab has no disk with reservations: {} will not start", volume.name)
    });
    let general = general.into_iter().filter(|(applies, _)| *applies);
    general.map(|(_, text)| text.to_owned()).chain(shared).collect()
}

/// The service behind the first VIP: the one on port 80, or the last one of its group.
fn service_behind_first_vip(cluster: &Cluster) -> Option<&Service> {
    let group = cluster.groups.iter().find(|group| group.members.contains(&Member::Vip(0)))?;
    let promoted = group.promotes.iter().flat_map(|clone| &cluster.groups[*clone].members);
    let services = promoted.chain(&group.members).filter_map(|member| match member {
        Member::Service(at) => Some(&cluster.services[*at]),
        _ => None,
    });
    services
        .filter(|service| service.port != 0 && !service.private)
        .max_by_key(|service| service.port == 80)
}

/// The token for an image that the lab has not built.
fn token_of_image(args: &Args) -> String {
    let given = args.token.clone().or_else(|| std::env::var(TOKEN_VARIABLE).ok());
    given.as_deref().unwrap_or(EXAMPLE_TOKEN).trim().to_owned()
}

/// Quotes an argument from the second terminal for the syntax of the lab's commands.
fn quoted(word: &String) -> String {
    if word.contains([' ', '#']) && !word.contains('"') {
        format!("\"{word}\"")
    } else {
        word.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::{Path, lock_home, parse, slowed};

    #[test]
    fn home_has_one_lab_at_a_time() {
        let home = tempfile::tempdir().unwrap();
        let _first = lock_home(home.path()).unwrap();
        assert!(lock_home(home.path()).unwrap_err().to_string().contains("a lab is running"));
        assert!(lock_home(&home.path().join("other")).is_ok());
    }

    #[test]
    fn lab_timing_only_lengthens_the_deadtime() {
        let deadtime = |file| {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file);
            let text = slowed(&path).unwrap_or_else(|| std::fs::read_to_string(&path).unwrap());
            parse(&path, &text).unwrap().timing.deadtime.as_millis()
        };
        assert_eq!(deadtime("image/examples/web.toml"), 2_000);
        assert_eq!(deadtime("image/examples/postgresql.toml"), 2_000);
        assert_eq!(deadtime("cli/import/samples/made-heartbeat-pair/cluster.toml"), 6_000);
    }
}
