//! An IPMI controller with a machine: `ipmi_sim` of Debian's package `openipmi`.
//!
//! Its machine is a process that it starts: the machine has power while the process exists.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use kodo_fence::{Bmc as _, Device, Protocol, Secret};
use tempfile::TempDir;

pub(crate) const PASSWORD: &str = "geheim-und-lang";

pub(crate) struct Simulator {
    process: Child,
    address: SocketAddr,
    _directory: TempDir,
}

/// How the machine reacts when its power is cut.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Machine {
    Obeys,
    /// It takes three seconds.
    IsSlow,
}

impl Simulator {
    /// A controller that answers. A start fails if another test starts a process just then, which
    /// inherits the ports until its exec.
    pub(crate) fn start(machine: Machine) -> Simulator {
        let mut starts = (0..3).map(|_| Simulator::spawn(machine));
        starts
            .find(|simulator| simulator.device().status().is_ok())
            .expect("a controller that answers")
    }

    fn spawn(machine: Machine) -> Simulator {
        let directory = tempfile::tempdir().unwrap();
        let lan = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let serial = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = lan.local_addr().unwrap();
        let path = |name: &str| directory.path().join(name);
        // The process ends with the simulator, also when that is killed.
        let trap = if machine == Machine::IsSlow { "trap '' TERM\n" } else { "" };
        fs::write(path("machine"), format!("{trap}exec tail --pid=$PPID -f /dev/null\n")).unwrap();
        let process = format!("sh {}", path("machine").display());
        let settings = format!(
            "name \"machine\"\n\
             set_working_mc 0x20\n\
             startlan 1\n\
             addr 127.0.0.1 {}\n\
             priv_limit admin\n\
             allowed_auths_operator md5\n\
             guid a123456789abcdefa123456789abcdef\n\
             endlan\n\
             serial 15 127.0.0.1 {} codec VM\n\
             startcmd \"{process}\"\n\
             startnow true\n\
             poweroff_wait 1\n\
             kill_wait 3\n\
             user 2 true \"kodo\" \"{PASSWORD}\" operator 10\n",
            address.port(),
            serial.local_addr().unwrap().port(),
        );
        let controller = "mc_setbmc 0x20\n\
             mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\n\
             mc_enable 0x20\n";
        fs::write(path("lan.conf"), settings).unwrap();
        fs::write(path("controller"), controller).unwrap();
        drop((lan, serial));
        let process = Command::new("ipmi_sim")
            .arg("-n")
            .arg("-c")
            .arg(path("lan.conf"))
            .arg("-f")
            .arg(path("controller"))
            .arg("-s")
            .arg(directory.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .expect("ipmi_sim, of Debian's package openipmi");
        Simulator { process, address, _directory: directory }
    }

    /// The way to its machine, for the user who may switch it.
    pub(crate) fn device(&self) -> Device {
        Device {
            protocol: Protocol::Ipmi,
            address: self.address,
            user: "kodo".to_owned(),
            password: Secret::from(PASSWORD.to_owned()),
            level: 1,
            timeout: Duration::from_secs(20),
        }
    }
}

impl Drop for Simulator {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
