//! Messages for unknown keys and type errors, with a suggestion.
//!
//! Owns only the texts: serde and the `toml` crate find the errors.

use core::ops::Range;

use toml::Spanned;
use toml::de::DeString;

use super::value::{DHCP, closest_match};
use crate::diagnostic::DiagnosticSink;

/// Settings of a port that kodo lacks or spells differently, and what to do instead.
const PORT_HINTS: [(&[&str], &str); 8] = [
    (
        &["vlans", "vlan_id", "vid"],
        "write `vlan = 53`; each further VLAN is a `[[node.nic]]` with the same `mac` or `bond`",
    ),
    (
        &["bonds", "bonding", "team", "slaves", "members"],
        "write `bond`, a list of the members' MAC addresses, in place of `mac`",
    ),
    (
        &["bridge"],
        "bridges are not supported: a bond joins NICs, and `forward` routes between LANs",
    ),
    (&["dhcp", "dhcp4", "dhcp6"], DHCP),
    (&["route"], "write `routes = [\"10.8.0.0/16 via 192.0.2.2\"]`"),
    (
        &["dns", "nameserver", "nameservers", "search"],
        "name servers belong in `[cluster]`: `dns = [\"192.168.0.1\"]`",
    ),
    (
        &["ip", "ipaddr", "ipv4", "ipv6", "netmask", "prefix"],
        "write the address and its prefix length together: `address = [\"192.168.0.18/24\"]`",
    ),
    (
        &["name", "device", "interface", "ifname"],
        "interface names are not stable: identify the NIC by `mac` or `pci`",
    ),
];

/// Settings of other programs' disks and mounts, and what to do instead.
const VOLUME_HINTS: [(&[&str], &str); 6] = [
    (
        &["device", "disk", "dev", "uuid", "label"],
        "write `partition`, its name in the GPT of both nodes: device names \
         are not stable",
    ),
    (&["fs", "fstype", "format", "type"], "write `file_system = \"ext4\"` or \"xfs\""),
    (
        &["directory", "mountpoint", "mount_point", "path", "target"],
        "write `mount`, the mount point that services see",
    ),
    (
        &["node", "nodes", "on", "prefer", "peer"],
        "its replicas are on the two nodes that may run its group: write `prefer` there",
    ),
    (
        &["address", "port", "net", "protocol", "secret", "shared_secret"],
        "remove this line: replication needs only the nodes' addresses and the cluster key",
    ),
    (&["size"], "a volume is as large as the smaller of its partitions: remove this line"),
];

/// Settings of container tools and web servers, and what to do instead.
const SERVICE_HINTS: [(&[&str], &str); 4] = [
    (&["env_file"], "write `environment_file`"),
    (&["packages"], "write `whole_packages`, a list of Debian packages"),
    (&["docroot"], "write `document_root`"),
    (&["volumes"], "write `persistent` for data, and `files` for your own files"),
];

/// Settings of other programs' fencing devices, and what to do instead.
const BMC_HINTS: [(&[&str], &str); 5] = [
    (&["ip", "ipaddr", "host", "hostname"], "write `address`, the BMC's IP address"),
    (&["username", "login"], "write `user`, a BMC user who may control power"),
    (
        &["pass", "passwd", "passwd_script"],
        "write `password_file`, a file that contains only the password",
    ),
    (&["systems_uri", "plug"], "write `system`, the last part of the system's path"),
    (
        &["lanplus", "cipher", "privlvl", "ssl", "ssl_insecure", "auth"],
        "remove this line: IPMI is always signed and encrypted, and Redfish always uses TLS",
    ),
];

