//! The promises, judged from outside by who acts, who heard whom, and when.
//!
//! Owns the history that this needs. It uses only what an engine reports through its public
//! functions.

use kodo_engine::surface::RunState;

use crate::setting::{GROUP, NODES, Policy, Setting, TICK};
use crate::state::{Node, State, digest};

/// The violations that the model checker looks for. Each breaks a promise of the product.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Broken {
    /// Two nodes act as owner, and no exception applies.
    TwoOwners,
    /// A takeover before the old owner's stop, restart or W.
    EarlyTakeover,
    /// An old owner heard of a newer one, and did not give way in time.
    LateYield,
    /// An epoch fell, or a tenure began with an epoch that was already known.
    EpochFell,
    /// Without faults for long enough, the group still does not run where it should.
    NeverSettled,
    /// A node reset itself although every stop was in time.
    Reset,
    /// An assertion of the engine failed.
    Panicked,
    /// A replica without every acknowledged write accepts writes.
    OldCopy,
    /// Both copies of mirrored data accept writes.
    TwoCopies,
    /// A cut alone made the standby power the serving node off.
    HolderFenced,
}

impl Broken {
    /// All of them, with the promise that each one breaks.
    pub const ALL: [(Broken, &'static str); 10] = [
        (Broken::TwoOwners, "one owner at a time"),
        (Broken::EarlyTakeover, "no takeover before its bound"),
        (Broken::LateYield, "an old owner gives way in time"),
        (Broken::EpochFell, "epochs grow"),
        (Broken::NeverSettled, "a mended cluster settles"),
        (Broken::Reset, "nobody resets itself"),
        (Broken::Panicked, "no assertion fails"),
        (Broken::OldCopy, "no old copy serves"),
        (Broken::TwoCopies, "one copy accepts writes"),
        (Broken::HolderFenced, "a cut never fences the holder"),
    ];
}

/// Events of the last tick. They show that a search covered something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Mark {
    /// A node took over from a silent one.
    Takeover = 1,
    /// A split or a death is over, and all nodes are in one view again.
    Rejoined = 2,
    /// A restarted node is in the common view.
    Rebooted = 4,
    /// A lease ended, and its holder gave way.
    LeaseEnded = 8,
    /// An old owner met its successor.
    Superseded = 16,
    /// The group moved as planned: stopped here, started there.
    Handover = 32,
    /// A replica of mirrored data went on alone.
    WentAlone = 64,
    /// A node took mirrored data over from a silent one.
    TookAlone = 128,
    /// A replica was brought up to date again.
    Resynced = 256,
    /// A node was powered off by its peer.
    Fenced = 512,
    /// A group returned while its service still ran.
    Returned = 1024,
}

impl Mark {
    /// All of them, with their names in the result table.
    pub const ALL: [(Mark, &'static str); 11] = [
        (Mark::Takeover, "a takeover"),
        (Mark::Rejoined, "a heal"),
        (Mark::Rebooted, "a rejoin after a reboot"),
        (Mark::LeaseEnded, "a lease that ends"),
        (Mark::Superseded, "an old owner that meets a new one"),
        (Mark::Handover, "a planned move"),
        (Mark::WentAlone, "a copy that goes on alone"),
        (Mark::TookAlone, "a takeover of a copy"),
        (Mark::Resynced, "a resync"),
        (Mark::Fenced, "a fencing"),
        (Mark::Returned, "a move that is reversed"),
    ];
}

/// The state of a node's newest tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Tenure {
    /// None, or its stop was confirmed.
    Over,
    /// It acts, or its incarnation ended while it did.
    Open { life: u8 },
}

/// The last heartbeat of a sender that a node accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Heard {
    pub(crate) life: u8,
    /// Its tenure, and whether it reports that it holds the group.
    pub(crate) tenure: u64,
    pub(crate) holds: bool,
    /// When it was received, by the receiver's clock. Only from a fellow member.
    pub(crate) at: u64,
}

/// The history of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Record {
    tenure: Tenure,
    epoch: u64,
    /// The newest tenure known to this incarnation, and its newest view.
    known: u64,
    view: u64,
    /// Until then it may act beside another owner, because its clock stalled and it could not
    /// know.
    grace: u64,
    /// Until then only its kernel's gate silences it, because its loop stalls, or did until
    /// now.
    gated_until: u64,
    /// It heard of a newer owner, and must have stopped by then.
    stops_by: Option<u64>,
    /// By sender: the last heartbeat heard.
    heard: [Option<Heard>; NODES],
}

