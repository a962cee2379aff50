//! The addresses that machines use while they boot.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use crate::limits;

/// The leases of a range. The position of a lease is that of its address in the range.
#[derive(Debug)]
pub(super) struct Leases {
    first: Ipv4Addr,
    size: usize,
    leases: Vec<Lease>,
}

#[derive(Debug)]
struct Lease {
    mac: String,
    /// `None` for a reserved address.
    expires_at: Option<Instant>,
}

impl Leases {
    /// The first addresses of the range are reserved for the MAC addresses in `reserved`.
    pub(super) fn new((first, last): (Ipv4Addr, Ipv4Addr), reserved: &[String]) -> Leases {
        let size = last.to_bits().checked_sub(first.to_bits()).map_or(0, |n| n as usize + 1);
        let reserve = |mac: &String| Lease { mac: mac.clone(), expires_at: None };
        Leases { first, size, leases: reserved.iter().take(size).map(reserve).collect() }
    }

    /// The address that a machine has or had last.
    pub(super) fn find(&self, mac: &str) -> Option<Ipv4Addr> {
        self.address(self.leases.iter().position(|lease| lease.mac == mac)?)
    }

    /// Leases an address to a machine: its previous one, an unused one, or an expired one. Returns
    /// `None` if the range is exhausted.
    pub(super) fn lease(&mut self, mac: &str, now: Instant) -> Option<Ipv4Addr> {
        let leases = &mut self.leases;
        let has_expired = |lease: &Lease| lease.expires_at.is_some_and(|at| at <= now);
        let position = (leases.iter().position(|lease| lease.mac == mac))
            .or_else(|| (leases.len() < self.size).then_some(leases.len()))
            .or_else(|| leases.iter().position(has_expired))?;
        let expires_at = Some(now + Duration::from_secs(limits::LEASE.into()));
        let renewed = Lease { mac: mac.to_owned(), expires_at };
        match leases.get_mut(position) {
            Some(lease) if lease.expires_at.is_none() => {}
            Some(lease) => *lease = renewed,
            None => leases.push(renewed),
        }
        self.address(position)
    }

    fn address(&self, position: usize) -> Option<Ipv4Addr> {
        Some((self.first.to_bits() + u32::try_from(position).ok()?).into())
    }
}
