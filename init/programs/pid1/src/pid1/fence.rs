//! PID 1's side of the fence process: passes on the node's requests to switch another one off, and
//! reports controllers that fail long before they are needed.

use kodo_api::Reason;
use kodo_engine::NodeId;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::Input;
use kodo_processes::Process;
use kodo_processes::fence::{FromFence, ToFence};
use kodo_sys::clock;

use super::Pid1;

impl Pid1 {
    /// Requests to switch a node off. Without an answer, the node asks again.
    pub(super) fn fence(&mut self, node: NodeId) {
        if !self.processes.try_send(Process::Fence, &ToFence::Off(node)) {
            self.node.handle(clock::boottime(), Input::Fenced(node, false));
        }
    }

    pub(super) fn handle_fence_message(&mut self) {
        match self.receive_from(Process::Fence) {
            Some((FromFence::Checked(node, result), _)) => {
                if let Some(name) = self.fenceable_node_name(node) {
                    self.set_fault(Reason::Bmc, &name, result.err().as_deref());
                }
            }
            Some((FromFence::Off(node, result), _)) => {
                let Some(name) = self.fenceable_node_name(node) else {
                    return;
                };
                if let Err(why) = &result {
                    self.log_event(
                        &LogClass::WARN,
                        &format!("{name} is not known to be off: {why}"),
                    );
                }
                self.handle_input(Input::Fenced(node, result.is_ok()));
            }
            Some((FromFence::Power(node, is_off), _))
                if self.fenceable_node_name(node).is_some() =>
            {
                self.handle_input(Input::Power(node, is_off));
            }
            Some((FromFence::StaysOff(node, why), _)) => {
                if let Some(name) = self.fenceable_node_name(node) {
                    let text = format!("{name} was fenced and did not power on again: {why}");
                    self.log_event(&LogClass::alert(EventKind::Fencing, "").at(&name), &text);
                }
            }
            Some((FromFence::Power(..), _)) | None => {}
        }
    }

    /// The name of a node that has controllers.
    fn fenceable_node_name(&self, node: NodeId) -> Option<String> {
        self.plan.duties.fences.get(node.index()).map(|node| node.name.clone())
    }

    /// Gives the child the controllers of a new cluster file. Starts it for the first ones.
    pub(super) fn renew_fences(&mut self) {
        let setup = ToFence::Setup(self.plan.duties.fences.clone());
        if !self.processes.try_send(Process::Fence, &setup) {
            self.restart(Process::Fence);
        }
    }
}
