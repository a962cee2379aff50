//! Limits the ports that the processes below a cgroup may bind, connect to, or send datagrams to.
//!
//! The BPF programs run once for each such system call, not for each packet. Landlock would not do,
//! because it supports neither UDP nor addresses, and nftables cannot refuse a `bind`.

mod program;

use std::collections::BTreeSet;
use std::fs::File;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;

use serde::{Deserialize, Serialize};

use self::program::{List, MapKey};
use crate::{Result, bpf};

/// The capacity of the BPF map, which is more than the largest cluster file needs.
const ENTRIES: u32 = 1 << 20;

/// A port of one protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Port {
    /// Of stream sockets.
    Tcp(u16),
    /// Of datagram sockets.
    Udp(u16),
}

/// What a process does with a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortUse {
    /// Binds it at this address, or at any.
    Bind(Port, Option<IpAddr>),
    /// Connects or sends to it, at one of the [`Restrictions::networks`].
    Reach(Port),
}

/// What is refused to every process without a [`Grant`] for it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restrictions {
    /// A `bind` fails with `EADDRINUSE`, and the other calls with `EPERM`.
    pub uses: Vec<PortUse>,
    /// Addresses and their prefix lengths.
    pub networks: Vec<(IpAddr, u8)>,
}

/// The exceptions for one cgroup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The restricted uses that the cgroup's processes are allowed.
    pub uses: Vec<PortUse>,
    /// Ports whose sockets receive only through the loopback interface, whatever address they bind.
    pub private: Vec<Port>,
}

/// The attached programs and their table. Dropping it lifts all restrictions.
#[derive(Debug)]
pub struct Guard {
    map: OwnedFd,
    entries: BTreeSet<MapKey>,
    _links: Vec<OwnedFd>,
}

impl Grant {
    fn entries(&self, cgroup: &File) -> Result<Vec<MapKey>> {
        let id = cgroup.metadata()?.ino();
        let private =
            self.private.iter().map(|port| MapKey::new(id, List::Private, Some(*port), None));
        Ok(self.uses.iter().map(|granted| granted.entry(id)).chain(private).collect())
    }
}

impl PortUse {
    fn entry(self, cgroup: u64) -> MapKey {
        match self {
            PortUse::Bind(port, address) => {
                MapKey::new(cgroup, List::Bind, Some(port), address.map(|address| (address, 128)))
            }
            PortUse::Reach(port) => MapKey::new(cgroup, List::Reach, Some(port), None),
        }
    }
}

impl Guard {
    /// Guards the directory of a cgroup and all below it. Nothing is refused yet.
    pub fn attach(cgroup: &File) -> Result<Guard> {
        let map = bpf::create_map(bpf::Map {
            kind: bpf::LPM_TRIE,
            key: MapKey::BYTES,
            value: 1,
            entries: ENTRIES,
            flags: bpf::NO_PREALLOC,
        })?;
        let links = program::all(map.as_raw_fd())
            .map(|(hook, code)| bpf::attach_to_cgroup(cgroup.as_fd(), hook, &code));
        Ok(Guard { _links: links.collect::<Result<_>>()?, map, entries: BTreeSet::new() })
    }

    /// Replaces the restrictions and all grants. Sockets that are bound or connected stay so.
    pub fn set(&mut self, restrictions: &Restrictions, grants: &[(&File, &Grant)]) -> Result<()> {
        let mut wanted = Vec::new();
        for (cgroup, grant) in grants {
            wanted.extend(grant.entries(cgroup)?);
        }
        wanted.extend(restrictions.uses.iter().map(|refused| refused.entry(MapKey::EVERYONE)));
        wanted.extend(
            restrictions
                .networks
                .iter()
                .map(|network| MapKey::new(MapKey::EVERYONE, List::Networks, None, Some(*network))),
        );
        self.insert(&wanted)?;
        for stale in &self.entries - &wanted.into_iter().collect::<BTreeSet<_>>() {
            bpf::remove(self.map.as_fd(), &stale.0)?;
            self.entries.remove(&stale);
        }
        Ok(())
    }

    /// Adds the grant of another cgroup, until the next [`Guard::set`].
    pub fn grant(&mut self, cgroup: &File, grant: &Grant) -> Result<()> {
        self.insert(&grant.entries(cgroup)?)
    }

    fn insert(&mut self, entries: &[MapKey]) -> Result<()> {
        for entry in entries {
            if !self.entries.contains(entry) {
                bpf::update(self.map.as_fd(), &entry.0, &[0])?;
                self.entries.insert(entry.clone());
            }
        }
        Ok(())
    }
}
