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
pub enum VolumeEvent {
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
    pub fn step(&mut self, event: VolumeEvent) -> Option<Step> {
        let (next, step) = match (*self, event) {
            (Volume::Down, VolumeEvent::Start) => (Volume::Mounting, Step::Mount),
            (Volume::Up, VolumeEvent::Start) | (Volume::Mounting, VolumeEvent::Mounted(true)) => {
                (Volume::Up, Step::Report(Outcome::Started))
            }
            (Volume::Mounting, VolumeEvent::Mounted(false)) => {
                (Volume::Unmounting(Outcome::StartFailed), Step::Unmount)
            }
            (Volume::Unmounting(_), VolumeEvent::Stop) => {
                *self = Volume::Unmounting(Outcome::Stopped);
                return None;
            }
            (_, VolumeEvent::Stop) => (Volume::Unmounting(Outcome::Stopped), Step::Unmount),
            (Volume::Unmounting(outcome), VolumeEvent::Unmounted(true)) => {
                (Volume::Down, Step::Report(outcome))
            }
            (Volume::Unmounting(_), VolumeEvent::Unmounted(false)) => {
                (Volume::Kept, Step::Report(Outcome::StopFailed))
            }
            // The overdue answer arrived after all.
            (Volume::Kept, VolumeEvent::Unmounted(true)) => {
                (Volume::Down, Step::Report(Outcome::Stopped))
            }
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
    fn run_events(events: &[VolumeEvent]) -> (Volume, Option<Step>) {
        let mut volume = Volume::default();
        let last = events.iter().fold(None, |_, event| volume.step(*event));
        (volume, last)
    }

    #[test]
    fn mount_reports_started_and_unmount_reports_stopped() {
        let started = Step::Report(Outcome::Started);
        assert_eq!(
            run_events(&[VolumeEvent::Start, VolumeEvent::Mounted(true)]),
            (Volume::Up, Some(started))
        );
        let stopped = Step::Report(Outcome::Stopped);
        let whole = [
            VolumeEvent::Start,
            VolumeEvent::Mounted(true),
            VolumeEvent::Stop,
            VolumeEvent::Unmounted(true),
        ];
        assert_eq!(run_events(&whole), (Volume::Down, Some(stopped)));
    }

    #[test]
    fn a_failed_start_is_undone_before_it_is_reported() {
        let failed = [VolumeEvent::Start, VolumeEvent::Mounted(false)];
        let undone = (Volume::Unmounting(Outcome::StartFailed), Some(Step::Unmount));
        assert_eq!(run_events(&failed), undone);
        let reported = (Volume::Down, Some(Step::Report(Outcome::StartFailed)));
        assert_eq!(run_events(&[failed[0], failed[1], VolumeEvent::Unmounted(true)]), reported);
    }

    #[test]
    fn the_answer_to_a_mount_that_was_given_up_has_no_effect() {
        let unmounting = Volume::Unmounting(Outcome::Stopped);
        assert_eq!(
            run_events(&[VolumeEvent::Start, VolumeEvent::Stop, VolumeEvent::Mounted(true)]),
            (unmounting, None)
        );
    }

    #[test]
    fn failed_unmount_reports_stop_failed_and_a_late_success_stopped() {
        let kept = [
            VolumeEvent::Start,
            VolumeEvent::Mounted(true),
            VolumeEvent::Stop,
            VolumeEvent::Unmounted(false),
        ];
        assert_eq!(run_events(&kept), (Volume::Kept, Some(Step::Report(Outcome::StopFailed))));
        let late = [kept[0], kept[1], kept[2], kept[3], VolumeEvent::Unmounted(true)];
        assert_eq!(run_events(&late), (Volume::Down, Some(Step::Report(Outcome::Stopped))));
    }
}
