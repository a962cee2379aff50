//! BIRD's process and its control socket. It is confined like a service, so it cannot change the
//! node's routes.
//!
//! It outlives this helper, so that the sessions stay up until the next helper adopts it.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Error, Read as _, Write as _};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use kodo_processes::spawn::{filter, give, privileged};
use kodo_settings::image::BIRD_FILTER;
use kodo_sys::confine::{Confinement, FileScope, Identity};
use kodo_sys::process::{Child, Spawn};
use kodo_sys::root::{ChildRoot, Root};
use kodo_sys::{Result, clock};

use crate::helpers::tools::TOOLS;

/// Above those of services.
const USER: u32 = kodo_settings::service::ID_MAX + 1;
/// These paths are the same in its root. It may write only to `WRITABLE_DIRECTORY`.
const HOME: &str = "/run/bird";
const FILE: &str = "/run/bird/bird.conf";
const WRITABLE_DIRECTORY: &str = "/run/bird/own";
const SOCKET: &str = "/run/bird/own/control";
/// Time for its start, and for an answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of an answer.
const MAX_REPLY: u64 = 16 * 1024;

/// Dropping it kills the process. `None` stands for that of an earlier helper.
struct BirdProcess(Option<Child>);

impl Drop for BirdProcess {
    fn drop(&mut self) {
        match self.0.take() {
            Some(child) => child.end(),
            // If this fails, the next start finds the control socket in use, and tries again.
            None => drop(kodo_sys::process::kill_lasting_roots()),
        }
    }
}

pub(super) struct Bird {
    _process: BirdProcess,
    control: BufReader<UnixStream>,
}

fn write_configuration(configuration: &str) -> Result<()> {
    fs::write(FILE, configuration)
}

/// Starts BIRD in a confined root of its own, with its errors going to the kernel's log. It
/// outlives this process.
fn spawn() -> Result<Child> {
    let root = Root {
        directory: TOOLS.into(),
        writable: Vec::new(),
        room: 0,
        shared: 4096,
        own_program: None,
        shown: Some((HOME.into(), HOME.into())),
        hidden: crate::helpers::volume::MOUNTED.into(),
        host_name: None,
        read_only_proc: false,
        executes_writable: false,
    };
    let confinement = Confinement {
        identity: Identity::alone(USER),
        low_ports: true,
        network_admin: false,
        foreign_files: false,
        reach: FileScope::All,
        network: true,
        files: 256,
        processes: Some(8),
        filter: Some(filter(BIRD_FILTER)?),
    };
    let arguments = ["bird", "-f", "-c", FILE, "-s", SOCKET].map(str::to_owned);
    let log = File::options().write(true).open("/dev/kmsg")?;
    Spawn {
        program: Path::new("/usr/sbin/bird"),
        home: ChildRoot::Own(&root),
        confinement: Some(confinement),
        oom_score: -500,
        die_with_parent: false,
        ..privileged(&arguments, &[give(2, &log)])
    }
    .start()
}

impl Bird {
    /// Connects to the BIRD of an earlier helper and reconfigures it, or else starts a new BIRD
    /// with this configuration.
    pub(super) fn start(configuration: &str) -> Result<Bird> {
        let earlier = BirdProcess(None);
        if let Ok(control) = UnixStream::connect(SOCKET) {
            let mut bird = Bird::read_greeting(earlier, control)?;
            return bird.configure(configuration).map(|()| bird);
        }
        // This kills an earlier BIRD that no longer accepts connections.
        drop(earlier);
        fs::create_dir_all(WRITABLE_DIRECTORY).and_then(|()| write_configuration(""))?;
        for (path, mode) in [(HOME, 0o750), (FILE, 0o640), (WRITABLE_DIRECTORY, 0o770)] {
            chown(path, None, Some(USER))
                .and_then(|()| fs::set_permissions(path, PermissionsExt::from_mode(mode)))?;
        }
        write_configuration(configuration)?;
        let process = BirdProcess(Some(spawn()?));
        let until = clock::boottime() + TIMEOUT;
        let control = loop {
            match UnixStream::connect(SOCKET) {
                Ok(control) => break control,
                Err(_) if clock::boottime() < until => clock::sleep(Duration::from_millis(20)),
                Err(_) => return Err(Error::other("it did not start: see `kodo log --kernel`")),
            }
        };
        Bird::read_greeting(process, control)
    }

    /// Takes over a new connection to the control socket, and reads BIRD's greeting.
    fn read_greeting(process: BirdProcess, control: UnixStream) -> Result<Bird> {
        control.set_read_timeout(Some(TIMEOUT))?;
        let mut bird = Bird { _process: process, control: BufReader::new(control) };
        bird.read_reply().map(|_greeting| bird)
    }

    /// Writes the configuration file, and makes BIRD load it.
    pub(super) fn configure(&mut self, configuration: &str) -> Result<()> {
        write_configuration(configuration).and_then(|()| self.command("configure")).map(drop)
    }

    /// Sends a command to BIRD, and returns the text of its reply.
    pub(super) fn command(&mut self, command: &str) -> Result<String> {
        self.control
            .get_mut()
            .write_all(format!("{command}\n").as_bytes())
            .map_err(|_| Error::other("it has exited"))?;
        self.read_reply()
    }

    /// Reads one reply, and returns its text without the reply codes.
    ///
    /// Each line begins with a space or a four-digit code. A code 0xxx followed by a space ends the
    /// reply. Codes 8xxx and 9xxx are errors.
    fn read_reply(&mut self) -> Result<String> {
        let mut text = String::new();
        for line in self.control.by_ref().take(MAX_REPLY).split(b'\n') {
            let line = line.map_err(|_| Error::other("it does not answer"))?;
            match &line[..] {
                [b'8' | b'9', why @ ..] => {
                    return Err(Error::other(format!("{:.200}", why.escape_ascii().to_string())));
                }
                [b'0', _, _, _, b' ', ..] => return Ok(text),
                [b' ', rest @ ..] | [_, _, _, _, _, rest @ ..] => {
                    text.extend([&String::from_utf8_lossy(rest), "\n"]);
                }
                _ => {}
            }
        }
        Err(Error::other("it has exited"))
    }
}
