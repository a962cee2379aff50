//! The filter helper: gives the rules to `nft`, and reports their counters and dropped packets.
//!
//! Each ruleset replaces the last one in one transaction, so a node is never open in between.

mod stale;

use std::os::fd::AsFd as _;
use std::time::Duration;

use kodo_api::{FILTER_TRIAL, Filter, FilterRule, FilterSummary};
use kodo_generators::nftables;
use kodo_generators::nftables::{Counts, hook, script, script_with_counts, trial};
use kodo_processes::admin::{DroppedPacket, FromNode};
use kodo_processes::channel::{Incoming, Link, memory};
use kodo_processes::filter::{FromFilter, ToFilter};
use kodo_processes::sizes::MachineLimits;
use kodo_settings::filter::{MODULES, Rule, Ruleset, Translations};
use kodo_sys::{Result, nflog};

use super::{ModuleIndex, tools};

/// Interval at which the counters are read.
const TICK: Duration = Duration::from_secs(2);
/// Dropped packets that are passed on in one tick.
const DROPS: usize = 200;
const SCRIPT: &str = "/run/filter.nft";
/// The script whose rules are in force. A restarted helper leaves them and their counters alone.
const IN_FORCE: &str = "/run/filter.in-force.nft";

/// Runs `nft` on a script. `options` must end with `f`, because the script's path follows. The
/// error includes the start of the output.
fn nft(options: &str, script: &str) -> std::result::Result<(), String> {
    let written = std::fs::write(SCRIPT, script).map_err(|error| error.to_string());
    match written.and_then(|()| {
        tools::run_with_timeout("usr/sbin/nft", &[options, SCRIPT], Duration::from_secs(30))
    }) {
        Ok(ended) if ended.status == Some(0) => Ok(()),
        Ok(ended) => Err(format!("nft fails: {:.300}", ended.lines.join(" "))),
        Err(why) => Err(why),
    }
}

/// Loads the filter's kernel modules, and sets the size and sysctls of connection tracking.
fn prepare_kernel() -> Result<()> {
    let mut index = ModuleIndex::of_this_kernel();
    let entries = MachineLimits::of_this_machine().conntrack_entries();
    index.set_parameters("nf_conntrack", format!("hashsize={}", entries / 4));
    for module in MODULES {
        index.load_with_dependencies(module)?;
    }
    // `events`: by default, an entry has events only if a listener existed when it was created.
    // `tcp_be_liberal`: after a move to another node and back, an entry's sequence numbers are old.
    [("max", entries), ("events", 1), ("tcp_be_liberal", 1)].iter().try_for_each(|(name, value)| {
        std::fs::write(format!("/proc/sys/net/netfilter/nf_conntrack_{name}"), value.to_string())
    })
}

/// Reads the packets and bytes of all named counters from the kernel.
fn read_counters() -> Result<Counts> {
    let mut all = Counts::new();
    kodo_sys::nftables::counters(TICK, |name, counts| _ = all.insert(name.to_owned(), counts))
        .map(|()| all)
}

/// Converts a rule to its form in the API, with counters of zero.
fn api_rule(rule: Rule) -> FilterRule {
    FilterRule {
        chain: hook(rule.chain).0.to_owned(),
        line: rule.line,
        rule: format!("{} {}", rule.matches, rule.action).trim().to_owned(),
        reason: rule.reason,
        packets: 0,
        bytes: 0,
    }
}

