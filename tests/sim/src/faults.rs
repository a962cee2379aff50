//! Begins and ends faults, and gives operators' commands to nodes.

use core::time::Duration;

use kodo_engine::surface::{Command, RunState};
use kodo_engine::{GroupId, NodeId};
use kodo_node::io::{Drill, HaltAction, Input, Reply, Request, Token};
use kodo_node::status::{Name as Text, NodeStatus};
use kodo_node::{Node, NodeStagingError, RequestResult};

use crate::cluster::{self, LAN_PORT};
use crate::inject::Injector;
use crate::machine::Machine;
use crate::plan::{ClusterVariant, Fault, Machine as Name, OperatorCommand};
use crate::queue::{Event, MachineEvent};
use crate::story::{Timestamp, VipName};
use crate::world::World;

/// The group of commands that name none.
const GROUP: GroupId = GroupId(0);

impl World {
    /// Begins the fault of the episode at this position.
    pub(crate) fn begin_fault(&mut self, at: usize) {
        let now = self.now();
        let episode = self.plan.episodes[at].clone();
        let fault = episode.fault;
        if fault.is_instant() {
            self.story.log_world(now, format_args!("{fault}"));
        } else {
            self.story.log_world(now, format_args!("{fault}, until {}", Timestamp(episode.until)));
        }
        match fault {
            Fault::Crash(id, wait) => self.panic_kernel(id, wait),
            Fault::ServiceCrash(id) => self.crash_services(id),
            Fault::Operator(id, wish) => self.send_command(id, wish),
            Fault::Mishap(id, mishap) => {
                self.schedule_event(id, Duration::ZERO, MachineEvent::Mishap(mishap));
            }
            _ => {
                self.active[at] = true;
                self.injectors[at] = match fault {
                    Fault::Flap(..) => Some(Injector::Flap { down: false }),
                    Fault::CrashLoop(..) => Some(Injector::Crashes),
                    Fault::Replay { .. }
                    | Fault::Forge { .. }
                    | Fault::Junk { .. }
                    | Fault::Noise { .. } => Some(Injector::Frames),
                    _ => None,
                };
                if self.injectors[at].is_some() {
                    self.queue.after(Duration::ZERO, Event::Inject(at));
                }
                if let Fault::Cut(wire) = fault {
                    self.switch.forget_cable(wire);
                }
                self.apply_active_faults();
            }
        }
    }

    /// Ends the fault of the episode at this position.
    pub(crate) fn end_fault(&mut self, at: usize) {
        let now = self.now();
        let fault = self.plan.episodes[at].fault;
        self.story.log_world(now, format_args!("over: {fault}"));
        self.active[at] = false;
        self.injectors[at] = None;
        self.apply_active_faults();
    }

    /// Gives an operator's command to a machine, if its PID 1 runs.
    pub(crate) fn send_command(&mut self, id: usize, wish: OperatorCommand) {
        let operator = Text::try_from("sim").unwrap_or_default();
        let node = |machine: usize| NodeId::from_index(self.machines[machine].plan.node);
        let command = |command| Request::Command { command, operator: operator.clone() };
        let request = match wish {
            OperatorCommand::Stage(file) => {
                let token = self.facts.record_request(id, wish);
                return self.schedule_event(id, Duration::ZERO, MachineEvent::Staged(token, file));
            }
            OperatorCommand::Vouch => return self.vouch(id),
            OperatorCommand::Adopt(file) => {
                command(Command::Adopt(self.files.of(file).file_hash()))
            }
            OperatorCommand::Move(to) => command(Command::Move(GROUP, node(to), false)),
            OperatorCommand::MoveOf(group, to) => {
                command(Command::Move(GroupId::from_index(group), node(to), false))
            }
            OperatorCommand::Standby(of) => command(Command::Standby(node(of), true)),
            OperatorCommand::Online(of) => command(Command::Standby(node(of), false)),
            OperatorCommand::TakeoverAnyway => command(Command::TakeoverAnyway),
            OperatorCommand::Maintenance(on) => command(Command::Maintenance(on)),
            OperatorCommand::Manage(group, yes) => {
                command(Command::Manage(GroupId::from_index(group), yes))
            }
            OperatorCommand::Cleanup => command(Command::Cleanup(GROUP)),
            OperatorCommand::PowerOff => Request::Halt { halt: HaltAction::PowerOff, operator },
            OperatorCommand::Reboot => Request::Halt { halt: HaltAction::Reboot, operator },
            OperatorCommand::Ask => Request::Status,
            OperatorCommand::Restart => {
                Request::Restart { service: kodo_node::status::name("web"), operator }
            }
            OperatorCommand::Reload => Request::Reload { group: GROUP, operator },
            OperatorCommand::Drill => Request::Drill { drill: Drill::ServiceKill, operator },
        };
        let times = if wish == OperatorCommand::Ask { 200 } else { 1 };
        for _ in 0..times {
            let token = self.facts.record_request(id, wish);
            self.schedule_event(
                id,
                Duration::ZERO,
                MachineEvent::OperatorRequest(token, request.clone()),
            );
        }
    }

