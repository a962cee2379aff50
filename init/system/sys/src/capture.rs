//! Captures packets through a ring of `TPACKET_V3` (the kernel's `networking/packet_mmap.rst`).

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use rustix::net::{AddressFamily, SocketFlags, SocketType};

use crate::filter::{self, Instruction};
use crate::packet::{attach, bind, set_option};
use crate::{Result, check};

/// Bytes of a block, which holds the largest packet, and their number.
const BLOCK: u32 = 128 << 10;
const BLOCKS: u32 = 32;
const RING: usize = (BLOCK * BLOCKS) as usize;
/// The longest time for which the kernel holds a packet back.
const RETIRE_MS: u32 = 50;
// Offsets in `struct tpacket_block_desc`.
const BLOCK_STATUS: usize = 8;
const BLOCK_PACKETS: usize = 12;
const BLOCK_FIRST: usize = 16;
// Offsets in `struct tpacket3_hdr`, and in the `struct sockaddr_ll` after it.
const NEXT: usize = 0;
const SECONDS: usize = 4;
const NANOSECONDS: usize = 8;
const KEPT: usize = 12;
const LENGTH: usize = 16;
const STATUS: usize = 20;
const FRAME: usize = 24;
const VLAN_TAG: usize = 32;
const VLAN_TYPE: usize = 36;
const LINK: usize = 52;
const DIRECTION: usize = 58;

/// Opens a packet socket that receives nothing until [`CaptureRing::start`]. Only this step of a
/// capture needs `CAP_NET_RAW`.
pub fn socket() -> Result<OwnedFd> {
    Ok(rustix::net::socket_with(
        AddressFamily::PACKET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

/// The packets to capture.
#[derive(Debug)]
pub struct CaptureFilter<'a> {
    /// The indexes of their links.
    pub links: &'a [u32],
    /// TCP from or to this port is left out.
    pub without_port: u16,
    /// Packets to these addresses are left out.
    pub without_hosts: Option<std::ops::RangeInclusive<std::net::Ipv4Addr>>,
    /// A program in classic BPF, or none.
    pub filter: &'a [(u16, u8, u8, u32)],
    /// The bytes to keep of each.
    pub snap_length: u32,
}

/// One captured packet.
#[derive(Debug)]
pub struct Packet<'a> {
    /// The time since 1970.
    pub time: Duration,
    /// The index of its link.
    pub link: u32,
    /// Whether this machine has sent it.
    pub is_outgoing: bool,
    /// Its whole length, without `vlan_tag`.
    pub length: u32,
    /// Its beginning, from the Ethernet header on.
    pub bytes: &'a [u8],
    /// The tag that the kernel keeps apart. On the cable it follows the hardware addresses.
    pub vlan_tag: Option<[u8; 4]>,
}

/// A running capture.
#[derive(Debug)]
pub struct CaptureRing {
    socket: OwnedFd,
    memory: *mut u8,
    next_block: u32,
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_ne_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_ne_bytes([bytes[at], bytes[at + 1]])
}

/// Parses the packet whose `struct tpacket3_hdr` is at the start of `header`.
fn parse_packet(header: &[u8]) -> Packet<'_> {
    let [tag, kind] = [VLAN_TAG, VLAN_TYPE].map(|at| u16_at(header, at).to_be_bytes());
    Packet {
        time: Duration::new(u32_at(header, SECONDS).into(), u32_at(header, NANOSECONDS)),
        link: u32_at(header, LINK),
        is_outgoing: header[DIRECTION] == libc::PACKET_OUTGOING,
        length: u32_at(header, LENGTH),
        bytes: &header[u16_at(header, FRAME).into()..][..u32_at(header, KEPT) as usize],
        vlan_tag: (u32_at(header, STATUS) & libc::TP_STATUS_VLAN_VALID != 0)
            .then_some([kind[0], kind[1], tag[0], tag[1]]),
    }
}