#[derive(Default)]
struct Helper {
    summary: FilterSummary,
    rules: Vec<FilterRule>,
    /// The names of their counters.
    counters: Vec<String>,
    drops: Option<nflog::NflogGroup>,
    /// Those in force. `None` before the first rules.
    translations: Option<Translations>,
    /// The admin process, and the report that it has.
    admin: Option<(Link, Filter)>,
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    prepare_kernel()?;
    let mut helper = Helper::default();
    loop {
        if pid1.is_readable_within(Some(TICK))? {
            match pid1.receive_one()? {
                Incoming::Message(ToFilter::Load { rules, is_open }, _) => {
                    helper.load(kodo_processes::channel::decode(&rules)?, is_open);
                    pid1.send(&FromFilter::Loaded(helper.summary.problem.clone()))?;
                }
                Incoming::Message(ToFilter::Try(token, rules), _) => {
                    helper.begin_trial(&kodo_processes::channel::decode(&rules)?);
                    pid1.send(&FromFilter::Tried(token, helper.summary.refusal.is_none()))?;
                }
                Incoming::Message(ToFilter::EndTrial, _) => {
                    // The operator has yet to read a refusal.
                    helper.summary.trial.take_if(|_| helper.summary.refusal.is_none());
                }
                Incoming::Message(ToFilter::Observer, end) => {
                    helper.admin = end.map(|descriptor| (descriptor.into(), Filter::default()));
                }
                Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
        // It fails while memory is short, and is repeated.
        let _ = helper.report();
    }
}

impl Helper {
    /// Puts a ruleset in force, without its public rules unless `is_open`. Leaves the kernel alone
    /// if an earlier helper has loaded the same rules. A failure is recorded in
    /// `self.summary.problem`.
    fn load(&mut self, Ruleset { file, mut rules, translations, .. }: Ruleset, is_open: bool) {
        rules.retain(|rule| is_open || !rule.is_public);
        let script = script(&rules);
        let is_adopted = self.rules.is_empty()
            && std::fs::read_to_string(IN_FORCE).is_ok_and(|in_force| in_force == script);
        // Without that file, the next helper loads the rules again.
        let _ = std::fs::remove_file(IN_FORCE);
        let load = || nft("-f", &script_with_counts(&rules, &read_counters().unwrap_or_default()));
        match if is_adopted { Ok(()) } else { load() } {
            Err(why) => {
                self.summary.problem =
                    Some(format!("the packet filter lacks the rules of the cluster file: {why}"));
            }
            Ok(()) => {
                let _ = std::fs::write(IN_FORCE, script);
                if let Some(old) = self
                    .translations
                    .replace(translations.clone())
                    .filter(|old| *old != translations)
                {
                    // A large table takes seconds. After a failure, the flows last until they
                    // pause.
                    let _ = std::thread::Builder::new()
                        .spawn(move || stale::remove(&old, &translations));
                }
                self.counters = nftables::counters(&rules);
                // Until the filter is open, no line of the cluster file is to blame for a drop.
                if is_open && self.drops.is_none() {
                    self.drops = nflog::NflogGroup::bind(nftables::LOG_GROUP, TICK).ok();
                }
                self.summary =
                    FilterSummary { file: kodo_api::hash(file), ..FilterSummary::default() };
                self.rules = rules.into_iter().map(api_rule).collect();
            }
        }
    }

    /// Checks a staged ruleset with `nft`, and applies it to the API's port for [`FILTER_TRIAL`]. A
    /// failure is recorded in `self.summary.refusal`.
    fn begin_trial(&mut self, Ruleset { file, admin_port, rules, .. }: &Ruleset) {
        self.summary.refusal = nft("-cf", &script(rules))
            .and_then(|()| {
                admin_port.map_or(Ok(()), |port| nft("-f", &trial(rules, port, FILTER_TRIAL)))
            })
            .err();
        self.summary.trial = Some(kodo_api::hash(*file));
    }

    /// Sends the logged dropped packets to the admin process, each with the rule that dropped it.
    /// This privileged process does not parse them.
    fn report_drops(&mut self) {
        let logged = self.drops.iter().flat_map(|group| group.take(DROPS));
        let dropped: Vec<_> = logged
            .filter_map(|nflog::LoggedPacket { prefix, link, head }| {
                let rule = &self.rules[self.counters.iter().position(|name| *name == prefix)?];
                Some(DroppedPacket {
                    chain: rule.chain.clone(),
                    line: rule.line,
                    reason: rule.reason.clone(),
                    link,
                    head,
                })
            })
            .collect();
        if let Some((admin, _)) = self.admin.as_mut().filter(|_| !dropped.is_empty()) {
            admin.offer(&FromNode::Dropped(dropped), None);
        }
    }

    /// Sends the admin process the dropped packets, and the rules with their current counters if
    /// those have changed.
    fn report(&mut self) -> Result<()> {
        self.report_drops();
        let counts = read_counters()?;
        let counts_of = |name: &str| counts.get(name).copied().unwrap_or_default();
        for (rule, name) in self.rules.iter_mut().zip(&self.counters) {
            [rule.packets, rule.bytes] = counts_of(name);
        }
        [self.summary.dropped_input, self.summary.dropped_forward] =
            nftables::DROPPED.map(|name| counts_of(name)[0]);
        let report = Filter {
            summary: Some(self.summary.clone()),
            rules: self.rules.clone(),
            drops: Vec::new(),
        };
        if let Some((admin, known)) = &mut self.admin
            && report != *known
            && admin.offer(&FromNode::Filter, Some(memory::encode(&report)?.as_fd()))
        {
            *known = report;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