    /// Whether a request would declare a running node of a cluster with a volume dead. The command
    /// asks whether the silent nodes are off, and with data at stake the operator answers
    /// truthfully.
    pub(crate) fn would_risk_data(&self, id: usize, request: &Request) -> bool {
        let Some(node) = &self.machines[id].node else { return false };
        let is_silent = |other: NodeId| node.engine().role_of(other).is_none();
        matches!(request, Request::Command { command: Command::TakeoverAnyway, .. })
            && self.plan.cluster.volume
            && self
                .machines
                .iter()
                .any(|other| other.power && is_silent(NodeId::from_index(other.plan.node)))
    }

    /// Gives a new cluster file to a node. Its resources get the slots of the active file first, as
    /// in PID 1.
    #[inline(never)]
    pub(crate) fn stage(&mut self, id: usize, token: Token, file: ClusterVariant) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let mut next = cluster::node(self.files.of(file), machine.plan.node);
        let running = machine.adopted.as_deref().unwrap_or(&machine.config);
        let arranged = next.assign_slots(running);
        if let Err(unfit) = arranged {
            let text = format!("{}: the file does not fit the running one: {unfit}", Name(id));
            return self.checks.record_violation("7", now, &text);
        }
        machine.offered = Some((file, Box::new(next.clone())));
        self.step(id, Input::Stage(token, &next));
    }

    /// Activates the stored file after a boot, and lets the node join.
    #[inline(never)]
    pub(crate) fn load_stored(&mut self, id: usize, file: ClusterVariant) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let Some(node) = &mut machine.node else { return };
        let local = machine.clock.local(now);
        let mut next = cluster::node(self.files.of(file), machine.plan.node);
        match next.assign_slots(&machine.config).and_then(|_| node.activate_at_boot(local, &next)) {
            Ok(()) => machine.staged = Some((file, Box::new(next))),
            Err(unfit) => {
                self.checks.record_violation(
                    "7",
                    now,
                    &format!("a stored file is refused: {unfit}"),
                );
            }
        }
        self.drain_outputs(id);
        if let Some(node) = &mut self.machines[id].node {
            node.set_files_loading(local, false);
        }
        self.drain_outputs(id);
    }

    /// Records whether a node accepts a file.
    pub(crate) fn handle_staged(
        &mut self,
        id: usize,
        token: Token,
        verdict: Result<u64, NodeStagingError>,
    ) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let offered = machine.offered.take();
        if verdict.is_ok() {
            machine.staged = offered;
        }
        let wish = self.facts.record_verdict(token, verdict.is_ok());
        let outcome = match verdict {
            Ok(_) => "kept".to_owned(),
            Err(unfit) => format!("refused: {unfit}"),
        };
        self.story.log_world(now, format_args!("{} to {wish:?}: {outcome}", Name(id)));
    }

    /// Records that a node activates the staged file.
    pub(crate) fn handle_adopted(&mut self, id: usize, hash: u64) {
        let now = self.now();
        let machine = &mut self.machines[id];
        let (file, config) = machine.staged.take().unzip();
        machine.stored = file.filter(|_| self.plan.cluster.disks);
        machine.adopted = config;
        let runs = machine.adopted.as_ref().map(|config| config.engine.file_hash);
        if runs != Some(hash) {
            self.checks.record_violation("7", now, "a node adopts what nobody staged there");
        }
        self.facts.record_adoption(now, id, hash);
    }

    /// Records the answer to an operator.
    #[inline(never)]
    pub(crate) fn handle_reply(
        &mut self,
        id: usize,
        token: Token,
        node: &Node,
        answer: RequestResult,
    ) {
        let reply = &node.reply(answer);
        let now = self.now();
        let Some(wish) = self.facts.record_reply(token, reply) else {
            self.checks.record_violation("8", now, "an answer that nobody asked for");
            return;
        };
        if matches!(reply, Reply::Ok { .. } | Reply::Open { .. }) && wish != OperatorCommand::Ask {
            self.checks.handle_accepted_command(now, id, wish, &self.machines);
        }
        if wish != OperatorCommand::Ask {
            let outcome = match reply {
                Reply::Refused(why) => format!("refused: {why:?}"),
                _ => "agreed".to_owned(),
            };
            self.story
                .log_world(now, format_args!("{} to operator's {wish:?}: {outcome}", Name(id)));
        }
    }

    /// Lets operators undo their commands once nothing goes wrong any more.
    pub(crate) fn undo_operator_settings(&mut self) {
        let now = self.now();
        if !self.facts.take_cleanup_turn(now) {
            return;
        }
        for id in 0..self.plan.cluster.nodes {
            let left = self.machines[id].node.as_ref().and_then(|node| {
                let status = node.status();
                let out = |node: &NodeStatus| node.standby || node.quarantined;
                let standby = status.nodes.iter().position(out);
                let unmanaged = status.groups.iter().position(|group| !group.managed);
                let maintenance = status.maintenance.then_some(OperatorCommand::Maintenance(false));
                let managed = unmanaged.map(|group| OperatorCommand::Manage(group, true));
                maintenance.or(managed).or(standby.map(OperatorCommand::Online))
            });
            if let Some(wish) = left
                && self.machines[id].is_pid1_running()
            {
                self.send_command(id, wish);
                return;
            }
        }
    }

    /// The holder of each group, judged from outside; or the reason why the cluster has not
    /// settled.
    pub(crate) fn placement(&self) -> Result<Vec<usize>, String> {
        let nodes = self.plan.cluster.nodes;
        let mut epoch = None;
        for (id, machine) in self.machines[..nodes].iter().enumerate() {
            let Some(node) = &machine.node else {
                return Err(format!("{} is not up", Name(id)));
            };
            let engine = node.engine();
            let Some(view) = engine.view().filter(|view| view.members.len() == nodes) else {
                return Err(format!("{} is not in a view of all {nodes}", Name(id)));
            };
            if *epoch.get_or_insert(view.epoch) != view.epoch {
                return Err(format!("{} is in another view than node1", Name(id)));
            }
            if node.is_deploying() {
                return Err(format!("{} has yet to restart a service", Name(id)));
            }
            for group in 0..self.plan.cluster.group_count() {
                let status = engine.group(GroupId::from_index(group));
                let started = status.state == RunState::Started;
                if started != machine.holds(group) {
                    let name = Name(id);
                    let state = status.state;
                    return Err(format!("{name} says that group {} is {state:?}", group + 1));
                }
            }
        }
        self.check_agent_count()?;
        (0..self.plan.cluster.group_count()).map(|group| self.settled_holder(group)).collect()
    }

    /// Checks that the file's number of agents runs.
    fn check_agent_count(&self) -> Result<(), String> {
        let wanted = usize::from(self.plan.cluster.agents);
        let agent = self.plan.cluster.group_count();
        let runs = |machine: &&Machine| wanted > 0 && machine.serves(agent, self.now());
        match self.machines.iter().filter(runs).count() {
            enough if enough == wanted => Ok(()),
            runs => Err(format!("{runs} agents run, and should be {wanted}")),
        }
    }

    /// The only holder of a group, or the reason why the group has not settled.
    fn settled_holder(&self, group: usize) -> Result<usize, String> {
        let now = self.now();
        let vip = VipName(group);
        let mut holder = None;
        for (id, machine) in self.machines.iter().enumerate() {
            if machine.holds(group) {
                if holder.is_some() {
                    return Err(format!("two machines hold the {vip}"));
                }
                if !machine.ports[usize::from(LAN_PORT)].carrier {
                    return Err(format!("the LAN port of {} has no carrier", Name(id)));
                }
                if !machine.serves_clients(group, now) {
                    return Err(format!("the service on {} is not ready", Name(id)));
                }
                holder = Some(id);
            } else if self.plan.cluster.promotable(group) {
                if id < self.plan.cluster.runners() && !machine.serves(group, now) {
                    return Err(format!("{} has no instance that is ready", Name(id)));
                }
                if machine.has_role(group) {
                    return Err(format!("{} is promoted without the {vip}", Name(id)));
                }
            } else if machine.kernel.services[group].process.is_some() {
                return Err(format!("a service runs on {} without the {vip}", Name(id)));
            }
        }
        holder.ok_or_else(|| format!("nobody holds the {vip}"))
    }
}
