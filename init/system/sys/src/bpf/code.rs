//! A small assembler for BPF (RFC 9669).
//!
//! Owns the encoding of the few instructions that are needed, and jumps to labels. Does not check
//! programs: the kernel's verifier does.

/// One instruction: `struct bpf_insn`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Instruction {
    code: u8,
    /// Source register in the high half, destination in the low one.
    registers: u8,
    offset: i16,
    immediate: i32,
}

/// A register. Calls take their arguments in `R1` and up, return their result in `R0`, and preserve
/// `R6` to `R9`. `R10` is the frame pointer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[allow(missing_docs, reason = "they are numbers")]
pub(crate) enum Register {
    R0 = 0,
    R1 = 1,
    R2 = 2,
    R3 = 3,
    R4 = 4,
    R5 = 5,
    R6 = 6,
    R7 = 7,
    R8 = 8,
    R9 = 9,
    R10 = 10,
}

#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Size {
    Byte = 0x10,
    Half = 0x08,
    Word = 0x00,
    Double = 0x18,
}

#[derive(Clone, Copy, Debug)]
#[repr(u8)]
pub(crate) enum Condition {
    Equal = 0x10,
    NotEqual = 0x50,
    /// Unsigned comparison.
    AtLeast = 0x30,
}

/// Functions of the kernel (`enum bpf_func_id`).
#[derive(Clone, Copy, Debug)]
#[repr(i32)]
pub(crate) enum Function {
    /// `bpf_map_lookup_elem(map, key)`: the value's address, or zero.
    MapLookup = 1,
    /// `bpf_skb_store_bytes(skb, offset, from, len, flags)`: zero, or negative on failure.
    StoreBytes = 9,
    /// `bpf_l4_csum_replace(skb, offset, from, to, flags)`: corrects the checksum at that offset.
    ReplaceChecksum = 11,
    /// `bpf_redirect(nic, flags)`: the program must return the result. Then the frame leaves
    /// through that NIC.
    Redirect = 23,
    /// `bpf_skb_load_bytes(skb, offset, to, len)`: zero, or negative beyond the frame's end.
    LoadBytes = 26,
    /// `bpf_get_socket_uid(skb)`: the owner of the socket that has sent it.
    SocketUser = 47,
    /// `bpf_setsockopt(context, level, option, value, len)`: zero, or negative on failure.
    SetOption = 49,
    /// `bpf_get_current_cgroup_id()`: the inode number of the calling process's cgroup.
    Cgroup = 80,
    /// `bpf_sk_release(socket)`: required for each socket that a lookup has found.
    Release = 86,
    /// `bpf_skc_lookup_tcp(skb, tuple, len, network, flags)`: the connection's socket, else the
    /// listening socket, else zero.
    LookupTcp = 99,
    /// `bpf_ktime_get_boot_ns()`: CLOCK_BOOTTIME.
    BootTime = 125,
    /// `bpf_set_retval(error)`: the result of the system call that the program refuses.
    SetError = 187,
}

const LD: u8 = 0x00;
const LDX: u8 = 0x01;
const ST: u8 = 0x02;
const STX: u8 = 0x03;
const JMP: u8 = 0x05;
const ALU64: u8 = 0x07;
const MEM: u8 = 0x60;
/// The operand is a register instead of an immediate value.
const REGISTER: u8 = 0x08;
const MOV: u8 = 0xb0;
const ADD: u8 = 0x00;
const AND: u8 = 0x50;
const ALWAYS: u8 = 0x00;
const CALL: u8 = 0x80;
const EXIT: u8 = 0x90;
/// `BPF_PSEUDO_MAP_FD`: the constant is the descriptor of a map.
const MAP_DESCRIPTOR: u8 = 1;

/// The target of a jump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Label(usize);

/// A program under construction.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    instructions: Vec<Instruction>,
    /// The position of each label, once placed.
    labels: Vec<Option<usize>>,
    /// Positions of jumps, with their labels.
    jumps: Vec<(usize, Label)>,
}

impl Assembler {
    fn push(&mut self, code: u8, to: Register, from: u8, offset: i16, immediate: i32) {
        self.instructions.push(Instruction {
            code,
            registers: from << 4 | to as u8,
            offset,
            immediate,
        });
    }

    /// A new label without a position.
    pub(crate) fn label(&mut self) -> Label {
        self.labels.push(None);
        Label(self.labels.len() - 1)
    }

    /// Places the label here.
    pub(crate) fn place(&mut self, label: Label) {
        self.labels[label.0] = Some(self.instructions.len());
    }

    /// `to = value`
    pub(crate) fn set(&mut self, to: Register, value: i32) {
        self.push(ALU64 | MOV, to, 0, 0, value);
    }

    /// `to = from`
    pub(crate) fn copy(&mut self, to: Register, from: Register) {
        self.push(ALU64 | MOV | REGISTER, to, from as u8, 0, 0);
    }

