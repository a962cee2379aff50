//! The complete description of a run: the cluster, its machines, the wires, and the schedule of
//! faults.
//!
//! Owns these types only. A plan alone determines a run, bit for bit. Scenarios make plans from
//! seeds, the shrinker removes faults from them, and the corpus keeps them as JSON.

mod text;

use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::clock::At;
pub use text::Machine;

/// The end of a fault that stays.
pub const FOREVER: At = Duration::from_secs(1_000_000);

/// A complete run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The scenario that made it. Its judge also judges the run.
    pub scenario: String,
    /// The seed of all random streams.
    pub seed: u64,
    /// The contents of the cluster file.
    pub cluster: ClusterPlan,
    /// The nodes of the file in their order, then second machines with the same identities, which
    /// have only a LAN cable.
    pub machines: Vec<MachinePlan>,
    /// The quality of wires without faults. Other wires are clean.
    pub wires: Vec<(Wire, WireQuality)>,
    /// The faults.
    pub episodes: Vec<ScheduledFault>,
    /// The end of all faults that pass. From then on the cluster must settle.
    pub healed: At,
    /// If set, operators' settings and the faults that last until [`FOREVER`] stay until the
    /// cluster has kept promise 14 for this long. Only then is everything repaired.
    #[serde(default)]
    pub endures: Option<Duration>,
    /// How long the run goes on after the cluster settled. Nothing may move in that time.
    pub calm: Duration,
    /// How long the client uses a hardware address without an answer before it asks for another
    /// one. `None`: for ever, so that only announcements can change it.
    pub patience: Option<Duration>,
    /// A `kodo apply` for the first group's service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deploy: Option<DeployPlan>,
}

/// A `kodo apply`, and what interrupts it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DeployPlan {
    /// When it begins.
    pub at: At,
    /// Whether the service restarts for it, or only reloads.
    pub restarts: bool,
    /// Whether it also has new BGP peers and a new packet filter.
    pub has_settings: bool,
    /// What is wrong with it.
    pub flaw: Option<VersionDefect>,
    /// This happens after so many steps of the command and the nodes.
    pub cut: Option<(u32, DeployInterruption)>,
}

/// What is wrong with a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionDefect {
    /// It does not start, which its check command shows. A running process ignores it.
    Check,
    /// The same, but the check command's failure proves nothing.
    Start,
    /// It crashes within two seconds.
    Crash,
    /// It fails its health check.
    Unhealthy,
    /// It crashes after its trial, while the command is still at work.
    Late,
    /// The routers refuse its BGP peers.
    Peers,
}

/// What interrupts a deploy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeployInterruption {
    /// The command is killed.
    Command,
    /// The node of that step resets.
    Node,
    /// All nodes do.
    Power,
}

