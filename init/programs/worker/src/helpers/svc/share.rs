//! Divides the node's memory between its services, which size their caches and workers by it.
//!
//! A share is advice. Only a service's `memory` and `cpu` are enforced.

use std::fmt;

use kodo_settings::service::ResourceLimits;

const MB: u64 = 1 << 20;
/// The least share. A node with less memory is too small, and a smaller share would not help.
const LEAST: u64 = 64 * MB;
/// Bytes for each request that an application server handles at once.
const WORKER: u64 = 32 * MB;
/// Workers wait for a database and for clients, so a processor has work for several.
const WORKERS_PER_PROCESSOR: u64 = 8;
/// The limits of workers. The second applies however few the processors are.
const LEAST_WORKERS: u64 = 4;
const USUAL_WORKERS: u64 = 20;
const MOST_WORKERS: u64 = 256;

/// What a node has for all its services.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeCapacity {
    pub(super) memory: u64,
    pub(super) processors: u64,
}

/// A service's limits, and its weight in the division of the memory that no limit takes. The weight
/// is zero if the service never runs on this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServiceDemand {
    pub(super) bounds: ResourceLimits,
    pub(super) weight: u64,
}

/// What one service can use while all others are at full load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ServiceShare {
    memory: u64,
    processors: u64,
}

impl Default for ServiceShare {
    fn default() -> ServiceShare {
        ServiceShare { memory: LEAST, processors: 1 }
    }
}

impl NodeCapacity {
    /// The share of the service with the demand `own`, which is one of `all`.
    pub(super) fn share(self, own: ServiceDemand, all: &[ServiceDemand]) -> ServiceShare {
        let present = || all.iter().filter(|demand| demand.weight > 0);
        let limited: u64 = present().filter_map(|demand| demand.bounds.memory).sum();
        let unlimited = || present().filter(|demand| demand.bounds.memory.is_none());
        let weights: u64 = unlimited().map(|demand| demand.weight).sum();
        let kept = LEAST * unlimited().count() as u64;
        // A node may be smaller than the one for which the limits were chosen.
        let granted = limited.min(self.memory.saturating_sub(kept));
        let memory = match own.bounds.memory {
            Some(limit) => part(granted, limit, limited).max(LEAST).min(limit),
            None => part(self.memory - granted, own.weight, weights).max(LEAST),
        };
        let allowed = own.bounds.cpu.map_or(u64::MAX, |percent| u64::from(percent).div_ceil(100));
        ServiceShare { memory, processors: self.processors.min(allowed).max(1) }
    }
}

/// `whole` × `own` ÷ `all`, in whole megabytes.
fn part(whole: u64, own: u64, all: u64) -> u64 {
    let exact = u128::from(whole) * u128::from(own) / u128::from(all.max(1));
    u64::try_from(exact).unwrap_or(whole) / MB * MB
}

impl ServiceShare {
    fn workers(self) -> u64 {
        let most = (self.processors * WORKERS_PER_PROCESSOR).clamp(USUAL_WORKERS, MOST_WORKERS);
        (self.memory / WORKER).clamp(LEAST_WORKERS, most)
    }

    /// The variables for the service's environment.
    pub(super) fn variables(self) -> [String; 3] {
        [
            format!("KODO_MEMORY_MB={}", self.memory / MB),
            format!("KODO_PROCESSORS={}", self.processors),
            format!("KODO_WORKERS={}", self.workers()),
        ]
    }
}

impl fmt::Display for ServiceShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.processors == 1 { "" } else { "s" };
        let megabytes = self.memory / MB;
        let workers = self.workers();
        write!(
            f,
            "{megabytes} MB and {} processor{plural}, enough for {workers} workers",
            self.processors
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(weight: u64, megabytes: Option<u64>) -> ServiceDemand {
        let memory = megabytes.map(|megabytes| megabytes * MB);
        ServiceDemand { bounds: ResourceLimits { memory, pids: 512, cpu: None }, weight }
    }

    fn megabytes<const N: usize>(supply: u64, all: [ServiceDemand; N]) -> [u64; N] {
        let supply = NodeCapacity { memory: supply * MB, processors: 1 };
        all.map(|own| supply.share(own, &all).memory / MB)
    }

    #[test]
    fn limits_come_first_and_weights_divide_the_rest() {
        let service = demand(4, None);
        let proxy = demand(1, None);
        let elsewhere = demand(0, Some(500));
        assert_eq!(megabytes(900, [service, service, proxy, elsewhere])[..3], [400, 400, 100]);
        assert_eq!(megabytes(900, [demand(4, Some(650)), service]), [650, 250]);
    }

    #[test]
    fn limits_of_a_larger_node_shrink_until_they_fit() {
        let all = [demand(4, Some(6000)), demand(4, Some(2000)), demand(4, None)];
        assert_eq!(megabytes(1064, all), [750, 250, 64]);
        assert_eq!(megabytes(0, all), [64, 64, 64]);
        assert_eq!(megabytes(1064, [demand(4, Some(16))]), [16]);
    }

    #[test]
    fn workers_follow_memory_and_processors() {
        let workers = |megabytes: u64, processors, cpu| {
            let mut own = demand(4, None);
            own.bounds.cpu = cpu;
            NodeCapacity { memory: megabytes * MB, processors }.share(own, &[own]).workers()
        };
        assert_eq!([64, 200, 8000].map(|megabytes| workers(megabytes, 1, None)), [4, 6, 20]);
        assert_eq!([4, 64].map(|processors| workers(64_000, processors, None)), [32, 256]);
        assert_eq!(workers(64_000, 64, Some(350)), 32);
    }
}
