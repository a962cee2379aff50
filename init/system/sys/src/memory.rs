//! Memory of this process: locking, sharing and size.

use std::os::fd::OwnedFd;

use rustix::fs::MemfdFlags;
use rustix::mm::MlockAllFlags;

use crate::Result;

/// Locks all present and future pages of this process and faults them in now, so that the loop
/// never waits for memory reclaim.
pub fn lock_all() -> Result<()> {
    Ok(rustix::mm::mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE)?)
}

/// Anonymous memory that can be shared with another process (memfd).
pub fn anonymous(name: &core::ffi::CStr) -> Result<OwnedFd> {
    Ok(rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC)?)
}

/// Resident memory of this process in bytes.
#[must_use]
pub fn resident() -> Option<u64> {
    let mut text = [0u8; 128];
    let file = std::fs::File::open("/proc/self/statm").ok()?;
    let len = std::io::Read::read(&mut &file, &mut text).ok()?;
    let text = std::str::from_utf8(&text[..len]).ok()?;
    let pages = text.split_ascii_whitespace().nth(1)?;
    Some(pages.parse::<u64>().ok()? * rustix::param::page_size() as u64)
}

/// Makes glibc keep every allocation in its main heap and never return memory to the kernel. So a
/// locked process does not map and unmap memory while it runs.
pub fn keep_heap() {
    // SAFETY: mallopt takes two integers and changes allocator parameters only.
    unsafe { libc::mallopt(libc::M_MMAP_MAX, 0) };
    // SAFETY: as above.
    unsafe { libc::mallopt(libc::M_TRIM_THRESHOLD, -1) };
}

/// The machine's memory in bytes.
#[must_use]
pub fn total() -> u64 {
    let info = rustix::system::sysinfo();
    info.totalram * u64::from(info.mem_unit)
}
