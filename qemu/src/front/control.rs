//! Commands from a second terminal.
//!
//! Owns a Unix socket that only the lab's user can open. A socket's path must be short, so a file
//! in the lab's home names it. A client sends a command as one line, and gets the output as JSON
//! lines; the last one says whether the command succeeded.

use std::fs::Permissions;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::command::{Outcome, Session};
use crate::error::{Context, Error, Result, thread};

/// The file in the lab's home that contains the path of the socket.
const POINTER_FILE: &str = "control";
/// A longer line from a client is an error.
const LINE_MAX: u64 = 64 * 1024;
/// Interval at which a closed connection of a `watch` is noticed.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A line of the answer.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Reply {
    /// Output. A lab of an earlier release may be at the other end.
    #[serde(rename = "said")]
    Output(String),
    /// The command succeeded.
    Done,
    /// The command failed, for this reason.
    Failed(String),
}

/// The socket for other terminals. Its thread ends when it is dropped.
pub(crate) struct ControlSocket {
    pointer: PathBuf,
    socket: PathBuf,
    session: Arc<Session>,
    thread: Option<JoinHandle<()>>,
}

impl ControlSocket {
    pub(super) fn open(home: &Path, session: &Arc<Session>) -> Result<Self> {
        std::fs::create_dir_all(home).context(format!("cannot make {}", home.display()))?;
        if is_running(home) {
            return Err(Error::Command(format!(
                "a lab is running in {} already: end it with `kodo lab quit`, or choose another --dir",
                home.display()
            )));
        }
        let pointer = home.join(POINTER_FILE);
        let socket = session.lab().socket_dir().join("control");
        let what = format!("cannot listen at {}", socket.display());
        let listener = UnixListener::bind(&socket).context(&what)?;
        std::fs::set_permissions(&socket, Permissions::from_mode(0o600)).context(&what)?;
        let written = std::fs::write(&pointer, socket.display().to_string());
        written.context(format!("cannot write {}", pointer.display()))?;
        let serving = Arc::clone(session);
        let thread = thread("control", move || serve(&listener, &serving))?;
        Ok(Self { pointer, socket, session: Arc::clone(session), thread: Some(thread) })
    }
}

impl Drop for ControlSocket {
    fn drop(&mut self) {
        self.session.end();
        let _ = std::fs::remove_file(&self.pointer);
        // Wakes the thread, which then sees the flag and ends.
        let _ = UnixStream::connect(&self.socket);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Sends a command to the lab that runs in `home`, and prints its output. Returns whether the
/// command succeeded.
pub fn send(home: &Path, command: &str, out: &mut dyn Write) -> Result<bool> {
    let mut stream = connect(home)?;
    let gone = "the lab went away";
    writeln!(stream, "{}", command.replace('\n', " ")).context(gone)?;
    for line in BufReader::new(stream).lines() {
        match serde_json::from_str(&line.context(gone)?) {
            Ok(Reply::Output(text)) => {
                let written = out.write_all(text.as_bytes());
                // The reader of the output closed it, for example `head`.
                if written.and_then(|()| out.flush()).is_err() {
                    return Ok(true);
                }
            }
            Ok(Reply::Done) => return Ok(true),
            Ok(Reply::Failed(why)) => {
                let _ = writeln!(out, "{why}");
                return Ok(false);
            }
            Err(error) => {
                let why = format!("cannot parse the lab's reply: {error}");
                return Err(Error::Command(why));
            }
        }
    }
    Err(Error::Command(gone.to_owned()))
}

/// Whether a lab runs in this home.
pub fn is_running(home: &Path) -> bool {
    connect(home).is_ok()
}

fn connect(home: &Path) -> Result<UnixStream> {
    let none = || {
        let home = home.display();
        let why = format!(
            "no lab is running in {home}: start one with `kodo lab`, or wait until it has built its image"
        );
        Error::Command(why)
    };
    let path = std::fs::read_to_string(home.join(POINTER_FILE)).map_err(|_| none())?;
    UnixStream::connect(path.trim()).map_err(|_| none())
}

fn serve(listener: &UnixListener, session: &Arc<Session>) {
    for stream in listener.incoming().map_while(std::result::Result::ok) {
        if session.is_over() {
            return;
        }
        let session = Arc::clone(session);
        // If no thread starts, the client sees its connection close.
        let _ = thread("command", move || serve_command(&stream, &session));
    }
}

/// Executes one command. It is cancelled if its client disconnects.
fn serve_command(stream: &UnixStream, session: &Session) {
    let mut line = String::new();
    let mut reader = BufReader::new(std::io::Read::take(stream, LINE_MAX));
    if reader.read_line(&mut line).is_err() {
        return;
    }
    let last = match session.run(&line) {
        Ok(Outcome::Output(text)) => {
            if !send_reply(stream, &Reply::Output(text)) {
                return;
            }
            Reply::Done
        }
        Ok(Outcome::Watch(node)) => {
            if let Some(node) = node {
                watch(stream, session, &node);
            }
            Reply::Done
        }
        Ok(Outcome::Quit) => {
            session.end();
            Reply::Done
        }
        Err(error) => Reply::Failed(format!("error: {error}")),
    };
    send_reply(stream, &last);
}

/// Sends one line of the answer. Returns whether the client is still connected.
fn send_reply(mut stream: &UnixStream, reply: &Reply) -> bool {
    let text = serde_json::to_string(reply).unwrap_or_default();
    writeln!(stream, "{text}").is_ok()
}

/// Sends new lines of a console until the client disconnects or the lab ends.
fn watch(stream: &UnixStream, session: &Session, node: &str) {
    let journal = session.lab().journal();
    let mut seen = journal.len();
    while !session.is_over() {
        journal.wait(seen, Instant::now() + POLL_INTERVAL);
        let entries = journal.from(seen);
        seen += entries.len();
        let lines = entries.iter();
        let lines = lines.filter_map(|entry| entry.event.console_line(node));
        let text = lines.map(|line| line + "\n").collect();
        // An empty message also shows whether the client is still connected.
        if !send_reply(stream, &Reply::Output(text)) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn send_fails_if_no_lab_is_running() {
        let home = tempfile::tempdir().unwrap();
        let reports = |home: &Path| send(home, "status", &mut Vec::new()).unwrap_err().to_string();
        assert!(reports(home.path()).contains("no lab is running"));
        std::fs::write(home.path().join(POINTER_FILE), "/nowhere/s/control").unwrap();
        assert!(reports(home.path()).contains("start one with"));
    }
}
