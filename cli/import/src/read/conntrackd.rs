//! `conntrackd.conf`. Replication is built in, so only its link is needed.

use super::{File, text};
use crate::model::draft::{Draft, Place};
use crate::model::network::{Interface, Medium, NodeAddress, Traffic};

/// Whether the line is the name of this block, in any letter case and with or without its brace.
fn opens_block(line: &str, block: &str) -> bool {
    line.trim_end_matches(['{', ' ', '\t']).eq_ignore_ascii_case(block)
}

pub(crate) fn is_conntrackd(text: &str) -> bool {
    let has = |block| text::lines("", text).any(|(_, line)| opens_block(line, block));
    has("General") && (has("Sync") || has("Stats")) || (has("Sync") && text.contains("Mode"))
}

/// Adds the replication links of one file to the draft as media, or reports that it has none.
pub(crate) fn read(draft: &mut Draft, (path, text): File<'_>) {
    let (mut links, mut is_multicast, mut in_link) = (Vec::<Medium>::new(), false, false);
    for (place, line) in text::lines(path, text) {
        let lower = line.to_lowercase();
        let mut words = lower.split([' ', '\t', '{']).filter(|word| !word.is_empty());
        match (words.next().unwrap_or_default(), words.next(), links.last_mut().filter(|_| in_link))
        {
            // Without a brace, `UDP` and `TCP` are entries in a list of protocols, not links.
            (kind @ ("udp" | "tcp" | "multicast"), None | Some("default"), _)
                if line.ends_with('{') || !lower.starts_with(['u', 't']) =>
            {
                (is_multicast, in_link) = (kind == "multicast", true);
                links.push(Medium {
                    traffic: Traffic::Other,
                    interface: None,
                    addresses: Vec::new(),
                    place,
                });
            }
            ("}", ..) => in_link = false,
            ("interface", _, Some(link)) => {
                link.interface = line.split_whitespace().nth(1).and_then(Interface::parse);
            }
            // With multicast, this is the group.
            ("ipv4_address" | "ipv6_address", ..) if is_multicast => {}
            (
                "ipv4_address"
                | "ipv6_address"
                | "ipv4_interface"
                | "ipv4_destination_address"
                | "ipv6_destination_address",
                Some(address),
                Some(link),
            ) => {
                link.addresses.extend(
                    address.parse().ok().map(|address| NodeAddress { node: None, address }),
                );
            }
            _ => {}
        }
    }
    if links.is_empty() {
        draft.lost(&Place::new(path, 1), "this file", "it has no link to another node, and conntrackd's statistics have no equivalent: see `kodo connections`");
    }
    for link in links {
        draft.note(
            &link.place,
            "conntrackd",
            "built in: the nodes replicate forwarded connections, on the crossover if there is one",
        );
        draft.media.push(link);
    }
}
