//! Situations that need only the example pair. They share its boot, and each leaves it healthy.

use kodo_tests_lab::Scenario;

use crate::{boots, cables, deaths, operators};

fn run_on_one_pair(situations: &[fn(&Scenario)]) {
    let scenario = Scenario::start_pair(&[]);
    for situation in situations {
        situation(&scenario);
        scenario.wait_settled();
    }
    scenario.end();
}

#[test]
#[ignore = "boots machines, in CI"]
fn cables_are_cut_and_operators_move_the_group() {
    run_on_one_pair(&[
        boots::simultaneous_boot,
        cables::crossover_cut,
        cables::serial_cut_and_lan_cut_active,
        cables::all_paths_cut_and_heal,
        operators::standby_and_online,
        // Last, because a move leaves a preference.
        operators::planned_moves,
    ]);
}

#[test]
#[ignore = "boots machines"]
fn machines_die_hang_and_stall() {
    run_on_one_pair(&[deaths::power_loss, deaths::pid1_stuck, cables::stall_past_deadtime]);
}
