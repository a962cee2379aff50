//! The API's TLS and the roles of tokens.

use core::ops::Range;

use kodo_settings::Secret;
use toml::Spanned;

use crate::cluster::{Node, Tls};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::optional_value;
use crate::shared::secrets::{FileKind, LoadError, Loader};
use crate::shared::value::{Choice, Text};

pub(crate) use kodo_settings::admin::{TlsMode, TokenRole};

impl Choice for TlsMode {
    const WHAT: &'static str = "a TLS mode";
    const WORDS: &'static [(&'static str, Self)] =
        &[("off", Self::Off), ("both", Self::Both), ("required", Self::Required)];
}

impl Choice for TokenRole {
    const WHAT: &'static str = "a token's role";
    const WORDS: &'static [(&'static str, Self)] =
        &[("operator", Self::Operator), ("viewer", Self::Viewer)];
}

impl Tls {
    /// The default of [`Tls::directory`].
    pub const DIRECTORY: &'static str = "tls";
    /// The name of the certificate of the authority in [`Tls::directory`].
    pub const AUTHORITY: &'static str = "authority.crt";
    /// The name of its private key, which only the operator's host has.
    pub const AUTHORITY_KEY: &'static str = "authority.key";

    /// Checks `tls` and `certificates`. The certificates themselves are read by [`Tls::load`].
    pub(crate) fn read(
        sink: &mut DiagnosticSink<'_>,
        table: &Range<usize>,
        mode: Option<Text<TlsMode>>,
        directory: Option<Spanned<String>>,
    ) -> Tls {
        if mode.is_none() {
            sink.warning(table, "the API's tokens cross the network in clear text")
                .because("`tls` is not set, so the API serves plain HTTP")
                .help(
                    "run `kodo keygen --tls FILE`, and write `tls = \"required\"`; for a running \
                     cluster see docs/deploy/security.md. `tls = \"off\"` accepts this",
                );
        }
        Tls {
            place: mode.as_ref().map_or(table.clone(), Text::span),
            mode: optional_value(sink, mode).unwrap_or_default(),
            directory: directory.map_or(Tls::DIRECTORY.into(), Spanned::into_inner),
            certificates: Vec::new(),
        }
    }

    /// The path of a node's certificate, relative to the cluster file.
    #[must_use]
    pub fn path(&self, node: &str) -> String {
        format!("{}/{node}.pem", self.directory.trim_end_matches('/'))
    }

    /// Reads the nodes' certificates. A missing one is only a warning, so that `kodo keygen` can
    /// read the file; nothing is built or applied without it.
    pub(crate) fn load(&mut self, sink: &mut DiagnosticSink<'_>, nodes: &[Node], load: Loader<'_>) {
        if self.mode == TlsMode::Off {
            return;
        }
        let paths: Vec<_> = nodes.iter().map(|node| self.path(&node.name)).collect();
        let all: Vec<_> = paths.iter().map(|path| load(FileKind::Sealed, path)).collect();
        if let Some((path, Err(LoadError::Unreadable(why)))) =
            paths.iter().zip(&all).find(|(_, read)| read.is_err())
        {
            sink.warning(&self.place, "a node has no certificate, so no image can be built")
                .because(format!("{path}: {why}"))
                .help("run `kodo keygen --tls FILE`, or put the site's own there, with its key");
        }
        self.certificates = all.into_iter().map(|read| read.ok().map(Secret::from)).collect();
    }
}
