//! Passwords of BMCs.
//!
//! A password is in the cluster file, or alone in a file of its own. It may have any characters,
//! so such a file has no comments. It is never shown.

use super::value::{Parse, ParseError};

pub(crate) use kodo_settings::Secret;

impl Parse for Secret {
    const WHAT: &'static str = "a password in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        match read(text) {
            Ok(password) => Ok(password),
            Err(why) => Err(ParseError::new(
                format!("this is not a valid password: {why}"),
                "write the password of the BMC's user",
            )),
        }
    }

    /// The usual message for a wrong type would show the number.
    fn number(_: i64) -> Option<Result<Self, ParseError>> {
        Some(Err(ParseError::new("a password must be a string", "write it in quotes")))
    }
}

/// Reads the text of a password file. Blank lines around the password are ignored.
pub(crate) fn read(text: &str) -> Result<Secret, String> {
    let mut lines = text.split(['\r', '\n']).filter(|line| !line.trim().is_empty());
    // A password may consist of spaces.
    let line = lines.next().unwrap_or(text.trim_end_matches(['\r', '\n']));
    match line {
        "" => Err("it is empty".into()),
        line if line.contains(char::is_control) || lines.next().is_some() => {
            Err("it has several lines or control characters".into())
        }
        line => Ok(line.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_line_of_anything() {
        assert_eq!(read("a #b \n").unwrap().expose(), "a #b ");
        assert_eq!(read("geheim\r\n").unwrap().expose(), "geheim");
        assert_eq!(read("\ngeheim\n \n\n").unwrap().expose(), "geheim");
        for bad in ["", "\n", "a\nb\n", "\0"] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
        assert_eq!(format!("{:?}", read("geheim").unwrap()), "Secret");
    }
}
