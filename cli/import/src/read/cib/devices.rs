//! Primitives that are not services: file systems, links, DRBD, ping targets and fence devices.

use super::element::Element;
use super::{Reader, Settings, settings};
use crate::model::draft::volumes::{Mount, lose_link};
use crate::model::group::Member;
use crate::model::storage::{Mirror, Volume};
use crate::read::fence;

impl<'a> Reader<'a> {
    /// The parameters of a primitive. Their names have dashes in place of underscores.
    pub(super) fn parameters(&self, node: &'a Element) -> Settings<'a> {
        settings(self.pairs(node, &["instance_attributes"]))
    }

    /// Takes a parameter of an OCF agent, or of the Heartbeat script that numbers its parameters.
    fn parameter(&self, node: &'a Element, name: &str, number: &str) -> Option<&'a str> {
        let parameters = self.parameters(node);
        Some(parameters.get(name).or(parameters.get(number))?.take())
    }

    pub(super) fn ping(&mut self, node: &'a Element) {
        let targets = self.parameter(node, "host-list", "1").unwrap_or("");
        targets.split_whitespace().for_each(|target| self.draft.ping(target, &node.place));
    }

    pub(super) fn link(&mut self, node: &'a Element) {
        let path = self.parameter(node, "link", "1").unwrap_or("");
        let target = self.parameter(node, "target", "2").unwrap_or("");
        lose_link(self.draft, &node.place, path, target);
        node.take_all();
    }

    pub(super) fn file_system(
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
            self.draft.lost(&node.place, &mount.title(), why);
            None
        } else {
            mount.volume(self.draft, id, &node.place)
        };
        let Some(volume) = volume else {
            node.take_all();
            return None;
        };
        Some(Member::Volume(Volume { timeouts: self.volume_timeouts(node, id), ..volume }))
    }

    pub(super) fn mirror(&mut self, node: &'a Element) {
        let mirror = Mirror {
            id: node.attribute("id").unwrap_or("unnamed").to_owned(),
            resource: self.parameter(node, "drbd-resource", "1").map(str::to_owned),
            group: None,
            place: node.place.clone(),
        };
        self.draft.mirror(mirror);
    }

    pub(super) fn fence(&mut self, node: &'a Element, id: &str) {
        let agent = node.attribute("type").unwrap_or("");
        let parameters = self.parameters(node);
        let what = format!("{id} (stonith:{agent})");
        let parameter = |name: &str| Some(parameters.get(&name.replace('_', "-"))?.take());
        if let Err(why) = fence::device(self.draft, &what, agent, &parameter, &node.place) {
            self.draft.lost(&node.place, &what, why);
            node.take_all();
        }
        self.fences.insert(id.to_owned());
    }
}
