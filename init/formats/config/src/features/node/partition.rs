//! The name of a state partition. It is the name in the disk's GPT, which stays the same if the
//! kernel renames the disk.

use crate::shared::value::{Parse, ParseError};

/// The longest name in a GPT, in UTF-16 units (UEFI specification, 5.3.3).
const MAX_LENGTH: usize = 36;

#[derive(Clone, Debug)]
pub(crate) struct PartitionName(pub(crate) String);

impl Parse for PartitionName {
    const WHAT: &'static str = "a partition name in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let error = |message: String| ParseError {
            message,
            help: Some(format!(
                "use 1 to {MAX_LENGTH} of a-z, A-Z, 0-9, '-', '_' and '.': its name in the disk's GPT"
            )),
            fix: None,
        };
        if text.starts_with('/') {
            return Err(error(format!("{text:?} is a path, not a partition name")));
        }
        if !(1..=MAX_LENGTH).contains(&text.len()) {
            return Err(error(format!("the partition name is {} bytes long", text.len())));
        }
        let odd = |c: &char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_' | '.');
        if let Some(odd) = text.chars().find(odd) {
            return Err(error(format!("the partition name contains {odd:?}")));
        }
        Ok(Self(text.into()))
    }
}
