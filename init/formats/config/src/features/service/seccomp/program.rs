//! Assembles a seccomp filter: classic BPF over `struct seccomp_data`
//! (`Documentation/userspace-api/seccomp_filter.rst`).
//!
//! The instructions are written from the last to the first. Jumps lead forward only, so the target
//! of a jump exists already. A binary search over the numbers finds a call, so that a long profile
//! costs about ten comparisons. Calls of other architectures always get the answer of a kernel that
//! was built without them.

use super::{Answer, Compare, Condition, Verdict};

/// `BPF_MAXINSNS`
const LONGEST: usize = 4096;

const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const GO: u16 = 0x05;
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
const ABSENT: Answer = Answer::errno(38);

/// `struct sock_filter`
#[derive(Clone, Copy, Debug)]
struct Instruction {
    code: u16,
    yes: u8,
    no: u8,
    value: u32,
}

/// The position of an instruction, counted from the end of the program.
type Place = usize;

/// The instructions, the last one first.
#[derive(Default)]
struct Program(Vec<Instruction>);

/// Assembles the filter for these verdicts. Each applies from its call number on; the first number
/// is 0. The bytes have the format that libseccomp exports. `None` if the filter is too long for
/// the kernel.
pub(super) fn assemble(verdicts: &[(u32, Verdict)]) -> Option<Vec<u8>> {
    let mut program = Program::default();
    let absent = program.answer(ABSENT);
    let known = program.choose(verdicts);
    program.jump(AT_LEAST, X32, absent, known);
    let native = program.push(LOAD, NUMBER);
    program.jump(EQUAL, X86_64, native, absent);
    program.push(LOAD, ARCHITECTURE);
    (program.0.len() <= LONGEST).then(|| program.bytes())
}

impl Program {
    fn push(&mut self, code: u16, value: u32) -> Place {
        self.0.push(Instruction { code, yes: 0, no: 0, value });
        self.0.len() - 1
    }

    /// Compares the loaded value and jumps.
    fn jump(&mut self, code: u16, value: u32, yes: Place, no: Place) -> Place {
        let [yes, no] = [yes, no].map(|to| self.near(to));
        let here = self.0.len();
        let over = |to: Place| {
            let steps = u8::try_from(here - 1 - to);
            steps.unwrap_or_else(|_| unreachable!("it is near"))
        };
        self.0.push(Instruction { code, yes: over(yes), no: over(no), value });
        here
    }

    /// A place within reach of the next two instructions that leads to `to`. A comparison can jump
    /// over 255 instructions at most.
    fn near(&mut self, to: Place) -> Place {
        let steps = self.0.len() - 1 - to;
        match u32::try_from(steps) {
            Ok(steps) if steps > 250 => self.push(GO, steps),
            _ => to,
        }
    }

    fn answer(&mut self, answer: Answer) -> Place {
        let given = |one: &Instruction| one.code == RETURN && one.value == answer.0;
        let given = self.0.iter().position(given);
        given.unwrap_or_else(|| self.push(RETURN, answer.0))
    }

    fn choose(&mut self, verdicts: &[(u32, Verdict)]) -> Place {
        if let [(_, only)] = verdicts {
            return self.verdict(only);
        }
        let (low, high) = verdicts.split_at(verdicts.len() / 2);
        let [above, below] = [high, low].map(|half| self.choose(half));
        self.jump(AT_LEAST, high[0].0, above, below)
    }

    fn verdict(&mut self, verdict: &Verdict) -> Place {
        let mut next = self.answer(verdict.otherwise);
        for (conditions, answer) in verdict.rules.iter().rev() {
            let mut holds = self.answer(*answer);
            for condition in conditions {
                holds = self.condition(condition, holds, next);
            }
            next = holds;
        }
        next
    }

    /// Tests a condition in two halves: arguments have 64 bits, and BPF loads 32.
    fn condition(&mut self, condition: &Condition, yes: Place, no: Place) -> Place {
        let Condition { index, compare, value, value_two } = *condition;
        let [low, high] = [ARGUMENTS, ARGUMENTS + 4].map(|half| half + 8 * u32::from(index));
        let halves = |value: u64| {
            let [a, b, c, d, e, f, g, h] = value.to_le_bytes();
            [[a, b, c, d], [e, f, g, h]].map(u32::from_le_bytes)
        };
        let [small, large] = halves(value);
        // Tests whether the upper half is greater, or is equal and the lower half passes the test.
        let mut ordered = |test, yes, no| {
            self.jump(test, small, yes, no);
            let same = self.push(LOAD, low);
            let not_greater = self.jump(EQUAL, large, same, no);
            self.jump(GREATER, large, yes, not_greater);
            self.push(LOAD, high)
        };
        match compare {
            Compare::Greater => ordered(GREATER, yes, no),
            Compare::AtLeast => ordered(AT_LEAST, yes, no),
            Compare::Less => ordered(AT_LEAST, no, yes),
            Compare::AtMost => ordered(GREATER, no, yes),
            Compare::Equal => self.masked([low, high], [u32::MAX; 2], [small, large], yes, no),
            Compare::NotEqual => self.masked([low, high], [u32::MAX; 2], [small, large], no, yes),
            Compare::Masked => {
                let wanted = halves(value & value_two);
                self.masked([low, high], [small, large], wanted, yes, no)
            }
        }
    }

    /// Tests whether the masked bits of both halves are the expected ones.
    fn masked(
        &mut self,
        [low, high]: [u32; 2],
        [small, large]: [u32; 2],
        wanted: [u32; 2],
        yes: Place,
        no: Place,
    ) -> Place {
        let mut half = |at, mask, wanted, yes| {
            self.jump(EQUAL, wanted, yes, no);
            self.push(AND, mask);
            self.push(LOAD, at)
        };
        let same = half(low, small, wanted[0], yes);
        half(high, large, wanted[1], same)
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
