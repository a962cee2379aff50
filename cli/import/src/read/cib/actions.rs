//! Actions of a primitive: timeouts, monitor intervals, and the reaction to a failure.

use super::element::Element;
use super::{Reader, quoted};
use crate::model::agents::{DATABASE_START, database};
use crate::model::section::Words;
use crate::model::time::Time;

/// Default timeout of an action.
const ACTION: Time = Time(20_000);
/// The timeouts of a volume, each with its default and its limit.
const VOLUME: [(&str, Time, Time); 2] = [
    ("start_timeout", Time(60_000), Time(3_600_000)),
    ("stop_timeout", Time(20_000), Time(60_000)),
];

impl<'a> Reader<'a> {
    pub(super) fn ops(&self, node: &'a Element) -> Vec<&'a Element> {
        let lists = node.inside(&["operations"]);
        lists.flat_map(|list| self.real(list).all("op")).collect()
    }

    /// The timeouts of a start and of a stop, if it has such actions. One covers `promote` too, and
    /// the other `demote`.
    fn own_timeouts(&self, node: &'a Element) -> [Option<Time>; 2] {
        [["start", "promote"], ["stop", "demote"]].map(|names| {
            let ops = self.ops(node).into_iter().filter(|op| op.has("name", &names));
            ops.filter_map(|op| op.parsed("timeout", Time::read).or(self.default_timeout())).max()
        })
    }

    fn default_timeout(&self) -> Option<Time> {
        self.timeout?.parsed(Time::read)
    }

    /// Adds what follows from a stop that fails to the settings of a primitive's group.
    pub(super) fn on_stop_failure(&self, node: &'a Element, group: &mut Words) {
        for op in self.ops(node).into_iter().filter(|op| op.peek("name") == Some("stop")) {
            let has = |word| op.has("on-fail", &[word]) || op.has("on_fail", &[word]);
            let is_set = group.iter().any(|(key, _)| *key == "on_stop_failure");
            if !has("fence") && has("block") && !is_set {
                group.push(("on_stop_failure", quoted("block")));
            }
        }
    }

    /// The timeouts of a volume, within its limits.
    pub(super) fn volume_timeouts(&mut self, node: &'a Element, id: &str) -> Words {
        let mut words = Words::new();
        for ((key, default, longest), own) in VOLUME.into_iter().zip(self.own_timeouts(node)) {
            let Some(old) = own.or(self.default_timeout()) else { continue };
            let new = old.clamp(default, longest);
            let what = format!("{id}: the timeout of {old}");
            if new < old {
                self.draft.dropped(
                    &node.place,
                    &what,
                    &format!("a volume's `{key}` is at most {new}"),
                );
            } else if new > old {
                let why = format!("a volume's `{key}` also covers DRBD, so it stays {new}");
                self.draft.note(&node.place, &what, &why);
            }
            words.push((key, quoted(new)));
        }
        words
    }

    /// The settings that follow from a service's actions: for the service and for its probe.
    pub(super) fn actions(&self, node: &'a Element, recipe: &str) -> (Words, Words) {
        let is_agent = recipe.starts_with("ocf-") || matches!(recipe, "lsb" | "resource-d");
        // A built-in replacement of an agent has a shorter default timeout, so the old default is
        // written.
        let usual = self.default_timeout().or((!is_agent).then_some(ACTION));
        let [start, stop] = self.own_timeouts(node);
        let start = start.or(database(recipe).and(usual.max(Some(DATABASE_START))));
        let words = |times: [(&'static str, Option<Time>); 2]| -> Words {
            times.into_iter().filter_map(|(key, time)| Some((key, quoted(time?)))).collect()
        };
        let timeouts =
            words([("start_timeout", start.or(usual)), ("stop_timeout", stop.or(usual))]);

        let monitors =
            self.ops(node).into_iter().filter(|op| is_agent && op.peek("name") == Some("monitor"));
        let monitors = monitors.filter_map(|op| Some((Time::read(op.peek("interval")?)?, op)));
        let Some((_, monitor)) = monitors.min_by_key(|(interval, _)| *interval) else {
            return (timeouts, Words::new());
        };
        monitor.attribute("name");
        let time = |name| monitor.parsed(name, Time::read);
        let timeout = time("timeout").or(self.default_timeout());
        (timeouts, words([("interval", time("interval")), ("timeout", timeout)]))
    }
}
