//! Handles operators' commands.
//!
//! Owns the checks before a command is accepted. An accepted command becomes a register that
//! spreads with the heartbeats. Placement decides what follows from it.

use super::Engine;
use crate::operator::{ONCE, RegisterKey};
use crate::surface::{Ack, Command, Event, MemberState, Refusal, ReleaseProof};
use crate::types::{GroupId, NodeId, NodeSet, Now};

impl Engine {
    /// Takes an operator's command.
    ///
    /// # Errors
    /// The reason for the refusal. Nothing has changed then.
    pub fn handle_command(&mut self, now: Now, command: Command) -> Result<Ack, Refusal> {
        self.begin_input(now);
        let result = self.apply_command(now, command);
        if result.is_ok() {
            self.outbox.log(Event::Commanded { command });
            self.note_change();
        }
        self.finish_input(now);
        let receivers = self.other_members().both(self.mesh()).with(self.config.me);
        let ack = Ack {
            nodes: u8::try_from(receivers.len()).unwrap_or(u8::MAX),
            disks: match command {
                // These end with this incarnation, so no disk keeps them.
                Command::TakeoverAnyway | Command::Shrink | Command::Leave => NodeSet::EMPTY,
                _ => receivers.iter().filter(|node| self.has_working_disk(*node)).collect(),
            },
        };
        result.map(|()| ack)
    }

    /// Writes an operator's command into its register, newer than any known one.
    pub(super) fn write_setting(&mut self, key: RegisterKey, value: u32) {
        self.registers.write(key, value, self.views.epoch(), self.config.me);
    }

    /// Checks a command, and carries it out or stores it as a setting.
    fn apply_command(&mut self, now: Now, command: Command) -> Result<(), Refusal> {
        let me = self.config.me;
        match command {
            Command::Standby(node, on) => {
                self.check_node_exists(node)?;
                if on && self.has_mixed_files() {
                    return Err(Refusal::Frozen);
                }
                self.write_setting(RegisterKey::Standby(node), u32::from(on));
                if !on && self.registers.quarantined(node) {
                    self.write_setting(RegisterKey::Quarantine(node), 0);
                }
            }
            Command::Maintenance(on) => {
                self.write_setting(RegisterKey::Maintenance, u32::from(on));
            }
            Command::Manage(group, on) => {
                self.check_group_exists(group)?;
                let key = RegisterKey::Unmanaged(self.registers.tag(group));
                self.write_setting(key, u32::from(!on));
            }
            Command::Move(group, node, once) => {
                self.check_node_exists(node)?;
                self.check_group_exists(group)?;
                self.check_move(group, node)?;
                // Newer than every tenure, so that the command outdates the present one.
                self.views.next_epoch();
                let key = RegisterKey::Prefer(self.registers.tag(group));
                self.write_setting(key, u32::from(node.0) | if once { ONCE } else { 0 });
            }
            Command::Cleanup(group) => {
                self.check_group_exists(group)?;
                self.write_setting(RegisterKey::Cleanup(self.registers.tag(group)), 0);
            }
            Command::TakeoverAnyway => {
                let all = self.counted_nodes();
                let heard = self.mesh().iter().filter_map(|node| {
                    let incarnation = self.live_incarnation(node)?;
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
                    self.grants.prove_gone(now, node, ReleaseProof::DeclaredDead);
                    if self.uses_fencing() {
                        // Otherwise the right ends by itself.
                        self.end_lending(node);
                    }
                }
            }
            Command::Mark(tag, on) => self.set_mark(tag, on)?,
            Command::Shrink => self.shrink(now)?,
            Command::Adopt(hash) => self.request_file(hash)?,
            Command::Leave => self.views.begin_leaving(now),
        }
        Ok(())
    }

    /// The tags of the marks that operators have set.
    pub fn marks(&self) -> impl Iterator<Item = u32> + '_ {
        self.registers.marks().map(|(_, tag)| tag)
    }

    /// Sets or clears the mark with this tag.
    fn set_mark(&mut self, tag: u32, on: bool) -> Result<(), Refusal> {
        let find_mark = |engine: &Engine| engine.registers.marks().find(|(_, set)| *set == tag);
        if on && find_mark(self).is_none() {
            self.write_setting(self.registers.free_key_for_mark(tag).ok_or(Refusal::Full)?, tag);
        }
        // After a network partition, a mark can be in two places.
        for _ in 0..crate::limits::MARKS {
            let Some((key, _)) = find_mark(self).filter(|_| !on) else { break };
            self.write_setting(key, 0);
        }
        Ok(())
    }

    fn check_node_exists(&self, node: NodeId) -> Result<(), Refusal> {
        if node.index() < self.config.nodes.len() { Ok(()) } else { Err(Refusal::Unknown) }
    }

    fn check_group_exists(&self, group: GroupId) -> Result<(), Refusal> {
        if group.index() < self.config.groups.len() { Ok(()) } else { Err(Refusal::Unknown) }
    }

    /// Checks that a group could be moved to a node now.
    fn check_move(&self, group: GroupId, node: NodeId) -> Result<(), Refusal> {
        if !self.config.groups[group.index()].may_run(node) {
            return Err(Refusal::Unknown);
        }
        if self.has_mixed_files() {
            return Err(Refusal::Frozen);
        }
        if self.is_pinned(group) {
            return Err(Refusal::Untouched);
        }
        if self.stuck_on(group).is_some() {
            return Err(Refusal::Blocked);
        }
        let is_me = node == self.config.me;
        let report = self.peer_report(node).and_then(|reported| reported.groups[group.index()]);
        if !self.is_member(node) || !(is_me || report.is_some()) {
            return Err(Refusal::NotMember);
        }
        let banned = self.is_banned_on(node, group);
        let unfit =
            self.config.promoted(group).is_some() && self.promotion_score(node, group).is_none();
        let is_outdated = !self.outdated_replicas(group, NodeSet::only(node)).is_empty();
        if banned || unfit || is_outdated || self.registers.standby(node) {
            Err(Refusal::NotEligible)
        } else {
            Ok(())
        }
    }
}
