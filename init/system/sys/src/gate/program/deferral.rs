//! The program that drops SYNs to some ports, so that their clients wait. It is attached only
//! meanwhile.

use super::{
    ADDRESS, ADDRESS_IPV4, DROP, Ends, FIELD, HEADER, PASS, TCP, TCP_IPV4, TCP_IPV6, Tables, field,
    find, find_ipv4, go_if_syn, in_order, read,
};
use crate::bpf::Hook;
use crate::bpf::code::Register::{R0, R1, R2, R6, R7, R8, R10};
use crate::bpf::code::{Code, Function, Instruction, Size, When};
use crate::gate::Deferred;

/// The offset of the EtherType in `struct __sk_buff`.
const PROTOCOL: i16 = 16;

/// Assembles it for frames that arrive for a VIP, or for those that leave through the loopback
/// interface.
pub(in crate::gate) fn deferral(
    hook: Hook,
    tables: Tables<'_>,
    all: &[Deferred],
) -> Vec<Instruction> {
    let mut code = Code::default();
    let [pass, drop, ipv6, ports] = std::array::from_fn(|_| code.label());
    code.copy(R6, R1);
    code.set(R7, HEADER.into());
    code.load(R8, Size::Word, R6, PROTOCOL);
    code.go_if(R8, When::Equal, in_order(0x86dd), ipv6);
    code.go_if(R8, When::NotEqual, in_order(0x0800), pass);
    field(&mut code, 0, Size::Byte, pass);
    code.load(R1, Size::Byte, R10, FIELD);
    code.go_if(R1, When::NotEqual, 0x45, pass);
    for (tcp, is_ipv6) in [(&TCP_IPV4, false), (&TCP_IPV6, true)] {
        let syn = code.label();
        if is_ipv6 {
            code.place(ipv6);
        }
        field(&mut code, tcp.protocol, Size::Byte, pass);
        code.load(R1, Size::Byte, R10, FIELD);
        code.go_if(R1, When::NotEqual, TCP, pass);
        go_if_syn(&mut code, tcp, syn, Ends { pass, drop });
        code.go(pass);
        code.place(syn);
        if hook == Hook::Ingress && is_ipv6 {
            read(&mut code, 24, 16, ADDRESS, pass);
            find(&mut code, tables, pass);
        } else if hook == Hook::Ingress {
            read(&mut code, 16, 4, ADDRESS_IPV4, pass);
            find_ipv4(&mut code, tables, pass);
        }
        field(&mut code, tcp.tuple + tcp.len - 2, Size::Half, pass);
        code.go(ports);
    }

    // R8 = the destination port, R0 = the sender's user.
    code.place(ports);
    code.load(R8, Size::Half, R10, FIELD);
    code.copy(R1, R6);
    code.call(Function::SocketUser);
    for Deferred { port, users } in all {
        let next = code.label();
        code.go_if(R8, When::NotEqual, in_order(*port), next);
        for user in users.iter().filter(|_| hook == Hook::Egress) {
            code.go_if(R0, When::Equal, user.cast_signed(), next);
        }
        code.go(drop);
        code.place(next);
    }
    code.place(pass);
    code.answer(PASS);
    code.place(drop);
    if hook == Hook::Ingress {
        code.answer(DROP);
    } else {
        // A sender takes a drop for congestion, and gives up within seconds. This goes to no NIC.
        code.set(R1, 0);
        code.set(R2, 0);
        code.call(Function::Redirect);
        code.leave();
    }
    code.finish()
}
