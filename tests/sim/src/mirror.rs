//! A disk that the first two machines mirror, as the kernel's replication does it, and the promises
//! about its data.
//!
//! Owns both copies: what is on disk, and what each kernel knows of the other one. A kernel notices
//! late that the connection is broken, and its flags reach the disk late. While a primary is
//! connected, a write is acknowledged only when both copies have it.
//!
//! Each machine whose copy accepts writes is assumed to write all the time. The judge counts the
//! acknowledged writes.

use core::time::Duration;

use kodo_node::io::{ActError, Action, CopyState, CopyStatus, Input, Token, VolumeId};

use crate::clock::At;
use crate::plan::{Machine as Name, Wire};
use crate::queue::Happening;
use crate::wires::Net;
use crate::world::World;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// How often a kernel looks at its connection.
const LOOK: Duration = ms(40);
/// The only volume.
const VOLUME: VolumeId = VolumeId(0);

/// What is written on a disk about the two copies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mark {
    /// In sync when it was last written. More is not known.
    #[default]
    Pair,
    /// The other copy is outdated.
    Alone,
    /// A resync into this copy has not ended.
    Partial,
}

/// A kernel's view of the other copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Link {
    #[default]
    Down,
    Synced,
    /// This copy is sent to the other one.
    Source,
    Target,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DrbdRole {
    #[default]
    Secondary,
    /// Becomes the primary for this request, once it may.
    Waiting(Token),
    /// The primary's writes are frozen.
    Frozen,
    Primary,
}

/// One machine's copy.
#[derive(Clone, Copy, Debug, Default)]
struct Copy {
    /// On disk: the mark, and the newest acknowledged write that it has.
    mark: Mark,
    newest: u64,
    /// The rest is lost with the power. The driver has the disk.
    attached: bool,
    /// It was in sync since the boot, or its disk says that it counts alone.
    current: bool,
    /// Since the copies were last in sync and their nodes heard each other, the other node has neither
    /// asked to go on alone, nor had the witness's vote, nor booted. And no arbiter has lost its memory.
    is_unrivalled: bool,
    /// Since when both copies are in sync, and all nodes hear each other.
    calm_since: Option<At>,
    link: Link,
    /// The connection that `link` is about.
    session: u32,
    /// Since when nothing came through, and when the kernel gives the connection up.
    silent: Option<At>,
    role: DrbdRole,
    /// The helper may go on alone, and the flag is on its way to the disk.
    flagging: bool,
    /// The request to unmount a volume that was frozen.
    leaving: Option<Token>,
    /// What PID 1 was told last, and until when earlier reports are on their way.
    told: Option<CopyStatus>,
    reported: At,
    /// The newest report that has reached PID 1 was a question.
    is_heard_asking: bool,
}

/// Both copies.
#[derive(Debug, Default)]
pub(crate) struct Mirror {
    copies: [Copy; 2],
    sessions: u32,
    acknowledged: u64,
}

/// A step of a machine's replication.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    /// The driver has found the disk.
    Attached,
    /// Look at the connection.
    Look,
    /// The resync of this connection has ended.
    Synced(u32),
    /// The source's disk no longer says that the other copy is outdated.
    Cleared(u32),
    /// The disk says that the other copy is outdated.
    Flagged,
    /// The volume is unmounted.
    Unmounted(Token),
    /// PID 1 hears of this state.
    Told(CopyStatus),
}

impl Copy {
    fn status(&self) -> CopyStatus {
        let state = match (self.attached, self.mark, self.link) {
            (false, ..) | (_, Mark::Partial, _) | (.., Link::Target) => CopyState::Unusable,
            (_, Mark::Alone, _) => CopyState::Alone,
            (.., Link::Synced) => CopyState::Synced,
            _ => CopyState::Unsure,
        };
        let asks = matches!(self.role, DrbdRole::Frozen | DrbdRole::Waiting(_)) && !self.flagging;
        CopyStatus { state, asks }
    }

    /// The kernel has lost the other copy. A primary freezes, unless its disk says that the other
    /// copy is outdated.
    fn disconnect(&mut self) {
        if self.role == DrbdRole::Primary && self.link == Link::Synced {
            self.role = DrbdRole::Frozen;
        }
        self.link = Link::Down;
        self.silent = None;
    }
}

impl World {
    fn copy(&mut self, id: usize) -> &mut Copy {
        let mirror = self.mirror.as_mut();
        &mut mirror.expect("only machines with a mirrored disk have such events").copies[id]
    }

    /// The machine starts to look for its disk.
    pub(crate) fn attach_copy(&mut self, id: usize) {
        self.doubt_copies(None);
        if self.mirror.is_some() && id < 2 {
            let wait = self.machines[id].rng.time(ms(50), ms(900));
            self.later(id, wait, Happening::Mirror(Step::Attached));
        }
    }

