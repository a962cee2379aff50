//! Generates the reference page of the processes.

use kodo_processes::Process;
use kodo_processes::spec::{
    FileAccess, HangDetection, Limits, NetworkAccess, OnDeath, Privileges, ProcessSpec,
    ResourceShare,
};
use kodo_tests_support::reference::{assert_current, table};

fn privileges(spec: &ProcessSpec) -> String {
    let (network, reads) = match spec.privileges {
        Privileges::Root => return "root".into(),
        Privileges::Jailed => return "jailed".into(),
        Privileges::Owner => return "the service's user".into(),
        Privileges::User(network, reads) => (network, reads),
    };
    let network = match network {
        NetworkAccess::None => ", no network",
        NetworkAccess::Ports => "",
        NetworkAccess::Echo => ", ping",
        NetworkAccess::Admin => ", `CAP_NET_ADMIN`",
        NetworkAccess::LowPorts => ", ports below 1024",
    };
    let reads = match reads {
        FileAccess::Nothing => "",
        FileAccess::Etc => ", `/etc`",
        FileAccess::Kernel => ", `/proc`, kernel log",
        FileAccess::Proc => ", `/proc`",
        FileAccess::Packets => ", one packet socket",
        FileAccess::BootFiles => ", boot files",
        FileAccess::Consoles => ", consoles",
    };
    format!("user{network}{reads}")
}

fn share(spec: &ProcessSpec) -> String {
    let limited = |priority, limits: Limits| format!("{priority}, {} MiB", limits.memory >> 20);
    match spec.share {
        ResourceShare::RealTime(_) => "real-time".into(),
        ResourceShare::High => "high".into(),
        ResourceShare::Normal => "normal".into(),
        ResourceShare::Low => "low".into(),
        ResourceShare::Favoured(limits) => limited("high", limits),
        ResourceShare::Equal(limits) => limited("normal", limits),
        ResourceShare::Restrained(limits) => limited("low", limits),
    }
}

fn row(process: Process) -> [String; 6] {
    let spec = process.spec();
    let death = match spec.death {
        OnDeath::Reset => "reset",
        OnDeath::Restart => "restart",
        OnDeath::TaskFails => "its task fails",
    };
    let result = if spec.is_helper() { "alert" } else { death };
    let hang = match spec.hang {
        HangDetection::Ping { silence, answer_timeout } => {
            format!("{result} after {} s", (silence + answer_timeout).as_secs())
        }
        HangDetection::Deadline(time) => format!("{result} after {} s", time.as_secs()),
        HangDetection::Watchdog => "reset by the watchdog".into(),
        HangDetection::Tolerated => "nothing: it may wait for a device".into(),
    };
    [
        format!("`{}`", process.name()),
        spec.job.into(),
        privileges(spec),
        share(spec),
        death.into(),
        hang,
    ]
}

const INTRODUCTION: &str = "# Processes

A process runs only if the node needs it. One marked *user* has its own user ID and a seccomp filter, and can open only the files listed.
A *jailed* process sees one directory and no network. Priorities are relative to those of services.
[Failure detection](../internals/failure-detection.md#the-nodes-own-processes) explains the last two columns.
";

#[test]
fn reference_of_processes_is_current() {
    let head =
        ["process", "job", "privileges", "priority, memory limit", "if it exits", "if it hangs"];
    assert_current(
        "processes.md",
        &format!("{INTRODUCTION}{}", table(head, Process::ALL.map(row))),
    );
}
