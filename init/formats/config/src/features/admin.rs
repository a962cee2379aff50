//! `[admin]` and `[[admin.token]]`: the API's port and the operators' tokens.

pub(crate) mod changes;
pub(crate) mod tls;

use core::ops::Range;

use kodo_config_derive::Documented;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Admin, Tls, Token};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{self, read_port_number, take_parsed};
use crate::shared::entry::Entry;
use crate::shared::lists::UniqueValues;
use crate::shared::secrets::{self, FileKind, Loader};
use crate::shared::value::{Hex256, Name, Text};

/// The default port of the operators' API.
const ADMIN_PORT: u16 = 5580;
const EXAMPLE_TOKEN: &str = "kodo-example-token";

/// Enables the [API](api.md) on each node's own LAN and management addresses. Without `[admin]`
/// there is no API, and nodes cannot fetch configuration changes that they missed.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its TCP port.
    ///
    /// Default: `5580`
    ///
    /// Change: image
    pub(crate) port: Option<Spanned<u16>>,
    /// A file with the operators' tokens instead of `[[admin.token]]` tables, made by
    /// `kodo keygen --token NAME FILE`.
    pub(crate) tokens_file: Option<Spanned<String>>,
    /// `"required"`: [HTTPS only](../deploy/security.md#tls). `"both"`: HTTPS and HTTP, for the
    /// time in which clients switch to HTTPS.
    ///
    /// Default: `"off"`, with a warning
    pub(crate) tls: Option<Text<kodo_settings::admin::TlsMode>>,
    /// The directory with `NODE.pem` (chain and key) for each node, and `authority.crt`.
    ///
    /// Default: `"tls"`
    pub(crate) certificates: Option<Spanned<String>>,
}

/// Write one such table for each operator. `kodo keygen --token NAME` prints the table.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct TokenTable {
    /// Its owner, for the log.
    pub(crate) name: Text<Name>,
    /// SHA-256 of the token, in hexadecimal digits.
    pub(crate) sha256: Text<Hex256>,
    /// `"viewer"`: the token can read everything and change nothing.
    ///
    /// Default: `"operator"`
    pub(crate) role: Option<Text<kodo_settings::admin::TokenRole>>,
}

/// `[admin]`, with the place of its port.
pub(crate) struct CheckedAdmin {
    pub(crate) value: Admin,
    pub(crate) port: Range<usize>,
}

/// Checks `[admin]`, and reads the tokens from `[[admin.token]]` or from `tokens_file`.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    table: Entry<Table>,
    tokens: Vec<Entry<TokenTable>>,
    load: Loader<'_>,
) -> CheckedAdmin {
    let span = table.span;
    let raw = table.value;
    let place = raw.port.as_ref().map_or(span.clone(), Spanned::span);
    let port = read_port_number(sink, raw.port, ADMIN_PORT, "write 5580, or omit `port`");
    let mut all: Vec<Token> = Vec::new();
    let mut names = UniqueValues::new();
    let has_inline_tokens = !tokens.is_empty();
    for token in tokens {
        let name = take_parsed(sink, token.value.name);
        let hash = take_parsed(sink, token.value.sha256);
        let (Some(name), Some(hash)) = (name, hash) else {
            continue;
        };
        if let Some(first) = names.insert(name.get_ref().0.clone(), name.span()) {
            sink.error(&name, format!("`{}` already has a token", name.get_ref().0))
                .see(first, "the first one")
                .help("give every operator a unique name");
        }
        if hash.get_ref().0 == secrets::sha256(EXAMPLE_TOKEN) {
            sink.warning(&hash, "this is the token of the published example")
                .because("the token is public: anyone on the LAN can operate the cluster")
                .help("outside a lab, run `kodo keygen --token NAME`");
        }
        let role = check::optional_value(sink, token.value.role).unwrap_or_default();
        all.push(Token { name: name.into_inner().0, sha256: hash.into_inner().0, role });
    }
    if let Some(file) = raw.tokens_file {
        if has_inline_tokens {
            sink.error(&file, "tokens are given both inline and in `tokens_file`")
                .help("keep `tokens_file`, so that the cluster file contains no secret");
        }
        let read = load(FileKind::Tokens, file.get_ref())
            .map_err(String::from)
            .map_err(|why| format!("it cannot be read: {why}"))
            .and_then(|text| secrets::parse_tokens(&text));
        match read {
            Ok(tokens) if tokens.is_empty() => {
                sink.warning(&file, "the tokens file contains no token")
                    .because("every request must be authenticated, so the API would be unusable")
                    .help("add one with `kodo keygen --token NAME FILE`");
            }
            Ok(tokens) => all = tokens,
            Err(why) => {
                sink.error(&file, "the tokens file is not usable").because(why).help(
                    "`kodo keygen --token NAME FILE` creates a token and adds its line; a \
                         line is a name and 64 hex digits",
                );
            }
        }
    } else if !has_inline_tokens {
        sink.error(&span, "the admin API has no tokens")
            .because("every request must be authenticated, so the API would be unusable")
            .help("run `kodo keygen --token NAME`, or remove `[admin]`");
    }
    let tls = Tls::read(sink, &span, raw.tls, raw.certificates);
    CheckedAdmin { value: Admin { port, tokens: all, tls }, port: place }
}
