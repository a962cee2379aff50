//! Breaks lines with ANSI colours to the width of a screen.

/// Indents the continuation of a line.
const INDENT: &str = "  ";

/// Breaks a line at spaces, or within a word that is too long. A colour continues in the next row.
pub(super) fn wrap(line: &str, columns: usize) -> Vec<String> {
    let mut rows = Vec::new();
    let mut rest = line;
    let mut indent = "";
    while let Some(at) = break_at(rest, columns.saturating_sub(indent.len()).max(1)) {
        rows.push(format!("{indent}{}", rest[..at].trim_end()));
        rest = rest[at..].trim_start();
        indent = INDENT;
    }
    rows.push(format!("{indent}{rest}"));
    rows
}

/// The offset at which to break a text that is wider than `columns`.
fn break_at(text: &str, columns: usize) -> Option<usize> {
    let mut width = 0;
    let mut space = None;
    let mut in_escape = false;
    for (at, character) in text.char_indices() {
        if in_escape || character == '\x1b' {
            in_escape = !character.is_ascii_alphabetic();
            continue;
        }
        if character == ' ' && width > 0 {
            space = Some(at);
        }
        if width == columns {
            return Some(space.unwrap_or(at));
        }
        width += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_take_no_room_and_long_words_are_split() {
        assert_eq!(wrap("one \x1b[31mtwo\x1b[0m three", 7), ["one \x1b[31mtwo\x1b[0m", "  three"]);
        assert_eq!(wrap("äbcdefgh", 5), ["äbcde", "  fgh"]);
        assert_eq!(wrap("", 0), [""]);
    }
}
