//! Which secrets must be replaced early: the account's key, and the certificates with theirs. No
//! I/O.
//!
//! Whoever has a cluster key and a disk can read the secrets of that time. So each is noted with
//! the cluster keys under which it was made, and retired when a rotation has ended.

use std::collections::BTreeMap;

use kodo_engine::Key;
use kodo_sealed::cipher::derive;
use serde::{Deserialize, Serialize};

type Digest = [u8; 8];

/// The origin of a secret that is retired for another reason. It is the lowest, so it wins a merge.
const RETIRED: Digest = [0; 8];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SecretOrigins {
    /// Counts the account's keys.
    pub(crate) accounts: u32,
    /// By secret: the cluster keys.
    made_under: BTreeMap<Digest, Digest>,
}

/// A short hash that identifies a secret without revealing it.
fn digest(bytes: &[u8]) -> Digest {
    let whole = derive(&Key([0; 32]), bytes);
    std::array::from_fn(|at| whole[at])
}

fn digest_of_keys(keys: &[Key]) -> Digest {
    digest(&keys.iter().flat_map(|key| key.0).collect::<Vec<_>>())
}

impl SecretOrigins {
    /// Whether a secret must be replaced: it was retired explicitly, or made under other cluster
    /// keys. The second case waits until a key rotation has ended, because while the cluster has
    /// two keys, a new secret would be as exposed as the old one.
    pub(crate) fn is_retired(&self, secret: &[u8], keys: &[Key]) -> bool {
        let origin = self.made_under.get(&digest(secret));
        origin.is_some_and(|origin| {
            *origin == RETIRED || (keys.len() == 1 && *origin != digest_of_keys(keys))
        })
    }

    /// Marks a secret for replacement.
    pub(crate) fn retire(&mut self, secret: &[u8]) {
        self.made_under.insert(digest(secret), RETIRED);
    }

    /// Forgets all secrets except `secrets`, and records `keys` as the origin of each new one.
    pub(crate) fn track_only<'s>(&mut self, secrets: impl Iterator<Item = &'s [u8]>, keys: &[Key]) {
        let origin = |secret| {
            (secret, self.made_under.get(&secret).copied().unwrap_or_else(|| digest_of_keys(keys)))
        };
        self.made_under = secrets.map(digest).map(origin).collect();
    }

    /// Adds another node's origins. If the two differ for a secret, the lower digest wins, so that
    /// all nodes agree and a retirement is kept.
    pub(crate) fn merge(&mut self, other: SecretOrigins) {
        self.accounts = self.accounts.max(other.accounts);
        for (secret, theirs) in other.made_under {
            let ours = self.made_under.entry(secret).or_insert(theirs);
            *ours = theirs.min(*ours);
        }
    }
}
