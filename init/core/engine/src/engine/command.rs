//! Handles operators' commands.
//!
//! Owns the checks before a command is accepted. An accepted command becomes a register that
//! spreads with the heartbeats. Placement decides what follows from it.

use super::Engine;
use crate::operator::{Key, ONCE};
use crate::surface::{Ack, Command, Event, Gone, MemberState, Refusal};
use crate::types::{GroupId, NodeId, NodeSet, Now};

impl Engine {
    /// Takes an operator's command.
    ///
    /// # Errors
    /// The reason for the refusal. Nothing has changed then.
    pub fn handle_command(&mut self, now: Now, command: Command) -> Result<Ack, Refusal> {
        self.enter(now);
        let taken = self.take(now, command);
        if taken.is_ok() {
            self.outbox.log(Event::Commanded { command });
            self.changed();
        }
        self.decide(now);
        let agreed = self.fellows().both(self.mesh()).with(self.config.me);
        let ack = Ack {
            nodes: u8::try_from(agreed.len()).unwrap_or(u8::MAX),
            disks: match command {
                // These end with this incarnation, so no disk keeps them.
                Command::TakeoverAnyway | Command::Shrink | Command::Leave => NodeSet::EMPTY,
                _ => agreed.iter().filter(|node| self.will_keep(*node)).collect(),
            },
        };
        taken.map(|()| ack)
    }

    /// Writes an operator's command into its register, newer than any known one.
    pub(super) fn order(&mut self, key: Key, value: u32) {
        self.registers.write(key, value, self.views.epoch(), self.config.me);
    }

    fn take(&mut self, now: Now, command: Command) -> Result<(), Refusal> {
        let me = self.config.me;
        match command {
            Command::Standby(node, on) => {
                self.known_node(node)?;
                if on && self.is_frozen() {
                    return Err(Refusal::Frozen);
                }
                self.order(Key::Standby(node), u32::from(on));
                if !on && self.registers.quarantined(node) {
                    self.order(Key::Quarantine(node), 0);
                }
            }
            Command::Maintenance(on) => {
                self.order(Key::Maintenance, u32::from(on));
            }
            Command::Manage(group, on) => {
                self.known_group(group)?;
                let key = Key::Unmanaged(self.registers.tag(group));
                self.order(key, u32::from(!on));
            }
            Command::Move(group, node, once) => {
                self.known_node(node)?;
                self.known_group(group)?;
                self.may_move(group, node)?;
                // Newer than every tenure, so that the command outdates the present one.
                self.views.next_epoch();
                let key = Key::Prefer(self.registers.tag(group));
                self.order(key, u32::from(node.0) | if once { ONCE } else { 0 });
            }
            Command::Cleanup(group) => {
                self.known_group(group)?;
                self.order(Key::Cleanup(self.registers.tag(group)), 0);
            }
            Command::TakeoverAnyway => {
                let all = self.counted();
                let heard = self.mesh().iter().filter_map(|node| {
                    let incarnation = self.alive(node)?;
                    Some(incarnation.reported.mesh.with(node))
                });
                let heard = heard.fold(NodeSet::only(me), NodeSet::union);
                let silent = all.minus(heard);
                if silent.is_empty() {
                    return Err(Refusal::PeerAlive);
                }
                if !matches!(self.role(), MemberState::Observer | MemberState::Member) {
                    return Err(Refusal::NotNow);
                }
                self.views.declare_dead(silent);
                for node in silent.iter() {
                    self.grants.prove_gone(now, node, Gone::DeclaredDead);
                    if self.fences() {
                        // Otherwise the right ends by itself.
                        self.end_lending(node);
                    }
                }
            }
            Command::Mark(tag, on) => self.mark(tag, on)?,
            Command::Shrink => self.shrink(now)?,
            Command::Adopt(hash) => self.want_file(hash)?,
            Command::Leave => self.views.begin_leaving(now),
        }
        Ok(())
    }

    /// The tags of the marks that operators have set.
    pub fn marks(&self) -> impl Iterator<Item = u32> + '_ {
        self.registers.marks().map(|(_, tag)| tag)
    }

    fn mark(&mut self, tag: u32, on: bool) -> Result<(), Refusal> {
        let place = |engine: &Engine| engine.registers.marks().find(|(_, set)| *set == tag);
        if on && place(self).is_none() {
            self.order(self.registers.place_for(tag).ok_or(Refusal::Full)?, tag);
        }
        // After a network partition, a mark can be in two places.
        for _ in 0..crate::limits::MARKS {
            let Some((key, _)) = place(self).filter(|_| !on) else { break };
            self.order(key, 0);
        }
        Ok(())
    }

    fn known_node(&self, node: NodeId) -> Result<(), Refusal> {
        if node.index() < self.config.nodes.len() { Ok(()) } else { Err(Refusal::Unknown) }
    }

    fn known_group(&self, group: GroupId) -> Result<(), Refusal> {
        if group.index() < self.config.groups.len() { Ok(()) } else { Err(Refusal::Unknown) }
    }

    /// Whether a group could be moved to a node now.
    fn may_move(&self, group: GroupId, node: NodeId) -> Result<(), Refusal> {
        if !self.config.groups[group.index()].may_run(node) {
            return Err(Refusal::Unknown);
        }
        if self.is_frozen() {
            return Err(Refusal::Frozen);
        }
        if self.is_pinned(group) {
            return Err(Refusal::Untouched);
        }
        if self.stuck_on(group).is_some() {
            return Err(Refusal::Blocked);
        }
        let here = node == self.config.me;
        let word = self.reported(node).and_then(|reported| reported.groups[group.index()]);
        if !self.is_member(node) || !(here || word.is_some()) {
            return Err(Refusal::NotMember);
        }
        let banned = self.is_banned_on(node, group);
        let unfit = self.config.promoted(group).is_some() && self.fitness(node, group).is_none();
        let old = !self.old_replicas(group, NodeSet::only(node)).is_empty();
        if banned || unfit || old || self.registers.standby(node) {
            Err(Refusal::NotEligible)
        } else {
            Ok(())
        }
    }
}
