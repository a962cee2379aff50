//! Prints a duration as the cluster file has it.

use core::fmt;
use core::time::Duration;

/// Formats a duration as in the cluster file: `250ms`, `2s`, `1.5s`, `10min`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Show(pub Duration);

impl fmt::Display for Show {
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
