//! Durations in the formats of the old programs and of the cluster file.

use std::fmt;

/// A duration in milliseconds, never zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NonZeroMillis(pub(crate) u64);

impl NonZeroMillis {
    /// Parses `10`, `0.5`, `1500ms`, `2min`; a plain number is in seconds. `None` if it is not a
    /// duration, or zero.
    pub(crate) fn parse(written: &str) -> Option<Self> {
        let written = written.trim();
        let end = written.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(written.len());
        let (number, unit) = written.split_at(end);
        // In microseconds, so that no realistic fraction is lost.
        let unit = match unit.trim().to_ascii_lowercase().as_str() {
            "us" | "usec" => 1,
            "ms" | "msec" => 1_000,
            "" | "s" | "sec" => 1_000_000,
            "m" | "min" => 60_000_000,
            "h" | "hr" => 3_600_000_000,
            _ => return None,
        };
        let (whole, part) = number.split_once('.').unwrap_or((number, ""));
        if whole.is_empty() && part.is_empty() || part.contains('.') {
            return None;
        }
        let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
        let part: u64 = format!("{part:0<6}").get(..6)?.parse().ok()?;
        let micros = whole.checked_mul(unit)?.checked_add(part.checked_mul(unit)? / 1_000_000)?;
        (micros > 0).then(|| Self(micros.div_ceil(1_000)))
    }

    /// Like [`Self::parse`], for a setting that 0 turns off. That gives `Some(None)`.
    #[expect(clippy::option_option, reason = "invalid, off, or a duration")]
    pub(crate) fn parse_or_off(written: &str) -> Option<Option<Self>> {
        let is_zero =
            written.starts_with('0') && Self::parse(&written.replacen('0', "1", 1)).is_some();
        Self::parse(written).map(Some).or(is_zero.then_some(None))
    }

    /// In seconds, rounded up.
    pub(crate) fn seconds(self) -> u64 {
        self.0.div_ceil(1_000)
    }
}

impl fmt::Display for NonZeroMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        kodo_config::time::ExactDuration(std::time::Duration::from_millis(self.0)).fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::NonZeroMillis;

    #[test]
    fn durations_get_a_unit() {
        let known = [
            ("10", Some("10s")),
            ("0.5", Some("500ms")),
            (".25", Some("250ms")),
            ("1.5min", Some("90s")),
            ("1500ms", Some("1.5s")),
            ("2MIN", Some("2min")),
            ("10m", Some("10min")),
            ("300us", Some("1ms")),
            ("0", None),
            ("0.0", None),
            ("1.2.3", None),
            ("", None),
            (".", None),
            ("soon", None),
            ("99999999999999999999", None),
            ("9999999999999999h", None),
        ];
        for (written, expected) in known {
            let read = NonZeroMillis::parse(written).map(|time| time.to_string());
            assert_eq!(read.as_deref(), expected, "{written}");
        }
    }
}
