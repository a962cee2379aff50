//! The state machine of one volume on this node, of any kind.
//!
//! Owns the order of the steps. The helper does each of them: it makes this node's replica the
//! primary and mounts it, or unmounts it and makes it a secondary. A step that failed or was
//! overdue may still take effect, so a failed start is undone before it is reported.

use crate::Outcome;

/// The state of one volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Volume {
    /// Not mounted, and no step is pending.
    #[default]
    Down,
    /// The helper mounts it.
    Mounting,
    /// Mounted.
    Up,
    /// The helper unmounts it. This outcome is reported after that.
    Unmounting(Outcome),
    /// The helper could not unmount it.
    Kept,
}

/// An event that concerns a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cue {
    /// The engine starts it here.
    Start,
    /// The engine stops it here.
    Stop,
    /// The helper mounted it, or failed to.
    Mounted(bool),
    /// The helper unmounted it, or failed to.
    Unmounted(bool),
}

/// The action that follows from an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Mount it.
    Mount,
    /// Unmount it.
    Unmount,
    /// Report this to the engine.
    Report(Outcome),
}

impl Volume {
    /// Handles one event and returns the action that follows. An answer to a step that was given up
    /// meanwhile has no effect.
    pub fn step(&mut self, cue: Cue) -> Option<Step> {
        let (next, step) = match (*self, cue) {
            (Volume::Down, Cue::Start) => (Volume::Mounting, Step::Mount),
            (Volume::Up, Cue::Start) | (Volume::Mounting, Cue::Mounted(true)) => {
                (Volume::Up, Step::Report(Outcome::Started))
            }
            (Volume::Mounting, Cue::Mounted(false)) => {
                (Volume::Unmounting(Outcome::StartFailed), Step::Unmount)
            }
            (Volume::Unmounting(_), Cue::Stop) => {
                *self = Volume::Unmounting(Outcome::Stopped);
                return None;
            }
            (_, Cue::Stop) => (Volume::Unmounting(Outcome::Stopped), Step::Unmount),
            (Volume::Unmounting(outcome), Cue::Unmounted(true)) => {
                (Volume::Down, Step::Report(outcome))
            }
            (Volume::Unmounting(_), Cue::Unmounted(false)) => {
                (Volume::Kept, Step::Report(Outcome::StopFailed))
            }
            // The overdue answer arrived after all.
            (Volume::Kept, Cue::Unmounted(true)) => (Volume::Down, Step::Report(Outcome::Stopped)),
            _ => return None,
        };
        *self = next;
        Some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives these events to a new volume and returns its state and the last action.
    fn play(cues: &[Cue]) -> (Volume, Option<Step>) {
        let mut volume = Volume::default();
        let last = cues.iter().fold(None, |_, cue| volume.step(*cue));
        (volume, last)
    }

    #[test]
    fn it_is_reported_when_it_is_mounted_and_when_it_is_not() {
        let started = Step::Report(Outcome::Started);
        assert_eq!(play(&[Cue::Start, Cue::Mounted(true)]), (Volume::Up, Some(started)));
        let stopped = Step::Report(Outcome::Stopped);
        let whole = [Cue::Start, Cue::Mounted(true), Cue::Stop, Cue::Unmounted(true)];
        assert_eq!(play(&whole), (Volume::Down, Some(stopped)));
    }

    #[test]
    fn a_failed_start_is_undone_before_it_is_reported() {
        let failed = [Cue::Start, Cue::Mounted(false)];
        let undone = (Volume::Unmounting(Outcome::StartFailed), Some(Step::Unmount));
        assert_eq!(play(&failed), undone);
        let reported = (Volume::Down, Some(Step::Report(Outcome::StartFailed)));
        assert_eq!(play(&[failed[0], failed[1], Cue::Unmounted(true)]), reported);
    }

    #[test]
    fn the_answer_to_a_mount_that_was_given_up_has_no_effect() {
        let unmounting = Volume::Unmounting(Outcome::Stopped);
        assert_eq!(play(&[Cue::Start, Cue::Stop, Cue::Mounted(true)]), (unmounting, None));
    }

    #[test]
    fn a_volume_that_stays_mounted_is_reported_and_may_end_later() {
        let kept = [Cue::Start, Cue::Mounted(true), Cue::Stop, Cue::Unmounted(false)];
        assert_eq!(play(&kept), (Volume::Kept, Some(Step::Report(Outcome::StopFailed))));
        let late = [kept[0], kept[1], kept[2], kept[3], Cue::Unmounted(true)];
        assert_eq!(play(&late), (Volume::Down, Some(Step::Report(Outcome::Stopped))));
    }
}
