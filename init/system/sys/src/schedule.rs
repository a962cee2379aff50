//! Scheduling classes.

use std::fs;

use rustix::process::Pid;

use crate::{Result, check};

/// Makes this process real-time (`SCHED_FIFO`, 1 low to 99 high). Its children are not
/// (`SCHED_RESET_ON_FORK`). The kernel's throttle for real-time tasks stays active, so a busy loop
/// cannot stop the kernel.
pub fn set_real_time(priority: u8) -> Result<()> {
    let parameter = libc::sched_param { sched_priority: i32::from(priority) };
    let class = libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK;
    // SAFETY: pid 0 is this process and `parameter` is a valid sched_param for the call.
    check(unsafe { libc::sched_setscheduler(0, class, &raw const parameter) })?;
    Ok(())
}

/// Lowers the priority of this thread, and of what it starts: others get nine tenths of the
/// processor if they need it.
pub fn yield_to_others() -> Result<()> {
    rustix::process::setpriority_process(None, 10)?;
    Ok(())
}

/// Lowers this thread's nice value by 10, so that it gets nine tenths of a processor that it shares
/// with a normal thread.
pub fn raise_priority() -> Result<()> {
    rustix::process::nice(-10)?;
    Ok(())
}

/// Sets the nice value of the kernel's threads whose names begin so.
pub fn renice_kernel_threads(prefix: &str, nice: i32) -> Result<()> {
    // Any process can take such a name, but only the kernel's threads are children of kthreadd.
    let children = fs::read_to_string("/proc/2/task/2/children")?;
    let has_prefix = |pid: &&str| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.starts_with(prefix))
    };
    let matching = children.split_whitespace().filter(has_prefix);
    for pid in matching.filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
        rustix::process::setpriority_process(Some(pid), nice)?;
    }
    Ok(())
}
