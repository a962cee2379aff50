//! Prints rules as scripts for `nft`.

use core::fmt::Write as _;
use core::hash::{Hash as _, Hasher as _};
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_settings::filter::{Chain, Rule};

const TRIAL: &str = "kodo-trial";
/// The counters of all dropped packets: those for the node, and those for other hosts.
pub const DROPPED: [&str; 2] = ["dropped_input", "dropped_forward"];
/// The NFLOG group that gets the beginnings of dropped packets, each with the name of its rule's
/// counter.
pub const LOG_GROUP: u16 = 1;
/// Each rule has a limit of its own, so that a scan does not hide the drops of other rules.
const LOG: &str = "limit rate 10/second burst 30 packets log snaplen 64";

/// Packets and bytes, by the name of their counter.
pub type Counts = BTreeMap<String, [u64; 2]>;

/// A chain's name, and its type, hook and priority in `nft` syntax.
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

/// The commands that replace a table. They first create it, because deleting a missing table fails.
fn table(name: &str, content: &str) -> String {
    format!("table inet {name}\ndelete table inet {name}\ntable inet {name} {{\n{content}}}\n")
}

/// The name of each rule's counter. It stays the same when other rules change.
#[must_use]
pub fn counters(rules: &[Rule]) -> Vec<String> {
    let mut occurrences = BTreeMap::<_, u32>::new();
    let mut names = Vec::new();
    for Rule { chain, matches, action, .. } in rules {
        let content = (hook(*chain).0, matches, action);
        let occurrence = occurrences.entry(content).or_default();
        let mut hasher = std::hash::DefaultHasher::new();
        *occurrence += 1;
        (content, *occurrence).hash(&mut hasher);
        names.push(format!("r{:016x}", hasher.finish()));
    }
    names
}

/// The `nft` script that loads these rules, and removes the rules of any [`trial`].
#[must_use]
pub fn script(rules: &[Rule]) -> String {
    script_with_counts(rules, &Counts::new())
}

/// Like [`script`], but the counters start at the values in `counts`.
#[must_use]
pub fn script_with_counts(rules: &[Rule], counts: &Counts) -> String {
    let names = counters(rules);
    let mut text = String::new();
    let mut chains = BTreeMap::<Chain, String>::new();
    for name in names.iter().map(String::as_str).chain(DROPPED) {
        let [packets, bytes] = counts.get(name).copied().unwrap_or_default();
        let _ = writeln!(text, "counter {name} {{ packets {packets} bytes {bytes} }}");
    }
    for (Rule { chain, matches, action, .. }, name) in rules.iter().zip(&names) {
        let mut action = action.clone();
        if action == "drop" {
            let total = DROPPED[usize::from(*chain == Chain::Forward)];
            let _ = writeln!(
                text,
                "chain {name} {{\n{LOG} group {LOG_GROUP} prefix \"{name}\"\ncounter name {total} drop\n}}"
            );
            action = format!("goto {name}");
        }
        let _ =
            writeln!(chains.entry(*chain).or_default(), "{matches} counter name {name} {action}");
    }
    for (chain, lines) in chains {
        let (name, hook) = hook(chain);
        let _ = writeln!(text, "chain {name} {{\ntype {hook}\n{lines}}}");
    }
    table("kodo-filter", &text) + &table(TRIAL, "")
}

/// The `nft` script that tries new input rules on the API's TCP `port`, in addition to the active
/// rules. The kernel ends the trial after `time`, even if the process that ran the script dies.
#[must_use]
pub fn trial(rules: &[Rule], port: u16, time: Duration) -> String {
    let lines: String = rules
        .iter()
        .filter(|rule| rule.chain == Chain::Input)
        .map(|rule| format!("{} {}\n", rule.matches, rule.action))
        .collect();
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
