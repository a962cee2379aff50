//! A disk that the first two nodes mirror, and the promises about its data.
//!
//! Owns both replicas and the connection between their kernels, which notice and finish everything
//! at the next tick. A replica that accepts writes gets one after every event. What counts is only
//! whether a replica has every acknowledged write.

use kodo_engine::surface::{ReplicaState, ReplicaStatus};

use crate::judge::{Broken, Mark};
use crate::setting::{HOP, REPLICATION};
use crate::state::{Cargo, Outcome};
use crate::world::World;

/// What is written on a disk about the two replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Flag {
    /// In sync when it was last written.
    Pair,
    /// The other replica is outdated.
    Alone,
    /// A resync into this replica has not ended.
    Partial,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum DrbdRole {
    Secondary,
    /// Becomes the primary once it may.
    Waiting,
    /// The primary's writes are frozen.
    Frozen,
    Primary,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Copy {
    flag: Flag,
    /// It has every acknowledged write.
    newest: bool,
    /// The other replica has asked or been a primary, since this one became the primary.
    is_overtaken: bool,
    role: DrbdRole,
    /// The engine let it go on alone. The flag is on its way to the disk.
    going: bool,
    /// It was frozen when it should have been unmounted, and is as soon as it can.
    leaving: bool,
    told: ReplicaStatus,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Link {
    Down,
    Synced,
    /// A resync from this node.
    From(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Copies {
    copies: [Copy; 2],
    link: Link,
}

impl Copies {
    /// Two blank disks.
    pub(crate) fn new() -> Copies {
        let copy = Copy {
            flag: Flag::Pair,
            newest: true,
            is_overtaken: false,
            role: DrbdRole::Secondary,
            going: false,
            leaving: false,
            told: ReplicaStatus::default(),
        };
        Copies { copies: [copy; 2], link: Link::Down }
    }

    /// A node loses its memory.
    pub(crate) fn forget(&mut self, n: usize) {
        let Some(copy) = self.copies.get_mut(n) else { return };
        *copy = Copy { flag: copy.flag, newest: copy.newest, ..Copies::new().copies[0] };
        self.disconnect();
    }

    /// A primary freezes, unless its disk says that the other replica is outdated.
    fn disconnect(&mut self) {
        for copy in &mut self.copies {
            if copy.role == DrbdRole::Primary && self.link == Link::Synced {
                copy.role = DrbdRole::Frozen;
            }
        }
        self.link = Link::Down;
    }

    fn status(&self, n: usize) -> ReplicaStatus {
        let copy = &self.copies[n];
        let target = matches!(self.link, Link::From(source) if source != n);
        let state = match copy.flag {
            Flag::Partial => ReplicaState::Unusable,
            _ if target => ReplicaState::Unusable,
            Flag::Alone => ReplicaState::Alone,
            Flag::Pair if self.link == Link::Synced => ReplicaState::Synced,
            Flag::Pair => ReplicaState::Unsure,
        };
        let asks = matches!(copy.role, DrbdRole::Frozen | DrbdRole::Waiting) && !copy.going;
        ReplicaStatus { state, asks, ..ReplicaStatus::default() }
    }

    /// Whether the other node has begun to take a node's volume over. Only that explains a reset.
    pub(crate) fn is_overtaken(&self, n: usize) -> bool {
        self.copies.get(n).is_some_and(|copy| copy.is_overtaken)
    }
}

impl World<'_> {
    /// Everything that the kernels do in one tick.
    pub(crate) fn replicate(&mut self) {
        let Some(mut disks) = self.state.copies else { return };
        let flows = self.replicates();
        match disks.link {
            Link::Synced | Link::From(_) if !flows => disks.disconnect(),
            Link::Synced => {
                for copy in &mut disks.copies {
                    copy.flag = Flag::Pair;
                }
            }
            Link::From(source) => {
                disks.copies[1 - source].newest = disks.copies[source].newest;
                disks.copies[1 - source].flag = Flag::Pair;
                disks.link = Link::Synced;
                self.state.judge.mark(Mark::Resynced);
            }
            Link::Down if flows => connect(&mut disks),
            Link::Down => {}
        }
        for n in 0..2 {
            let copy = &mut disks.copies[n];
            if core::mem::take(&mut copy.going) && disks.link == Link::Down {
                copy.flag = Flag::Alone;
                if copy.role == DrbdRole::Waiting {
                    self.state.judge.mark(Mark::TookAlone);
                    self.volume(n, Outcome::Started);
                } else {
                    self.state.judge.mark(Mark::WentAlone);
                }
                copy.role = DrbdRole::Primary;
            } else if copy.role == DrbdRole::Waiting && disks.link == Link::Synced {
                copy.role = DrbdRole::Primary;
                self.volume(n, Outcome::Started);
            }
        }
        self.state.copies = Some(disks);
        for n in 0..2 {
            if disks.copies[n].leaving && disks.copies[n].role == DrbdRole::Primary {
                self.unmount(n);
            }
        }
        self.report_copies();
    }

    /// Whether replication passes.
    fn replicates(&self) -> bool {
        let runs = |n: usize| {
            let node = &self.state.nodes[n];
            node.brain.is_some() && node.paused.is_none()
        };
        self.setting.cut(self.state.environment.cut) & REPLICATION == 0 && runs(0) && runs(1)
    }

    /// Tells each engine what changed about its replica.
    fn report_copies(&mut self) {
        let Some(mut disks) = self.state.copies else { return };
        for n in 0..2 {
            let status = disks.status(n);
            if self.state.nodes[n].brain.is_some() && disks.copies[n].told != status {
                disks.copies[n].told = status;
                let life = self.state.nodes[n].incarnations;
                self.fly(n, HOP, Cargo::Copy { status, life });
            }
        }
        self.state.copies = Some(disks);
    }

    fn volume(&mut self, n: usize, report: Outcome) {
        let life = self.state.nodes[n].incarnations;
        self.fly(n, HOP, Cargo::Volume { report, life });
    }

    pub(crate) fn mount(&mut self, n: usize) {
        let Some(mut disks) = self.state.copies else { return };
        let other = disks.copies[1 - n].role;
        if disks.link == Link::Synced && other != DrbdRole::Secondary {
            // The other engine is gone, but its kernel still replicates. This freezes it.
            disks.disconnect();
        }
        disks.copies[1 - n].is_overtaken = other != DrbdRole::Secondary;
        let copy = &mut disks.copies[n];
        copy.is_overtaken = false;
        if copy.flag == Flag::Partial {
            return self.volume(n, Outcome::StartFailed);
        }
        copy.role = match (disks.link, copy.flag) {
            (Link::Down, Flag::Pair) => DrbdRole::Waiting,
            _ => DrbdRole::Primary,
        };
        if copy.role == DrbdRole::Primary {
            self.volume(n, Outcome::Started);
        }
        self.state.copies = Some(disks);
        self.report_copies();
    }

    pub(crate) fn unmount(&mut self, n: usize) {
        let Some(mut disks) = self.state.copies else { return };
        disks.copies[n].leaving = disks.copies[n].role == DrbdRole::Frozen;
        if !disks.copies[n].leaving {
            disks.copies[n].role = DrbdRole::Secondary;
            disks.copies[n].going = false;
            let answers = |what: &Cargo| matches!(what, Cargo::Volume { .. });
            self.state.flights.retain(|flight| flight.to != n || !answers(&flight.what));
            self.volume(n, Outcome::Stopped);
        }
        self.state.copies = Some(disks);
        self.report_copies();
    }

    pub(crate) fn go_alone(&mut self, n: usize) {
        if let Some(disks) = &mut self.state.copies
            && disks.link == Link::Down
            && disks.status(n).asks
        {
            disks.copies[n].going = true;
        }
    }

    /// Every copy that accepts writes gets one.
    pub(crate) fn write(&mut self) {
        let flows = self.replicates();
        let Some(disks) = &mut self.state.copies else { return };
        let accepts = |n: &usize| {
            let copy = &disks.copies[*n];
            let node = &self.state.nodes[*n];
            let alone = copy.flag == Flag::Alone && disks.link != Link::Synced;
            let runs = node.brain.is_some() && node.paused.is_none();
            copy.role == DrbdRole::Primary
                && runs
                && (alone || (disks.link == Link::Synced && flows))
        };
        let writers: Vec<usize> = (0..2).filter(accepts).collect();
        if writers.len() > 1 {
            self.state.judge.breaks(Broken::TwoCopies);
        }
        for n in writers {
            if !disks.copies[n].newest {
                self.state.judge.breaks(Broken::OldCopy);
            }
            disks.copies[1 - n].newest &= disks.link == Link::Synced;
        }
    }
}

/// Connects both replicas. The kernels compare the generations of their data.
fn connect(disks: &mut Copies) {
    let both = disks.copies;
    let source = match both.map(|copy| copy.flag) {
        [Flag::Alone, Flag::Alone] | [Flag::Partial, Flag::Partial] => return,
        [Flag::Alone, _] | [_, Flag::Partial] => Some(0),
        [_, Flag::Alone] | [Flag::Partial, _] => Some(1),
        _ if both[0].newest == both[1].newest => None,
        _ => Some(usize::from(both[1].newest)),
    };
    let primary = |n: usize| both[n].role != DrbdRole::Secondary;
    if (primary(0) && primary(1)) || source.is_some_and(|source| primary(1 - source)) {
        return;
    }
    for (n, copy) in disks.copies.iter_mut().enumerate() {
        copy.going = false;
        if copy.role == DrbdRole::Frozen {
            copy.role = DrbdRole::Primary;
        }
        copy.flag = match source {
            None => copy.flag,
            Some(source) if source == n => Flag::Alone,
            Some(_) => Flag::Partial,
        };
    }
    disks.link = source.map_or(Link::Synced, Link::From);
}