    /// `to += value`
    pub(crate) fn add(&mut self, to: Register, value: i32) {
        self.push(ALU64 | ADD, to, 0, 0, value);
    }

    /// `to &= value`
    pub(crate) fn and(&mut self, to: Register, value: i32) {
        self.push(ALU64 | AND, to, 0, 0, value);
    }

    /// `to = *(at + offset)`
    pub(crate) fn load(&mut self, to: Register, size: Size, at: Register, offset: i16) {
        self.push(LDX | MEM | size as u8, to, at as u8, offset, 0);
    }

    /// `*(at + offset) = from`
    pub(crate) fn store(&mut self, size: Size, at: Register, offset: i16, from: Register) {
        self.push(STX | MEM | size as u8, at, from as u8, offset, 0);
    }

    /// `*(at + offset) = value`
    pub(crate) fn store_value(&mut self, size: Size, at: Register, offset: i16, value: i32) {
        self.push(ST | MEM | size as u8, at, 0, offset, value);
    }

    /// `to = the map behind this descriptor`; takes two instructions.
    pub(crate) fn map(&mut self, to: Register, descriptor: i32) {
        self.push(LD | Size::Double as u8, to, MAP_DESCRIPTOR, 0, descriptor);
        self.push(0, Register::R0, 0, 0, 0);
    }

    /// `R0 = function(R1, …)`
    pub(crate) fn call(&mut self, function: Function) {
        self.push(JMP | CALL, Register::R0, 0, 0, function as i32);
    }

    /// `goto label`
    pub(crate) fn jump(&mut self, label: Label) {
        self.jumps.push((self.instructions.len(), label));
        self.push(JMP | ALWAYS, Register::R0, 0, 0, 0);
    }

    /// `if left … value goto label`
    pub(crate) fn jump_if(&mut self, left: Register, when: Condition, value: i32, label: Label) {
        self.jumps.push((self.instructions.len(), label));
        self.push(JMP | when as u8, left, 0, 0, value);
    }

    /// `if left … right goto label`
    pub(crate) fn jump_if_register(
        &mut self,
        left: Register,
        when: Condition,
        right: Register,
        label: Label,
    ) {
        self.jumps.push((self.instructions.len(), label));
        self.push(JMP | when as u8 | REGISTER, left, right as u8, 0, 0);
    }

    /// `return value`
    pub(crate) fn exit_with(&mut self, value: i32) {
        self.set(Register::R0, value);
        self.exit();
    }

    /// `return R0`
    pub(crate) fn exit(&mut self) {
        self.push(JMP | EXIT, Register::R0, 0, 0, 0);
    }

    /// The finished program, with resolved jumps.
    ///
    /// # Panics
    /// If a jump uses a label that was never placed: a bug in the caller.
    pub(crate) fn finish(mut self) -> Vec<Instruction> {
        for (at, label) in &self.jumps {
            let target = self.labels[label.0].expect("every label is placed");
            // A jump is relative to the next instruction.
            let distance = target.cast_signed() - at.cast_signed() - 1;
            self.instructions[*at].offset = i16::try_from(distance).expect("a short program");
        }
        self.instructions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instructions_are_laid_out_as_the_kernel_reads_them() {
        let mut code = Assembler::default();
        let end = code.label();
        code.copy(Register::R6, Register::R1);
        code.jump_if(Register::R8, Condition::NotEqual, 0x0608, end);
        code.map(Register::R1, 7);
        code.store_value(Size::Word, Register::R10, -8, -1);
        code.place(end);
        code.exit_with(2);
        let bytes: Vec<[u8; 8]> = code
            .finish()
            .into_iter()
            .map(|instruction| {
                let [o0, o1] = instruction.offset.to_le_bytes();
                let [a, b, c, d] = instruction.immediate.to_le_bytes();
                [instruction.code, instruction.registers, o0, o1, a, b, c, d]
            })
            .collect();
        // By the opcode tables of RFC 9669.
        assert_eq!(
            bytes,
            [
                [0xbf, 0x16, 0, 0, 0, 0, 0, 0],
                [0x55, 0x08, 3, 0, 0x08, 0x06, 0, 0],
                [0x18, 0x11, 0, 0, 7, 0, 0, 0],
                [0x00, 0x00, 0, 0, 0, 0, 0, 0],
                [0x62, 0x0a, 0xf8, 0xff, 0xff, 0xff, 0xff, 0xff],
                [0xb7, 0x00, 0, 0, 2, 0, 0, 0],
                [0x95, 0x00, 0, 0, 0, 0, 0, 0],
            ]
        );
    }

    #[test]
    #[should_panic(expected = "every label is placed")]
    fn jump_to_an_unplaced_label_panics() {
        let mut code = Assembler::default();
        let nowhere = code.label();
        code.jump(nowhere);
        code.finish();
    }
}
