//! The state machine of one VIP on this node.
//!
//! Owns the order of the steps. A VIP is bound only after the netstack found that no machine
//! outside the cluster answers for it. It counts as stopped only after the kernel confirmed its
//! removal. The engine decides whether it should be here.

use crate::Outcome;

/// The state of one VIP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Vip {
    /// Not bound here, and no step is pending.
    #[default]
    Down,
    /// The netstack checks whether a machine outside the cluster answers for it.
    Probing,
    /// The net helper binds it.
    Adding,
    /// Bound and announced.
    Up,
    /// The net helper removes it. This outcome is reported after that.
    Removing(Outcome),
    /// The net helper could not remove it.
    Kept,
    /// Another node holds it. It stays bound here for the connections that end on this node.
    Aside,
    /// The net helper removes it after `Aside`. No outcome is reported.
    Leaving,
}

/// An event that concerns a VIP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VipEvent {
    /// The engine starts it here.
    Start,
    /// The engine stops it here.
    Stop,
    /// The engine stops it here in a planned move, so its connections may continue for a while.
    HandOver,
    /// The time for these connections is over.
    Over,
    /// No machine outside the cluster answers for it, or none does any more.
    Free,
    /// A machine outside the cluster answers for it.
    Taken,
    /// A machine outside the cluster answers for it, and had it before it was bound here.
    Contested,
    /// The net helper bound it, or failed to.
    Added(bool),
    /// The net helper changed its addresses while it was up, or failed to.
    Changed(bool),
    /// The net helper removed it, or failed to.
    Removed(bool),
}

/// The action that follows from an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Look for an address conflict.
    Probe,
    /// Bind it.
    Add,
    /// Announce it on the LAN.
    Announce,
    /// Stop announcing it, and remove it.
    Remove,
    /// Stop announcing it, and report it as stopped. It stays bound.
    Yield,
    /// Report this to the engine.
    Report(Outcome),
}

