//! Sets of processors, as the kernel lists them, and the affinity of this thread.

use std::collections::BTreeSet;
use std::path::Path;

use rustix::thread::{CpuSet, sched_setaffinity};

use crate::Result;

/// The processor of PID 1. On a machine with several, it handles no packets of clients.
pub const RESERVED: usize = 0;

/// The numbers of some processors.
pub type Processors = BTreeSet<usize>;

/// Parses a list such as `0-3,8`.
#[must_use]
pub fn parse(list: &str) -> Processors {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    list.trim().split(',').filter_map(range).flatten().collect()
}

/// Reads a list of processors from a file in `/sys` or `/proc`. The set is empty if the file cannot
/// be read.
#[must_use]
pub fn listed(path: impl AsRef<Path>) -> Processors {
    parse(&std::fs::read_to_string(path).unwrap_or_default())
}

/// The processors that the kernel uses.
#[must_use]
pub fn online() -> Processors {
    listed("/sys/devices/system/cpu/online")
}

/// The processors of the NUMA node to which a NIC is attached. `None` if the machine has one node.
#[must_use]
pub fn near(nic: &str) -> Option<Processors> {
    let read = |file| std::fs::read_to_string(format!("/sys/class/net/{nic}/device/{file}")).ok();
    // The device of a virtio NIC lies below its PCI device. -1 means that the firmware names no
    // node.
    let node =
        read("numa_node").or_else(|| read("../numa_node"))?.trim().parse().unwrap_or(0_usize);
    let own = listed(format!("/sys/devices/system/node/node{node}/cpulist"));
    (!own.is_empty() && own != online()).then_some(own)
}

/// Formats processors as a list such as `0-3,8`. The inverse of [`parse`].
#[must_use]
pub fn list(processors: &Processors) -> String {
    let all: Vec<_> = processors.iter().copied().collect();
    let ranges = all.chunk_by(|one, next| one + 1 == *next).map(|range| match range {
        [first, .., last] => format!("{first}-{last}"),
        _ => range[0].to_string(),
    });
    ranges.collect::<Vec<_>>().join(",")
}

/// Formats processors as the kernel's hexadecimal bit mask: groups of 32 bits, separated by commas,
/// the highest first.
#[must_use]
pub fn mask(processors: &Processors) -> String {
    let word = |number: usize| {
        let bits = processors
            .range(32 * number..32 * (number + 1))
            .map(|processor| 1_u32 << (processor % 32));
        format!("{:x}", bits.sum::<u32>())
    };
    (0..=processors.last().map_or(0, |last| last / 32))
        .rev()
        .map(word)
        .collect::<Vec<_>>()
        .join(",")
}

/// Lets this thread, and what it starts later, run only on the [`RESERVED`] processor.
pub fn stay_on_reserved() -> Result<()> {
    let mut set = CpuSet::new();
    set.set(RESERVED);
    Ok(sched_setaffinity(None, &set)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_and_masks_have_the_kernels_form() {
        let processors = parse("1-3,8,64-65\n");
        assert_eq!(
            (list(&processors), mask(&processors)),
            ("1-3,8,64-65".into(), "3,0,10e".into())
        );
        assert_eq!(mask(&parse("")), "0");
    }
}
