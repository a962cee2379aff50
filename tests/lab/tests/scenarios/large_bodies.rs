//! An imported nginx carries bodies that are far larger than the room for its temporary files.
//!
//! Concerns: `read/site/nginx` `svc/room`

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::{Scenario, sites};

const CLIENTS: usize = 20;
/// Each body has this many blocks of 1 MB.
const BLOCKS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(120);

fn block(number: usize) -> Vec<u8> {
    format!("block{number:04}\n").repeat(100_000).into_bytes()
}

fn send(mut stream: &TcpStream, head: &str) -> io::Result<()> {
    write!(stream, "{head}\r\nHost: shop\r\nContent-Length: {}\r\n\r\n", BLOCKS * block(0).len())?;
    (0..BLOCKS).try_for_each(|number| stream.write_all(&block(number)))
}

/// Reads a whole message, with a pause after each block. Returns its first line.
fn receive(stream: &TcpStream, pause: Duration) -> io::Result<String> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut reader = BufReader::new(stream);
    let mut buffer = block(0);
    let head = (&mut reader).lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let head = head.take(30).collect::<io::Result<Vec<_>>>()?;
    for number in 0..BLOCKS {
        reader
            .read_exact(&mut buffer)
            .map_err(|error| io::Error::other(format!("{head:?}: block {number}: {error}")))?;
        assert!(buffer == block(number), "block {number} is damaged");
        std::thread::sleep(pause);
    }
    Ok(head[0].clone())
}

#[test]
#[ignore = "long"]
fn twenty_clients_upload_and_slowly_download_100_mb_each() {
    if let Some(reason) = hosts::skip_reason() {
        return kodo_tests_support::skip::skip(reason);
    }
    let scenario = Scenario::powered_off(
        sites::import("uploads", "nginx.conf").0.with_ports(&[80]),
        |options| {
            options.memory_mb = 512;
            // The lab's own client waits behind these bodies.
            options.probe.timeout = Duration::from_secs(30);
            options.probe.connect_only();
        },
    );
    let client = Host::join(&scenario.lab, "lan", "browser", &["192.168.0.50/24"]);
    let store = Host::join(&scenario.lab, "lan", "store", &["192.168.0.41/24"]);
    let listener = store.enter(|| TcpListener::bind("0.0.0.0:80")).expect("a free port");
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            std::thread::spawn(move || {
                receive(&stream, Duration::ZERO).and_then(|_| send(&stream, "HTTP/1.1 200 OK"))
            });
        }
    });
    let scenario = scenario.boot_and_settle();
    let active = scenario.wait_active(TIMEOUT);
    let before = scenario.now();
    let exchange = || {
        let stream = client.enter(|| TcpStream::connect("192.168.0.33:80"))?;
        send(&stream, "PUT /archive HTTP/1.1")?;
        // All clients together read more slowly than the server writes.
        receive(&stream, Duration::from_secs(2))
    };
    std::thread::scope(|scope| {
        for exchange in (0..CLIENTS).map(|_| scope.spawn(exchange)).collect::<Vec<_>>() {
            assert_eq!(
                exchange.join().expect("no panic").expect("a whole body"),
                "HTTP/1.1 200 OK"
            );
        }
    });
    scenario.assert_undisturbed(&active, before);
    scenario.end();
}
