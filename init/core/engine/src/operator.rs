//! Operators' commands: one register for each setting, and the newest stamp wins.
//!
//! Owns the table and its merge. Registers travel in every heartbeat (as many as fit, in turn), so
//! that every node learns them, also after a split. Other modules check whether a command makes
//! sense.

use heapless::Vec;
use serde::{Deserialize, Serialize};

use crate::codec::REGISTER;
use crate::config::Config;
use crate::limits;
use crate::types::{GroupId, NodeId};

/// Orders registers by age: first by the epoch in which they were written, then by the number of
/// commands that the node had seen, then by node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RegisterVersion {
    /// The newest epoch known to the node that wrote it. A move increments the epoch first, so a
    /// tenure older than the stamp has not fulfilled the command yet.
    pub epoch: u64,
    /// Grows with every command seen.
    pub counter: u32,
    /// The node that wrote it.
    pub node: NodeId,
}

/// The subject of a register. Groups are named by [`tag`], not by position, because nodes may run
/// different files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RegisterKey {
    /// Standby of a node: value 1 or 0.
    Standby(NodeId),
    /// Preferred node of a group: the value is the node, with [`ONCE`] if the preference ends with
    /// the move.
    Prefer(u32),
    /// Cleanup of a group's fail counts: only the stamp matters, not the value.
    Cleanup(u32),
    /// Maintenance of the whole cluster: value 1 or 0.
    Maintenance,
    /// An unmanaged group: value 1 or 0.
    Unmanaged(u32),
    /// Quarantine of a node that failed too often: value 1 or 0. It runs nothing until an operator
    /// puts it online. The coordinator sets this register; it spreads like a command.
    Quarantine(NodeId),
    /// The cluster file to run: the value is its [`mark`], or 0 if the command was withdrawn. The
    /// mark is not part of the key, so that there is one command at a time.
    File,
    /// One of [`limits::MARKS`] places for a mark: the value is its tag, or 0. The engine only
    /// spreads and stores marks. No release before marks accepts a file in which they are used.
    Mark(u8),
}

/// Flag in the value of [`RegisterKey::Prefer`]: move the group there once, and do not prefer the
/// node afterwards.
pub const ONCE: u32 = 0x80;

/// One command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CommandRegister {
    /// Its subject.
    pub key: RegisterKey,
    /// Its value: mostly small, and then one byte on the wire.
    pub value: u32,
    /// Its age.
    pub stamp: RegisterVersion,
}

/// Names a group across different cluster files: FNV-1a of its name. `kodo-config`
/// refuses a file in which two groups share a tag.
pub fn tag(name: &str) -> u32 {
    fnv(name.bytes())
}

/// FNV-1a (Fowler, Noll, Vo).
fn fnv(bytes: impl Iterator<Item = u8>) -> u32 {
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Names a cluster file in heartbeats, by half of its hash; never 0.
pub fn mark(hash: u64) -> u32 {
    let [a, b, c, d, e, f, g, h] = hash.to_le_bytes();
    let fold = u32::from_le_bytes([a, b, c, d]) ^ u32::from_le_bytes([e, f, g, h]);
    fold.max(1)
}

/// An operator's preferred node of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preference {
    /// The node.
    pub node: NodeId,
    /// The node stays preferred after the group has moved there.
    pub lasting: bool,
    /// The epoch of the command. An older tenure has not fulfilled it.
    pub epoch: u64,
}

/// A register and its origin.
#[derive(Clone, Copy, Debug, Hash)]
struct RegisterEntry {
    register: CommandRegister,
    /// It came from another view (a healed split).
    foreign: bool,
    /// An operator wrote it on this node, in this incarnation.
    here: bool,
}

/// All registers of the cluster.
#[derive(Clone, Debug, Hash)]
pub struct CommandRegisters {
    table: Vec<RegisterEntry, { limits::REGISTERS }>,
    /// The tag of each group.
    groups: [u32; limits::GROUPS],
    /// The number of nodes in the file.
    nodes: usize,
    /// The number of groups in the file.
    count: usize,
    /// The highest [`RegisterVersion::counter`] seen.
    newest: u32,
}

