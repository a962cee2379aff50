//! What PID 1 does for single processes, beyond their table. Any other process gets the settings
//! that its row names, and may send lines for the log.

use std::path::Path;

use kodo_api::Reason;
use kodo_node::fact::LogClass;
use kodo_node::io::{Input, SpeakerEvent};
use kodo_processes::Process;
use kodo_processes::balancer::ToBalancer;
use kodo_processes::fence::ToFence;
use kodo_processes::filter::ToFilter;
use kodo_processes::probe::{FromProbe, ToProbe};
use kodo_processes::proxy::ToProxy;
use kodo_processes::spawn::BOOTED;
use kodo_processes::spec::{FileAccess, Privileges};
use kodo_processes::svc::ToSvc;
use kodo_sys::seqpacket::{self, Channel};
use kodo_sys::{AsFd, Result};

use super::Pid1;
use super::processes::{Received, receive, send};
use super::supervise::BACKOFF_MIN;

impl Pid1 {
    /// Sends its settings to a process that is about to start. Returns `None` if this node does not
    /// need the process, which must then not be started.
    pub(super) fn send_settings(&self, process: Process, to: &Channel) -> Option<Result<()>> {
        let duties = &self.plan.duties;
        let boots_others =
            matches!(process.spec().privileges, Privileges::User(_, FileAccess::BootFiles));
        Some(match process {
            _ if boots_others && !Path::new(BOOTED).exists() => return None,
            Process::Console => Ok(()),
            // It gets several messages, in `after_start`.
            _ if process.spec().is_helper() => Ok(()),
            Process::Admin => send(to, &self.admin_config()?, None),
            Process::Probe => send(to, &ToProbe::Setup(duties.probe.clone()), None),
            Process::Fence if duties.can_fence() => {
                send(to, &ToFence::Setup(duties.fences.clone()), None)
            }
            Process::Dhcp => {
                let (socket, mac, lease_end) = self.network.ports.dhcp()?;
                send(to, &(&self.plan.node, mac, lease_end), Some(socket.as_fd()))
            }
            Process::Checker if self.processes.runs(Process::Balancer) => seqpacket::pair()
                .and_then(|(helper, checker)| {
                    self.processes.send_with(
                        Process::Balancer,
                        &ToBalancer::Checker,
                        Some(helper.as_fd()),
                    )?;
                    send(to, &duties.balancers.balancers, Some(checker.as_fd()))
                }),
            Process::Acme if !self.processes.runs(Process::Proxy) => return None,
            Process::Acme => {
                let settings = duties.settings.get(&process)?;
                seqpacket::pair().and_then(|(helper, acme)| {
                    self.processes.send_with(
                        Process::Proxy,
                        &ToProxy::Acme,
                        Some(helper.as_fd()),
                    )?;
                    to.send(settings, Some(acme.as_fd()))
                })
            }
            Process::Conntrack => to
                .send(duties.settings.get(&process)?, None)
                .and_then(|()| send(to, &self.is_gateway(), None)),
            Process::Notify => {
                let facts = (self.network.ports.leased(), self.machine.clock_set_back());
                to.send(duties.settings.get(&process)?, None).and_then(|()| send(to, &facts, None))
            }
            _ => to.send(duties.settings.get(&process)?, None),
        })
    }

    /// Sends the current state to a process that has just started or restarted.
    pub(super) fn after_start(&mut self, process: Process) {
        match process {
            Process::Balancer => {
                self.set_fault(Reason::Setup, "the balancers", None);
                self.resume_balancer();
            }
            Process::Disk if self.machine.has_drivers() => self.find_state_partition(),
            Process::Slots if self.machine.has_drivers() => self.find_slots(),
            Process::Storage => self.set_up_storage(),
            Process::Files => self.resume_files(),
            Process::Proxy => self.resume_proxies(),
            Process::Filter => self.resume_filter(),
            Process::Bgp => self.handle_input(Input::Speaker(SpeakerEvent::Started)),
            Process::Console | Process::Notify => self.connect_observer(process, Process::Svc),
            Process::Admin => {
                for helper in [Process::Svc, Process::Balancer, Process::Proxy, Process::Filter] {
                    self.connect_observer(Process::Admin, helper);
                }
                if self.processes.runs(Process::Filter) {
                    self.publish_forwarded();
                }
                self.publish_active();
                self.publish_slots();
                self.publish_devices();
                self.publish_disks();
                self.publish_bonds();
                self.request_steering_for_all_nics();
                self.publish_peerings();
                self.faults.is_unpublished = !self.faults.all().is_empty();
                self.send_admin_settings();
                self.send_journal();
                self.publish_clock();
            }
            _ => {}
        }
    }

