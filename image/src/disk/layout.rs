//! Chooses the sizes of the A/B slots and the state partitions of `kodo.img`.

use kodo_sealed::slot::PLACE;

use super::MIB;
use crate::error::{Error, Result};
use crate::report::size;

/// Default size of a slot. It takes a site of 256 MB beside a large service.
const SLOT: u64 = 512 * MIB;
/// Default size of a state partition. It takes two versions of such a site.
const STATE: u64 = 640 * MIB;
/// The smallest state partition that a node can use.
const SMALLEST_STATE: u64 = MIB;
/// Everything else: the partitions before slot a, and the backup tables.
const OVERHEAD: u64 = PLACE + MIB;

/// The sizes that the user chose, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sizes {
    /// Size of each slot.
    pub slot: Option<u64>,
    /// Size of each state partition.
    pub state: Option<u64>,
    /// Limit for the whole image. The sizes that are not set shrink to fit.
    pub total: Option<u64>,
}

/// Sizes in bytes, each a multiple of a mebibyte.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) slot: u64,
    pub(super) state: u64,
}

impl Sizes {
    /// The layout for `content` bytes in a slot, and for this number of state partitions.
    pub(super) fn layout(self, content: u64, states: u64) -> Result<Layout> {
        let whole = |bytes: u64| bytes / MIB * MIB;
        let [slot, state] =
            [self.slot, self.state].map(|set| set.map(|size| size.next_multiple_of(MIB)));
        if let Some(slot) = slot.filter(|slot| *slot < content) {
            return Err(Error::new(format!(
                "the image does not fit into a slot of {}",
                size(slot)
            ))
            .next(format!("use --slot-size {}M or more", content.div_ceil(MIB))));
        }
        let smallest =
            Layout { slot: slot.unwrap_or(content), state: state.unwrap_or(SMALLEST_STATE) };
        let needed = OVERHEAD + 2 * smallest.slot + states * smallest.state;
        let total = self.total.unwrap_or(u64::MAX);
        if total < needed {
            return Err(Error::new(format!("kodo.img does not fit into {}", size(total)))
                .because(format!("it needs {}", size(needed)))
                .next("use a larger disk or smaller sizes; with --to, the space ends at the first partition that is kept"));
        }
        let room = total - OVERHEAD;
        // A later image may be half as large again.
        let with_growth = (content * 3 / 2).next_multiple_of(MIB);
        let slot = slot.unwrap_or_else(|| {
            let share = whole(room / (2 * SLOT / MIB + states * STATE / MIB) * (SLOT / MIB));
            let largest = whole((room - states * smallest.state) / 2);
            share.min(SLOT).max(with_growth).min(largest)
        });
        let state = state.unwrap_or_else(|| whole((room - 2 * slot) / states).min(STATE));
        Ok(Layout { slot, state })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Slot and state partition, with all sizes in mebibytes.
    fn layout(sizes: [Option<u64>; 3], content: u64) -> Result<(u64, u64)> {
        let [slot, state, total] = sizes.map(|set| set.map(|size| size * MIB));
        let layout = Sizes { slot, state, total }.layout(content * MIB, 1)?;
        Ok((layout.slot / MIB, layout.state / MIB))
    }

    #[test]
    fn defaults_take_a_large_site_and_grow_with_the_image() {
        assert_eq!(layout([None; 3], 24).unwrap(), (512, 640));
        assert_eq!(layout([None, None, Some(7600)], 24).unwrap(), (512, 640));
        assert_eq!(layout([None; 3], 400).unwrap(), (600, 640));
        assert_eq!(layout([Some(64), Some(2048), None], 24).unwrap(), (64, 2048));
    }

    #[test]
    fn every_disk_that_can_hold_two_images_is_used() {
        let smallest = 12 + 2 * 24 + 1;
        for total in smallest..2000 {
            let (slot, state) = layout([None, None, Some(total)], 24).unwrap();
            assert!(slot >= 24 && state >= 1 && 12 + 2 * slot + state <= total, "{total}");
        }
        let error = layout([None, None, Some(smallest - 1)], 24).unwrap_err();
        assert!(error.to_string().contains("it needs 64.0 MB"), "{error}");
    }

    #[test]
    fn a_size_that_is_set_never_shrinks() {
        assert_eq!(layout([Some(100), None, Some(256)], 24).unwrap(), (100, 44));
        assert_eq!(layout([None, Some(180), Some(256)], 24).unwrap(), (32, 180));
        assert!(layout([Some(200), None, Some(256)], 24).is_err());
        let error = layout([Some(23), None, None], 24).unwrap_err();
        assert!(error.to_string().contains("--slot-size 24M"), "{error}");
    }
}
