//! `kodo capture`: has tcpdump compile a filter, and copies a node's stream of pcapng.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, IsTerminal as _, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use clap::Args;
use kodo_api::{self as api, Capture};
use serde::Serialize;

use crate::cluster::access::NodeAccess;
use crate::error::Error;
use crate::interrupt::catch_interrupt;
use crate::local::file::SECRET_MODE;
use crate::output::terminal::{Progress, print};
use crate::output::text;

pub(crate) const EXAMPLES: &str = "\
  kodo --node 192.168.0.18 capture -w lan.pcapng host 198.51.100.7
  kodo --node 192.168.0.18 capture --port lan2 tcp port 80 | tcpdump -n -r -
  kodo --node 192.168.0.18 capture --time 10min | wireshark -k -i -";

// Types of blocks, and options of the statistics.
const STATISTICS_BLOCK: u32 = 5;
const PACKET_BLOCK: u32 = 6;
const COMMENT_OPTION: u16 = 1;
const DROPPED_OPTION: u16 = 5;
/// More bytes than any block of a node has.
const LARGEST_BLOCK: usize = 1 << 20;

/// Arguments of `kodo capture`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// A filter expression of tcpdump, such as `host 10.1.0.21 and tcp port 80`. Needs tcpdump on
    /// this host.
    filter: Vec<String>,
    /// The node's ports, such as lan2 or crossover [default: all LAN ports]
    #[arg(short = 'i', long, value_name = "NAME", value_delimiter = ',')]
    port: Vec<String>,
    /// Write to this new file, and not to standard output.
    #[arg(short, long, value_name = "FILE")]
    write: Option<PathBuf>,
    /// Stop after this time: at most 1h.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = kodo_config::time::parse)]
    time: Duration,
    /// Stop at this size: at most 4G.
    #[arg(long, value_name = "SIZE", default_value = "100M", value_parser = kodo_config::parse_size)]
    size: u64,
    /// Stop after so many packets.
    #[arg(short, long, value_name = "N")]
    count: Option<u64>,
    /// Keep only so many bytes of each packet; 128 is enough for the headers.
    #[arg(short, long, value_name = "BYTES")]
    snap_length: Option<u32>,
    /// Print the summary as JSON.
    #[arg(long, requires = "write")]
    json: bool,
}

#[derive(Debug, Default, Serialize)]
struct Summary {
    packets: u64,
    /// Those that matched, but came faster than they could be sent.
    lost: u64,
    /// The limit that ended the capture.
    end: Option<String>,
}

/// Compiles a filter expression to classic BPF instructions `(code, jt, jf, k)` by running tcpdump.
/// tcpdump reads an empty capture file, so it needs no privileges.
fn compile_filter(expression: &str) -> Result<Vec<(u16, u8, u8, u32)>, Error> {
    // A pcap header: magic, version 2.4, two unused fields, snap length, link type Ethernet.
    const EMPTY_ETHERNET_FILE: [u32; 6] = [0xa1b2_c3d4, 0x0004_0002, 0, 0, 262_144, 1];
    if expression.split(|c: char| !c.is_alphanumeric()).any(|word| word == "vlan") {
        return Err(Error::usage("a filter does not see VLAN tags")
            .hint("--port with the VLAN's port; `kodo net` lists them"));
    }
    let run = |program: &str| {
        let (input, mut writer) = io::pipe()?;
        writer.write_all(EMPTY_ETHERNET_FILE.map(u32::to_le_bytes).as_flattened())?;
        drop(writer);
        Command::new(program)
            .args(["-ddd", "-r", "-", "--", expression])
            .stdin(Stdio::from(input))
            .output()
    };
    let output = run("tcpdump").or_else(|_| run("/usr/sbin/tcpdump")).map_err(|why| {
        Error::refused(format!("a filter needs tcpdump on this host: {why}"))
            .hint("sudo apt-get install tcpdump")
    })?;
    let instruction = |line: &str| {
        let mut words = line.split(' ');
        Some((
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
            words.next()?.parse().ok()?,
        ))
    };
    // The first line is the number of instructions.
    let program: Option<Vec<_>> =
        String::from_utf8_lossy(&output.stdout).lines().skip(1).map(instruction).collect();
    program.filter(|program| output.status.success() && !program.is_empty()).ok_or_else(|| {
        let errors = String::from_utf8_lossy(&output.stderr);
        Error::usage(format!(
            "the filter is refused: {}",
            errors.lines().last().unwrap_or_default()
        ))
        .hint("man pcap-filter")
    })
}

/// Reads one whole pcapng block into `block`, and returns its type.
fn read_block(stream: &mut impl Read, block: &mut Vec<u8>) -> io::Result<u32> {
    let mut head = [[0; 4]; 2];
    stream.read_exact(head.as_flattened_mut())?;
    let [kind, length] = head.map(u32::from_le_bytes);
    if !(12..=LARGEST_BLOCK).contains(&(length as usize)) {
        return Err(io::Error::other("it is not pcapng"));
    }
    block.clear();
    block.extend(head.as_flattened());
    block.resize(length as usize, 0);
    stream.read_exact(&mut block[size_of_val(&head)..]).map(|()| kind)
}

