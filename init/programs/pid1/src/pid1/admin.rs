//! Hands the admin process's requests to the parts of the loop that they concern.

use std::os::fd::{AsFd, OwnedFd};

use kodo_node::io::{Input, Token};
use kodo_processes::Process;
use kodo_processes::admin::ToNode;
use kodo_processes::balancer::ToBalancer;
use kodo_processes::console::ToConsole;
use kodo_processes::spec::Start;
use kodo_sys::seqpacket;

use super::processes::Phase;
use super::reload::UpdateOrigin;
use super::{OWN_TOKEN, Pid1};

impl Pid1 {
    /// Receives and handles one message from the admin process.
    pub(super) fn admin_event(&mut self) {
        let Some((message, memory)) = self.hear(Process::Admin) else {
            return;
        };
        match message {
            ToNode::Ask { token, request } if token < OWN_TOKEN => {
                self.give(Input::Operator(token, request));
            }
            ToNode::File { token, operator, stage } => {
                self.read_update(UpdateOrigin::by_operator(token, operator, stage), memory);
            }
            ToNode::ImageFile { token, operator } => {
                self.read_update(UpdateOrigin::of_image(token, operator), memory);
            }
            ToNode::Image { token, step } => self.image(token, step, memory.as_ref()),
            ToNode::Volume { token, operator, order } => {
                self.volume_order(token, &operator, &order);
            }
            ToNode::Archive { token, operator, step } => {
                self.archive_step(token, operator, step, memory.as_ref());
            }
            ToNode::Disks(token) => self.scan_disks(token),
            ToNode::DiskCommand { token, operator } => {
                self.disk_command(token, operator, memory.as_ref());
            }
            ToNode::Note(class, text) => self.note(&class, &text),
            ToNode::Problems => {
                let memory = memory.as_ref().map(AsFd::as_fd);
                self.processes.try_send_with(Process::Console, &ToConsole::Problems, memory);
            }
            ToNode::Journal => self.journal_changed(memory),
            ToNode::Renew { token, proxy } => self.renew_certificate(token, proxy.as_str().into()),
            ToNode::Enrol(token) => self.enrol(token),
            ToNode::Offer { token, operator } => {
                self.read_update(UpdateOrigin::announced(token, operator), memory);
            }
            ToNode::Transfer(token) => self.transfer(token, memory.as_ref()),
            ToNode::Handed { token, node } => {
                self.read_update(UpdateOrigin::by_node(token, node), memory);
            }
            ToNode::Stream(process) => self.pass_stream(process, memory.as_ref()),
            ToNode::BalancerList if self.processes.is_idle(Process::Balancer) => {
                self.processes.try_send_with(
                    Process::Balancer,
                    &ToBalancer::List,
                    memory.as_ref().map(AsFd::as_fd),
                );
            }
            ToNode::Ask { .. } | ToNode::BalancerList => {}
        }
    }

    /// Passes a stream's channel to the process that writes the stream, which is started if
    /// necessary. After a failure, the admin process tries again.
    fn pass_stream(&mut self, process: Process, channel: Option<&OwnedFd>) {
        if process.spec().start != Start::ForStreams {
            return;
        }
        if matches!(self.processes.state(process).phase, Phase::Down) {
            let _ = seqpacket::pair().and_then(|pair| {
                self.send_settings(process, &pair.0).transpose()?;
                self.launch(process, pair)
            });
        }
        self.processes.try_send_with(process, &true, channel.map(AsFd::as_fd));
    }

    /// Whether a reply belongs to a request of this process.
    pub(super) fn is_own(token: Token) -> bool {
        token == OWN_TOKEN
    }
}
