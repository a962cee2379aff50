//! The user interface without a terminal: lines in, lines out.

use std::io::BufRead;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::print_text;
use crate::command::{Outcome, Session};
use crate::error::{Result, thread};
use crate::time::seconds;

/// Interval at which the end of the lab is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Executes commands until the input ends. With `stay`, the lab goes on after that.
pub(super) fn run(session: &Arc<Session>, stay: bool) -> Result<()> {
    let lab = session.lab();
    if let Some(url) = lab.client().url() {
        let hint = "(`help` lists the commands)";
        print_text(&format!("the service will be at {url} {hint}\n"));
    }
    let news = Arc::clone(session);
    let news = thread("news", move || print_events(&news))?;
    // This thread may block for ever, so nothing waits for it. It ends with the process.
    let input = Arc::clone(session);
    thread("input", move || take_commands(&input, stay))?;
    lab.power_on_all()?;
    let _ = news.join();
    Ok(())
}

fn take_commands(session: &Session, stay: bool) {
    let lines = std::io::stdin().lock().lines();
    for line in lines.map_while(std::result::Result::ok) {
        match session.run(&line) {
            Ok(Outcome::Output(text)) => print_text(&text),
            Ok(Outcome::Watch(node)) => session.watch(node),
            Ok(Outcome::Quit) => break,
            Err(error) => print_text(&format!("error: {error}\n")),
        }
        if session.is_over() {
            return;
        }
    }
    if !stay {
        session.end();
    }
}

/// Prints the lab's events, and the console of the watched node, until the session ends.
fn print_events(session: &Session) {
    let journal = session.lab().journal();
    let mut seen = 0;
    while !session.is_over() {
        journal.wait(seen, Instant::now() + POLL_INTERVAL);
        let watched = session.watched();
        for entry in journal.from(seen) {
            seen += 1;
            let node = watched.as_deref();
            match node.and_then(|node| entry.event.console_line(node)) {
                Some(line) => print_text(&format!("{line}\n")),
                None if entry.event.is_in_timeline() => {
                    print_text(&format!("{:>10}  {}\n", seconds(entry.at), entry.event));
                }
                None => {}
            }
        }
    }
}
