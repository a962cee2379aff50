//! Carries out the outputs of the node.

use std::time::Duration;

use kodo_engine::surface::ResetReason;
use kodo_node::ResetCause;
use kodo_node::io::{
    ActError, Action, Drill, HaltAction, Input, Output, Reply, ServiceId, Token, VipIndex,
};
use kodo_processes::console::ToConsole;
use kodo_processes::net::ToNet;
use kodo_processes::probe::Target;
use kodo_processes::svc::ToSvc;
use kodo_processes::volume::ToVolume;
use kodo_processes::{Process, admin as relay};
use kodo_settings::service::ProbeKind;
use kodo_sys::machine;

use super::Pid1;
use crate::last_words;

/// Time for the last lines to appear on a slow console before the machine stops.
const CONSOLE_FLUSH: Duration = Duration::from_millis(300);

impl Pid1 {
    /// Carries out all outputs of the node.
    pub(super) fn perform_outputs(&mut self) {
        while let Some(output) = self.node.poll() {
            self.perform(output);
        }
    }

    fn perform(&mut self, output: Output) {
        if let Output::Probe(token, service) = output {
            self.changes.files.record_check_start(token, service);
        }
        match output {
            Output::Packet(port, frame) => self.network.ports.send(port, &frame),
            Output::Serial(line, bytes) => self.transmit(line, &bytes),
            Output::Act(token, action) => {
                if let Err(error) = self.act(token, action) {
                    self.node.handle(kodo_sys::clock::boottime(), Input::Done(token, Err(error)));
                }
            }
            // If the probe process does not accept a request, there is no answer, which counts as a
            // failed probe.
            Output::Probe(token, service) if self.is_checked_by_svc(service) => {
                // The same is true of the svc helper.
                let _ = self.processes.send(Process::Svc, &ToSvc::Probe(token, service));
            }
            Output::Probe(token, service) => {
                let ask =
                    kodo_processes::probe::ToProbe::Ask(kodo_processes::probe::ProbeRequest {
                        token,
                        service,
                        routes: self.node.is_on_trial(service),
                    });
                self.processes.try_send(Process::Probe, &ask);
            }
            Output::Examine(service, _) if self.may_have_lost_check(service) => {}
            Output::Examine(service, symptom) => {
                // Without an answer, the service has its `busy_timeout`.
                let _ = self.processes.send(Process::Svc, &ToSvc::Examine(service, symptom));
            }
            Output::Reply(token, answer) => self.reply(token, self.node.reply(answer)),
            Output::Staged(token, verdict) => self.handle_stage_verdict(token, verdict),
            Output::Adopted(hash) => self.handle_adopted(hash),
            Output::Trial(task) => self.perform_trial(task),
            Output::Defer => self.defer_new_clients(),
            Output::Gate(vip, passage) => self.network.gate.set(vip, passage),
            Output::Routes => self.announce_routes(),
            Output::PassPeerings(until) => self.network.gate.pass_peerings(until),
            Output::Disconnect(vips) => {
                // `vips` has one bit for each VIP.
                let vips = (0..128).filter(|vip| vips & 1 << vip != 0).map(VipIndex);
                let addresses = vips.flat_map(|vip| self.addresses(vip)).collect();
                // If the helper takes no requests it is stuck, and its overdue answers show that.
                let _ = self.processes.send(Process::Net, &ToNet::Disconnect(addresses));
            }
            Output::GoAlone(volume) => self.go_alone(volume),
            Output::Fence(node) => self.fence(node),
            Output::QueryPower(node) => {
                // Without an answer, the node asks again.
                self.processes
                    .try_send(Process::Fence, &kodo_processes::fence::ToFence::Query(node));
            }
            Output::CountFrames(port) => {
                if let Some(frames) = self.network.ports.received(port) {
                    self.node.handle(kodo_sys::clock::boottime(), Input::Frames(port, frames));
                }
            }
            Output::Persist(serial, table) => self.persist(serial, &table),
            Output::FeedWatchdog => self.feed_watchdog(),
            Output::Reset(fatal) => self.reset(fatal),
            Output::Halt(halt) => self.halt(halt),
            Output::Log(line) => {
                self.monitoring.panel.event_at = line.at;
                self.machine.stalls.record_stall(&line.fact);
                self.processes.log(line);
            }
            Output::Reload(service) => self.changes.files.request_reload(service),
            Output::Drill(drill) => self.drill(drill),
        }
    }

    /// Whether the svc helper checks this service, by its agent or a program beside it.
    fn is_checked_by_svc(&self, service: ServiceId) -> bool {
        let target = self.plan.duties.probe.services.get(usize::from(service.0));
        matches!(target, Some(Some(Target { kind: ProbeKind::Exec(_) | ProbeKind::Agent, .. })))
    }

