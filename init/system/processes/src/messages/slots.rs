//! Messages between PID 1 and the slots helper.

use kodo_api::Trial;
use kodo_node::io::Token;
use kodo_settings::image::Uploads;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ToSlots {
    /// Look for the disk with the image of this name. The first message, sent when all other
    /// drivers are loaded.
    Find(String),
    /// Write a part of a new image, which is attached as memory. Answered by `Done`.
    Write {
        token: Token,
        /// Offset of its first byte in the image.
        at: u64,
        accepted: Uploads,
    },
    /// All parts are written: boot this image next. Answered by `Done`.
    Try(Token),
    /// Forget the last rollback, and an image that was not booted yet. Answered by `Done`.
    Clear(Token),
    /// The image on trial is good.
    Confirm,
    /// The running image failed for this reason: boot the previous one next. Answered by
    /// `RolledBack`, unless the previous image is gone.
    RollBack { reason: String, output: String },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum FromSlots {
    /// The state of the disk, after each change.
    State(State),
    /// To `Write`, `Try` and `Clear`: done, or why not.
    Done(Token, Result<(), String>),
    /// The next boot is one of the previous image.
    RolledBack,
    Trouble(String),
    /// Why the latest change of GRUB's settings has failed, if it has.
    Fault(Option<String>),
}

/// The state of the disk that this node booted from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct State {
    /// The partition with the running image; empty until the disk is found.
    pub slot: String,
    pub trial: Trial,
    /// The other slot has a release that works only with few groups.
    pub old_fallback: bool,
    /// The image that boots next, if it is another one.
    pub next: Option<String>,
    pub failed: Option<RolledBackImage>,
}

/// An image that was rolled back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBackImage {
    pub image: String,
    pub reason: String,
    /// The last lines that its services printed.
    pub output: String,
}
