//! Handles the messages of the net helper.

use kodo_node::fact::LogClass;
use kodo_node::io::{ActError, AddressSubset, Input, Token, VipIndex};
use kodo_processes::Process;
use kodo_processes::net::{FailedSetupStep, FromNet, ToNet};
use kodo_sys::link::LinkChange;

use crate::pid1::Pid1;
use crate::pid1::network::filter::VipBinding;

impl Pid1 {
    /// Asks the net helper to bind some addresses of a VIP.
    pub(crate) fn bind(
        &mut self,
        token: Token,
        vip: VipIndex,
        selection: AddressSubset,
    ) -> Result<(), ActError> {
        let port = self.node.port_of(vip).ok_or(ActError::Absent)?;
        let link = self.network.ports.link(port).ok_or(ActError::Absent)?;
        let addresses = self.plan.duties.vips.get(usize::from(vip.0));
        let addresses = selection.of(addresses.ok_or(ActError::Absent)?).collect();
        self.network.binding = Some(token);
        self.prepare_balancer_takeover(vip);
        self.update_gateway_role(vip, VipBinding::Bound);
        let request = ToNet::Bind(token, vip, link, addresses);
        self.processes.send(Process::Net, &request).map_err(|_| ActError::Overdue)
    }

    /// Asks the net helper to remove a VIP. The helper knows where its addresses are.
    pub(crate) fn unbind(&mut self, token: Token, vip: VipIndex) -> Result<(), ActError> {
        self.update_gateway_role(vip, VipBinding::Removed);
        let request = ToNet::Bind(token, vip, 0, Vec::new());
        self.processes.send(Process::Net, &request).map_err(|_| ActError::Overdue)
    }

    pub(crate) fn handle_net_message(&mut self) {
        let Some((message, descriptor)) = self.receive_from(Process::Net) else {
            return;
        };
        match message {
            FromNet::Gate => self.attach_gate(descriptor),
            FromNet::NoGate(why) => self.disable_gate(&why),
            FromNet::Done(token, result) => {
                let bound = result.is_ok() && self.network.binding == Some(token);
                self.handle_input(Input::Done(token, result));
                if bound {
                    self.log_first_vip();
                }
            }
            FromNet::Socket(port, kind) => match descriptor {
                Some(socket) => self.attach_port_socket(port, kind, socket),
                None => self.log_invalid_message(Process::Net),
            },
            FromNet::Ready { port, index, mac, carrier, detail } => {
                let plan = self.plan.ports().find(|plan| plan.port == port);
                let role = plan.map_or(String::new(), |plan| plan.name.clone());
                let text = format!(
                    "boot: {role} port ready {} ms after PID 1 began, carrier {}",
                    self.since_start(),
                    if carrier { "on" } else { "off" },
                );
                self.log_event(&LogClass::INFO, &text);
                self.set_net_fault(FailedSetupStep::Port(role), detail.as_deref());
                self.handle_port_ready(port, index, mac, carrier);
                self.report_port_to_balancer(port, index);
            }
            FromNet::Unusable(part, why) => self.set_net_fault(part, Some(&why)),
            FromNet::Warning(text) => self.log_event(&LogClass::WARN, &text),
            FromNet::Queues(nic, queues) => {
                _ = self.processes.try_send(
                    Process::Admin,
                    &kodo_processes::admin::FromNode::Queues(nic, queues),
                );
            }
            FromNet::Carrier(index, carrier, backup) => {
                self.handle_link_change(LinkChange { index, carrier, backup });
            }
        }
    }
}
