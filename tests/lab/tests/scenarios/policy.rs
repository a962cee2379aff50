//! Nodes that stand by for each other. The client probes every VIP.

use std::time::Duration;

use kodo_tests_lab::{MUTUAL, Story};

/// Time for a change of views and its consequences, in the lab profile under emulation.
const SOON: Duration = Duration::from_secs(20);
/// Time for a machine to boot under emulation and join.
const BOOT: Duration = Duration::from_secs(90);

/// Each node in turn fails. The other one runs both services, and each service returns to its
/// preferred node.
#[test]
#[ignore = "long"]
fn mutual_standby() {
    let story = Story::of(MUTUAL.with(&[("failback_delay = \"5min\"", "failback_delay = \"5s\"")]));
    let home = ["node1", "node2"];
    story.all_served_by(&home, SOON);
    for (failed, survivor) in [("node1", "node2"), ("node2", "node1")] {
        story.simulate(&format!("--fail {failed}"));
        story.lab.power_off(failed).expect("power off");
        story.all_served_by(&[survivor, survivor], SOON);
        story.simulate(&format!("--join {failed} --wait"));
        story.lab.power_on(failed).expect("power on");
        story.all_served_by(&home, BOOT);
        story.settled();
    }
    story.end();
}
