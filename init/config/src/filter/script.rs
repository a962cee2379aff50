//! Prints rules as scripts for `nft`.

use core::fmt::Write as _;
use core::time::Duration;

use kodo_settings::filter::{Chain, Rule};

const TRIAL: &str = "kodo-trial";

/// A chain's name, and its place in the kernel.
#[must_use]
pub fn hook(chain: Chain) -> (&'static str, &'static str) {
    match chain {
        Chain::Input => ("input", "filter hook input priority filter"),
        Chain::AfterBalancers => ("after-balancers", "filter hook input priority 200"),
        Chain::Forward => ("forward", "filter hook forward priority filter"),
        Chain::DestinationNat => ("destination-nat", "nat hook prerouting priority dstnat"),
        Chain::SourceNat => ("source-nat", "nat hook postrouting priority srcnat"),
        Chain::RawInput => ("raw-input", "filter hook prerouting priority raw"),
        Chain::RawOutput => ("raw-output", "filter hook output priority raw"),
    }
}

/// The commands that replace a table. Only one that exists can be deleted.
fn table(name: &str, content: &str) -> String {
    format!("table inet {name}\ndelete table inet {name}\ntable inet {name} {{\n{content}}}\n")
}

/// The script that loads these rules, and ends a trial. The n-th rule counts in the counter `rN`.
#[must_use]
pub fn script(rules: &[Rule]) -> String {
    let (mut text, mut numbers) =
        (String::from_iter((0..rules.len()).map(|n| format!("counter r{n} {{ }}\n"))), 0..);
    for rules in rules.chunk_by(|one, other| one.chain == other.chain) {
        let (name, hook) = hook(rules[0].chain);
        let lines = rules
            .iter()
            .zip(&mut numbers)
            .map(|(it, n)| format!("{} counter name r{n} {}\n", it.matches, it.action));
        let _ = writeln!(text, "chain {name} {{\ntype {hook}\n{}}}", String::from_iter(lines));
    }
    table("kodo-filter", &text) + &table(TRIAL, "")
}

/// Applies these rules to the API's port too. The kernel ends that after `time`, whatever happens to
/// the process that runs the script.
#[must_use]
pub fn trial(rules: &[Rule], port: u16, time: Duration) -> String {
    let lines = String::from_iter(
        rules
            .iter()
            .filter(|it| it.chain == Chain::Input)
            .map(|it| format!("{} {}\n", it.matches, it.action)),
    );
    let set = format!(
        "set tried {{ type inet_service; flags timeout; elements = {{ {port} timeout {}s }}; }}",
        time.as_secs()
    );
    table(
        TRIAL,
        &format!(
            "{set}\nchain staged {{\n{lines}}}\nchain input {{\ntype {}\ntcp dport @tried jump staged\n}}\n",
            hook(Chain::Input).1
        ),
    )
}
