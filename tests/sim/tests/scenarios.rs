//! Every named scenario over a moderate number of seeds. `cargo xtask sim` runs more, shrinks
//! failing plans and prints their stories.

use kodo_tests_sim::{RunBatch, scenario};

/// Checks the list of names too, so that a new scenario is not forgotten here.
macro_rules! scenarios {
    ($($test:ident $name:literal $seeds:literal,)*) => {
        $(#[test]
        fn $test() {
            run_scenario($name, $seeds);
        })*

        #[test]
        fn every_scenario_is_listed() {
            let here = [$($name),*];
            for scenario in scenario::all() {
                assert!(here.contains(&scenario.name), "{} is not run here", scenario.name);
            }
        }
    };
}

scenarios! {
    power_loss "power-loss" 10,
    deploy "deploy" 40,
    standby_loss "standby-loss" 50,
    kernel_panic "kernel-panic" 5,
    pid1_stuck "pid1-stuck" 8,
    graceful_move "graceful-move" 8,
    slow_release "slow-release" 8,
    pause "pause" 13,
    pause_slow_net "pause-slow-net" 13,
    stall "stall" 13,
    fast_reboot "fast-reboot" 13,
    failback_auto "failback-auto" 5,
    failback_manual "failback-manual" 5,
    clock_skew "clock-skew" 15,
    uneven_time "uneven-time" 15,
    crossover_cut "crossover-cut" 5,
    serial_cut "serial-cut" 5,
    serial_noise "serial-noise" 5,
    lan_cut_active "lan-cut-active" 8,
    one_way_loss "one-way-loss" 5,
    split_ping "split-ping" 15,
    arbiter_lost "arbiter-lost" 8,
    arbiter_swings "arbiter-swings" 15,
    flapping_nic "flapping-nic" 5,
    lossy "lossy" 4,
    lossy_hour "lossy-hour" 1,
    sound_hour "sound-hour" 1,
    instant "instant" 10,
    simultaneous_boot "simultaneous-boot" 15,
    lonely_boot "lonely-boot" 8,
    slow_link "slow-link" 8,
    twins "twins" 5,
    mixed_files "mixed-files" 5,
    service_crash "service-crash" 5,
    service_hangs "service-hangs" 5,
    banned_everywhere "banned-everywhere" 8,
    stuck_stop "stuck-stop" 5,
    guarded_split "guarded-split" 8,
    promoted_dies "promoted-dies" 50,
    role_lost "role-lost" 50,
    demote_hangs "demote-hangs" 50,
    roles "roles" 50,
    forged "forged" 5,
    replayed "replayed" 5,
    duplicate_address "duplicate-address" 5,
    power_loss_many "power-loss-many" 5,
    member_loss "member-loss" 4,
    coordinator_loss "coordinator-loss" 4,
    rolling_restart "rolling-restart" 4,
    amnesia "amnesia" 15,
    lonely_boot_many "lonely-boot-many" 4,
    simultaneous_boot_many "simultaneous-boot-many" 5,
    n_plus_one "n-plus-one" 4,
    mutual_standby "mutual-standby" 4,
    takeover_anyway "takeover-anyway" 4,
    standstill_many "standstill-many" 5,
    graceful_move_many "graceful-move-many" 4,
    big_cluster "big-cluster" 1,
    forged_many "forged-many" 4,
    replayed_many "replayed-many" 4,
    lossy_many "lossy-many" 4,
    all_paths_cut_many "all-paths-cut-many" 5,
    even_split "even-split" 4,
    asymmetric_three "asymmetric-three" 2,
    one_way_many "one-way-many" 4,
    shifting_parts "shifting-parts" 25,
    shifting_amnesia "shifting-amnesia" 25,
    swinging_part "swinging-part" 4,
    torn_mesh "torn-mesh" 4,
    serial_only "serial-only" 4,
    torn_and_healed "torn-and-healed" 4,
    sleeper "sleeper" 4,
    vouched_return "vouched-return" 8,
    written_off_return "written-off-return" 4,
    power_loss_of_all "power-loss-of-all" 50,
    disk_hangs "disk-hangs" 10,
    spare_has_room "spare-has-room" 5,
    apart "apart" 8,
    together_in_order "together-in-order" 8,
    chain_moves "chain-moves" 8,
    failback_delayed "failback-delayed" 4,
    maintenance "maintenance" 5,
    unmanaged "unmanaged" 5,
    quarantine "quarantine" 4,
    standby_amid_faults "standby-amid-faults" 8,
    failures_forgotten "failures-forgotten" 5,
    stop_blocked "stop-blocked" 8,
    clones "clones" 5,
    boot_storm "boot-storm" 4,
    twins_and_parts "twins-and-parts" 8,
    revolving_cut "revolving-cut" 10,
    amnesiac_grantor "amnesiac-grantor" 10,
    mixed_timing "mixed-timing" 10,
    reload_good "reload-good" 8,
    reload_bad "reload-bad" 5,
    key_rotation "key-rotation" 5,
    reload_coordinator_dies "reload-coordinator-dies" 10,
    witness_power_loss "witness-power-loss" 5,
    witness_lost "witness-lost" 5,
    witness_far "witness-far" 10,
    witness_restarts "witness-restarts" 10,
    witness_and_split "witness-and-split" 10,
    witness_swings "witness-swings" 15,
    witness_even_split "witness-even-split" 5,
    fence_takeover "fence-takeover" 8,
    fence_split "fence-split" 8,
    fence_powerless "fence-powerless" 5,
    volume_power_loss "volume-power-loss" 10,
    volume_alone "volume-alone" 10,
    volume_stale_copy "volume-stale-copy" 10,
    volume_takeover_anyway "volume-takeover-anyway" 10,
    volume_declared_dead_return "volume-declared-dead-return" 20,
    volume_early_death "volume-early-death" 15,
    volume_not_in_the_way "volume-not-in-the-way" 5,
    volume_cut_off "volume-cut-off" 10,
    volume_paused "volume-paused" 10,
    volume_death_in_a_move "volume-death-in-a-move" 10,
    volume_old_copy_boots "volume-old-copy-boots" 5,
    volume_both_dark "volume-both-dark" 5,
    volume_move "volume-move" 5,
    volume_amid_faults "volume-amid-faults" 30,
    volume_single_fault "volume-single-fault" 30,
    volume_deaf_holder "volume-deaf-holder" 10,
    volume_witness_stalls "volume-witness-stalls" 10,
    volume_late_witness_loss "volume-late-witness-loss" 10,
    volume_arbiter_down "volume-arbiter-down" 4,
    volume_one_returns "volume-one-returns" 4,
    volume_disks_stall "volume-disks-stall" 3,
    volume_switch_reboots "volume-switch-reboots" 3,
    volume_bmc_down "volume-bmc-down" 3,
    record_unsynced "record-unsynced" 3,
    record_lost "record-lost" 2,
    record_frozen_overtaken "record-frozen-overtaken" 4,
    record_returns "record-returns" 4,
    record_returns_unread "record-returns-unread" 2,
    record_of_failed_disk "record-of-failed-disk" 4,
    record_after_vouch "record-after-vouch" 2,
    record_from_snapshot "record-from-snapshot" 2,
    record_after_disk_failure "record-after-disk-failure" 3,
    routed_moves "routed-moves" 5,
    routed_failure "routed-failure" 5,
    routed_reboot "routed-reboot" 5,
    routed_grows "routed-grows" 5,
    routed_amid_faults "routed-amid-faults" 10,
    speaker_deaf "speaker-deaf" 5,
    servers_cut_off "servers-cut-off" 5,
    servers_down "servers-down" 5,
    servers_flap "servers-flap" 4,
    servers_last_resort "servers-last-resort" 5,
    udp_path "udp-path" 8,
    two_lans "two-lans" 8,
    many_groups "many-groups" 1,
    random "random" 200,
}

#[test]
#[ignore = "computes for minutes"]
fn random_with_2000_seeds() {
    run_scenario("random", 2000);
}

/// Runs a scenario with this many seeds, and fails on the first broken promise.
#[track_caller]
fn run_scenario(name: &str, seeds: u64) {
    let chosen: Vec<_> = scenario::named(name).into_iter().collect();
    let fleet = RunBatch { scenarios: &chosen, first: 1, seeds, jobs: 1, enough: 1, limit: None };
    let tally = fleet.run(&|_| {});
    if let Some(failure) = tally.failures.first() {
        let seed = failure.plan.seed;
        panic!(
            "seed {seed}: {}\nits story: cargo xtask sim --scenario {name} --seed {seed}",
            failure.violation
        );
    }
    assert_eq!(tally.runs, seeds);
    assert_eq!(tally.uncovered(), [""; 0], "these never occurred");
}
