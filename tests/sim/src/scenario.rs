//! Named scenarios: each makes a plan from a seed and judges the result.
//!
//! The checkers judge the promises in every run. A judge adds the conditions of its own scenario.

mod availability;
mod boots;
mod data;
mod deploys;
mod disks;
mod draft;
mod fence;
mod hostile;
mod links;
mod many;
mod networks;
mod nodes;
mod operators;
mod parts;
mod policy;
mod random;
mod record;
mod reload;
mod roles;
mod routed;
mod servers;
mod services;
mod traps;
mod witness;

use core::time::Duration;

use draft::PlanBuilder;

use crate::clock::At;
use crate::facts::RunResults;
use crate::plan::{ClusterPlan, MachineSet, Plan, Policy};
use crate::rng::Rng;
use crate::story::RunLog;

pub use draft::fault_free_plan;

/// The verdict of a scenario's judge: nothing, or the fault.
pub type Verdict = Result<(), String>;

/// A kind of run.
#[derive(Debug)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    make: fn(&mut PlanBuilder),
    pub(crate) judge: fn(&Plan, &RunResults, &RunLog) -> Verdict,
}

impl Scenario {
    pub(crate) fn is_random(&self) -> bool {
        self.name == random::RANDOM.name
    }

    /// The plan of this seed.
    #[must_use]
    pub fn plan(&self, seed: u64) -> Plan {
        let rng = Rng::stream(seed, self.name, 0);
        let mut draft = PlanBuilder::new(self.name, seed, rng);
        (self.make)(&mut draft);
        draft.finish()
    }
}

