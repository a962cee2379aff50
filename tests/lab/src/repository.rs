//! Debian's restic-rest-server on a host of the LAN, with TLS and a login, and Debian's restic
//! beside it.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use kodo_config::cluster::Suite;
use kodo_image::apt;
use kodo_image::archive::Tree;
use kodo_image::cache::Cache;
use kodo_image::progress::NoProgress;
use kodo_image::root::{Patterns, debian};
use rustix::process::{Pid, Signal, kill_process};

use crate::Scenario;
use crate::hosts::{Daemon, Host};
use crate::image::workspace;
use crate::records::SOON;

/// The server's address.
pub const ADDRESS: [u8; 4] = [192, 168, 0, 7];
/// A schedule that is never due during a test.
pub const LEAP_DAY: &str = "0 0 29 2 *";
/// Memory for restic, beside that of the image and its services.
pub const RESTIC_MB: u32 = 384;

const URL: &str = "rest:https://192.168.0.7:8000/site";
/// The user `site` with the password `test`, and its line for the server.
const LOGIN: [(&str, &str); 2] =
    [("RESTIC_REST_USERNAME", "site"), ("RESTIC_REST_PASSWORD", "test")];
const HTPASSWD: &str = "site:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=\n";

/// The programs, and the files that a cluster file names.
static FILES: LazyLock<PathBuf> = LazyLock::new(|| {
    let home = workspace().join("target/lab/repository");
    fs::create_dir_all(&home).expect("a directory");
    let own = rcgen::generate_simple_self_signed(["192.168.0.7".to_owned()]).expect("a key");
    for (name, content) in [
        ("server.pem", own.cert.pem()),
        ("server.key", own.signing_key.serialize_pem()),
        ("htpasswd", HTPASSWD.to_owned()),
        ("login.env", LOGIN.map(|(name, value)| format!("{name}={value}\n")).concat()),
        ("right.password", "the repository's password\n".to_owned()),
        ("wrong.password", "another password\n".to_owned()),
    ] {
        fs::write(home.join(name), content).expect("written");
    }
    for program in ["restic", "restic-rest-server"] {
        fetch_program(program, &home.join(program)).unwrap_or_else(|error| panic!("{error}"));
    }
    home
});

/// Takes a program from the package of its name, in the suite that the nodes' restic is from.
fn fetch_program(program: &str, to: &Path) -> kodo_image::Result<()> {
    let command = format!("/usr/bin/{program}");
    let wanted = debian::DebianRootRequest {
        suite: None,
        whole: &[],
        packages: &[program.to_owned()],
        keep: &Patterns::new(&[])?,
        command: &command,
        overlay: &Tree::default(),
    };
    let source = apt::Repository::new(&Cache::user()?, Some(Suite::NEWEST), None);
    let root = debian::root(&wanted, &source, &mut NoProgress)?.0;
    fs::write(to, &**root.content(&command[1..]).expect("the program")).expect("written");
    fs::set_permissions(to, PermissionsExt::from_mode(0o755)).expect("a mode");
    Ok(())
}

/// Adds a `[[backup]]` of the volume `data` to an example's cluster file.
pub fn backup_table() -> (&'static str, &'static str) {
    let home = FILES.display();
    let table = format!(
        "\n[[backup]]\nvolume = \"data\"\nrepository = \"{URL}\"\nschedule = \"{LEAP_DAY}\"\n\
         verify = \"0 1 29 2 *\"\npassword_file = \"{home}/right.password\"\n\
         environment_file = \"{home}/login.env\"\nca_file = \"{home}/server.pem\"\n\n[[group]]"
    );
    ("\n[[group]]", table.leak())
}

/// A server's host, and the directory with its data.
#[derive(Debug)]
pub struct BackupServer {
    /// The host. Its cable is `lan-repository`.
    pub host: Host,
    data: PathBuf,
    server: Option<Daemon>,
}

impl BackupServer {
    /// Connects the host to the first LAN, and starts the server with these options.
    pub fn join(scenario: &Scenario, data: &Path, options: &[&str]) -> BackupServer {
        let host = Host::join(&scenario.lab, "lan", "repository", &["192.168.0.7/24"]);
        let mut repository = BackupServer { host, data: data.to_owned(), server: None };
        repository.restart(scenario, options);
        repository
    }

    /// Ends the server.
    pub fn stop(&mut self) {
        self.server = None;
    }

    /// Starts the server again, with these options.
    pub fn restart(&mut self, scenario: &Scenario, options: &[&str]) {
        self.stop();
        let own =
            "--tls --tls-cert server.pem --tls-key server.key --htpasswd-file htpasswd --path";
        let mut server = Command::new(FILES.join("restic-rest-server"));
        server.args(own.split(' ')).arg(&self.data).args(options).current_dir(&*FILES);
        self.server = Some(self.host.start(server.stdout(Stdio::null()).stderr(Stdio::null())));
        scenario.wait_for("the server", SOON, |_| {
            self.host.enter(|| TcpStream::connect("127.0.0.1:8000").ok())
        });
    }

    /// Keeps the server from answering, until it is restarted.
    pub fn pause(&self) {
        let server = self.server.as_ref().expect("a server");
        kill_process(Pid::from_child(&server.0), Signal::STOP).expect("a signal");
    }

    /// Runs restic on the server's directory, and returns its output. It must succeed.
    pub fn restic(&self, words: &[&str]) -> String {
        let mut restic = Command::new(FILES.join("restic"));
        restic
            .args(["--no-cache", "--no-lock", "--password-file"])
            .arg(FILES.join("right.password"));
        let done = restic.arg("--repo").arg(self.data.join("site")).args(words).output();
        let done = done.expect("restic");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).into_owned()
    }

    /// The paths and sizes of the server's files.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let mut files = Vec::new();
        let mut directories = vec![self.data.clone()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).expect("a directory").flatten() {
                match entry.metadata() {
                    Ok(found) if found.is_dir() => directories.push(entry.path()),
                    Ok(found) => files.push((entry.path(), found.len())),
                    // The server has just renamed it.
                    Err(_) => {}
                }
            }
        }
        files.sort();
        files
    }

    /// The bytes of the server's files.
    pub fn size(&self) -> u64 {
        self.files().iter().map(|(_, size)| size).sum()
    }
}

impl Scenario {
    /// Waits until a node reports a complete backup. Returns when that began, in Unix time.
    pub fn wait_backup(&self, node: &str) -> u64 {
        self.wait_status(node, "a complete backup", 3 * SOON, |status| {
            crate::find_named(&status["jobs"], "create")?["last_success"].as_u64()
        })
    }
}