impl Summary {
    /// Takes the count of dropped packets and the closing comment from a pcapng statistics block.
    /// Always returns `None`, at the first option that is unknown or incomplete.
    fn read_statistics(&mut self, block: &[u8]) -> Option<()> {
        /// The options follow the type, length, interface and time.
        const OPTIONS: usize = 20;
        let mut options = block.get(OPTIONS..)?;
        loop {
            let [code, length] =
                [0, 2].map(|at| Some(u16::from_le_bytes(*options.get(at..)?.first_chunk()?)));
            let value = options.get(4..4 + usize::from(length?))?;
            match code? {
                DROPPED_OPTION => self.lost = u64::from_le_bytes(*value.first_chunk()?),
                COMMENT_OPTION => self.end = Some(String::from_utf8_lossy(value).into_owned()),
                _ => return None,
            }
            options = options.get(4 + value.len().next_multiple_of(4)..)?;
        }
    }

    fn text(&self) -> String {
        let advice =
            if self.lost > 0 { " (narrow the filter, or pass --snap-length 128)" } else { "" };
        format!("{} packets captured, {} lost{advice}", self.packets, self.lost)
    }
}

/// Opens the destination of the capture: a new file, or standard output unless it is a terminal.
fn open_output(args: &Arguments) -> Result<Box<dyn Write>, Error> {
    match args.write.as_ref().filter(|path| path.as_os_str() != "-") {
        Some(path) => {
            match File::options().write(true).create_new(true).mode(SECRET_MODE).open(path) {
                Ok(file) => Ok(Box::new(file)),
                Err(why) => Err(Error::refused(format!("cannot create {}: {why}", path.display()))),
            }
        }
        None if io::stdout().is_terminal() => Err(Error::usage(format!(
            "a capture is not text; name a file, or a program that reads it:\n{EXAMPLES}"
        ))),
        None => Ok(Box::new(io::stdout())),
    }
}

pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> Result<(), Error> {
    let client = access.client_for_single_node()?;
    let expression = args.filter.join(" ");
    let request = Capture {
        ports: args.port.clone(),
        filter: if expression.is_empty() { Vec::new() } else { compile_filter(&expression)? },
        expression,
        snap_length: args
            .snap_length
            .filter(|length| *length > 0)
            .unwrap_or(u32::MAX)
            .min(Capture::WHOLE_PACKETS),
        duration_ms: args.time.as_millis().try_into().unwrap_or(u64::MAX),
        bytes: args.size,
        packets: args.count,
    };
    request.violated_limit().map_or(Ok(()), |why| Err(Error::usage(why)))?;
    let mut stream =
        BufReader::new(client.stream("POST", api::CAPTURE, text::json(&request).into())?);
    let mut out = BufWriter::new(open_output(args)?);
    eprintln!(
        "capturing for at most {}; Ctrl-C ends it",
        kodo_config::time::ExactDuration(args.time)
    );
    let is_interrupted = catch_interrupt();
    let began = Instant::now();
    let mut summary = Summary::default();
    let mut block = Vec::new();
    let mut progress = (args.write.is_some() && io::stderr().is_terminal()).then(Progress::new);
    let end = loop {
        let kind = match read_block(&mut stream, &mut block) {
            Ok(kind) => kind,
            Err(why) => {
                break Err(
                    Error::unknown(format!("the capture was cut off: {why}")).hint("kodo status")
                );
            }
        };
        // A program that reads the pipe shows each packet at once.
        match out
            .write_all(&block)
            .and_then(|()| if stream.buffer().is_empty() { out.flush() } else { Ok(()) })
        {
            Err(why) if why.kind() == io::ErrorKind::BrokenPipe => {
                break Ok("the pipe was closed".to_owned());
            }
            Err(why) => break Err(Error::refused(format!("cannot write the capture: {why}"))),
            Ok(()) => summary.packets += u64::from(kind == PACKET_BLOCK),
        }
        if kind == STATISTICS_BLOCK {
            summary.read_statistics(&block);
            progress.iter_mut().for_each(|progress| progress.say(&summary.text(), began.elapsed()));
            match &summary.end {
                Some(limit) => break Ok(format!("it has reached {limit}")),
                None if is_interrupted.load(Ordering::Relaxed) => {
                    break Ok("it was interrupted".to_owned());
                }
                None => {}
            }
        }
    };
    drop(progress);
    let flushed = out
        .flush()
        .or_else(|why| if why.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(why) });
    let end = end.map_err(|error| error.followed_by(summary.text()))?;
    flushed.map_err(|why| Error::refused(format!("cannot write the capture: {why}")))?;
    if args.json {
        print(&(text::json(&Summary { end: Some(end), ..summary }) + "\n"))?;
    } else {
        eprintln!("{}; {end}", summary.text());
    }
    Ok(())
}
