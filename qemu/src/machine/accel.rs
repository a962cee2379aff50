//! Chooses QEMU's accelerator.
//!
//! Owns one rule: a `/dev/kvm` that opens and answers is not enough. In nested machines it may
//! exist although guests hang in their firmware, so the processor's flags decide.

use std::fmt;
use std::str::FromStr;

/// The environment variable that overrides the choice: `tcg` or `kvm`.
const VARIABLE: &str = "KODO_ACCEL";

/// The accelerator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accel {
    /// Emulation: works everywhere.
    Tcg,
    /// Hardware virtualisation.
    Kvm,
}

impl fmt::Display for Accel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tcg => "tcg",
            Self::Kvm => "kvm",
        })
    }
}

impl FromStr for Accel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "tcg" => Ok(Self::Tcg),
            "kvm" => Ok(Self::Kvm),
            other => Err(format!("`{other}` is not an accelerator: write tcg or kvm")),
        }
    }
}

/// Uses the variable if it is set, else KVM if the processor supports it, else emulation.
pub(crate) fn choose() -> Result<Accel, String> {
    if let Ok(requested) = std::env::var(VARIABLE) {
        return requested.parse().map_err(|why| format!("{VARIABLE}: {why}"));
    }
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let mut options = std::fs::File::options();
    let kvm = options.read(true).write(true).open("/dev/kvm");
    Ok(if kvm.is_ok() && has_virtualisation_flag(&cpuinfo) { Accel::Kvm } else { Accel::Tcg })
}

fn has_virtualisation_flag(cpuinfo: &str) -> bool {
    let flags = cpuinfo.lines().filter(|line| line.starts_with("flags"));
    flags.flat_map(str::split_whitespace).any(|flag| flag == "vmx" || flag == "svm")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kvm_needs_the_vmx_or_svm_flag() {
        assert!(has_virtualisation_flag("model name : x\nflags\t\t: fpu vmx sse\n"));
        assert!(has_virtualisation_flag("flags : svm\n"));
        assert!(!has_virtualisation_flag("flags : fpu hypervisor\nbugs : vmx\n"));
        assert!(!has_virtualisation_flag(""));
    }
}
