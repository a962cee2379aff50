//! Searches one model of the quick suite and prints the result on one line: `hunt MODEL JOBS`.
//! `cargo xtask model --canaries` runs it in a copy of the tree without one of the rules.

use kodo_tests_model::{quick, search};

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [model, jobs] = &args[..] else {
        panic!("hunt MODEL JOBS");
    };
    let found = quick().into_iter().find(|setting| setting.name == model);
    let setting = found.expect("a model of the quick suite");
    let jobs = jobs.parse().expect("a number of threads");
    // A failed assertion also counts as noticed.
    std::panic::set_hook(Box::new(|_| {}));
    let outcome = search(&setting, jobs, None, |_| {});
    let states = outcome.unique;
    let name = setting.name;
    match outcome.violation {
        Some(violation) => println!("killed \"{}\" in {name}, {states} states", violation.promise),
        None => println!("{states} states of {name}"),
    }
}
