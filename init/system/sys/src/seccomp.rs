//! Seccomp: restricts the system calls of a child.
//!
//! Owns the installation of a filter. The image builder compiles the filters.

use crate::{Error, Result, check};

/// A filter program. The kernel runs it before every system call.
#[derive(Clone, Debug)]
pub struct Filter(Vec<libc::sock_filter>);

impl Filter {
    /// Parses an array of `struct sock_filter`.
    pub fn from_bytes(bytes: &[u8]) -> Result<Filter> {
        let (instructions, rest) = bytes.as_chunks::<8>();
        let count = u16::try_from(instructions.len());
        if !rest.is_empty() || instructions.is_empty() || count.is_err() {
            return Err(std::io::ErrorKind::InvalidData.into());
        }
        let instruction = |&[a, b, jt, jf, e, f, g, h]: &[u8; 8]| libc::sock_filter {
            code: u16::from_le_bytes([a, b]),
            jt,
            jf,
            k: u32::from_le_bytes([e, f, g, h]),
        };
        Ok(Filter(instructions.iter().map(instruction).collect()))
    }

    /// Installs the filter for good, for the calling process and every program that it executes.
    /// The process must be single-threaded and have no-new-privileges. Allocates nothing.
    pub(crate) fn install(&self) -> Result<()> {
        let program = libc::sock_fprog {
            len: u16::try_from(self.0.len()).map_err(|_| Error::from_raw_os_error(libc::EINVAL))?,
            filter: self.0.as_ptr().cast_mut(),
        };
        let set = libc::PR_SET_SECCOMP;
        let mode = libc::SECCOMP_MODE_FILTER;
        // SAFETY: `program` names as many instructions as there are, and the kernel copies them.
        check(unsafe { libc::prctl(set, mode, &raw const program) })?;
        Ok(())
    }
}
