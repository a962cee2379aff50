//! What the tests of several crates share.

pub mod mock;
pub mod reference;
pub mod skip;
