//! Saturates a server with wrk.

use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::hosts::Host;

use super::Result;

/// Whether each request has a connection of its own.
#[derive(Clone, Copy, Debug)]
pub(super) enum ConnectionMode {
    Close,
    KeepAlive,
}

/// Sends requests to a port of the VIP from 64 connections. Returns the number of answers.
pub(super) fn run(
    client: &Host,
    (port, mode): (u16, ConnectionMode),
    time: Duration,
) -> Result<f64> {
    client.sysctl("ipv4/ip_local_port_range", "1024 65535");
    let connection = match mode {
        ConnectionMode::Close => "Connection: close",
        ConnectionMode::KeepAlive => "Connection: keep-alive",
    };
    let mut wrk = Command::new("wrk");
    wrk.args([
        "--threads=1",
        "--connections=64",
        "--timeout=10s",
        &format!("--duration={}s", time.as_secs()),
    ]);
    wrk.args([
        "-H",
        "Cookie: SESSION=1",
        "-H",
        connection,
        &format!("http://192.168.0.33:{port}/"),
    ]);
    let done = client
        .enter(|| wrk.output())
        .map_err(|error| format!("cannot run wrk: {error}; install it"))?;
    let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    let count =
        text.lines().find_map(|line| line.trim().split_once(" requests in ")?.0.parse().ok());
    let is_sound = |count: &f64| *count > 0.0 && !text.contains("Non-2xx");
    Ok(count.filter(is_sound).ok_or(format!("wrk got no answers, or bad ones:\n{text}"))?)
}
