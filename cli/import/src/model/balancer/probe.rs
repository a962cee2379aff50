//! The health check of one real server.

use crate::model::names::quoted;
use crate::model::section::TomlKeys;
use crate::model::time::NonZeroMillis;

#[derive(Clone, Debug, Default)]
pub(crate) struct Probe {
    pub(crate) kind: &'static str,
    /// Why the operator must review `kind`.
    pub(crate) review_hint: Option<&'static str>,
    pub(crate) port: Option<u16>,
    pub(crate) path: Option<String>,
    /// In TOML.
    pub(crate) status: Option<String>,
    pub(crate) body: Option<String>,
    pub(crate) host: Option<String>,
    pub(crate) send: Option<String>,
    pub(crate) interval: Option<NonZeroMillis>,
    pub(crate) timeout: Option<NonZeroMillis>,
    pub(crate) fall: Option<u32>,
}

impl Probe {
    /// Checks only the port, in place of a check that cannot be imported.
    pub(crate) fn fall_back_to_port_check(&mut self, udp: bool, review_hint: &'static str) {
        self.kind = if udp { "udp" } else { "tcp" };
        self.review_hint = Some(review_hint);
    }

    /// Its keys; `kind` is the first.
    pub(crate) fn keys(&self) -> TomlKeys {
        let mark = self
            .review_hint
            .map(|review_hint| format!("   # REPLACE: {review_hint}"))
            .unwrap_or_default();
        let keys = [
            ("kind", Some(quoted(self.kind) + &mark)),
            ("port", self.port.map(|port| port.to_string())),
            ("path", self.path.as_ref().map(quoted)),
            ("status", self.status.clone()),
            ("body", self.body.as_ref().map(quoted)),
            ("host", self.host.as_ref().map(quoted)),
            ("send", self.send.as_ref().map(quoted)),
            ("interval", self.interval.map(quoted)),
            ("timeout", self.timeout.map(quoted)),
            ("fall", self.fall.map(|fall| fall.to_string())),
        ];
        let count = if self.kind == "none" { 1 } else { keys.len() };
        keys.into_iter().take(count).filter_map(|(key, value)| Some((key, value?))).collect()
    }
}
