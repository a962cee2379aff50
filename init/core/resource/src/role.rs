//! The role of a service's instance, which is promoted and demoted while it runs.
//!
//! Owns the state of the role and the deadlines of its hooks. After a failed hook the role is
//! unknown, so the instance is killed: that ends the role for certain. A restarted instance is
//! never promoted.

use crate::Now;
use crate::service::{Action, ActionKind, Event, ServiceIndex};

/// The role of an instance, and the progress of the hook that changes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Promotion {
    /// Not promoted.
    #[default]
    Unpromoted,
    /// The promotion hook is due or runs.
    Promoting { requested: bool, until: Now, reason: u8 },
    /// Promoted.
    Promoted,
    /// The demotion hook is due or runs. `again`: promote it again after that.
    Demoting { requested: bool, until: Now, again: Option<u8> },
}

/// What the service must do after a command or an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleEffect {
    Nothing,
    /// Report this.
    Report(RoleReport),
    /// Kill the instance, because nothing else ends the role for certain.
    Kill,
}

/// A report about a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoleReport {
    Promoted,
    PromoteFailed,
    Demoted,
    Lost,
}

impl RoleReport {
    pub(crate) fn to_event(self, service: ServiceIndex) -> Event {
        match self {
            RoleReport::Promoted => Event::Promoted(service),
            RoleReport::PromoteFailed => Event::PromoteFailed(service),
            RoleReport::Demoted => Event::Demoted(service),
            RoleReport::Lost => Event::RoleLost(service),
        }
    }
}

/// The role that an instance is to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WantedRole {
    Promoted,
    Demoted,
}

impl Promotion {
    /// Promotes the instance, if it is ready. `until` is the hook's deadline.
    pub(crate) fn promote(&mut self, ready: bool, until: Now, reason: u8) -> RoleEffect {
        match self {
            Promotion::Unpromoted if !ready => {
                return RoleEffect::Report(RoleReport::PromoteFailed);
            }
            Promotion::Promoted if ready => return RoleEffect::Report(RoleReport::Promoted),
            Promotion::Demoting { again, .. } => *again = Some(reason),
            // an instance that is ending reports the outcome when it has ended
            Promotion::Unpromoted | Promotion::Promoted => {
                *self = Promotion::Promoting { requested: !ready, until, reason };
            }
            Promotion::Promoting { .. } => {}
        }
        RoleEffect::Nothing
    }

    /// Promotes or demotes an instance that has no hooks for it.
    pub(crate) fn set_without_hooks(&mut self, role: WantedRole, ready: bool) -> RoleEffect {
        *self = if role == WantedRole::Promoted && ready {
            Promotion::Promoted
        } else {
            Promotion::Unpromoted
        };
        RoleEffect::Report(match (role == WantedRole::Promoted, ready) {
            (false, _) => RoleReport::Demoted,
            (true, true) => RoleReport::Promoted,
            (true, false) => RoleReport::PromoteFailed,
        })
    }

    /// Demotes the instance: by its hook until the deadline, or at once.
    pub(crate) fn demote(&mut self, until: Now, at_once: bool) -> RoleEffect {
        let (requested, is_role_unknown) = match *self {
            Promotion::Unpromoted | Promotion::Promoting { requested: false, .. } => {
                *self = Promotion::Unpromoted;
                return RoleEffect::Report(RoleReport::Demoted);
            }
            // it is unknown how far the promotion hook got
            Promotion::Promoting { requested: true, .. } => (true, true),
            Promotion::Promoted => (false, false),
            Promotion::Demoting { requested, .. } => (requested, false),
        };
        let until = match *self {
            Promotion::Demoting { until, .. } => until,
            _ => until,
        };
        *self = Promotion::Demoting { requested, until, again: None };
        if is_role_unknown || at_once { RoleEffect::Kill } else { RoleEffect::Nothing }
    }

    /// Handles the result of a hook of a ready instance. `promote_by` is the deadline of a
    /// promotion that follows.
    pub(crate) fn handle_action_result(
        &mut self,
        kind: ActionKind,
        ok: bool,
        promote_by: Now,
    ) -> RoleEffect {
        let (next, report) = match (*self, kind) {
            (Promotion::Promoting { requested: true, .. }, ActionKind::Promote) => {
                (Promotion::Promoted, Some(RoleReport::Promoted))
            }
            (Promotion::Demoting { requested: true, again, .. }, ActionKind::Demote) => match again
            {
                None => (Promotion::Unpromoted, Some(RoleReport::Demoted)),
                Some(reason) => {
                    let until = promote_by;
                    let requested = false;
                    (Promotion::Promoting { requested, until, reason }, None)
                }
            },
            _ => return RoleEffect::Nothing,
        };
        if !ok {
            return RoleEffect::Kill;
        }
        *self = next;
        report.map_or(RoleEffect::Nothing, RoleEffect::Report)
    }

    /// Ends the role of an instance that was killed. Returns the report that is due.
    pub(crate) fn handle_killed(&mut self) -> Option<RoleReport> {
        match core::mem::take(self) {
            Promotion::Unpromoted => None,
            Promotion::Promoted => Some(RoleReport::Lost),
            Promotion::Promoting { .. } | Promotion::Demoting { again: Some(_), .. } => {
                Some(RoleReport::PromoteFailed)
            }
            Promotion::Demoting { again: None, .. } => Some(RoleReport::Demoted),
        }
    }

    /// The deadline of the pending hook.
    pub(crate) fn deadline(&self) -> Option<Now> {
        match self {
            Promotion::Promoting { until, .. } | Promotion::Demoting { until, .. } => Some(*until),
            Promotion::Unpromoted | Promotion::Promoted => None,
        }
    }

    /// The hook to run next.
    pub(crate) fn take_action(&mut self, service: ServiceIndex) -> Option<Action> {
        match self {
            Promotion::Promoting { requested: requested @ false, reason, .. } => {
                *requested = true;
                Some(Action::Promote(service, *reason))
            }
            Promotion::Demoting { requested: requested @ false, .. } => {
                *requested = true;
                Some(Action::Demote(service))
            }
            _ => None,
        }
    }
}
