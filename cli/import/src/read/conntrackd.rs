//! `conntrackd.conf`. Replication is built in, so only its link is needed.

use super::statement::{Statement, find_nested, report_unused};
use super::{File, braces, text};
use crate::model::draft::Draft;
use crate::model::names::is_in;
use crate::model::network::{Interface, NetworkUse, NodeAddress, NodeNetwork};
use crate::model::note::{ImportFault, SourceLocation};

/// Whether the line is the name of this block, in any letter case and with or without its brace.
fn opens_block(line: &str, block: &str) -> bool {
    line.trim_end_matches(['{', ' ', '\t']).eq_ignore_ascii_case(block)
}

pub(crate) fn is_conntrackd(text: &str) -> bool {
    let has = |block| text::lines("", text).any(|(_, line)| opens_block(line, block));
    has("General") && (has("Sync") || has("Stats")) || (has("Sync") && text.contains("Mode"))
}

/// Adds the replication links of one file to the draft as media, or reports that it has none.
pub(crate) fn read(draft: &mut Draft, (path, text): File<'_>) -> Result<(), ImportFault> {
    let top = braces::parse(path, text)?;
    let mut links = ["udp", "tcp", "multicast"].map(|kind| find_nested(&top, kind)).concat();
    // Without a block, `UDP` and `TCP` are entries in a list of protocols.
    links.retain(|link| link.block.is_some());
    if links.is_empty() {
        let why = "it has no link to another node, and conntrackd's statistics have no equivalent: see `kodo connections`";
        draft.note_lost(&SourceLocation::new(path, 1), "this file", why);
        return Ok(());
    }
    draft.media.extend(links.into_iter().map(parse_link));
    report_unused(draft, &top, &["conntrackd.conf"]);
    Ok(())
}

/// Converts a `UDP`, `TCP` or `Multicast` block to a medium, with its interface and addresses.
fn parse_link(link: &Statement) -> NodeNetwork {
    link.parsed(1, |word| word.eq_ignore_ascii_case("default").then_some(()));
    // With multicast, `IPv4_address` is the group.
    let keywords = match link.take(0).to_ascii_lowercase().as_str() {
        "multicast" => "ipv4_interface",
        _ => "ipv4_address ipv6_address ipv4_destination_address ipv6_destination_address",
    };
    let lines = link.inside().iter();
    let lines = lines.filter(|line| is_in(keywords, &line.keyword().to_ascii_lowercase()));
    let addresses = lines.filter_map(|line| line.parsed(1, |word| word.parse().ok()));
    let interface = find_nested(link.inside(), "interface").pop();
    NodeNetwork {
        traffic: NetworkUse::Other,
        interface: interface.and_then(|line| line.parsed(1, Interface::parse)),
        addresses: addresses.map(|address| NodeAddress { node: None, address }).collect(),
        place: link.place.clone(),
    }
}
