//! Formats durations: exactly, or rounded.

use core::fmt;
use core::time::Duration;

/// Formats a duration as in the cluster file: `250ms`, `2s`, `1.5s`, `10min`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExactDuration(pub Duration);

impl fmt::Display for ExactDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let millis = self.0.as_millis();
        let text = match millis {
            0 if !self.0.is_zero() => format!("{}us", self.0.as_micros()),
            0..1_000 => format!("{millis}ms"),
            _ if millis.is_multiple_of(60_000) => format!("{}min", millis / 60_000),
            _ => {
                let text = format!("{}.{:03}", millis / 1_000, millis % 1_000);
                format!("{}s", text.trim_end_matches('0').trim_end_matches('.'))
            }
        };
        f.pad(&text)
    }
}

/// Formats a duration in one unit, rounded down: `250 ms`, `1.5 s`, `10 min`, `3 days`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundedDuration(pub Duration);

/// [`RoundedDuration`], for a number of milliseconds.
#[must_use]
pub fn span(ms: u64) -> String {
    RoundedDuration(Duration::from_millis(ms)).to_string()
}

impl fmt::Display for RoundedDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = self.0.as_millis();
        let s = ms / 1000;
        f.pad(&match s {
            0 => format!("{ms} ms"),
            1..10 if ms % 1000 >= 100 => format!("{s}.{} s", ms % 1000 / 100),
            1..120 => format!("{s} s"),
            120..7_200 => format!("{} min", s / 60),
            7_200..172_800 => format!("{} h", s / 3_600),
            _ => format!("{} days", s / 86_400),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_have_one_unit() {
        for (ms, text) in [
            (0, "0 ms"),
            (1_050, "1 s"),
            (1_250, "1.2 s"),
            (10_000, "10 s"),
            (119_999, "119 s"),
            (120_000, "2 min"),
            (7_200_000, "2 h"),
            (172_800_000, "2 days"),
        ] {
            assert_eq!(span(ms), text);
        }
    }
}
