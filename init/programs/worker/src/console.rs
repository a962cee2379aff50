//! The console process, which shows log and status in front of the machine.
//!
//! It writes the log to the console (descriptor 1, usually a serial line), and the status panel to
//! the first virtual terminal (descriptor 0, if there is a display). Both may be slow or block for
//! any time, because PID 1 drops the lines that this process does not accept in time. The console
//! takes no input.

mod panel;
mod wrap;

use std::io::Write;

use std::os::fd::OwnedFd;
use std::time::Duration;

use kodo_engine::surface::Level;
use kodo_node::fact::EventKind;
use kodo_node::io::LogLine;
use kodo_processes::channel::Link;
use kodo_processes::console::ToConsole;
use kodo_sys::{Result, clock};

/// Log lines that the panel shows.
const SHOWN_LINES: usize = 8;
/// How long the lines of a failover wait, so that the processor serves the first clients instead.
const FAILOVER_LOG_DELAY: Duration = Duration::from_millis(50);

/// How long the panel keeps showing problems after the admin process last reported them.
const PROBLEMS_LIFETIME: Duration = Duration::from_secs(30);

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let console = std::fs::File::from(kodo_sys::process::inherited(1)?);
    let kernel_log = std::fs::File::from(kodo_sys::process::inherited(2)?);
    let screen =
        kodo_sys::process::inherited(0).ok().filter(|fd| kodo_sys::tty::size(fd).is_some());
    let mut recent: Vec<String> = Vec::new();
    let mut shown = None;
    let mut problems = Vec::new();
    let mut problems_end = Duration::ZERO;
    while let Some((message, memory)) = pid1.receive::<ToConsole>()? {
        match message {
            ToConsole::Log(line) => {
                if matches!(line.fact.kind, EventKind::NodeDead | EventKind::Failover) {
                    clock::sleep((line.at + FAILOVER_LOG_DELAY).saturating_sub(clock::boottime()));
                }
                let line = render(&line);
                // One write per line, so that the kernel's own lines do not interrupt it. If the
                // console fails, only its reader loses something.
                let _ = (&console).write_all(format!("{line}\r\n").as_bytes());
                let _ = (&kernel_log).write_all(format!("<6>{line}").as_bytes());
                if recent.len() == SHOWN_LINES {
                    recent.remove(0);
                }
                recent.push(line);
                continue;
            }
            ToConsole::Status(status, machine) => shown = Some((status, machine)),
            ToConsole::Problems => {
                problems_end = clock::boottime() + PROBLEMS_LIFETIME;
                let new =
                    memory.and_then(|memory| kodo_processes::channel::memory::decode(memory).ok());
                let Some(new) = new.filter(|new| *new != problems) else { continue };
                problems = new;
            }
        }
        if clock::boottime() >= problems_end {
            problems.clear();
        }
        if let Some((screen, (status, machine))) = screen.as_ref().zip(shown.as_ref()) {
            draw(
                screen,
                &panel::render(status, machine, &problems, &recent, kodo_sys::tty::size(screen)),
            );
        }
    }
    Ok(())
}

fn draw(screen: &OwnedFd, text: &str) {
    let mut rest = text.as_bytes();
    while let Ok(written @ 1..) = kodo_sys::tty::write(screen, rest) {
        rest = &rest[written..];
    }
}

/// Formats one line of the log, for people and for the lab.
fn render(line: &LogLine) -> String {
    let level = match line.level {
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Alert => "ALERT",
    };
    let text = printable(&line.text);
    format!("kodo[{:>5}.{:06}] {level} {text}", line.at.as_secs(), line.at.subsec_micros())
}

/// Replaces control characters: text from outside the node must not move the cursor.
fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    fn line(at: Duration, level: Level, text: &str) -> String {
        let text = heapless::String::try_from(text).unwrap();
        render(&LogLine { fact: Default::default(), seq: 7, at, level, text })
    }

    #[test]
    fn a_line_has_its_time_level_and_text() {
        assert_eq!(
            line(Duration::from_micros(12_345_678), Level::Alert, "www: taking over"),
            "kodo[   12.345678] ALERT www: taking over"
        );
        assert_eq!(
            line(Duration::from_secs(1_234_567), Level::Info, "a\x1bb\n"),
            "kodo[1234567.000000] info a?b?"
        );
    }
}
