//! The lease arithmetic: how long a taker must wait for a holder that it cannot hear.
//!
//! Owns pure functions. `kodo-config` refuses files by them, and the engine asserts them again.
//!
//! A holder's lease runs for L on the holder's clock, from the moment it *sent* the newest
//! heartbeat that the decider received. Then the holder releases within R. The decider counts on
//! its own clock from the moment it *received* that heartbeat, which is later. Each clock may be
//! off by [`RHO_PERCENT`], so the decider waits W = (1 + rho) * (L / (1 - rho) + R).
//!
//! A healthy holder's lease must outlast the confirmation of its heartbeats. The confirmation comes
//! with the next heartbeat of another member, a keepalive later at most. If the lease is too short
//! for that, the member answers at once.

use crate::limits;
use crate::types::Now;

/// How far a clock's rate may be off, in percent. Quartz is a hundred times better, but a virtual
/// machine on a busy host is not.
pub const RHO_PERCENT: u128 = 1;

/// On a working network, a heartbeat that is answered at once is confirmed within this time.
pub const ANSWER: Now = Now::from_millis(5);

/// Whether members answer a holder's heartbeats at once. They do if a lease spans fewer than three
/// heartbeats, because one lost heartbeat would end it.
pub fn wants_answers(lease: Now, keepalive: Now) -> bool {
    lease < keepalive * 3
}

/// How long after a granted heartbeat the next grant is overdue, on a path with this `interval`.
/// Only then does an arbiter extend the lease.
pub fn grant_overdue(interval: Now) -> Now {
    interval * 5 / 2
}

/// Whether a lease may expire before an arbiter extends it, if only a path with this `interval` is
/// left.
pub fn is_too_slow(lease: Now, keepalive: Now, interval: Now) -> bool {
    interval > keepalive
        && !wants_answers(lease, keepalive)
        && grant_overdue(interval) + ANSWER > lease
}

/// How many heartbeats in a row may get lost on every path before a healthy holder's lease ends.
pub fn tolerated_heartbeat_losses(lease: Now, keepalive: Now) -> u128 {
    let confirmed = if wants_answers(lease, keepalive) { ANSWER } else { keepalive };
    let heartbeats = lease.saturating_sub(confirmed).as_nanos() / keepalive.as_nanos().max(1);
    heartbeats.saturating_sub(1)
}

/// The longest stall that a healthy holder always survives without losing its lease. At worst, the
/// stall begins just before a heartbeat is due, or just before its acknowledgement arrives.
pub fn survived_stall(lease: Now, keepalive: Now) -> Now {
    lease.saturating_sub(keepalive * if wants_answers(lease, keepalive) { 1 } else { 2 })
}

/// W: after this long without a fresh heartbeat from a holder, its lease `lease` has ended and its
/// release within `release` is over, by any two clocks within the bound. Rounded up.
pub fn wait_bound(lease: Now, release: Now) -> Now {
    let lease = (lease.as_nanos() * 100).div_ceil(100 - RHO_PERCENT);
    let wait = ((lease + release.as_nanos()) * (100 + RHO_PERCENT)).div_ceil(100);
    from_nanos(wait)
}

/// T: how long a right to promote lasts, for takeovers that begin after `wait`. The heartbeats that
/// renew it, the arbiter and the votes take a keepalive each.
pub fn right(wait: Now, keepalive: Now) -> Now {
    wait + keepalive * 4
}

/// T where the holder says that it waits longer: `right` and a deadtime. The heartbeats of a holder
/// that can send but not receive stay fresh for that long, so its failover begins that much later.
pub fn long_right(right: Now, deadtime: Now) -> Now {
    (right + deadtime).min(limits::LONG_RIGHT).max(right)
}

/// After this long, a time of `span` is over by any two clocks within the bound. Rounded up.
pub fn with_clock_drift(span: Now) -> Now {
    from_nanos((span.as_nanos() * (100 + RHO_PERCENT)).div_ceil(100 - RHO_PERCENT))
}

/// The longest lease whose [`wait_bound`] does not exceed `deadtime`, rounded down to a
/// microsecond. `None` if the release alone already takes too long.
pub fn largest_lease(deadtime: Now, release: Now) -> Option<Now> {
    let budget = deadtime.as_nanos() * 100 / (100 + RHO_PERCENT);
    let lease = budget.checked_sub(release.as_nanos())? * (100 - RHO_PERCENT) / 100;
    let lease = from_nanos(lease / 1000 * 1000);
    (!lease.is_zero()).then_some(lease)
}

/// Saturates at 584 years.
fn from_nanos(nanos: u128) -> Now {
    Now::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn wait_bound_matches_a_worked_example() {
        // 1.01 * (990 / 0.99 + 500) = 1.01 * 1500
        let wait = wait_bound(Now::from_millis(990), Now::from_millis(500));
        assert_eq!(wait, Now::from_millis(1515));
    }

    #[test]
    fn a_release_that_fills_deadtime_leaves_no_lease() {
        assert_eq!(largest_lease(Now::from_millis(500), Now::from_millis(500)), None);
    }

    #[test]
    fn prompt_answers_tolerate_a_loss_with_a_shorter_lease() {
        let keepalive = Now::from_millis(100);
        let tolerated = |lease| tolerated_heartbeat_losses(Now::from_millis(lease), keepalive);
        assert_eq!([tolerated(204), tolerated(205), tolerated(299), tolerated(300)], [0, 1, 1, 1]);
        assert_eq!([tolerated(399), tolerated(400), tolerated(440)], [1, 2, 2]);
        let deadtime = wait_bound(Now::from_millis(205), ANSWER);
        assert!(deadtime < Now::from_millis(215), "{deadtime:?}");
    }

    proptest! {
        #[test]
        fn the_largest_lease_fits_and_a_longer_one_does_not(deadtime in 10u64..100_000, release in 0u64..100_000) {
            let (deadtime, release) = (Now::from_millis(deadtime), Now::from_millis(release));
            if let Some(lease) = largest_lease(deadtime, release) {
                prop_assert!(wait_bound(lease, release) <= deadtime);
                prop_assert!(wait_bound(lease + Now::from_micros(3), release) > deadtime);
            }
        }

        #[test]
        fn wait_bound_covers_the_worst_clock_drift(lease in 1u128..100_000, release in 0u128..100_000) {
            // Worst case: the holder's clock runs 1 % slow, the taker's 1 % fast.
            let real_hold = lease * 1000 * 100 / 99 + release * 1000;
            let ms = |n: u128| Now::from_micros(u64::try_from(n * 1000).expect("short"));
            let wait = wait_bound(ms(lease), ms(release)).as_micros();
            prop_assert!(wait * 100 / 101 + 1 >= real_hold);
        }
    }
}