/// The history of all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Judge {
    pub(crate) broken: Option<Broken>,
    records: [Record; NODES],
    /// Nodes did not hear each other lately. With `accept`, both may act until then.
    parted_until: u64,
    /// Since when there is no fault in the world.
    pub(crate) mended_since: Option<u64>,
    /// Number of ticks in which everything was as it should be, and nothing changed.
    pub(crate) calm: u8,
    picture: u64,
    pub(crate) marks: u16,
}

/// After this many ticks without a fault the cluster must be settled.
pub(crate) const SETTLES: u64 = 40;
/// More calm ticks than this make no difference.
pub(crate) const CALM: u8 = 4;

impl Judge {
    pub(crate) fn new() -> Judge {
        let record = Record {
            tenure: Tenure::Over,
            epoch: 0,
            known: 0,
            view: 0,
            grace: 0,
            gated_until: 0,
            stops_by: None,
            heard: [None; NODES],
        };
        Judge {
            broken: None,
            records: [record; NODES],
            parted_until: 0,
            mended_since: None,
            calm: 0,
            picture: 0,
            marks: 0,
        }
    }

    pub(crate) fn mark(&mut self, mark: Mark) {
        self.marks |= mark as u16;
    }

    pub(crate) fn breaks(&mut self, broken: Broken) {
        self.broken.get_or_insert(broken);
    }

    pub(crate) fn life_begins(&mut self, n: usize) {
        let record = &mut self.records[n];
        record.known = 0;
        record.view = 0;
        record.stops_by = None;
        record.heard = [None; NODES];
        record.grace = 0;
        record.gated_until = 0;
    }

    /// A machine continues whose clock stalled, or only its loop.
    pub(crate) fn resumes(&mut self, n: usize, stood: bool, now: u64, setting: &Setting) {
        if stood {
            // By its own clock, which may be slow.
            self.records[n].grace = now + (setting.lease() + setting.release()) * 102 / 100;
        } else {
            self.records[n].gated_until = now + setting.release() * 102 / 100;
        }
    }

    /// A node resets itself. That is allowed only if its loop stalled.
    pub(crate) fn resets(&mut self, n: usize, now: u64) {
        if now >= self.records[n].gated_until {
            self.breaks(Broken::Reset);
        }
    }

    /// A loop stops.
    pub(crate) fn stalls(&mut self, n: usize) {
        self.records[n].gated_until = u64::MAX;
    }

    /// A heartbeat was accepted from a fellow member, or from a node that has no grant. If the
    /// sender is a newer owner, a receiver that acts must stop in time.
    pub(crate) fn heard(
        &mut self,
        n: usize,
        from: usize,
        mut heard: Heard,
        fellow: bool,
        gone_by: Option<u64>,
    ) {
        let record = &mut self.records[n];
        if !fellow {
            let before = record.heard[from].filter(|before| before.life == heard.life);
            heard.at = before.map_or(0, |before| before.at);
        }
        record.heard[from] = Some(heard);
        record.known = record.known.max(heard.tenure);
        let newer = heard.holds && heard.tenure > record.epoch;
        if newer && record.stops_by.is_none() {
            record.stops_by = gone_by;
        }
    }

    /// A node begins a tenure. It acts only when the first members have started.
    pub(crate) fn claims(
        &mut self,
        n: usize,
        nodes: &[Node],
        now: u64,
        epoch: u64,
        members: &[usize],
        setting: &Setting,
    ) {
        if epoch <= self.records[n].known {
            self.breaks(Broken::EpochFell);
        }
        let wait = setting.wait();
        let accept = setting.policy == Policy::Accept;
        for other in (0..nodes.len()).filter(|other| *other != n) {
            let Tenure::Open { life } = self.records[other].tenure else {
                continue;
            };
            // Every node in its view has granted: the last of them counts.
            let early =
                members.iter().filter(|member| nodes[**member].brain.is_some()).any(|member| {
                    match self.records[*member].heard[other] {
                        Some(heard) if heard.life > life => false,
                        // This tenure began when the node was already alone.
                        Some(heard) if accept && !heard.holds => false,
                        heard => {
                            let at = heard.map_or(0, |heard| heard.at);
                            nodes[*member].local(now) < at + wait
                        }
                    }
                });
            // A machine whose clock stopped trusts what it read before.
            if early && now >= self.records[n].grace {
                self.breaks(Broken::EarlyTakeover);
            }
            // It has a successor now, and its machine has rebooted since.
            if nodes[other].incarnations > life {
                self.records[other].tenure = Tenure::Over;
            }
        }
    }

