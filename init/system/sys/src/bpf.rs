//! bpf(2): maps, programs, and links that attach a program to a NIC or a cgroup.
//!
//! Owns the system call and the layout of its arguments (`union bpf_attr`, Linux
//! `include/uapi/linux/bpf.h`). If a request is shorter than the union, the kernel takes the rest
//! as zero. The content of programs belongs to the callers.

pub(crate) mod code;

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};

use code::Instruction;

use crate::{Error, Result};

const MAP_CREATE: libc::c_int = 0;
const MAP_UPDATE_ELEM: libc::c_int = 2;
const MAP_DELETE_ELEM: libc::c_int = 3;
const PROG_LOAD: libc::c_int = 5;
const PROG_TEST_RUN: libc::c_int = 10;
const LINK_CREATE: libc::c_int = 28;

/// Keys are arbitrary bytes.
pub(crate) const HASH: u32 = 1;
/// Keys are indexes from zero.
pub(crate) const ARRAY: u32 = 2;
/// Keys are a length in bits and a prefix. A lookup finds the longest one that matches.
pub(crate) const LPM_TRIE: u32 = 11;
/// `BPF_F_NO_PREALLOC`: only the entries that exist take memory.
pub(crate) const NO_PREALLOC: u32 = 1;
/// `BPF_F_MMAPABLE`: the values of an array can be mapped into a process.
pub(crate) const MAPPABLE: u32 = 1 << 10;

/// `BPF_PROG_TYPE_SCHED_CLS`: a program for the frames of a NIC.
const SCHED_CLS: u32 = 3;
/// `BPF_PROG_TYPE_CGROUP_SOCK_ADDR`: a program for the system calls that pass a socket address.
const SOCKET_ADDRESS: u32 = 18;
/// The licence that the program declares to the kernel.
const LICENSE: &core::ffi::CStr = c"MIT";
/// Size of the buffer for the verifier's message.
const VERIFIER_LOG: usize = 4096;

/// The direction of a program on a NIC (Documentation/bpf: TCX, kernel 6.6 and later).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum Hook {
    /// Incoming frames, before packet sockets for one EtherType receive them.
    Ingress = 46,
    /// Outgoing frames, including those from packet sockets.
    Egress = 47,
}

#[repr(C)]
pub(crate) struct Map {
    pub(crate) kind: u32,
    pub(crate) key: u32,
    pub(crate) value: u32,
    pub(crate) entries: u32,
    pub(crate) flags: u32,
}

#[repr(C)]
#[derive(Default)]
struct MapElementAttr {
    map: u32,
    _pad: u32,
    key: u64,
    value: u64,
    flags: u64,
}

#[repr(C)]
#[derive(Default)]
struct ProgramLoadAttr {
    kind: u32,
    instructions_len: u32,
    instructions: u64,
    license: u64,
    log_level: u32,
    log_len: u32,
    log: u64,
    /// Kernel version, flags, name and NIC.
    _unused: [u32; 7],
    hook: u32,
}

#[repr(C)]
struct LinkCreateAttr {
    program: u32,
    target: u32,
    hook: u32,
    flags: u32,
}

/// `BPF_PROG_TEST_RUN`.
#[repr(C)]
#[derive(Default)]
struct TestRunAttr {
    program: u32,
    verdict: u32,
    len_in: u32,
    len_out: u32,
    data_in: u64,
    data_out: u64,
    repeat: u32,
    /// Nanoseconds of one run, on average.
    duration: u32,
}

/// Makes one request. A negative result is an errno. Otherwise it is a descriptor, or zero.
fn bpf<T>(command: libc::c_int, attributes: &mut T) -> Result<libc::c_int> {
    // SAFETY: `attributes` is one of the structures above, laid out as the command wants it,
    // and every address in it is that of memory which the caller still holds.
    let answer =
        unsafe { libc::syscall(libc::SYS_bpf, command, &raw mut *attributes, size_of::<T>()) };
    if answer < 0 {
        return Err(Error::last_os_error());
    }
    Ok(libc::c_int::try_from(answer).unwrap_or(0))
}

fn owned(descriptor: libc::c_int) -> OwnedFd {
    // SAFETY: the kernel just gave us this descriptor (close-on-exec, as all of bpf's are);
    // nobody else owns it.
    unsafe { OwnedFd::from_raw_fd(descriptor) }
}

/// A descriptor as the kernel's structures store it.
fn raw_descriptor(descriptor: BorrowedFd<'_>) -> u32 {
    u32::try_from(descriptor.as_raw_fd()).unwrap_or(u32::MAX)
}

