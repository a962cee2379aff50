//! The differences between the `[cluster]` tables of two files.

use kodo_engine::Key;

use crate::cluster::{Cluster, QuarantinePolicy};
use crate::shared::changes::{ChangeCost, ChangeList, Place, comma_list, keyword, or_none};
use crate::shared::time::ExactDuration;

/// Compares the cluster's name and its secret keys.
pub(crate) fn compare_identity(list: &mut ChangeList, both @ [old, new]: [&Cluster; 2]) {
    list.rows("cluster", both.map(|file| vec![("name", ChangeCost::Images, file.name.clone())]));
    if old.keys != new.keys {
        let [was, becomes] = describe_rotation(&old.keys, &new.keys).map(Some);
        list.push(Place::from("cluster").key("key"), was, becomes, ChangeCost::Nothing);
    }
}

/// Compares the settings of `[cluster]` other than the name, the keys and the split-brain policy.
pub(crate) fn compare_settings(list: &mut ChangeList, both: [&Cluster; 2]) {
    let live = ChangeCost::Nothing;
    let images = ChangeCost::Images;
    let [was, becomes] = both.map(|file| {
        let QuarantinePolicy { exits, window } = file.quarantine?;
        Some(format!("{exits} node failures, each within {}", ExactDuration(window)))
    });
    list.push("quarantine", was, becomes, live);
    let rows = |file: &Cluster| {
        let mut rows = vec![
            ("ping", images, comma_list(&file.ping)),
            ("ntp", live, comma_list(&file.ntp)),
            ("dns", images, comma_list(&file.dns)),
            ("udp_port", images, file.udp_port.to_string()),
            ("announce_rate", live, file.announce_rate.to_string()),
            ("drills", live, file.drills.to_string()),
            ("boot_range", images, or_none(&file.boot_range)),
            ("enrolled", images, file.enrolled.to_string()),
            ("firmware", images, keyword(file.firmware)),
        ];
        rows.extend(file.image.keys().map(|(key, value)| (key, images, value)));
        rows
    };
    list.rows("cluster", both.map(rows));
}

/// Describes the keys of both files: how many there were, which one signs now, and which other one
/// is accepted.
fn describe_rotation(old: &[Key], new: &[Key]) -> [String; 2] {
    let describe = |key: &Key| match old.iter().position(|own| own == key) {
        Some(0) => "the previous signing key",
        Some(_) => "the previously accepted key",
        None => "a new key",
    };
    let signs = new.first().map_or("none", describe);
    let accepts = match new.get(1) {
        Some(other) => format!("accepts {} too", describe(other)),
        None => "accepts no other key".to_owned(),
    };
    let was = match old.len() {
        1 => "one key",
        _ => "two keys",
    };
    [was.to_owned(), format!("signs with {signs}, {accepts}")]
}
