//! PID 1's side of the fence child: passes on the node's requests to switch another one off, and
//! reports controllers that fail long before they are needed.

use kodo_engine::NodeId;
use kodo_engine::surface::Level;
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

    pub(super) fn fence_event(&mut self) {
        match self.hear(Process::Fence) {
            Some((FromFence::Checked(node, result), _)) => self.controllers_checked(node, result),
            Some((FromFence::Off(node, result), _)) => {
                let Some(name) = self.fenced_name(node) else {
                    return;
                };
                if let Err(why) = &result {
                    self.note(Level::Warn, &format!("{name} is not known to be off: {why}"));
                }
                self.give(Input::Fenced(node, result.is_ok()));
            }
            Some((FromFence::Power(node, is_off), _)) if self.fenced_name(node).is_some() => {
                self.give(Input::Power(node, is_off));
            }
            Some((FromFence::StaysOff(node, why), _)) => {
                if let Some(name) = self.fenced_name(node) {
                    let text = format!("{name} was fenced and did not power on again: {why}");
                    self.note(Level::Alert, &text);
                }
            }
            Some((FromFence::Power(..), _)) | None => {}
        }
    }

    /// Logs a failure when it begins and when it ends, not each time that it is found.
    fn controllers_checked(&mut self, node: NodeId, result: Result<(), String>) {
        let Some(name) = self.fenced_name(node) else {
            return;
        };
        let has_failed = self.unfenceable.contains(node);
        match result {
            Ok(()) if has_failed => {
                self.unfenceable = self.unfenceable.without(node);
                let text = format!("{name} can be fenced again: its BMCs answer");
                self.note(Level::Info, &text);
            }
            Err(why) if !has_failed => {
                self.unfenceable = self.unfenceable.with(node);
                let text = format!("{name} cannot be fenced: {why}");
                self.note(Level::Alert, &text);
            }
            _ => {}
        }
    }

    /// The name of a node that has controllers.
    fn fenced_name(&self, node: NodeId) -> Option<String> {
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
