//! Sizes as people write them: `"64M"`.
//!
//! Units are powers of 1024, as in the kernel's own files.

use super::value::{Parse, ParseError};

/// A size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Size(pub(crate) u64);

const UNITS: [(char, u32); 3] = [('K', 10), ('M', 20), ('G', 30)];

impl Parse for Size {
    const WHAT: &'static str = "a size in quotes, such as \"64M\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let unit = UNITS.iter().find(|(unit, _)| text.ends_with(*unit));
        let number = unit.and_then(|(unit, shift)| {
            let digits = text.strip_suffix(*unit)?;
            let plain = digits.bytes().all(|c| c.is_ascii_digit());
            let number = digits.parse::<u64>().ok().filter(|_| plain)?;
            number.checked_mul(1 << shift)
        });
        number.map(Self).ok_or_else(|| {
            let short =
                text.trim_end_matches(['i', 'B', 'b']).to_ascii_uppercase().replace(' ', "");
            ParseError {
                message: format!("\"{text}\" is not a size"),
                help: Some("write a whole number and K, M or G: \"64M\"".into()),
                fix: (short != text && Self::parse(&short).is_ok()).then_some(short),
            }
        })
    }
    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(Err(ParseError::new(
            format!("{number} has no unit"),
            "write a whole number and K, M or G in quotes: \"64M\"",
        )))
    }
}

/// Parses a size such as `64M` from a command line, and returns it in bytes.
///
/// # Errors
/// A text that explains how to write a size.
pub fn parse_size(text: &str) -> Result<u64, String> {
    Size::parse(text).map(|size| size.0).map_err(|error| error.help.unwrap_or(error.message))
}

/// Writes a size in the largest unit that needs no fraction.
pub(crate) fn format_size(bytes: u64) -> String {
    let whole = |shift: &u32| bytes.trailing_zeros() >= *shift && bytes > 0;
    let unit = UNITS.iter().rev().find(|(_, shift)| whole(shift));
    match unit {
        Some((unit, shift)) => format!("{}{unit}", bytes >> shift),
        None => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_is_a_number_and_a_unit() {
        for (text, bytes) in [("4K", 4096), ("64M", 64 << 20), ("2G", 2 << 30)] {
            assert_eq!(Size::parse(text), Ok(Size(bytes)));
            assert_eq!(format_size(bytes), text);
        }
        for text in ["", "M", "64", "-1M", "+1M", "1.5G", "99999999999999G", "64T"] {
            assert!(Size::parse(text).is_err(), "{text}");
        }
        for text in ["64m", "64MiB", "64 M", "64MB"] {
            let error = Size::parse(text).err().and_then(|error| error.fix);
            assert_eq!(error.as_deref(), Some("64M"), "{text}");
        }
    }
}