/// The parts of the cluster file that scenarios vary.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterPlan {
    /// The name of a timing profile.
    pub profile: String,
    /// Number of nodes in the file.
    #[serde(default = "pair")]
    pub nodes: usize,
    /// Number of nodes at the end that only vote.
    #[serde(default)]
    pub voters: usize,
    /// Votes of the nodes. Nodes beyond the end of the list have one.
    #[serde(default)]
    pub votes: Vec<u8>,
    /// Which part decides when the nodes do not hear each other.
    #[serde(alias = "ping_decides", deserialize_with = "policy")]
    pub policy: Policy,
    /// Whether a ping group is configured.
    pub pings: bool,
    /// The groups. An empty list stands for one group that may run on every node.
    #[serde(default)]
    pub groups: Vec<GroupPlan>,
    /// Adds a last group, a service without a VIP, that runs on this many nodes at once. 0 leaves
    /// it out.
    #[serde(default)]
    pub agents: u8,
    /// Rules between the groups.
    #[serde(default)]
    pub rules: Vec<Rule>,
    /// The capacity of each node. `None`: no limit.
    #[serde(default)]
    pub capacity: Option<u16>,
    /// The number of deaths that leads to quarantine, and the longest time between two of them.
    #[serde(default)]
    pub quarantine: Option<(u8, Duration)>,
    /// `auto` or `manual`.
    pub auto_failback: bool,
    /// Number of failures after which a group leaves a node.
    pub migration_threshold: u8,
    /// How long failures count.
    pub failure_timeout: Duration,
    /// The hardware watchdog's timeout.
    pub watchdog: Duration,
    /// Whether the nodes have a network of their own: a cable for a pair, else a switch.
    #[serde(default = "yes")]
    pub private: bool,
    /// The speed of the serial lines. `None` leaves them out.
    pub baud: Option<u32>,
    /// Number of serial lines. Each connects a node with the next one, the last node with the
    /// first.
    #[serde(default = "one")]
    pub lines: usize,
    /// The hold-off of the witness after its start.
    #[serde(default = "three_seconds")]
    pub hold_off: Duration,
    /// Every node has a state partition.
    #[serde(default)]
    pub disks: bool,
    /// The first group has a volume that the first two nodes mirror.
    #[serde(default)]
    pub volume: bool,
    /// The witness has a state directory.
    #[serde(default)]
    pub witness_state: bool,
    /// How many millionths the witness's clock runs too fast.
    #[serde(default)]
    pub witness_ppm: i64,
    /// The heartbeats on the LAN use UDP.
    #[serde(default)]
    pub udp: bool,
    /// The nodes' own network is a second LAN, on which each group has a VIP of several addresses.
    #[serde(default)]
    pub inside: bool,
    /// The first group's VIP is routed, and the agents' group has an active-active one.
    #[serde(default)]
    pub router: Option<RouterPlan>,
    /// The first group and the agents' group have real servers, with this `fall` in their health
    /// checks.
    #[serde(default)]
    pub servers: Option<u8>,
    /// The first group's VIP has a balancer.
    #[serde(default)]
    pub balancer: bool,
    /// `keepalive` and `deadtime`, in place of the profile's.
    #[serde(default)]
    pub times: Option<(Duration, Duration)>,
    /// `initdead` and `linkwait`, in place of the defaults.
    #[serde(default)]
    pub boot_wait: Option<Duration>,
}

/// The router of routed VIPs.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RouterPlan {
    /// The longest time for an update, with the repetitions of lost ones.
    pub delay: Duration,
    /// Whether it compares MEDs. Otherwise it keeps its oldest route, unless that one is leaving.
    pub compares_med: bool,
}

/// Which part decides when the nodes do not hear each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Policy {
    /// Every part serves.
    Accept,
    /// A ping group breaks the tie of a pair.
    Ping,
    /// A majority of votes.
    Quorum,
    /// A majority of votes, or the half with the first node.
    QuorumFirst,
    /// A majority of votes, or the half that the witness votes for.
    Witness,
    /// The part that has switched the other nodes off.
    Fence,
}

impl Policy {
    /// Whether the policy guarantees that at most one part serves.
    #[must_use]
    pub fn is_exclusive(self) -> bool {
        !matches!(self, Policy::Accept | Policy::Ping)
    }
}

/// One group: a service and its VIP. Or the service runs on every node, and the group promotes one
/// instance and has the VIP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlan {
    /// Nodes that may run it, most preferred first. Empty: all, in the order of the file.
    pub prefer: Vec<usize>,
    /// It holds data.
    pub guarded: bool,
    /// Its service runs everywhere, and the group promotes an instance.
    #[serde(default)]
    pub promotable: bool,
    /// If not all groups can run, those with the higher priority do.
    #[serde(default)]
    pub priority: i16,
    /// How much of a node's capacity it uses.
    #[serde(default)]
    pub weight: u16,
    /// The delay of its failback after its preferred node returned.
    #[serde(default)]
    pub delay: Option<Duration>,
    /// If it cannot be stopped, it stays where it is, instead of a reset of its node.
    #[serde(default)]
    pub block: bool,
}

/// A rule between two groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rule {
    /// The first group runs only where the second one does.
    Affinity(usize, usize),
    /// They never run on the same node.
    Apart(usize, usize),
    /// The score for running on the same node.
    Worth(usize, usize, i32),
    /// One group starts after the other.
    After {
        /// The first group to start.
        first: usize,
        /// The group that starts after it.
        then: usize,
        /// `then` also stops when `first` stops.
        must: bool,
    },
}

impl Rule {
    /// The two groups.
    #[must_use]
    pub fn groups(&self) -> (usize, usize) {
        match *self {
            Rule::Affinity(one, other) | Rule::Apart(one, other) | Rule::Worth(one, other, _) => {
                (one, other)
            }
            Rule::After { first, then, .. } => (first, then),
        }
    }
}

impl ClusterPlan {
    /// Nodes that run groups.
    #[must_use]
    pub fn runners(&self) -> usize {
        self.nodes - self.voters
    }

