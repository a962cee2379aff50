//! Detects the format of a file. A format needs positive evidence: something in the content that
//! only this format has, or content that fits together with the format's usual file name. A file
//! without such evidence is refused.

use super::text::numbered;
use super::{cib, corosync, drbd, hacf, haresources, ipvsadm, ldirectord, piranha, pound, scripts};
use crate::model::names::{is_host_name, is_in};
use crate::model::note::{ImportFault, SourceLocation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    HaCf,
    HaResources,
    AuthKeys,
    /// A CIB in XML.
    Cib,
    /// The text of `crm configure show`.
    Crm,
    Keepalived,
    /// `corosync.conf`, which a CIB needs for its timing.
    Corosync,
    /// `drbd.conf`, or a file that it includes.
    Drbd,
    Ldirectord,
    /// The output of `ipvsadm --save`.
    Ipvsadm,
    /// Piranha's `lvs.cf`.
    Piranha,
    Pound,
    /// The rules of iptables or nftables.
    Firewall,
    Conntrackd,
    /// The configuration of a server that a recipe runs.
    Site(super::site::Program),
    /// An init script, or one of Heartbeat's resource scripts.
    Script,
}

/// Blocks and keywords that identify `keepalived.conf`.
const KEEPALIVED: &str = "global_defs vrrp_instance vrrp_script vrrp_sync_group vrrp_track_file \
                          vrrp_track_process virtual_server virtual_server_group virtual_ipaddress \
                          static_ipaddress static_routes net_namespace";
/// Directives that identify `ha.cf`. Other programs have its other ones too, such as `logfile`.
const HA_CF: &str = "node deadtime warntime initdead bcast ucast mcast ucast6 mcast6 udpport \
                     auto_failback nice_failback stonith_host";

const PASS_THE_CIB: &str = "run `cibadmin -Q > cib.xml` on a node, and pass that file";

/// Unsupported files: how their lines begin, what they are, and what to do. A beginning in lower
/// case matches in any case.
const UNSUPPORTED: [(&[&str], &str, &str); 6] = [
    (
        &[
            "Cluster Name:",
            "Corosync Nodes:",
            "Pacemaker Nodes:",
            "Resource: ",
            "Group: ",
            "Location Constraints:",
            "Ordering Constraints:",
            "Colocation Constraints:",
        ],
        "this is the output of `pcs config`",
        "run `pcs cluster cib > cib.xml` on a node, and pass that file",
    ),
    (
        &[
            "Cluster Summary:",
            "Cluster name:",
            "Current DC:",
            "Stack: ",
            "Last updated:",
            "Node List:",
            "* Node List:",
            "Online: [",
            "* Online: [",
        ],
        "this is the cluster's status, not its configuration",
        PASS_THE_CIB,
    ),
    (
        &["pcs ", "crm configure ", "crm(live)"],
        "these are commands, not a configuration",
        PASS_THE_CIB,
    ),
    (
        &["IP Virtual Server version"],
        "this is the listing of `ipvsadm -L`, not its rules",
        "run `ipvsadm --save -n > ipvsadm.rules` on the active director, and pass that file",
    ),
    (
        &[
            "-P INPUT ",
            "-P FORWARD ",
            "-P PREROUTING ",
            "Chain INPUT (",
            "Chain FORWARD (",
            "Chain PREROUTING (",
        ],
        "this is the listing of one of iptables' tables",
        "run `iptables-save > rules.v4` on the active node, and pass that file",
    ),
    (
        &["schema = ", "[cluster]", "[[node]]"],
        "this is already a cluster file",
        "run `kodo check` on it",
    ),
];

