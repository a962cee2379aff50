//! A pair with a ping group gains or loses a third node: the operator's steps, and the nodes'
//! disks.
//!
//! The operator acts at the beginning of a tick, by what the nodes run, and so repeats what a fault
//! undid. Reboots are hard resets, and a removed machine stays switched on.

use kodo_engine::NodeId;
use kodo_engine::config::{Config, SplitBrain};
use kodo_engine::surface::Command;

use crate::setting::{ModelConfig, NODES, TICK};
use crate::world::World;

const PAIR: [usize; 2] = [0, 1];
const LAST: usize = 2;
/// Duration of a frame during a change of the file, so that faults fall between its messages.
pub(crate) const SLOW_HOP: u64 = TICK * 3 / 4;

/// The direction of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resize {
    /// From two nodes to three.
    Grow,
    /// From three to two.
    Shrink,
}

/// The cluster file of the pair, of the transition, and of the three nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClusterFile {
    Small = 1,
    Transitional,
    Large,
}

impl ClusterFile {
    /// The engine's configuration of node `me` with this file.
    pub(crate) fn config(self, setting: &ModelConfig, me: usize) -> Config {
        let mut config = ModelConfig {
            nodes: if self == ClusterFile::Small { PAIR.len() } else { NODES },
            ..setting.clone()
        }
        .config(me);
        config.file_hash = self as u64;
        config.split_brain_without_last =
            (self == ClusterFile::Transitional).then_some(config.split_brain);
        if self != ClusterFile::Small {
            config.split_brain = SplitBrain::QUORUM;
        }
        config
    }
}

/// The state of a change of the cluster's size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Resizing {
    direction: Resize,
    pub(crate) has_begun: bool,
    /// The file with which each machine boots.
    pub(crate) stored: [ClusterFile; NODES],
    /// The only node that reaches the ping group while links are cut.
    pub(crate) favoured: usize,
}

impl Resizing {
    pub(crate) fn new(direction: Resize, favoured: usize) -> Resizing {
        let stored = match direction {
            Resize::Grow => [ClusterFile::Small, ClusterFile::Small, ClusterFile::Transitional],
            Resize::Shrink => [ClusterFile::Large; NODES],
        };
        Resizing { direction, has_begun: false, stored, favoured }
    }

    /// The size of the cluster before the change, or after it. 0 meanwhile.
    pub(crate) fn members(self) -> usize {
        let (file, nodes) = if (self.direction == Resize::Grow) == self.has_begun {
            (ClusterFile::Large, NODES)
        } else {
            (ClusterFile::Small, PAIR.len())
        };
        if self.stored[..nodes].iter().all(|stored| *stored == file) { nodes } else { 0 }
    }
}

impl World<'_> {
    /// Whether a node is running, and has this file active.
    fn runs_file(&self, n: usize, file: ClusterFile) -> bool {
        self.state.nodes[n].is_running() && self.engine(n).config().file_hash == file as u64
    }

    /// Stores the file with which a node boots from now on.
    fn store(&mut self, n: usize, file: ClusterFile) {
        if self
            .state
            .resizing
            .as_mut()
            .is_some_and(|resizing| std::mem::replace(&mut resizing.stored[n], file) != file)
        {
            self.state.judge.fault_free_since = None;
        }
    }

    /// Resets a node, which then boots with this file.
    fn reboot(&mut self, n: usize, file: ClusterFile) {
        self.store(n, file);
        self.state.switch_off(n);
        self.state.nodes[n].boots_at = Some(self.state.now);
    }

    fn send_command(&mut self, n: usize, command: Command) {
        self.apply_input(n, |engine, now| _ = engine.handle_command(now, command));
    }

    /// Stages this file on a node, unless one is staged there already.
    fn stage(&mut self, n: usize, file: ClusterFile) {
        if self.engine(n).staged().is_none() {
            let config = file.config(self.setting, n);
            self.apply_input(n, |engine, now| _ = engine.stage(now, &config));
        }
    }

    /// Nodes store the applied file, or fetch it from a node that has it.
    fn distribute_file(&mut self, old: ClusterFile, new: ClusterFile) {
        let cut = self.setting.cut_links(self.state.environment.cut);
        for n in 0..NODES {
            let offers = |other: usize| {
                self.runs_file(other, new)
                    && cut & (1 << (n * NODES + other) | 1 << (other * NODES + n)) == 0
            };
            if self.runs_file(n, new) {
                self.store(n, new);
            } else if self.runs_file(n, old) && (0..NODES).any(offers) {
                let config = new.config(self.setting, n);
                self.apply_input(n, |engine, now| _ = engine.activate_at_boot(now, &config));
                self.stage(n, new);
            }
        }
    }

    /// Takes the operator's next step, if the pair is in one view and the group runs.
    pub(crate) fn advance_resize(&mut self) {
        let Some(Resizing { direction, has_begun: true, stored, .. }) = self.state.resizing else {
            return;
        };
        let (old, new) = match direction {
            Resize::Grow => (ClusterFile::Transitional, ClusterFile::Large),
            Resize::Shrink => (ClusterFile::Large, ClusterFile::Transitional),
        };
        self.distribute_file(old, new);
        let [Some(view), Some(other)] =
            PAIR.map(|n| self.state.nodes[n].is_running().then(|| self.engine(n).view()).flatten())
        else {
            return;
        };
        if view != other || !self.state.nodes.iter().any(|node| node.is_active) {
            return;
        }
        let with = |file| PAIR.into_iter().find(|n| stored[*n] == file);
        if let (Resize::Grow, Some(n)) = (direction, with(ClusterFile::Small)) {
            self.reboot(n, ClusterFile::Transitional);
        } else if with(old).is_some() {
            if view.members.iter().all(|member| self.state.nodes[member.index()].is_running()) {
                view.members.iter().for_each(|member| self.stage(member.index(), new));
                // As in `kodo apply`, the command goes to a member that does not run the file yet.
                let mut members = view.members.iter().map(NodeId::index);
                if let Some(n) = members.find(|n| self.runs_file(*n, old)) {
                    self.send_command(n, Command::Adopt(new as u64));
                }
            }
        } else if let (Resize::Shrink, Some(n)) = (direction, with(ClusterFile::Transitional)) {
            if self.state.nodes[LAST].is_running() && self.engine(LAST).view() == Some(view) {
                self.reboot(LAST, stored[LAST]);
            } else if let Some(full) =
                PAIR.into_iter().find(|n| self.engine(*n).peers().count() > 1)
            {
                self.send_command(full, Command::Shrink);
            } else {
                self.reboot(n, ClusterFile::Small);
            }
        }
    }
}
