//! Decodes the bytes of a text file that a person wrote.
//!
//! Editors mark a file with a byte-order mark as UTF-8 or UTF-16 (Unicode 16.0, section 23.8). A
//! file without one must be UTF-8: no code page is guessed.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// The largest cluster file that is read: a thousand times the example.
pub(crate) const TEXT_MAX: usize = 4 << 20;

/// Reads a text file.
///
/// # Errors
/// Why it cannot be read, where, and what to do, in one line.
pub fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| {
        // One byte more than the limit, so that a larger file is refused for its size.
        file.take(TEXT_MAX as u64 + 1).read_to_end(&mut bytes)
    });
    read.map_err(|error| error.to_string())?;
    if bytes.len() > TEXT_MAX {
        return Err(format!("it has more than {} MB; name a text file", TEXT_MAX >> 20));
    }
    decode(bytes)
}

/// Decodes the bytes of a text file.
///
/// # Errors
/// Which line is not text, and what to do.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    match bytes[..] {
        // The byte-order marks of UTF-32LE, UTF-16LE, UTF-16BE and UTF-8.
        [0xff, 0xfe, 0, 0, ..] => Err("it is UTF-32; save it as UTF-8".into()),
        [0xff, 0xfe, ref rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, ref rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, ref rest @ ..] => decode_utf8(rest.to_vec()),
        _ => decode_utf8(bytes),
    }
}

/// Encodes a text so that it can be appended to a file with this content.
#[must_use]
pub fn encode_like(file: &[u8], text: &str) -> Vec<u8> {
    match file {
        [0xff, 0xfe, ..] => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        [0xfe, 0xff, ..] => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        _ => text.into(),
    }
}

fn decode_utf8(bytes: Vec<u8>) -> Result<String, String> {
    if let Some(at) = bytes.iter().position(|byte| *byte == 0) {
        return Err(format!(
            "line {} has a null byte, as in UTF-16 without a byte-order mark; save the file as UTF-8",
            line_after(&bytes[..at])
        ));
    }
    String::from_utf8(bytes).map_err(|error| {
        let good = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        format!("line {} is not UTF-8; save the file as UTF-8", line_after(good))
    })
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
    match (text, rest) {
        (Ok(text), []) => Ok(text),
        _ => Err("it is damaged UTF-16; save it as UTF-8".into()),
    }
}

/// The number of the line that follows these bytes.
fn line_after(before: &[u8]) -> usize {
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}

/// The line number, counted from 1, of the `[[array]]` table at `position` in a cluster file.
#[must_use]
pub fn line_of_table(text: &str, array: &str, position: usize) -> Option<usize> {
    let file = toml::de::DeTable::parse(text).ok()?;
    let table = file.get_ref().get(array)?.get_ref().as_array()?.get(position)?;
    Some(text[..table.span().start].matches('\n').count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"é\"\r\n# 𝄞\n";

    #[test]
    fn byte_order_mark_selects_the_encoding() {
        let utf16 = |bytes: fn(u16) -> [u8; 2]| {
            let marked = ["\u{feff}", TEXT].concat();
            marked.encode_utf16().flat_map(bytes).collect::<Vec<u8>>()
        };
        for bytes in [
            TEXT.as_bytes().to_vec(),
            ["\u{feff}", TEXT].concat().into_bytes(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(TEXT));
        }
        assert_eq!(decode(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn invalid_encodings_are_refused_with_their_line() {
        let unmarked = TEXT.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, says) in [
            (b"a\nb\xe9\n".to_vec(), "line 2 is not UTF-8"),
            (unmarked, "line 1 has a null byte"),
            (b"\xff\xfea".to_vec(), "damaged UTF-16"),
            (b"\xff\xfe\x00\xd8".to_vec(), "damaged UTF-16"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
        ] {
            let why = decode(bytes).unwrap_err();
            assert!(why.contains(says) && why.ends_with("as UTF-8"), "{why}");
        }
    }

    #[test]
    fn endless_file_is_refused() {
        let why = read(Path::new("/dev/zero")).unwrap_err();
        assert!(why.contains("more than 4 MB"), "{why}");
    }
}
