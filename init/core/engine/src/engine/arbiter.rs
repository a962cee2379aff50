//! The witness, as the engine uses it: when to ask, for which nodes, and which answers are logged.
//!
//! Owns the node's side of the witness protocol ([`crate::witness`]). One question goes out per
//! keepalive. It asks for a grant only while members do not renew the lease. The lease stage
//! decides what a grant is worth, by the send time of the question, as for any arbiter.

use core::mem::discriminant;

use super::Engine;
use super::outbox::QueuedEffect;
use crate::config::Config;
use crate::limits;
use crate::membership::QuorumAuthority;
use crate::surface::{Event, MemberState, RejectReason};
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now};
use crate::unhashed::Unhashed;
use crate::witness::{Answer, Client, GrantHolder, WitnessReachability, WitnessVerdict};

/// The witness of this cluster, and what was logged about it.
#[derive(Clone, Debug, Hash)]
pub(super) struct Witness {
    client: Client,
    asked_at: Now,
    logged: Unhashed<WitnessLogState>,
}

/// What was logged about the witness.
#[derive(Clone, Debug, Default)]
struct WitnessLogState {
    answers: Option<bool>,
    /// The newest logged answer.
    reported: Option<(WitnessVerdict, Option<GrantHolder>, Now)>,
    rejected: Option<Now>,
    /// While round trips are too long: when that began, and the latest round-trip time.
    slow: Option<(Now, Now)>,
}

impl Witness {
    /// The witness of this file, if it has one. A grant lasts for the largest W of the file.
    pub(super) fn new(config: &Config, boot: BootId, wait: Now) -> Option<Witness> {
        let key = config.witness_key.as_ref()?;
        Some(Witness {
            client: Client::new(config.cluster_id, key, config.me, boot, wait),
            asked_at: Now::ZERO,
            logged: Unhashed::default(),
        })
    }

    /// Sets how long a grant lasts from now on.
    pub(super) fn set_wait(&mut self, wait: Now) {
        self.client.set_wait(wait);
    }
}

impl Engine {
    /// Takes bytes that came from the witness's address.
    ///
    /// # Errors
    /// The reason why they changed nothing. Counted in [`Engine::counters`].
    pub fn handle_witness(&mut self, now: Now, bytes: &[u8]) -> Result<(), RejectReason> {
        self.begin_input(now);
        let result = self.accept_witness_answer(now, bytes);
        if let Err(reject) = result {
            self.rejects.counters.count(reject);
            self.log_witness_reject(now, reject);
        } else if let Some(reading) = self.witness().and_then(Client::reading) {
            self.compare_clocks(None, reading);
            self.receive_witness_records();
            self.record_round_trip(now, now - reading.asked);
        }
        self.finish_input(now);
        result
    }

    /// The node's side of the witness protocol. `None` without a witness.
    pub fn witness(&self) -> Option<&Client> {
        self.witness.as_ref().map(|witness| &witness.client)
    }

    /// Records whether the round trip to the witness is too long to sustain a lease. Each vote must
    /// arrive well before the vote of the previous keepalive expires.
    fn record_round_trip(&mut self, now: Now, round_trip: Now) {
        let longest = self.config.timing.lease.saturating_sub(self.config.timing.keepalive) * 3 / 4;
        if let Some(witness) = &mut self.witness {
            let since = witness.logged.slow.map_or(now, |(since, _)| since);
            witness.logged.slow = (round_trip > longest).then_some((since, round_trip));
        }
    }

    /// The round trip to the witness, if it has been too long to sustain a lease for a while.
    pub fn slow_witness(&self, now: Now) -> Option<Now> {
        let (since, round_trip) = self.witness.as_ref()?.logged.slow?;
        (now >= since + limits::WITNESS_SLOW).then_some(round_trip)
    }

    /// Queues the question of this keepalive, and logs when the witness falls silent or answers
    /// again.
    pub(super) fn ask_witness(&mut self, now: Now) {
        let Some(witness) = &mut self.witness else {
            return;
        };
        self.outbox.push(QueuedEffect::Ask);
        witness.asked_at = now;
        let client = &witness.client;
        let (answers, silent) = match client.reach(now) {
            WitnessReachability::Since(_) => (true, None),
            WitnessReachability::LostSince(at) => (false, Some(now - at)),
            WitnessReachability::Never if now - self.began <= client.timeout() => return,
            WitnessReachability::Never => (false, None),
        };
        if witness.logged.answers.replace(answers) != Some(answers) {
            self.outbox.log(Event::Witness { yes: answers, silent });
        }
    }

    /// When to ask again between two keepalives, because frozen writes wait for the answer.
    pub(super) fn extra_question_at(&self) -> Option<Now> {
        let witness = self.witness.as_ref().filter(|_| self.is_witness_awaited())?;
        Some(witness.asked_at + self.config.timing.keepalive / limits::EXTRA_HEARTBEATS)
    }

    /// Encodes the question that goes out now.
    pub(super) fn encode_question(&mut self) -> crate::witness::WitnessFrame {
        let now = self.schedule.now;
        let side = self.side_for_witness(self.schedule.now);
        let requests = self.witness_requests();
        match &mut self.witness {
            Some(witness) => witness.client.ask_with(now, side, requests),
            None => unreachable!("only a node with a witness queues questions"),
        }
    }

