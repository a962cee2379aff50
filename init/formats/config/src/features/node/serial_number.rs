//! The serial number of a machine, as its firmware reports it to the kernel (SMBIOS, system
//! information).

use crate::shared::value::{Parse, ParseError};

const MAX_LENGTH: usize = 64;
/// Placeholders of firmware without a serial number. Many machines have the same.
const PLACEHOLDERS: [&str; 8] = [
    "to be filled by o.e.m.",
    "default string",
    "system serial number",
    "not specified",
    "none",
    "0123456789",
    "123456789",
    "1234567890",
];

/// A serial number in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SerialNumber(pub(crate) String);

impl Parse for SerialNumber {
    const WHAT: &'static str = "a machine's serial number in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let error = |message: String| ParseError {
            message,
            help: Some(
                "write what `dmidecode -s system-serial-number` prints, or what is on the \
                 machine's label"
                    .into(),
            ),
            fix: None,
        };
        let text = text.trim();
        if !(1..=MAX_LENGTH).contains(&text.len()) {
            return Err(error(format!("the serial number is {} bytes long", text.len())));
        }
        if let Some(odd) = text.chars().find(|c| !(' '..='~').contains(c)) {
            return Err(error(format!("the serial number contains {odd:?}")));
        }
        let text = text.to_ascii_lowercase();
        let first = text.chars().next();
        if PLACEHOLDERS.contains(&text.as_str()) || text.chars().all(|c| Some(c) == first) {
            return Err(error(format!(
                "{text:?} is a placeholder that many machines report, not a serial number"
            )));
        }
        Ok(Self(text))
    }
}
