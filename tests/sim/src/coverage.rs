//! Coverage marks: which inputs, effects and states of resources have occurred.
//!
//! A rule that depends on something that never occurs is not tested. The lists below are matched
//! exhaustively, so a new variant does not compile until it is listed, and then it must occur.

use kodo_engine::surface::RunState;
use kodo_node::Node;
use kodo_node::io::{Action, Input, Output};
use kodo_resource::vip::Vip;

/// An enum whose variants must all occur.
trait Marked {
    const NAMES: &'static [&'static str];
    /// One bit, by the variant's position in `NAMES`.
    fn mark(&self) -> u64;
}

macro_rules! marked {
    ($kind:ident $(<$life:lifetime>)?: $($variant:ident)*) => {
        impl Marked for $kind $(<$life>)? {
            const NAMES: &'static [&'static str] = &[$(concat!(stringify!($kind), "::", stringify!($variant))),*];

            fn mark(&self) -> u64 {
                enum Position { $($variant),* }
                1 << match self { $($kind::$variant { .. } => Position::$variant as u32),* }
            }
        }
    };
}

marked! { Input<'_>:
    Packet Serial PortReady PortGone Carrier LineReady Done Exited Probed Examined Copy Volume
    Hold Run Fenced Operator Stage Watchdog Health StateFound StateWritten StateGone Gate Speaker
    Servers HelperLost Note Timer PowerButton Power Frames Trial
}
marked! { Output:
    Packet Serial Act Probe Examine Reply Staged Adopted Gate Routes PassPeerings Disconnect
    Fence GoAlone Persist FeedWatchdog Reset Halt Log Reload Drill QueryPower CountFrames
    Trial Defer
}
marked! { Action:
    Bind Rebind Unbind Flush Spawn Terminate Kill Promote Demote Mount Unmount Drain DrainVip
}
marked! { Vip:
    Down Probing Adding Up Removing Kept Aside Leaving
}
marked! { RunState:
    Stopped Starting Started Stopping Blocked
}

/// The marks of one run, or of many.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coverage {
    inputs: u64,
    outputs: u64,
    actions: u64,
    vips: u64,
    resources: u64,
}

impl Coverage {
    pub(crate) fn record_input(&mut self, input: &Input<'_>) {
        self.inputs |= input.mark();
    }

    pub(crate) fn record_output(&mut self, output: &Output) {
        self.outputs |= output.mark();
        if let Output::Act(_, action) = output {
            self.actions |= action.mark();
        }
    }

    pub(crate) fn record_resources(&mut self, node: &Node) {
        for vip in node.vips() {
            self.vips |= vip.mark();
        }
        for resource in node.engine_config().resource_ids() {
            self.resources |= node.engine().resource(resource).mark();
        }
    }

    pub(crate) fn add(&mut self, other: Coverage) {
        self.inputs |= other.inputs;
        self.outputs |= other.outputs;
        self.actions |= other.actions;
        self.vips |= other.vips;
        self.resources |= other.resources;
    }

    /// The names of everything that has not occurred.
    #[must_use]
    pub fn missing(&self) -> Vec<&'static str> {
        let kinds = [
            (Input::NAMES, self.inputs),
            (Output::NAMES, self.outputs),
            (Action::NAMES, self.actions),
            (Vip::NAMES, self.vips),
            (RunState::NAMES, self.resources),
        ];
        let unmarked = kinds.into_iter().flat_map(|(names, marks)| {
            names.iter().enumerate().filter(move |(bit, _)| marks & 1 << bit == 0)
        });
        unmarked.map(|(_, name)| *name).collect()
    }
}
