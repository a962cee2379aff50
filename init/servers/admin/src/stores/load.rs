//! The samples of each node's load in the last hour.

use std::collections::BTreeMap;

use kodo_api::{Balancer, History, Sample};

use crate::limits;

/// The samples of all nodes, and the time of each node's newest one on its own clock.
#[derive(Debug, Default)]
pub(crate) struct LoadHistories {
    pub(crate) all: History,
    newest: BTreeMap<String, u64>,
}

/// Appends a sample, and drops the oldest if there are too many.
fn push<T>(samples: &mut Vec<T>, sample: T) {
    samples.drain(..(samples.len() + 1).saturating_sub(limits::SAMPLES));
    samples.push(sample);
}

impl LoadHistories {
    /// Adds a sample, unless it is known. The node's clock is `ahead` of this one's.
    pub(crate) fn add(&mut self, node: &str, sample: Sample, ahead: i64) {
        if self.newest.insert(node.into(), sample.time_ms) != Some(sample.time_ms) {
            let time_ms = sample.time_ms.saturating_add_signed(ahead.saturating_neg());
            push(self.all.nodes.entry(node.into()).or_default(), Sample { time_ms, ..sample });
        }
    }

    /// Adds each real server's number of connections, and forgets the servers that are gone.
    pub(crate) fn add_servers(&mut self, balancers: &[Balancer]) {
        let mut known = std::mem::take(&mut self.all.servers);
        let servers = balancers
            .iter()
            .flat_map(|balancer| balancer.servers.iter().map(move |server| (balancer, server)));
        for (balancer, server) in servers.take(limits::SAMPLED_SERVERS) {
            let key = format!("{} {}", balancer.name, server.address);
            let mut samples = known.remove(&key).unwrap_or_default();
            push(&mut samples, server.connections);
            self.all.servers.insert(key, samples);
        }
    }

    pub(crate) fn newest(&self, node: &str) -> Option<Sample> {
        self.all.nodes.get(node)?.last().copied()
    }
}