impl CommandRegisters {
    /// Creates an empty table.
    pub fn new(config: &Config) -> CommandRegisters {
        let mut groups = [0; limits::GROUPS];
        for (slot, group) in groups.iter_mut().zip(&config.groups) {
            *slot = tag(&group.name);
        }
        CommandRegisters {
            table: Vec::new(),
            groups,
            nodes: config.nodes.len(),
            count: config.groups.len(),
            newest: 0,
        }
    }

    /// Writes a new command of this node.
    pub fn write(&mut self, key: RegisterKey, value: u32, epoch: u64, node: NodeId) {
        let stamp = RegisterVersion { epoch, counter: self.newest.saturating_add(1), node };
        let register = CommandRegister { key, value, stamp };
        self.put(RegisterEntry { register, foreign: false, here: true });
    }

    /// Merges a command of another node. True if it is new. Commands about nodes or groups that
    /// this file lacks are ignored.
    pub fn merge(&mut self, register: CommandRegister, foreign: bool) -> bool {
        self.put(RegisterEntry { register, foreign, here: false })
    }

    /// Stores an entry unless a newer one is known. Returns whether it was stored.
    fn put(&mut self, entry: RegisterEntry) -> bool {
        let register = entry.register;
        if !self.fits_file(&register) {
            return false;
        }
        self.newest = self.newest.max(register.stamp.counter);
        if let Some(old) = self.table.iter_mut().find(|old| old.register.key == register.key) {
            let newer = register.stamp > old.register.stamp;
            if newer {
                *old = entry;
            }
            return newer;
        }
        self.table.push(entry).is_ok()
    }

    /// Whether a node is on standby.
    pub fn standby(&self, node: NodeId) -> bool {
        self.is_set(RegisterKey::Standby(node))
    }

    /// Whether a node's standby was learned from another view.
    pub fn standby_is_foreign(&self, node: NodeId) -> bool {
        self.find(RegisterKey::Standby(node))
            .is_some_and(|entry| entry.register.value == 1 && entry.foreign)
    }

    /// The preferred node of a group.
    pub fn prefer(&self, group: GroupId) -> Option<Preference> {
        let register = self.find(RegisterKey::Prefer(self.tag(group)))?.register;
        Some(Preference {
            node: preferred_node(register.value),
            lasting: register.value & ONCE == 0,
            epoch: register.stamp.epoch,
        })
    }

    /// Whether the cluster is in maintenance.
    pub fn maintenance(&self) -> bool {
        self.is_set(RegisterKey::Maintenance)
    }

    /// Whether a group is unmanaged.
    pub fn unmanaged(&self, group: GroupId) -> bool {
        self.is_set(RegisterKey::Unmanaged(self.tag(group)))
    }

    /// Whether a node is in quarantine.
    pub fn quarantined(&self, node: NodeId) -> bool {
        self.is_set(RegisterKey::Quarantine(node))
    }

    /// Whether an operator ended a node's newest quarantine.
    pub fn released(&self, node: NodeId) -> bool {
        let held = self.find(RegisterKey::Quarantine(node));
        held.is_some_and(|held| held.register.value == 0)
    }

    /// The [`mark`] of the requested cluster file, and the stamp of that command. The mark is 0 if
    /// the command was withdrawn.
    pub fn file(&self) -> Option<(u32, RegisterVersion)> {
        let register = self.find(RegisterKey::File)?.register;
        Some((register.value, register.stamp))
    }