    /// Number of services in the file: one for each group, and the agent.
    #[must_use]
    pub fn services(&self) -> usize {
        self.group_count() + usize::from(self.agents > 0)
    }

    /// Number of groups that one node at a time holds.
    #[must_use]
    pub fn group_count(&self) -> usize {
        self.groups.len().max(1)
    }

    /// Nodes that may run a group, most preferred first.
    #[must_use]
    pub fn prefer(&self, group: usize) -> Vec<usize> {
        match self.groups.get(group) {
            Some(group) if !group.prefer.is_empty() => group.prefer.clone(),
            _ => (0..self.runners()).collect(),
        }
    }

    /// Whether a group holds data.
    #[must_use]
    pub fn guarded(&self, group: usize) -> bool {
        self.groups.get(group).is_some_and(|group| group.guarded)
    }

    /// Whether a group promotes an instance of its service.
    #[must_use]
    pub fn promotable(&self, group: usize) -> bool {
        self.groups.get(group).is_some_and(|group| group.promotable)
    }

    /// Votes of a node.
    #[must_use]
    pub fn votes(&self, node: usize) -> u32 {
        self.votes.get(node).map_or(1, |votes| u32::from(*votes))
    }

    /// Votes of all nodes.
    #[must_use]
    pub fn all_votes(&self) -> u32 {
        (0..self.nodes).map(|node| self.votes(node)).sum()
    }

    /// The serial lines, each by the two nodes that it joins.
    #[must_use]
    pub fn line_ends(&self) -> Vec<(usize, usize)> {
        let lines = match (self.baud, self.nodes) {
            (None, _) => 0,
            (_, 2) => self.lines.min(1),
            (_, nodes) => self.lines.min(nodes),
        };
        (0..lines).map(|n| (n, (n + 1) % self.nodes)).collect()
    }
}

fn pair() -> usize {
    2
}

fn one() -> usize {
    1
}

fn three_seconds() -> Duration {
    Duration::from_secs(3)
}

fn yes() -> bool {
    true
}

/// Old plans, which had only pairs, have a flag that says whether pings decide.
fn policy<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Policy, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum PolicyOrFlag {
        Pings(bool),
        Policy(Policy),
    }
    Ok(match PolicyOrFlag::deserialize(from)? {
        PolicyOrFlag::Pings(true) => Policy::Ping,
        PolicyOrFlag::Pings(false) => Policy::Accept,
        PolicyOrFlag::Policy(policy) => policy,
    })
}

/// One machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MachinePlan {
    /// The node of the file.
    pub node: usize,
    /// When its power comes on. `None`: only in the healed phase.
    pub power_on: Option<At>,
    /// Time from power-on or reset to PID 1.
    pub boot: Duration,
    /// Its boot clock when PID 1 starts.
    pub uptime: Duration,
    /// How many millionths its clock runs too fast.
    pub ppm: i64,
    /// The longest time between an event and PID 1 running.
    pub wake: Duration,
    /// Time from a plugged cable to carrier.
    pub negotiation: Duration,
    /// Whether its ports lose carrier while it resets.
    pub drops_link_on_reset: bool,
    /// Its cluster file.
    pub file: ClusterVariant,
    /// Time from exec to a service that answers.
    pub startup: Duration,
}

/// A variant of the cluster file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterVariant {
    /// The normal file.
    Same,
    /// It differs in a detail.
    Changed,
    /// It has a longer deadtime, and so a longer lease.
    Slower,
    /// It has another service in the first group.
    Remade,
    /// Its routed VIP has a second address.
    Grown,
    /// It also accepts a new key.
    BothKeys,
    /// It accepts both keys and signs with the new one.
    Turned,
    /// It accepts only the new key.
    NewKey,
}

/// A cable. "Out" is the direction away from its first end, which is the machine's end unless
/// stated otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Wire {
    /// Between the two nodes of a pair. The first node has the first end.
    Crossover,
    /// The null-modem cable of a pair. The first node has the first end.
    Serial,
    /// From a machine to the switch.
    Lan(usize),
    /// From the gateway and client to the switch.
    Host,
    /// From a node to the switch of the nodes' own network, in a cluster of more than two.
    Private(usize),
    /// From a node to the next one's serial port, in a cluster of more than two.
    Line(usize),
    /// From the witness to the switch.
    Witness,
}

