//! The steps by which a planned move hands the newest connections to the other nodes. No I/O.

use std::time::Duration;

use kodo_node::io::Token;

/// Time for handshakes to end. The kernel copies a connection only after that.
const HANDSHAKE_TIME: Duration = Duration::from_millis(200);
/// The longest wait for the other nodes' confirmations. Releases before 0.4.0 send none.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(300);
/// Time after a missing confirmation in which none is awaited. A group's VIPs stop one after
/// another, so their waits would add up.
const SKIP_CONFIRMATION_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Default, PartialEq, Eq)]
enum FlushStep {
    #[default]
    Idle,
    Handshakes {
        until: Duration,
    },
    /// The kernel's sending daemon has been pushed, and has not sent yet.
    Sending,
    /// A node that bound the VIP before its kernel has read the connections would reset them.
    Confirming {
        nodes: usize,
        until: Duration,
    },
}

#[derive(Debug, Default)]
pub(super) struct Flush {
    /// PID 1's requests that wait.
    tokens: Vec<Token>,
    step: FlushStep,
    given_up_until: Duration,
}

impl Flush {
    /// Begins again, also for the requests that wait already.
    pub(super) fn begin(&mut self, now: Duration, token: Token) {
        self.tokens.push(token);
        self.step = FlushStep::Handshakes { until: now + HANDSHAKE_TIME };
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        match self.step {
            FlushStep::Handshakes { until } | FlushStep::Confirming { until, .. } => Some(until),
            FlushStep::Idle | FlushStep::Sending => None,
        }
    }

    /// Ends the wait for handshakes if its time is over. Returns whether the sending daemon must be
    /// flushed now.
    pub(super) fn begin_sending(&mut self, now: Duration) -> bool {
        let is_due = matches!(self.step, FlushStep::Handshakes { until } if now >= until);
        if is_due {
            self.step = FlushStep::Sending;
        }
        is_due
    }

    /// The daemon has sent. Returns whether the other `nodes` must be asked to confirm now.
    pub(super) fn handle_sent(&mut self, now: Duration, nodes: usize) -> bool {
        let is_due = self.step == FlushStep::Sending;
        if is_due {
            self.step = if now < self.given_up_until {
                FlushStep::Confirming { nodes: 0, until: now }
            } else {
                FlushStep::Confirming { nodes, until: now + CONFIRM_TIMEOUT }
            };
        }
        is_due
    }

    /// Counts new confirmations. Returns the requests that are done.
    pub(super) fn finish(&mut self, now: Duration, confirmations: usize) -> Vec<Token> {
        let FlushStep::Confirming { nodes, until } = &mut self.step else { return Vec::new() };
        *nodes = nodes.saturating_sub(confirmations);
        if *nodes > 0 {
            if now < *until {
                return Vec::new();
            }
            self.given_up_until = now + SKIP_CONFIRMATION_TIME;
        }
        self.step = FlushStep::Idle;
        std::mem::take(&mut self.tokens)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A flush whose connections have been sent to two nodes at the time `HANDSHAKE_TIME`.
    fn sent() -> Flush {
        let mut flush = Flush::default();
        flush.begin(Duration::ZERO, Token(7));
        assert!(
            !flush.begin_sending(HANDSHAKE_TIME / 2) && !flush.handle_sent(HANDSHAKE_TIME / 2, 2)
        );
        assert!(flush.begin_sending(HANDSHAKE_TIME) && flush.finish(HANDSHAKE_TIME, 2).is_empty());
        assert!(flush.handle_sent(HANDSHAKE_TIME, 2));
        flush
    }

    #[test]
    fn a_move_waits_until_every_node_has_confirmed() {
        let mut flush = sent();
        assert_eq!(flush.finish(HANDSHAKE_TIME, 1), []);
        assert_eq!(flush.finish(HANDSHAKE_TIME, 1), [Token(7)]);
        assert_eq!(flush.deadline(), None);
    }

    #[test]
    fn a_move_goes_on_without_the_confirmation_of_an_older_release() {
        let mut flush = sent();
        assert_eq!(flush.deadline(), Some(HANDSHAKE_TIME + CONFIRM_TIMEOUT));
        assert_eq!(flush.finish(HANDSHAKE_TIME + CONFIRM_TIMEOUT, 0), [Token(7)]);

        // The group's next VIP does not wait again.
        flush.begin(HANDSHAKE_TIME + CONFIRM_TIMEOUT, Token(8));
        let now = 2 * HANDSHAKE_TIME + CONFIRM_TIMEOUT;
        assert!(flush.begin_sending(now) && flush.handle_sent(now, 2));
        assert_eq!(flush.finish(now, 0), [Token(8)]);
    }
}
