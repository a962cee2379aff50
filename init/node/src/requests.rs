//! Requests to the privileged helpers that have not been answered yet.
//!
//! Owns tokens and deadlines. An overdue answer counts as a failure of the action. If it arrives
//! later, its token is unknown and it is dropped.

use heapless::{Deque, Vec};
use kodo_engine::Now;

use crate::io::{Action, Token};
use crate::limits;

/// Pending requests: at most two for each VIP, volume and service (an attempt and its undoing), and
/// one more for a change of a VIP or a service's hook.
const OUTSTANDING: usize = 3 * (limits::VIPS + limits::SERVICES) + 2 * limits::VOLUMES;

#[derive(Debug, Default)]
pub(crate) struct Requests {
    next: u32,
    waiting: Vec<Waiting, OUTSTANDING>,
    ready: Deque<(Token, Action), OUTSTANDING>,
}

#[derive(Debug)]
struct Waiting {
    token: Token,
    action: Action,
    until: Now,
}

impl Requests {
    /// Queues an action. Its answer is due by `until`.
    ///
    /// # Panics
    /// When more requests are pending than all resources can have, which is a bug.
    pub(crate) fn ask(&mut self, action: Action, until: Now) -> Token {
        let token = self.token();
        let waiting = Waiting { token, action: action.clone(), until };
        assert!(self.waiting.push(waiting).is_ok(), "more actions than resources can have");
        assert!(self.ready.push_back((token, action)).is_ok(), "ready is as large as waiting");
        token
    }

    /// A token for a request that is not an action.
    pub(crate) fn token(&mut self) -> Token {
        self.next = self.next.wrapping_add(1);
        Token(self.next)
    }

    /// The next request to send.
    pub(crate) fn poll(&mut self) -> Option<(Token, Action)> {
        self.ready.pop_front()
    }

    /// Removes the request that this answer belongs to. `None` if it was overdue.
    pub(crate) fn done(&mut self, token: Token) -> Option<Action> {
        let at = self.waiting.iter().position(|waiting| waiting.token == token)?;
        Some(self.waiting.swap_remove(at).action)
    }

    /// Removes one request whose answer is overdue.
    pub(crate) fn overdue(&mut self, now: Now) -> Option<Action> {
        let overdue = |waiting: &Waiting| waiting.until <= now;
        let at = self.waiting.iter().position(overdue)?;
        Some(self.waiting.swap_remove(at).action)
    }

    /// When the next answer becomes overdue.
    pub(crate) fn deadline(&self) -> Option<Now> {
        self.waiting.iter().map(|waiting| waiting.until).min()
    }
}