/// All scenarios, the general random run last.
static ALL: &[Scenario] = &[
    nodes::POWER_LOSS,
    nodes::STANDBY_LOSS,
    nodes::KERNEL_PANIC,
    nodes::PID1_STUCK,
    nodes::GRACEFUL_MOVE,
    nodes::SLOW_RELEASE,
    nodes::PAUSE,
    nodes::PAUSE_SLOW_NET,
    nodes::STALL,
    nodes::FAST_REBOOT,
    nodes::FAILBACK_AUTO,
    nodes::FAILBACK_MANUAL,
    nodes::CLOCK_SKEW,
    nodes::UNEVEN_TIME,
    links::CROSSOVER_CUT,
    links::SERIAL_CUT,
    links::SERIAL_NOISE,
    links::LAN_CUT_ACTIVE,
    links::ONE_WAY_LOSS,
    links::SPLIT_PING,
    links::ARBITER_LOST,
    links::ARBITER_SWINGS,
    links::FLAPPING_NIC,
    links::LOSSY,
    links::LOSSY_HOUR,
    links::SOUND_HOUR,
    links::INSTANT,
    boots::SIMULTANEOUS_BOOT,
    boots::LONELY_BOOT,
    boots::SLOW_LINK,
    boots::TWINS,
    boots::MIXED_FILES,
    services::SERVICE_CRASH,
    services::SERVICE_HANGS,
    services::BANNED_EVERYWHERE,
    services::STUCK_STOP,
    services::GUARDED_SPLIT,
    roles::PROMOTED_DIES,
    roles::ROLE_LOST,
    roles::DEMOTE_HANGS,
    roles::ROLES,
    hostile::FORGED,
    hostile::REPLAYED,
    hostile::DUPLICATE_ADDRESS,
    many::POWER_LOSS_MANY,
    many::MEMBER_LOSS,
    many::COORDINATOR_LOSS,
    many::ROLLING_RESTART,
    many::AMNESIA,
    many::LONELY_BOOT_MANY,
    many::SIMULTANEOUS_BOOT_MANY,
    many::N_PLUS_ONE,
    many::MUTUAL_STANDBY,
    many::TAKEOVER_ANYWAY,
    many::STANDSTILL_MANY,
    many::GRACEFUL_MOVE_MANY,
    many::BIG_CLUSTER,
    many::FORGED_MANY,
    many::REPLAYED_MANY,
    many::LOSSY_MANY,
    parts::ALL_PATHS_CUT_MANY,
    parts::EVEN_SPLIT,
    parts::ASYMMETRIC_THREE,
    parts::ONE_WAY_MANY,
    parts::SHIFTING_PARTS,
    parts::SHIFTING_AMNESIA,
    parts::SWINGING_PART,
    traps::TORN_MESH,
    traps::SERIAL_ONLY,
    traps::TORN_AND_HEALED,
    traps::SLEEPER,
    traps::VOUCHED_RETURN,
    traps::WRITTEN_OFF_RETURN,
    traps::BOOT_STORM,
    traps::TWINS_AND_PARTS,
    traps::REVOLVING_CUT,
    traps::AMNESIAC_GRANTOR,
    traps::MIXED_TIMING,
    disks::POWER_LOSS_OF_ALL,
    disks::DISK_HANGS,
    policy::SPARE_HAS_ROOM,
    policy::APART,
    policy::TOGETHER_IN_ORDER,
    policy::CHAIN_MOVES,
    policy::FAILBACK_DELAYED,
    operators::MAINTENANCE,
    operators::UNMANAGED,
    operators::QUARANTINE,
    operators::STANDBY_AMID_FAULTS,
    operators::FAILURES_FORGOTTEN,
    operators::STOP_BLOCKED,
    operators::CLONES,
    reload::RELOAD_GOOD,
    reload::RELOAD_BAD,
    deploys::DEPLOY,
    reload::KEY_ROTATION,
    reload::RELOAD_COORDINATOR_DIES,
    witness::WITNESS_POWER_LOSS,
    witness::WITNESS_LOST,
    witness::WITNESS_FAR,
    witness::WITNESS_RESTARTS,
    witness::WITNESS_AND_SPLIT,
    witness::WITNESS_SWINGS,
    witness::WITNESS_EVEN_SPLIT,
    fence::FENCE_TAKEOVER,
    fence::FENCE_SPLIT,
    fence::FENCE_POWERLESS,
    data::VOLUME_POWER_LOSS,
    data::VOLUME_ALONE,
    data::VOLUME_STALE_COPY,
    data::VOLUME_TAKEOVER_ANYWAY,
    data::VOLUME_DECLARED_DEAD_RETURN,
    data::VOLUME_EARLY_DEATH,
    data::VOLUME_NOT_IN_THE_WAY,
    data::VOLUME_CUT_OFF,
    data::VOLUME_PAUSED,
    data::VOLUME_DEATH_IN_A_MOVE,
    data::VOLUME_OLD_COPY_BOOTS,
    data::VOLUME_BOTH_DARK,
    data::VOLUME_MOVE,
    data::VOLUME_AMID_FAULTS,
    availability::VOLUME_SINGLE_FAULT,
    availability::VOLUME_DEAF_HOLDER,
    availability::VOLUME_WITNESS_STALLS,
    availability::VOLUME_LATE_WITNESS_LOSS,
    record::VOLUME_ARBITER_DOWN,
    record::VOLUME_ONE_RETURNS,
    record::VOLUME_DISKS_STALL,
    record::VOLUME_SWITCH_REBOOTS,
    record::VOLUME_BMC_DOWN,
    record::RECORD_UNSYNCED,
    record::RECORD_LOST,
    record::RECORD_FROZEN_OVERTAKEN,
    record::RECORD_RETURNS,
    record::RECORD_RETURNS_UNREAD,
    record::RECORD_AFTER_VOUCH,
    record::RECORD_FROM_SNAPSHOT,
    record::RECORD_AFTER_DISK_FAILURE,
    record::RECORD_OF_FAILED_DISK,
    networks::UDP_PATH,
    networks::TWO_LANS,
    networks::MANY_GROUPS,
    routed::ROUTED_MOVES,
    routed::ROUTED_FAILURE,
    routed::ROUTED_REBOOT,
    routed::ROUTED_GROWS,
    routed::SPEAKER_DEAF,
    routed::ROUTED_AMID_FAULTS,
    servers::SERVERS_CUT_OFF,
    servers::SERVERS_DOWN,
    servers::SERVERS_FLAP,
    servers::SERVERS_LAST_RESORT,
    random::RANDOM,
];

