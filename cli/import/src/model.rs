//! The model of the old site, in kodo's terms. It depends on neither the readers nor the writer.

pub(crate) mod agents;
pub(crate) mod balancer;
pub(crate) mod behaviour;
pub(crate) mod draft;
pub(crate) mod fence;
pub(crate) mod firewall;
pub(crate) mod gateway;
pub(crate) mod group;
pub(crate) mod names;
pub(crate) mod network;
pub(crate) mod note;
pub(crate) mod pattern;
pub(crate) mod proxy;
pub(crate) mod reasons;
pub(crate) mod section;
pub(crate) mod storage;
pub(crate) mod time;

/// An old file, with the path for messages.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceFile {
    /// Messages leave out the directory that all files share.
    pub path: String,
    /// Its whole content. For a file larger than [`TEXT_MAX`](crate::TEXT_MAX), anything beyond
    /// that limit may be cut, except the first byte.
    pub bytes: Vec<u8>,
}
