//! Reads the dates of an X.509 certificate (RFC 5280, 4.1), which rustls does not expose.

const VERSION: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;

/// Splits DER into the tag and content of its first element, and the rest.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x83 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

/// The first and the last second of a certificate's validity, since 1970.
pub(crate) fn validity(certificate: &[u8]) -> Option<(i64, i64)> {
    let mut fields = element(element(certificate)?.1)?.1;
    // Serial number, signature algorithm and issuer come first.
    for _ in 0..3 + usize::from(fields.first() == Some(&VERSION)) {
        fields = element(fields)?.2;
    }
    let (tag, from, rest) = element(element(fields)?.1)?;
    let (second_tag, until, _) = element(rest)?;
    Some((seconds(tag, from)?, seconds(second_tag, until)?))
}

fn seconds(tag: u8, time: &[u8]) -> Option<i64> {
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
    let days =
        year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}
