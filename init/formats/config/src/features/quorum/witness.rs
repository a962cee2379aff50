//! `[witness]`: its address and key.

use core::net::IpAddr;
use core::ops::Range;

use kodo_config_derive::Documented;
use kodo_engine::Key;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::Witness;
use crate::diagnostic::DiagnosticSink;
use crate::features::general::keys::{self, KeyPurpose};
use crate::shared::check::{read_port_number, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::secrets::{self, FileKind, Loader};
use crate::shared::value::{Hex256, Text};

/// For `split_brain = "witness"`: [a witness](../deploy/witness.md).
///
/// Change: image
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// The host on which `kodo witness` runs.
    pub(crate) address: Text<IpAddr>,
    /// Its UDP port.
    ///
    /// Default: `5581`
    pub(crate) port: Option<Spanned<u16>>,
    /// The key that signs requests to the witness and its votes: 64 hexadecimal digits, not the
    /// cluster's key.
    pub(crate) key: Option<Text<Hex256>>,
    /// Instead of `key`: a file that contains it.
    pub(crate) key_file: Option<Spanned<String>>,
}

/// The default port of a witness, next to that of the operators' API.
const WITNESS_PORT: u16 = 5581;

/// `[witness]`, with the places of its values.
pub(crate) struct CheckedWitness {
    pub(crate) span: Range<usize>,
    /// The place of a key in the cluster file itself.
    pub(crate) key: Option<Range<usize>>,
    pub(crate) address: Option<Spanned<IpAddr>>,
    pub(crate) value: Option<Witness>,
}

/// Reads `[witness]`. `keys` are the cluster's.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    table: Entry<Table>,
    keys: &[Key],
    load: Loader<'_>,
) -> CheckedWitness {
    let span = table.span;
    let raw = table.value;
    let address = take_parsed(sink, raw.address);
    let port = read_port_number(sink, raw.port, WITNESS_PORT, "write 5581, or omit `port`");
    let written = raw.key.as_ref().map(Text::span);
    let place = match (&raw.key, &raw.key_file) {
        (Some(key), _) => key.span(),
        (None, Some(file)) => file.span(),
        (None, None) => span.clone(),
    };
    let text = raw
        .key_file
        .as_ref()
        .map_or(Ok(String::new()), |file| load(FileKind::Witness, file.get_ref()));
    let id = text.as_deref().ok().and_then(secrets::witness_id);
    let given = (raw.key, raw.key_file);
    let own = keys::read(sink, &KeyPurpose::WITNESS, &span, given, &|_, _| text.clone());
    let key = match &own[..] {
        [_, _, ..] => {
            sink.error(place, "the witness key file contains two keys")
                .because(
                    "nodes sign with one key; only the witness accepts both an old and a new \
                     key during a key change",
                )
                .help("keep the new key here, and give both keys to the witness");
            None
        }
        [key] if keys.contains(key) => {
            sink.error(place, "the witness key is the same as the cluster key")
                .because(
                    "the witness runs outside the cluster; anyone who reads its key there \
                     could forge heartbeats",
                )
                .help("run `kodo keygen witness.key` and write `key_file = \"witness.key\"`");
            None
        }
        own => own.first().cloned(),
    };
    let value = address.as_ref().zip(key).map(|(address, key)| Witness {
        address: *address.get_ref(),
        port,
        key,
        id,
    });
    CheckedWitness { span, key: written, address, value }
}