fn address<T: ?Sized>(of: &T) -> u64 {
    (&raw const *of).cast::<u8>().expose_provenance() as u64
}

pub(crate) fn create_map(mut map: Map) -> Result<OwnedFd> {
    bpf(MAP_CREATE, &mut map).map(owned)
}

/// Sets an entry of a map. Both lengths must match the map's definition.
pub(crate) fn update(map: BorrowedFd<'_>, key: &[u8], value: &[u8]) -> Result<()> {
    let mut update = MapElementAttr {
        map: raw_descriptor(map),
        key: address(key),
        value: address(value),
        ..MapElementAttr::default()
    };
    bpf(MAP_UPDATE_ELEM, &mut update).map(drop)
}

/// Removes an entry from a map. A missing entry is not an error.
pub(crate) fn remove(map: BorrowedFd<'_>, key: &[u8]) -> Result<()> {
    let mut remove =
        MapElementAttr { map: raw_descriptor(map), key: address(key), ..MapElementAttr::default() };
    match bpf(MAP_DELETE_ELEM, &mut remove) {
        Err(error) if error.raw_os_error() != Some(libc::ENOENT) => Err(error),
        _ => Ok(()),
    }
}

/// Loads a program: the kernel verifies and compiles it. The error text includes the verifier's
/// message, if any.
fn load_as(kind: u32, hook: u32, program: &[Instruction]) -> Result<OwnedFd> {
    let mut verifier_log = vec![0u8; VERIFIER_LOG];
    let mut load = ProgramLoadAttr {
        kind,
        hook,
        instructions_len: u32::try_from(program.len()).unwrap_or(u32::MAX),
        instructions: address(program),
        license: LICENSE.as_ptr().expose_provenance() as u64,
        ..ProgramLoadAttr::default()
    };
    let error = match bpf(PROG_LOAD, &mut load) {
        Ok(descriptor) => return Ok(owned(descriptor)),
        Err(error) if matches!(error.raw_os_error(), Some(libc::EACCES | libc::EINVAL)) => error,
        Err(error) => return Err(error),
    };
    // The verifier refused it. Try again with a log, to get the reason.
    load.log_level = 1;
    load.log_len = u32::try_from(VERIFIER_LOG).unwrap_or(0);
    load.log = verifier_log.as_mut_ptr().expose_provenance() as u64;
    let _ = bpf(PROG_LOAD, &mut load);
    let text = verifier_log.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = String::from_utf8_lossy(text);
    Err(Error::other(format!("{error}: {text}")))
}

/// Loads a program for the frames of a NIC.
pub(crate) fn load(program: &[Instruction]) -> Result<OwnedFd> {
    load_as(SCHED_CLS, 0, program)
}

/// Runs a program at one system call (`enum bpf_attach_type`) of the sockets of a cgroup and its
/// descendants, until the descriptor is closed.
pub(crate) fn attach_to_cgroup(
    cgroup: BorrowedFd<'_>,
    hook: u32,
    program: &[Instruction],
) -> Result<OwnedFd> {
    let program = load_as(SOCKET_ADDRESS, hook, program)?;
    let mut attach = LinkCreateAttr {
        program: raw_descriptor(program.as_fd()),
        target: raw_descriptor(cgroup),
        hook,
        flags: 0,
    };
    bpf(LINK_CREATE, &mut attach).map(owned)
}

/// Attaches a program to a NIC. It stays until the descriptor is closed or the NIC disappears.
pub(crate) fn attach(program: BorrowedFd<'_>, nic: u32, hook: Hook) -> Result<OwnedFd> {
    let mut attach = LinkCreateAttr {
        program: raw_descriptor(program),
        target: nic,
        hook: hook as u32,
        flags: 0,
    };
    bpf(LINK_CREATE, &mut attach).map(owned)
}

/// Runs a program `repeat` times on a test frame. Returns its verdict, and the nanoseconds of one
/// run.
pub(crate) fn test_run(program: BorrowedFd<'_>, frame: &[u8], repeat: u32) -> Result<(u32, u32)> {
    let mut test = TestRunAttr {
        program: raw_descriptor(program),
        len_in: u32::try_from(frame.len()).unwrap_or(u32::MAX),
        data_in: address(frame),
        repeat,
        ..TestRunAttr::default()
    };
    bpf(PROG_TEST_RUN, &mut test)?;
    Ok((test.verdict, test.duration))
}
