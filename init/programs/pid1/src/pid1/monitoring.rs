//! What operators see and request. No decision depends on it.

mod admin;
mod alerts;
mod journal;
mod panel;

use self::journal::Journal;
use self::panel::Panel;

#[derive(Default)]
pub(super) struct Monitoring {
    pub(super) panel: Panel,
    journal: Journal,
}
