//! Which nodes decide after a split: the policy, the witness and the ping group.

pub(crate) mod arbiter;
pub(crate) mod changes;
pub(crate) mod fencing;
pub(crate) mod remarks;
pub(crate) mod split;
pub(crate) mod witness;
