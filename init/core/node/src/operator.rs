//! Handles operators' requests, which the admin process relays.
//!
//! An operator gets the answer before a drill breaks the node or a halt stops it.

use core::fmt::{self, Write as _};

use heapless::String;
use kodo_engine::surface::{Ack, Command, Refusal, ResourceReport};
use kodo_engine::{Config, GroupId, NodeId, NodeSet, Now};
use kodo_resource::service::{RestartRefusal, ServiceIndex, State};

use crate::answer::{AnswerKind, RequestResult};
use crate::config::ResourceTarget;
use crate::fact::{EventKind, LogClass};
use crate::ids::{ServiceId, Token};
use crate::io::{Output, Reply, Request, RequestRefusal};
use crate::limits;
use crate::node::Node;

/// For a request that concerns this node only and is not stored.
const LOCAL_ACK: Ack = Ack { nodes: 1, disks: NodeSet::EMPTY };

impl Node {
    /// Handles an operator's request. [`Node::poll_operator`] answers it.
    pub(crate) fn handle_request(&mut self, token: Token, request: Request) {
        let answer = match request {
            Request::Status => AnswerKind::Status,
            Request::Log { from } => AnswerKind::Log { from },
            Request::Command { command, operator } => {
                let result = self.engine.handle_command(self.now, command);
                let move_blocker = match (command, result) {
                    (Command::Move(group, node, _), Ok(_)) => self.engine.move_blocker(group, node),
                    _ => None,
                };
                let config = &self.config.engine;
                self.log.write_with(self.now, LogClass::INFO, |out| {
                    write!(out, "operator {operator}: ")?;
                    write_command(out, config, command)?;
                    match result {
                        Ok(ack) => write!(
                            out,
                            ": accepted, sent to {} node(s), to be stored on disk by {}",
                            ack.nodes,
                            ack.disks.len()
                        ),
                        Err(refusal) => {
                            let member = match refusal {
                                Refusal::NotStaged(node) => config.nodes[node.index()].as_str(),
                                _ => "",
                            };
                            write!(
                                out,
                                ": refused: {}",
                                RequestRefusal::Engine(refusal).reason(member)
                            )
                        }
                    }
                });
                match (result, move_blocker) {
                    (Ok(ack), None) => AnswerKind::Ok(ack),
                    (Ok(ack), Some(move_blocker)) => {
                        self.log.write_with(self.now, LogClass::WARN, |out| {
                            self.engine.move_blocker_text(&move_blocker, out)
                        });
                        AnswerKind::Open(ack, move_blocker)
                    }
                    (Err(refusal), _) => AnswerKind::Refused(RequestRefusal::Engine(refusal)),
                }
            }
            Request::Drill { drill, operator } if self.config.drills => {
                let text = format_args!("operator {operator}: drill {drill}");
                self.log.write(self.now, LogClass::alert(EventKind::Command, ""), text);
                self.drill = Some((self.now + limits::DRILL_DELAY, drill));
                AnswerKind::Ok(LOCAL_ACK)
            }
            Request::Drill { drill, operator } => {
                let why = RequestRefusal::DrillsForbidden.reason("");
                let text = format_args!("operator {operator}: drill {drill}: refused: {why}");
                self.log.write(self.now, LogClass::WARN, text);
                AnswerKind::Refused(RequestRefusal::DrillsForbidden)
            }
            Request::Reload { group, operator } => {
                let signalled = self.reload_group(group);
                let name = self.config.engine.groups.get(group.index());
                let name = name.map_or("unknown group", |group| group.name.as_str());
                let text = format_args!(
                    "operator {operator}: reload {name}: {signalled} service(s) signalled"
                );
                self.log.write(self.now, LogClass::INFO, text);
                match signalled {
                    0 => AnswerKind::Refused(RequestRefusal::NothingToReload),
                    _ => AnswerKind::Ok(LOCAL_ACK),
                }
            }
            Request::Restart { service, operator } => {
                let result = self.request_service_restart(&service);
                self.log.write_with(self.now, LogClass::INFO, |out| {
                    write!(out, "operator {operator}: restart {}", service.escape_debug())?;
                    result.or_else(|why| write!(out, ": refused: {}", why.reason("")))
                });
                result.map_or_else(AnswerKind::Refused, |()| AnswerKind::Ok(LOCAL_ACK))
            }
            Request::Halt { halt, operator } => {
                self.begin_shutdown(halt, &operator);
                AnswerKind::Ok(LOCAL_ACK)
            }
        };
        self.answer = Some((token, RequestResult(answer)));
    }

    /// Sets or clears a mark, which all nodes learn and store. Drain [`Node::poll`] afterwards.
    ///
    /// # Errors
    /// If there is no room for it, or this node is not a member.
    pub fn set_mark(&mut self, now: Now, mark: u32, is_set: bool) -> Result<(), Refusal> {
        self.now = self.now.max(now);
        if self.engine.marks().any(|known| known == mark) == is_set {
            return Ok(());
        }
        self.engine.handle_command(self.now, Command::Mark(mark, is_set)).map(drop)
    }

