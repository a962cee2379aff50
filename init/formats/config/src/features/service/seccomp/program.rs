//! Assembles a seccomp filter: classic BPF over `struct seccomp_data`
//! (`Documentation/userspace-api/seccomp_filter.rst`).
//!
//! The instructions are written from the last to the first. Jumps lead forward only, so the target
//! of a jump exists already. A binary search over the numbers finds a call, so that a long profile
//! costs about ten comparisons. Calls of other architectures always get the answer of a kernel that
//! was built without them.

use super::{Compare, Condition, ReturnValue, SyscallPolicy};

/// `BPF_MAXINSNS`
const MAX_INSTRUCTIONS: usize = 4096;

// Opcodes of classic BPF, each with a constant operand.
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP_ALWAYS: u16 = 0x05;
const EQUAL: u16 = 0x15;
const GREATER: u16 = 0x25;
const AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;

// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

/// `AUDIT_ARCH_X86_64`
const X86_64: u32 = 0xc000_003e;
/// `__X32_SYSCALL_BIT`: higher numbers are calls of the x32 ABI.
const X32: u32 = 0x4000_0000;
/// `ENOSYS`
const NO_SUCH_SYSCALL: ReturnValue = ReturnValue::errno(38);

/// `struct sock_filter`
#[derive(Clone, Copy, Debug)]
struct Instruction {
    code: u16,
    yes: u8,
    no: u8,
    value: u32,
}

/// The position of an instruction, counted from the end of the program.
type Label = usize;

/// The instructions, the last one first.
#[derive(Default)]
struct Program(Vec<Instruction>);

/// Assembles the filter for these verdicts. Each applies from its call number on; the first number
/// is 0. The bytes have the format that libseccomp exports. `None` if the filter is too long for
/// the kernel.
pub(super) fn assemble(verdicts: &[(u32, SyscallPolicy)]) -> Option<Vec<u8>> {
    let mut program = Program::default();
    let absent = program.emit_return(NO_SUCH_SYSCALL);
    let known = program.emit_search(verdicts);
    program.jump(AT_LEAST, X32, absent, known);
    let native = program.push(LOAD, NUMBER);
    program.jump(EQUAL, X86_64, native, absent);
    program.push(LOAD, ARCHITECTURE);
    (program.0.len() <= MAX_INSTRUCTIONS).then(|| program.bytes())
}

impl Program {
    fn push(&mut self, code: u16, value: u32) -> Label {
        self.0.push(Instruction { code, yes: 0, no: 0, value });
        self.0.len() - 1
    }

    /// Compares the loaded value and jumps.
    fn jump(&mut self, code: u16, value: u32, yes: Label, no: Label) -> Label {
        let [yes, no] = [yes, no].map(|to| self.reachable_label(to));
        let here = self.0.len();
        let over = |to: Label| {
            let steps = u8::try_from(here - 1 - to);
            steps.unwrap_or_else(|_| unreachable!("it is near"))
        };
        self.0.push(Instruction { code, yes: over(yes), no: over(no), value });
        here
    }

    /// A place within reach of the next two instructions that leads to `to`. A comparison can jump
    /// over 255 instructions at most.
    fn reachable_label(&mut self, to: Label) -> Label {
        let steps = self.0.len() - 1 - to;
        match u32::try_from(steps) {
            Ok(steps) if steps > 250 => self.push(JUMP_ALWAYS, steps),
            _ => to,
        }
    }

    /// Returns the position of an instruction that returns `answer`, and adds one if there is none.
    fn emit_return(&mut self, answer: ReturnValue) -> Label {
        let given = |one: &Instruction| one.code == RETURN && one.value == answer.0;
        let given = self.0.iter().position(given);
        given.unwrap_or_else(|| self.push(RETURN, answer.0))
    }

    /// Adds a binary search for the loaded system call number.
    fn emit_search(&mut self, verdicts: &[(u32, SyscallPolicy)]) -> Label {
        if let [(_, only)] = verdicts {
            return self.emit_policy(only);
        }
        let (low, high) = verdicts.split_at(verdicts.len() / 2);
        let [above, below] = [high, low].map(|half| self.emit_search(half));
        self.jump(AT_LEAST, high[0].0, above, below)
    }

    /// Adds the tests of one system call's rules.
    fn emit_policy(&mut self, verdict: &SyscallPolicy) -> Label {
        let mut next = self.emit_return(verdict.otherwise);
        for (conditions, answer) in verdict.rules.iter().rev() {
            let mut holds = self.emit_return(*answer);
            for condition in conditions {
                holds = self.emit_condition(condition, holds, next);
            }
            next = holds;
        }
        next
    }

    /// Tests a condition in two halves: arguments have 64 bits, and BPF loads 32.
    fn emit_condition(&mut self, condition: &Condition, yes: Label, no: Label) -> Label {
        let Condition { index, compare, value, value_two } = *condition;
        let [low_offset, high_offset] =
            [ARGUMENTS, ARGUMENTS + 4].map(|half| half + 8 * u32::from(index));
        let halves = |value: u64| {
            let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
            [[a, b, c, d], [e, f, g, h]].map(u32::from_le_bytes)
        };
        let [low_value, high_value] = halves(value);
        // Tests whether the upper half is greater, or is equal and the lower half passes the test.
        let mut ordered = |test, yes, no| {
            self.jump(test, low_value, yes, no);
            let same = self.push(LOAD, low_offset);
            let not_greater = self.jump(EQUAL, high_value, same, no);
            self.jump(GREATER, high_value, yes, not_greater);
            self.push(LOAD, high_offset)
        };
        match compare {
            Compare::Greater => ordered(GREATER, yes, no),
            Compare::AtLeast => ordered(AT_LEAST, yes, no),
            Compare::Less => ordered(AT_LEAST, no, yes),
            Compare::AtMost => ordered(GREATER, no, yes),
            Compare::Equal => self.emit_masked_comparison(
                [low_offset, high_offset],
                [u32::MAX; 2],
                [low_value, high_value],
                yes,
                no,
            ),
            Compare::NotEqual => self.emit_masked_comparison(
                [low_offset, high_offset],
                [u32::MAX; 2],
                [low_value, high_value],
                no,
                yes,
            ),
            Compare::Masked => {
                let wanted = halves(value & value_two);
                self.emit_masked_comparison(
                    [low_offset, high_offset],
                    [low_value, high_value],
                    wanted,
                    yes,
                    no,
                )
            }
        }
    }

    /// Tests whether the masked bits of both halves are the expected ones.
    fn emit_masked_comparison(
        &mut self,
        [low_offset, high_offset]: [u32; 2],
        [low_mask, high_mask]: [u32; 2],
        wanted: [u32; 2],
        yes: Label,
        no: Label,
    ) -> Label {
        let mut half = |at, mask, wanted, yes| {
            self.jump(EQUAL, wanted, yes, no);
            self.push(AND, mask);
            self.push(LOAD, at)
        };
        let same = half(low_offset, low_mask, wanted[0], yes);
        half(high_offset, high_mask, wanted[1], same)
    }

    /// The bytes of the program, in the order in which the kernel runs it.
    fn bytes(&self) -> Vec<u8> {
        let bytes = |one: &Instruction| {
            let [a, b] = one.code.to_le_bytes();
            let [e, f, g, h] = one.value.to_le_bytes();
            [a, b, one.yes, one.no, e, f, g, h]
        };
        self.0.iter().rev().flat_map(bytes).collect()
    }
}