impl Format {
    /// The format of a file. `nodes` are the names in the given `ha.cf` files.
    pub(crate) fn of(path: &str, text: &str, nodes: &[&str]) -> Result<Self, ImportFault> {
        let has_interpreter = text.starts_with("#!");
        match Self::by_content(path, text, nodes) {
            _ if scripts::is_script(text) => Ok(Self::Script),
            // Any command with an address looks like a line of `haresources`.
            Ok(Self::HaResources)
                if has_interpreter && Self::by_file_name(path) != Some(Self::HaResources) =>
            {
                Ok(Self::Script)
            }
            Err(_) if has_interpreter || super::firewall::advice_for_script(text).is_some() => {
                Ok(Self::Script)
            }
            format => format,
        }
    }

    /// Detects the format from the content, and from the file's name where the content is not
    /// enough. Fails with advice if the file is empty, unsupported or not recognised.
    fn by_content(path: &str, text: &str, nodes: &[&str]) -> Result<Self, ImportFault> {
        let refuse = |what, next| Err(ImportFault::new(&SourceLocation::new(path, 1), what, next));
        if text.trim_start().starts_with('<') {
            return Ok(Self::Cib);
        }
        if super::firewall::is_ruleset(text) {
            return Ok(Self::Firewall);
        }
        for (place, line) in numbered(path, text) {
            let lower = line.to_ascii_lowercase();
            for (begins, what, next) in UNSUPPORTED {
                if begins.iter().any(|begin| line.starts_with(begin) || lower.starts_with(begin)) {
                    return Err(ImportFault::new(&place, what, next));
                }
            }
        }
        let name = path.rsplit('/').next().unwrap_or(path);
        let named = Self::by_file_name(name);
        let lines = text.lines().map(|line| line.split_whitespace().collect());
        let mut lines: Vec<Vec<&str>> = lines.collect();
        lines.retain(|words| !words.is_empty() && !words[0].starts_with(['#', '!']));
        if lines.is_empty() {
            // These may be empty if there is a CIB.
            return match named {
                Some(format @ (Self::HaResources | Self::AuthKeys)) => Ok(format),
                _ => refuse("the file has no settings", "pass the file that is in use"),
            };
        }
        let count = |known: &dyn Fn(&str) -> bool| {
            lines.iter().filter(|words| known(&words[0].to_ascii_lowercase())).count()
        };
        // A keepalived.conf may consist of `include` lines only.
        let includes = count(&|word| word.starts_with("include") || word.starts_with(['$', '@']));
        let keys = lines.iter().filter(|words| is_authkeys_line(words)).count();
        // No directive of ha.cf is an assignment or ends a statement.
        let is_foreign = |words: &Vec<&str>| words.get(1) == Some(&"=") || words[0].ends_with(';');
        let directives = if lines.iter().any(is_foreign) { 0 } else { count(&hacf::is_directive) };
        let is_ha_cf = 2 * directives > lines.len() && count(&|word| is_in(HA_CF, word)) > 0;
        let groups = haresources::lines(path, text);
        let groups = || groups.iter().map(|(_, words)| &words[..]);
        let is_group = |words: &[&str]| is_host_name(words[0]) && words.len() > 1;
        let is_certain = |words: &[&str]| {
            words[1..].iter().any(|word| haresources::is_distinctive(word))
                || nodes.iter().any(|node| is_same_host(node, words[0]))
        };
        Ok(match named {
            _ if lines.iter().any(|words| {
                is_in(
                    "iptables ip6tables",
                    words[0].trim_start_matches("/usr").trim_start_matches("/sbin/"),
                )
            }) =>
            {
                Self::Script
            }
            _ if super::conntrackd::is_conntrackd(text) => Self::Conntrackd,
            _ if let Some(program) = super::site::Program::of(name, text) => Self::Site(program),
            _ if pound::is_pound(name, text) => Self::Pound,
            _ if piranha::is_piranha(text) => Self::Piranha,
            _ if ldirectord::is_ldirectord(text) => Self::Ldirectord,
            _ if ipvsadm::is_saved(text) => Self::Ipvsadm,
            _ if corosync::is_corosync(text) => Self::Corosync,
            _ if drbd::is_drbd(path, text) => Self::Drbd,
            _ if count(&|word| is_in(KEEPALIVED, word.trim_end_matches('{'))) > 0 => {
                Self::Keepalived
            }
            _ if lines.iter().any(|words| cib::is_statement(words)) => Self::Crm,
            _ if 2 * keys > lines.len() => Self::AuthKeys,
            _ if is_ha_cf => Self::HaCf,
            _ if groups().all(is_group) && groups().any(is_certain) => Self::HaResources,
            // The reader of each format explains the mistakes in the other lines.
            Some(Self::Keepalived) if includes > 0 => Self::Keepalived,
            Some(Self::AuthKeys) if keys > 0 => Self::AuthKeys,
            Some(Self::HaCf) if directives > 0 => Self::HaCf,
            Some(Self::HaResources) if groups().any(is_group) => Self::HaResources,
            _ => {
                return refuse(
                    "the format of this file is not recognised",
                    "pass ha.cf and haresources under these names, cib.xml, the output of `crm \
                     configure show`, DRBD's *.res, every node's keepalived.conf, ldirectord.cf, \
                     lvs.cf, conntrackd.conf, pound.cfg, haproxy.cfg, nginx.conf, unbound.conf with the files that they name, \
                     or the output of `ipvsadm --save -n`, `iptables-save` or `nft list ruleset`",
                );
            }
        })
    }