    /// A node begins to act.
    pub(crate) fn begins(&mut self, n: usize, life: u8, epoch: u64) {
        let record = &mut self.records[n];
        record.tenure = Tenure::Open { life };
        record.epoch = epoch;
        record.known = record.known.max(epoch);
        record.stops_by = None;
    }

    /// The newest tenure known to a node.
    pub(crate) fn known(&self, n: usize) -> u64 {
        self.records[n].known
    }

    /// A node's stop was confirmed.
    pub(crate) fn ends(&mut self, n: usize) {
        self.records[n].tenure = Tenure::Over;
        self.records[n].stops_by = None;
    }

    /// A link does not work, or a node does not listen.
    pub(crate) fn parted(&mut self, now: u64) {
        self.parted_until = now + 6 * TICK;
    }

    /// Checks at every instant which nodes act.
    pub(crate) fn look(&mut self, now: u64, nodes: &[Node], setting: &Setting) {
        let excused = setting.policy == Policy::Accept && now < self.parted_until;
        let owners = (0..nodes.len()).filter(|n| {
            // A machine that is stopped completely answers nobody.
            let node = &nodes[*n];
            let silent = now < self.records[*n].gated_until && node.local(now) >= node.gate;
            node.acts && node.paused.is_none() && !silent && now >= self.records[*n].grace
        });
        if owners.count() > 1 && !excused {
            self.breaks(Broken::TwoOwners);
        }
        for (n, node) in nodes.iter().enumerate() {
            let late = self.records[n].stops_by.is_some_and(|by| now > by);
            if node.acts && !node.stands() && late {
                self.breaks(Broken::LateYield);
            }
        }
    }

    /// Updates the history at the end of a tick.
    pub(crate) fn sum_up(state: &mut State, mended: bool, setting: &Setting) {
        let State { now, nodes, judge, resizing, .. } = state;
        let members = resizing.map_or(nodes.len(), crate::resize::Resizing::members);
        for (n, node) in nodes.iter().enumerate() {
            let Some(brain) = &node.brain else { continue };
            let view = brain.engine.view().map_or(0, |view| view.epoch);
            if view > 0 && view < judge.records[n].view {
                judge.breaks(Broken::EpochFell);
            }
            judge.records[n].view = judge.records[n].view.max(view);
            let all = brain.engine.view().is_some_and(|view| view.members.len() == nodes.len());
            if all && node.incarnations > 1 {
                judge.mark(Mark::Rebooted);
            }
        }
        let picture = digest(&nodes.iter().map(picture).collect::<Vec<_>>());
        let same = picture == judge.picture;
        judge.picture = picture;
        let calm = same && is_calm(&nodes[..members], mended, setting);
        judge.calm = if calm { (judge.calm + 1).min(CALM) } else { 0 };
        judge.mended_since = match judge.mended_since {
            _ if !mended => None,
            None => Some(*now),
            since => since,
        };
        let overdue = judge.mended_since.is_some_and(|since| *now >= since + SETTLES * TICK);
        if overdue && judge.calm == 0 {
            judge.breaks(Broken::NeverSettled);
        }
    }
}

/// The state of a node that others can see.
fn picture(node: &Node) -> impl std::hash::Hash + use<> {
    let engine = node.brain.as_ref().map(|brain| &*brain.engine);
    (
        node.on(),
        node.acts,
        engine.and_then(kodo_engine::Engine::view),
        engine.map(kodo_engine::Engine::role),
        engine.map(|engine| engine.claim(GROUP)),
    )
}

/// All running nodes are in one view, and one of them runs the group. Without faults it must be the
/// preferred node, except after a planned move, or where damping after a move for reachability
/// delays the failback for longer than a search can wait.
fn is_calm(nodes: &[Node], mended: bool, setting: &Setting) -> bool {
    let running = || nodes.iter().filter(|node| node.runs());
    let view = |node: &Node| node.brain.as_ref().and_then(|brain| brain.engine.view());
    let one_view = running()
        .all(|node| view(node).is_some_and(|view| view.members.len() == running().count()))
        && running().map(view).all(|other| other == running().next().and_then(view));
    let owners: Vec<usize> = (0..nodes.len()).filter(|n| nodes[*n].acts).collect();
    let [owner] = owners[..] else { return false };
    let up = nodes[owner]
        .brain
        .as_ref()
        .is_some_and(|brain| brain.engine.group(GROUP).state == RunState::Started);
    one_view
        && up
        && (owner == 0 || !mended || setting.policy == Policy::Ping || setting.budget.moves > 0)
}
