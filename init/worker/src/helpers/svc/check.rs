//! Runs a service's check command, such as `nginx -t`, confined like the service itself.
//!
//! Runs in the files helper, because it waits for the command.

use std::time::Duration;

use kodo_engine::surface::Reason;
use kodo_node::io::Token;
use kodo_processes::svc::ServiceSetup;
use kodo_sys::poll::{Interest, Poller, Ready};
use kodo_sys::process::{self, Ended};
use kodo_sys::{Result, clock};

use super::cgroup::Tree;
use super::service::Service;

/// Time after which a check has failed. Reading a configuration takes a fraction of a second.
const PATIENCE: Duration = Duration::from_secs(30);
/// The last lines of the output that are reported.
const LINES: usize = 8;

/// Runs the program of `setup` to its end. The error describes the failure, with the output.
pub(crate) fn run(setup: ServiceSetup) -> std::result::Result<(), String> {
    let command = setup.arguments.join(" ");
    let mut output = Vec::new();
    let how = match wait(setup, &mut output) {
        Ok(Some(Ended::Code(0))) => return Ok(()),
        Ok(Some(Ended::Code(code))) => format!("exited with status {code}"),
        Ok(Some(Ended::Signal(signal))) => format!("was killed by signal {signal}"),
        Ok(None) => format!("did not exit within {} s", PATIENCE.as_secs()),
        Err(error) => format!("could not be run: {error}"),
    };
    let last = &output[output.len().saturating_sub(LINES)..];
    Err(last.iter().fold(format!("`{command}` {how}"), |text, line| text + "\n    " + line))
}

/// Returns how the program ended, or `None` if it had to be killed.
fn wait(setup: ServiceSetup, output: &mut Vec<String>) -> Result<Option<Ended>> {
    // A cgroup of its own: stopping the service must not kill the check, or wait for it.
    let name = setup.name.clone();
    let setup = ServiceSetup { name: format!("{name}.check"), ..setup };
    let mut check = Service::new(setup, &Tree::standard())?;
    check.setup.name = name;
    check.spawn(Token(0), Reason::Start)?;
    let poller = Poller::new()?;
    for source in check.main.iter().map(|main| &main.pidfd).chain(&check.output.pipe) {
        poller.add(source, 0, Interest::Read)?;
    }
    let deadline = clock::boottime() + PATIENCE;
    let mut ended = None;
    while ended.is_none() && clock::boottime() < deadline {
        poller.wait(&mut Ready::new(), Some(deadline.saturating_sub(clock::boottime())))?;
        ended = process::reap_any().filter(|(pid, _)| check.is_main(*pid)).map(|(_, how)| how);
        output.extend(check.output.read(clock::boottime()).0);
    }
    if let Some(main) = check.main.take() {
        main.end();
    }
    Ok(ended)
}
