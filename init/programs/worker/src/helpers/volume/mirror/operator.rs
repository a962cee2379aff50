//! Operators' commands for a replica. Each is refused unless the state of the replica allows it.

use std::time::Duration;

use kodo_api::VolumeAction;
use kodo_node::fact::LogClass;
use kodo_node::io::{ReplicaState, Token, VolumeFacts};
use kodo_sys::clock;

use super::{Mirror, status};
use crate::helpers::volume::{Outcome, disk, file_system, partition};

/// A command to discard ends if the replicas do not connect within this time.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

impl Mirror {
    pub(super) fn execute_command(&self, token: Token, action: VolumeAction, mounted: bool) {
        let begun = self.volume.answer_operator(token, self.begin_command(action, mounted));
        if begun && action == VolumeAction::Grow && mounted {
            file_system::grow(&self.drbd.device(), self.setup.partition.file_system, &self.volume);
        }
    }

    /// Carries `vouch` out as the answer to the kernel's question. False if it has none.
    pub(in crate::helpers::volume) fn vouch_while_asking(&self, token: Token) -> bool {
        let state = self.state();
        let question = (state.usability == ReplicaState::Unsure && !state.questions.is_empty())
            .then_some(state.number);
        drop(state);
        question.is_some_and(|number| {
            self.go_alone(number);
            self.volume.answer_operator(token, Ok(()))
        })
    }

    /// Begins an operator's command, or returns the reason for refusing it.
    fn begin_command(&self, action: VolumeAction, in_use: bool) -> Outcome {
        let state = self.state();
        let usability = state.usability;
        let facts = state.facts;
        let disputed = state.is_disputed();
        let refused = state.is_refused();
        drop(state);
        let link = status::read(self.volume.id.0);
        let refuse = |why: &str| Err(why.to_owned());
        match action {
            _ if refused => refuse("the replica on this node is not in use: see `kodo status`"),
            VolumeAction::Vouch
                if (usability == ReplicaState::Unsure || disputed)
                    && !in_use
                    && !link.connected =>
            {
                self.state().facts =
                    VolumeFacts { apart_since: Some(clock::boottime()), ..VolumeFacts::default() };
                self.state().refuses_promotion = true;
                let forced = self.drbd.force_up_to_date();
                self.state().refuses_promotion = false;
                forced
            }
            VolumeAction::Vouch => {
                refuse("vouch is for a replica that is complete, but MAY BE OLD")
            }
            VolumeAction::Keep
                if facts.contested && (in_use || usability == ReplicaState::Alone) =>
            {
                self.volume
                    .log(LogClass::INFO, "overwriting the blocks that differ on the other node");
                self.state().facts.contested = false;
                // The next connection copies the blocks that the comparison has marked.
                if link.connected {
                    self.disconnect_when_idle(|link| link.connected)
                } else {
                    Ok(())
                }
            }
            VolumeAction::Keep => {
                refuse("keep is for the replica in use, after a comparison found differences")
            }
            VolumeAction::Discard if in_use => {
                refuse("this replica is in use: to discard it, `kodo standby` its node first")
            }
            VolumeAction::Discard if facts.diverged => {
                // The next attempt to connect says so.
                self.state().discards = Some(clock::boottime() + DISCARD_TIMEOUT);
                Ok(())
            }
            _ if link.resync.is_some() => refuse("a resync is in progress: repeat this after it"),
            _ if usability != ReplicaState::Synced => refuse("the replicas are not in sync"),
            _ if link.comparison.is_some() => {
                refuse("a comparison is in progress: repeat this after it")
            }
            VolumeAction::Compare => self.drbd.compare(),
            VolumeAction::Grow if in_use || link.peer_is_primary => self.grow(),
            VolumeAction::Grow => self.grow_unused(),
            VolumeAction::Discard if link.peer_is_primary || facts.contested => {
                self.drbd.invalidate()
            }
            VolumeAction::Discard => refuse("its group must be running on the other node"),
        }
    }

    /// DRBD resizes only while one replica is the primary. Nothing is mounted, so nothing is
    /// written; the file system grows at its next mount.
    fn grow_unused(&self) -> Outcome {
        self.state().refuses_promotion = true;
        let grown = self.drbd.promote().and_then(|()| {
            let grown = self.grow();
            self.drbd.demote().and(grown)
        });
        self.state().refuses_promotion = false;
        grown
    }

    fn grow(&self) -> Outcome {
        let name = &self.setup.partition.name;
        let found = partition::named(name)?.ok_or_else(|| partition::absent_message(name))?;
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
