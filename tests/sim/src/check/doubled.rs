//! Each heartbeat leaves once on each path. A second one would look like a replay to its receiver.

use std::collections::BTreeMap;

use super::Finding;
use crate::plan::Machine as Name;

/// By machine and port: the last heartbeat sent.
#[derive(Debug, Default)]
pub(crate) struct DuplicateChecker(BTreeMap<(usize, u8), Vec<u8>>);

impl DuplicateChecker {
    /// Checks a heartbeat that leaves a port.
    pub(crate) fn check_sent_heartbeat(&mut self, id: usize, port: u8, bytes: &[u8]) -> Finding {
        let last = self.0.insert((id, port), bytes.to_vec());
        (last.as_deref() == Some(bytes)).then(|| {
            let name = Name(id);
            ("6", format!("{name} sends one heartbeat twice on port {port}"))
        })
    }
}
