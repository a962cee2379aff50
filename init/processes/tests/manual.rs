//! Holds the manual's tables of processes to the table in the code.

use kodo_processes::Process;
use kodo_processes::spec::{Death, Hang, Limits, Network, Privileges, Reads, Share, Spec};

/// The page must have these rows in this order, as a whole table.
fn assert_table(page: &str, cells: impl Fn(&Spec) -> String) {
    let row = |process: Process| format!("| `{}` | {} |\n", process.name(), cells(process.spec()));
    let rows = Process::ALL.map(row).concat();
    assert!(page.contains(&format!("--- |\n{rows}\n")), "the table must be:\n{rows}");
}

fn privileges(spec: &Spec) -> String {
    let (network, reads) = match spec.privileges {
        Privileges::Root => return "root".into(),
        Privileges::Jailed => return "jailed".into(),
        Privileges::Owner => return "the service's user".into(),
        Privileges::User(network, reads) => (network, reads),
    };
    let network = match network {
        Network::None => ", no network",
        Network::Ports => "",
        Network::Echo => ", ping",
        Network::Admin => ", `CAP_NET_ADMIN`",
        Network::LowPorts => ", ports below 1024",
    };
    let reads = match reads {
        Reads::Nothing => "",
        Reads::Etc => ", `/etc`",
        Reads::Kernel => ", `/proc`, kernel log",
        Reads::Proc => ", `/proc`",
        Reads::Packets => ", one packet socket",
        Reads::BootFiles => ", boot files",
        Reads::Consoles => ", consoles",
    };
    format!("user{network}{reads}")
}

#[test]
fn privileges_and_shares_are_documented() {
    assert_table(include_str!("../../../docs/concepts.md"), |spec| {
        let limited = |priority, limits: Limits| format!("{priority}, {} MiB", limits.memory >> 20);
        let share = match spec.share {
            Share::RealTime(_) => "real-time".into(),
            Share::High => "high".into(),
            Share::Normal => "normal".into(),
            Share::Low => "low".into(),
            Share::Favoured(limits) => limited("high", limits),
            Share::Restrained(limits) => limited("low", limits),
        };
        format!("{} | {} | {share}", spec.job, privileges(spec))
    });
}

#[test]
fn deaths_and_hangs_are_documented() {
    assert_table(include_str!("../../../docs/watching.md"), |spec| {
        let death = match spec.death {
            Death::Reset => "reset",
            Death::Restart => "restart",
            Death::TaskFails => "its task fails",
        };
        let result = if spec.is_helper() { "alert" } else { death };
        let hang = match spec.hang {
            Hang::Ping { silence, patience } => {
                format!("{result} after {} s", (silence + patience).as_secs())
            }
            Hang::Deadline(time) => format!("{result} after {} s", time.as_secs()),
            Hang::Watchdog => "reset by the watchdog".into(),
            Hang::Tolerated => "nothing: it may wait for a device".into(),
        };
        format!("{death} | {hang}")
    });
}
