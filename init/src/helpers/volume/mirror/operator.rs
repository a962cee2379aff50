//! Operators' orders for a copy. Each is refused unless the state of the copy allows it.

use std::time::Duration;

use kodo_api::VolumeAction;
use kodo_node::io::{CopyState, Token, VolumeFacts};
use kodo_sys::clock;

use super::{Mirror, status};
use crate::helpers::volume::{Outcome, disk, file_system, partition};

/// An order to discard ends if the copies do not connect within this time.
const DISCARDS: Duration = Duration::from_secs(30);

impl Mirror {
    pub(super) fn obey(&self, token: Token, action: VolumeAction) {
        let begun = self.volume.obeyed(token, self.begin(action));
        if begun && action == VolumeAction::Grow && self.state().replica.is_primary() {
            file_system::grow(&self.drbd.device(), self.setup.partition.file_system, &self.volume);
        }
    }

    fn begin(&self, action: VolumeAction) -> Outcome {
        let state = self.state();
        let (copy, diverged, in_use) =
            (state.copy, state.facts.diverged, state.replica.is_primary());
        drop(state);
        let link = status::read(self.volume.id.0);
        let refuse = |why: &str| Err(why.to_owned());
        match action {
            VolumeAction::Vouch
                if (copy == CopyState::Unsure || diverged) && !in_use && !link.connected =>
            {
                self.state().facts =
                    VolumeFacts { apart_since: Some(clock::boottime()), ..VolumeFacts::default() };
                self.state().declines = true;
                let forced = self.drbd.force();
                self.state().declines = false;
                forced
            }
            VolumeAction::Vouch => refuse("that is for a copy that is complete, but MAY BE OLD"),
            VolumeAction::Discard if in_use => {
                refuse("this copy is in use: `kodo standby` its node first, if it is to lose")
            }
            VolumeAction::Discard if diverged => {
                // The next attempt to connect says so.
                self.state().discards = Some(clock::boottime() + DISCARDS);
                Ok(())
            }
            _ if link.resync.is_some() => refuse("a resync is under way: repeat this after it"),
            _ if copy != CopyState::Synced => refuse("the copies are not in sync"),
            _ if link.comparison.is_some() => {
                refuse("the copies are being compared: wait for that")
            }
            VolumeAction::Compare => self.drbd.compare(),
            _ if !in_use && !link.peer_is_primary => refuse("its group must run for that"),
            VolumeAction::Discard => self.drbd.invalidate(),
            VolumeAction::Grow => self.grow(),
        }
    }

    fn grow(&self) -> Outcome {
        let name = &self.setup.partition.name;
        let found = partition::named(name)?.ok_or_else(|| partition::absent(name))?;
        let before = partition::size(&found.path());
        let grown = found.enlarge().and_then(|()| self.drbd.resize());
        // The next boot looks for the metadata at the end of the partition.
        let stayed = partition::size(&found.path()) == before
            || matches!(disk::metadata(&found.path()), Ok(None));
        if grown.is_err() && stayed {
            found.restore(before)?;
        }
        grown
    }
}
