//! How the bench breaks and repairs each product's pair.

use kodo_qemu::{Event, JournalMark, Lab, Level};
use kodo_tests_lab::{GROUP, Scenario};

use super::SOON;
use super::rows::Fault;

/// The operations that differ between the two pairs.
pub(super) trait ComparedPair {
    fn lab(&self) -> &Lab;
    /// Causes a fault that needs access to the node. Returns the time of the fault.
    fn cause_internal_fault(&self, fault: Fault, active: &str) -> JournalMark;
    /// Repairs the node that failed, and waits until it can take over.
    fn repair(&self, node: &str, fault: Fault, since: JournalMark);
    /// Waits until both nodes can take over.
    fn wait_ready(&self, since: JournalMark);
    /// Whether a node logs this when it has lost its peer or its VIP.
    fn is_alarm(&self, event: &Event) -> bool;
}

/// The pair with keepalived and nginx.
pub(super) struct KeepalivedPair {
    pub(super) lab: Lab,
}

/// The console lines of a node that is ready to take over.
const STANDBY_LINES: [&str; 2] = ["Entering BACKUP STATE", "nginx answers"];

impl KeepalivedPair {
    fn type_command(&self, node: &str, command: &str) {
        let typed = self.lab.type_in(node, command.as_bytes());
        typed.unwrap_or_else(|error| panic!("{error}"));
    }

    fn wait_standby(&self, node: &str, since: JournalMark) {
        for text in STANDBY_LINES {
            let line = self.lab.wait_line(node, text, since, SOON);
            line.unwrap_or_else(|error| panic!("{error}"));
        }
    }
}

impl ComparedPair for KeepalivedPair {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn cause_internal_fault(&self, fault: Fault, active: &str) -> JournalMark {
        let now = self.lab.mark();
        let command = match fault {
            Fault::ServerKilled => "kill\n",
            _ => "leave\n",
        };
        self.type_command(active, command);
        now
    }

    fn repair(&self, node: &str, fault: Fault, since: JournalMark) {
        if fault != Fault::PowerLoss {
            self.type_command(node, "start\n");
        }
        self.wait_standby(node, since);
    }

    fn wait_ready(&self, since: JournalMark) {
        for node in self.lab.nodes() {
            self.wait_standby(node, since);
        }
    }

    fn is_alarm(&self, event: &Event) -> bool {
        matches!(event, Event::Console { text, .. } if text.contains("Entering MASTER STATE"))
    }
}

impl ComparedPair for Scenario {
    fn lab(&self) -> &Lab {
        &self.lab
    }

    fn cause_internal_fault(&self, fault: Fault, active: &str) -> JournalMark {
        let admin = self.admin(active);
        let ask = |lab: &Lab| {
            let now = lab.mark();
            let done = match fault {
                Fault::ServerKilled => admin.drill("service-kill"),
                // The API refuses the move until this node knows that the other one is ready.
                _ => admin.move_group(GROUP, &self.other_node(active)),
            };
            done.ok().map(|_| now)
        };
        self.wait_for("a node's consent", SOON, ask)
    }

    fn repair(&self, _: &str, _: Fault, since: JournalMark) {
        self.wait_ready(since);
    }

    fn wait_ready(&self, _: JournalMark) {
        self.wait_settled();
    }

    fn is_alarm(&self, event: &Event) -> bool {
        matches!(event, Event::Log { level: Level::Alert, .. })
    }
}
