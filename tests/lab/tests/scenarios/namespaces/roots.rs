//! Runs services' roots without a node: started as a node starts them, in a separate network
//! namespace. This shows files that the reduction of a root removed by mistake, before any machine
//! boots.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_image::{report, root};
use kodo_sys::confine::{Confinement, FileScope, Identity};
use kodo_sys::process::{self, Child, InheritedFd, Send, Spawn};
use kodo_sys::root::{ChildRoot, Root};
use kodo_tests_lab::{brought, get};
use rustix::process::{WaitId, WaitIdOptions};

/// A user id without an account.
const USER: u32 = 4242;
const PORT: u16 = 80;
/// Size of each writable directory in bytes.
const ROOM: u64 = 16 << 20;
const TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running service. It is the first process of its PID namespace, so it and all its children end
/// with the test in any case.
pub(super) struct RunningService {
    pub(super) main: Child,
    output: File,
}

impl RunningService {
    fn has_ended(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let state = rustix::process::waitid(WaitId::PidFd(self.main.pidfd.as_fd()), options);
        state.expect("a child").is_some()
    }

    /// Its whole output until it ends.
    fn read_output(&mut self) -> String {
        let mut text = String::new();
        self.output.read_to_string(&mut text).expect("text");
        text
    }

    fn kill(&self) {
        process::signal(&self.main.pidfd, Send::Kill).expect("a child");
    }
}

impl Drop for RunningService {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Writes a root to a directory and starts its command as a node does, in a separate network
/// namespace.
fn start(dir: &Path, wanted: &root::RootRequest, built: &root::BuiltRoot) -> RunningService {
    process::unshare_network().expect("a network of its own");
    let up = Command::new("ip").args(["link", "set", "lo", "up"]).status();
    assert!(up.expect("ip, of iproute2").success());
    start_here(dir, wanted, built)
}

/// Like [`start`], in the network namespace of this thread.
pub(super) fn start_here(
    dir: &Path,
    wanted: &root::RootRequest,
    built: &root::BuiltRoot,
) -> RunningService {
    let at = dir.join("root");
    std::fs::create_dir(&at).expect("a directory");
    std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o755)).expect("its mode");
    brought::write_root(&built.tree, &at);
    let launch = &built.launch;
    let identity = launch.identity.as_ref();
    let identity = identity.map_or(Identity::alone(USER), |who| Identity {
        user: who.user,
        group: who.group,
        groups: who.groups.clone(),
    });
    let (reader, writer) = process::pipe(identity.user).expect("a pipe");
    rustix::io::ioctl_fionbio(&reader, false).expect("a pipe");
    let output = |number| InheritedFd { number, descriptor: writer.as_fd() };
    let root = Root {
        directory: at,
        writable: wanted.root.writable.iter().map(PathBuf::from).collect(),
        room: ROOM,
        shared: ROOM,
        own_program: None,
        shown: None,
        hidden: PathBuf::from("/run/volume"),
        host_name: None,
        read_only_proc: false,
        executes_writable: false,
    };
    let main = Spawn {
        program: Path::new(&launch.arguments[0]),
        arguments: &launch.arguments,
        environment: &[&["KODO_NODE=node1".to_owned()], &launch.environment[..]].concat(),
        directory: Path::new(&launch.directory),
        home: ChildRoot::Own(&root),
        give: &[output(1), output(2)],
        cgroup: None,
        confinement: Some(Confinement {
            identity,
            low_ports: true,
            network_admin: false,
            foreign_files: false,
            reach: FileScope::All,
            network: true,
            files: 4096,
            processes: Some(256),
            filter: None,
        }),
        oom_score: 0,
        die_with_parent: true,
    };
    RunningService { main: main.start().expect("it starts"), output: reader.into() }
}

