//! A minimal HTTP client for scenarios, which need raw answers, also from servers that hang or die.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

/// Requests a path from a port of this host. Returns all data until the server closes the
/// connection, or is silent for this long.
pub fn get(port: u16, path: &str, silence: Duration) -> String {
    let head = "Host: kodo\r\nConnection: close";
    let request = format!("GET {path} HTTP/1.1\r\n{head}\r\n\r\n");
    exchange(port, &request, silence)
}

/// Sends any request.
pub fn exchange(port: u16, request: impl AsRef<[u8]>, silence: Duration) -> String {
    let mut answer = Vec::new();
    if let Ok(mut stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) {
        let _ = stream.set_read_timeout(Some(silence));
        let written = stream.write_all(request.as_ref());
        // A server that crashes or hangs may cut the answer short.
        let _ = written.and_then(|()| stream.read_to_end(&mut answer).map(drop));
    }
    String::from_utf8_lossy(&answer).into_owned()
}

/// Sends the request of another client. Returns the status and the body of its answer.
pub fn send(port: u16, head: &str, body: &[u8]) -> Option<(u16, String)> {
    // The answer to HTTP/1.0 has no chunks, and ends the connection.
    let head = head.replacen("HTTP/1.1", "HTTP/1.0", 1);
    let answer = exchange(port, [head.as_bytes(), body].concat(), Duration::from_secs(30));
    let (head, body) = answer.split_once("\r\n\r\n")?;
    Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()))
}
