//! `kodo cable`: tests a null-modem line before heartbeats depend on it.
//!
//! Owns the device, the clock and the wait. [`trial`] decides what to send and counts what arrives,
//! and [`verdict`] judges the counts.

mod frame;
mod trial;
mod verdict;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use kodo_netstack::serial::Link;
use kodo_sys::poll::{EventBuffer, Interest, Poller};
use kodo_sys::tty::{self, SerialLine};

use self::trial::{CableTest, Peer};
use self::verdict::Report;
use crate::error::{Error, Kind};
use crate::local::cluster_file::load_cluster;
use crate::output::terminal::{Progress, print};

/// Time between two lines of progress, and the longest wait before the next look at the clock.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `kodo cable`.
#[derive(Debug, Args)]
pub(crate) struct Cable {
    /// The serial device, such as /dev/ttyUSB0 or /dev/ttyS0.
    device: PathBuf,
    /// Speed of the line in baud, the same at both ends.
    #[arg(long, value_name = "BAUD", default_value_t = 115_200, value_parser = clap::value_parser!(u32).range(50..=4_000_000))]
    baud: u32,
    /// How long to measure after the first frame from the other end.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = kodo_config::time::parse)]
    time: Duration,
    /// How long to wait for the other end.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = kodo_config::time::parse)]
    wait: Duration,
    /// Cluster file of the node at the other end, with its key: shows whether the heartbeats belong
    /// to this cluster, and to which node.
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// Print JSON instead.
    #[arg(long)]
    json: bool,
}

/// Tests the line and returns the exit code.
///
/// # Errors
/// When the device or the cluster file cannot be used.
pub(crate) fn run(args: &Cable) -> Result<u8, Error> {
    let file = args.cluster.as_deref().map(load_cluster);
    let cluster = file.transpose().map_err(Error::usage)?;
    let device = args.device.display().to_string();

    let tty = tty::open_raw(&args.device, args.baud);
    let mut link =
        Link::new(SerialLine::from(tty.map_err(|error| device_error(Kind::Usage, args, &error))?));
    let measured = measure(args, &mut link);
    let (trial, took) = measured.map_err(|error| device_error(Kind::Unknown, args, &error))?;
    let handshake = link.device().handshake();
    let line = (device, args.baud);
    let report = Report::new(line, &trial, took, handshake, cluster.as_ref());
    print(&if args.json {
        serde_json::to_string_pretty(&report).unwrap_or_default() + "\n"
    } else {
        report.text()
    })?;
    Ok(report.exit_code())
}

fn device_error(kind: Kind, args: &Cable, cause: &io::Error) -> Error {
    let error = Error::new(kind, format!("{}: {cause}", args.device.display()));
    match cause.kind() {
        _ if !args.device.exists() => {
            error.hint("plug the adapter in, and ls /dev/ttyUSB* /dev/ttyACM* /dev/ttyS*")
        }
        io::ErrorKind::PermissionDenied => error.hint("sudo, or become a member of group dialout"),
        io::ErrorKind::NotFound => error.hint("end the program that uses it"),
        _ => error,
    }
}

/// Sends and receives until the result is clear. Returns the counts and the time that it took.
fn measure(args: &Cable, link: &mut Link<SerialLine>) -> kodo_sys::Result<(CableTest, Duration)> {
    let mut progress = Progress::new();
    let mut trial = CableTest::new(kodo_sys::machine::unique()?, args.baud, args.time);
    let poller = Poller::new()?;
    let mut ready = EventBuffer::new();
    poller.add(link.device(), 0, Interest::Read)?;
    let begun = Instant::now();
    let mut last_shown = None;
    let took = loop {
        let now = begun.elapsed();
        let silent = *trial.peer() == Peer::Silence;
        if trial.is_over(now) || (trial.first_frame_at().is_none() && now >= args.wait) {
            break now;
        }
        if last_shown != Some((silent, now.as_secs())) {
            last_shown = Some((silent, now.as_secs()));
            progress.say(&progress_text(&trial), now);
        }
        // While a frame still waits for the device, the next one must wait too.
        if !link.is_waiting()
            && let Some(frame) = trial.next_frame(now)
        {
            link.send(&frame);
        }
        let waits = link.is_waiting();
        let pause = trial.next_deadline().filter(|_| !waits);
        let pause = pause.map_or(POLL_INTERVAL, |due| due.saturating_sub(now).min(POLL_INTERVAL));
        await_line(&poller, &mut ready, link, pause)?;
        let mut buffer = [0; 4096];
        if let Some(bytes) = link.receive(&mut buffer)? {
            if bytes.is_empty() {
                return Err(io::Error::new(io::ErrorKind::BrokenPipe, "the device is gone"));
            }
            trial.receive(begun.elapsed(), bytes);
        }
        link.flush();
    };
    for frame in trial.final_frames() {
        link.send(&frame);
        while link.is_waiting() && begun.elapsed() < took + POLL_INTERVAL {
            await_line(&poller, &mut ready, link, POLL_INTERVAL)?;
            link.flush();
        }
    }
    Ok((trial, took))
}

/// Waits for bytes, and for room if a frame waits to be sent.
fn await_line(
    poller: &Poller,
    ready: &mut EventBuffer,
    link: &Link<SerialLine>,
    pause: Duration,
) -> kodo_sys::Result<()> {
    let interest = if link.is_waiting() { Interest::ReadWrite } else { Interest::Read };
    poller.modify(link.device(), 0, interest)?;
    poller.wait(ready, Some(pause))
}

/// The current step, for the line of progress.
fn progress_text(trial: &CableTest) -> String {
    let tally = trial.tally();
    match trial.peer() {
        Peer::Silence => {
            "nothing received yet: start `kodo cable` at the other end, or plug it into a node"
                .to_owned()
        }
        Peer::Garbage(_) => "bytes arrive, and no frame yet".to_owned(),
        _ => format!(
            "measuring: {} frames received, {} lost, {} damaged",
            tally.heard, tally.lost, tally.damaged
        ),
    }
}

#[cfg(test)]
mod tests;
