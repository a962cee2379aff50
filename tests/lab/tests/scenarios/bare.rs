//! QEMU without the lab, and requests to the node in it.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const BOOT: Duration = Duration::from_secs(180);
/// Interval between requests. QEMU does not report when the guest's end of a forwarded port is
/// ready.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of a request. A forwarded port accepts connections before the guest does.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The nodes of the example.
pub(crate) const NODES: [&str; 2] = ["node1", "node2"];

/// The operator's token of the example.
pub(crate) const TOKEN: &str = "kodo-example-token";

/// A QEMU or a server process, which ends with the test in any case.
pub(crate) struct ChildGuard(Child);

impl ChildGuard {
    /// An emulator without devices.
    pub(crate) fn qemu() -> Command {
        Self::qemu_of(Command::new("env"))
    }

    /// Appends the command line of such an emulator to another command.
    pub(crate) fn qemu_of(mut qemu: Command) -> Command {
        let words = "setpriv --pdeathsig KILL qemu-system-x86_64 -accel tcg -cpu max -nodefaults -display none";
        qemu.args(words.split(' '));
        qemu
    }

    pub(crate) fn start(qemu: &mut Command) -> Self {
        let child = qemu.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        Self(child.expect("the program starts"))
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        // The process may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs `kodo` as the example's operator, with its command line appended to another command.
/// Returns the output, and whether it succeeded.
pub(crate) fn kodo(mut command: Command, nodes: &str, words: &[&str]) -> (String, bool) {
    command.arg(kodo_tests_lab::command()).args(["--node", nodes]).args(words);
    let done = command.env("KODO_TOKEN", TOKEN).output();
    let done = done.expect("the command runs");
    let printed = [done.stdout, done.stderr].concat();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    (printed, done.status.success())
}

/// A free loopback port.
pub(crate) fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.local_addr().expect("its address").port()
}

/// Polls a condition outside of this process.
pub(crate) fn wait_until(what: &str, is_met: impl Fn() -> bool) {
    let deadline = Instant::now() + BOOT;
    while !is_met() {
        assert!(Instant::now() < deadline, "waited {BOOT:?} in vain for {what}");
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

/// Requests the page until one of these nodes answers. Returns its name.
pub(crate) fn wait_page<'a>(
    port: u16,
    nodes: &[&'a str],
    pair: &mut [ChildGuard],
    consoles: &Path,
) -> &'a str {
    let until = Instant::now() + BOOT;
    while Instant::now() < until {
        let page = kodo_tests_lab::get(port, "/", REQUEST_TIMEOUT).to_lowercase();
        let served = page.starts_with("http/1.1 200");
        let is_from = |node: &&&str| served && page.contains(&format!("x-kodo-node: {node}"));
        if let Some(node) = nodes.iter().find(is_from) {
            return node;
        }
        for machine in &mut *pair {
            let ended = machine.0.try_wait().expect("a child");
            assert!(ended.is_none(), "a QEMU ended: {ended:?}");
        }
        std::thread::park_timeout(POLL_INTERVAL);
    }
    let console = |node: &&str| std::fs::read_to_string(consoles.join(node)).unwrap_or_default();
    let consoles: Vec<String> = NODES.iter().map(console).collect();
    panic!("no page from {nodes:?} within {BOOT:?}; the consoles:\n{}", consoles.join("\n"));
}
