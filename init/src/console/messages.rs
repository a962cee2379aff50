//! Messages between PID 1 and the console process.

use kodo_node::io::LogLine;
use kodo_node::status::Status;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "one lives at a time")]
pub(crate) enum ToConsole {
    Log(LogLine),
    Status(Status),
}
