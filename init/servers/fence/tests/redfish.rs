//! Orders to a Redfish controller.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::time::Duration;

use kodo_fence::{Bmc as _, Device, Error, Permission, Power, Protocol, Secret};

use super::endpoint::Endpoint;

#[test]
fn a_machine_is_switched_off_and_on() {
    let endpoint = Endpoint::start();
    let device = endpoint.device();
    assert_eq!(device.status(), Ok(Power::On));
    assert_eq!(device.off(), Ok(()));
    assert_eq!(device.status(), Ok(Power::Off));
    endpoint.state.lock().unwrap().commands.clear();
    assert_eq!(device.off(), Ok(()));
    assert!(endpoint.state.lock().unwrap().commands.is_empty(), "it is off already");
    assert_eq!(device.on(), Ok(()));
    assert_eq!(device.status(), Ok(Power::On));
}

#[test]
fn one_of_several_systems_must_be_named() {
    let endpoint = Endpoint::start();
    endpoint.state.lock().unwrap().systems = 2;
    let mut device = endpoint.device();
    assert_eq!(device.off(), Err(Error::Ambiguous(2)));
    device.protocol = Protocol::Redfish { system: Some("1".to_owned()) };
    assert_eq!(device.off(), Ok(()));
}

#[test]
fn a_wrong_password_is_tried_once() {
    let endpoint = Endpoint::start();
    let password = Secret::from("another one".to_owned());
    assert_eq!(Device { password, ..endpoint.device() }.off(), Err(Error::Login));
    assert!(endpoint.state.lock().unwrap().commands.is_empty());
}

/// It takes the order, and closes every connection from then on.
#[test]
fn power_off_fails_if_the_bmc_dies_before_confirming() {
    let endpoint = Endpoint::start();
    endpoint.state.lock().unwrap().alive = 3;
    let device = Device { timeout: Duration::from_secs(1), ..endpoint.device() };
    assert!(device.off().is_err());
    assert_eq!(endpoint.state.lock().unwrap().commands.len(), 1);
    // When it is back, the machine is off.
    endpoint.state.lock().unwrap().alive = usize::MAX;
    assert_eq!(endpoint.device().off(), Ok(()));
}

#[test]
fn permission_check_detects_a_read_only_user() {
    let endpoint = Endpoint::start();
    for (privileges, expected) in [
        (Some("Login ConfigureSelf"), Permission::Denied),
        (Some("Login ConfigureComponents"), Permission::Granted),
        (None, Permission::Unknown),
    ] {
        endpoint.state.lock().unwrap().privileges = privileges;
        assert_eq!(endpoint.device().permission(), expected, "{privileges:?}");
    }
    assert!(endpoint.state.lock().unwrap().commands.is_empty());
}

#[test]
fn redirects_are_followed_with_the_same_method() {
    for redirect in [(308, ""), (301, ""), (302, "https://bmc.example")] {
        let endpoint = Endpoint::start();
        endpoint.state.lock().unwrap().redirect = Some(redirect);
        assert_eq!(endpoint.device().off(), Ok(()), "{redirect:?}");
        assert_eq!(endpoint.state.lock().unwrap().power, "Off");
    }
}

#[test]
fn http_statuses_are_reported_in_decimal() {
    let endpoint = Endpoint::start();
    let protocol = Protocol::Redfish { system: Some("2".to_owned()) };
    let device = Device { protocol, timeout: Duration::from_secs(3), ..endpoint.device() };
    assert_eq!(device.status().unwrap_err().to_string(), "the BMC answered with HTTP status 404");
}

#[test]
fn a_paused_machine_is_powered_off() {
    for state in ["Paused", "Reset"] {
        let endpoint = Endpoint::start();
        endpoint.state.lock().unwrap().power = state;
        assert_eq!(endpoint.device().off(), Ok(()));
        assert_eq!(endpoint.state.lock().unwrap().power, "Off");
    }
}

#[test]
fn a_booting_bmc_without_systems_is_asked_again() {
    let endpoint = Endpoint::start();
    endpoint.state.lock().unwrap().booting = 2;
    assert_eq!(endpoint.device().off(), Ok(()));
}

#[test]
fn a_longer_timeout_allows_slower_requests() {
    let endpoint = Endpoint::start();
    endpoint.state.lock().unwrap().delay = Duration::from_secs(11);
    let protocol = Protocol::Redfish { system: Some("1".to_owned()) };
    let device = Device { protocol, timeout: Duration::from_secs(35), ..endpoint.device() };
    assert_eq!(device.status(), Ok(Power::On));
}

#[test]
fn an_ignored_power_on_is_sent_again() {
    let endpoint = Endpoint::start();
    assert_eq!(endpoint.device().off(), Ok(()));
    endpoint.state.lock().unwrap().ignores = 1;
    assert_eq!(Device { timeout: Duration::from_secs(20), ..endpoint.device() }.on(), Ok(()));
}

#[test]
fn a_bmc_without_a_common_cipher_suite_gets_advice() {
    /// A TLS 1.2 record with the fatal alert `handshake_failure`.
    const ALERT: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let device = Device { address: listener.local_addr().unwrap(), ..Endpoint::start().device() };
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        stream.write_all(&ALERT)?;
        stream.read_to_end(&mut Vec::new())
    });
    let error = device.status().unwrap_err();
    assert!(error.to_string().contains("use kind = \"ipmi\""), "{error}");
}