    /// The marks that are set, each with its key.
    pub(crate) fn marks(&self) -> impl Iterator<Item = (RegisterKey, u32)> + '_ {
        let all = self.table.iter().map(|entry| (entry.register.key, entry.register.value));
        all.filter(|(key, tag)| matches!(key, RegisterKey::Mark(_)) && *tag != 0)
    }

    /// A free place for a mark. The search begins at a place that depends on the mark, so two marks
    /// that are set on two nodes at the same moment rarely replace each other.
    pub(crate) fn free_key_for_mark(&self, tag: u32) -> Option<RegisterKey> {
        let places = (0..limits::MARKS).map(|step| (tag as usize + step) % limits::MARKS);
        let mut keys = places.filter_map(|place| u8::try_from(place).ok()).map(RegisterKey::Mark);
        keys.find(|key| self.find(*key).is_none_or(|entry| entry.register.value == 0))
    }

    /// Keeps the commands under another file. Commands about groups that it lacks are dropped.
    pub fn adopt(&mut self, config: &Config) {
        let CommandRegisters { groups, nodes, count, .. } = CommandRegisters::new(config);
        self.groups = groups;
        self.nodes = nodes;
        self.count = count;
        let mut n = 0;
        while let Some(entry) = self.table.get(n) {
            if self.fits_file(&entry.register) {
                n += 1;
            } else {
                self.table.remove(n);
            }
        }
    }

    /// The newest cleanup of a group.
    pub fn cleanup(&self, group: GroupId) -> Option<RegisterVersion> {
        Some(self.find(RegisterKey::Cleanup(self.tag(group)))?.register.stamp)
    }

    /// A group's tag.
    pub fn tag(&self, group: GroupId) -> u32 {
        self.groups[group.index()]
    }

    /// The group with a tag, in this node's file.
    pub fn group(&self, tag: u32) -> Option<GroupId> {
        self.groups[..self.count].iter().position(|known| *known == tag).map(GroupId::from_index)
    }

    /// Whether `register` conflicts with a value that an operator has set on this node.
    pub(crate) fn contradicts_own(&self, register: &CommandRegister) -> bool {
        let is_operators = register.key != RegisterKey::File;
        is_operators
            && self
                .find(register.key)
                .is_some_and(|own| own.here && own.register.value != register.value)
    }

    /// Commands written here in this incarnation that no newer one replaced.
    pub(crate) fn written_here(&self) -> Vec<CommandRegister, { limits::REGISTERS }> {
        let here = self.table.iter().filter(|entry| entry.here);
        here.map(|entry| entry.register).collect()
    }

    pub(crate) fn newest(&self, key: RegisterKey) -> Option<CommandRegister> {
        Some(self.find(key)?.register)
    }

    /// A digest that does not depend on the order of the registers: the sum of their FNV-1a hashes.
    /// Nodes with the same digest know the same commands.
    pub fn digest(&self) -> u32 {
        let hash = |entry: &RegisterEntry| {
            let mut bytes = [0; REGISTER];
            let used = postcard::to_slice(&entry.register, &mut bytes).map_or(0, |used| used.len());
            fnv(bytes[..used].iter().copied())
        };
        self.table.iter().fold(0, |sum, entry| sum.wrapping_add(hash(entry)))
    }

    /// All registers, starting with another one each `turn`.
    pub fn in_turn(&self, turn: u64) -> impl Iterator<Item = CommandRegister> + '_ {
        let len = self.table.len();
        let first = if len == 0 { 0 } else { usize::try_from(turn % len as u64).unwrap_or(0) };
        (0..len).map(move |n| self.table[(first + n) % len].register)
    }

    fn is_set(&self, key: RegisterKey) -> bool {
        self.find(key).is_some_and(|entry| entry.register.value == 1)
    }

    fn find(&self, key: RegisterKey) -> Option<&RegisterEntry> {
        self.table.iter().find(|entry| entry.register.key == key)
    }

    /// Whether a register's key and value are valid for this node's cluster file.
    fn fits_file(&self, register: &CommandRegister) -> bool {
        match register.key {
            RegisterKey::Standby(node) | RegisterKey::Quarantine(node) => {
                node.index() < self.nodes && register.value <= 1
            }
            RegisterKey::Prefer(tag) => {
                self.group(tag).is_some() && preferred_node(register.value).index() < self.nodes
            }
            RegisterKey::Cleanup(tag) => self.group(tag).is_some(),
            RegisterKey::Maintenance => register.value <= 1,
            RegisterKey::File => true,
            RegisterKey::Mark(place) => usize::from(place) < limits::MARKS,
            RegisterKey::Unmanaged(tag) => self.group(tag).is_some() && register.value <= 1,
        }
    }
}

