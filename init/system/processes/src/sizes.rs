//! The limits that follow the machine's memory. `docs/reference/sizing.md` lists them.

/// The limits of one machine.
#[derive(Clone, Copy, Debug)]
pub struct MachineLimits {
    memory: u64,
}

impl MachineLimits {
    /// The limits for the memory that the kernel reports.
    pub fn of_this_machine() -> MachineLimits {
        MachineLimits { memory: kodo_sys::memory::total() }
    }

    /// The machine's memory divided by `bytes`, clamped to `least..=most`.
    fn one_per(self, bytes: u64, least: u64, most: u64) -> u64 {
        (self.memory / bytes).clamp(least, most)
    }

    /// The limit of open files for a service's process. Its maximum is the usual hard limit of
    /// distributions.
    pub fn open_files(self) -> u64 {
        self.one_per(16 << 10, 4096, 1 << 19)
    }

    /// The limit of a proxy's client connections. A connection that moves data has two buffers of
    /// 16 kB.
    pub fn proxy_connections(self) -> u64 {
        self.one_per(48 << 10, 1000, kodo_settings::haproxy::MAX_CONNECTIONS.into())
    }

    /// The limit of entries in the IPVS connection table. Each takes 400 bytes, with the helper's
    /// copy.
    pub fn ipvs_entries(self) -> u64 {
        self.one_per(1 << 10, 1 << 14, 1 << 26)
    }

    /// The base-2 logarithm of the number of IPVS hash buckets. A full table has four to eight
    /// entries per bucket.
    pub fn ipvs_bits(self) -> u32 {
        self.ipvs_entries().ilog2() - 2
    }

    /// The limit of connection tracking entries. Each takes 300 bytes.
    pub fn conntrack_entries(self) -> u64 {
        self.one_per(2 << 10, 1 << 14, 1 << 25)
    }

    /// The limit of neighbour table entries for each IP version. Each takes 600 bytes.
    pub fn neighbours(self) -> u64 {
        self.one_per(16 << 10, 4096, 1 << 18)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The columns of the table in `docs/reference/sizing.md`.
    #[test]
    fn sizing_page_lists_the_computed_limits() {
        let manual = include_str!("../../../../docs/reference/sizing.md").replace(',', "");
        let limits = [
            MachineLimits::open_files,
            MachineLimits::proxy_connections,
            MachineLimits::ipvs_entries,
            MachineLimits::conntrack_entries,
            MachineLimits::neighbours,
        ];
        for limit in limits {
            let [small, middle, large] =
                [512 << 20, 4 << 30, 32 << 30].map(|memory| limit(MachineLimits { memory }));
            let row = format!("| {small} | {middle} | {large} |");
            assert!(manual.contains(&row), "{row}");
        }
    }
}