    /// Passes the observer's channel to a helper, so that the helper can send its reports there
    /// directly. Does nothing unless both run.
    pub(super) fn connect_observer(&self, observer: Process, helper: Process) {
        let Some(end) = self.processes.channel(observer).map(AsFd::as_fd) else { return };
        let processes = &self.processes;
        let end = Some(end);
        match helper {
            Process::Balancer => processes.try_send_with(helper, &ToBalancer::Observer, end),
            Process::Proxy => processes.try_send_with(helper, &ToProxy::Observer, end),
            Process::Filter => processes.try_send_with(helper, &ToFilter::Observer, end),
            _ => processes.try_send_with(helper, &ToSvc::Observer(observer), end),
        };
    }

    /// Handles a message of a process.
    pub(super) fn handle_process_message(&mut self, process: Process) {
        match process {
            Process::Net => self.handle_net_message(),
            Process::Svc => self.handle_svc_message(),
            Process::Feeder => self.handle_feeder_message(),
            Process::Dev => self.handle_dev_message(),
            Process::Disk => self.handle_disk_message(),
            Process::Slots => self.handle_slots_message(),
            Process::Storage => self.handle_storage_message(),
            Process::Volume => self.handle_volume_message(),
            Process::Balancer => self.handle_balancer_message(),
            Process::Files => self.handle_files_message(),
            Process::Proxy => self.handle_proxy_message(),
            Process::Filter => self.handle_filter_message(),
            Process::Bgp => self.handle_bgp_message(),
            Process::Conntrack => self.handle_conntrack_message(),
            Process::Admin => self.handle_admin_message(),
            Process::Probe => self.handle_probe_message(),
            Process::Fence => self.handle_fence_message(),
            Process::Time => self.handle_time_message(),
            Process::Notify => self.handle_notify_message(),
            Process::Dhcp => self.handle_dhcp_message(),
            Process::Run => self.handle_run_message(),
            Process::Reader => {
                if let Some((answer, memory)) = self.receive_from(process) {
                    self.handle_reader_message(answer, memory);
                }
            }
            _ => {
                if let Some((line, _)) = self.receive_from::<String>(process) {
                    self.log_event(&LogClass::INFO, &line);
                }
            }
        }
    }

    /// Receives and handles one message from the probe process.
    fn handle_probe_message(&mut self) {
        let Some((message, _)) = self.receive_from(Process::Probe) else { return };
        let files = &mut self.changes.files;
        match message {
            FromProbe::Result(probed) => {
                self.handle_input(Input::Probed(probed.token, probed.result));
            }
            FromProbe::Certificate { service, days } => {
                files.record_certificate_expiry(service, days);
            }
            FromProbe::Routes { service, routes } => files.record_routes(service, routes),
        }
    }

    /// Cleans up after a process has exited. Its `channel` may still hold unread messages.
    pub(super) fn after_end(&mut self, process: Process, channel: Option<Channel>, why: &str) {
        match process {
            Process::Disk => self.handle_partition_loss(),
            Process::Files => self.notify_trial(kodo_node::trial::TrialInput::Cancel),
            // The next proxy helper raises the fault again if it persists.
            Process::Proxy => _ = self.faults.remove(|fault| fault.reason == Reason::Proxy),
            Process::Bgp => self.handle_input(Input::Speaker(SpeakerEvent::Ended)),
            Process::Reader => {
                if let Some(channel) = channel {
                    while let Received::Message(answer, memory) = receive(&channel) {
                        self.handle_reader_message(answer, memory);
                    }
                }
                self.handle_reader_exit(why);
            }
            // It cannot show this itself.
            Process::Console if self.processes.state(process).backoff == BACKOFF_MIN => {
                crate::last_words::write_line(format_args!("console process: {why}"));
            }
            _ => {}
        }
    }
}
