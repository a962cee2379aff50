//! `[timing]`: never faster than the old cluster, within the limits of the cluster file.

use kodo_engine::limits::HEARTBEATS_PER_DEADTIME;

use super::refused::first_file;
use crate::model::draft::{Draft, Timing};
use crate::model::names::quoted;
use crate::model::section::TomlKeys;
use crate::model::time::NonZeroMillis;

pub(super) const DEADTIME_MAX: NonZeroMillis = NonZeroMillis(600_000);
/// Longest keepalive interval that suits a watchdog.
const KEEPALIVE_MAX: NonZeroMillis = NonZeroMillis(10_000);

/// The interval between two heartbeats.
pub(super) fn keepalive(timing: &Timing) -> NonZeroMillis {
    let deadtime = timing.deadtime.min(DEADTIME_MAX);
    let most = u64::try_from(HEARTBEATS_PER_DEADTIME).unwrap_or(u64::MAX);
    let keepalive = timing.keepalive.min(KEEPALIVE_MAX);
    if keepalive.0.saturating_mul(3) > deadtime.0 {
        NonZeroMillis((deadtime.0 / 4).max(1))
    } else if deadtime.0 / keepalive.0 > most {
        NonZeroMillis(deadtime.0.div_ceil(most))
    } else {
        keepalive
    }
}

/// Each key with its old time and its new one.
fn times(timing: &Timing) -> [(&'static str, Option<NonZeroMillis>, Option<NonZeroMillis>); 4] {
    let deadtime = timing.deadtime.min(DEADTIME_MAX);
    let keepalive = keepalive(timing);
    let warntime = timing.warntime.filter(|time| (keepalive < *time) && *time < deadtime);
    [
        ("keepalive", Some(timing.keepalive), Some(keepalive)),
        ("warntime", timing.warntime, warntime),
        ("deadtime", Some(deadtime), Some(deadtime)),
        ("initdead", timing.initdead, timing.initdead.filter(|time| *time >= deadtime)),
    ]
}

pub(super) fn keys(timing: &Timing) -> TomlKeys {
    times(timing).into_iter().filter_map(|(key, _, time)| Some((key, quoted(time?)))).collect()
}

/// Reports the old times that do not fit the deadtime.
pub(super) fn report_changes(draft: &mut Draft) {
    let Some(timing) = draft.timing.clone() else { return };
    let place = timing.place.clone().unwrap_or_else(|| first_file(draft));
    for (key, old, new) in times(&timing) {
        if let Some(old) = old.filter(|old| Some(*old) != new) {
            let new = new.map_or("the default".to_owned(), |new| new.to_string());
            let why = format!("it does not fit the deadtime of {}: {new} applies", timing.deadtime);
            draft.note(&place, &format!("{key} {old}"), &why);
        }
    }
}
#[cfg(test)]
mod tests {
    use super::{NonZeroMillis, Timing, keys};

    #[test]
    fn keepalive_is_fitted_to_the_deadtime() {
        let timing = |keepalive, deadtime| Timing {
            keepalive: NonZeroMillis(keepalive),
            deadtime: NonZeroMillis(deadtime),
            warntime: Some(NonZeroMillis(deadtime)),
            initdead: Some(NonZeroMillis(1)),
            source: String::new(),
            place: None,
        };
        for (keepalive, deadtime, written) in [
            (1_000, 4_000, ["1s", "4s"]),
            (200, 30_000, ["469ms", "30s"]),
            (2_000, 3_000, ["750ms", "3s"]),
            (60_000, 3_600_000, ["10s", "10min"]),
        ] {
            let keys = keys(&timing(keepalive, deadtime));
            let values: Vec<_> = keys.iter().map(|(_, value)| value.trim_matches('"')).collect();
            assert_eq!(values, written);
        }
    }
}