    /// The machine's memory is lost.
    pub(crate) fn forget_copy(&mut self, id: usize) {
        if let Some(copy) = self.mirror.as_mut().and_then(|mirror| mirror.copies.get_mut(id)) {
            *copy = Copy { mark: copy.mark, newest: copy.newest, ..Copy::default() };
        }
    }

    pub(crate) fn mirrors(&mut self, id: usize, step: Step) {
        let now = self.now();
        match step {
            Step::Attached => {
                let copy = self.copy(id);
                copy.attached = true;
                copy.current = copy.mark == Mark::Alone;
                self.later(id, LOOK, Happening::Mirror(Step::Look));
            }
            Step::Look => {
                self.look_at_link(id);
                self.look_for_calm(id);
                let wait = LOOK + self.machines[id].rng.time(ms(0), ms(20));
                self.later(id, wait, Happening::Mirror(Step::Look));
            }
            Step::Synced(session) => self.synced(id, session),
            Step::Cleared(session) => {
                let knows = self.machines[id].speaks(0, self.now()) || self.is_heard(1 - id, id);
                let copy = self.copy(id);
                if copy.session == session && copy.link == Link::Synced {
                    copy.mark = Mark::Pair;
                    // Without its mark, a node that does not serve needs a report of its partner.
                    copy.is_unrivalled &= knows;
                }
            }
            Step::Flagged => {
                let copy = self.copy(id);
                if core::mem::take(&mut copy.flagging) {
                    copy.mark = Mark::Alone;
                    if let DrbdRole::Waiting(token) = copy.role {
                        self.mounts(id, token);
                    }
                    self.copy(id).role = DrbdRole::Primary;
                    self.leave(id);
                    self.story.machine(now, id, format_args!("its copy goes on alone"));
                }
            }
            Step::Unmounted(token) => {
                self.copy(id).role = DrbdRole::Secondary;
                self.wake_up(id, Happening::Done(token, Ok(())));
            }
            Step::Told(_) => unreachable!("PID 1's"),
        }
        self.report_copy(id);
    }

