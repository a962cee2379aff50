//! `[balancing]`: how long the kernel keeps the entries of all balancers.

use core::time::Duration;

use kodo_config_derive::Documented;
use serde::Deserialize;

use crate::diagnostic::DiagnosticSink;
use crate::shared::check::duration_at_least;
use crate::shared::entry::Entry;
use crate::shared::value::Text;

pub(crate) use kodo_settings::balancer::BalancerTimeouts;

/// The kernel counts ticks in 31 bits.
const MAX_TIMEOUT: Duration = Duration::from_secs(576 * 3600);

/// How long an idle connection stays in the connection table of all balancers.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// An established connection. Raise it for idle database, IMAP or SSH clients, which otherwise
    /// lose their server.
    ///
    /// Default: `"15min"`
    tcp_timeout: Option<Text<Duration>>,
    /// A connection that one side has closed.
    ///
    /// Default: `"2min"`
    tcp_fin_timeout: Option<Text<Duration>>,
    /// A UDP flow. For DNS, a few seconds are enough; there is no one-packet scheduling.
    ///
    /// Default: `"5min"`
    udp_timeout: Option<Text<Duration>>,
}

/// Checks `[balancing]`. A timeout that is not set gets its default.
pub(crate) fn read(sink: &mut DiagnosticSink<'_>, table: Option<Entry<Table>>) -> BalancerTimeouts {
    let Some(Entry { value: raw, .. }) = table else { return BalancerTimeouts::default() };
    let mut written = [raw.tcp_timeout, raw.tcp_fin_timeout, raw.udp_timeout].into_iter();
    let [tcp_timeout, tcp_fin_timeout, udp_timeout] =
        BalancerTimeouts::default().all().map(|(key, default)| {
            let Some(text) = written.next().flatten() else { return default };
            let place = text.span();
            let time = duration_at_least(sink, Some(text), key, 0, 1_000).unwrap_or(default);
            if time > MAX_TIMEOUT {
                sink.error(place, format!("`{key}` is too long")).help("write 576h or less");
            }
            time
        });
    BalancerTimeouts { tcp_timeout, tcp_fin_timeout, udp_timeout }
}
