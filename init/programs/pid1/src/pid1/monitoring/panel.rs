//! The console's status panel: what it shows of this machine, and when it is redrawn. Drawing it
//! costs more than a second of heartbeats.

use std::time::Duration;

use kodo_engine::placement::NodeStates;
use kodo_processes::console::MachineSummary;

use crate::pid1::Pid1;

/// How long after an event each status is drawn: other nodes react to it without an event here.
const REDRAW_AFTER_EVENT: Duration = Duration::from_secs(5);
/// The interval otherwise, which shows that the node runs.
const IDLE_REDRAW: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct Panel {
    /// The time of the latest line of the log.
    pub(crate) event_at: Duration,
    drawn_at: Duration,
    /// What an operator can change through another node.
    shown: (NodeStates, bool),
}

impl Panel {
    /// Returns whether the panel is due for a redraw, and if so records it as drawn. `new` is the
    /// set of visible nodes, and whether maintenance mode is on.
    pub(crate) fn claim_redraw(&mut self, now: Duration, new: (NodeStates, bool)) -> bool {
        let is_due = new != self.shown
            || now < self.event_at + REDRAW_AFTER_EVENT
            || now >= self.drawn_at + IDLE_REDRAW;
        if is_due {
            self.drawn_at = now;
            self.shown = new;
        }
        is_due
    }
}

impl Pid1 {
    /// What the console shows of this machine.
    pub(crate) fn console_machine_status(&self) -> MachineSummary {
        let vips = self.plan.duties.vips.iter().filter_map(|addresses| addresses.first());
        MachineSummary {
            faults: self.faults.all().to_vec(),
            image: self.image_status(),
            ports: self.network.ports.states(&self.plan),
            unused_nics: self.network.ports.unused_nics(),
            vips: vips.map(|(address, _)| *address).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::pid1::monitoring::panel::*;

    #[test]
    fn the_panel_is_drawn_after_events_and_changes_and_rarely_otherwise() {
        let mut panel = Panel { event_at: Duration::from_secs(100), ..Panel::default() };
        let is_drawn = |second: &u64| {
            panel
                .claim_redraw(Duration::from_secs(*second), (NodeStates::default(), *second >= 150))
        };
        assert_eq!((103..200).filter(is_drawn).collect::<Vec<_>>(), [103, 104, 134, 150, 180]);
    }
}
