//! `boot.json` describes a node completely: a QEMU started by hand from its fields is that node.
//! This test does not use the lab, only the fields, the portable kernel and initramfs, e1000 cards,
//! and QEMU's user network as the LAN's gateway.

use std::path::Path;

use kodo_tests_lab::exchange;
use serde_json::Value;

use crate::bare::{ChildGuard, NODES, REQUEST_TIMEOUT, TOKEN, free_port, wait_page, wait_until};

/// Starts one node from its fields. Both ends of each cable are Unix sockets in `dir`; the first
/// node listens. `lan` has the arguments that connect its LAN card to the other one's.
fn start(boot: &Path, name: &str, dir: &Path, first: bool, lan: &[String]) -> ChildGuard {
    let text = std::fs::read_to_string(boot).expect("boot.json");
    let json: Value = serde_json::from_str(&text).expect("JSON");
    let node = &json["nodes"][name];
    let field = |field: &str| node[field].as_str().expect(field).to_owned();
    let beside = |file: String| boot.with_file_name(file).display().to_string();
    let server = if first { "on" } else { "off" };
    let cable = |id: &str| {
        let path = dir.join(id).display().to_string();
        format!("stream,id={id},server={server},addr.type=unix,addr.path={path}")
    };
    let serial = dir.join("serial").display().to_string();
    let serial = if first {
        format!("socket,id=serial,path={serial},server=on,wait=off")
    } else {
        format!("socket,id=serial,path={serial},server=off")
    };
    let console = dir.join(name).display().to_string();
    let mut qemu = ChildGuard::qemu();
    qemu.args(["-m", "100"])
        .args(["-kernel", &beside(field("kernel")), "-initrd", &beside(field("initrd"))])
        .args(["-append", &field("append")])
        .args(["-serial", &format!("file:{console}")])
        .args(["-chardev", &serial, "-serial", "chardev:serial"])
        .args(["-device", "i6300esb", "-action", "watchdog=reset"])
        .args(["-netdev", &cable("crossover"), "-netdev", &cable("cable")])
        .args(lan);
    for nic in node["nics"].as_array().expect("nics") {
        let role = nic["role"].as_str().expect("role");
        let mac = nic["mac"].as_str().expect("mac");
        qemu.args(["-device", &format!("e1000,netdev={role},mac={mac}")]);
    }
    ChildGuard::start(&mut qemu)
}

#[test]
#[ignore = "boots machines, in CI"]
fn boot_json_in_a_plain_qemu() {
    let boot = kodo_tests_lab::boot_json(kodo_tests_lab::PAIR);
    let dir = boot.with_file_name("plain");
    if dir.exists() {
        std::fs::remove_dir_all(&dir).expect("an old run's directory");
    }
    std::fs::create_dir_all(&dir).expect("a directory");
    let www = free_port();
    let admin = free_port();
    let hub =
        |id: &str, peer: &str| ["-netdev".to_owned(), format!("hubport,id={id},hubid=0{peer}")];
    let gateway = format!(
        "user,id=gateway,net=192.168.0.0/24,host=192.168.0.1,restrict=on,\
         hostfwd=tcp:127.0.0.1:{www}-192.168.0.33:80,hostfwd=tcp:127.0.0.1:{admin}-192.168.0.18:5580"
    );
    let lan: Vec<String> = ["-netdev".to_owned(), gateway]
        .into_iter()
        .chain(hub("lan", ""))
        .chain(hub("h1", ",netdev=gateway"))
        .chain(hub("h2", ",netdev=cable"))
        .collect();
    let other: Vec<String> = hub("lan", "").into_iter().chain(hub("h1", ",netdev=cable")).collect();

    let first = start(&boot, "node1", &dir, true, &lan);
    wait_until("node1's sockets", || dir.join("cable").exists() && dir.join("serial").exists());
    let second = start(&boot, "node2", &dir, false, &other);
    // QEMU 7.2 crashes when its user network sends to a cable without a peer.
    let booting = || std::fs::metadata(dir.join("node2")).is_ok_and(|console| console.len() > 0);
    wait_until("node2's first output", booting);
    let mut pair = [first, second];
    // On a busy host, either node may reach the gateway first.
    let serves = wait_page(www, &NODES, &mut pair, &dir);
    let other = NODES.iter().find(|node| **node != serves);
    let other = other.expect("a pair has another node");
    let body = format!(r#"{{"group": "www", "node": "{other}"}}"#);
    let ask = format!(
        "POST /v1/move HTTP/1.1\r\nHost: kodo\r\nAuthorization: Bearer {TOKEN}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    );
    // The API refuses the move until both nodes are members.
    wait_until("the move to be agreed", || {
        exchange(admin, &ask, REQUEST_TIMEOUT).starts_with("HTTP/1.1 200")
    });
    wait_page(www, &[other], &mut pair, &dir);
}
