//! Stage six: operators' commands, persisted on disk.
//!
//! Owns when the table is written, the state of the disk, and the merge of the commands read from
//! it. One write is under way at a time, and the newest table follows it. A disk that hangs,
//! refuses or goes away is logged once, and once more when it works again. No other stage waits for
//! a disk.

use super::Engine;
use super::outbox::Queued;
use super::replica::Stored;
use crate::limits;
use crate::operator::{Key, ONCE, Register};
use crate::record::statement::Statement;
use crate::schedule::Timer;
use crate::surface::{DiskFailure, Event};
use crate::table::{Block, Disk, Table, Unreadable};
use crate::types::{NodeId, Now};

#[derive(Clone, Debug, Hash)]
pub(super) struct StatePartition {
    standing: Standing,
    /// Digest of the table that is confirmed on disk.
    on_disk: u32,
    /// What that table holds about volumes.
    volumes: Stored,
    /// The file whose key signed the newest table, once a write was confirmed since the partition
    /// was read.
    proven: Option<u64>,
    /// When that write was confirmed.
    proven_at: Now,
    /// Serial number of the newest table that is confirmed on disk. The next write has the next
    /// number, and so has every retry, so that no attempt touches the slot of this table.
    serial: u64,
    writing: Option<Writing>,
    /// When to try again after a refused write.
    retry: Now,
}

/// The write under way.
#[derive(Clone, Copy, Debug, Hash)]
struct Writing {
    serial: u64,
    digest: u32,
    volumes: Stored,
    /// The file whose key signed it.
    file: u64,
    since: Now,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Standing {
    /// The file gives this node no partition.
    Without,
    /// The node looked for an optional partition in vain. It may still appear.
    Absent,
    /// Not read yet.
    Unread,
    Works,
    /// Failed and logged, and has not worked since. `read`: the partition was read, so it may be
    /// written.
    Fails {
        read: bool,
    },
}

impl StatePartition {
    pub(super) fn new(wanted: bool) -> StatePartition {
        StatePartition {
            standing: if wanted { Standing::Unread } else { Standing::Without },
            on_disk: 0,
            volumes: Stored::default(),
            proven: None,
            proven_at: Now::ZERO,
            serial: 0,
            writing: None,
            retry: Now::ZERO,
        }
    }

    /// Whether the partition may still bring commands back.
    pub(super) fn is_unread(&self) -> bool {
        self.standing == Standing::Unread
    }

    /// Serial number of the next table to write.
    pub(super) fn serial(&self) -> u64 {
        self.serial + 1
    }

