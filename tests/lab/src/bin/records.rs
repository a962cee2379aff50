//! A web service that keeps numbered records in `/data`, for scenarios with volumes.
//!
//! `/add/NUMBER` answers with the number when the record is on the disk. `/all` answers with all
//! records, one a line. `/rate` measures synchronous writes per second, as the argument `rate` does.
//! `/fill` writes 256 MiB. Any other argument is the port.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const RECORDS: &str = "/data/records";

fn main() -> io::Result<()> {
    let port = match std::env::args().nth(1).as_deref() {
        Some("rate") => return rate().map(|rate| println!("rate {rate}")),
        port => port.and_then(|port| port.parse().ok()).unwrap_or(80),
    };
    OpenOptions::new().append(true).create(true).open(RECORDS)?;
    // The file itself must survive a loss of power too.
    File::open("/data")?.sync_all()?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    for stream in listener.incoming() {
        // A client that disconnects is no error.
        let _ = accept(stream?);
    }
    Ok(())
}

fn accept(stream: TcpStream) -> io::Result<()> {
    let mut request = String::new();
    BufReader::new(&stream).read_line(&mut request)?;
    let path = request.split_ascii_whitespace().nth(1).unwrap_or("/").to_owned();
    if path == "/" {
        return answer(stream, &path);
    }
    // Probes are answered while this waits for the disk.
    std::thread::spawn(move || answer(stream, &path));
    Ok(())
}

fn answer(mut stream: TcpStream, path: &str) -> io::Result<()> {
    let text = match path.strip_prefix("/add/") {
        Some(number) => {
            let line = format!("{number}\n");
            let mut records = OpenOptions::new().append(true).open(RECORDS)?;
            records.write_all(line.as_bytes())?;
            records.sync_all()?;
            line
        }
        None if path == "/all" => fs::read_to_string(RECORDS)?,
        None if path == "/rate" => rate()?.to_string(),
        None if path == "/fill" => fill(256).map(|_| "full".to_owned())?,
        None => "served\n".to_owned(),
    };
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nX-Kodo-Node: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{text}",
        std::env::var("KODO_NODE").unwrap_or_default(),
        text.len()
    )
}

fn fill(mebibytes: u32) -> io::Result<File> {
    let mut file = File::create("/data/ballast")?;
    for _ in 0..mebibytes {
        file.write_all(&vec![1; 1 << 20])?;
        file.sync_data()?;
    }
    Ok(file)
}

/// Writes pages as a database writes its log, each one to the disk before the next.
fn rate() -> io::Result<u64> {
    const SECONDS: u64 = 3;
    let file = fill(1)?;
    let (start, mut written) = (Instant::now(), 0);
    while start.elapsed() < Duration::from_secs(SECONDS) {
        file.write_all_at(&[2; 4096], written % 256 * 4096)?;
        file.sync_data()?;
        written += 1;
    }
    Ok(written / SECONDS)
}