    /// Whether a machine's copy has every acknowledged write, and its node has the means to know that.
    pub(crate) fn is_provably_current(&self, id: usize) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| {
            let copy = &mirror.copies[id];
            copy.newest == mirror.acknowledged
                && (copy.mark == Mark::Alone || (copy.mark == Mark::Pair && copy.is_unrivalled))
        })
    }

    /// Whether a machine's status shows its copy as MAY BE OLD.
    pub(crate) fn is_shown_as_unsure(&self, id: usize) -> bool {
        let copy = self.mirror.as_ref().and_then(|mirror| mirror.copies.get(id));
        copy.and_then(|copy| copy.told).is_some_and(|told| told.state == CopyState::Unsure)
    }

    /// Records that the copies of all machines but this one may have been overtaken, for all that
    /// their nodes can know.
    pub(crate) fn doubt_copies(&mut self, except: Option<usize>) {
        let copies = self.mirror.iter_mut().flat_map(|mirror| &mut mirror.copies);
        for (_, copy) in copies.enumerate().filter(|(id, _)| Some(*id) != except) {
            (copy.is_unrivalled, copy.calm_since) = (false, None);
        }
    }

    /// A copy is unrivalled when every node has had the time to learn that both are in sync.
    fn look_for_calm(&mut self, id: usize) {
        let now = self.now();
        let is_calm = self.faults().next().is_none()
            && (0..2).all(|id| self.copy(id).status().state == CopyState::Synced)
            && self.machines.iter().any(|machine| machine.speaks(0, now))
            && self
                .machines
                .iter()
                .all(|machine| machine.has_met && machine.answers() && machine.ports[0].carrier);
        let news = self.machines[id].config.engine.timing.keepalive * 4;
        let copy = self.copy(id);
        copy.calm_since = is_calm.then(|| copy.calm_since.unwrap_or(now));
        copy.is_unrivalled |= copy.calm_since.is_some_and(|since| now >= since + news);
    }

    /// Reports a changed state to PID 1, in order.
    fn report_copy(&mut self, id: usize) {
        let now = self.now();
        let wait = self.machines[id].rng.time(Duration::from_micros(100), ms(8));
        let copy = self.copy(id);
        let status = copy.status();
        if copy.told.replace(status) != Some(status) {
            copy.reported = copy.reported.max(now + wait);
            let at = copy.reported;
            self.later(id, at - now, Happening::Mirror(Step::Told(status)));
            self.story.machine(now, id, format_args!("its copy: {status:?}"));
            if status.asks || status.state == CopyState::Alone {
                self.doubt_copies(Some(id));
            }
        }
    }

    pub(crate) fn copy_told(&mut self, id: usize, status: CopyStatus) {
        self.copy(id).is_heard_asking = status.asks;
        self.step(id, Input::Copy(VOLUME, status));
    }

    /// Whether replication passes between the two machines.
    fn replicates(&self) -> bool {
        let joined =
            |net| self.wires.joined(net, 0, 1, false) && self.wires.joined(net, 1, 0, false);
        let works = |wire| self.wires.carries(wire, true) && self.wires.carries(wire, false);
        let private = match self.plan.cluster.nodes {
            2 => works(Wire::Crossover),
            _ => works(Wire::Private(0)) && works(Wire::Private(1)),
        };
        let cable = self.plan.cluster.private && private && joined(Net::Private);
        let lan = works(Wire::Lan(0)) && works(Wire::Lan(1)) && joined(Net::Lan);
        joined(Net::Mirror) && (cable || lan) && (0..2).all(|id| self.machines[id].answers())
    }

    /// Gives up a connection that is broken, or makes a new one.
    fn look_at_link(&mut self, id: usize) {
        let now = self.now();
        let flows = self.replicates();
        let patience = self.machines[id].rng.time(ms(100), ms(1500));
        let other = *self.copy(1 - id);
        let copy = self.copy(id);
        if copy.link == Link::Down {
            if flows && other.attached && other.link == Link::Down {
                self.connect(id);
            }
            return;
        }
        let broken = !flows || other.session != copy.session || other.link == Link::Down;
        match (broken, copy.silent) {
            (false, _) => copy.silent = None,
            (true, None) => copy.silent = Some(now + patience),
            (true, Some(until)) if now >= until => copy.disconnect(),
            (true, Some(_)) => {}
        }
    }

    /// Connects both copies. The kernels compare the generations of their data, so they know which
    /// copy is newer.
    fn connect(&mut self, id: usize) {
        let both = [*self.copy(0), *self.copy(1)];
        let marks = both.map(|copy| copy.mark);
        let primary = both.map(|copy| !matches!(copy.role, DrbdRole::Secondary));
        let equal = both[0].newest == both[1].newest && marks == [Mark::Pair; 2];
        let source = match marks {
            // Both went on alone. Nobody may choose one of them but an operator.
            [Mark::Alone, Mark::Alone] | [Mark::Partial, Mark::Partial] => return,
            [Mark::Alone, _] | [_, Mark::Partial] => 0,
            [_, Mark::Alone] | [Mark::Partial, _] => 1,
            _ => usize::from(both[1].newest > both[0].newest),
        };
        if primary == [true, true] || (!equal && primary[1 - source]) {
            return;
        }
        let now = self.now();
        let wait = self.machines[id].rng.time(ms(200), ms(3000));
        let Some(mirror) = &mut self.mirror else { return };
        mirror.sessions += 1;
        let session = mirror.sessions;
        for (at, copy) in mirror.copies.iter_mut().enumerate() {
            copy.session = session;
            (copy.silent, copy.flagging) = (None, false);
            copy.link = match equal {
                true => Link::Synced,
                false if at == source => Link::Source,
                false => Link::Target,
            };
            copy.current |= equal || at == source;
            if !equal {
                copy.mark = if at == source { Mark::Alone } else { Mark::Partial };
            }
            if copy.role == DrbdRole::Frozen {
                copy.role = DrbdRole::Primary;
            }
        }
        for at in 0..2 {
            self.leave(at);
            if let DrbdRole::Waiting(token) = self.copy(at).role {
                self.copy(at).role = DrbdRole::Primary;
                self.mounts(at, token);
            }
        }
        let how = if equal { "in sync" } else { "a resync begins" };
        self.story.world(now, format_args!("replication connects, {how}"));
        if !equal {
            self.later(source, wait, Happening::Mirror(Step::Synced(session)));
        }
        self.report_copy(1 - id);
    }

    /// The resync ends on both sides, if its connection still works.
    fn synced(&mut self, id: usize, session: u32) {
        let flows = self.replicates();
        let [source, target] = [*self.copy(id), *self.copy(1 - id)];
        let whole = [source, target].iter().all(|copy| copy.session == session);
        if !whole || source.link != Link::Source || target.link != Link::Target || !flows {
            return;
        }
        let copy = self.copy(1 - id);
        (copy.mark, copy.newest, copy.link) = (Mark::Pair, source.newest, Link::Synced);
        copy.current = true;
        self.copy(id).link = Link::Synced;
        let wait = self.machines[id].rng.time(ms(1), ms(500));
        self.later(id, wait, Happening::Mirror(Step::Cleared(session)));
        self.report_copy(1 - id);
    }

    /// The engine lets the copy go on alone. The flag is on the disk some time later.
    pub(crate) fn copy_goes_alone(&mut self, id: usize) {
        let wait = self.machines[id].rng.time(ms(1), ms(60));
        let copy = self.copy(id);
        if copy.link == Link::Down && copy.status().asks {
            copy.flagging = true;
            self.later(id, wait, Happening::Mirror(Step::Flagged));
        }
    }

    /// Ends an unmount that waited for a frozen volume.
    fn leave(&mut self, id: usize) {
        if let Some(token) = self.copy(id).leaving.take() {
            self.later(id, ms(2), Happening::Mirror(Step::Unmounted(token)));
        }
    }

    /// Whether a machine's copy is frozen. It cannot be unmounted, so only a reset ends its role.
    pub(crate) fn is_frozen(&self, id: usize) -> bool {
        let copy = self.mirror.as_ref().and_then(|mirror| mirror.copies.get(id));
        copy.is_some_and(|copy| copy.role == DrbdRole::Frozen || copy.is_heard_asking)
    }

    /// The volume of a new primary is mounted.
    fn mounts(&mut self, id: usize, token: Token) {
        let wait = self.machines[id].rng.time(ms(5), ms(150));
        self.later(id, wait, Happening::Done(token, Ok(())));
    }

    /// The helper mounts or unmounts the volume.
    pub(crate) fn volume_acts(&mut self, id: usize, token: Token, action: &Action) {
        let refused = Happening::Done(token, Err(ActError::Errno(5)));
        if matches!(action, Action::Unmount(_)) {
            let wait = self.machines[id].rng.time(ms(2), ms(80));
            match self.copy(id).role {
                DrbdRole::Secondary | DrbdRole::Primary => {
                    self.later(id, wait, Happening::Mirror(Step::Unmounted(token)));
                }
                DrbdRole::Waiting(mount) => {
                    let copy = self.copy(id);
                    (copy.role, copy.flagging) = (DrbdRole::Secondary, false);
                    let given_up = Happening::Done(mount, Err(ActError::Errno(4)));
                    self.later(id, ms(0), given_up);
                    self.later(id, wait, Happening::Mirror(Step::Unmounted(token)));
                }
                // The helper hangs until writes go on.
                DrbdRole::Frozen => self.copy(id).leaving = Some(token),
            }
            return self.report_copy(id);
        }
        let other = *self.copy(1 - id);
        let copy = *self.copy(id);
        if !copy.current || copy.mark == Mark::Partial || copy.link == Link::Target {
            return self.later(id, ms(1), refused);
        }
        if copy.link == Link::Synced && other.role != DrbdRole::Secondary {
            // The other node's engine is gone, but its kernel still replicates. This freezes it.
            self.copy(id).disconnect();
            self.copy(1 - id).disconnect();
            self.report_copy(1 - id);
        }
        let copy = self.copy(id);
        if copy.link == Link::Down && copy.mark == Mark::Pair {
            copy.role = DrbdRole::Waiting(token);
        } else {
            copy.role = DrbdRole::Primary;
            self.mounts(id, token);
        }
        self.report_copy(id);
    }

    /// Every copy that accepts writes gets one. Judges the promises about the data.
    pub(crate) fn write(&mut self) {
        if self.mirror.is_none() {
            return;
        }
        let now = self.now();
        let flows = self.replicates();
        let writes = [0, 1].map(|id| self.machines[id].answers() && self.accepts_writes(id, flows));
        if writes == [true; 2] {
            self.checks.broken("9", now, "both copies accept writes");
        }
        let Some(mirror) = &mut self.mirror else { return };
        for id in (0..2).filter(|id| writes[*id]) {
            let [own, other] = [mirror.copies[id], mirror.copies[1 - id]];
            if own.newest != mirror.acknowledged {
                let text = format!("{} writes to an old copy", Name(id));
                self.checks.broken("9", now, &text);
            }
            mirror.acknowledged += 1;
            self.facts.wrote(now);
            mirror.copies[id].newest = mirror.acknowledged;
            if own.link == Link::Synced && other.session == own.session {
                mirror.copies[1 - id].newest = mirror.acknowledged;
            }
        }
    }

    /// Whether a write to a machine's copy is acknowledged now.
    fn accepts_writes(&self, id: usize, flows: bool) -> bool {
        let Some(mirror) = &self.mirror else { return false };
        let [own, other] = [&mirror.copies[id], &mirror.copies[1 - id]];
        let replicated = flows && other.session == own.session && other.link != Link::Down;
        own.role == DrbdRole::Primary
            && match own.link {
                Link::Synced => replicated,
                Link::Down | Link::Source => own.mark == Mark::Alone,
                Link::Target => false,
            }
    }
}
