//! Hands the admin process's requests to the parts of the loop that they concern.

use std::os::fd::{AsFd, OwnedFd};

use kodo_node::io::{Input, Token};
use kodo_processes::Process;
use kodo_processes::admin::{FromAdmin, FromNode};
use kodo_processes::admin_setup::AdminConfig;
use kodo_processes::balancer::ToBalancer;
use kodo_processes::console::ToConsole;
use kodo_processes::spec::StartedBy;
use kodo_sys::seqpacket;

use crate::pid1::changes::ChangeOrigin;
use crate::pid1::processes::Phase;
use crate::pid1::{OWN_TOKEN, Pid1};

impl Pid1 {
    /// Receives and handles one message from the admin process.
    pub(crate) fn handle_admin_message(&mut self) {
        let Some((message, memory)) = self.receive_from(Process::Admin) else {
            return;
        };
        match message {
            FromAdmin::Ask { token, request } if token < OWN_TOKEN => {
                self.handle_input(Input::Operator(token, request));
            }
            FromAdmin::File { token, operator, stage } => {
                self.read_change(ChangeOrigin::by_operator(token, operator, stage), memory);
            }
            FromAdmin::ImageFile { token, operator } => {
                self.read_change(ChangeOrigin::of_image(token, operator), memory);
            }
            FromAdmin::Image { token, step } => {
                self.handle_image_step(token, step, memory.as_ref());
            }
            FromAdmin::Volume { token, operator, order } => {
                self.relay_volume_command(token, &operator, &order);
            }
            FromAdmin::Archive { token, operator, step } => {
                self.relay_archive_step(token, operator, step, memory.as_ref());
            }
            FromAdmin::Disks(token) => self.scan_disks(token),
            FromAdmin::DiskCommand { token, operator } => {
                self.relay_disk_command(token, operator, memory.as_ref());
            }
            FromAdmin::Note(class, text) => self.log_event(&class, &text),
            FromAdmin::Problems => {
                let memory = memory.as_ref().map(AsFd::as_fd);
                self.processes.try_send_with(Process::Console, &ToConsole::Problems, memory);
            }
            FromAdmin::Journal => self.handle_new_journal(memory),
            FromAdmin::Renew { token, proxy } => {
                self.renew_certificate(token, proxy.as_str().into());
            }
            FromAdmin::Enrol(token) => self.enrol(token),
            FromAdmin::Offer { token, operator } => {
                self.read_change(ChangeOrigin::announced(token, operator), memory);
            }
            FromAdmin::Transfer(token) => self.relay_transfer(token, memory.as_ref()),
            FromAdmin::Handed { token, node } => {
                self.read_change(ChangeOrigin::by_node(token, node), memory);
            }
            FromAdmin::Stream(process) => self.pass_stream(process, memory.as_ref()),
            FromAdmin::BalancerList if self.processes.is_idle(Process::Balancer) => {
                self.processes.try_send_with(
                    Process::Balancer,
                    &ToBalancer::List,
                    memory.as_ref().map(AsFd::as_fd),
                );
            }
            FromAdmin::Ask { .. } | FromAdmin::BalancerList => {}
        }
    }

    /// Passes a stream's channel to the process that writes the stream, which is started if
    /// necessary. After a failure, the admin process tries again.
    fn pass_stream(&mut self, process: Process, channel: Option<&OwnedFd>) {
        if process.spec().start != StartedBy::ForStreams {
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
    pub(crate) fn is_own(token: Token) -> bool {
        token == OWN_TOKEN
    }
}

impl Pid1 {
    /// The settings of the admin process, if there is one.
    pub(crate) fn admin_config(&self) -> Option<AdminConfig> {
        let mut config = self.plan.duties.admin.clone()?;
        config.addresses.extend(self.network.ports.leased());
        config.boot = self.node.boot();
        Some(config)
    }

    /// Sends the current settings to the admin process, with the engine's keys removed. Returns
    /// whether they were sent.
    pub(crate) fn send_admin_settings(&self) -> bool {
        let mut engine = Box::new(self.node.engine_config().clone());
        (engine.keys, engine.witness_key, engine.witness_id) = Default::default();
        let memory = self
            .admin_config()
            .and_then(|config| kodo_processes::channel::memory::encode(&(config, engine)).ok());
        memory.is_some_and(|memory| {
            self.processes.try_send_with(Process::Admin, &FromNode::Setup, Some(memory.as_fd()))
        })
    }
}
