//! Actions of a primitive: timeouts, monitor intervals, and the reaction to a failure.

use super::super::draft::Words;
use super::super::time::Time;
use super::element::Element;
use super::{Reader, quoted};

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
        agent: bool,
        group: &mut Words,
    ) -> (Words, Words) {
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
                        let why = "a service has one probe: the most frequent one is carried over";
                        self.note(other, why);
                    }
                }
                "monitor" => {
                    self.note(op, "a page is asked for every second; see `[service.probe]`");
                }
                _ => self.note(op, "this action is never called"),
            }
            match (name, op.any(&["on-fail", "on_fail"])) {
                (_, None | Some("restart")) | ("stop", Some("fence")) => {}
                ("demote", _) => self.note(op, "what cannot be demoted is killed, and starts again unpromoted"),
                ("stop", Some("block")) => {
                    if !group.iter().any(|(key, _)| *key == "on_stop_failure") {
                        group.push(("on_stop_failure", quoted("block")));
                    }
                }
                (_, Some(what)) => self.note(op, &format!(
                    "on-fail={what}: what fails is restarted, and its group leaves after `migration_threshold` failures"
                )),
            }
        }
        // A built-in replacement of an agent has a shorter default timeout, so the old default is
        // written.
        let usual = (!agent).then_some(ACTION);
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