/// A direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// Away from the cable's first end, or from the first machines.
    Out,
    /// The opposite direction.
    In,
    /// Both ways.
    Both,
}

/// The networks that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CutScope {
    /// The LAN.
    Lan,
    /// The nodes' own network.
    Private,
    /// Both, and the serial lines.
    All,
    /// The same, but only heartbeats are stopped.
    Heartbeats,
    /// The same, but only the replication of a volume is stopped.
    Replication,
}

/// The number of the gateway and client among the machines.
pub(crate) const HOST: usize = 62;
/// The number of the witness among the machines.
pub(crate) const WITNESS: usize = 63;

/// A set of machines and other stations of the LAN, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineSet(pub u64);

impl MachineSet {
    /// Gateway and client.
    pub const HOST: MachineSet = MachineSet(1 << HOST);
    /// The witness.
    pub const WITNESS: MachineSet = MachineSet(1 << WITNESS);

    /// Only this machine.
    #[must_use]
    pub fn only(machine: usize) -> MachineSet {
        MachineSet(1 << machine)
    }

    /// Whether the set contains a machine.
    #[must_use]
    pub fn has(self, machine: usize) -> bool {
        self.0 & (1 << machine) != 0
    }

    /// The set without this machine.
    #[must_use]
    pub fn without(self, machine: usize) -> MachineSet {
        MachineSet(self.0 & !(1 << machine))
    }

    /// The machines in the set.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..64).filter(move |machine| self.has(*machine))
    }
}

impl FromIterator<usize> for MachineSet {
    fn from_iter<T: IntoIterator<Item = usize>>(machines: T) -> MachineSet {
        MachineSet(machines.into_iter().fold(0, |set, machine| set | 1 << machine))
    }
}

/// The quality of a wire. Chances are in thousandths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WireQuality {
    /// Chance that a frame is lost.
    pub loss: u32,
    /// Chance that it arrives twice.
    pub duplicate: u32,
    /// Chance that a few of its bits change.
    pub corrupt: u32,
    /// Chance that later frames overtake it.
    pub reorder: u32,
    /// The shortest delay.
    pub delay: Duration,
    /// The longest additional delay.
    pub jitter: Duration,
}

/// A fault with its time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScheduledFault {
    /// The beginning.
    pub from: At,
    /// The end. Faults of a single instant ignore it.
    pub until: At,
    /// The fault.
    pub fault: Fault,
}

