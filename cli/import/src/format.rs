//! Detects the format of a file by its content. The file's name is used only if the content is not
//! conclusive.

use super::agents::is_in;
use super::draft::{Fault, Place, is_host};
use super::haresources::address;
use super::text::numbered;
use super::{cib, corosync, hacf, haresources, scripts};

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
    /// An init script, or one of Heartbeat's resource scripts.
    Script,
}

/// Blocks and keywords that identify `keepalived.conf`.
const KEEPALIVED: &str = "global_defs vrrp_instance vrrp_script vrrp_sync_group vrrp_track_file \
                          vrrp_track_process virtual_server virtual_server_group virtual_ipaddress \
                          static_ipaddress static_routes net_namespace";

const CIB: &str = "run `cibadmin -Q > cib.xml` on a node, and name that file";

/// Unsupported files: how their lines begin, the name of the format, and the file to use instead.
const OTHERS: [(&[&str], &str, &str); 5] = [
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
        "run `pcs cluster cib > cib.xml` on a node, and name that file",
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
        CIB,
    ),
    (&["pcs ", "crm configure ", "crm(live)"], "these are commands, not what came of them", CIB),
    (
        &["virtual=", "virtual =", "checktimeout=", "checktimeout ="],
        "this is ldirectord.cf: load balancing is not imported",
        "name haresources or the CIB, which have the addresses",
    ),
    (
        &["schema = ", "[cluster]", "[[node]]"],
        "this is a cluster file already",
        "run `kodo check` on it",
    ),
];

impl Format {
    pub(crate) fn of(path: &str, text: &str) -> Result<Self, Fault> {
        let refuse = |what, next| Err(Fault::new(&Place::new(path, 1), what, next));
        if text.trim_start().starts_with('<') {
            return Ok(Self::Cib);
        }
        if scripts::is_script(text) {
            return Ok(Self::Script);
        }
        for (place, line) in numbered(path, text) {
            for (begins, what, next) in OTHERS {
                if begins.iter().any(|begin| line.starts_with(begin)) {
                    return Err(Fault::new(&place, what, next));
                }
            }
        }
        if numbered(path, text).any(|(_, line)| corosync::knows(line)) {
            return Ok(Self::Corosync);
        }
        let name = path.rsplit('/').next().unwrap_or(path);
        let lines = text.lines().map(|line| line.split_whitespace().collect());
        let mut lines: Vec<Vec<&str>> = lines.collect();
        lines.retain(|words| !words.is_empty() && !words[0].starts_with(['#', '!']));
        if lines.is_empty() {
            // These may be empty if there is a CIB.
            return match Self::named(name) {
                Some(format @ (Self::HaResources | Self::AuthKeys)) => Ok(format),
                _ => refuse("the file says nothing", "name the file that is in use"),
            };
        }
        let first = |known: &dyn Fn(&str) -> bool| {
            let mut words = lines.iter().map(|words| words[0].to_ascii_lowercase());
            words.any(|word| known(&word))
        };
        let is_block = |word: &str| is_in(KEEPALIVED, word.trim_end_matches('{'));
        if first(&is_block) {
            return Ok(Self::Keepalived);
        }
        let is_node =
            |words: &Vec<&str>| words[0] == "node" && words.len() > 2 && words[1].ends_with(':');
        if first(&cib::knows) || lines.iter().any(is_node) {
            return Ok(Self::Crm);
        }
        let is_key = |words: &Vec<&str>| match words[..] {
            ["auth", number] => number.parse::<u32>().is_ok(),
            [number, method, ..] => {
                number.parse::<u32>().is_ok() && ["crc", "md5", "sha1"].contains(&method)
            }
            _ => false,
        };
        if lines.iter().any(is_key) {
            return Ok(Self::AuthKeys);
        }
        let known = |words: &&Vec<&str>| hacf::knows(words[0]);
        if 2 * lines.iter().filter(known).count() > lines.len() {
            return Ok(Self::HaCf);
        }
        let is_resource = |word: &&str| word.contains("::") || address(word).is_some();
        let groups = haresources::lines(path, text);
        let mut resources = groups.iter().flat_map(|(_, words)| &words[1..]);
        if groups.iter().all(|(_, words)| is_host(words[0])) && resources.any(is_resource) {
            return Ok(Self::HaResources);
        }
        // A keepalived.conf may consist of `include` lines only.
        let includes = first(&|word| word.starts_with("include") || word.starts_with(['$', '@']));
        match Self::named(name) {
            Some(Self::Keepalived) if includes => Ok(Self::Keepalived),
            // The file has only names, or mistakes that its reader explains.
            Some(format @ (Self::HaResources | Self::HaCf)) => Ok(format),
            _ => refuse(
                "the content is that of no file that is read here",
                "name ha.cf with haresources, cib.xml, the text of `crm configure show`, or every \
                 node's keepalived.conf",
            ),
        }
    }

    /// Detects the format by the file name that the old program uses.
    fn named(name: &str) -> Option<Self> {
        let names = [
            ("haresources", Self::HaResources),
            ("authkeys", Self::AuthKeys),
            ("ha.cf", Self::HaCf),
            ("keepalived", Self::Keepalived),
        ];
        let mut known = names.into_iter().filter(|(part, _)| name.contains(part));
        known.next().map(|(_, format)| format)
    }
}
