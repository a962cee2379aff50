//! The limits that follow the machine's memory. `docs/sizing.md` lists them.

/// The limits of one machine.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    memory: u64,
}

impl Sizes {
    /// The limits for the memory that the kernel reports.
    pub fn of_this_machine() -> Sizes {
        Sizes { memory: kodo_sys::memory::total() }
    }

    /// One for every so many bytes of memory, within bounds.
    fn share(self, bytes: u64, least: u64, most: u64) -> u64 {
        (self.memory / bytes).clamp(least, most)
    }

    /// Open files of a service's process. The highest is the usual hard limit of distributions.
    pub fn open_files(self) -> u64 {
        self.share(16 << 10, 4096, 1 << 19)
    }

    /// Client connections of a proxy. One that moves data has two buffers of 16 kB.
    pub fn proxy_connections(self) -> u64 {
        self.share(48 << 10, 1000, kodo_settings::haproxy::MAX_CONNECTIONS.into())
    }

    /// Entries of the balancers' table. Each takes 400 bytes, with the helper's copy.
    pub fn ipvs_entries(self) -> u64 {
        self.share(1 << 10, 1 << 14, 1 << 26)
    }

    /// Bits of that table's hash: eight entries in a bucket when it is full.
    pub fn ipvs_bits(self) -> u32 {
        self.ipvs_entries().ilog2() - 2
    }

    /// Entries of connection tracking. Each takes 300 bytes.
    pub fn conntrack_entries(self) -> u64 {
        self.share(2 << 10, 1 << 14, 1 << 25)
    }

    /// Neighbours of each IP version. Each takes 600 bytes.
    pub fn neighbours(self) -> u64 {
        self.share(16 << 10, 4096, 1 << 18)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The columns of the table in `docs/sizing.md`.
    #[test]
    fn manual_has_the_limits_of_three_machines() {
        let manual = include_str!("../../../docs/sizing.md").replace(',', "");
        let limits = [
            Sizes::open_files,
            Sizes::proxy_connections,
            Sizes::ipvs_entries,
            Sizes::conntrack_entries,
            Sizes::neighbours,
        ];
        for limit in limits {
            let [small, middle, large] =
                [512 << 20, 4 << 30, 32 << 30].map(|memory| limit(Sizes { memory }));
            let row = format!("| {small} | {middle} | {large} |");
            assert!(manual.contains(&row), "{row}");
        }
    }
}
