//! The timings, as `kodo diff` compares them.

use crate::cluster::{Cluster, Timing};
use crate::shared::changes::{ChangeCost, ChangeList, Row, duration_text};

/// Adds the differences in `[timing]` to `list`.
pub(crate) fn compare(list: &mut ChangeList, both: [&Cluster; 2]) {
    list.rows("timing", both.map(|file| rows(&file.timing)));
}

/// Each time as a row to compare. A change to any of them needs new images.
fn rows(timing: &Timing) -> Vec<Row> {
    let Timing {
        profile: _,
        keepalive,
        warntime,
        deadtime,
        initdead,
        linkwait,
        lease,
        release,
        written: _,
    } = *timing;
    let times = [
        ("keepalive", keepalive),
        ("warntime", warntime),
        ("deadtime", deadtime),
        ("initdead", initdead),
        ("linkwait", linkwait),
        ("lease", lease),
        ("release", release),
    ];
    let rows = times.map(|(word, value)| (word, ChangeCost::Images, duration_text(value)));
    rows.to_vec()
}
