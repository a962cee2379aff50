//! Stage six: operators' commands, persisted on disk.
//!
//! Owns when the table is written, the state of the disk, and the merge of the commands read from
//! it. One write is under way at a time, and the newest table follows it. A disk that hangs,
//! refuses or goes away is logged once, and once more when it works again. No other stage waits for
//! a disk.

use super::Engine;
use super::outbox::QueuedEffect;
use super::replica::StoredVolumes;
use crate::limits;
use crate::operator::{CommandRegister, ONCE, RegisterKey};
use crate::record::statement::VolumeStatement;
use crate::schedule::Timer;
use crate::surface::{DiskFailure, Event};
use crate::table::{Block, DiskStatus, StoredTable, TableError};
use crate::types::{NodeId, Now};

#[derive(Clone, Debug, Hash)]
pub(super) struct StatePartition {
    state: PartitionState,
    /// Digest of the table that is confirmed on disk.
    on_disk: u32,
    /// What that table holds about volumes.
    volumes: StoredVolumes,
    /// The file whose key signed the newest table, once a write was confirmed since the partition
    /// was read.
    signed_by_file: Option<u64>,
    /// When that write was confirmed.
    last_write_at: Now,
    /// Serial number of the newest table that is confirmed on disk. The next write has the next
    /// number, and so has every retry, so that no attempt touches the slot of this table.
    serial: u64,
    writing: Option<PendingWrite>,
    /// When to try again after a refused write.
    retry: Now,
}

/// The write under way.
#[derive(Clone, Copy, Debug, Hash)]
struct PendingWrite {
    serial: u64,
    digest: u32,
    volumes: StoredVolumes,
    /// The file whose key signed it.
    file: u64,
    since: Now,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum PartitionState {
    /// The file gives this node no partition.
    NotConfigured,
    /// The node looked for an optional partition in vain. It may still appear.
    Absent,
    /// Not read yet.
    Unread,
    Working,
    /// Failed and logged, and has not worked since. `read`: the partition was read, so it may be
    /// written.
    Failing {
        read: bool,
    },
}

impl StatePartition {
    pub(super) fn new(wanted: bool) -> StatePartition {
        StatePartition {
            state: if wanted { PartitionState::Unread } else { PartitionState::NotConfigured },
            on_disk: 0,
            volumes: StoredVolumes::default(),
            signed_by_file: None,
            last_write_at: Now::ZERO,
            serial: 0,
            writing: None,
            retry: Now::ZERO,
        }
    }

    /// Whether the partition may still bring commands back.
    pub(super) fn is_unread(&self) -> bool {
        self.state == PartitionState::Unread
    }

    /// Serial number of the next table to write.
    pub(super) fn next_serial(&self) -> u64 {
        self.serial + 1
    }

    /// The state of the disk for this node's heartbeats.
    pub(super) fn disk(&self) -> DiskStatus {
        match self.state {
            PartitionState::NotConfigured | PartitionState::Absent => DiskStatus::None,
            PartitionState::Unread | PartitionState::Failing { .. } => DiskStatus::Failing,
            PartitionState::Working => DiskStatus::Holds(self.on_disk),
        }
    }
}

/// Whether the table on a failing state partition was read before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldTable {
    Read,
    Unread,
}

impl Engine {
    /// Takes the slots of the state partition, which was found. May come at any time, and again
    /// after the partition went away and came back.
    pub fn handle_state(&mut self, now: Now, slots: [&[u8]; 2]) {
        self.begin_input(now);
        if self.partition.state != PartitionState::NotConfigured {
            self.restore_from_slots(slots.map(|slot| self.codec.decode_table(slot)));
        }
        self.finish_input(now);
    }