    /// The nodes for which the witness is asked now: this node and the members that renew its
    /// lease, if they have exactly half of the votes. A holder asks as soon as the others' grants
    /// stop, a taker when enough of the others are dead. A side that cannot serve
    /// leaves the witness to the others.
    fn side_for_witness(&self, now: Now) -> NodeSet {
        let granters = |until: fn(&Engine, NodeId) -> Option<Now>| {
            let grants = |node: &NodeId| {
                self.config.votes[node.index()] > 0 && until(self, *node) > Some(now)
            };
            self.other_members().iter().filter(grants).collect::<NodeSet>().with(self.config.me)
        };
        // Nodes that were written off may boot elsewhere and ask as well.
        let cluster = self.electorate_without(NodeSet::EMPTY);
        let mut side = granters(Engine::renews_until);
        if cluster.authority(side) == QuorumAuthority::NoQuorum {
            // A member that answers late, as over a serial link, is better than no lease.
            side = granters(Engine::grant_overdue_at);
        }
        let alive = self.mesh().with(self.config.me);
        // A half that has no common view yet needs the vote to form one.
        let half: NodeSet = self
            .views
            .arbiter_half()
            .iter()
            .filter(|node| self.config.votes[node.index()] > 0)
            .collect();
        let half = half.with(self.config.me);
        let is_forming = half.len() > 1
            && !(self.holds_any() && cluster.authority(side) == QuorumAuthority::NeedsArbiter);
        let side = if is_forming { half } else { side };
        let wants_vote = self.witness_answered_recently(now)
            && match self.views.role() {
                MemberState::Member | MemberState::Observer if is_forming => true,
                MemberState::Member | MemberState::Leaving if self.holds_any() => true,
                // The nodes that this one hears may not all hear each other.
                MemberState::Member if side.len() > 1 && side == self.members() => true,
                MemberState::Member => cluster.authority(alive) != QuorumAuthority::HasQuorum,
                MemberState::Observer => {
                    self.views.has_waited()
                        && cluster.authority(alive) != QuorumAuthority::HasQuorum
                }
                MemberState::Leaving | MemberState::Left | MemberState::Refused => false,
            };
        if wants_vote
            && !self.abstains()
            && cluster.authority(side) == QuorumAuthority::NeedsArbiter
        {
            side
        } else {
            NodeSet::EMPTY
        }
    }

    /// Whether this node's half has the witness's vote, but this node cannot receive it, and a
    /// group needs it.
    pub(super) fn misses_witness_vote(&self, id: GroupId) -> bool {
        let now = self.schedule.now;
        let is_leased = |node: NodeId| self.peer_report(node).is_some_and(|report| report.leased);
        // If the witness is down, the others' leases have ended by then, and their reports say so.
        let timeout = self.config.timing.lease + self.config.timing.deadtime;
        let is_silent = |client: &Client| client.newest().is_none_or(|(_, at)| now > at + timeout);
        self.witness().is_some_and(is_silent)
            && !self.is_clone(id)
            && !self.holds_lease(now)
            && self.electorate().authority(self.members()) == QuorumAuthority::NeedsArbiter
            && self.other_members().iter().any(is_leased)
    }

    /// Whether the witness answered within a lease. A node that cannot receive a vote must not take
    /// it away from the others.
    fn witness_answered_recently(&self, now: Now) -> bool {
        let newest = self.witness().and_then(Client::newest);
        newest.is_some_and(|(_, at)| now <= at + self.config.timing.lease)
    }

    /// Checks and logs an answer of the witness, and records its grant for the lease stage.
    fn accept_witness_answer(&mut self, now: Now, bytes: &[u8]) -> Result<(), RejectReason> {
        // Without a witness, nothing is accepted.
        let witness = self.witness.as_mut().ok_or(RejectReason::OtherCluster)?;
        let heard = witness.client.hear(now, bytes)?;
        if heard.restarted {
            self.outbox.log(Event::WitnessRestarted);
        }
        self.log_witness_answer(now);
        if let Some(sent) = heard.granted {
            self.lease.witness_grant = Some((sent, heard.side));
        }
        Ok(())
    }

    /// Logs the witness's newest answer if it grants, refuses or delays a vote. An unchanged answer
    /// is logged again only after `REJECT_LOG`.
    fn log_witness_answer(&mut self, now: Now) {
        let Some(witness) = &mut self.witness else {
            return;
        };
        let Some((answer, _)) = witness.client.newest() else {
            return;
        };
        let Answer { word, holder, .. } = answer;
        let was_requested = !answer.side.is_empty();
        let is_worth_logging = match word {
            WitnessVerdict::Idle | WitnessVerdict::Unproven => false,
            WitnessVerdict::HoldingOff(_) => was_requested,
            WitnessVerdict::Granted | WitnessVerdict::Taken | WitnessVerdict::WaitTooLong => true,
        };
        if !is_worth_logging {
            return;
        }
        let node = |holder: Option<GrantHolder>| holder.map(|holder| holder.node);
        let before = witness.logged.reported.replace((word, holder, now));
        let is_new = before.is_none_or(|(old, by, at)| {
            discriminant(&old) != discriminant(&word)
                || node(by) != node(holder)
                || now - at > limits::REJECT_LOG
        });
        if is_new {
            self.outbox.log(Event::WitnessAnswered { word, holder });
        }
    }

    /// Logs that answers are rejected, at most once per [`limits::REJECT_LOG`]. Duplicated and late
    /// answers are normal on networks and are not logged.
    fn log_witness_reject(&mut self, now: Now, reject: RejectReason) {
        let harmless = matches!(reject, RejectReason::Replayed | RejectReason::Stale);
        let Some(witness) = self.witness.as_mut().filter(|_| !harmless) else {
            return;
        };
        if witness.logged.rejected.is_none_or(|at| now - at >= limits::REJECT_LOG) {
            witness.logged.rejected = Some(now);
            let total = self.rejects.counters.of(reject);
            self.outbox.log(Event::WitnessRejected { reject, total });
        }
    }
}
