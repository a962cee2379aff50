//! Primitives that are not services: file systems, links, DRBD, ping targets and fence devices.

use super::element::Element;
use super::{CibReader, Settings, settings};
use crate::model::draft::volumes::{Mount, note_lost_link};
use crate::model::group::Member;
use crate::model::storage::{Mirror, Volume};
use crate::read::fence;

impl<'a> CibReader<'a> {
    /// The parameters of a primitive. Their names have dashes in place of underscores.
    pub(super) fn parameters(&self, node: &'a Element) -> Settings<'a> {
        settings(self.nvpairs(node, &["instance_attributes"]))
    }

    /// Takes a parameter of an OCF agent, or of the Heartbeat script that numbers its parameters.
    fn parameter(&self, node: &'a Element, name: &str, number: &str) -> Option<&'a str> {
        let parameters = self.parameters(node);
        Some(parameters.get(name).or(parameters.get(number))?.take())
    }

    /// Adds the targets of a `ping` or `pingd` resource to the draft.
    pub(super) fn read_ping(&mut self, node: &'a Element) {
        let targets = self.parameter(node, "host-list", "1").unwrap_or("");
        targets
            .split_whitespace()
            .for_each(|target| self.draft.add_ping_target(target, &node.place));
    }

    pub(super) fn note_lost_symlink(&mut self, node: &'a Element) {
        let path = self.parameter(node, "link", "1").unwrap_or("");
        let target = self.parameter(node, "target", "2").unwrap_or("");
        note_lost_link(self.draft, &node.place, path, target);
        node.take_all();
    }

    /// Converts a `Filesystem` resource to a volume, or reports why that is not possible.
    pub(super) fn read_file_system(
        &mut self,
        node: &'a Element,
        id: &str,
        cloned: bool,
    ) -> Option<Member> {
        let get = |name, number| self.parameter(node, name, number).unwrap_or("");
        let mount = Mount {
            device: get("device", "1"),
            directory: get("directory", "2"),
            kind: get("fstype", "3"),
            options: get("options", "4"),
        };
        let volume = if cloned {
            let why =
                "a volume is mounted on one node at a time: cluster file systems are not supported";
            self.draft.note_lost(&node.place, &mount.title(), why);
            None
        } else {
            mount.convert(self.draft, id, &node.place)
        };
        let Some(volume) = volume else {
            node.take_all();
            return None;
        };
        Some(Member::Volume(Volume { timeouts: self.volume_timeouts(node, id), ..volume }))
    }

    /// Adds a DRBD resource to the draft.
    pub(super) fn read_mirror(&mut self, node: &'a Element) {
        let mirror = Mirror {
            id: node.attribute("id").unwrap_or("unnamed").to_owned(),
            resource: self.parameter(node, "drbd-resource", "1").map(str::to_owned),
            group: None,
            place: node.place.clone(),
        };
        self.draft.add_mirror(mirror);
    }

    /// Adds a `stonith` resource to the draft, or reports why that is not possible.
    pub(super) fn read_fence_device(&mut self, node: &'a Element, id: &str) {
        let agent = node.attribute("type").unwrap_or("");
        let parameters = self.parameters(node);
        let what = format!("{id} (stonith:{agent})");
        let parameter = |name: &str| Some(parameters.get(&name.replace('_', "-"))?.take());
        if let Err(why) = fence::add_device(self.draft, &what, agent, &parameter, &node.place) {
            self.draft.note_lost(&node.place, &what, why);
            node.take_all();
        }
        self.fences.insert(id.to_owned());
    }
}
