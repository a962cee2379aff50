//! Messages between PID 1 and the slots helper.

use kodo_api::Slots;
use kodo_config::update::slot::Signer;
use kodo_node::io::Token;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum ToSlots {
    /// Look for the disk with the image of this name. The first message, sent when all other
    /// drivers are loaded.
    Find(String),
    /// Write a part of a new image, which is attached as memory. Answered by `Done`.
    Write {
        token: Token,
        /// Offset of its first byte in the image.
        at: u64,
        /// Signers whose images are accepted.
        signers: Vec<Signer>,
    },
    /// All parts are written: start this image at the next boot. Answered by `Done`.
    Try(Token),
    /// This node is healthy.
    Well,
    /// This node does not become healthy with the image that it tries.
    GiveUp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum FromSlots {
    /// The state of the slots, after each change.
    Slots(Slots),
    /// To `Write` and `Try`: done, or why not.
    Done(Token, Result<(), String>),
    Trouble(String),
}
