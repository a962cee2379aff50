//! The differences between the BGP settings of two files.

use crate::cluster::{Cluster, Session, Speaker};
use crate::shared::changes::{ChangeCost, ChangeList, Place};
use crate::shared::time::ExactDuration;
use kodo_settings::bgp::HOLD_TIME;

/// Adds one change to `list` for each node whose BGP settings differ.
pub(crate) fn compare(list: &mut ChangeList, both @ [_, new_file]: [&Cluster; 2]) {
    for node in &new_file.nodes {
        let [old, new] = both.map(|file| file.speaker(node));
        // BIRD starts with the node.
        let takes =
            if old.is_some() && new.is_some() { ChangeCost::Nothing } else { ChangeCost::Images };
        let was = old.map(|speaker| summary(speaker, None));
        let becomes = new.map(|speaker| summary(speaker, old));
        list.push(Place::named("node", &node.name).key("bgp"), was, becomes, takes);
    }
}

/// Describes a node's settings in one line, for a list of changes. Passwords are not shown: the
/// line only notes a password that differs from the one in `old`.
fn summary(speaker: &Speaker, old: Option<&Speaker>) -> String {
    let peers = speaker.peers.iter().map(|peer| {
        let has_new_password = old
            .iter()
            .flat_map(|old| &old.peers)
            .any(|old| old.address == peer.address && old.password != peer.password);
        let Session { bfd, hold_time, ttl_security, multihop } = peer.session;
        let settings = [
            has_new_password.then(|| " with another password".to_owned()),
            (!bfd).then(|| " without BFD".to_owned()),
            (hold_time != HOLD_TIME)
                .then(|| format!(" with a hold time of {}", ExactDuration(hold_time))),
            ttl_security.then(|| " with TTL security".to_owned()),
            multihop.map(|hops| format!(" with multihop {hops}")),
        ];
        format!(
            ", {} in AS {}{}",
            peer.address,
            peer.asn,
            settings.into_iter().flatten().collect::<String>()
        )
    });
    format!("AS {}, BFD {}{}", speaker.asn, ExactDuration(speaker.bfd), peers.collect::<String>())
}
