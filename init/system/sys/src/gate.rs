//! The gate of a VIP: its frames pass a NIC until a deadline. After that the kernel drops them,
//! whatever happens to the process that set the deadline.
//!
//! Owns two small programs that the kernel runs on every frame of a NIC (`program`), a table of the
//! addresses, and one slot for each VIP with its deadline on CLOCK_BOOTTIME. The programs read the
//! slots, and PID 1 has them mapped. So moving a deadline is a store of eight bytes: it cannot wait
//! for a lock, allocate or fail. All gates start closed, with a deadline of zero.
//!
//! The net helper loads and attaches the programs, because that takes the kernel's RTNL lock. A
//! program stays attached until [`AttachedGate`] is dropped or the NIC disappears. Needs CAP_BPF
//! and CAP_NET_ADMIN, and kernel 6.6 or later.

mod program;
mod shortcut;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::mm::{MapFlags, ProtFlags};

use crate::bpf::{self, Hook};
use crate::gate::program::Scope;
use crate::{Error, Result};

/// Slots of a gate: one for each VIP.
pub const VIPS: usize = 256;
/// The slot for BGP and BFD: see [`Gate::guard_peerings`].
pub const PEERINGS: u8 = u8::MAX;
/// Most addresses of one gate: those of two cluster files, while one replaces the other.
pub const ADDRESSES: usize = 2048;

/// The slot of each address.
pub type Addresses = BTreeMap<IpAddr, u8>;

/// The state of one VIP's gate, which the programs read.
#[repr(C)]
struct Slot {
    /// The VIP passes until this time, in nanoseconds.
    until: AtomicU64,
    /// Until this time, the VIP's connections are shared with the neighbour.
    shared: AtomicU64,
    /// Hardware address of the VIP's previous, next or current holder, followed by two zero bytes.
    /// All zero if there is none.
    neighbour: AtomicU64,
    /// Not zero if segments without any socket belong to a balancer.
    balanced: AtomicU64,
    /// Until this time, ARP and neighbour advertisements for the VIP go out, even if nothing else
    /// passes.
    announced: AtomicU64,
}

const UNTIL: i16 = offset(std::mem::offset_of!(Slot, until));
const SHARED: i16 = offset(std::mem::offset_of!(Slot, shared));
const NEIGHBOUR: i16 = offset(std::mem::offset_of!(Slot, neighbour));
const BALANCED: i16 = offset(std::mem::offset_of!(Slot, balanced));
const ANNOUNCED: i16 = offset(std::mem::offset_of!(Slot, announced));

#[allow(clippy::cast_possible_truncation, clippy::cast_possible_wrap, reason = "a slot is small")]
const fn offset(bytes: usize) -> i16 {
    bytes as i16
}

/// Programs and tables, loaded but not attached.
#[derive(Debug)]
pub struct Gate {
    vips: Addresses,
    addresses: OwnedFd,
    shortcuts: OwnedFd,
    slots: OwnedFd,
    ingress: OwnedFd,
    egress: OwnedFd,
}

/// The gate on one NIC. Dropping it detaches the gate.
#[derive(Debug)]
pub struct AttachedGate {
    _ingress: OwnedFd,
    _egress: OwnedFd,
}

/// A TCP port whose new clients must wait.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct DeferredPort {
    /// The port.
    pub port: u16,
    /// The users on this machine that need not wait.
    pub users: [u32; 2],
}

/// Deferred ports. Dropping it ends the wait.
#[derive(Debug)]
pub struct DeferredPorts {
    _links: Vec<OwnedFd>,
}

/// An address as a key of the table.
fn address_key(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped(),
        IpAddr::V6(address) => address,
    }
    .octets()
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Checks that the kernel can load and attach a program of the gate's kind. The trial program is
/// empty, so an error in the gate's own programs is never taken for missing support.
pub fn check_kernel_support() -> Result<()> {
    let mut code = bpf::code::Assembler::default();
    code.exit_with(0);
    let empty = bpf::load(&code.finish())?;
    // No NIC has this index. A kernel that knows the hook gets as far as looking for the NIC.
    match bpf::attach(empty.as_fd(), i32::MAX.cast_unsigned(), Hook::Ingress) {
        Err(error) if crate::errno(&error) != libc::ENODEV => Err(error),
        _ => Ok(()),
    }
}

