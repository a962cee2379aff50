//! Writes the reason of a reset, then resets the machine.
//!
//! The reason goes to the kernel's log in one line. The kernel shows it on the console. It keeps
//! the line in pstore only after a panic.

use std::sync::OnceLock;

use kodo_engine::surface::ResetReason;
use kodo_node::ResetCause;
use kodo_sys::kmsg::{Kmsg, Severity};

static KMSG: OnceLock<Kmsg> = OnceLock::new();

/// Opens the kernel's log, and makes a panic of PID 1 write its reason there. The kernel then
/// panics because PID 1 died, and resets.
pub(crate) fn prepare() {
    if let Ok(kmsg) = Kmsg::open() {
        // Set only once, by PID 1.
        let _ = KMSG.set(kmsg);
    }
    std::panic::set_hook(Box::new(|info| {
        let text = info.payload_as_str().unwrap_or("a panic without a message");
        match info.location() {
            Some(place) => {
                write_line(format_args!(
                    "PID 1 panicked at {}:{}: {text}",
                    place.file(),
                    place.line()
                ));
            }
            None => write_line(format_args!("PID 1 panicked: {text}")),
        }
    }));
}

/// Writes one line to the console and the kernel's ring, in any state of this node.
pub(crate) fn write_line(text: core::fmt::Arguments<'_>) {
    if let Some(kmsg) = KMSG.get() {
        kmsg.write(Severity::Critical, text);
    }
}

/// Writes the reason and resets the machine at once.
pub(crate) fn reset(fatal: ResetReason) -> ! {
    write_line(format_args!("reset: reason {}: {}", fatal as u8, ResetCause::Fatal(fatal)));
    // Both return only if they failed. Then the watchdog resets the machine, as nobody feeds it.
    let _ = kodo_sys::machine::reset_at_once();
    let _ = kodo_sys::machine::reset();
    loop {
        kodo_sys::clock::sleep(std::time::Duration::from_secs(1));
    }
}

/// Writes why this node cannot start, leaves time to read it, and resets: a corrected image may be
/// available on the network.
pub(crate) fn give_up(text: &str) -> ! {
    for line in text.lines() {
        write_line(format_args!("{line}"));
    }
    write_line(format_args!("this node cannot run; it reboots in 30 seconds"));
    kodo_sys::clock::sleep(std::time::Duration::from_secs(30));
    let _ = kodo_sys::machine::reset();
    std::process::abort()
}
