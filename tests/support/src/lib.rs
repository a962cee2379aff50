//! What the tests of several crates share.

pub mod cluster;
pub mod mock;
pub mod reference;
pub mod skip;
