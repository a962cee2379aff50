//! Keeps a volume's services down for as long as there is a reason.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use kodo_node::fact::LogClass;
use kodo_processes::volume::FromVolume;

use super::Volume;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Hold {
    /// An export, an import or a restore.
    Transfer,
    Repair,
    /// Files are missing, or old and new ones are mixed.
    Incomplete,
}

pub(super) type Holds = Arc<Mutex<BTreeSet<Hold>>>;

impl Volume {
    /// Adds or removes a reason to keep the services down, and reports a change to PID 1.
    pub(super) fn set_hold(&self, reason: Hold, applies: bool) {
        let mut reasons = self.holds.lock().unwrap_or_else(PoisonError::into_inner);
        let was_wanted = !reasons.is_empty();
        if applies {
            reasons.insert(reason);
        } else {
            reasons.remove(&reason);
        }
        let wanted = !reasons.is_empty();
        if wanted != was_wanted {
            let text = if wanted { "stopping its services" } else { "releasing its services" };
            self.log(LogClass::INFO, text);
            self.node.report(&FromVolume::Hold(self.id, wanted));
        }
    }
}
