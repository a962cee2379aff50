//! The reset notice: a frame in which a node reports why it is about to reset itself. Receivers
//! only log it, so no decision depends on it.
//!
//! ```text
//! 0x80 | cluster id, sender, its boot, cause (postcard) | MAC 16
//! ```
//!
//! Releases before 0.5.0 count it as a malformed heartbeat.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Engine;
use crate::codec::{MAC, append};
use crate::types::{BootId, NodeId};

/// The first byte of a notice. A heartbeat has its version number there.
const NOTICE_TAG: u8 = 0x80;
/// The number of bytes before the MAC. The content is padded with zeros.
const SIGNED_BYTES: usize = 32;

impl Engine {
    /// Encodes the notice that this node resets.
    pub fn seal_notice(&self, cause: &impl Serialize) -> [u8; SIGNED_BYTES + MAC] {
        let mut frame = [0; SIGNED_BYTES + MAC];
        let (signed, mac) = frame.split_at_mut(SIGNED_BYTES);
        let fits = append(
            signed,
            &mut 0,
            &(NOTICE_TAG, self.codec.cluster_id(), self.config.me, self.boot.0, cause),
        );
        debug_assert!(fits, "a cause takes a few bytes");
        mac.copy_from_slice(&self.codec.sign(signed));
        frame
    }

    /// Decodes a notice into its sender, the sender's boot and the cause. `None` unless the notice
    /// is authentic and comes from the current boot of another node.
    pub fn open_notice<T: DeserializeOwned>(&self, frame: &[u8]) -> Option<(NodeId, BootId, T)> {
        let (signed, mac) = frame.split_last_chunk::<MAC>()?;
        let body =
            signed.strip_prefix(&[NOTICE_TAG]).filter(|_| self.codec.is_authentic(signed, mac))?;
        let (cluster, sender, boot, cause): (u32, NodeId, u64, T) =
            postcard::from_bytes(body).ok()?;
        let known = self.incarnation(self.other_nodes().find(|node| *node == sender)?)?.boot;
        (cluster == self.codec.cluster_id() && known == BootId(boot))
            .then_some((sender, known, cause))
    }
}