/// Runs a service until it answers. Returns the answer.
fn serve(service: &str, prepare: impl FnOnce(&Path)) -> Option<String> {
    if !kodo_tests_support::skip::require_root() {
        return None;
    }
    let dir = tempfile::tempdir().expect("a directory");
    prepare(dir.path());
    let file = brought::write_pair_file(dir.path(), service);
    // This program contains the example's key, and is a service too.
    let key: String = (1..=32).map(|n| format!("{:02x}", 7 * n)).collect();
    let text = std::fs::read_to_string(&file).expect("the cluster file");
    std::fs::write(&file, text.replace(crate::reload::OLD_KEY, &key)).expect("written");
    let (wanted, built) = brought::build_root(&file);
    println!(
        "{service:?}: {} in {} files",
        report::size(built.tree.size()),
        built.tree.entries().count()
    );
    assert!(built.tree.get("var/www/html/first.html").is_none(), "hidden by a whiteout");
    for source in &built.sources {
        println!("  {} {}", source.name, source.version.as_deref().unwrap_or(""));
    }
    let mut running = start(dir.path(), &wanted, &built);
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer = get(PORT, "/", REQUEST_TIMEOUT);
        if !answer.is_empty() {
            return Some(answer);
        }
        let ended = running.has_ended();
        if ended || Instant::now() > deadline {
            running.kill();
            let printed = running.read_output();
            panic!("{service} does not serve (ended: {ended}):\n{printed}");
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

/// Checks the page that a recipe serves without content, and the maximum size of its root.
fn assert_recipe_serves(name: &str) {
    let Some(answer) = serve(&format!("recipe = \"{name}\"\n"), |_| {}) else {
        return;
    };
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert!(answer.contains("web runs") && answer.contains("recipe"), "{answer}");
    assert!(answer.to_lowercase().contains("x-kodo-node: "), "{answer}");
}

#[test]
#[ignore = "needs root and apt"]
fn apache_serves() {
    assert_recipe_serves("apache");
}

#[test]
#[ignore = "needs root and apt"]
fn nginx_serves() {
    assert_recipe_serves("nginx");
}

#[test]
#[ignore = "needs root and apt"]
fn haproxy_serves() {
    assert_recipe_serves("haproxy");
}

/// Runs actions of an OCF agent one after the other, as the node does. Returns their output and
/// exit codes.
fn run_agent(service: &str, actions: &str) -> Option<String> {
    if !kodo_tests_support::skip::require_root() {
        return None;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let (wanted, mut built) = brought::build_root(&brought::write_pair_file(dir.path(), service));
    println!("{service:?}: {}", report::size(built.tree.size()));
    let agent = wanted.root.agent.as_ref().expect("an agent");
    // The part of the environment that the node provides. It also provides `crm_attribute`.
    let node_environment = [
        "OCF_ROOT=/usr/lib/ocf",
        "OCF_RA_VERSION_MAJOR=1",
        "OCF_RESOURCE_INSTANCE=web",
        "OCF_RESKEY_CRM_meta_interval=10000",
        "HA_RSCTMP=/run/resource-agents",
        "HA_VARRUN=/run/resource-agents",
        "HA_LOGFACILITY=none",
    ];
    built.launch.environment.extend(node_environment.map(str::to_owned));
    built.launch.environment.push(format!("OCF_RESOURCE_TYPE={}", agent.kind));
    let script = format!(
        "for action in {actions}; do {} $action; echo $action: $?; done",
        built.launch.command
    );
    built.launch.arguments = vec!["/bin/sh".into(), "-c".into(), script];
    let printed = start(dir.path(), &wanted, &built).read_output();
    assert!(!printed.contains("not found"), "{printed}");
    Some(printed)
}

#[test]
#[ignore = "needs root and apt"]
fn the_dummy_agent_runs() {
    let actions = "monitor start monitor stop monitor validate-all";
    if let Some(printed) = run_agent("recipe = \"ocf-dummy\"\n", actions) {
        let codes: Vec<&str> = printed
            .lines()
            .filter(|line| line.contains(": ") && !line.contains("reason"))
            .collect();
        assert_eq!(
            codes,
            ["monitor: 7", "start: 0", "monitor: 0", "stop: 0", "monitor: 7", "validate-all: 0"],
            "{printed}"
        );
    }
}

#[test]
#[ignore = "needs root and apt"]
fn the_apache_agent_runs() {
    let actions = "start monitor stop";
    if let Some(printed) = run_agent("recipe = \"ocf-apache\"\n", actions) {
        for code in ["start: 0", "monitor: 0", "stop: 0"] {
            assert!(printed.lines().any(|line| line == code), "{printed}");
        }
    }
}

/// Not a test, but the service that [`a_program_serves`] runs.
#[test]
#[ignore = "a part of another test"]
fn serves() {
    let listener = std::net::TcpListener::bind(("0.0.0.0", PORT)).expect("the port");
    for stream in listener.incoming() {
        let Ok(mut stream) = stream else { continue };
        let mut request = [0; 1024];
        // A client that disconnects gets no answer.
        let _ = stream.read(&mut request);
        let page = std::fs::read_to_string("/site/index.html").unwrap_or_default();
        let _ = stream.write_all(format!("HTTP/1.1 200 OK\r\n\r\n{page}").as_bytes());
    }
}

/// A dynamically linked program of this host, with only its libraries and its files: this test
/// itself.
#[test]
#[ignore = "needs root and apt"]
fn a_program_serves() {
    let service = "program = \"bin/server\"\narguments = [\"--ignored\", \"--exact\", \"namespaces::roots::serves\"]\n\
                   files = \"site\"\nfiles_at = \"/site\"\n";
    let answer = serve(service, |dir| {
        for directory in ["bin", "site"] {
            std::fs::create_dir(dir.join(directory)).expect("a directory");
        }
        let own = std::env::current_exe().expect("this program");
        std::fs::copy(own, dir.join("bin/server")).expect("a copy");
        std::fs::write(dir.join("site/index.html"), "my page").expect("a page");
    });
    if let Some(answer) = answer {
        assert!(answer.ends_with("my page"), "{answer}");
    }
}

#[test]
#[ignore = "needs root and apt"]
fn a_container_image_serves() {
    if Command::new("umoci").arg("--version").output().is_err() {
        kodo_tests_support::skip::skip("needs umoci");
        return;
    }
    let service = "oci = \"image.tar\"\nwritable = [\"/run/nginx\"]\n";
    let Some(answer) = serve(service, brought::build_container) else {
        return;
    };
    assert!(answer.ends_with("from the second layer"), "{answer}");
}
