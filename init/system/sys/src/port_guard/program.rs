//! The guard's programs, and the keys that they look up.
//!
//! ```text
//! prefix length 4 | cgroup 8 | list 1 | socket type 1 | port 2 | IPv6 or IPv4-mapped address 16
//! ```

use std::net::IpAddr;

use super::Port;
use crate::bpf::code::Register::{R0, R1, R2, R3, R4, R5, R6, R7, R10};
use crate::bpf::code::{Assembler, Condition, Function, Instruction, Label, Size};

/// The lists that share the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum List {
    Networks,
    Bind,
    Reach,
    Private,
}

/// One key of the table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MapKey(pub(super) Vec<u8>);

/// Bits between the prefix length and the address.
const HEAD: i32 = 96;

impl MapKey {
    pub(super) const BYTES: u32 = 32;
    /// The cgroup id of an entry that applies to all cgroups.
    pub(super) const EVERYONE: u64 = 0;

    /// Encodes a key. If `network` is `None`, the key matches every address.
    pub(super) fn new(
        cgroup: u64,
        list: List,
        port: Option<Port>,
        network: Option<(IpAddr, u8)>,
    ) -> MapKey {
        // `SOCK_STREAM` and `SOCK_DGRAM`.
        let (kind, port) = match port {
            None => (0, 0),
            Some(Port::Tcp(port)) => (1, port),
            Some(Port::Udp(port)) => (2, port),
        };
        let (address, length) = match network {
            None => ([0; 16], 0),
            Some((IpAddr::V4(address), length)) => {
                (address.to_ipv6_mapped().octets(), 96 + length.min(32))
            }
            Some((IpAddr::V6(address), length)) => (address.octets(), length),
        };
        let bits = (HEAD + i32::from(length)).to_ne_bytes();
        MapKey(
            [&bits[..], &cgroup.to_ne_bytes(), &[list as u8, kind], &port.to_be_bytes(), &address]
                .concat(),
        )
    }
}

/// The places of the key's parts on the stack, and of a socket option's value.
const KEY: i16 = -36;
const CGROUP: i16 = -32;
const LIST: i16 = -24;
const KIND: i16 = -23;
const PORT: i16 = -22;
const ADDRESS: i16 = -20;
const OPTION: i16 = -4;

/// The offsets in `struct bpf_sock_addr`.
const USER_IP4: i16 = 4;
const USER_IP6: i16 = 8;
const USER_PORT: i16 = 24;
const TYPE: i16 = 32;

/// The hooks of `bind`, `connect` and UDP's `sendmsg` for IPv4. The next number is that for IPv6.
const HOOKS: [(u32, List); 3] = [(8, List::Bind), (10, List::Reach), (14, List::Reach)];
const LOOPBACK: i32 = 1;

/// Each hook with its program.
pub(super) fn all(map: i32) -> impl Iterator<Item = (u32, Vec<Instruction>)> {
    HOOKS.into_iter().flat_map(move |(hook, list)| {
        [(hook, program(map, list, false)), (hook + 1, program(map, list, true))]
    })
}

/// Builds the program for one hook. It refuses a call that `list` restricts for everyone, unless
/// the caller's cgroup has a grant for it.
fn program(map: i32, list: List, is_ipv6: bool) -> Vec<Instruction> {
    let mut code = Assembler::default();
    let [granted, allow, refuse] = [(); 3].map(|()| code.label());
    let jump_unless_listed = |code: &mut Assembler, list: List, label: Label| {
        code.store_value(Size::Byte, R10, LIST, list as i32);
        code.map(R1, map);
        code.copy(R2, R10);
        code.add(R2, KEY.into());
        code.call(Function::MapLookup);
        code.jump_if(R0, Condition::Equal, 0, label);
    };
    code.copy(R6, R1);
    code.call(Function::Cgroup);
    code.copy(R7, R0);
    begin_key(&mut code, is_ipv6);
    if list == List::Reach {
        jump_unless_listed(&mut code, List::Networks, allow);
    }
    // Is this use restricted for everyone? If so, does the cgroup (R7) have a grant?
    copy_field(&mut code, TYPE, Size::Byte, KIND);
    copy_field(&mut code, USER_PORT, Size::Half, PORT);
    jump_unless_listed(&mut code, list, granted);
    code.store(Size::Double, R10, CGROUP, R7);
    jump_unless_listed(&mut code, list, refuse);

    code.place(granted);
    if list == List::Bind {
        code.store(Size::Double, R10, CGROUP, R7);
        jump_unless_listed(&mut code, List::Private, allow);
        bind_to_loopback(&mut code);
        code.jump_if(R0, Condition::NotEqual, 0, refuse);
    }
    code.place(allow);
    // 1 allows the system call, and 0 refuses it.
    code.exit_with(1);

    code.place(refuse);
    if list == List::Bind {
        // Fail as if the port's owner had bound it already. `nginx -t` binds its ports, and ignores
        // only this error.
        code.set(R1, -libc::EADDRINUSE);
        code.call(Function::SetError);
    }
    code.exit_with(0);
    code.finish()
}

/// Emits code that builds a key on the stack, with the address that the system call was given. The
/// cgroup, list, socket type and port are zero.
fn begin_key(code: &mut Assembler, is_ipv6: bool) {
    code.store_value(Size::Word, R10, KEY, HEAD + 128);
    for at in [CGROUP, CGROUP + 8, CGROUP + 16] {
        code.store_value(Size::Double, R10, at, 0);
    }
    if is_ipv6 {
        for word in [0, 4, 8, 12] {
            copy_field(code, USER_IP6 + word, Size::Word, ADDRESS + word);
        }
    } else {
        code.store_value(Size::Half, R10, ADDRESS + 10, 0xffff);
        copy_field(code, USER_IP4, Size::Word, ADDRESS + 12);
    }
}

/// Emits code that copies a field of `struct bpf_sock_addr` to `place` on the stack.
fn copy_field(code: &mut Assembler, field: i16, size: Size, place: i16) {
    code.load(R1, Size::Word, R6, field);
    code.store(size, R10, place, R1);
}

/// Emits code that binds the socket to the loopback interface. That fails if the socket is bound to
/// an interface already.
fn bind_to_loopback(code: &mut Assembler) {
    code.store_value(Size::Word, R10, OPTION, LOOPBACK);
    code.copy(R1, R6);
    code.set(R2, libc::SOL_SOCKET);
    code.set(R3, libc::SO_BINDTOIFINDEX);
    code.copy(R4, R10);
    code.add(R4, OPTION.into());
    code.set(R5, 4);
    code.call(Function::SetOption);
}
