//! `authkeys`: the method and key that authenticate heartbeats.

use super::text::lines;
use crate::model::draft::Draft;

/// Notes the method. The key is never carried over or shown: it was made for a weaker method, and
/// often by hand.
pub(crate) fn read(draft: &mut Draft, file: &str, text: &str) {
    for (place, line) in lines(file, text) {
        let mut words = line.split_whitespace();
        match (words.next(), words.next()) {
            (None, _) => {}
            (Some("auth"), Some(id)) if id.parse::<u32>().is_ok() => draft.note(
                &place,
                &format!("auth {id}"),
                "kodo always uses HMAC-SHA-256; create a key with `kodo keygen cluster.key`",
            ),
            (Some(id), Some(method)) if id.parse::<u32>().is_ok() => {
                let known = ["crc", "md5", "sha1"].into_iter().find(|m| *m == method);
                draft.note(
                    &place,
                    &format!("{id} {}", known.unwrap_or("...")),
                    "this key is not imported: a cluster key is 32 random bytes; create one \
                     with `kodo keygen cluster.key`",
                );
            }
            _ => draft.note(&place, "a line", "not a valid line of authkeys"),
        }
    }
}