    /// Whether a file of this format might contribute nothing to the cluster file without its
    /// reader reporting that.
    pub(crate) fn may_be_silently_ineffective(self) -> bool {
        !matches!(
            self,
            Self::AuthKeys | Self::Firewall | Self::Conntrackd | Self::Site(_) | Self::Script
        )
    }

    /// The text of a note on this format's defaults that differ in a cluster file; `None` if there
    /// is no such note.
    pub(crate) fn changed_defaults(self) -> Option<&'static str> {
        Some(match self {
            Self::HaCf => {
                "unless set: `baud` is 115200, not 19200; `initdead` is twice `deadtime`, where Heartbeat waited 12s to 20s, or one long deadtime"
            }
            Self::HaResources => {
                "every service has a health check: a failed one is restarted, and its group moves after 3 failures"
            }
            Self::Cib | Self::Crm => {
                "unless set: a group moves after 3 failures, not never; failures expire after 10min; a service without a monitor has a health check too; a BMC gets 20s, not 60s"
            }
            Self::Pound => {
                "connecting to a server may take 5s, not 15s; servers are checked every 2s, not 30s; an emergency server has its route's timeout, not 120s; no X-SSL header is set"
            }
            Self::Firewall => {
                "a packet is not forwarded if it is invalid, or if its source belongs to another LAN; nothing is rejected with an answer; a rule for ping applies to all ICMP requests"
            }
            _ => return None,
        })
    }

    /// The format whose usual file name is part of this file's name.
    fn by_file_name(path: &str) -> Option<Self> {
        let names = [
            ("haresources", Self::HaResources),
            ("authkeys", Self::AuthKeys),
            ("ha.cf", Self::HaCf),
            ("keepalived", Self::Keepalived),
        ];
        let name = path.rsplit('/').next().unwrap_or(path).to_ascii_lowercase();
        let mut known = names.into_iter().filter(|(part, _)| name.contains(part));
        known.next().map(|(_, format)| format)
    }
}

/// Whether these words are a line of `authkeys`.
fn is_authkeys_line(words: &[&str]) -> bool {
    match words {
        ["auth", number, ..] => number.parse::<u32>().is_ok(),
        [number, method, ..] => number.parse::<u32>().is_ok() && is_in("crc md5 sha1", method),
        _ => false,
    }
}

/// Whether two host names are equal, apart from letter case and domain.
fn is_same_host(one: &str, other: &str) -> bool {
    let host = |name: &str| name.split('.').next().map(str::to_lowercase);
    host(one) == host(other)
}
