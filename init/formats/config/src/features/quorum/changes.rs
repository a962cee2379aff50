//! The differences between the split-brain policies of two files.

use crate::cluster::{Cluster, Witness};
use crate::shared::changes::{ChangeCost, ChangeList, describe_secret, keyword};

/// Adds the differences in the split-brain policy and the witness to `list`.
pub(crate) fn compare(list: &mut ChangeList, both @ [old, new]: [&Cluster; 2]) {
    let rows = |file: &Cluster| {
        vec![
            ("split_brain", ChangeCost::Images, keyword(file.split_brain)),
            ("even_split", ChangeCost::Images, keyword(file.even_split)),
            ("resizing", ChangeCost::Nothing, file.resizing.is_some().to_string()),
        ]
    };
    list.rows("cluster", both.map(rows));
    compare_witnesses(list, old.witness.as_ref(), new.witness.as_ref());
}

fn compare_witnesses(list: &mut ChangeList, old: Option<&Witness>, new: Option<&Witness>) {
    let show = |witness: &Witness| {
        let Witness { address, port, key: _, id: _ } = witness;
        format!("{address} port {port}")
    };
    let images = ChangeCost::Images;
    list.push("witness", old.map(show), new.map(show), images);
    if let (Some(old), Some(new)) = (old, new) {
        let key = |other| vec![("key", images, describe_secret("key", other))];
        list.rows("witness", [false, old.key != new.key || old.id != new.id].map(key));
    }
}