impl CaptureRing {
    /// Starts a capture on an unused [`socket`]. Fails with `EINVAL` if the filter is invalid.
    pub fn start(socket: OwnedFd, wanted: &CaptureFilter<'_>) -> Result<CaptureRing> {
        let user_filter =
            wanted.filter.iter().map(|&(code, jt, jf, k)| Instruction { code, jt, jf, k });
        attach(
            &socket,
            &mut filter::for_capture(
                wanted.links,
                wanted.without_port,
                wanted.without_hosts.as_ref(),
                user_filter.collect(),
                wanted.snap_length,
            ),
        )?;
        set_option(
            &socket,
            libc::SOL_PACKET,
            libc::PACKET_VERSION,
            &(libc::tpacket_versions::TPACKET_V3 as i32),
        )?;
        let request = libc::tpacket_req3 {
            tp_block_size: BLOCK,
            tp_block_nr: BLOCKS,
            tp_frame_size: BLOCK,
            tp_frame_nr: BLOCKS,
            tp_retire_blk_tov: RETIRE_MS,
            tp_sizeof_priv: 0,
            tp_feature_req_word: 0,
        };
        set_option(&socket, libc::SOL_PACKET, libc::PACKET_RX_RING, &request)?;
        // SAFETY: the kernel chooses the address, so no memory of this process is replaced.
        let memory = unsafe {
            mmap(
                std::ptr::null_mut(),
                RING,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::SHARED,
                &socket,
                0,
            )
        }?;
        let ring = CaptureRing { socket, memory: memory.cast(), next_block: 0 };
        // Index 0 means all links. The filter chooses among several.
        let link = if let [only] = wanted.links { *only } else { 0 };
        bind(&ring.socket, link, filter::ALL_TYPES).map(|()| ring)
    }

    /// Calls `each` for the packets of the next block. Returns false if none has come within
    /// `timeout`.
    pub fn read(
        &mut self,
        timeout: Duration,
        mut each: impl FnMut(Packet<'_>) -> Result<()>,
    ) -> Result<bool> {
        let start = self.memory.wrapping_add((self.next_block * BLOCK) as usize);
        // SAFETY: the word is aligned, lies in the mapping, and is how the kernel and this process
        // pass the block.
        let status = unsafe { AtomicU32::from_ptr(start.wrapping_add(BLOCK_STATUS).cast()) };
        let is_ours = || status.load(Ordering::Acquire) & libc::TP_STATUS_USER != 0;
        if !is_ours() {
            let timeout = Timespec::try_from(timeout).map_err(std::io::Error::other)?;
            rustix::io::retry_on_intr(|| {
                poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&timeout))
            })?;
            // A link that goes down leaves an error, which would end each later wait at once.
            let _ = rustix::net::sockopt::socket_error(&self.socket)?;
            if !is_ours() {
                return Ok(false);
            }
        }
        // SAFETY: the block lies in the mapping, and the kernel leaves it alone until its status is
        // reset.
        let block = unsafe { std::slice::from_raw_parts(start, BLOCK as usize) };
        let mut at = u32_at(block, BLOCK_FIRST) as usize;
        for _ in 0..u32_at(block, BLOCK_PACKETS) {
            each(parse_packet(&block[at..]))?;
            at += u32_at(block, at + NEXT) as usize;
        }
        status.store(libc::TP_STATUS_KERNEL, Ordering::Release);
        self.next_block = (self.next_block + 1) % BLOCKS;
        Ok(true)
    }

    /// Stops capturing. Waits until the kernel has released the packets captured so far, which
    /// [`CaptureRing::read`] can still read.
    pub fn close(&mut self) -> Result<()> {
        attach(&self.socket, &mut filter::nothing())?;
        std::thread::sleep(Duration::from_millis((3 * RETIRE_MS).into()));
        Ok(())
    }

    /// Returns how many packets the kernel has dropped since the last call because the ring was
    /// full.
    pub fn lost(&self) -> Result<u32> {
        let mut counts = libc::tpacket_stats_v3 { tp_packets: 0, tp_drops: 0, tp_freeze_q_cnt: 0 };
        let mut length = libc::socklen_t::try_from(size_of_val(&counts)).unwrap_or(0);
        let socket = self.socket.as_raw_fd();
        let to = (&raw mut counts).cast();
        // SAFETY: the call writes at most `length` bytes, which is the size of `counts`.
        check(unsafe {
            libc::getsockopt(socket, libc::SOL_PACKET, libc::PACKET_STATISTICS, to, &raw mut length)
        })?;
        Ok(counts.tp_drops)
    }
}

impl Drop for CaptureRing {
    fn drop(&mut self) {
        // SAFETY: this is the mapping of `start`, and no packet outlives a call of `read`.
        let _ = unsafe { munmap(self.memory.cast(), RING) };
    }
}