impl Vip {
    /// Handles one event and returns the action that follows. An answer to a step that was given up
    /// meanwhile has no effect.
    pub fn step(&mut self, event: VipEvent) -> Option<Step> {
        let (next, step) = match (*self, event) {
            // The new check finds a machine that had the address before, and then it stays unbound.
            (Vip::Down, VipEvent::Start)
            | (Vip::Removing(Outcome::Obstructed), VipEvent::Removed(true)) => {
                (Vip::Probing, Step::Probe)
            }
            (Vip::Up, VipEvent::Start) => (Vip::Up, Step::Report(Outcome::Started)),
            (Vip::Up, VipEvent::HandOver) => (Vip::Aside, Step::Yield),
            // A start would announce it without a search, beside the other machine.
            (Vip::Aside, VipEvent::Over | VipEvent::Taken | VipEvent::Changed(false)) => {
                (Vip::Leaving, Step::Remove)
            }
            // The removal may have succeeded late, so it is repeated to find out.
            (Vip::Kept, VipEvent::Start) => (Vip::Removing(Outcome::Obstructed), Step::Remove),
            (Vip::Leaving | Vip::Removing(_), VipEvent::Start) => {
                *self = Vip::Removing(Outcome::Obstructed);
                return None;
            }
            (Vip::Leaving, VipEvent::Removed(gone)) => {
                *self = if gone { Vip::Down } else { Vip::Kept };
                return None;
            }
            (Vip::Probing, VipEvent::Free) => (Vip::Adding, Step::Add),
            (
                Vip::Down | Vip::Removing(_) | Vip::Kept | Vip::Aside | Vip::Leaving,
                VipEvent::Free,
            ) => (*self, Step::Report(Outcome::Cleared)),
            (Vip::Adding, VipEvent::Taken) | (Vip::Up, VipEvent::Contested) => {
                (Vip::Removing(Outcome::Obstructed), Step::Remove)
            }
            (Vip::Probing, VipEvent::Taken) => (Vip::Probing, Step::Report(Outcome::Obstructed)),
            (Vip::Adding, VipEvent::Added(true))
            | (Vip::Up, VipEvent::Changed(true))
            | (Vip::Aside, VipEvent::Start) => (Vip::Up, Step::Announce),
            // An overdue or failed bind may still take effect, so it is undone first.
            (Vip::Adding, VipEvent::Added(false)) | (Vip::Up, VipEvent::Changed(false)) => {
                (Vip::Removing(Outcome::StartFailed), Step::Remove)
            }
            // Removed even if it was never bound: this is cheap, and leaves no doubt.
            (
                Vip::Down | Vip::Probing | Vip::Adding | Vip::Up | Vip::Kept | Vip::Aside,
                VipEvent::Stop | VipEvent::HandOver,
            ) => (Vip::Removing(Outcome::Stopped), Step::Remove),
            (Vip::Removing(_) | Vip::Leaving, VipEvent::Stop | VipEvent::HandOver) => {
                *self = Vip::Removing(Outcome::Stopped);
                return None;
            }
            (Vip::Removing(outcome), VipEvent::Removed(true)) => (Vip::Down, Step::Report(outcome)),
            (Vip::Removing(_), VipEvent::Removed(false)) => {
                (Vip::Kept, Step::Report(Outcome::StopFailed))
            }
            // The overdue answer arrived after all.
            (Vip::Kept, VipEvent::Removed(true)) => (Vip::Down, Step::Report(Outcome::Stopped)),
            _ => return None,
        };
        *self = next;
        Some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives these events to a new VIP and returns the resulting actions.
    fn run_events(events: &[VipEvent]) -> Vec<Option<Step>> {
        let mut vip = Vip::default();
        events.iter().map(|event| vip.step(*event)).collect()
    }

    extern crate std;
    use std::{vec, vec::Vec};

    #[test]
    fn every_state_answers_every_start_and_stop() {
        let removing =
            [Outcome::Stopped, Outcome::StartFailed, Outcome::Obstructed].map(Vip::Removing);
        let others =
            [Vip::Down, Vip::Probing, Vip::Adding, Vip::Up, Vip::Kept, Vip::Aside, Vip::Leaving];
        for state in others.into_iter().chain(removing) {
            for (event, due) in [
                (VipEvent::Start, Outcome::Started),
                (VipEvent::Stop, Outcome::Stopped),
                (VipEvent::HandOver, Outcome::Stopped),
            ] {
                assert_eq!(outcome(state, event), Some(due), "{event:?} in {state:?}");
            }
        }
    }

    /// The report that follows from an event if every pending step succeeds.
    fn outcome(mut vip: Vip, event: VipEvent) -> Option<Outcome> {
        match (vip.step(event), vip) {
            (Some(Step::Announce), _) => Some(Outcome::Started),
            (Some(Step::Yield), _) => Some(Outcome::Stopped),
            (Some(Step::Report(reported)), _) => Some(reported),
            (_, Vip::Probing) => outcome(vip, VipEvent::Free),
            (_, Vip::Adding) => outcome(vip, VipEvent::Added(true)),
            (_, Vip::Removing(_) | Vip::Leaving) => outcome(vip, VipEvent::Removed(true)),
            _ => None,
        }
    }

    #[test]
    fn start_probes_then_binds_then_announces() {
        let steps = run_events(&[VipEvent::Start, VipEvent::Free, VipEvent::Added(true)]);
        assert_eq!(steps, vec![Some(Step::Probe), Some(Step::Add), Some(Step::Announce)]);
    }

    #[test]
    fn address_conflict_delays_the_bind_until_it_ends() {
        let steps = run_events(&[VipEvent::Start, VipEvent::Taken, VipEvent::Free]);
        assert_eq!(
            steps,
            vec![Some(Step::Probe), Some(Step::Report(Outcome::Obstructed)), Some(Step::Add)]
        );
    }

    #[test]
    fn vip_is_removed_if_a_foreign_host_had_the_address_first() {
        let steps = run_events(&[
            VipEvent::Start,
            VipEvent::Free,
            VipEvent::Added(true),
            VipEvent::Contested,
            VipEvent::Removed(true),
            VipEvent::Taken,
            VipEvent::Free,
        ]);
        assert_eq!(
            steps[3..],
            [
                Some(Step::Remove),
                Some(Step::Probe),
                Some(Step::Report(Outcome::Obstructed)),
                Some(Step::Add)
            ]
        );
    }

    #[test]
    fn address_conflict_during_the_bind_prevents_the_announcement() {
        let steps = run_events(&[
            VipEvent::Start,
            VipEvent::Free,
            VipEvent::Taken,
            VipEvent::Added(true),
            VipEvent::Removed(true),
        ]);
        assert_eq!(steps[2..], [Some(Step::Remove), None, Some(Step::Probe)]);
    }

    #[test]
    fn a_failed_add_is_undone_before_it_is_reported() {
        let steps = run_events(&[
            VipEvent::Start,
            VipEvent::Free,
            VipEvent::Added(false),
            VipEvent::Removed(true),
        ]);
        assert_eq!(steps[2..], [Some(Step::Remove), Some(Step::Report(Outcome::StartFailed))]);
    }

    #[test]
    fn stop_during_the_bind_removes_the_vip() {
        let steps = run_events(&[
            VipEvent::Start,
            VipEvent::Free,
            VipEvent::Stop,
            VipEvent::Added(true),
            VipEvent::Removed(true),
        ]);
        assert_eq!(steps[2..], [Some(Step::Remove), None, Some(Step::Report(Outcome::Stopped))]);
    }

    #[test]
    fn failed_removal_is_reported_as_stop_failed() {
        let steps = run_events(&[VipEvent::Stop, VipEvent::Removed(false)]);
        assert_eq!(steps[1], Some(Step::Report(Outcome::StopFailed)));
    }

    #[test]
    fn stop_retries_a_failed_removal() {
        let steps = run_events(&[
            VipEvent::Stop,
            VipEvent::Removed(false),
            VipEvent::Stop,
            VipEvent::Removed(true),
        ]);
        assert_eq!(steps[2..], [Some(Step::Remove), Some(Step::Report(Outcome::Stopped))]);
    }

    #[test]
    fn late_answers_to_abandoned_steps_are_ignored() {
        assert_eq!(
            run_events(&[VipEvent::Taken, VipEvent::Added(true), VipEvent::Removed(true)]),
            vec![None; 3]
        );
    }

    #[test]
    fn vip_stays_bound_for_a_while_after_a_handover() {
        let up = [VipEvent::Start, VipEvent::Free, VipEvent::Added(true), VipEvent::HandOver];
        let steps = run_events(&[&up[..], &[VipEvent::Over, VipEvent::Removed(true)]].concat());
        assert_eq!(steps[3..], [Some(Step::Yield), Some(Step::Remove), None]);
        let back = run_events(&[&up[..], &[VipEvent::Start]].concat());
        assert_eq!(back[4], Some(Step::Announce), "it need not be bound again");
        let late = [VipEvent::Over, VipEvent::Start, VipEvent::Removed(true), VipEvent::Free];
        let late = run_events(&[&up[..], &late].concat());
        assert_eq!(late[5..], [None, Some(Step::Probe), Some(Step::Add)]);
    }

    #[test]
    fn address_conflict_after_a_handover_forces_a_new_probe() {
        let aside = [VipEvent::Start, VipEvent::Free, VipEvent::Added(true), VipEvent::HandOver];
        let steps = run_events(
            &[&aside[..], &[VipEvent::Taken, VipEvent::Removed(true), VipEvent::Start]].concat(),
        );
        assert_eq!(steps[4..], [Some(Step::Remove), None, Some(Step::Probe)]);
    }

    #[test]
    fn end_of_an_address_conflict_is_reported_during_and_after_removal() {
        let free = Some(Step::Report(Outcome::Cleared));
        let steps = run_events(&[VipEvent::Start, VipEvent::Taken, VipEvent::Stop, VipEvent::Free]);
        assert_eq!(steps[3], free, "while it is removed");
        let steps = run_events(&[VipEvent::Stop, VipEvent::Removed(true), VipEvent::Free]);
        assert_eq!(steps[2], free);
    }
}
