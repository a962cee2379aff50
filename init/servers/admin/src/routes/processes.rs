//! `GET /v1/processes`: reads every process from `/proc` (`proc_pid_stat(5)`).

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use kodo_api::{ErrorCode, Process, Processes};

use crate::clock::uptime_ms;
use crate::http::access::Operator;
use crate::http::reply::{Failure, Json};

/// The kernel's units on x86-64.
const TICK_MS: u64 = 10;
const PAGE: u64 = 4096;
/// `PF_KTHREAD`.
const KERNEL_THREAD: u64 = 0x0020_0000;

/// Reads one process from its directory in `/proc`. `now_ms` is the uptime. `None` if the process
/// has just ended, or if the directory is not a process.
fn read(directory: &Path, now_ms: u64) -> Option<Process> {
    let pid = directory.file_name()?.to_str()?.parse().ok()?;
    // A process chooses its own name.
    let text = |name| {
        std::fs::read(directory.join(name))
            .ok()
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    };
    let stat = text("stat")?;
    let pages = text("statm")?;
    let cgroup = text("cgroup")?;
    let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
    let fields: Vec<_> = rest.split(' ').collect();
    let field = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    let flags = field(9)?;
    let user_ticks = field(14)?;
    let system_ticks = field(15)?;
    let threads = field(20)?;
    let started_at = field(22)?;
    let mut pages = pages.split(' ').skip(1).map(str::parse::<u64>);
    let resident = pages.next()?.ok()?;
    let shared = pages.next()?.ok()?;
    let state = match fields[0] {
        "R" => "running",
        "D" => "blocked",
        "T" | "t" => "stopped",
        "Z" | "X" => "zombie",
        _ => "sleeping",
    };
    Some(Process {
        pid,
        name: name.to_owned(),
        service: cgroup.trim_end().strip_prefix("0::/services/").map(str::to_owned),
        kernel: flags & KERNEL_THREAD != 0,
        user: directory.metadata().ok()?.uid(),
        state: state.to_owned(),
        threads,
        processor_ms: (user_ticks + system_ticks) * TICK_MS,
        age_ms: now_ms.saturating_sub(started_at * TICK_MS),
        memory: resident.saturating_sub(shared) * PAGE,
    })
}

fn all() -> std::io::Result<Processes> {
    let uptime_ms = uptime_ms();
    let processes =
        std::fs::read_dir("/proc")?.flatten().filter_map(|entry| read(&entry.path(), uptime_ms));
    Ok(Processes { uptime_ms, processes: processes.collect() })
}

/// Handles `GET /v1/processes`.
pub(crate) async fn show(_: Operator) -> Result<Json<Processes>, Failure> {
    /// One thread at most reads, because a process that is being replaced can hold it up.
    static READER: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let turn = READER.lock().await;
    // The thread holds the lock until it has finished, even if the request is cancelled.
    let read = tokio::task::spawn_blocking(move || (all(), turn).0).await;
    read.unwrap_or_else(|error| Err(error.into())).map(Json).map_err(|error| {
        Failure::new(
            ErrorCode::Unavailable,
            format!("the processes cannot be read: {error}"),
            "try again",
        )
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn own_memory_is_counted() {
        let own = || {
            super::all()
                .unwrap()
                .processes
                .into_iter()
                .find(|process| process.pid == std::process::id())
                .unwrap()
        };
        let before = own();
        let memory = std::hint::black_box(vec![1_u8; 64 << 20]);
        let after = own();
        assert!(after.memory >= before.memory + memory.len() as u64 / 2, "{before:?} {after:?}");
        assert!(
            !after.kernel
                && after.threads > 1
                && after.name.starts_with("kodo_admin")
                && after.age_ms < 3_600_000,
            "{after:?}"
        );
    }
}