impl Gate {
    /// Loads a gate for these addresses, all closed. Fails without [`check_kernel_support`], and
    /// with `E2BIG` for more than [`ADDRESSES`].
    pub fn load(vips: Addresses) -> Result<Gate> {
        let addresses = bpf::create_map(bpf::Map {
            kind: bpf::HASH,
            key: to_u32(size_of::<Ipv6Addr>()),
            value: to_u32(size_of::<u32>()),
            entries: to_u32(ADDRESSES),
            flags: 0,
        })?;
        let slots = bpf::create_map(bpf::Map {
            kind: bpf::ARRAY,
            key: to_u32(size_of::<u32>()),
            value: to_u32(size_of::<Slot>()),
            entries: to_u32(VIPS),
            flags: bpf::MAPPABLE,
        })?;
        let shortcuts = shortcut::create_table()?;
        let tables = program::Tables {
            addresses: addresses.as_fd(),
            shortcuts: shortcuts.as_fd(),
            slots: slots.as_fd(),
        };
        let load = |hook| bpf::load(&program::program(hook, tables, Scope::Vips));
        let mut gate = Gate {
            ingress: load(Hook::Ingress)?,
            egress: load(Hook::Egress)?,
            vips: Addresses::new(),
            addresses,
            shortcuts,
            slots,
        };
        gate.renew(vips)?;
        Ok(gate)
    }

    /// Changes the addresses while the gate stays attached. An address that keeps its slot also
    /// keeps its deadline, and its gate never opens in between.
    pub fn renew(&mut self, vips: Addresses) -> Result<()> {
        let changes = shortcut::changes(&self.vips, &vips);
        shortcut::suspend(self.shortcuts.as_fd(), &changes)?;
        for gone in self.vips.keys().filter(|vip| !vips.contains_key(vip)) {
            bpf::remove(self.addresses.as_fd(), &address_key(*gone))?;
        }
        for (vip, slot) in vips.iter().filter(|(vip, slot)| self.vips.get(vip) != Some(slot)) {
            bpf::update(
                self.addresses.as_fd(),
                &address_key(*vip),
                &u32::from(*slot).to_ne_bytes(),
            )?;
        }
        self.vips = vips;
        shortcut::resume(self.shortcuts.as_fd(), &changes)
    }

    /// Reloads the egress program so that it drops BGP and BFD after the deadline in the slot
    /// [`PEERINGS`], and moves BFD's source port into the range of RFC 5881. Affects only NICs to
    /// which the gate is attached later.
    pub fn guard_peerings(&mut self) -> Result<()> {
        self.egress =
            bpf::load(&program::program(Hook::Egress, self.tables(), Scope::WithPeerings))?;
        Ok(())
    }

    fn tables(&self) -> program::Tables<'_> {
        program::Tables {
            addresses: self.addresses.as_fd(),
            shortcuts: self.shortcuts.as_fd(),
            slots: self.slots.as_fd(),
        }
    }

    /// Drops the SYNs to these ports, of which there must be one: those that arrive for a VIP at
    /// the `nics`, and those from this machine.
    pub fn defer(&self, ports: &[DeferredPort], nics: &[u32]) -> Result<DeferredPorts> {
        const LOOPBACK: u32 = 1;
        let load = |hook| bpf::load(&program::deferral(hook, self.tables(), ports));
        let ingress = load(Hook::Ingress)?;
        let egress = load(Hook::Egress)?;
        let mut links = vec![bpf::attach(egress.as_fd(), LOOPBACK, Hook::Egress)?];
        // A NIC may have disappeared.
        links.extend(nics.iter().flat_map(|nic| bpf::attach(ingress.as_fd(), *nic, Hook::Ingress)));
        Ok(DeferredPorts { _links: links })
    }

    /// Attaches the gate to a NIC, in both directions.
    pub fn attach(&self, nic: u32) -> Result<AttachedGate> {
        Ok(AttachedGate {
            _ingress: bpf::attach(self.ingress.as_fd(), nic, Hook::Ingress)?,
            _egress: bpf::attach(self.egress.as_fd(), nic, Hook::Egress)?,
        })
    }

    /// The descriptor for [`Slots::map`], which another process may use too.
    #[must_use]
    pub fn slots(&self) -> BorrowedFd<'_> {
        self.slots.as_fd()
    }

    /// Runs the program of one direction `repeat` times on a test frame. Returns whether the frame
    /// passes, and the time of one run. For tests and benches. Fails with `EINVAL` if the frame is
    /// shorter than an Ethernet header.
    pub fn try_frame(&self, ingress: bool, frame: &[u8], repeat: u32) -> Result<(bool, Duration)> {
        let program = if ingress { &self.ingress } else { &self.egress };
        let (verdict, nanos) = bpf::test_run(program.as_fd(), frame, repeat)?;
        let passes = verdict.cast_signed() != program::DROP;
        Ok((passes, Duration::from_nanos(nanos.into())))
    }
}

