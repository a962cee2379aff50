//! Primitives that are not services: file systems, DRBD and fence devices.

use std::collections::BTreeMap;

use super::Reader;
use super::element::Element;
use crate::model::draft::Member;
use crate::model::storage::{Mirror, Mount};
use crate::read::fence;

impl<'a> Reader<'a> {
    fn parameters(&self, node: &'a Element) -> BTreeMap<&'a str, &'a str> {
        let pairs = self.pairs(node, &["instance_attributes"]).into_iter();
        pairs.filter_map(|pair| Some((pair.attribute("name")?, pair.attribute("value")?))).collect()
    }

    /// A parameter of an OCF agent, or of the Heartbeat script that numbers its parameters.
    fn parameter(&self, node: &'a Element, name: &str, number: &str) -> Option<&'a str> {
        let parameters = self.parameters(node);
        parameters.get(name).or(parameters.get(number)).copied()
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
        if cloned {
            let why =
                "a volume is mounted on one node at a time: cluster file systems are not supported";
            self.draft.lost(&node.place, &mount.title(), why);
            return None;
        }
        mount.volume(self.draft, id, &node.place).map(Member::Volume)
    }

    pub(super) fn mirror(&mut self, node: &'a Element) {
        let mirror = Mirror {
            id: node.attribute("id").unwrap_or("unnamed").to_owned(),
            resource: self.parameter(node, "drbd_resource", "1").map(str::to_owned),
            group: None,
            place: node.place.clone(),
        };
        self.draft.mirror(mirror);
    }

    pub(super) fn fence(&mut self, node: &'a Element, id: &str) {
        let agent = node.attribute("type").unwrap_or("");
        let parameters = self.parameters(node);
        let what = format!("{id} (stonith:{agent})");
        fence::device(self.draft, &what, agent, &parameters, &node.place);
        self.fences.insert(id.to_owned());
    }
}
