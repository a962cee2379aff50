//! Logs how long the boot has taken.

use kodo_node::fact::LogClass;
use kodo_sys::clock;

use crate::pid1::Pid1;

impl Pid1 {
    /// Milliseconds since the first instruction of this process.
    pub(crate) fn since_start(&self) -> u128 {
        clock::boottime().saturating_sub(self.machine.start).as_millis()
    }

    /// Logs the end of the boot, when the first VIP is bound.
    pub(crate) fn log_first_vip(&mut self) {
        if self.machine.awaits_first_vip {
            self.machine.awaits_first_vip = false;
            let resident = kodo_sys::memory::resident().unwrap_or(0) / 1024;
            let text = format!(
                "boot: first VIP bound {} ms after PID 1 began, PID 1 has {resident} kB resident",
                self.since_start()
            );
            self.log_event(&LogClass::INFO, &text);
        }
    }
}