/// Reports a key that its table does not have.
pub(crate) fn report_unknown_key(
    sink: &mut DiagnosticSink<'_>,
    key: &Spanned<DeString<'_>>,
    is_table: bool,
    header: &str,
    known: &[&str],
) {
    let word = key.get_ref().as_ref();
    let vocabulary = sink.vocabulary;
    let place = if header.starts_with('[') { format!("`{header}`") } else { header.to_owned() };
    let item = sink
        .error(key, format!("{place} has no {} `{word}`", if is_table { "table" } else { "key" }));
    let others: &[(&[&str], &str)] = match header {
        "[[node.nic]]" => &PORT_HINTS,
        "[[volume]]" => &VOLUME_HINTS,
        "[[service]]" => &SERVICE_HINTS,
        "[[node.fence]]" => &BMC_HINTS,
        _ => &[],
    };
    if let Some((_, instead)) = others.iter().find(|(words, _)| words.contains(&word)) {
        item.help(*instead);
        return;
    }
    let vocabulary = vocabulary();
    let elsewhere =
        vocabulary.iter().find(|(_, keys)| keys.contains(&word)).map(|(header, _)| *header);
    let header_of = vocabulary
        .iter()
        .map(|(header, _)| *header)
        .find(|header| header.trim_matches(['[', ']']).rsplit('.').next() == Some(word));
    match (closest_match(word, known.iter().copied()), header_of, elsewhere) {
        (_, Some(header), _) => item.help(format!("did you mean the table `{header}`?")),
        (Some(near), _, _) => item.help(format!("did you mean `{near}`?")).fix(near),
        (_, _, Some(header)) => item.help(format!("`{word}` belongs to `{header}`")),
        _ => item.help(format!("valid are: {}", quoted_list(known))),
    };
}

fn quoted_list(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", ")
}

/// Reports the first type error of a table. `places` are its keys and the places of their values.
pub(crate) fn report_wrong_type(
    sink: &mut DiagnosticSink<'_>,
    error: &toml::de::Error,
    header: &str,
    table: &Range<usize>,
    places: &[(String, Range<usize>)],
) {
    let span = error.span().unwrap_or_else(|| table.clone());
    let message = error.message();
    if let Some(key) = message.strip_prefix("missing field ") {
        sink.error(table, format!("this `{header}` has no {key}"))
            .help(format!("add a line {key} = ... below it"));
        return;
    }
    let key = places.iter().find(|(_, place)| place.start <= span.start && span.end <= place.end);
    let what = key.map_or_else(|| format!("a value in `{header}`"), |(key, _)| format!("`{key}`"));
    let Some((found, expected)) = message.split_once(", expected ") else {
        sink.error(span, format!("{what}: {message}"));
        return;
    };
    // Translate serde's "invalid type: FOUND, expected WANTED" into plain words.
    let found = found.split_once(": ").map_or(found, |(_, found)| found);
    let found = found.split_once(' ').map_or(found, |(kind, _)| kind);
    let found = match found {
        "sequence" => "a list",
        "string" => "a string",
        "integer" => "a number",
        "floating" => "a fraction",
        "boolean" => "true or false",
        "map" => "a table",
        other => other,
    };
    let wanted = match expected {
        "i16" => "a whole number from -32768 to 32767",
        "i32" => "a whole number from -2147483648 to 2147483647",
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "a sequence" => "a list in square brackets",
        "a string" => "a string in double quotes",
        "a boolean" => "true or false",
        other => other,
    };
    let text = sink.text(span.clone());
    let unquoted = text.trim_matches(['"', '\'']);
    if unquoted.eq_ignore_ascii_case("dhcp") {
        sink.error(span, format!("{text} is not an address")).help(DHCP);
        return;
    }
    let item = sink.error(span, format!("{what} must be {wanted}"));
    item.label(if message.starts_with("invalid value") {
        "out of range".to_owned()
    } else {
        format!("this is {found}")
    });
    match (found, wanted) {
        ("a string", "a list in square brackets")
            if what == "`command`" && unquoted.contains(' ') =>
        {
            let words: Vec<_> = unquoted.split_whitespace().collect();
            item.help("list the program and each argument").fix(format!("{words:?}"))
        }
        ("a string", "a list in square brackets") => {
            item.help("write square brackets around it").fix(format!("[{text}]"))
        }
        ("a string", "true or false") if matches!(unquoted, "true" | "false") => {
            item.help("remove the quotes").fix(unquoted)
        }
        ("a string", wanted)
            if wanted.starts_with("a whole number") && unquoted.parse::<u32>().is_ok() =>
        {
            item.help("remove the quotes").fix(unquoted)
        }
        ("a list", wanted) if wanted.contains("in quotes") => {
            item.help("write a single value without brackets")
        }
        (_, wanted) if wanted.contains("in quotes, such as") => {
            item.help("write it in double quotes, in that form")
        }
        ("a number" | "a fraction" | "true or false", wanted)
            if wanted.contains("quotes") && !wanted.starts_with("a number") =>
        {
            item.help("write it in double quotes").fix(format!("\"{text}\""))
        }
        _ => item.help(format!("write {wanted}")),
    };
}
