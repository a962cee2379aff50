//! Sends the whole table to a node that asked for it, in parts that this node acknowledges. So a
//! busy receiver slows the sender down, and a lost datagram is sent again. No I/O.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::table::{ConnectionTable, FIRST_TAG, Key, SharedAttributes};

/// Datagrams in one part. They fit into a NIC's ring, and into a socket's default buffer.
const PART_DATAGRAMS: usize = 64;
/// Time after which a part is sent again.
const RESEND_TIMEOUT: Duration = Duration::from_secs(1);
/// A node that answers none of so many tries runs 0.2.0, which does not acknowledge.
const TRIES: u8 = 3;
/// Time between two parts for such a node.
const PACE: Duration = Duration::from_millis(50);

/// A message about the part with a tag, or about a flush. A release ignores those that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ControlMessage {
    /// Follows its datagrams.
    Sent { request: u64, tag: u16, datagrams: usize },
    /// The answer: whether they all arrived.
    Got { request: u64, tag: u16, whole: bool },
    /// Follows the connections that a planned move has flushed.
    Flushed { number: u64 },
    /// The answer: the kernel has read all that has arrived.
    Confirmed { number: u64 },
}

#[derive(Debug)]
pub(super) struct TableTransfer {
    pub(super) request: u64,
    /// Where the present part begins and ends.
    begin: Key,
    end: Key,
    /// Changes with each try, and is never 0.
    tag: u16,
    /// Tries without any answer. `None` after the first answer.
    unanswered: Option<u8>,
    pub(super) due: Duration,
}

impl TableTransfer {
    pub(super) fn new(request: u64) -> TableTransfer {
        let [low, high, ..] = request.to_le_bytes();
        let begin = Key::default();
        let tag = u16::from_le_bytes([low, high]);
        TableTransfer { request, begin, end: begin, tag, unanswered: Some(0), due: Duration::ZERO }
    }

    /// Returns the datagrams of the part to send now, and the `Sent` message that follows them. A
    /// part is repeated until it is acknowledged, unless the receiver never answers. Returns `None`
    /// when the whole table has been sent.
    pub(super) fn next_part(
        &mut self,
        now: Duration,
        table: &ConnectionTable,
        selected: impl Fn(SharedAttributes) -> bool,
    ) -> Option<(Vec<Vec<u8>>, ControlMessage)> {
        let never_answers = self.unanswered == Some(TRIES);
        if never_answers {
            self.begin = self.end;
        }
        self.unanswered = self.unanswered.map(|tries| (tries + 1).min(TRIES));
        self.end = self.begin;
        self.tag = self.tag.wrapping_add(1).max(FIRST_TAG);
        self.due = now + if never_answers { PACE } else { RESEND_TIMEOUT };
        let write = || table.next_message(super::seconds(now), &mut self.end, &selected, self.tag);
        let part: Vec<Vec<u8>> = std::iter::from_fn(write).take(PART_DATAGRAMS).collect();
        let sent =
            ControlMessage::Sent { request: self.request, tag: self.tag, datagrams: part.len() };
        (!part.is_empty()).then_some((part, sent))
    }

    /// Handles the receiver's answer to the part with this tag. If the part arrived `whole`, the
    /// next part is due at once. Otherwise the same part is due again at once. An answer to an
    /// earlier try only shows that the receiver sends acknowledgements.
    pub(super) fn handle_ack(&mut self, tag: u16, whole: bool) {
        self.unanswered = None;
        if tag == self.tag {
            if whole {
                self.begin = self.end;
            }
            self.due = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Transfers a table while every `lost`-th datagram is lost. Returns the number of distinct
    /// datagrams that arrive, and the time taken.
    fn simulate_transfer(acknowledges: bool, lost: usize) -> (usize, Duration) {
        let mut table = ConnectionTable::new(1, usize::MAX);
        for client in 0..32_000_u32 {
            // The header of a sync message, and the beginning of its one UDP entry.
            let head = [0, 1, 0, 44, 1, 1, 0, 0, 0, 17, 0, 36];
            table.read(0, &[&head[..], &[1; 20], &client.to_be_bytes(), &[2; 8]].concat());
        }
        let mut transfer = TableTransfer::new(9);
        let mut now = Duration::ZERO;
        let mut arrived = std::collections::BTreeSet::new();
        let mut count = 0;
        while let Some((part, _)) = transfer.next_part(now, &table, |_| true) {
            let mut whole = true;
            for datagram in part {
                count += 1;
                whole &= count % lost != 0;
                arrived.extend((count % lost != 0).then(|| datagram[32..36].to_vec()));
            }
            if acknowledges {
                transfer.handle_ack(transfer.tag, whole);
            }
            now = now.max(transfer.due);
        }
        (arrived.len(), now)
    }

    #[test]
    fn lost_datagrams_are_sent_again_without_a_wait() {
        assert_eq!(simulate_transfer(true, 100), (1000, Duration::ZERO));
    }

    #[test]
    fn node_that_never_acknowledges_gets_the_table_at_a_pace() {
        assert_eq!(simulate_transfer(false, usize::MAX), (1000, 3 * RESEND_TIMEOUT + 15 * PACE));
    }
}