/// All scenarios, the general random run last.
#[must_use]
pub fn all() -> &'static [Scenario] {
    ALL
}

/// The scenario of this name.
#[must_use]
pub fn named(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// A judge without further conditions.
fn no_extra_checks(_: &Plan, _: &RunResults, _: &RunLog) -> Verdict {
    Ok(())
}

/// Fails with this text if the condition does not hold.
fn expect(condition: bool, what: impl FnOnce() -> String) -> Verdict {
    if condition { Ok(()) } else { Err(what()) }
}

/// Checks that the group did not move during the faults, and that the client noticed nothing.
fn expect_undisturbed(plan: &Plan, facts: &RunResults, _: &RunLog) -> Verdict {
    let from = plan.episodes.first().map_or(plan.healed, |first| first.from);
    let begun = facts.tenures_begun(0, from, Duration::MAX).count();
    expect(begun == 0, || format!("{begun} tenures began, none was due"))?;
    let outage = facts.longest_outage(0, from, Duration::MAX);
    expect(outage.is_zero(), || format!("the client waited {outage:?}"))
}

/// Checks that the group was on the first node when the fault began, and moved to the second.
fn expect_takeover(plan: &Plan, facts: &RunResults, within: Duration) -> Verdict {
    let from = plan.episodes[0].from;
    let before = from.saturating_sub(Duration::from_millis(1));
    expect(facts.holder(0, before) == Some(0), || {
        "node1 should have had the VIP when it happened".into()
    })?;
    let first = facts.tenures_begun(0, from, from + within).next();
    expect(first.is_some_and(|tenure| tenure.machine == 1), || {
        format!("node2 should have had the VIP within {within:?}: {first:?}")
    })
}

/// Time from a silent holder to a bound VIP: deadtime, a heartbeat on its way, the start of the
/// service with its first good probe, the check for an address conflict, and some requests to
/// helpers.
fn takeover_bound(plan: &Plan) -> Duration {
    let timing = draft::timing(plan);
    let startup = plan.machines[1].startup;
    timing.deadtime + timing.keepalive * 2 + startup + Duration::from_millis(250)
}

/// The same for more than two nodes. Any of them may take over, and all must agree on a view first.
fn multi_node_takeover_bound(plan: &Plan) -> Duration {
    let timing = draft::timing(plan);
    let startup = plan.machines.iter().map(|machine| machine.startup).max();
    let agree = timing.keepalive * 8;
    timing.deadtime + agree + startup.unwrap_or_default() + Duration::from_millis(300)
}

/// Time from a fault to the last view that it causes. Nodes count as dead and are left out, and
/// those that did not answer are tried again.
fn view_settle_time(plan: &Plan) -> Duration {
    draft::timing(plan).deadtime * 8
}

/// Whether these nodes may serve by their votes alone.
fn is_quorate(cluster: &ClusterPlan, part: MachineSet) -> bool {
    let nodes = 0..cluster.nodes;
    let members = nodes.filter(|node| part.has(*node));
    let votes: u32 = members.map(|node| cluster.votes(node)).sum();
    let tie = cluster.policy == Policy::QuorumFirst && part.has(0);
    votes * 2 > cluster.all_votes() || (tie && votes * 2 == cluster.all_votes())
}

/// When the first episode begins.
fn first_fault_at(plan: &Plan) -> At {
    plan.episodes.first().map_or(plan.healed, |episode| episode.from)
}
