//! A web service that keeps numbered records in `/data`, for scenarios with volumes.
//!
//! `/add/NUMBER` answers with the number when the record is on the disk. `/all` answers with all
//! records, one a line. `/rate` measures synchronous writes per second, as the argument `rate`
//! does. `/fill` writes 256 MiB, and `/overwrite/ordered` and `/overwrite/random` measure writes to
//! those. `/upload/NUMBER/KIBIBYTES` and `/delete/NUMBER` change a file in `uploads`, and
//! `/uploads` lists those that are whole, as the argument `uploads` does. `/flush` begins a flush
//! of the disk's cache. Any other argument is the port.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const RECORDS: &str = "/data/records";
const UPLOADS: &str = "/data/uploads";

fn main() -> io::Result<()> {
    let port = match std::env::args().nth(1).as_deref() {
        Some("rate") => return measure_write_rate().map(|rate| println!("rate {rate}")),
        Some("uploads") => return intact_uploads().map(|numbers| print!("{numbers}")),
        port => port.and_then(|port| port.parse().ok()).unwrap_or(80),
    };
    OpenOptions::new().append(true).create(true).open(RECORDS)?;
    // The file itself must survive a loss of power too.
    File::open("/data")?.sync_all()?;
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    for stream in listener.incoming() {
        // A client that disconnects is not an error.
        let _ = accept(stream?);
    }
    Ok(())
}

/// Serves a client. One that is silent, such as a stopped health check, must not delay the others.
fn accept(stream: TcpStream) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_millis(100)))?;
    let is_silent = stream.peek(&mut [0]).is_err();
    stream.set_read_timeout(None)?;
    if is_silent {
        std::thread::spawn(move || serve(stream));
        return Ok(());
    }
    serve(stream)
}

/// Reads a request and answers it.
fn serve(stream: TcpStream) -> io::Result<()> {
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
        None if path == "/rate" => measure_write_rate()?.to_string(),
        None if path == "/fill" => write_ballast(256).map(|_| "full".to_owned())?,
        None if path == "/flush" => flush().map(|()| "flushing".to_owned())?,
        None if path == "/uploads" => intact_uploads()?,
        None => match path.split('/').collect::<Vec<_>>()[..] {
            ["", "upload", number, kibibytes] => upload(number, kibibytes)?,
            ["", "overwrite", pattern] => overwrite(pattern == "random")?,
            ["", "delete", number] => {
                fs::remove_file(format!("{UPLOADS}/{number}")).is_ok().to_string()
            }
            _ => "served\n".to_owned(),
        },
    };
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nX-Kodo-Node: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{text}",
        std::env::var("KODO_NODE").unwrap_or_default(),
        text.len()
    )
}

/// Pseudo-random content for an upload. It cannot be compressed, and begins with its length.
fn upload_content(number: u64, length: u64) -> Vec<u8> {
    let next = |word: &u64| {
        Some((word ^ word >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9).wrapping_add(number))
    };
    let words = std::iter::successors(Some(length), next).zip(0..length / 8);
    words.flat_map(|(word, _)| word.to_le_bytes()).collect()
}

fn upload(number: &str, kibibytes: &str) -> io::Result<String> {
    let parse = |text: &str| text.parse::<u64>().map_err(io::Error::other);
    fs::create_dir_all(UPLOADS)?;
    let mut file = File::create(format!("{UPLOADS}/{number}"))?;
    file.write_all(&upload_content(parse(number)?, parse(kibibytes)? << 10))?;
    file.sync_all()?;
    File::open(UPLOADS)?.sync_all()?;
    Ok(number.to_owned())
}

/// The numbers of the uploads whose content is intact, one a line.
fn intact_uploads() -> io::Result<String> {
    let mut whole = Vec::new();
    for entry in fs::read_dir(UPLOADS)? {
        let entry = entry?;
        let number = entry.file_name().to_string_lossy().parse().map_err(io::Error::other)?;
        let found = fs::read(entry.path())?;
        if !found.is_empty() && found == upload_content(number, found.len() as u64) {
            whole.push(format!("{number}\n"));
        }
    }
    Ok(whole.concat())
}

fn write_ballast(mebibytes: u32) -> io::Result<File> {
    let mut file = File::create("/data/ballast")?;
    for _ in 0..mebibytes {
        file.write_all(&vec![1; 1 << 20])?;
        file.sync_data()?;
    }
    Ok(file)
}

/// Syncs the records in the background. Even without changes, that sends the disk an empty flush.
fn flush() -> io::Result<()> {
    let records = File::open(RECORDS)?;
    std::thread::spawn(move || records.sync_data());
    Ok(())
}

/// Writes pages as a database writes its log, each one to the disk before the next.
fn measure_write_rate() -> io::Result<u64> {
    const SECONDS: u64 = 3;
    let file = write_ballast(1)?;
    let start = Instant::now();
    let mut written = 0;
    while start.elapsed() < Duration::from_secs(SECONDS) {
        file.write_all_at(&[2; 4096], written % 256 * 4096)?;
        file.sync_data()?;
        written += 1;
    }
    Ok(written / SECONDS)
}

/// Returns the rate of synchronous writes, and the milliseconds of the longest one.
fn overwrite(is_random: bool) -> io::Result<String> {
    const SECONDS: u64 = 3;
    const PAGES: u64 = 256 << 8;
    static WRITTEN: AtomicU64 = AtomicU64::new(0);
    let file = OpenOptions::new().write(true).open("/data/ballast")?;
    let start = Instant::now();
    let mut written = 0;
    let mut longest = Duration::ZERO;
    while start.elapsed() < Duration::from_secs(SECONDS) {
        let began = Instant::now();
        let number = WRITTEN.fetch_add(1, Ordering::Relaxed);
        let page =
            if is_random { number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40 } else { number };
        file.write_all_at(&[2; 4096], page % PAGES * 4096)?;
        file.sync_data()?;
        written += 1;
        longest = longest.max(began.elapsed());
    }
    Ok(format!("{} {}", written * 1000 / start.elapsed().as_millis(), longest.as_millis()))
}
