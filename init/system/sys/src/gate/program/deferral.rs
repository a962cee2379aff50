//! The program that drops SYNs to some ports, so that their clients wait. It is attached only
//! meanwhile.

use super::{
    ADDRESS, ADDRESS_IPV4, DROP, Exits, FIELD, HEADER, IPV4, IPV4_WITHOUT_OPTIONS, IPV6, PASS, TCP,
    TCP_IPV4, TCP_IPV6, Tables, find_ipv4_vip, find_vip, jump_if_syn, network_order, read,
    read_field,
};
use crate::bpf::Hook;
use crate::bpf::code::Register::{R0, R1, R2, R6, R7, R8, R10};
use crate::bpf::code::{Assembler, Condition, Function, Instruction, Size};
use crate::gate::DeferredPort;

/// The offset of the EtherType in `struct __sk_buff`.
const PROTOCOL: i16 = 16;

/// Assembles the program for frames that arrive for a VIP, or for those that leave through the
/// loopback interface.
pub(in crate::gate) fn deferral(
    hook: Hook,
    tables: Tables<'_>,
    all: &[DeferredPort],
) -> Vec<Instruction> {
    let mut code = Assembler::default();
    let [pass, drop, ipv6, ports] = std::array::from_fn(|_| code.label());
    code.copy(R6, R1);
    code.set(R7, HEADER.into());
    code.load(R8, Size::Word, R6, PROTOCOL);
    code.jump_if(R8, Condition::Equal, network_order(IPV6), ipv6);
    code.jump_if(R8, Condition::NotEqual, network_order(IPV4), pass);
    read_field(&mut code, 0, Size::Byte, pass);
    code.load(R1, Size::Byte, R10, FIELD);
    code.jump_if(R1, Condition::NotEqual, IPV4_WITHOUT_OPTIONS, pass);
    for (tcp, is_ipv6) in [(&TCP_IPV4, false), (&TCP_IPV6, true)] {
        let syn = code.label();
        if is_ipv6 {
            code.place(ipv6);
        }
        read_field(&mut code, tcp.protocol, Size::Byte, pass);
        code.load(R1, Size::Byte, R10, FIELD);
        code.jump_if(R1, Condition::NotEqual, TCP, pass);
        jump_if_syn(&mut code, tcp, syn, Exits { pass, drop });
        code.jump(pass);
        code.place(syn);
        // The destination address is at offset 24 in IPv6, and 16 in IPv4.
        if hook == Hook::Ingress && is_ipv6 {
            read(&mut code, 24, 16, ADDRESS, pass);
            find_vip(&mut code, tables, pass);
        } else if hook == Hook::Ingress {
            read(&mut code, 16, 4, ADDRESS_IPV4, pass);
            find_ipv4_vip(&mut code, tables, pass);
        }
        read_field(&mut code, tcp.tuple + tcp.len - 2, Size::Half, pass);
        code.jump(ports);
    }

    // R8 = the destination port, R0 = the sender's user.
    code.place(ports);
    code.load(R8, Size::Half, R10, FIELD);
    code.copy(R1, R6);
    code.call(Function::SocketUser);
    for DeferredPort { port, users } in all {
        let next = code.label();
        code.jump_if(R8, Condition::NotEqual, network_order(*port), next);
        for user in users.iter().filter(|_| hook == Hook::Egress) {
            code.jump_if(R0, Condition::Equal, user.cast_signed(), next);
        }
        code.jump(drop);
        code.place(next);
    }
    code.place(pass);
    code.exit_with(PASS);
    code.place(drop);
    if hook == Hook::Ingress {
        code.exit_with(DROP);
    } else {
        // A sender takes a drop for congestion, and gives up within seconds. This goes to no NIC.
        code.set(R1, 0);
        code.set(R2, 0);
        code.call(Function::Redirect);
        code.exit();
    }
    code.finish()
}
