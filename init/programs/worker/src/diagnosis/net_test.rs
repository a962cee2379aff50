//! The net-test process: pings, connects and looks up names for an operator.

use std::io::{self, ErrorKind, Write as _};
use std::net::{IpAddr, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use kodo_api::{Attempt, NetTest};
use kodo_processes::channel::Link;
use kodo_sys::icmp::EchoSocket;
use kodo_sys::{Result, tcp};

use super::JsonLines;

/// Tests at once.
const MAX_TASKS: usize = 4;
/// Longer than the kernel's search for a neighbour, whose failure is the better message.
const TIMEOUT: Duration = Duration::from_secs(4);
const PING_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(pid1: Link) -> Result<()> {
    super::serve(pid1, MAX_TASKS, |test, stream| stream.write_lines(|lines| run_test(test, lines)))
}

/// Describes a network error in terms of its likely cause.
fn explain_error(error: &io::Error) -> String {
    const EMSGSIZE: i32 = 90;
    match error.kind() {
        ErrorKind::TimedOut => format!("no answer within {} s", TIMEOUT.as_secs()),
        ErrorKind::ConnectionRefused => {
            "refused: the host answers, but nothing listens on that port".to_owned()
        }
        ErrorKind::HostUnreachable => {
            "host unreachable: it or its router does not answer ARP or NDP, or a router refuses"
                .to_owned()
        }
        ErrorKind::NetworkUnreachable => {
            "network unreachable: there is no route, or the node does not have the source address"
                .to_owned()
        }
        ErrorKind::AddrNotAvailable => "the node does not have the source address".to_owned(),
        _ if error.raw_os_error() == Some(EMSGSIZE) => "larger than the MTU of the path".to_owned(),
        _ => error.to_string(),
    }
}

fn look_up(host: &str) -> Result<Vec<IpAddr>> {
    if host.parse::<IpAddr>().is_err() && !std::fs::exists("/etc/resolv.conf")? {
        return Err(io::Error::other("the node has no name server: set `dns` in [cluster]"));
    }
    Ok((host, 0).to_socket_addrs()?.map(|socket| socket.ip()).collect())
}

/// Writes the result of one attempt that started at `began`. A successful `result` has the source
/// address that the node has used.
fn write_attempt(
    lines: &mut JsonLines,
    addresses: Vec<IpAddr>,
    began: Instant,
    result: &Result<Option<IpAddr>>,
) -> Result<()> {
    let duration_us = began.elapsed().as_micros().try_into().unwrap_or(u64::MAX);
    let source = result.as_ref().ok().copied().flatten();
    let error = result.as_ref().err().map(explain_error);
    lines.write_item(&Attempt { addresses, source, duration_us, error })?;
    lines.out.flush()
}

fn run_test(test: &NetTest, lines: &mut JsonLines) -> Result<()> {
    let (host, source) = match test {
        NetTest::Ping { host, source, .. } | NetTest::Connect { host, source, .. } => {
            (host, *source)
        }
        NetTest::Lookup { host } => (host, None),
    };
    let began = Instant::now();
    let addresses = match look_up(host) {
        Ok(addresses) => addresses,
        Err(error) => return write_attempt(lines, Vec::new(), began, &Err(error)),
    };
    let usable = addresses
        .iter()
        .find(|address| source.is_none_or(|source| source.is_ipv4() == address.is_ipv4()));
    let address = *usable
        .ok_or_else(|| io::Error::other("the host has no address of the source's IP version"))?;
    match *test {
        NetTest::Lookup { .. } => write_attempt(lines, addresses, began, &Ok(None)),
        NetTest::Connect { port, .. } => {
            let began = Instant::now();
            let stream = tcp::connect((address, port).into(), source, TIMEOUT);
            write_attempt(
                lines,
                vec![address],
                began,
                &stream.and_then(|stream| Ok(Some(stream.local_addr()?.ip()))),
            )
        }
        NetTest::Ping { count, size, .. } => (1..=count).try_for_each(|sequence| {
            let echo = EchoSocket::open(address, source);
            let began = Instant::now();
            let result = echo.and_then(|echo| {
                echo.ping(sequence, size.into(), TIMEOUT).and_then(|()| echo.source().map(Some))
            });
            write_attempt(lines, vec![address], began, &result)?;
            if sequence < count {
                std::thread::sleep(PING_INTERVAL.saturating_sub(began.elapsed()));
            }
            Ok(())
        }),
    }
}
