//! Pseudo file systems, sysctls, and the check of the kernel's command line.
//!
//! A kernel that hangs, runs out of memory or detects an error in itself must reset the machine,
//! because the other node is waiting for that.

use std::fs;
use std::path::Path;

use kodo_api::{Fault, Reason};
use kodo_node::fact::LogClass;
use kodo_sys::mount::{MountRestrictions, mount};

/// File systems to mount, in this order. The last two do not exist on every machine.
const MOUNTS: [(&str, &str, &str, MountRestrictions); 9] = [
    ("devtmpfs", "/dev", "mode=0755", MountRestrictions::Devices),
    ("proc", "/proc", "", MountRestrictions::Strict),
    ("sysfs", "/sys", "", MountRestrictions::Strict),
    ("tmpfs", "/run", "mode=0755,size=4m", MountRestrictions::Strict),
    ("tmpfs", "/tmp", "mode=1777,size=8m", MountRestrictions::Strict),
    ("devpts", "/dev/pts", "mode=0600,ptmxmode=0000", MountRestrictions::Strict),
    ("cgroup2", "/sys/fs/cgroup", "", MountRestrictions::Strict),
    ("pstore", "/sys/fs/pstore", "", MountRestrictions::Strict),
    ("efivarfs", "/sys/firmware/efi/efivars", "", MountRestrictions::Strict),
];
const OPTIONAL: [&str; 2] = ["pstore", "efivarfs"];

/// As `kernel/hung_task_timeout_secs` below.
pub(crate) const HUNG_TASK: std::time::Duration = std::time::Duration::from_secs(60);

/// Settings below `/proc/sys`. Those that a kernel lacks are skipped.
const SETTINGS: [(&str, &str); 37] = [
    // Reset one second after a panic, and turn every serious error into a panic.
    ("kernel/panic", "1"),
    ("kernel/panic_on_oops", "1"),
    ("kernel/softlockup_panic", "1"),
    ("kernel/hardlockup_panic", "1"),
    ("kernel/panic_on_rcu_stall", "1"),
    // An NMI without a known source causes no panic, because some servers get one now and then.
    ("kernel/panic_on_io_nmi", "1"),
    ("kernel/hung_task_timeout_secs", "60"),
    ("kernel/hung_task_panic", "1"),
    // If a service uses too much memory, the kernel kills that service and not the node.
    ("vm/panic_on_oom", "0"),
    ("vm/overcommit_memory", "0"),
    // The console shows only errors and worse, because it is for the node's own log.
    ("kernel/printk", "4 4 1 4"),
    ("kernel/printk_devkmsg", "on\n"),
    ("kernel/sysrq", "0"),
    // Each helper has a session of its own, and `nice` has no effect between automatic groups.
    ("kernel/sched_autogroup_enabled", "0"),
    ("kernel/dmesg_restrict", "1"),
    // These also hold for a service without a seccomp filter.
    ("kernel/kptr_restrict", "2"),
    ("kernel/yama/ptrace_scope", "1"),
    ("kernel/perf_event_paranoid", "3"),
    ("kernel/unprivileged_bpf_disabled", "1"),
    ("net/core/bpf_jit_harden", "1"),
    ("kernel/io_uring_disabled", "2"),
    ("kernel/kexec_load_disabled", "1"),
    ("dev/tty/ldisc_autoload", "0"),
    ("fs/protected_hardlinks", "1"),
    ("fs/protected_symlinks", "1"),
    ("fs/protected_fifos", "2"),
    ("fs/protected_regular", "2"),
    // In its own user namespace a service would have all capabilities, and so reach rarely tested
    // parts of the kernel.
    ("user/max_user_namespaces", "0"),
    // A node does not route between the LAN and the crossover.
    ("net/ipv4/ip_forward", "0"),
    // Behind ECMP, "fragmentation needed" may reach another node than its connection (RFC 7690).
    ("net/ipv4/tcp_mtu_probing", "1"),
    // A service may listen on a VIP before its node has it.
    ("net/ipv4/ip_nonlocal_bind", "1"),
    ("net/ipv6/ip_nonlocal_bind", "1"),
    // This queue discipline sends heartbeats first, and forwarded packets cannot claim their
    // priority.
    ("net/core/default_qdisc", "pfifo_fast"),
    ("net/ipv4/ip_forward_update_priority", "0"),
    // A proxy opens many connections to each server, and each program sets its own accept queue.
    ("net/ipv4/ip_local_port_range", "10240 65535"),
    ("net/ipv4/tcp_tw_reuse", "1"),
    ("net/core/somaxconn", "65535"),
];

