//! The processes of a node beside PID 1: the [table](table!) that declares them, how they are
//! [started](spawn), their messages, and the [channel] that carries those.

pub mod channel;
mod messages;
pub mod sizes;
pub mod spawn;
pub mod spec;
mod table;

pub use messages::*;
pub use table::Process;
