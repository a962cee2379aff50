//! `[sysctl]`: the kernel's settings that a cluster file may change. None of them can affect a
//! failover.

use core::ops::RangeInclusive;
use std::collections::BTreeSet;

use kodo_settings::LOCAL_PORTS;
use toml::Spanned;
use toml::de::DeValue;

use crate::cluster::{Cluster, Service, Sysctls};
use crate::diagnostic::DiagnosticSink;
use crate::shared::changes::{ChangeCost, ChangeList, or_none};

const BYTES: RangeInclusive<u64> = 4096..=1 << 30;
const SECONDS: RangeInclusive<u64> = 1..=32_767;

/// Each name, how many numbers its value has, and their range.
pub(crate) const KNOWN: [(&str, usize, RangeInclusive<u64>); 21] = [
    ("fs.protected_regular", 1, 0..=2),
    ("kernel.io_uring_disabled", 1, 0..=2),
    // Heartbeats on a LAN may wait in this queue too.
    ("net.core.netdev_max_backlog", 1, 1000..=8192),
    ("net.core.somaxconn", 1, 128..=1 << 24),
    ("net.ipv4.tcp_ecn", 1, 0..=2),
    ("net.ipv4.tcp_fastopen", 1, 0..=3),
    ("net.ipv4.tcp_fin_timeout", 1, SECONDS),
    ("net.ipv4.tcp_keepalive_intvl", 1, SECONDS),
    ("net.ipv4.tcp_keepalive_probes", 1, 1..=127),
    ("net.ipv4.tcp_keepalive_time", 1, SECONDS),
    ("net.ipv4.tcp_max_syn_backlog", 1, 128..=1 << 24),
    ("net.ipv4.tcp_max_tw_buckets", 1, 1024..=1 << 24),
    ("net.ipv4.tcp_notsent_lowat", 1, BYTES),
    ("net.ipv4.tcp_rmem", 3, BYTES),
    ("net.ipv4.tcp_slow_start_after_idle", 1, 0..=1),
    ("net.ipv4.tcp_synack_retries", 1, 1..=10),
    ("net.ipv4.tcp_tw_reuse", 1, 0..=2),
    ("net.ipv4.tcp_wmem", 3, BYTES),
    ("vm.dirty_background_ratio", 1, 1..=50),
    ("vm.dirty_ratio", 1, 1..=50),
    ("vm.max_map_count", 1, 65_530..=1 << 30),
];

/// Reads the table, or a part of it. Without quotes, the dots of a name make inner tables.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    name: &str,
    value: &Spanned<DeValue<'_>>,
    all: &mut Sysctls,
) {
    let text = match value.get_ref() {
        DeValue::Table(inner) => {
            for (key, value) in inner {
                read(sink, format!("{name}.{}", key.get_ref()).trim_start_matches('.'), value, all);
            }
            return;
        }
        DeValue::Integer(number) => u64::from_str_radix(number.as_str(), number.radix())
            .map_or(String::new(), |number| number.to_string()),
        DeValue::String(text) => text.to_string(),
        _ => String::new(),
    };
    let Some((_, count, range)) = KNOWN.iter().find(|(known, ..)| *known == name) else {
        // A similar name is often another sysctl, so none is suggested.
        sink.error(value, format!("the sysctl `{name}` cannot be set"))
            .because("a node sizes its kernel itself, and failover depends on some of these settings")
            .help("remove this line, or correct its name: docs/reference/keys.md lists those that `[sysctl]` takes");
        return;
    };
    if all.contains_key(name) {
        sink.error(value, format!("`{name}` is defined twice")).help("remove one of the lines");
    }
    let numbers = text
        .split_whitespace()
        .map(|word| word.parse().ok().filter(|number| range.contains(number)));
    match numbers
        .collect::<Option<Vec<u64>>>()
        .filter(|numbers| numbers.len() == *count && numbers.is_sorted())
    {
        Some(numbers) => {
            _ = all.insert(
                name.to_owned(),
                numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(" "),
            );
        }
        None => {
            let unit = [(SECONDS, ", in seconds"), (BYTES, ", in bytes")]
                .into_iter()
                .find(|(own, _)| own == range)
                .map_or("", |(_, unit)| unit);
            let form =
                if *count == 1 { "a number" } else { "three rising numbers in one string, each" };
            sink.error(value, format!("this is not a value for `{name}`")).help(format!(
                "write {form} from {} to {}{unit}",
                range.start(),
                range.end()
            ));
        }
    }
}

impl Cluster {
    /// The sysctls to set on a node: those from the file, and `ip_local_reserved_ports`, which
    /// keeps outgoing connections from taking a listener's port.
    #[must_use]
    pub fn sysctls(&self) -> Sysctls {
        let services = self.services.iter().flat_map(Service::ports);
        let others = self
            .proxies
            .iter()
            .map(|proxy| proxy.port)
            .chain(self.admin.as_ref().map(|admin| admin.port));
        let ports: BTreeSet<_> =
            services.chain(others).filter(|port| LOCAL_PORTS.contains(port)).collect();
        let reserved = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
        self.sysctl
            .clone()
            .into_iter()
            .chain([("net.ipv4.ip_local_reserved_ports".to_owned(), reserved)])
            .collect()
    }
}

/// Adds the differences in `[sysctl]` to `list`.
pub(crate) fn compare(list: &mut ChangeList, both: [&Cluster; 2]) {
    let rows = |file: &Cluster| {
        KNOWN.map(|(name, ..)| (name, ChangeCost::Nothing, or_none(&file.sysctl.get(name)))).into()
    };
    list.rows("sysctl", both.map(rows));
}
