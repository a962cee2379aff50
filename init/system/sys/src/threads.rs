//! What the threads of a cgroup are doing at this moment, from `/proc`.

use std::fs;
use std::path::Path;

/// `PF_EXITING`, among the flags of a thread.
const EXITING: u32 = 4;
const UNTIMED_WAITS: [i64; 5] =
    [libc::SYS_flock, libc::SYS_pause, libc::SYS_rt_sigsuspend, libc::SYS_wait4, libc::SYS_waitid];
const DESCRIPTOR_WAITS: [i64; 17] = [
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_select,
    libc::SYS_pselect6,
    libc::SYS_io_uring_enter,
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_sendto,
    libc::SYS_sendmsg,
    libc::SYS_sendfile,
];

/// What a thread does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ThreadActivity {
    /// It runs, or waits for a processor.
    Runs,
    /// It is ending, and never runs its program again.
    Exits,
    /// A signal or a debugger has stopped it.
    Stopped,
    /// It waits in the kernel, where no signal wakes it.
    Blocked,
    /// It waits for data on a descriptor, or for room in one.
    Polls,
    /// It waits for a lock, a child or a signal, without a time limit.
    Locked,
    /// It waits for something else, such as a timer.
    Sleeps,
}

/// Returns what each thread of the cgroup in this directory is doing. The list is empty if the
/// cgroup cannot be read.
#[must_use]
pub fn of(cgroup: &Path) -> Vec<ThreadActivity> {
    let threads = fs::read_to_string(cgroup.join("cgroup.threads")).unwrap_or_default();
    // A thread may end meanwhile.
    threads.lines().filter_map(read_activity).collect()
}

/// Reads what the thread with this id is doing. Returns `None` if it has ended.
fn read_activity(thread: &str) -> Option<ThreadActivity> {
    let read = |name: &str| fs::read_to_string(format!("/proc/{thread}/task/{thread}/{name}")).ok();
    let stat = read("stat")?;
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
    let state = fields.next()?;
    let flags = fields.nth(5)?.parse::<u32>().ok()?;
    Some(match state {
        _ if flags & EXITING != 0 => ThreadActivity::Exits,
        "R" => ThreadActivity::Runs,
        "T" | "t" => ThreadActivity::Stopped,
        "D" => ThreadActivity::Blocked,
        _ => classify_syscall(&read("syscall").unwrap_or_default()),
    })
}

/// Classifies a sleeping thread by its system call. `call` is the content of its file `syscall`:
/// see proc_pid_syscall(5).
fn classify_syscall(call: &str) -> ThreadActivity {
    let mut words = call.split_ascii_whitespace();
    match words.next().and_then(|number| number.parse().ok()) {
        // The fourth argument is the timeout, and null means none.
        Some(libc::SYS_futex) if words.nth(3) == Some("0x0") => ThreadActivity::Locked,
        Some(call) if UNTIMED_WAITS.contains(&call) => ThreadActivity::Locked,
        Some(call) if DESCRIPTOR_WAITS.contains(&call) => ThreadActivity::Polls,
        _ => ThreadActivity::Sleeps,
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::{Arc, Mutex, mpsc};
    use std::time::{Duration, Instant};

    use super::*;

    /// Runs `work` in a thread, and waits until that thread shows the expected activity.
    fn wait_for_activity(expected: ThreadActivity, work: impl FnOnce() + Send + 'static) {
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            sender.send(rustix::thread::gettid().as_raw_nonzero().to_string()).unwrap();
            work();
        });
        let thread = receiver.recv().unwrap();
        let end = Instant::now() + Duration::from_secs(10);
        while read_activity(&thread) != Some(expected) {
            assert!(Instant::now() < end, "{:?}, not {expected:?}", read_activity(&thread));
            std::thread::yield_now();
        }
    }

    #[test]
    fn waiting_for_a_lock_differs_from_waiting_for_data_or_time() {
        let lock = Arc::new(Mutex::new(()));
        let other = Arc::clone(&lock);
        let _held = lock.lock();
        wait_for_activity(ThreadActivity::Locked, move || drop(other.lock()));
        let (mut reader, _writer) = std::io::pipe().unwrap();
        wait_for_activity(ThreadActivity::Polls, move || drop(reader.read(&mut [0])));
        wait_for_activity(ThreadActivity::Sleeps, || {
            std::thread::park_timeout(Duration::from_secs(20));
        });
    }
}
