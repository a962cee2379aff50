//! The longest time from the last feeding of a watchdog to the reset.
//!
//! Owns the meaning of each driver's timeout, and the choice of a timeout that keeps the limit on
//! which other nodes base their takeover.

use std::time::Duration;

use kodo_sys::Result;

/// The longest timeout that a cluster file can set, in seconds.
const LONGEST: u32 = 60;

/// The latest reset after the last feeding, by the driver's name and timeout.
pub(super) fn latest_reset(driver: &str, timeout: Duration) -> Duration {
    match driver {
        "Software Watchdog" | "IPMI" | "SP5100 TCO timer" | "HPE iLO2+ HW Watchdog Timer" => {
            timeout
        }
        // It counts 1024 steps per second, with a PCI clock of 33 MHz divided by 2^15.
        "i6300ESB timer" => timeout * 1017 / 1000,
        // Intel's TCO resets when it expires for the second time, unless the firmware resets at the
        // first. The timer that ACPI describes (wdat_wdt) may be the same one.
        _ => timeout * 2,
    }
}

/// Sets the longest timeout whose reset comes within `bound` after the last feeding. If the device
/// has none, sets its shortest one. Returns the time of the latest reset, or `None` if the driver
/// accepts no timeout at all.
pub(super) fn choose_timeout(
    bound: Duration,
    latest: impl Fn(Duration) -> Duration,
    set_timeout: impl Fn(u32) -> Result<Duration>,
) -> Option<Duration> {
    let whole = u32::try_from(bound.as_secs()).map_or(LONGEST, |whole| whole.clamp(1, LONGEST));
    let mut shortest = None;
    for seconds in (1..=whole).rev() {
        let Ok(timeout) = set_timeout(seconds) else {
            continue;
        };
        if latest(timeout) <= bound {
            return Some(latest(timeout));
        }
        shortest = Some(seconds);
    }
    let mut left = shortest.into_iter().chain(whole + 1..=LONGEST);
    left.find_map(|seconds| set_timeout(seconds).ok()).map(latest)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    /// The timeout that is set in the end, and its latest reset, for a driver that accepts `range`.
    fn chosen_timeout(
        driver: &str,
        range: std::ops::RangeInclusive<u32>,
        bound: Duration,
    ) -> (u32, Option<Duration>) {
        let now = Cell::new(30);
        let set_timeout = |seconds| {
            if !range.contains(&seconds) {
                return Err(std::io::ErrorKind::InvalidInput.into());
            }
            now.set(seconds);
            Ok(Duration::from_secs(seconds.into()))
        };
        let reset = choose_timeout(bound, |timeout| latest_reset(driver, timeout), set_timeout);
        (now.get(), reset)
    }

    #[test]
    fn the_longest_timeout_that_keeps_the_bound_is_set() {
        let tco = |bound| chosen_timeout("iTCO_wdt", 3..=614, bound);
        assert_eq!(tco(ms(10_100)), (5, Some(ms(10_000))));
        assert_eq!(tco(ms(6_100)), (3, Some(ms(6_000))));
        let esb = |bound| chosen_timeout("i6300ESB timer", 1..=2046, bound);
        assert_eq!(esb(ms(2_100)), (2, Some(ms(2_034))));
        assert_eq!(esb(ms(10_100)), (9, Some(ms(9_153))));
        assert_eq!(
            chosen_timeout("Software Watchdog", 1..=65_535, ms(2_100)),
            (2, Some(ms(2_000)))
        );
    }

    #[test]
    fn device_that_cannot_meet_the_bound_gets_its_shortest_timeout() {
        for bound in [ms(1_100), ms(2_100), ms(5_100)] {
            let tco = chosen_timeout("iTCO_wdt", 3..=614, bound);
            assert_eq!(tco, (3, Some(ms(6_000))), "{bound:?}");
        }
        assert_eq!(chosen_timeout("iTCO_wdt", 100..=614, ms(2_100)), (30, None));
    }
}