    /// Takes the result of the [`crate::surface::Effect::Persist`] with this serial number: it is
    /// on disk, or the kernel's errno.
    pub fn handle_written(&mut self, now: Now, serial: u64, result: Result<(), i32>) {
        self.begin_input(now);
        let writing = &mut self.partition.writing;
        if let Some(written) = writing.take_if(|writing| writing.serial == serial) {
            match result {
                Ok(()) => {
                    self.partition.serial = serial;
                    self.partition.on_disk = written.digest;
                    self.partition.volumes = written.volumes;
                    self.note_stored(written.volumes, true);
                    self.partition.signed_by_file = Some(written.file);
                    self.partition.last_write_at = now;
                    if self.partition.state != PartitionState::Working {
                        self.partition.state = PartitionState::Working;
                        self.outbox.log(Event::DiskWorks);
                    }
                }
                Err(errno) => {
                    self.partition.retry = now + limits::STATE_RETRY;
                    self.note_disk_failure(DiskFailure::Refused(errno), OldTable::Read);
                }
            }
        }
        self.finish_input(now);
    }

    /// The state partition is gone, or no process can write to it any more. Before it was read,
    /// this means that the node has none, which is not a fault.
    pub fn handle_state_gone(&mut self, now: Now) {
        self.begin_input(now);
        match self.partition.state {
            PartitionState::NotConfigured | PartitionState::Absent => {}
            PartitionState::Unread => self.partition.state = PartitionState::Absent,
            PartitionState::Working | PartitionState::Failing { .. } => {
                self.partition.writing = None;
                self.note_disk_failure(DiskFailure::Gone, OldTable::Unread);
            }
        }
        self.restore_volumes(None);
        self.finish_input(now);
    }

    /// The state of a node's disk, as far as heard.
    fn disk_of(&self, node: NodeId) -> DiskStatus {
        if node == self.config.me {
            return self.partition.disk();
        }
        let incarnation = self.live_incarnation(node);
        incarnation.map_or(DiskStatus::None, |incarnation| incarnation.reported.disk)
    }

    /// Whether a node's disk works, so that it will store new commands.
    pub fn has_working_disk(&self, node: NodeId) -> bool {
        matches!(self.disk_of(node), DiskStatus::Holds(_))
    }

    /// Whether a node's disk holds all commands that are known here, so that they outlive a loss of
    /// power. `None` if the file gives the node no partition, or the node is not heard.
    pub fn keeps(&self, node: NodeId) -> Option<bool> {
        match self.disk_of(node) {
            DiskStatus::None => None,
            DiskStatus::Failing => Some(false),
            DiskStatus::Holds(digest) => Some(digest == self.registers.digest()),
        }
    }

    /// Restores settings and volume state from the newer readable slot, and logs damage.
    fn restore_from_slots(&mut self, slots: [Result<StoredTable, TableError>; 2]) {
        let any_slot_is = |why| slots.iter().any(|slot| *slot == Err(why));
        let damaged = any_slot_is(TableError::Torn) || any_slot_is(TableError::NotOurs);
        let ours = damaged || slots.iter().any(Result::is_ok);
        if any_slot_is(TableError::Foreign) && !ours {
            self.restore_volumes(None);
            return self.note_disk_failure(DiskFailure::Foreign, OldTable::Unread);
        }
        let table = slots.into_iter().flatten().max_by_key(|table| table.serial);
        self.restore_volumes(Some(table.as_ref().map_or(&[], |table| &table.registers)));
        match &table {
            Some(table) => {
                let settings = table
                    .registers
                    .iter()
                    .filter(|register| VolumeStatement::decode(register).is_none());
                self.partition.serial = self.partition.serial.max(table.serial);
                self.restore_settings(&table.registers);
                self.outbox.log(Event::Restored {
                    settings: u8::try_from(settings.count()).unwrap_or(u8::MAX),
                    serial: table.serial,
                });
            }
            None if damaged => self.outbox.log(Event::Disk { trouble: DiskFailure::Unreadable }),
            None => {}
        }
        self.partition.signed_by_file = None;
        self.partition.writing = None;
        self.partition.retry = Now::ZERO;
        self.partition.state = match self.partition.state {
            // It counts as working again after the next successful write.
            PartitionState::Failing { .. } => PartitionState::Failing { read: true },
            _ => PartitionState::Working,
        };
    }