/// The node of a [`RegisterKey::Prefer`]. An id that no file has if the value is out of range.
fn preferred_node(value: u32) -> NodeId {
    NodeId(u8::try_from(value & !ONCE).unwrap_or(u8::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use proptest::prelude::*;

    fn register(node: u8, value: u32, epoch: u64, counter: u32, author: u8) -> CommandRegister {
        CommandRegister {
            key: RegisterKey::Standby(NodeId(node)),
            value,
            stamp: RegisterVersion { epoch, counter, node: NodeId(author) },
        }
    }

    #[test]
    fn newest_setting_wins_in_any_merge_order() {
        let old = register(0, 1, 3, 9, 1);
        let new = register(0, 0, 4, 1, 0);
        for order in [[old, new], [new, old]] {
            let mut registers = CommandRegisters::new(&testing::config(0));
            order.iter().for_each(|entry| {
                registers.merge(*entry, false);
            });
            assert!(!registers.standby(NodeId(0)));
        }
    }

    #[test]
    fn local_command_is_newer_than_all_merged_ones() {
        let mut registers = CommandRegisters::new(&testing::config(0));
        registers.merge(register(1, 1, 5, 100, 1), true);
        assert!(registers.standby_is_foreign(NodeId(1)));
        registers.write(RegisterKey::Standby(NodeId(1)), 0, 5, NodeId(0));
        assert!(!registers.standby(NodeId(1)));
    }

    #[test]
    fn settings_for_unknown_nodes_and_groups_are_ignored() {
        let mut registers = CommandRegisters::new(&testing::config(0));
        assert!(!registers.merge(register(7, 1, 1, 1, 0), false));
        let stamp = RegisterVersion { epoch: 1, counter: 1, node: NodeId(0) };
        assert!(
            !registers
                .merge(CommandRegister { key: RegisterKey::Prefer(12345), value: 0, stamp }, false)
        );
        assert!(!registers.merge(
            CommandRegister { key: RegisterKey::Prefer(tag("www")), value: 2, stamp },
            false
        ));
        assert!(registers.merge(
            CommandRegister { key: RegisterKey::Prefer(tag("www")), value: 1, stamp },
            false
        ));
        assert_eq!(
            registers.prefer(GroupId(0)),
            Some(Preference { node: NodeId(1), lasting: true, epoch: 1 })
        );
    }

    proptest! {
        #[test]
        fn merge_converges_in_either_order(settings in prop::collection::vec((0u8..2, 0u32..2, 0u64..4, 0u32..4, 0u8..2), 0..12)) {
            let mut there = CommandRegisters::new(&testing::config(0));
            let mut back = there.clone();
            let all: std::vec::Vec<_> = settings.into_iter().map(|(node, value, epoch, counter, author)| register(node, value, epoch, counter, author)).collect();
            // One author never gives the same stamp to two commands.
            let mut seen = std::collections::HashSet::new();
            let all: std::vec::Vec<_> = all.into_iter().filter(|entry| seen.insert((entry.stamp.epoch, entry.stamp.counter, entry.stamp.node))).collect();
            all.iter().for_each(|entry| { there.merge(*entry, false); });
            all.iter().rev().for_each(|entry| { back.merge(*entry, false); });
            for node in [NodeId(0), NodeId(1)] {
                prop_assert_eq!(there.standby(node), back.standby(node));
            }
        }
    }
}
