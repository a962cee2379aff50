//! The machine as a whole: kernel release, host name, reset and power off. Only PID 1 may reset the
//! machine or power it off.

use rustix::system::RebootCommand;

use crate::{Error, Result};

/// Fails unless this process is PID 1. A test, or a process started by mistake, must never reset
/// the machine.
fn require_pid_1() -> Result<()> {
    if pid() == 1 { Ok(()) } else { Err(Error::from_raw_os_error(libc::EPERM)) }
}

/// The running kernel's release, as in `/lib/modules/RELEASE`.
#[must_use]
pub fn kernel_release() -> String {
    let kernel = rustix::system::uname();
    kernel.release().to_string_lossy().into_owned()
}

/// Sets the host name.
pub fn set_hostname(name: &str) -> Result<()> {
    Ok(rustix::system::sethostname(name.as_bytes())?)
}

/// Makes ctrl-alt-del send SIGINT to PID 1 instead of resetting the machine at once.
pub fn route_ctrl_alt_del_to_sigint() -> Result<()> {
    require_pid_1()?;
    Ok(rustix::system::reboot(RebootCommand::CadOff)?)
}

/// Resets the machine now, without a sync: kodo has no file system on a disk.
pub fn reset() -> Result<()> {
    require_pid_1()?;
    Ok(rustix::system::reboot(RebootCommand::Restart)?)
}

/// Resets the machine at once, like SysRq-b. No driver is called first, so nothing can delay it,
/// and the machine sends nothing more.
pub fn reset_at_once() -> Result<()> {
    require_pid_1()?;
    std::fs::write("/proc/sysrq-trigger", "b")
}

/// Powers the machine off now.
pub fn power_off() -> Result<()> {
    require_pid_1()?;
    Ok(rustix::system::reboot(RebootCommand::PowerOff)?)
}

/// Panics the kernel, like SysRq-c.
pub fn panic_kernel() -> Result<()> {
    require_pid_1()?;
    std::fs::write("/proc/sysrq-trigger", "c")
}

/// A unique number for boot ids and seeds: no other machine and no other boot has the same. It need
/// not be secret, so it does not wait until the kernel's generator is fully seeded, which takes
/// seconds on a machine without RDRAND. The generator's first inputs are unique already: the
/// real-time clock, the cycle counter, the firmware's serial numbers, the NICs' addresses.
pub fn unique() -> Result<u64> {
    let mut bytes = [0u8; 8];
    // The kernel always returns eight bytes in full.
    rustix::rand::getrandom(&mut bytes, rustix::rand::GetRandomFlags::INSECURE)?;
    Ok(u64::from_le_bytes(bytes))
}

/// Random bytes for keys and nonces. Waits until the kernel's generator is seeded, so PID 1 must
/// not call it.
pub fn random<const N: usize>() -> Result<[u8; N]> {
    const { assert!(N <= 256, "the kernel returns this many in full") };
    let mut bytes = [0u8; N];
    let flags = rustix::rand::GetRandomFlags::empty();
    rustix::io::retry_on_intr(|| rustix::rand::getrandom(&mut bytes[..], flags))?;
    Ok(bytes)
}

/// The process id of this process.
#[must_use]
pub fn pid() -> i32 {
    rustix::process::getpid().as_raw_pid()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pid_1_may_reset_or_power_off() {
        for end in [reset, reset_at_once, power_off, panic_kernel] {
            assert_eq!(end().unwrap_err().raw_os_error(), Some(libc::EPERM));
        }
    }

    #[test]
    fn unique_numbers_differ() {
        assert_ne!(unique().unwrap(), unique().unwrap());
    }
}
