//! Texts that are only displayed. The message of a problem is next to its check, in `health`.

pub mod nagios;
mod refusal;

use std::fmt;

/// Describes when a certificate with this many whole days left expires.
#[must_use]
pub fn expiry(days: i64) -> String {
    match days {
        ..0 => "has expired".to_owned(),
        0 => "expires within a day".to_owned(),
        days => format!("expires in {days} to {} days", days.saturating_add(1)),
    }
}

/// A size, shown with a binary unit.
#[derive(Clone, Copy, Debug)]
pub struct Bytes(pub u64);

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut units = [(40, "TiB"), (30, "GiB"), (20, "MiB")].into_iter();
        match units.find(|(shift, _)| self.0 >> shift > 0) {
            Some((shift, unit)) => {
                let tenths = (u128::from(self.0) * 10) >> shift;
                write!(f, "{}.{} {unit}", tenths / 10, tenths % 10)
            }
            None => write!(f, "{} KiB", self.0.div_ceil(1024)),
        }
    }
}