    /// Merges the commands from the disk, whenever they arrive. Commands made here since boot are
    /// newer, although their stamps have a small epoch.
    fn restore_settings(&mut self, registers: &[CommandRegister]) {
        let since_boot = self.registers.written_here();
        let foreign = self.view().is_some();
        let mut has_changed = false;
        for register in registers {
            self.views.observe_epoch(register.stamp.epoch);
            // A node boots with the file of its image, whatever ran before.
            if register.key == RegisterKey::File {
                // A resize brings its files in images.
                if ![0, self.active_file_mark()].contains(&register.value)
                    && self.config.split_brain_without_last.is_none()
                {
                    self.outbox.log(Event::ImageFile);
                }
                continue;
            }
            // A one-time move ends with the tenure that it asked for.
            let once = matches!(register.key, RegisterKey::Prefer(_)) && register.value & ONCE != 0;
            has_changed |= !once && self.registers.merge(*register, foreign);
        }
        for setting in since_boot {
            let newest = self.registers.newest(setting.key);
            if newest.is_some_and(|newest| newest.stamp != setting.stamp) {
                self.write_setting(setting.key, setting.value);
            }
        }
        if has_changed {
            self.note_change();
        }
    }

    /// Marks the state partition as failing, and logs that unless it was failing already.
    fn note_disk_failure(&mut self, trouble: DiskFailure, table: OldTable) {
        if !matches!(self.partition.state, PartitionState::Failing { .. }) {
            self.outbox.log(Event::Disk { trouble });
        }
        self.partition.state = PartitionState::Failing { read: table == OldTable::Read };
    }

    /// Writes the table if it changed, if another file's key signed it, or if the last write was
    /// long ago. Also handles overdue writes.
    pub(super) fn persist_state(&mut self, now: Now) {
        match (self.partition.state, self.partition.writing) {
            (PartitionState::NotConfigured | PartitionState::Absent, _)
            | (PartitionState::Failing { .. }, Some(_))
            | (PartitionState::Failing { read: false }, None) => {}
            (PartitionState::Unread, _) => {
                if now >= self.began + limits::STATE_UNREAD {
                    self.note_disk_failure(DiskFailure::Unread(now - self.began), OldTable::Unread);
                }
                self.schedule.set(Timer::Persist, self.began + limits::STATE_UNREAD);
            }
            (_, Some(PendingWrite { since, .. })) => {
                if now >= since + limits::STATE_OVERDUE {
                    self.note_disk_failure(DiskFailure::Overdue(now - since), OldTable::Read);
                }
                self.schedule.set(Timer::Persist, since + limits::STATE_OVERDUE);
            }
            (PartitionState::Working, None) => {
                let signed = self.partition.signed_by_file == Some(self.config.file_hash);
                let rewrite_at = self.partition.last_write_at + limits::STATE_PROOF;
                let has_changed = self.partition.on_disk != self.registers.digest()
                    || self.partition.volumes != self.volumes_to_store();
                if !signed || has_changed || now >= rewrite_at {
                    self.write_table(now);
                } else {
                    self.schedule.set(Timer::Persist, rewrite_at);
                }
            }
            (PartitionState::Failing { read: true }, None) => {
                if now >= self.partition.retry {
                    self.write_table(now);
                }
                self.schedule.set(Timer::Persist, self.partition.retry);
            }
        }
    }

    /// Begins a write of the present table.
    fn write_table(&mut self, now: Now) {
        let volumes = self.volumes_to_store();
        self.note_stored(volumes, false);
        self.partition.writing = Some(PendingWrite {
            serial: self.partition.next_serial(),
            digest: self.registers.digest(),
            volumes,
            file: self.config.file_hash,
            since: now,
        });
        self.schedule.set(Timer::Persist, now + limits::STATE_OVERDUE);
        self.outbox.push(QueuedEffect::Persist);
    }

    /// Encodes the table for the disk.
    pub(super) fn encode_table(&self) -> Block {
        let volumes = self.partition.writing.map_or(self.partition.volumes, |write| write.volumes);
        let registers = self.registers.in_turn(0).chain(self.encode_stored(volumes));
        self.codec.encode_table(self.partition.next_serial(), registers)
    }
}
