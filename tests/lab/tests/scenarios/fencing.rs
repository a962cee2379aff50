//! Two machines and no third one. Each can be fenced by the other: node1 by IPMI, node2 by Redfish.
//!
//! Concerns: `fence`

use kodo_tests_lab::controllers::with_controllers;
use kodo_tests_lab::records::{MEMORY_MB, SOON, cluster};
use kodo_tests_lab::{PAIR, Story, Variant};

pub(crate) const NO_PING: Variant = &[("split_brain = \"ping\"", "split_brain = \"fence\"")];
const NO_WITNESS: Variant = &[
    ("split_brain = \"witness\"", "split_brain = \"fence\""),
    ("[witness]\naddress = \"192.168.0.5\"\n", "# "),
];
pub(crate) const BMCS: Variant = &[
    (
        "name = \"node1\"\n",
        "name = \"node1\"\n[[node.fence]]\nkind = \"ipmi\"\naddress = \"192.168.0.8\"\n@USER@",
    ),
    (
        "name = \"node2\"\n",
        "name = \"node2\"\n[[node.fence]]\nkind = \"redfish\"\naddress = \"192.168.0.9\"\n@USER@",
    ),
    ("@USER@", "user = \"kodo\"\npassword = \"lab-password\"\n"),
];

/// The process of a machine. It has another one after it was switched off and on.
fn process(story: &Story, node: &str) -> impl PartialEq + std::fmt::Debug + use<> {
    story.lab.machine(node).expect("a node").pid
}

/// Each node fences the other once, so both protocols are used.
#[test]
#[ignore = "boots machines"]
fn a_dead_node_is_fenced_and_powered_on_again() {
    let story = Story::dark_on(PAIR.with([NO_PING, BMCS].concat().leak()), |_| {});
    with_controllers(&story.lab, || {
        story.lab.power_on_all().expect("power");
        story.settled();
        for _ in 0..2 {
            let (active, standby) = story.roles(SOON);
            let before = story.now();
            story.power_loss(&active, &standby, SOON);
            // Only its BMC can have powered it on.
            story.settled();
            crate::reboots::has_cause(&story, &active, before, &format!("{standby} fenced it"));
        }
    });
    story.end();
}

#[test]
#[ignore = "long"]
fn lasting_cut_never_powers_the_active_node_off() {
    let story = Story::dark_on(PAIR.with([NO_PING, BMCS].concat().leak()), |_| {});
    with_controllers(&story.lab, || {
        story.lab.power_on_all().expect("power");
        story.settled();
        let (active, standby) = story.roles(SOON);
        let before = story.now();
        let serving = process(&story, &active);
        story.isolate(&active);
        // Time for several boots of the standby.
        story.watch(std::time::Duration::from_secs(120));
        assert_eq!(process(&story, &active), serving);
        story.undisturbed(&active, before);
        assert!(story.said(&active, "was fenced", before));
        assert_eq!(story.admin(&standby).status().expect("a status")["holdup"], "unmet-peer");

        // The standby has booted alone, and starts once its peer is off.
        story.lab.power_off(&active).expect("power");
        story.served_by(&standby, SOON);
    });
    story.measured();
}

/// With a mirrored volume.
#[test]
#[ignore = "long"]
fn a_pair_decides_by_its_controllers() {
    let story = Story::sized(cluster([NO_WITNESS, BMCS].concat().leak()), MEMORY_MB);
    with_controllers(&story.lab, || {
        story.lab.power_on_all().expect("power");
        story.settled();
        let mut kept = std::collections::BTreeSet::new();
        for first in [0, 10] {
            // Both would switch the other one off. The holder is first.
            let (active, other) = story.roles(SOON);
            let before = [&active, &other].map(|node| process(&story, node));
            story.isolate(&active);
            kept.extend(story.writes(&active, first..first + 5));
            assert_ne!(process(&story, &other), before[1], "it wrote beside a live node");
            story.lab.heal_all();
            story.settled();
            assert_eq!(process(&story, &active), before[0], "the holder was switched off");

            // A machine that is off already counts as switched off, and is switched on.
            let outage = story.power_loss(&active, &other, SOON);
            println!("fencing: {active} lost its power, outage {outage:?}");
            assert_eq!(story.records(&other), kept);
            story.settled();
        }

        // A controller that died with its machine proves nothing.
        let (active, other) = story.roles(SOON);
        let before = story.now();
        story.cut(&["lan-ipmi", "lan-redfish"]);
        story.lab.power_off(&active).expect("power");
        story.says(&other, "is not known to be off", before, SOON);
        assert_eq!(story.takeovers(before), [""; 0]);
        story.agree();
        let survivor = story.admin(&other).address().to_string();
        assert_eq!(story.kodo(&["takeover-anyway", "--yes", "--node", &survivor]).code, 0);
        story.served_by(&other, SOON);
        assert_eq!(story.records(&other), kept);
    });
    story.end();
}
