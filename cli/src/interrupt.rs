//! Ctrl-C and SIGTERM: prints the state that the command leaves, or lets the command clean up
//! first.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

/// Timeout for printing the message, because standard error may be a full pipe.
const PRINTING: Duration = Duration::from_secs(1);

static STATE: Mutex<&str> = Mutex::new("Nothing was changed.");
/// Whether the next signal ends the process.
static IS_FATAL: AtomicBool = AtomicBool::new(true);

/// Handles the signals from now on. If that fails, they end the process without a message.
pub(crate) fn listen() {
    let ignored = ignored_signals().unwrap_or(0);
    let Ok(mut signals) = Signals::new([SIGINT, SIGTERM]) else { return };
    thread::spawn(move || {
        for signal in signals.forever().filter(|signal| {
            IS_FATAL.swap(true, Ordering::Relaxed) && ignored & (1 << (signal - 1)) == 0
        }) {
            let (printed, done) = mpsc::channel();
            thread::spawn(move || {
                eprintln!(
                    "\nkodo: interrupted. {}",
                    STATE.lock().unwrap_or_else(PoisonError::into_inner)
                );
                printed.send(())
            });
            let _ = done.recv_timeout(PRINTING);
            let _ = signal_hook::low_level::emulate_default_handler(signal);
        }
    });
}

/// The mask of the signals that the parent wants ignored, as a script does for a background
/// command.
fn ignored_signals() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u64::from_str_radix(mask.trim(), 16).ok()
}

/// Sets the message that is printed if the command is interrupted from now on. The message
/// describes the state that the command leaves behind.
pub(crate) fn set_message(state: &'static str) {
    *STATE.lock().unwrap_or_else(PoisonError::into_inner) = state;
}

/// Returns a flag that the next signal sets, so that the command can clean up. While the flag is
/// set, a signal ends the process.
pub(crate) fn catch_interrupt() -> &'static AtomicBool {
    IS_FATAL.store(false, Ordering::Relaxed);
    &IS_FATAL
}
