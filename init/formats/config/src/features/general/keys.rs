//! The keys of the cluster and of its witness: in the file, or in a file of their own.

use core::ops::Range;

use kodo_engine::Key;
use toml::Spanned;

use crate::diagnostic::DiagnosticSink;
use crate::shared::secrets::{self, FileKind, Loader};
use crate::shared::value::{Hex256, Parsed, Text};

/// The first bytes of the key in the published example.
const EXAMPLE_KEY: [u8; 8] = *b"example!";
/// The first bytes of the placeholders that `kodo import` writes for keys.
const IMPORT_KEY: &[u8] = b"kodo import";

/// Which key is read, and the texts for messages about it.
pub(crate) struct KeyPurpose {
    secret: FileKind,
    /// Its owner, as in "the … key".
    whose: &'static str,
    /// Why the key is needed.
    why_needed: &'static str,
    /// A suggested name for its file.
    file: &'static str,
    /// What an attacker could forge with the key.
    forgeable: &'static str,
}

impl KeyPurpose {
    pub(crate) const CLUSTER: Self = Self {
        secret: FileKind::Key,
        whose: "cluster",
        why_needed: "the key signs heartbeats; without one, any machine on the LAN could control the \
             cluster",
        file: "cluster.key",
        forgeable: "heartbeats",
    };
    pub(crate) const WITNESS: Self = Self {
        secret: FileKind::Witness,
        whose: "witness",
        why_needed: "the key signs requests to the witness and its votes; without one, any machine on \
             the route could forge a vote",
        file: "witness.key",
        forgeable: "the witness's votes",
    };
}

/// Reads one or two keys, from the `key` or the `key_file` in `given`. Empty after an error.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    wanted: &KeyPurpose,
    table: &Range<usize>,
    given: (Option<Text<Hex256>>, Option<Spanned<String>>),
    load: Loader<'_>,
) -> Vec<Key> {
    let KeyPurpose { secret, whose, why_needed, file: name, forgeable } = *wanted;
    let make = format!("run `kodo keygen {name}` and write `key_file = \"{name}\"`");
    let (span, read) = match given {
        (Some(inline), Some(file)) => {
            sink.error(&file, "the key is given twice")
                .see(&inline, "inline here")
                .help("keep `key_file`, so that the cluster file contains no secret");
            return Vec::new();
        }
        (None, None) => {
            sink.error(table, format!("the {whose} has no key")).because(why_needed).help(make);
            return Vec::new();
        }
        (Some(inline), None) => {
            let span = inline.span();
            let Parsed(read) = inline.into_inner();
            (
                span,
                read.map_err(|error| error.message)
                    .and_then(|hex| secrets::require_random_key(hex.0))
                    .map(|key| vec![key]),
            )
        }
        (None, Some(file)) => {
            let read = load(secret, file.get_ref())
                .map_err(|why| format!("it cannot be read: {}", String::from(why)))
                .and_then(|text| secrets::parse_keys(&text));
            (file.span(), read)
        }
    };
    match read {
        Ok(keys) => {
            let published = [
                (&EXAMPLE_KEY[..], "this is the key of the published example"),
                (IMPORT_KEY, "this is the placeholder key of `kodo import`"),
            ];
            let is_used = |prefix| keys.iter().any(|key| key.0.starts_with(prefix));
            if let Some((_, message)) = published.into_iter().find(|(prefix, _)| is_used(prefix)) {
                sink.warning(span, message)
                    .because(format!(
                        "the key is public: anyone on the network can forge {forgeable}"
                    ))
                    .help(format!("outside a lab, {make}"));
            }
            keys
        }
        Err(why) => {
            sink.error(span, format!("the {whose} key is not usable"))
                .because(why)
                .help(format!("restore it from a backup, or for a new cluster run `kodo keygen {name}`; a key is 64 hex digits"));
            Vec::new()
        }
    }
}
