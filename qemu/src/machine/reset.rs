//! Recognises the firmware's own reset, which follows each reset of a machine. Both count as one.
//!
//! The firmware's reset comes after very little work. Elapsed time alone does not show that,
//! because a busy host may stall QEMU in between. Nor does processor time, because the lab may read
//! it late.

use std::time::Duration;

/// The firmware's reset comes within this much elapsed time, or this much processor time.
const FIRMWARE: Duration = Duration::from_millis(500);
/// The unit of processor time in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// When a machine was reset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// QEMU's own timestamp of the event.
    at: Duration,
    /// The processor time that QEMU had used.
    work: Option<Duration>,
}

impl Moment {
    pub(super) fn new(at: Duration, qemu: Option<u32>) -> Moment {
        Moment { at, work: qemu.and_then(processor_time) }
    }

    /// Whether a reset by the guest at this moment is the firmware's, after the one at `before`.
    pub(super) fn completes(self, before: Moment) -> bool {
        let work = self.work.zip(before.work).and_then(|(now, then)| now.checked_sub(then));
        self.at.saturating_sub(before.at) < FIRMWARE || work.is_some_and(|work| work < FIRMWARE)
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
        let moment = |at, work| Moment {
            at: Duration::from_millis(at),
            work: Some(Duration::from_millis(work)),
        };
        assert!(moment(5_000, 20).completes(moment(0, 0)), "QEMU was stalled");
        assert!(moment(20, 5_000).completes(moment(0, 0)), "the lab was stalled");
        assert!(!moment(5_000, 3_000).completes(moment(0, 0)), "the machine has booted");
        assert!(Moment::new(Duration::ZERO, Some(std::process::id())).work.is_some());
    }
}
