//! `kernel_parameters`: further words of the kernel's command line. A node passes those of the form
//! `MODULE.NAME=VALUE` to that module.

use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{take_all, without_spans};
use crate::shared::value::{Parse, ParseError, Text};

/// The limit for all parameters together, in bytes: half of the kernel's command line.
const MAX_LENGTH: usize = 1024;
/// What a parameter may contain besides letters and digits. GRUB and iPXE pass these on unchanged.
const PUNCTUATION: &str = "_-.,:=/+@!";

/// Refused parameter names, separated by spaces, each list with its reason. A name that ends with a
/// dot is a prefix.
const REFUSED: [(&str, &str); 9] = [
    (
        "__ init rdinit root rootfstype initrd noinitrd retain_initrd nomodule kodo.",
        "it decides how the node boots",
    ),
    (
        "panic oops softlockup_panic nmi_watchdog nowatchdog nosoftlockup watchdog_thresh watchdog. softdog. \
         rcupdate.rcu_cpu_stall_suppress sp5100_tco.action ipmi_watchdog.action ipmi_watchdog.preaction ipmi_watchdog.preop",
        "the other nodes rely on the reset of a node that crashes or hangs",
    ),
    ("preempt isolcpus nohz_full", "heartbeats could be late"),
    ("lsm security cgroup_disable", "services would not be confined"),
    ("drbd. ip_vs. bonding. ipv6.", "the node configures this module from the cluster file"),
    ("ip", "`[[node.nic]]` sets the addresses"),
    ("console", "`console` in `[cluster]` sets it"),
    ("sysctl.", "sysctls belong in `[sysctl]`, which accepts the safe ones"),
    ("modprobe.", "a node has no modprobe; `module_blacklist=NAME` keeps a module from loading"),
];

/// One word of the command line.
#[derive(Debug)]
pub(crate) struct KernelParameter(String);

impl Parse for KernelParameter {
    const WHAT: &'static str = "a kernel parameter in quotes";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let error = |message, help| Err(ParseError { message, help: Some(help), fix: None });
        // The kernel does not tell a hyphen from an underscore.
        let name = text.split('=').next().unwrap_or_default().replace('-', "_");
        if name.is_empty()
            || !text.chars().all(|c| c.is_ascii_alphanumeric() || PUNCTUATION.contains(c))
        {
            return error(
                format!("{text:?} is not a single kernel parameter"),
                format!(
                    "write a string for each, such as \"intel_iommu=off\", with only letters, digits and {PUNCTUATION}"
                ),
            );
        }
        let is_named = |refused: &str| {
            name == refused || (refused.ends_with('.') && name.starts_with(refused))
        };
        match REFUSED.iter().find(|(names, _)| names.split(' ').any(is_named)) {
            Some((_, why)) => error(
                format!("the kernel parameter {text:?} cannot be set: {why}"),
                "remove it".into(),
            ),
            None => Ok(Self(text.to_owned())),
        }
    }
}

/// Returns the valid parameters, and reports an error if they are too long together.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    list: Option<Vec<Text<KernelParameter>>>,
) -> Vec<String> {
    let all = take_all(sink, list);
    let length: usize = all.iter().map(|word| word.get_ref().0.len() + 1).sum();
    if let Some(last) = all.last().filter(|_| length > MAX_LENGTH) {
        sink.error(
            last,
            format!("the kernel parameters have {length} bytes, and the limit is {MAX_LENGTH}"),
        )
        .help("remove some entries from `kernel_parameters`");
    }
    without_spans(all).into_iter().map(|word| word.0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hardware_workarounds_are_accepted_and_unsafe_parameters_refused() {
        for good in ["ixgbe.allow_unsupported_sfp=1", "pci=noaer,nomsi", "panic_print=1", "nosmt"] {
            assert!(KernelParameter::parse(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "--",
            "panic=0",
            "nmi-watchdog=0",
            "drbd.usermode_helper=/x",
            "quiet panic=0",
            "a=$b",
            "a;reboot",
        ] {
            assert!(KernelParameter::parse(bad).is_err(), "{bad}");
        }
    }
}
