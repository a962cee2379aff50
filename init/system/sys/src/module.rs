//! Loading kernel modules.

use std::fs::File;
use std::path::Path;

use rustix::io::Errno;
use rustix::system::finit_module;

use crate::{Result, ignore_errno};

/// `MODULE_INIT_COMPRESSED_FILE`: the kernel decompresses the file.
const COMPRESSED: i32 = 4;

/// Loads the module in `path`. The kernel decompresses `.xz`, `.zst` and `.gz`. A module that is
/// already loaded counts as success. Waits for the driver's probe: never call it from PID 1's loop.
pub fn load(path: &Path, parameters: &str) -> Result<()> {
    let file = File::open(path)?;
    let compressed = path.extension().is_some_and(|ending| ending != "ko");
    let flags = if compressed { COMPRESSED } else { 0 };
    let parameters = std::ffi::CString::new(parameters)?;
    ignore_errno(Errno::EXIST, finit_module(&file, &parameters, flags))
}
