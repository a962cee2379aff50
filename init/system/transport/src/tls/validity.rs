//! Reads the dates of an X.509 certificate (RFC 5280, 4.1), which rustls does not expose.

use std::time::SystemTime;

use crate::tls::der::{certificates, element};

const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const DAY: i64 = 24 * 60 * 60;
/// Time before its end from which a long-lived certificate is due for renewal.
const RENEWAL: i64 = 30 * DAY;

/// The dates of a certificate, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// Its first second.
    pub from: i64,
    /// Its last second.
    pub until: i64,
}

impl Validity {
    /// Reads the validity period of a certificate in DER; `None` if it is malformed.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Option<Validity> {
        let (_, content, _) = element(certificate)?;
        let (_, mut fields, _) = element(content)?;
        // Serial number, signature algorithm and issuer come first.
        for _ in 0..3 + usize::from(fields.first() == Some(&VERSION)) {
            let (_, _, rest) = element(fields)?;
            fields = rest;
        }
        let (_, dates, _) = element(fields)?;
        let (tag, from, rest) = element(dates)?;
        let (second_tag, until, _) = element(rest)?;
        Some(Validity { from: parse_time(tag, from)?, until: parse_time(second_tag, until)? })
    }

    /// Reads the validity period of the first certificate in PEM.
    #[must_use]
    pub fn of_pem(pem: &str) -> Option<Validity> {
        Validity::of(certificates(pem).first()?)
    }

    fn seconds_left(self) -> i64 {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.until - now.as_secs().cast_signed()
    }

    /// Whole days until it expires; below 0 when it has.
    #[must_use]
    pub fn days_left(self) -> i64 {
        self.seconds_left().div_euclid(DAY)
    }

    /// The days left, if the certificate is due for renewal: in its last 30 days or in the last
    /// third of its lifetime, whichever is shorter.
    #[must_use]
    pub fn due(self) -> Option<i64> {
        (self.seconds_left() < RENEWAL.min((self.until - self.from) / 3)).then(|| self.days_left())
    }
}

/// Parses a DER `UTCTime` or `GeneralizedTime` into seconds since 1970.
fn parse_time(tag: u8, time: &[u8]) -> Option<i64> {
    let pair =
        |pair: &[u8]| i64::try_from(std::str::from_utf8(pair).ok()?.parse::<u64>().ok()?).ok();
    let pairs: Vec<i64> = time.strip_suffix(b"Z")?.chunks(2).map(pair).collect::<Option<_>>()?;
    let (year, rest) = match (tag, &pairs[..]) {
        (UTC_TIME, [year, rest @ ..]) => (year + if *year < 50 { 2000 } else { 1900 }, rest),
        (_, [century, year, rest @ ..]) => (century * 100 + year, rest),
        _ => return None,
    };
    let &[month, day, hour, minute, second] = rest else { return None };
    // Years begin in March here, so that a leap day is the last day of its year.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    // 719,469 is this count of days for 1 January 1970.
    let days =
        year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_lived_certificate_is_due_only_in_its_last_third() {
        let now = -Validity { from: 0, until: 0 }.seconds_left();
        let due = |(life, left): (i64, i64)| {
            let until = now + left * DAY + DAY / 2;
            Validity { from: until - life * DAY, until }.due()
        };
        let cases = [(825, 30), (825, 29), (6, 2), (6, 1), (6, -1)];
        assert_eq!(cases.map(due), [None, Some(29), None, Some(1), Some(-1)]);
    }
}
