//! How the bench breaks and repairs each product's pair.

use kodo_qemu::{Event, Lab, Level, Mark};
use kodo_tests_lab::{GROUP, Story};

use super::SOON;
use super::rows::Fault;

/// The operations that differ between the two pairs.
pub(super) trait Pair {
    fn lab(&self) -> &Lab;
    /// Causes a fault that needs access to the node. Returns the time of the fault.
    fn break_inside(&self, fault: Fault, active: &str) -> Mark;
    /// Repairs the node that failed, and waits until it can take over.
    fn repair(&self, node: &str, fault: Fault, since: Mark);
    /// Waits until both nodes can take over.
    fn ready(&self, since: Mark);
    /// Whether a node logs this when it has lost its peer or its VIP.
    fn is_alarm(&self, event: &Event) -> bool;
}

/// The pair with keepalived and nginx.
pub(super) struct Peer {
    pub(super) lab: Lab,
}

/// The console lines of a node that is ready to take over.
const STANDS_BY: [&str; 2] = ["Entering BACKUP STATE", "nginx answers"];

impl Peer {
    fn types(&self, node: &str, order: &str) {
        let typed = self.lab.type_in(node, order.as_bytes());
        typed.unwrap_or_else(|error| panic!("{error}"));
    }

    fn stands_by(&self, node: &str, since: Mark) {
        for text in STANDS_BY {
            let line = self.lab.wait_line(node, text, since, SOON);
            line.unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

impl Pair for Peer {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn break_inside(&self, fault: Fault, active: &str) -> Mark {
        let now = self.lab.mark();
        let order = match fault {
            Fault::ServerKilled => "kill\n",
            _ => "leave\n",
        };
        self.types(active, order);
        now
    }

    fn repair(&self, node: &str, fault: Fault, since: Mark) {
        if fault != Fault::PowerLoss {
            self.types(node, "start\n");
        }
        self.stands_by(node, since);
    }

    fn ready(&self, since: Mark) {
        for node in self.lab.nodes() {
            self.stands_by(node, since);
        }
    }

    fn is_alarm(&self, event: &Event) -> bool {
        matches!(event, Event::Console { text, .. } if text.contains("Entering MASTER STATE"))
    }
}

impl Pair for Story {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn break_inside(&self, fault: Fault, active: &str) -> Mark {
        let admin = self.admin(active);
        let ask = |lab: &Lab| {
            let now = lab.mark();
            let done = match fault {
                Fault::ServerKilled => admin.drill("service-kill"),
                // The API refuses the move until this node knows that the other one is ready.
                _ => admin.move_group(GROUP, &self.other(active)),
            };
            done.ok().map(|_| now)
        };
        self.waits("a node's consent", SOON, ask)
    }

    fn repair(&self, _: &str, _: Fault, since: Mark) {
        self.ready(since);
    }

    fn ready(&self, _: Mark) {
        self.settled();
    }

    fn is_alarm(&self, event: &Event) -> bool {
        matches!(event, Event::Log { level: Level::Alert, .. })
    }
}