/// A fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// The cable is pulled: carrier drops at both ends.
    Cut(Wire),
    /// Carrier stays, but nothing passes in this direction.
    Mute(Wire, Direction),
    /// The wire becomes worse than usual.
    Rough(Wire, WireQuality),
    /// Carrier comes and goes with this period.
    Flap(Wire, Duration),
    /// The switch passes everything but heartbeats.
    EatHeartbeats,
    /// Frames of some machines do not reach others.
    Apart {
        /// The first machines.
        these: MachineSet,
        /// The second machines.
        those: MachineSet,
        /// Out: nothing passes from the first to the second. In: nothing passes back.
        way: Direction,
        /// The networks.
        on: CutScope,
    },
    /// The witness's host loses its power. It comes back at the end, and has forgotten its votes.
    WitnessDark,
    /// The same, and its state directory is empty afterwards.
    WitnessWiped,
    /// The witness is restarted without its state directory, and at the end with it.
    WitnessWithoutState,
    /// The witness is restarted at the end, with its state directory from the beginning.
    WitnessSnapshot,
    /// The witness's host stalls, and so does its clock.
    WitnessPause,
    /// The witness's host stalls, but its clock does not.
    WitnessStall,
    /// Random bytes reach a node on its serial lines.
    Noise {
        /// The node.
        to: usize,
        /// The time between two bursts.
        every: Duration,
    },
    /// The machine loses its power. It comes back at the end.
    PowerCut(usize),
    /// The kernel panics, and resets after this long. Nothing answers meanwhile.
    Crash(usize, Duration),
    /// The hypervisor stops the machine and its clocks.
    Pause(usize),
    /// The machine stalls, but its clocks do not.
    Stall(usize),
    /// PID 1 makes no progress, but the kernel goes on.
    Stuck(usize),
    /// PID 1 is woken up late, by up to this much.
    Sluggish(usize, Duration),
    /// Another host on the LAN answers for the VIP.
    Stranger,
    /// The service's main process dies, once.
    ServiceCrash(usize),
    /// It dies again and again, with this period, as when the node lacks memory.
    CrashLoop(usize, Duration),
    /// The service accepts and never answers.
    ServiceHang(usize),
    /// The service ignores TERM.
    IgnoreTerm(usize),
    /// The service cannot be killed: it sleeps in the kernel.
    Unkillable(usize),
    /// The service cannot be executed.
    NoExec(usize),
    /// The hook that promotes or demotes the service never ends.
    HookHang(usize),
    /// The helper that binds addresses takes this much longer.
    SlowNet(usize, Duration),
    /// The helper that binds addresses does not answer.
    DeadNet(usize),
    /// The helper cannot bind addresses: EADDRNOTAVAIL.
    RefusedNet(usize),
    /// The machine's state partition does not answer.
    HungDisk(usize),
    /// The disk of the machine's replica does not answer.
    StalledVolume(usize),
    /// It answers with errors.
    FailedVolume(usize),
    /// Nobody reaches the machine's management controller.
    NoFence(usize),
    /// The machine reaches none of the real servers.
    NoServers(usize),
    /// The router refuses the machine's BGP session.
    NoSession(usize),
    /// The machine's BGP speaker takes no changes, and goes on announcing.
    DeafSpeaker(usize),
    /// A flood follows the first group's VIP. On the machine that has it, this many thousandths of
    /// the answers to pings are lost, and the others are this late.
    Flood(u32, Duration),
    /// Something happens inside a machine, once.
    Mishap(usize, TransientFault),
    /// Recorded frames are sent to a node again.
    Replay {
        /// The receiving machine.
        to: usize,
        /// The recording.
        what: ReplaySource,
        /// The time between two frames.
        every: Duration,
    },
    /// Frames of this cluster, signed with a wrong key, are sent to a node.
    Forge {
        /// The receiving machine.
        to: usize,
        /// The time between two frames.
        every: Duration,
    },
    /// Random bytes are sent to a node as Ethernet frames of kodo's type.
    Junk {
        /// The receiving machine.
        to: usize,
        /// The time between two frames.
        every: Duration,
    },
    /// An operator gives a command to a node, once.
    Operator(usize, OperatorCommand),
}

/// An event inside a machine, from which it recovers by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransientFault {
    /// A helper dies without which nothing can be stopped.
    HelperDies,
    /// The helper of the BGP speaker dies, and is restarted.
    SpeakerDies,
    /// The state partition disappears, and is found again.
    DiskVanishes,
    /// The driver of the LAN port is reloaded.
    PortVanishes,
    /// A sensor reports heat.
    Heat,
    /// The services of the volume are held down for an export.
    Export,
    /// The power button is pressed.
    PowerButton,
    /// An update reboots the machine if the cluster can do without it.
    Update,
}

/// The recording to replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplaySource {
    /// Frames of the other nodes in this incarnation, which were already delivered.
    Peers,
    /// Frames from before the receiver's, or the sender's, present incarnation.
    EarlierLife,
    /// The receiver's own frames.
    Own,
}

/// An operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperatorCommand {
    /// Move the first group to a node.
    Move(usize),
    /// Move any group (the first number) to a node.
    MoveOf(usize, usize),
    /// Put a node on standby.
    Standby(usize),
    /// End a node's standby.
    Online(usize),
    /// Declare the silent nodes dead.
    TakeoverAnyway,
    /// Reset the fail counts.
    Cleanup,
    /// Leave the cluster in order, and power off.
    PowerOff,
    /// Leave the cluster in order, and reboot.
    Reboot,
    /// Begin or end maintenance.
    Maintenance(bool),
    /// Manage a group, or only watch it.
    Manage(usize, bool),
    /// Request the status many times. Requests must do no harm.
    Ask,
    /// Stage this cluster file.
    Stage(ClusterVariant),
    /// Use this cluster file.
    Adopt(ClusterVariant),
    /// Restart the first group's service.
    Restart,
    /// Send the first group's service its reload signal.
    Reload,
    /// Let the replica on this machine write alone.
    Vouch,
    /// Kill the services, as a drill.
    Drill,
}