/// The slots of a gate, mapped into this process.
#[derive(Debug)]
pub struct Slots {
    first: NonNull<Slot>,
}

const BYTES: usize = VIPS * size_of::<Slot>();

impl Slots {
    /// Maps the slots.
    pub fn map(slots: BorrowedFd<'_>) -> Result<Slots> {
        let anywhere = std::ptr::null_mut();
        let read_write = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: a new mapping at an address of the kernel's choice; the map behind the
        // descriptor is of this length, else the call fails.
        let mapped =
            unsafe { rustix::mm::mmap(anywhere, BYTES, read_write, MapFlags::SHARED, slots, 0) }?;
        let first = NonNull::new(mapped.cast()).ok_or(Error::from_raw_os_error(libc::ENOMEM))?;
        Ok(Slots { first })
    }

    /// Sets the deadline of the VIP in a slot, on the boot clock. Never waits, never fails.
    ///
    /// # Panics
    /// If there is no such slot: a bug.
    pub fn set(&self, slot: usize, until: Duration) {
        self.slot(slot).until.store(nanos(until), Ordering::Relaxed);
    }

    /// Sets the neighbour of the VIP in a slot: its previous, next or current holder. Until
    /// `until`, both nodes share its connections.
    ///
    /// # Panics
    /// If there is no such slot: a bug.
    pub fn share(&self, slot: usize, neighbour: Option<[u8; 6]>, until: Duration) {
        let slot = self.slot(slot);
        let [a, b, c, d, e, f] = neighbour.unwrap_or_default();
        let address = u64::from_ne_bytes([a, b, c, d, e, f, 0, 0]);
        slot.neighbour.store(address, Ordering::Relaxed);
        slot.shared.store(nanos(until), Ordering::Relaxed);
    }

    /// Sets whether the VIP in a slot has balancers, whose connections both nodes know.
    ///
    /// # Panics
    /// If there is no such slot: a bug.
    pub fn set_balanced(&self, slot: usize, balanced: bool) {
        self.slot(slot).balanced.store(balanced.into(), Ordering::Relaxed);
    }

    /// Lets ARP and neighbour advertisements for the VIP in a slot go out until this time.
    ///
    /// # Panics
    /// If there is no such slot: a bug.
    pub fn set_announced(&self, slot: usize, until: Duration) {
        self.slot(slot).announced.store(nanos(until), Ordering::Relaxed);
    }

    fn slot(&self, slot: usize) -> &Slot {
        assert!(slot < VIPS, "a gate has {VIPS} slots");
        // SAFETY: within the mapping, which lives as long as this does.
        let slot = unsafe { self.first.add(slot) };
        // SAFETY: aligned, initialized by the kernel, and written by nobody else.
        unsafe { slot.as_ref() }
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Drop for Slots {
    fn drop(&mut self) {
        // SAFETY: the mapping that `map` made, which nobody uses any more.
        // A failure leaves it where it is.
        let _ = unsafe { rustix::mm::munmap(self.first.as_ptr().cast(), BYTES) };
    }
}

#[cfg(test)]
mod tests;
