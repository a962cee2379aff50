//! The privileged helper processes. They do everything that may block, so that PID 1 never does.

pub(crate) mod balancer;
pub(crate) mod bgp;
mod block_devices;
pub(crate) mod dev;
pub(crate) mod feeder;
pub(crate) mod files;
pub(crate) mod filter;
mod module_index;
pub(crate) mod net;
pub(crate) mod proxy;
pub(crate) mod slots;
pub(crate) mod state_partition;
pub(crate) mod storage;
pub(crate) mod svc;
mod tools;
mod uevent;
pub(crate) mod volume;
mod whole_disk;

pub(crate) use module_index::ModuleIndex;

use std::fs::{File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use kodo_node::io::Exit;
use kodo_sys::process::ProcessExit;

/// Runs the calling test again in a process of its own, and returns true. In that process, returns
/// false.
///
/// Some helpers reap every child of their process, which would take the children of other tests.
#[cfg(test)]
pub(crate) fn has_run_in_own_process() -> bool {
    const IS_INNER: &str = "KODO_TEST_IN_OWN_PROCESS";
    static ONE_AT_A_TIME: std::sync::Mutex<()> = std::sync::Mutex::new(());
    if std::env::var_os(IS_INNER).is_some() {
        return false;
    }
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    let mut test = std::process::Command::new(std::env::current_exe().expect("its program"));
    test.args(["--include-ignored", "--exact"])
        .args(std::thread::current().name())
        .env(IS_INNER, "1");
    let output = test.output().expect("it starts");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(
        printed.contains("ok. 1 passed"),
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    true
}

/// Lists the entries of a directory. The list is empty if the directory does not exist.
fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).into_iter().flatten();
    entries.filter_map(|entry| Some(entry.ok()?.path())).collect()
}

/// Replaces a file atomically, by writing `PATH.new` with this mode and renaming it.
fn replace(path: &Path, content: &[u8], mode: u32) -> std::io::Result<()> {
    let new = path.with_added_extension("new");
    let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&new)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(content)?;
    std::fs::rename(new, path)
}

/// This program.
pub(crate) const SELF: &str = "/proc/self/exe";

/// Converts a process's exit status to the type that the node uses.
pub(crate) fn exit(ended: ProcessExit) -> Exit {
    match ended {
        ProcessExit::Code(code) => Exit::Code(code),
        ProcessExit::Signal(signal) => Exit::Signal(signal),
    }
}

/// The [`Unserved`](kodo_node::io::Unserved) value of one balancer or route whose servers have no
/// known state: possibly unserved, but not certainly. Its timing comes from the health check.
pub(crate) fn unknown_servers(
    check: &kodo_settings::balancer::Check,
) -> kodo_node::io::UnservedCounts {
    kodo_node::io::UnservedCounts {
        certainly: 0,
        possibly: 1,
        round: check.interval + check.timeout,
        is_hasty: check.fall == 1,
    }
}
