//! Runs the commands of `docs/start/tutorial.md` in an empty directory, and compares their output.
//!
//! In a `console` block, each line after `$ ` is a command for the shell, and the lines below it
//! must appear in its output in that order. Numbers and spacing may differ, and `…` stands for any
//! text. The command `kodo lab` keeps running, as in the reader's first terminal.
//!
//! Concerns: `docs/start/tutorial` `commands/init` `cli/src/output`

use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const TUTORIAL: &str = include_str!("../../../../docs/start/tutorial.md");
/// The port of the tutorial's page. The test uses a free one instead.
const PORT: &str = "8080";
/// Time for the lab to build its image and to start. A checkout may compile first.
const START: Duration = Duration::from_secs(840);

/// The running lab. It exits when its input is closed.
struct FirstTerminal(Child);

impl Drop for FirstTerminal {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "long"]
fn the_tutorial_prints_what_it_shows() {
    let home = tempfile::tempdir().expect("a home");
    let bin = tempfile::tempdir().expect("a bin");
    symlink(kodo_tests_lab::command(), bin.path().join("kodo")).expect("a link");
    let free = TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr());
    let port = free.expect("a free port").port().to_string();
    let shell = |line: &str| {
        let path = format!("{}:{}", bin.path().display(), std::env::var("PATH").expect("PATH"));
        let mut command = Command::new("sh");
        command.args(["-c", &format!("exec 2>&1; {}", line.replace(PORT, &port))]);
        command.current_dir(home.path()).env("PATH", path).env("no_proxy", "*");
        command
    };
    let mut wrong = String::new();
    let mut running = None;
    let steps = steps();
    assert!(steps.len() >= 8, "the tutorial has its commands in `console` blocks");
    for (line, shown) in steps {
        let output = if line == "kodo lab" {
            let mut lab = shell(&format!("exec {line} --port {PORT} >terminal 2>&1"));
            let lab = running.insert(FirstTerminal(lab.stdin(Stdio::piped()).spawn().expect("sh")));
            wait_started(lab, &home.path().join("terminal"), &shown)
        } else {
            let output = shell(line).output().expect("sh");
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            assert!(output.status.success(), "{wrong}$ {line}\n{text}{}", output.status);
            text
        };
        println!("$ {line}\n{output}");
        if let Some(missing) = first_missing_line(&shown, &output) {
            wrong += &format!("`{line}` does not print: {missing}\n");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

/// Each command with the output that the tutorial shows.
fn steps() -> Vec<(&'static str, Vec<&'static str>)> {
    let mut steps: Vec<(_, Vec<_>)> = Vec::new();
    let blocks = TUTORIAL.split("```console\n").skip(1);
    for line in blocks.filter_map(|rest| rest.split("```").next()).flat_map(str::lines) {
        match line.strip_prefix("$ ") {
            Some(command) => steps.push((command, Vec::new())),
            None => steps.last_mut().expect("a block begins with a command").1.push(line),
        }
    }
    steps
}

/// Waits until the lab has printed these lines or has exited. Returns its output.
fn wait_started(lab: &mut FirstTerminal, terminal: &Path, shown: &[&str]) -> String {
    let deadline = Instant::now() + START;
    loop {
        let exited = lab.0.try_wait().expect("a child").is_some();
        let output = std::fs::read_to_string(terminal).unwrap_or_default();
        if first_missing_line(shown, &output).is_none() {
            return output;
        }
        assert!(!exited && Instant::now() < deadline, "the lab did not start:\n{output}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// The first of the lines shown that the output lacks.
fn first_missing_line<'a>(shown: &[&'a str], output: &str) -> Option<&'a str> {
    let mut lines = output.lines().map(normalize);
    let mut expected = shown.iter().copied().filter(|line| !matches!(line.trim(), "" | "…"));
    expected.find(|line| !lines.any(|printed| line_matches(&normalize(line), &printed)))
}

/// Whether a printed line equals a line of the tutorial, in which `…` stands for any text.
fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((first, rest)) = shown.split_once('…') else { return shown == printed };
    let Some(after) = printed.strip_prefix(first) else { return false };
    (0..=after.len()).filter_map(|at| after.get(at..)).any(|tail| line_matches(rest, tail))
}

/// A line with single spaces, and with `0` for each number that is not a part of a name.
fn normalize(line: &str) -> String {
    let mut text = String::new();
    let mut in_number = false;
    for c in line.split_whitespace().collect::<Vec<_>>().join(" ").chars() {
        let starts = c.is_ascii_digit() && !text.ends_with(char::is_alphanumeric);
        if starts {
            text.push('0');
        }
        in_number = starts || in_number && c.is_ascii_digit();
        if !in_number {
            text.push(c);
        }
    }
    text
}
