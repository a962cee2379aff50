//! Every named scenario over a moderate number of seeds. `cargo xtask sim` runs more, shrinks
//! failing plans and prints their stories.

use kodo_tests_sim::{Fleet, scenario};

/// Checks the list of names too, so that a new scenario is not forgotten here.
macro_rules! scenarios {
    ($($test:ident $name:literal $seeds:literal,)*) => {
        $(#[test]
        fn $test() {
            check($name, $seeds);
        })*

        #[test]
        fn none_is_forgotten() {
            let here = [$($name),*];
            for scenario in scenario::all() {
                assert!(here.contains(&scenario.name), "{} is not run here", scenario.name);
            }
        }
    };
}

scenarios! {
    power_loss "power-loss" 20,
    standby_loss "standby-loss" 100,
    kernel_panic "kernel-panic" 10,
    pid1_stuck "pid1-stuck" 15,
    graceful_move "graceful-move" 15,
    slow_release "slow-release" 15,
    pause "pause" 25,
    pause_slow_net "pause-slow-net" 25,
    stall "stall" 25,
    fast_reboot "fast-reboot" 25,
    failback_auto "failback-auto" 10,
    failback_manual "failback-manual" 10,
    clock_skew "clock-skew" 30,
    uneven_time "uneven-time" 30,
    crossover_cut "crossover-cut" 10,
    serial_cut "serial-cut" 10,
    serial_noise "serial-noise" 10,
    lan_cut_active "lan-cut-active" 15,
    one_way_loss "one-way-loss" 10,
    split_accept "split-accept" 30,
    split_ping "split-ping" 30,
    ethertype_eaten "ethertype-eaten" 20,
    arbiter_lost "arbiter-lost" 15,
    arbiter_swings "arbiter-swings" 30,
    flapping_nic "flapping-nic" 10,
    lossy "lossy" 6,
    lossy_hour "lossy-hour" 1,
    sound_hour "sound-hour" 1,
    instant "instant" 20,
    simultaneous_boot "simultaneous-boot" 30,
    lonely_boot "lonely-boot" 15,
    slow_link "slow-link" 15,
    twins "twins" 10,
    mixed_files "mixed-files" 10,
    service_crash "service-crash" 10,
    service_hangs "service-hangs" 10,
    banned_everywhere "banned-everywhere" 15,
    stuck_stop "stuck-stop" 10,
    guarded_split "guarded-split" 15,
    promoted_dies "promoted-dies" 100,
    role_lost "role-lost" 100,
    demote_hangs "demote-hangs" 100,
    roles "roles" 100,
    forged "forged" 10,
    replayed "replayed" 10,
    duplicate_address "duplicate-address" 10,
    power_loss_many "power-loss-many" 10,
    member_loss "member-loss" 8,
    coordinator_loss "coordinator-loss" 8,
    rolling_restart "rolling-restart" 5,
    amnesia "amnesia" 30,
    lonely_boot_many "lonely-boot-many" 8,
    simultaneous_boot_many "simultaneous-boot-many" 10,
    n_plus_one "n-plus-one" 5,
    mutual_standby "mutual-standby" 5,
    takeover_anyway "takeover-anyway" 8,
    standstill_many "standstill-many" 10,
    graceful_move_many "graceful-move-many" 8,
    big_cluster "big-cluster" 1,
    forged_many "forged-many" 5,
    replayed_many "replayed-many" 5,
    lossy_many "lossy-many" 4,
    all_paths_cut_many "all-paths-cut-many" 10,
    even_split "even-split" 8,
    three_parts "three-parts" 10,
    asymmetric_three "asymmetric-three" 2,
    one_way_many "one-way-many" 5,
    shifting_parts "shifting-parts" 50,
    shifting_amnesia "shifting-amnesia" 50,
    swinging_part "swinging-part" 8,
    torn_mesh "torn-mesh" 8,
    serial_only "serial-only" 5,
    torn_and_healed "torn-and-healed" 8,
    sleeper "sleeper" 5,
    vouched_return "vouched-return" 15,
    written_off_return "written-off-return" 8,
    power_loss_of_all "power-loss-of-all" 100,
    disk_hangs "disk-hangs" 20,
    spare_has_room "spare-has-room" 10,
    apart "apart" 15,
    together_in_order "together-in-order" 15,
    failback_delayed "failback-delayed" 8,
    maintenance "maintenance" 10,
    unmanaged "unmanaged" 10,
    quarantine "quarantine" 8,
    standby_amid_faults "standby-amid-faults" 15,
    failures_forgotten "failures-forgotten" 10,
    stop_blocked "stop-blocked" 15,
    clones "clones" 10,
    boot_storm "boot-storm" 8,
    twins_and_parts "twins-and-parts" 15,
    revolving_cut "revolving-cut" 20,
    amnesiac_grantor "amnesiac-grantor" 20,
    mixed_timing "mixed-timing" 20,
    guarded "guarded" 20,
    reload_good "reload-good" 15,
    reload_bad "reload-bad" 10,
    key_rotation "key-rotation" 10,
    reload_coordinator_dies "reload-coordinator-dies" 20,
    witness_power_loss "witness-power-loss" 10,
    witness_lost "witness-lost" 10,
    witness_restarts "witness-restarts" 20,
    witness_and_split "witness-and-split" 20,
    witness_swings "witness-swings" 30,
    witness_even_split "witness-even-split" 10,
    fence_takeover "fence-takeover" 15,
    fence_split "fence-split" 15,
    fence_powerless "fence-powerless" 10,
    volume_power_loss "volume-power-loss" 20,
    volume_alone "volume-alone" 20,
    volume_stale_copy "volume-stale-copy" 20,
    volume_early_death "volume-early-death" 30,
    volume_not_in_the_way "volume-not-in-the-way" 10,
    volume_cut_off "volume-cut-off" 20,
    volume_paused "volume-paused" 20,
    volume_heartbeats_lost "volume-heartbeats-lost" 20,
    volume_death_in_a_move "volume-death-in-a-move" 20,
    volume_old_copy_boots "volume-old-copy-boots" 10,
    volume_both_dark "volume-both-dark" 10,
    volume_move "volume-move" 10,
    volume_amid_faults "volume-amid-faults" 60,
    volume_single_fault "volume-single-fault" 60,
    volume_deaf_holder "volume-deaf-holder" 20,
    volume_witness_stalls "volume-witness-stalls" 20,
    volume_late_witness_loss "volume-late-witness-loss" 20,
    routed_moves "routed-moves" 10,
    routed_failure "routed-failure" 10,
    routed_reboot "routed-reboot" 10,
    routed_grows "routed-grows" 10,
    routed_amid_faults "routed-amid-faults" 20,
    speaker_deaf "speaker-deaf" 10,
    servers_cut_off "servers-cut-off" 10,
    servers_down "servers-down" 10,
    servers_flap "servers-flap" 5,
    servers_last_resort "servers-last-resort" 10,
    udp_path "udp-path" 15,
    two_lans "two-lans" 15,
    many_groups "many-groups" 1,
    random "random" 75,
}

#[track_caller]
fn check(name: &str, seeds: u64) {
    let chosen: Vec<_> = scenario::named(name).into_iter().collect();
    let fleet = Fleet { scenarios: &chosen, first: 1, seeds, jobs: 1, enough: 1, limit: None };
    let tally = fleet.run(&|_| {});
    if let Some(failure) = tally.failures.first() {
        let seed = failure.plan.seed;
        panic!(
            "seed {seed}: {}\nits story: cargo xtask sim --scenario {name} --seed {seed}",
            failure.violation
        );
    }
    assert_eq!(tally.runs, seeds);
}