    /// Queues the restart of the service with this name. It stops once its requests have drained.
    fn request_service_restart(&mut self, name: &str) -> Result<(), RequestRefusal> {
        let found = self.supervisor.services().find(|(_, config, _)| config.name == name);
        let (service, ..) = found.ok_or(RequestRefusal::NothingToRestart)?;
        self.supervisor.may_restart(service).map_err(|why| match why {
            RestartRefusal::NotRunning => RequestRefusal::NothingToRestart,
            RestartRefusal::Promoted => RequestRefusal::Promoted,
        })?;
        self.deferrals.request_restart(service);
        self.report_restart(service);
        Ok(())
    }

    /// Reports the restart of a promotable instance to the engine, which ends its role without a
    /// failure. Otherwise the group that promotes it could move here meanwhile, and be banned for a
    /// failed promotion.
    pub(crate) fn report_restart(&mut self, service: ServiceIndex) {
        if self.resource_of(ResourceTarget::Role(ServiceId(service.0))).is_some() {
            self.restarting |= 1 << service.0;
            self.report(self.service_resource(ServiceId(service.0)), ResourceReport::Restarting);
        }
    }

    /// Reports to the engine one instance that runs again after a deliberate restart. Returns false
    /// if there is no such instance.
    pub(crate) fn report_restarted(&mut self) -> bool {
        // The services up to the highest bit that is set.
        let mut services = (0..u128::BITS - self.restarting.leading_zeros())
            .filter_map(|service| u8::try_from(service).ok());
        let runs_again = |service: &u8| {
            self.restarting & 1 << service != 0
                && self.supervisor.state(ServiceIndex(*service)) == State::Running
                && !self.deferrals.has_restart_request(ServiceIndex(*service))
        };
        let Some(service) = services.find(runs_again) else { return false };
        self.restarting &= !(1 << service);
        self.report(self.service_resource(ServiceId(service)), ResourceReport::Recovered);
        true
    }

    /// Sends the reload signal to a group's services. Returns how many of them get it.
    fn reload_group(&mut self, group: GroupId) -> usize {
        let members = self.config.engine.groups.get(group.index());
        let members = members.into_iter().flat_map(|group| &group.members);
        let services =
            members.filter_map(|member| match self.config.resources.get(member.index()) {
                // With `mode = "everywhere"` the group has only the service's role as a member.
                Some(ResourceTarget::Service(service) | ResourceTarget::Role(service)) => {
                    Some(ServiceIndex(service.0))
                }
                _ => None,
            });
        services.filter(|service| self.supervisor.reload(*service)).count()
    }

    /// The answer that is due, then the drill or halt that was ordered.
    pub(crate) fn poll_operator(&mut self) -> Option<Output> {
        if let Some((token, answer)) = self.answer.take() {
            return Some(Output::Reply(token, answer));
        }
        if let Some((_, drill)) = self.drill.take_if(|(at, _)| *at <= self.now) {
            return Some(Output::Drill(drill));
        }
        self.poll_halt().map(Output::Halt)
    }

    /// The reply to an operator, from the present state.
    #[must_use]
    pub fn reply(&self, RequestResult(what): RequestResult) -> Reply {
        match what {
            AnswerKind::Status => Reply::Status(self.status()),
            AnswerKind::Log { from } => {
                let (lines, next) = self.log.page(from);
                Reply::Log { lines, next }
            }
            AnswerKind::Ok(Ack { nodes, disks }) => Reply::Ok { nodes, disks },
            AnswerKind::Open(Ack { nodes, disks }, move_blocker) => {
                let mut why = String::new();
                let fits = self.engine.move_blocker_text(&move_blocker, &mut why);
                debug_assert!(fits.is_ok(), "limits::WHY has room");
                Reply::Open { nodes, disks, why }
            }
            AnswerKind::Refused(refused) => Reply::Refused(refused),
        }
    }
}

/// Writes a command with the names of the cluster file, and `unknown` for ids that the file does
/// not have.
fn write_command(out: &mut impl fmt::Write, config: &Config, command: Command) -> fmt::Result {
    let node = |id: NodeId| {
        config.nodes.get(usize::from(id.0)).map_or("unknown node", |name| name.as_str())
    };
    let group = |id: GroupId| {
        config.groups.get(usize::from(id.0)).map_or("unknown group", |group| group.name.as_str())
    };
    match command {
        Command::Standby(id, true) => write!(out, "standby {}", node(id)),
        Command::Standby(id, false) => write!(out, "online {}", node(id)),
        Command::Move(group_id, node_id, false) => {
            write!(out, "move {} to {}", group(group_id), node(node_id))
        }
        Command::Move(group_id, node_id, true) => {
            write!(out, "move {} to {} once", group(group_id), node(node_id))
        }
        Command::Maintenance(true) => out.write_str("maintenance on"),
        Command::Maintenance(false) => out.write_str("maintenance off"),
        Command::Manage(group_id, true) => write!(out, "manage {}", group(group_id)),
        Command::Manage(group_id, false) => write!(out, "unmanage {}", group(group_id)),
        Command::Shrink => out.write_str("shrink"),
        Command::TakeoverAnyway => out.write_str("takeover-anyway"),
        Command::Cleanup(group_id) => write!(out, "cleanup {}", group(group_id)),
        Command::Mark(_, true) => out.write_str("drain a real server"),
        Command::Mark(_, false) => out.write_str("enable a real server"),
        Command::Leave => out.write_str("leave"),
        Command::Adopt(hash) => write!(out, "activate cluster file {hash:016x}"),
    }
}
