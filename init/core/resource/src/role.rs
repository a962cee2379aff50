//! The role of a service's instance, which is promoted and demoted while it runs.
//!
//! Owns the state of the role and the deadlines of its hooks. After a failed hook the role is
//! unknown, so the instance is killed: that ends the role for certain. A restarted instance is
//! never promoted.

use crate::Now;
use crate::service::{Action, ActionKind, Event, ServiceIndex};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Promotion {
    /// Not promoted.
    #[default]
    Plain,
    /// The promotion hook is due or runs.
    Promoting { asked: bool, until: Now, reason: u8 },
    /// Promoted.
    Promoted,
    /// The demotion hook is due or runs. `again`: promote it again after that.
    Demoting { asked: bool, until: Now, again: Option<u8> },
}

/// What the service must do after a command or an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Follows {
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
    pub(crate) fn of(self, service: ServiceIndex) -> Event {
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
pub(crate) enum Wanted {
    Promoted,
    Demoted,
}

impl Promotion {
    /// Promotes the instance, if it is ready. `until` is the hook's deadline.
    pub(crate) fn promote(&mut self, ready: bool, until: Now, reason: u8) -> Follows {
        match self {
            Promotion::Plain if !ready => return Follows::Report(RoleReport::PromoteFailed),
            Promotion::Promoted if ready => return Follows::Report(RoleReport::Promoted),
            Promotion::Demoting { again, .. } => *again = Some(reason),
            // an instance that is ending reports the outcome when it has ended
            Promotion::Plain | Promotion::Promoted => {
                *self = Promotion::Promoting { asked: !ready, until, reason };
            }
            Promotion::Promoting { .. } => {}
        }
        Follows::Nothing
    }

    /// Promotes or demotes an instance that has no hooks for it.
    pub(crate) fn note(&mut self, role: Wanted, ready: bool) -> Follows {
        *self =
            if role == Wanted::Promoted && ready { Promotion::Promoted } else { Promotion::Plain };
        Follows::Report(match (role == Wanted::Promoted, ready) {
            (false, _) => RoleReport::Demoted,
            (true, true) => RoleReport::Promoted,
            (true, false) => RoleReport::PromoteFailed,
        })
    }

    /// Demotes the instance: by its hook until the deadline, or at once.
    pub(crate) fn demote(&mut self, until: Now, at_once: bool) -> Follows {
        let (asked, doubt) = match *self {
            Promotion::Plain | Promotion::Promoting { asked: false, .. } => {
                *self = Promotion::Plain;
                return Follows::Report(RoleReport::Demoted);
            }
            // it is unknown how far the promotion hook got
            Promotion::Promoting { asked: true, .. } => (true, true),
            Promotion::Promoted => (false, false),
            Promotion::Demoting { asked, .. } => (asked, false),
        };
        let until = match *self {
            Promotion::Demoting { until, .. } => until,
            _ => until,
        };
        *self = Promotion::Demoting { asked, until, again: None };
        if doubt || at_once { Follows::Kill } else { Follows::Nothing }
    }

    /// Handles the result of a hook of a ready instance. `promote_by` is the deadline of a
    /// promotion that follows.
    pub(crate) fn acted(&mut self, kind: ActionKind, ok: bool, promote_by: Now) -> Follows {
        let (next, word) = match (*self, kind) {
            (Promotion::Promoting { asked: true, .. }, ActionKind::Promote) => {
                (Promotion::Promoted, Some(RoleReport::Promoted))
            }
            (Promotion::Demoting { asked: true, again, .. }, ActionKind::Demote) => match again {
                None => (Promotion::Plain, Some(RoleReport::Demoted)),
                Some(reason) => {
                    let until = promote_by;
                    let asked = false;
                    (Promotion::Promoting { asked, until, reason }, None)
                }
            },
            _ => return Follows::Nothing,
        };
        if !ok {
            return Follows::Kill;
        }
        *self = next;
        word.map_or(Follows::Nothing, Follows::Report)
    }

    /// The instance was killed, so the role is over.
    pub(crate) fn dead(&mut self) -> Option<RoleReport> {
        match core::mem::take(self) {
            Promotion::Plain => None,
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
            Promotion::Plain | Promotion::Promoted => None,
        }
    }

    /// The hook to run next.
    pub(crate) fn take_action(&mut self, service: ServiceIndex) -> Option<Action> {
        match self {
            Promotion::Promoting { asked: asked @ false, reason, .. } => {
                *asked = true;
                Some(Action::Promote(service, *reason))
            }
            Promotion::Demoting { asked: asked @ false, .. } => {
                *asked = true;
                Some(Action::Demote(service))
            }
            _ => None,
        }
    }
}
