//! Formats and prints text.

pub(crate) mod balancers;
pub(crate) mod disks;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod terminal;
pub(crate) mod text;
pub(crate) mod volume;
