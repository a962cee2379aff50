//! Actions of a primitive: timeouts, monitor intervals, and the reaction to a failure.

use super::element::Element;
use super::{Reader, quoted};
use crate::model::agents::{DATABASE_START, database};
use crate::model::draft::Words;
use crate::model::time::Time;

/// Default timeout of an action.
const ACTION: Time = Time(20_000);

impl<'a> Reader<'a> {
    pub(super) fn ops(&self, node: &'a Element) -> Vec<&'a Element> {
        let lists = node.inside(&["operations"]);
        lists.flat_map(|list| self.real(list).all("op")).collect()
    }

    /// The settings that follow from a service's actions: for the service and for its probe.
    pub(super) fn actions(
        &mut self,
        node: &'a Element,
        recipe: &str,
        group: &mut Words,
    ) -> (Words, Words) {
        let agent = recipe.starts_with("ocf-") || matches!(recipe, "lsb" | "resource-d");
        let mut timeouts = [None, None];
        let mut probe: Option<(Time, Option<Time>, &'a Element)> = None;
        for op in self.ops(node) {
            let timeout = op.attribute("timeout").and_then(Time::read);
            let timeout = timeout.or(self.timeout);
            let name = op.attribute("name").unwrap_or("");
            match name {
                "start" | "promote" | "stop" | "demote" => {
                    // One timeout covers both actions, so the longer one is used.
                    let bound = &mut timeouts[usize::from(matches!(name, "stop" | "demote"))];
                    *bound = timeout.max(*bound);
                }
                "monitor" if agent => {
                    let Some(interval) = op.attribute("interval").and_then(Time::read) else {
                        continue;
                    };
                    let other = match &probe {
                        Some((known, _, _)) if *known <= interval => Some(op),
                        _ => probe.replace((interval, timeout, op)).map(|old| old.2),
                    };
                    if let Some(other) = other {
                        let why = "a service has one health check: the most frequent monitor is \
                             imported";
                        self.note(other, why);
                    }
                }
                "monitor" => {
                    self.note(op, "the recipe has its own health check; see `[service.probe]`");
                }
                _ => self.note(op, "kodo never calls this action"),
            }
            match (name, op.any(&["on-fail", "on_fail"])) {
                (_, None | Some("restart")) | ("stop", Some("fence")) => {}
                ("demote", _) => self.note(
                    op,
                    "an instance that cannot be demoted is killed and restarted unpromoted",
                ),
                ("stop", Some("block")) => {
                    if !group.iter().any(|(key, _)| *key == "on_stop_failure") {
                        group.push(("on_stop_failure", quoted("block")));
                    }
                }
                (_, Some(what)) => self.note(
                    op,
                    &format!(
                        "on-fail={what} is not supported: a failed service is restarted, and its \
                     group moves after `migration_threshold` failures"
                    ),
                ),
            }
        }
        // A built-in replacement of an agent has a shorter default timeout, so the old default is
        // written.
        let usual = (!agent).then_some(ACTION);
        timeouts[0] = timeouts[0].or(database(recipe).map(|_| DATABASE_START));
        let [start, stop] = timeouts.map(|own| own.or(self.timeout).or(usual));
        let times = |times: [(&'static str, Option<Time>); 2]| -> Words {
            let times = times.into_iter();
            times.filter_map(|(key, time)| Some((key, quoted(time?)))).collect()
        };
        let probe = probe
            .map(|(interval, timeout, _)| [("interval", Some(interval)), ("timeout", timeout)]);
        (
            times([("start_timeout", start), ("stop_timeout", stop)]),
            probe.map(times).unwrap_or_default(),
        )
    }
}
