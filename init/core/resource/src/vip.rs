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
pub enum Cue {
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
    pub fn step(&mut self, cue: Cue) -> Option<Step> {
        let (next, step) = match (*self, cue) {
            // The new check finds a machine that had the address before, and then it stays unbound.
            (Vip::Down, Cue::Start) | (Vip::Removing(Outcome::Obstructed), Cue::Removed(true)) => {
                (Vip::Probing, Step::Probe)
            }
            (Vip::Up, Cue::Start) => (Vip::Up, Step::Report(Outcome::Started)),
            (Vip::Up, Cue::HandOver) => (Vip::Aside, Step::Yield),
            // A start would announce it without a search, beside the other machine.
            (Vip::Aside, Cue::Over | Cue::Taken | Cue::Changed(false)) => {
                (Vip::Leaving, Step::Remove)
            }
            // The removal may have succeeded late, so it is repeated to find out.
            (Vip::Kept, Cue::Start) => (Vip::Removing(Outcome::Obstructed), Step::Remove),
            (Vip::Leaving | Vip::Removing(_), Cue::Start) => {
                *self = Vip::Removing(Outcome::Obstructed);
                return None;
            }
            (Vip::Leaving, Cue::Removed(gone)) => {
                *self = if gone { Vip::Down } else { Vip::Kept };
                return None;
            }
            (Vip::Probing, Cue::Free) => (Vip::Adding, Step::Add),
            (Vip::Down | Vip::Removing(_) | Vip::Kept | Vip::Aside | Vip::Leaving, Cue::Free) => {
                (*self, Step::Report(Outcome::Cleared))
            }
            (Vip::Adding, Cue::Taken) | (Vip::Up, Cue::Contested) => {
                (Vip::Removing(Outcome::Obstructed), Step::Remove)
            }
            (Vip::Probing, Cue::Taken) => (Vip::Probing, Step::Report(Outcome::Obstructed)),
            (Vip::Adding, Cue::Added(true))
            | (Vip::Up, Cue::Changed(true))
            | (Vip::Aside, Cue::Start) => (Vip::Up, Step::Announce),
            // An overdue or failed bind may still take effect, so it is undone first.
            (Vip::Adding, Cue::Added(false)) | (Vip::Up, Cue::Changed(false)) => {
                (Vip::Removing(Outcome::StartFailed), Step::Remove)
            }
            // Removed even if it was never bound: this is cheap, and leaves no doubt.
            (
                Vip::Down | Vip::Probing | Vip::Adding | Vip::Up | Vip::Kept | Vip::Aside,
                Cue::Stop | Cue::HandOver,
            ) => (Vip::Removing(Outcome::Stopped), Step::Remove),
            (Vip::Removing(_) | Vip::Leaving, Cue::Stop | Cue::HandOver) => {
                *self = Vip::Removing(Outcome::Stopped);
                return None;
            }
            (Vip::Removing(outcome), Cue::Removed(true)) => (Vip::Down, Step::Report(outcome)),
            (Vip::Removing(_), Cue::Removed(false)) => {
                (Vip::Kept, Step::Report(Outcome::StopFailed))
            }
            // The overdue answer arrived after all.
            (Vip::Kept, Cue::Removed(true)) => (Vip::Down, Step::Report(Outcome::Stopped)),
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
    fn play(cues: &[Cue]) -> Vec<Option<Step>> {
        let mut vip = Vip::default();
        cues.iter().map(|cue| vip.step(*cue)).collect()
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
            for (cue, due) in [
                (Cue::Start, Outcome::Started),
                (Cue::Stop, Outcome::Stopped),
                (Cue::HandOver, Outcome::Stopped),
            ] {
                assert_eq!(outcome(state, cue), Some(due), "{cue:?} in {state:?}");
            }
        }
    }

    /// The report that follows from a cue if every pending step succeeds.
    fn outcome(mut vip: Vip, cue: Cue) -> Option<Outcome> {
        match (vip.step(cue), vip) {
            (Some(Step::Announce), _) => Some(Outcome::Started),
            (Some(Step::Yield), _) => Some(Outcome::Stopped),
            (Some(Step::Report(reported)), _) => Some(reported),
            (_, Vip::Probing) => outcome(vip, Cue::Free),
            (_, Vip::Adding) => outcome(vip, Cue::Added(true)),
            (_, Vip::Removing(_) | Vip::Leaving) => outcome(vip, Cue::Removed(true)),
            _ => None,
        }
    }

    #[test]
    fn it_is_bound_only_when_free_and_reported_only_when_announced() {
        let steps = play(&[Cue::Start, Cue::Free, Cue::Added(true)]);
        assert_eq!(steps, vec![Some(Step::Probe), Some(Step::Add), Some(Step::Announce)]);
    }

    #[test]
    fn a_stranger_keeps_it_unbound_until_it_has_gone() {
        let steps = play(&[Cue::Start, Cue::Taken, Cue::Free]);
        assert_eq!(
            steps,
            vec![Some(Step::Probe), Some(Step::Report(Outcome::Obstructed)), Some(Step::Add)]
        );
    }

    #[test]
    fn a_stranger_that_had_it_before_gets_it_back() {
        let steps = play(&[
            Cue::Start,
            Cue::Free,
            Cue::Added(true),
            Cue::Contested,
            Cue::Removed(true),
            Cue::Taken,
            Cue::Free,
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
    fn it_is_not_announced_if_a_stranger_answers_while_it_is_bound() {
        let steps =
            play(&[Cue::Start, Cue::Free, Cue::Taken, Cue::Added(true), Cue::Removed(true)]);
        assert_eq!(steps[2..], [Some(Step::Remove), None, Some(Step::Probe)]);
    }

    #[test]
    fn a_failed_add_is_undone_before_it_is_reported() {
        let steps = play(&[Cue::Start, Cue::Free, Cue::Added(false), Cue::Removed(true)]);
        assert_eq!(steps[2..], [Some(Step::Remove), Some(Step::Report(Outcome::StartFailed))]);
    }

    #[test]
    fn a_stop_while_binding_wins() {
        let steps = play(&[Cue::Start, Cue::Free, Cue::Stop, Cue::Added(true), Cue::Removed(true)]);
        assert_eq!(steps[2..], [Some(Step::Remove), None, Some(Step::Report(Outcome::Stopped))]);
    }

    #[test]
    fn a_remove_that_fails_is_never_called_stopped() {
        let steps = play(&[Cue::Stop, Cue::Removed(false)]);
        assert_eq!(steps[1], Some(Step::Report(Outcome::StopFailed)));
    }

    #[test]
    fn a_remove_that_failed_can_be_asked_for_again() {
        let steps = play(&[Cue::Stop, Cue::Removed(false), Cue::Stop, Cue::Removed(true)]);
        assert_eq!(steps[2..], [Some(Step::Remove), Some(Step::Report(Outcome::Stopped))]);
    }

    #[test]
    fn answers_to_steps_given_up_do_nothing() {
        assert_eq!(play(&[Cue::Taken, Cue::Added(true), Cue::Removed(true)]), vec![None; 3]);
    }

    #[test]
    fn one_that_is_handed_over_stays_bound_for_a_while() {
        let up = [Cue::Start, Cue::Free, Cue::Added(true), Cue::HandOver];
        let steps = play(&[&up[..], &[Cue::Over, Cue::Removed(true)]].concat());
        assert_eq!(steps[3..], [Some(Step::Yield), Some(Step::Remove), None]);
        let back = play(&[&up[..], &[Cue::Start]].concat());
        assert_eq!(back[4], Some(Step::Announce), "it need not be bound again");
        let late = [Cue::Over, Cue::Start, Cue::Removed(true), Cue::Free];
        let late = play(&[&up[..], &late].concat());
        assert_eq!(late[5..], [None, Some(Step::Probe), Some(Step::Add)]);
    }

    #[test]
    fn one_that_was_handed_over_does_not_return_beside_a_stranger() {
        let aside = [Cue::Start, Cue::Free, Cue::Added(true), Cue::HandOver];
        let steps = play(&[&aside[..], &[Cue::Taken, Cue::Removed(true), Cue::Start]].concat());
        assert_eq!(steps[4..], [Some(Step::Remove), None, Some(Step::Probe)]);
    }

    #[test]
    fn that_a_stranger_has_gone_is_told_wherever_the_address_stands() {
        let free = Some(Step::Report(Outcome::Cleared));
        let steps = play(&[Cue::Start, Cue::Taken, Cue::Stop, Cue::Free]);
        assert_eq!(steps[3], free, "while it is removed");
        let steps = play(&[Cue::Stop, Cue::Removed(true), Cue::Free]);
        assert_eq!(steps[2], free);
    }
}
