//! The JSON of the admin API: its types, and their translation from the node's own types.
//!
//! The API server and the `kodo` command share these types. Durations are whole milliseconds. Boot
//! ids are hexadecimal strings, because a JavaScript number cannot hold them. Readers skip unknown
//! fields and read unknown words as `unknown`, so that an older `kodo` still shows a newer node.

mod from_node;
mod health;
mod legacy;
mod wire;
mod wording;

pub use health::{Fault, ImageDefect, certificate_concern, judge};
pub use wire::*;
pub use wording::{Bytes, expiry, nagios};
