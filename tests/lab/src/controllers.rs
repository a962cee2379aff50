//! Management controllers that switch the lab's machines: `ipmi_sim` for the first node, and a
//! Redfish endpoint for the second. Both are hosts on the LAN, with the cables `lan-ipmi` and
//! `lan-redfish`.

use std::io::{BufRead as _, BufReader, Result, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::{fs, thread};

use kodo_qemu::Lab;
use kodo_tests_support::mock::{Request, Response};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

/// Runs `test` while the controllers work, at 192.168.0.8 and 192.168.0.9.
pub fn with_controllers(lab: &Lab, test: impl FnOnce()) {
    let home = tempfile::tempdir().expect("a directory");
    let listeners = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port"));
    let [power, https] =
        listeners.each_ref().map(|listener| listener.local_addr().expect("an address"));
    let (process, udp) =
        start_ipmi_sim(home.path(), power.port(), "").expect("ipmi_sim, of openipmi");
    let tls = &self_signed_tls();
    thread::scope(|scope| {
        let _running = ControllerGuard(process, &listeners);
        lab.add_relay("ipmi", ([192, 168, 0, 8], 623).into(), udp).expect("a host");
        lab.add_relay("redfish", ([192, 168, 0, 9], 443).into(), https).expect("a host");
        let [power, https] =
            listeners.each_ref().map(|listener| listener.incoming().map_while(Result::ok));
        // A client may lose its power in the middle of a request.
        scope.spawn(|| power.for_each(|stream| drop(serve_chassis_control(lab, "node1", &stream))));
        scope.spawn(|| https.for_each(|stream| drop(serve_redfish(lab, "node2", stream, tls))));
        test();
    });
}

/// Ends the controllers, also after a panic.
struct ControllerGuard<'a>(Child, &'a [TcpListener]);

impl Drop for ControllerGuard<'_> {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
        for listener in self.1 {
            let _ = rustix::net::shutdown(listener, rustix::net::Shutdown::Both);
        }
    }
}

/// Switches a machine on or off; `None` only queries it. Returns whether it has power.
fn switch_power(lab: &Lab, node: &str, switch_on: Option<bool>) -> bool {
    match switch_on {
        Some(true) => lab.power_on(node).expect("power"),
        Some(false) => lab.power_off(node).expect("power"),
        None => {}
    }
    lab.machine(node).expect("a node").pid.is_some()
}

/// Starts the simulator. It passes what concerns the power on to this port.
pub(crate) fn start_ipmi_sim(home: &Path, power: u16, more: &str) -> Result<(Child, SocketAddr)> {
    let address = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?;
    let switch = format!("exec 3<>/dev/tcp/127.0.0.1/{power}\necho \"$@\" >&3\ncat <&3\n");
    fs::write(home.join("switch"), switch)?;
    let settings = format!(
        "name \"node\"\nset_working_mc 0x20\nstartlan 1\naddr 127.0.0.1 {}\npriv_limit admin\n\
         guid 0123456789abcdef0123456789abcdef\nendlan\nchassis_control \"bash switch\"\n\
         user 2 true \"kodo\" \"lab-password\" operator 10\n{more}",
        address.port()
    );
    fs::write(home.join("settings"), settings)?;
    let setup = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 1 1\nmc_enable 0x20\n";
    fs::write(home.join("setup"), setup)?;
    let mut command = Command::new("ipmi_sim");
    command.args("-n -c settings -f setup -s .".split(' ')).current_dir(home);
    Ok((command.stdin(Stdio::null()).stdout(Stdio::null()).spawn()?, address))
}

/// Answers one request of `ipmi_sim` to set or get the power.
fn serve_chassis_control(lab: &Lab, node: &str, mut stream: &TcpStream) -> Result<()> {
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line)?;
    let switch_on = line.strip_prefix("set power").map(|value| value.contains('1'));
    let on = u8::from(switch_power(lab, node, switch_on));
    if switch_on.is_none() { writeln!(stream, "power:{on}") } else { Ok(()) }
}

fn self_signed_tls() -> Arc<ServerConfig> {
    let made = rcgen::generate_simple_self_signed([]).expect("a certificate");
    let key = made.signing_key.serialize_der().try_into().expect("a key");
    #[expect(deprecated, reason = "there is only one provider")]
    let config = ServerConfig::builder().with_no_client_auth();
    Arc::new(config.with_single_cert(vec![made.cert.into()], key).expect("they fit"))
}

/// Answers one request. One document is both the list of systems and the only system.
fn serve_redfish(lab: &Lab, node: &str, stream: TcpStream, tls: &Arc<ServerConfig>) -> Result<()> {
    stream.set_read_timeout(Some(std::time::Duration::from_secs(5)))?;
    let connection = ServerConnection::new(Arc::clone(tls)).expect("settings");
    let mut stream = StreamOwned::new(connection, stream);
    let Some(request) = Request::read(&mut stream) else { return Ok(()) };
    let body = String::from_utf8_lossy(&request.body);
    let on = switch_power(lab, node, (!body.is_empty()).then(|| body.contains("\"On\"")));
    let system = json!({
        "Members": [{ "@odata.id": "/redfish/v1/Systems/1" }],
        "PowerState": if on { "On" } else { "Off" },
        "Actions": { "#ComputerSystem.Reset": { "target": "/reset" } },
    })
    .to_string();
    Response::new(200, system).send(stream);
    Ok(())
}
