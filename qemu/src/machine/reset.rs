//! Recognises the firmware's own reset, which follows each reset of a machine. Both count as one.
//!
//! The firmware's reset comes after very little work. Elapsed time alone does not show that,
//! because a busy host may stall QEMU in between. Nor does processor time, because the lab may read
//! it late.

use std::time::Duration;

/// The firmware's reset comes within this much elapsed time, or this much processor time.
const FIRMWARE_RESET_WITHIN: Duration = Duration::from_millis(500);
/// The unit of processor time in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// When a machine was reset.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResetTime {
    /// QEMU's own timestamp of the event.
    at: Duration,
    /// The processor time that QEMU had used.
    cpu_time: Option<Duration>,
}

impl ResetTime {
    pub(super) fn new(at: Duration, qemu: Option<u32>) -> ResetTime {
        ResetTime { at, cpu_time: qemu.and_then(processor_time) }
    }

    /// Whether a reset by the guest at this moment is the firmware's, after the one at `before`.
    pub(super) fn is_firmware_reset_after(self, before: ResetTime) -> bool {
        let cpu_time =
            self.cpu_time.zip(before.cpu_time).and_then(|(now, then)| now.checked_sub(then));
        self.at.saturating_sub(before.at) < FIRMWARE_RESET_WITHIN
            || cpu_time.is_some_and(|cpu_time| cpu_time < FIRMWARE_RESET_WITHIN)
    }
}

/// The sum of `utime` and `stime`, fields 14 and 15 in proc_pid_stat(5).
fn processor_time(pid: u32) -> Option<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
    fields.map(|ticks| Some(TICK * ticks.parse::<u32>().ok()?)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_does_not_split_one_reset_in_two() {
        let moment = |at, cpu_time| ResetTime {
            at: Duration::from_millis(at),
            cpu_time: Some(Duration::from_millis(cpu_time)),
        };
        assert!(moment(5_000, 20).is_firmware_reset_after(moment(0, 0)), "QEMU was stalled");
        assert!(moment(20, 5_000).is_firmware_reset_after(moment(0, 0)), "the lab was stalled");
        assert!(
            !moment(5_000, 3_000).is_firmware_reset_after(moment(0, 0)),
            "the machine has booted"
        );
        assert!(ResetTime::new(Duration::ZERO, Some(std::process::id())).cpu_time.is_some());
    }
}