impl Plan {
    /// The cluster files of this run.
    pub(crate) fn files(&self) -> impl Iterator<Item = ClusterVariant> + '_ {
        let machines = self.machines.iter().map(|machine| machine.file);
        let commanded = self.episodes.iter().filter_map(|episode| match episode.fault {
            Fault::Operator(_, OperatorCommand::Stage(file) | OperatorCommand::Adopt(file)) => {
                Some(file)
            }
            _ => None,
        });
        [ClusterVariant::Same].into_iter().chain(machines).chain(commanded)
    }

    /// Whether operators order another cluster file.
    pub(crate) fn changes_file(&self) -> bool {
        let commanded = |episode: &ScheduledFault| {
            matches!(episode.fault, Fault::Operator(_, OperatorCommand::Adopt(_)))
        };
        self.episodes.iter().any(commanded)
    }
}

impl Fault {
    /// Whether it happens in one instant.
    #[must_use]
    pub fn is_instant(&self) -> bool {
        matches!(
            self,
            Fault::Crash(..) | Fault::ServiceCrash(_) | Fault::Operator(..) | Fault::Mishap(..)
        )
    }

    /// Whether it names a machine, other than in a set of machines.
    #[must_use]
    pub fn concerns(&self, machine: usize) -> bool {
        let ends = |wire: &Wire| match wire {
            Wire::Lan(at) | Wire::Private(at) | Wire::Line(at) => *at == machine,
            Wire::Crossover | Wire::Serial | Wire::Host | Wire::Witness => false,
        };
        match self {
            Fault::Cut(wire)
            | Fault::Mute(wire, _)
            | Fault::Rough(wire, _)
            | Fault::Flap(wire, _) => ends(wire),
            Fault::PowerCut(at)
            | Fault::Crash(at, _)
            | Fault::Pause(at)
            | Fault::Stall(at)
            | Fault::Stuck(at)
            | Fault::Sluggish(at, _)
            | Fault::ServiceCrash(at)
            | Fault::CrashLoop(at, _)
            | Fault::ServiceHang(at)
            | Fault::IgnoreTerm(at)
            | Fault::Unkillable(at)
            | Fault::NoExec(at)
            | Fault::HookHang(at)
            | Fault::SlowNet(at, _)
            | Fault::DeadNet(at)
            | Fault::RefusedNet(at)
            | Fault::HungDisk(at)
            | Fault::StalledVolume(at)
            | Fault::FailedVolume(at)
            | Fault::NoFence(at)
            | Fault::NoServers(at)
            | Fault::NoSession(at)
            | Fault::DeafSpeaker(at)
            | Fault::Mishap(at, _)
            | Fault::Noise { to: at, .. }
            | Fault::Replay { to: at, .. }
            | Fault::Forge { to: at, .. }
            | Fault::Junk { to: at, .. } => *at == machine,
            Fault::Operator(at, wish) => {
                let of = match wish {
                    OperatorCommand::Move(to)
                    | OperatorCommand::MoveOf(_, to)
                    | OperatorCommand::Standby(to)
                    | OperatorCommand::Online(to) => Some(*to),
                    _ => None,
                };
                *at == machine || of == Some(machine)
            }
            Fault::EatHeartbeats
            | Fault::Apart { .. }
            | Fault::WitnessDark
            | Fault::WitnessWiped
            | Fault::WitnessWithoutState
            | Fault::WitnessSnapshot
            | Fault::WitnessPause
            | Fault::WitnessStall
            | Fault::Flood(..)
            | Fault::Stranger => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_plan_with_ping_decides_loads() {
        let old = serde_json::json!({
            "profile": "default",
            "ping_decides": true,
            "pings": true,
            "auto_failback": false,
            "migration_threshold": 3,
            "failure_timeout": { "secs": 20, "nanos": 0 },
            "watchdog": { "secs": 2, "nanos": 0 },
            "baud": 115_200,
        });
        let plan: ClusterPlan = serde_json::from_value(old).expect("a plan");
        assert_eq!((plan.nodes, plan.policy), (2, Policy::Ping));
        assert_eq!(plan.line_ends(), [(0, 1)]);
        let again = serde_json::to_value(&plan).expect("JSON");
        let again: ClusterPlan = serde_json::from_value(again).expect("a plan");
        assert_eq!(again.policy, Policy::Ping);
    }

    #[test]
    fn machine_set_displays_names() {
        let part: MachineSet = [0, 2].into_iter().collect();
        assert_eq!(part.to_string(), "node1,node3");
        assert_eq!(MachineSet::WITNESS.to_string(), "witness");
    }
}
