//! Actions of a primitive: timeouts, monitor intervals, and the reaction to a failure.

use super::element::Element;
use super::{CibReader, quoted};
use crate::model::agents::{DATABASE_START_TIMEOUT, database};
use crate::model::section::TomlKeys;
use crate::model::time::NonZeroMillis;

/// Default timeout of an action.
const ACTION_TIMEOUT: NonZeroMillis = NonZeroMillis(20_000);
/// The timeouts of a volume, each with its default and its limit.
const VOLUME_TIMEOUTS: [(&str, NonZeroMillis, NonZeroMillis); 2] = [
    ("start_timeout", NonZeroMillis(60_000), NonZeroMillis(3_600_000)),
    ("stop_timeout", NonZeroMillis(20_000), NonZeroMillis(60_000)),
];

impl<'a> CibReader<'a> {
    /// The `op` elements of a primitive.
    pub(super) fn ops(&self, node: &'a Element) -> Vec<&'a Element> {
        let lists = node.children_named(&["operations"]);
        lists.flat_map(|list| self.dereference(list).all("op")).collect()
    }

    /// The timeouts of a start and of a stop, if it has such actions. One covers `promote` too, and
    /// the other `demote`.
    fn own_timeouts(&self, node: &'a Element) -> [Option<NonZeroMillis>; 2] {
        [["start", "promote"], ["stop", "demote"]].map(|names| {
            let ops = self.ops(node).into_iter().filter(|op| op.has("name", &names));
            ops.filter_map(|op| {
                op.parsed("timeout", NonZeroMillis::parse).or(self.default_timeout())
            })
            .max()
        })
    }

    fn default_timeout(&self) -> Option<NonZeroMillis> {
        self.timeout?.parsed(NonZeroMillis::parse)
    }

    /// Adds what follows from a stop that fails to the settings of a primitive's group.
    pub(super) fn add_on_stop_failure(&self, node: &'a Element, group: &mut TomlKeys) {
        for op in self.ops(node).into_iter().filter(|op| op.peek("name") == Some("stop")) {
            let has = |word| op.has("on-fail", &[word]) || op.has("on_fail", &[word]);
            let is_set = group.iter().any(|(key, _)| *key == "on_stop_failure");
            if !has("fence") && has("block") && !is_set {
                group.push(("on_stop_failure", quoted("block")));
            }
        }
    }

    /// The timeouts of a volume, within its limits.
    pub(super) fn volume_timeouts(&mut self, node: &'a Element, id: &str) -> TomlKeys {
        let mut keys = TomlKeys::new();
        for ((key, default, longest), own) in
            VOLUME_TIMEOUTS.into_iter().zip(self.own_timeouts(node))
        {
            let Some(old) = own.or(self.default_timeout()) else { continue };
            let new = old.clamp(default, longest);
            let what = format!("{id}: the timeout of {old}");
            if new < old {
                self.draft.note_dropped(
                    &node.place,
                    &what,
                    &format!("a volume's `{key}` is at most {new}"),
                );
            } else if new > old {
                let why = format!("a volume's `{key}` also covers DRBD, so it stays {new}");
                self.draft.note(&node.place, &what, &why);
            }
            keys.push((key, quoted(new)));
        }
        keys
    }

    /// The settings that follow from a service's actions: for the service and for its probe.
    pub(super) fn action_keys(&self, node: &'a Element, recipe: &str) -> (TomlKeys, TomlKeys) {
        let is_agent = recipe.starts_with("ocf-") || matches!(recipe, "lsb" | "resource-d");
        // A built-in replacement of an agent has a shorter default timeout, so the old default is
        // written.
        let fallback = self.default_timeout().or((!is_agent).then_some(ACTION_TIMEOUT));
        let [start, stop] = self.own_timeouts(node);
        let start = start.or(database(recipe).and(fallback.max(Some(DATABASE_START_TIMEOUT))));
        let to_keys = |times: [(&'static str, Option<NonZeroMillis>); 2]| -> TomlKeys {
            times.into_iter().filter_map(|(key, time)| Some((key, quoted(time?)))).collect()
        };
        let timeouts =
            to_keys([("start_timeout", start.or(fallback)), ("stop_timeout", stop.or(fallback))]);

        let monitors =
            self.ops(node).into_iter().filter(|op| is_agent && op.peek("name") == Some("monitor"));
        let monitors =
            monitors.filter_map(|op| Some((NonZeroMillis::parse(op.peek("interval")?)?, op)));
        let Some((_, monitor)) = monitors.min_by_key(|(interval, _)| *interval) else {
            return (timeouts, TomlKeys::new());
        };
        monitor.attribute("name");
        let time = |name| monitor.parsed(name, NonZeroMillis::parse);
        let timeout = time("timeout").or(self.default_timeout());
        (timeouts, to_keys([("interval", time("interval")), ("timeout", timeout)]))
    }
}
