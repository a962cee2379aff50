//! The kernel's modules and settings for balancers.

use kodo_processes::sizes::MachineLimits;
use kodo_settings::balancer::{Balancer, ftp_ports, modules};
use kodo_sys::Result;
use kodo_sys::ipvs::BUFFER;

use crate::helpers::ModuleIndex;

/// Settings below `/proc/sys/net/ipv4/vs` (`Documentation/networking/ipvs-sysctl.rst`).
const SETTINGS: [(&str, &str); 8] = [
    // The clients of a removed server are reset, and sticky clients leave a drained one.
    ("expire_nodest_conn", "1"),
    ("expire_quiescent_template", "1"),
    // Each change of a connection is sent, and then one message a minute.
    ("sync_threshold", "0 0"),
    ("sync_refresh_period", "60"),
    ("sync_retries", "1"),
    // A full-size packet is fragmented in a tunnel, because many clients never get ICMP.
    ("pmtu_disc", "0"),
    // Behind ECMP, an ICMP error may reach another director than its connection (RFC 7690).
    ("schedule_icmp", "1"),
    ("run_estimation", "0"),
];

/// Writes a file below `/proc/sys/net`.
fn set_sysctl(name: &str, value: impl std::fmt::Display) -> Result<()> {
    std::fs::write(format!("/proc/sys/net/{name}"), value.to_string())
}

/// Loads the kernel modules that these balancers need, and sets their table sizes and sysctls.
pub(super) fn load(balancers: &[Balancer]) -> Result<()> {
    let mut index = ModuleIndex::of_this_kernel();
    let sizes = MachineLimits::of_this_machine();
    index.set_parameters("ip_vs", format!("conn_tab_bits={}", sizes.ipvs_bits()));
    let ftp: Vec<String> = ftp_ports(balancers).iter().map(u16::to_string).collect();
    if !ftp.is_empty() {
        index.set_parameters("ip_vs_ftp", format!("ports={}", ftp.join(",")));
        // Rewriting the address in an answer to PASV needs connection tracking.
        let buckets = sizes.conntrack_entries() / 4;
        index.set_parameters("nf_conntrack", format!("enable_hooks=1 hashsize={buckets}"));
    }
    for module in modules(balancers) {
        index.load_with_dependencies(&module)?;
    }
    set_sysctl("netfilter/nf_conntrack_max", sizes.conntrack_entries())?;
    for name in ["core/rmem_max", "core/wmem_max", "ipv4/vs/sync_sock_size"] {
        set_sysctl(name, BUFFER)?;
    }
    SETTINGS.iter().try_for_each(|(name, value)| set_sysctl(&format!("ipv4/vs/{name}"), value))
}

/// Sets whether IPVS creates an entry for a TCP segment without SYN (`sloppy_tcp`). If so, a
/// connection that this node does not know may still reach its server, but stray segments can fill
/// the table.
pub(super) fn adopt_unknown(on: bool) -> Result<()> {
    set_sysctl("ipv4/vs/sloppy_tcp", u8::from(on))
}

/// Runs `work` while the kernel keeps the connections of removed servers. For work that removes a
/// server only to add it again.
pub(super) fn keeping_connections(work: impl FnOnce() -> Result<()>) -> Result<()> {
    let result = set_sysctl("ipv4/vs/expire_nodest_conn", 0).and_then(|()| work());
    set_sysctl("ipv4/vs/expire_nodest_conn", 1).and(result)
}