    /// Whether the probe process may have exited during a service's last health check. A missing
    /// result is then no evidence against the service.
    fn may_have_lost_check(&self, service: ServiceId) -> bool {
        let target = self.plan.duties.probe.services.get(usize::from(service.0));
        let timeout = target.and_then(Option::as_ref).map_or(Duration::ZERO, |probe| probe.timeout);
        !self.is_checked_by_svc(service) && !self.processes.has_run_for(Process::Probe, 2 * timeout)
    }

    /// Sends an action to its helper.
    fn act(&mut self, token: Token, action: Action) -> Result<(), ActError> {
        let sent = match action {
            Action::Bind(vip, selection) | Action::Rebind(vip, selection) => {
                return self.bind(token, vip, selection);
            }
            Action::Flush(vip) => {
                self.flush(token, vip);
                Ok(())
            }
            Action::Drain(service) => {
                let ports = self.ports_of(service).collect();
                self.processes.send(Process::Net, &ToNet::Drain(token, Vec::new(), ports))
            }
            Action::DrainVip(vip) => {
                let ports = self.node.services_behind(vip).flat_map(|id| self.ports_of(id));
                let order = ToNet::Drain(token, self.addresses(vip).collect(), ports.collect());
                self.processes.send(Process::Net, &order)
            }
            Action::Unbind(vip) => {
                return self.unbind(token, vip);
            }
            action @ (Action::Mount(..) | Action::Unmount(_)) => {
                if !self.storage.has_volumes() {
                    return Err(ActError::Absent);
                }
                self.processes.send(Process::Volume, &ToVolume::Act(token, action))
            }
            action if self.hold_for_files(token, &action) => Ok(()),
            action => self.processes.send(Process::Svc, &ToSvc::Act(token, action)),
        };
        // A helper that accepts no more requests counts as one that does not answer.
        sent.map_err(|_| ActError::Overdue)
    }

    /// Forwards a reply to the admin process. The status that PID 1 has requested itself drives the
    /// regular checks instead.
    fn reply(&mut self, token: Token, reply: Reply) {
        match reply {
            Reply::Status(status) if Pid1::is_own(token) => {
                self.judge_image(&status);
                self.update_replication_routes(&status);
                self.send_situations(&status);
                self.suspend_hung_task_panic(&status);
                self.watch_balancers(&status);
                self.watch_proxies(&status);
                self.publish_marks(&status.marks);
                self.watch_journal(&status);
                if self
                    .monitoring
                    .panel
                    .claim_redraw(status.uptime, (status.sees, status.maintenance))
                {
                    self.processes.try_send(
                        Process::Console,
                        &ToConsole::Status(status.into(), self.console_machine_status().into()),
                    );
                }
            }
            _ if Pid1::is_own(token) => {}
            reply => {
                self.processes.try_send(
                    Process::Admin,
                    &relay::FromNode::Reply { token, reply: Box::new(reply) },
                );
            }
        }
    }

    /// Stops the machine. Everything of the cluster is down in order, so nothing here is urgent.
    fn halt(&mut self, halt: HaltAction) {
        self.record_shutdown();
        kodo_sys::clock::sleep(CONSOLE_FLUSH);
        let result = match halt {
            HaltAction::PowerOff => {
                self.disarm_watchdog();
                machine::power_off()
            }
            HaltAction::Reboot => {
                self.extend_watchdog();
                machine::reset()
            }
        };
        panic!("the machine does not stop: {result:?}");
    }

    /// Resets the machine at once.
    pub(super) fn reset(&mut self, reason: ResetReason) -> ! {
        self.network.gate.close();
        self.announce_reset(ResetCause::Fatal(reason));
        last_words::reset(reason)
    }

    /// Sends the other nodes the cause of the reset that follows.
    fn announce_reset(&mut self, cause: ResetCause) {
        for (port, frame) in self.node.reset_notices(cause) {
            self.network.ports.send(port, &frame);
        }
    }

    /// Causes the failure that a drill asks for.
    fn drill(&mut self, drill: Drill) {
        if drill != Drill::ServiceKill {
            self.announce_reset(ResetCause::Drill(drill));
        }
        match drill {
            Drill::ServiceKill => {
                let _ = self.processes.send(Process::Svc, &ToSvc::Drill);
            }
            Drill::KernelPanic => {
                let _ = machine::panic_kernel();
            }
            Drill::Pid1Stuck => loop {
                core::hint::spin_loop();
            },
            Drill::Pid1Dies => std::process::abort(),
        }
    }
}