/// Mounts everything. Returns the failures.
pub(crate) fn mount_all() -> Vec<Fault> {
    let mut faults = Vec::new();
    for (kind, target, options, guard) in MOUNTS {
        let target = Path::new(target);
        // In sysfs the kernel makes the directories; the others are in the image or made here.
        let made = if target.exists() { Ok(()) } else { fs::create_dir_all(target) };
        let result = made.and_then(|()| mount(kind, target, options, guard));
        if let Err(error) = result
            && !OPTIONAL.contains(&kind)
        {
            faults.push(Fault::new(Reason::Setup, &target.to_string_lossy(), &error.to_string()));
        }
    }
    faults
}

/// Makes the kernel fail fast, and sizes its neighbour tables. Adds the errors to the log's first
/// lines.
pub(crate) fn apply_sysctls(notes: &mut Vec<(LogClass, String)>) {
    let neighbours = kodo_processes::sizes::MachineLimits::of_this_machine().neighbours();
    // gc_thresh1 to gc_thresh3 are an eighth, a half and all of the table's size.
    let thresholds = ["ipv4", "ipv6"].into_iter().flat_map(|family| {
        let name = move |n| format!("net/{family}/neigh/default/gc_thresh{n}");
        [(1, 8), (2, 2), (3, 1)].map(|(n, part)| (name(n), (neighbours / part).to_string()))
    });
    let fixed = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
    for (name, value) in fixed.into_iter().chain(thresholds) {
        let path = Path::new("/proc/sys").join(name);
        if path.exists()
            && let Err(error) = fs::write(&path, value)
        {
            notes.push((LogClass::WARN, format!("{}: {error}", path.display())));
        }
    }
    if let Err(error) = kodo_sys::machine::route_ctrl_alt_del_to_sigint() {
        notes.push((LogClass::WARN, format!("ctrl-alt-del: {error}")));
    }
}

/// Sets whether a task that has hung for [`HUNG_TASK`] resets the node. The same goes for an RCU
/// stall, because DRBD waits for its disk under `rcu_read_lock` in `w_after_conn_state_ch`.
pub(crate) fn panic_on_hung_task(panics: bool) -> std::io::Result<()> {
    let value = if panics { "1" } else { "0" };
    let hung_task = fs::write("/proc/sys/kernel/hung_task_panic", value);
    hung_task.and(fs::write("/proc/sys/kernel/panic_on_rcu_stall", value))
}

/// Returns a fault if the kernel's command line lacks the preemption parameter, or one of the
/// parameters that the cluster file sets (`of_file`).
pub(crate) fn check_command_line(line: &str, of_file: &[String]) -> Option<Fault> {
    let needed = of_file.iter().map(String::as_str).chain([kodo_settings::image::PREEMPTION]);
    let missing: Vec<_> =
        needed.filter(|word| line.split_ascii_whitespace().all(|given| given != *word)).collect();
    let cause = format!(
        "the boot loader must pass the `append` value of this image's boot.json. It left out {}",
        missing.join(" ")
    );
    (!missing.is_empty()).then(|| Fault::new(Reason::Setup, "the kernel's command line", &cause))
}
#[cfg(test)]
mod tests {
    #[test]
    fn the_range_of_local_ports_is_the_one_that_the_filter_expects() {
        let range =
            format!("{} {}", kodo_settings::LOCAL_PORTS.start(), kodo_settings::LOCAL_PORTS.end());
        assert!(super::SETTINGS.contains(&("net/ipv4/ip_local_port_range", &range)));
    }

    #[test]
    fn lost_kernel_parameters_are_named() {
        let cause =
            |line| super::check_command_line(line, &["nosmt".into()]).map(|fault| fault.cause);
        assert!(cause("kodo.efi").unwrap().ends_with("left out nosmt preempt=full"));
        assert_eq!(cause("preempt=full quiet nosmt"), None);
    }
}