    /// The state of the disk for this node's heartbeats.
    pub(super) fn disk(&self) -> Disk {
        match self.standing {
            Standing::Without | Standing::Absent => Disk::None,
            Standing::Unread | Standing::Fails { .. } => Disk::Failing,
            Standing::Works => Disk::Holds(self.on_disk),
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
        self.enter(now);
        if self.partition.standing != Standing::Without {
            self.read(slots.map(|slot| self.codec.open_table(slot)));
        }
        self.decide(now);
    }

    /// Takes the result of the [`crate::surface::Effect::Persist`] with this serial number: it is
    /// on disk, or the kernel's errno.
    pub fn handle_written(&mut self, now: Now, serial: u64, result: Result<(), i32>) {
        self.enter(now);
        let writing = &mut self.partition.writing;
        if let Some(written) = writing.take_if(|writing| writing.serial == serial) {
            match result {
                Ok(()) => {
                    self.partition.serial = serial;
                    self.partition.on_disk = written.digest;
                    self.partition.volumes = written.volumes;
                    self.note_stored(written.volumes, true);
                    self.partition.proven = Some(written.file);
                    self.partition.proven_at = now;
                    if self.partition.standing != Standing::Works {
                        self.partition.standing = Standing::Works;
                        self.outbox.log(Event::DiskWorks);
                    }
                }
                Err(errno) => {
                    self.partition.retry = now + limits::STATE_RETRY;
                    self.disk_fails(DiskFailure::Refused(errno), OldTable::Read);
                }
            }
        }
        self.decide(now);
    }

    /// The state partition is gone, or no process can write to it any more. Before it was read,
    /// this means that the node has none, which is not a fault.
    pub fn handle_state_gone(&mut self, now: Now) {
        self.enter(now);
        match self.partition.standing {
            Standing::Without | Standing::Absent => {}
            Standing::Unread => self.partition.standing = Standing::Absent,
            Standing::Works | Standing::Fails { .. } => {
                self.partition.writing = None;
                self.disk_fails(DiskFailure::Gone, OldTable::Unread);
            }
        }
        self.restore_volumes(None);
        self.decide(now);
    }

    /// The state of a node's disk, as far as heard.
    fn disk_of(&self, node: NodeId) -> Disk {
        if node == self.config.me {
            return self.partition.disk();
        }
        let incarnation = self.alive(node);
        incarnation.map_or(Disk::None, |incarnation| incarnation.reported.disk)
    }

    /// Whether a node's disk works, so that it will store new commands.
    pub fn will_keep(&self, node: NodeId) -> bool {
        matches!(self.disk_of(node), Disk::Holds(_))
    }

    /// Whether a node's disk holds all commands that are known here, so that they outlive a loss of
    /// power. `None` if the file gives the node no partition, or the node is not heard.
    pub fn keeps(&self, node: NodeId) -> Option<bool> {
        match self.disk_of(node) {
            Disk::None => None,
            Disk::Failing => Some(false),
            Disk::Holds(digest) => Some(digest == self.registers.digest()),
        }
    }

    fn read(&mut self, slots: [Result<Table, Unreadable>; 2]) {
        let is = |why| slots.iter().any(|slot| *slot == Err(why));
        let damaged = is(Unreadable::Torn) || is(Unreadable::NotOurs);
        let ours = damaged || slots.iter().any(Result::is_ok);
        if is(Unreadable::Foreign) && !ours {
            self.restore_volumes(None);
            return self.disk_fails(DiskFailure::Foreign, OldTable::Unread);
        }
        let table = slots.into_iter().flatten().max_by_key(|table| table.serial);
        self.restore_volumes(Some(table.as_ref().map_or(&[], |table| &table.registers)));
        match &table {
            Some(table) => {
                let orders = table.registers.iter().filter(|it| Statement::decode(it).is_none());
                self.partition.serial = self.partition.serial.max(table.serial);
                self.restore(&table.registers);
                self.outbox.log(Event::Restored {
                    settings: u8::try_from(orders.count()).unwrap_or(u8::MAX),
                    serial: table.serial,
                });
            }
            None if damaged => self.outbox.log(Event::Disk { trouble: DiskFailure::Unreadable }),
            None => {}
        }
        self.partition.proven = None;
        self.partition.writing = None;
        self.partition.retry = Now::ZERO;
        self.partition.standing = match self.partition.standing {
            // It counts as working again after the next successful write.
            Standing::Fails { .. } => Standing::Fails { read: true },
            _ => Standing::Works,
        };
    }

    /// Merges the commands from the disk, whenever they arrive. Commands made here since boot are
    /// newer, although their stamps have a small epoch.
    fn restore(&mut self, registers: &[Register]) {
        let since_boot = self.registers.made_here();
        let foreign = self.view().is_some();
        let mut news = false;
        for register in registers {
            self.views.see(register.stamp.epoch);
            // A node boots with the file of its image, whatever ran before.
            if register.key == Key::File {
                // A resize brings its files in images.
                if ![0, self.file()].contains(&register.value) && self.config.smaller.is_none() {
                    self.outbox.log(Event::ImageFile);
                }
                continue;
            }
            // A one-time move ends with the tenure that it asked for.
            let once = matches!(register.key, Key::Prefer(_)) && register.value & ONCE != 0;
            news |= !once && self.registers.merge(*register, foreign);
        }
        for wish in since_boot {
            let newest = self.registers.newest(wish.key);
            if newest.is_some_and(|newest| newest.stamp != wish.stamp) {
                self.order(wish.key, wish.value);
            }
        }
        if news {
            self.changed();
        }
    }

    fn disk_fails(&mut self, trouble: DiskFailure, table: OldTable) {
        if !matches!(self.partition.standing, Standing::Fails { .. }) {
            self.outbox.log(Event::Disk { trouble });
        }
        self.partition.standing = Standing::Fails { read: table == OldTable::Read };
    }

    /// Writes the table if it changed, if another file's key signed it, or if the last write was
    /// long ago. Also handles overdue writes.
    pub(super) fn keep(&mut self, now: Now) {
        match (self.partition.standing, self.partition.writing) {
            (Standing::Without | Standing::Absent, _)
            | (Standing::Fails { .. }, Some(_))
            | (Standing::Fails { read: false }, None) => {}
            (Standing::Unread, _) => {
                if now >= self.began + limits::STATE_UNREAD {
                    self.disk_fails(DiskFailure::Unread(now - self.began), OldTable::Unread);
                }
                self.schedule.set(Timer::Keep, self.began + limits::STATE_UNREAD);
            }
            (_, Some(Writing { since, .. })) => {
                if now >= since + limits::STATE_OVERDUE {
                    self.disk_fails(DiskFailure::Overdue(now - since), OldTable::Read);
                }
                self.schedule.set(Timer::Keep, since + limits::STATE_OVERDUE);
            }
            (Standing::Works, None) => {
                let signed = self.partition.proven == Some(self.config.file_hash);
                let again = self.partition.proven_at + limits::STATE_PROOF;
                let has_changed = self.partition.on_disk != self.registers.digest()
                    || self.partition.volumes != self.volumes_to_store();
                if !signed || has_changed || now >= again {
                    self.write_table(now);
                } else {
                    self.schedule.set(Timer::Keep, again);
                }
            }
            (Standing::Fails { read: true }, None) => {
                if now >= self.partition.retry {
                    self.write_table(now);
                }
                self.schedule.set(Timer::Keep, self.partition.retry);
            }
        }
    }

    fn write_table(&mut self, now: Now) {
        let volumes = self.volumes_to_store();
        self.note_stored(volumes, false);
        self.partition.writing = Some(Writing {
            serial: self.partition.serial(),
            digest: self.registers.digest(),
            volumes,
            file: self.config.file_hash,
            since: now,
        });
        self.schedule.set(Timer::Keep, now + limits::STATE_OVERDUE);
        self.outbox.push(Queued::Persist);
    }

    /// Encodes the table for the disk.
    pub(super) fn table(&self) -> Block {
        let volumes = self.partition.writing.map_or(self.partition.volumes, |it| it.volumes);
        let registers = self.registers.in_turn(0).chain(self.encode_stored(volumes));
        self.codec.seal_table(self.partition.serial(), registers)
    }
}
