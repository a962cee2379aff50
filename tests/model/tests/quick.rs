//! Searches most models of the quick suite completely: no promise is broken, and no required event
//! is missing.

use kodo_tests_model::{narrate, quick, search, shrink};

/// These take minutes. They are left to `cargo xtask model`.
const LARGEST: [&str; 4] =
    ["pair-ping", "pair-volume-cut", "pair-volume-crashes", "three-quorum-torn"];
const SMALLEST: [&str; 5] =
    ["pair-accept-boot", "pair-accept", "pair-volume", "pair-fence", "pair-move"];

#[test]
fn small_models_hold() {
    assert_models_hold(|name| SMALLEST.contains(&name));
}

#[test]
#[ignore = "computes for minutes"]
fn larger_models_hold() {
    assert_models_hold(|name| !SMALLEST.contains(&name) && !LARGEST.contains(&name));
}

/// Searches the chosen models, and fails on a broken promise or a missing event.
fn assert_models_hold(is_chosen: fn(&str) -> bool) {
    for mut setting in quick().into_iter().filter(|setting| is_chosen(setting.name)) {
        // With a second fault, this model takes minutes too.
        if setting.name == "pair-accept" {
            setting.budget.faults = 1;
        }
        let outcome = search(&setting, 2, None, |_| {});
        if let Some(violation) = &outcome.violation {
            let story = narrate(&setting, &shrink(&setting, violation)).join("\n");
            panic!("{}: {}\n{story}", setting.name, violation.promise);
        }
        assert!(outcome.finished, "{} was not searched to its end", setting.name);
        let missing = outcome.missing(&setting);
        assert!(missing.is_empty(), "{} never reached {missing:?}", setting.name);
    }
}

#[test]
#[ignore = "computes for minutes"]
fn resizing_holds_for_200_seeds_with_three_faults() {
    for mut setting in kodo_tests_model::deep()
        .into_iter()
        .filter(|setting| setting.resize.is_some() && setting.walks.is_none())
    {
        setting.budget.faults = 3;
        setting.budget.cuts = 2;
        setting.budget.crashes = 3;
        setting.walks = Some(200);
        if let Some(violation) = search(&setting, 1, None, |_| {}).violation {
            panic!(
                "{}:\n{}",
                setting.name,
                narrate(&setting, &shrink(&setting, &violation)).join("\n")
            );
        }
    }
}
