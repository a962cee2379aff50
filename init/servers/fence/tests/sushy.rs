//! Redfish against OpenStack's sushy-tools, whose machines take up to 11 s to obey.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};
use std::time::Duration;

use kodo_fence::{Bmc as _, Device, Permission, Power, Protocol, Secret};

use super::pyghmi::Process;

const EMULATOR: &str = "sushy-emulator";

#[test]
#[ignore = "needs sushy-tools"]
fn a_machine_is_powered_on_and_off() {
    if Command::new(EMULATOR).arg("--help").output().is_err() {
        return kodo_tests_support::skip::skip("sushy-tools is not installed");
    }
    let home = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(["bmc".to_owned()]).unwrap();
    fs::write(home.path().join("certificate"), made.cert.pem()).unwrap();
    fs::write(home.path().join("key"), made.signing_key.serialize_pem()).unwrap();
    let address = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap();
    let process = Command::new(EMULATOR)
        .args(["--fake", "--interface", "127.0.0.1", "--port", &address.port().to_string()])
        .args(["--ssl-certificate", "certificate", "--ssl-key", "key"])
        // It keeps its machines' state in the temporary directory.
        .env("TMPDIR", home.path())
        .current_dir(home.path())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let _process = Process(process.unwrap());
    let device = Device {
        protocol: Protocol::Redfish { system: None },
        address,
        user: "kodo".to_owned(),
        password: Secret::from("secret".to_owned()),
        level: 1,
        // The first request is repeated until the emulator has started.
        timeout: Duration::from_secs(120),
    };
    assert_eq!(device.status(), Ok(Power::Off));
    assert_eq!(device.permission(), Permission::Unknown, "it has no account service");
    assert_eq!((device.on(), device.status()), (Ok(()), Ok(Power::On)));
    assert_eq!((device.off(), device.status()), (Ok(()), Ok(Power::Off)));
}
