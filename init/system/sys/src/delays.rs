//! Where a thread's time has gone, from the kernel's accounting.
//!
//! Read first: `Documentation/scheduler/sched-stats.rst`, and proc_stat(5).

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use crate::Result;
use crate::processors::RESERVED;

/// Cumulative times of a thread, and of the processor that is reserved for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SchedTimes {
    /// The thread ran.
    pub running: Duration,
    /// It waited in the run queue.
    pub queued: Duration,
    /// The hypervisor withheld the [`RESERVED`] processor.
    pub stolen: Duration,
    /// That processor handled interrupts.
    pub interrupts: Duration,
}

/// The open files of the accounting. Reading them allocates nothing in this process.
#[derive(Debug)]
pub struct SchedStatFiles {
    thread: File,
    processors: File,
}

impl SchedStatFiles {
    /// Opens the accounting files for the calling thread.
    pub fn open() -> Result<SchedStatFiles> {
        Ok(SchedStatFiles {
            thread: File::open("/proc/thread-self/schedstat")?,
            processors: File::open("/proc/stat")?,
        })
    }

    /// Reads the current totals.
    #[must_use]
    pub fn read(&self) -> Option<SchedTimes> {
        let mut thread = [0; 64];
        let mut processors = [0; 512];
        parse(
            read_start(&self.thread, &mut thread)?,
            read_start(&self.processors, &mut processors)?,
        )
    }
}

fn read_start<'a>(file: &File, buffer: &'a mut [u8]) -> Option<&'a str> {
    let len = file.read_at(buffer, 0).ok()?;
    str::from_utf8(&buffer[..len]).ok()
}

fn parse(thread: &str, processors: &str) -> Option<SchedTimes> {
    let field = |line: &str, n| line.split_ascii_whitespace().nth(n)?.parse::<u64>().ok();
    // The first line has the sums of all processors. The unit is a hundredth of a second.
    let ticks =
        |n| Some(Duration::from_millis(field(processors.lines().nth(1 + RESERVED)?, n)? * 10));
    // Columns 6, 7 and 8 of `/proc/stat` are irq, softirq and steal.
    Some(SchedTimes {
        running: Duration::from_nanos(field(thread, 0)?),
        queued: Duration::from_nanos(field(thread, 1)?),
        stolen: ticks(8)?,
        interrupts: ticks(6)? + ticks(7)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_those_of_the_reserved_processor() {
        let times =
            parse("5000000 7000000 3\n", "cpu  9 9 9 9 9 9 9 9 0 0\ncpu0 1 2 3 4 5 6 7 8 0 0\n");
        let [running, queued, stolen, interrupts] = [5, 7, 80, 130].map(Duration::from_millis);
        assert_eq!(times, Some(SchedTimes { running, queued, stolen, interrupts }));
    }
}
