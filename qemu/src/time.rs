//! The lab's clock: monotonic, zero at the start of the lab.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Time since the lab started.
pub(crate) type LabTime = Duration;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    start: Instant,
    /// Wall clock time at the start, for capture files.
    wall: Duration,
}

impl Clock {
    pub(crate) fn start() -> Self {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { start: Instant::now(), wall }
    }

    /// Time since the lab started.
    pub(crate) fn now(&self) -> LabTime {
        self.start.elapsed()
    }

    /// The same moment as time since 1970. It never goes back.
    pub(crate) fn wall(&self, at: LabTime) -> Duration {
        self.wall + at
    }
}

/// Formats seconds with milliseconds, `12.345`, for timelines.
pub(crate) fn seconds(at: Duration) -> String {
    format!("{}.{:03}", at.as_secs(), at.subsec_millis())
}

/// Parses `250ms`, `2s`, `1.5s`, `3min`; a number without a unit is in milliseconds.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    let at =
        text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(at);
    let scale = match unit {
        "ms" | "" => 0.001,
        "s" => 1.0,
        "min" => 60.0,
        _ => return None,
    };
    let seconds = number.parse::<f64>().ok()? * scale;
    Duration::try_from_secs_f64(seconds).ok()
}
