//! Lists of addresses: a group's addresses on one LAN become one `[[vip]]`.

use std::fmt::Write as _;

use kodo_node::limits::{LIST, VIP_ADDRESSES, VIP_ADDRESSES_IPV6};

use super::network::number;
use crate::model::draft::Draft;
use crate::model::group::Member;
use crate::model::names::{quoted, quoted_list};
use crate::model::network::Vip;

/// Fewer consecutive addresses than this are easier to read one by one.
const RANGE_MIN: usize = 3;
/// Entries of a list that fit on one line.
const ENTRIES_PER_LINE: usize = 3;

/// Removes the addresses beyond the limits of a cluster, with a note.
pub(super) fn drop_excess_addresses(draft: &mut Draft) {
    let mut all = 0;
    let mut v6 = 0;
    draft.drop_vips(|vip| {
        let is_v6 = vip.address.is_ipv6();
        if all == VIP_ADDRESSES || is_v6 && v6 == VIP_ADDRESSES_IPV6 {
            return Some(format!(
                "a cluster has at most {VIP_ADDRESSES} virtual addresses, {VIP_ADDRESSES_IPV6} \
                 of them IPv6"
            ));
        }
        all += 1;
        v6 += usize::from(is_v6);
        None
    });
}

/// Puts the addresses of each list next to each other, and gives them the list's name.
pub(super) fn name_lists(draft: &mut Draft) {
    let key = |member: &Member| member.vip().map(|vip| (vip.lan, vip.outside));
    let mut groups = std::mem::take(&mut draft.groups);
    for group in &mut groups {
        group.members.sort_by_key(key);
        let lans = group.members.chunk_by_mut(|one, two| key(one) == key(two));
        for list in lans.flat_map(|lan| lan.chunks_mut(LIST)) {
            let Some(first) = list[0].vip() else { continue };
            let name = draft.reserve_name(&first.name);
            list.iter_mut().filter_map(Member::vip_mut).for_each(|vip| vip.name.clone_from(&name));
        }
    }
    draft.groups = groups;
}

/// Writes one list as a `[[vip]]`.
pub(super) fn write_vip(out: &mut String, list: &[&Vip]) {
    let Some(first) = list.first() else { return };
    let mut sorted = list.to_vec();
    sorted.sort_by_key(|vip| vip.address);
    let follows = |one: &&Vip, two: &&Vip| {
        (one.prefix, one.address.is_ipv4()) == (two.prefix, two.address.is_ipv4())
            && number(one.address) + 1 == number(two.address)
    };
    let mut entries = Vec::new();
    for run in sorted.chunk_by(follows) {
        let prefix = run[0].prefix.unwrap_or_default();
        match run {
            [first, .., last] if run.len() >= RANGE_MIN => {
                entries.push(format!("{}-{}/{prefix}", first.address, last.address));
            }
            _ => entries.extend(run.iter().map(|vip| format!("{}/{prefix}", vip.address))),
        }
    }
    let value = match entries.len() {
        _ if list.len() == 1 => quoted(&entries[0]),
        ..=ENTRIES_PER_LINE => format!("[{}]", quoted_list(&entries)),
        _ => {
            let lines = entries
                .chunks(ENTRIES_PER_LINE)
                .map(|line| format!("    {},\n", quoted_list(line)));
            format!("[\n{}]", lines.collect::<String>())
        }
    };
    let _ = writeln!(out, "\n[[vip]]   # {}\nname = \"{}\"", first.place, first.name);
    let mark = list
        .iter()
        .find_map(|vip| vip.review_hint)
        .map(|review_hint| format!("   # REPLACE: {review_hint}"));
    let _ = writeln!(out, "address = {value}{}", mark.unwrap_or_default());
    if first.outside {
        let why = "outside the networks of the nodes' own addresses";
        let _ = writeln!(out, "lan = {}   # {why}", first.lan + 1);
    }
}
