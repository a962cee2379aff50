//! Landlock: restricts the files that a child can open.
//!
//! Owns the three system calls of `Documentation/userspace-api/landlock.rst`. The `landlock` crate
//! was considered. It negotiates versions of access rights, which is not needed here: everything
//! except one directory is refused.

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use crate::{Error, Result};

/// All file access rights of Landlock's first version, except executing. The only executable in the
/// image is kodo itself, and a child starts by executing it.
const RIGHTS: u64 = 0x1fff & !1;
const READ_FILE: u64 = 1 << 2;
const READ_DIR: u64 = 1 << 3;
const RULE_PATH_BENEATH: libc::c_int = 1;

/// `struct landlock_path_beneath_attr`.
#[repr(C, packed)]
struct PathBeneath {
    allowed: u64,
    parent: i32,
}

fn allow(ruleset: &OwnedFd, path: &OwnedFd, rights: u64) -> Result<()> {
    let rule = PathBeneath { allowed: rights, parent: path.as_raw_fd() };
    let ruleset = ruleset.as_raw_fd();
    let kind = RULE_PATH_BENEATH;
    // SAFETY: `rule` is a valid landlock_path_beneath_attr for the call.
    match unsafe { libc::syscall(libc::SYS_landlock_add_rule, ruleset, kind, &raw const rule, 0) } {
        0 => Ok(()),
        _ => Err(Error::last_os_error()),
    }
}

/// Removes all rights to files that are not open yet, except executing `program` and reading below
/// `readable`. This applies to the calling process and to every program that it executes. Needs
/// no-new-privileges. A kernel without Landlock changes nothing, which is not an error: users,
/// modes and capabilities protect the files as well.
pub(crate) fn restrict_files(program: &OwnedFd, readable: Option<&OwnedFd>) -> Result<()> {
    let rights = RIGHTS;
    let create = libc::SYS_landlock_create_ruleset;
    let size = size_of::<u64>();
    // SAFETY: the attribute is one u64 of rights, as the first version has it.
    let ruleset = unsafe { libc::syscall(create, &raw const rights, size, 0) };
    let Some(ruleset) = i32::try_from(ruleset).ok().filter(|fd| *fd >= 0) else {
        let error = Error::last_os_error();
        let is_absent = matches!(crate::errno(&error), libc::ENOSYS | libc::EOPNOTSUPP);
        return if is_absent { Ok(()) } else { Err(error) };
    };
    // SAFETY: the kernel just gave us this descriptor; nobody else owns it.
    let ruleset = unsafe { OwnedFd::from_raw_fd(ruleset) };
    // Executing a file also needs the right to read it.
    allow(&ruleset, program, READ_FILE)?;
    if let Some(readable) = readable {
        allow(&ruleset, readable, READ_FILE | READ_DIR)?;
    }
    // SAFETY: takes a descriptor and a number.
    if unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) } < 0 {
        return Err(Error::last_os_error());
    }
    Ok(())
}
