//! Seccomp profiles: runs their filters here as the kernel does, and checks the answers.

use kodo_config::seccomp::{COMMON, compile};
use proptest::prelude::*;
use syscalls::x86_64::Sysno;

// `AUDIT_ARCH_*`
const X86_64: u32 = 0xc000_003e;
const I386: u32 = 0x4000_0003;

// The return values of a filter: `SECCOMP_RET_*`, with any error number in the lower 16 bits.
const ALLOW: u32 = 0x7fff_0000;
const LOG: u32 = 0x7ffc_0000;
const TRAP: u32 = 0x0003_0000;
const EBADF: u32 = 0x0005_0009;
const EPERM: u32 = 0x0005_0001;
const EINVAL: u32 = 0x0005_0016;
const ENOSYS: u32 = 0x0005_0026;
const EAFNOSUPPORT: u32 = 0x0005_0061;

/// The answer of a filter to a call.
fn run_filter(program: &[u8], arch: u32, number: u32, arguments: [u64; 6]) -> u32 {
    // `struct seccomp_data`
    let mut data = [number, arch, 0, 0].map(u32::to_le_bytes).as_flattened().to_vec();
    data.extend(arguments.iter().flat_map(|argument| argument.to_le_bytes()));
    let (data, _) = data.as_chunks::<4>();
    let (program, rest) = program.as_chunks::<8>();
    assert!(rest.is_empty() && program.len() <= 4096);
    let mut at = 0;
    let mut loaded = 0;
    loop {
        let [a, b, yes, no, value @ ..] = program[at];
        let value = u32::from_le_bytes(value);
        at += 1;
        let jump = |taken: bool| usize::from(if taken { yes } else { no });
        // Classic BPF: load, and, jump, jump if ==, jump if >, jump if >=, return.
        match u16::from_le_bytes([a, b]) {
            0x20 => loaded = u32::from_le_bytes(data[value as usize / 4]),
            0x54 => loaded &= value,
            0x05 => at += value as usize,
            0x15 => at += jump(loaded == value),
            0x25 => at += jump(loaded > value),
            0x35 => at += jump(loaded >= value),
            0x06 => return value,
            code => panic!("instruction {code:#x}"),
        }
    }
}

fn syscall_number(call: &str) -> u32 {
    call.parse::<Sysno>().unwrap().id().cast_unsigned()
}

/// The answer of a profile to a call with these first three arguments.
fn profile_result(profile: &str, call: &str, [a, b, c]: [u64; 3]) -> u32 {
    let filter = compile(profile).unwrap();
    run_filter(&filter.program, X86_64, syscall_number(call), [a, b, c, 0, 0, 0])
}

#[test]
fn a_profile_is_read_as_podman_reads_it() {
    let profile = include_str!("profiles/shapes.json");
    assert_eq!(compile(profile).unwrap().unknown.len(), 0);
    for (call, arguments, answer) in [
        ("read", [0, 0, 0], ALLOW),
        ("futex_waitv", [0, 0, 0], ENOSYS),
        ("kexec_load", [0, 0, 0], EPERM),
        ("arch_prctl", [0, 0, 0], ALLOW),
        // These depend on the capabilities of a service.
        ("bpf", [0, 0, 0], EPERM),
        ("init_module", [0, 0, 0], EPERM),
        // Alternatives, and conditions that must hold together.
        ("personality", [0, 0, 0], ALLOW),
        ("personality", [0x20008, 0, 0], ALLOW),
        ("personality", [0x40000, 0, 0], ENOSYS),
        ("socket", [2, 1, 0], ALLOW),
        ("socket", [16, 3, 0], ALLOW),
        ("socket", [16, 3, 9], EINVAL),
    ] {
        let got = profile_result(profile, call, arguments);
        assert_eq!(got, answer, "{call} {arguments:?}: {got:#x}");
    }
}

#[test]
fn common_profile_allows_web_services_and_denies_privileged_calls() {
    assert_eq!(compile(COMMON).unwrap().unknown.len(), 0);
    for call in [
        "mount",
        "unshare",
        "bpf",
        "io_uring_setup",
        "userfaultfd",
        "keyctl",
        "ptrace",
        "reboot",
        "perf_event_open",
        "init_module",
        "kexec_load",
        "clock_settime",
        "swapon",
        "setns",
    ] {
        assert_eq!(profile_result(COMMON, call, [0; 3]), EPERM, "{call}");
    }
    for call in [
        "execve",
        "clone",
        "clone3",
        "epoll_wait",
        "io_submit",
        "prctl",
        "seccomp",
        "sendfile",
        "splice",
        "setuid",
        "kill",
        "memfd_create",
        "rseq",
    ] {
        assert_eq!(profile_result(COMMON, call, [0; 3]), ALLOW, "{call}");
    }
    // AF_UNIX, AF_INET, AF_INET6 and AF_NETLINK are allowed; AF_PACKET and AF_ALG are not.
    for (family, answer) in [
        (1, ALLOW),
        (2, ALLOW),
        (10, ALLOW),
        (16, ALLOW),
        (17, EAFNOSUPPORT),
        (38, EAFNOSUPPORT),
        // The kernel uses only the lower half.
        (38 | 1 << 32, EAFNOSUPPORT),
    ] {
        assert_eq!(profile_result(COMMON, "socket", [family, 1, 0]), answer, "{family}");
    }
}

#[test]
fn calls_of_other_architectures_get_enosys() {
    for profile in [COMMON, "{\"defaultAction\": \"SCMP_ACT_ALLOW\"}"] {
        let filter = compile(profile).unwrap();
        let answer = |arch, number| run_filter(&filter.program, arch, number, [0; 6]);
        // getpid is call 39 on x86-64, and 20 on i386. Bit 30 selects the x32 ABI.
        assert_eq!(answer(X86_64, 39), ALLOW);
        assert_eq!(answer(I386, 20), ENOSYS);
        assert_eq!(answer(X86_64, 0x4000_0000 | 39), ENOSYS);
        assert_eq!(answer(X86_64, u32::MAX), ENOSYS);
    }
}

#[test]
fn unconditional_rule_overrides_conditional_ones() {
    let rule = |action: &str, rest: &str| {
        format!("{{\"names\": [\"open\"], \"action\": \"SCMP_ACT_{action}\" {rest}}}")
    };
    let when = ", \"args\": [{\"index\": 1, \"op\": \"SCMP_CMP_EQ\", \"value\": 7}]";
    let answers = |rules: &[String]| {
        let profile = format!(
            "{{\"defaultAction\": \"SCMP_ACT_ERRNO\", \"syscalls\": [{}]}}",
            rules.join(",")
        );
        [7, 8].map(|argument| profile_result(&profile, "open", [0, argument, 0]))
    };
    let some = rule("LOG", when);
    let all = rule("ALLOW", "");
    assert_eq!(answers(std::slice::from_ref(&some)), [LOG, EPERM]);
    assert_eq!(answers(&[some.clone(), all.clone()]), [ALLOW; 2]);
    assert_eq!(answers(&[all, some.clone()]), [ALLOW; 2]);
    // A rule with the answer of the default has no effect.
    let plain = rule("ERRNO", "");
    let first = rule("TRAP", when);
    assert_eq!(answers(&[plain, some.clone()]), [LOG, EPERM]);
    assert_eq!(answers(&[first, some]), [TRAP, EPERM]);
}

#[test]
fn profile_errors_have_line_and_column() {
    for (profile, why) in [
        ("{", "1:1: EOF while parsing"),
        ("{\"syscalls\": []}", "1:16: missing field `defaultAction`"),
        (
            "{\"defaultAction\":\n \"SCMP_ACT_NOTIFY\"}",
            "2:18: unknown variant `SCMP_ACT_NOTIFY`, expected one of `SCMP_ACT_ALLOW`",
        ),
        ("{\"defaultAction\": \"SCMP_ACT_ALLOW\", \"rules\": []}", "1:43: unknown field `rules`"),
        (
            "{\"defaultAction\": \"SCMP_ACT_ERRNO\", \"defaultErrno\": \"ENO\"}",
            "`ENO` is not an errno name",
        ),
    ] {
        let error = compile(profile).unwrap_err();
        assert!(error.starts_with(why) || error.ends_with(why), "{error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Conditions compare all 64 bits, wherever they are in a long filter.
    #[test]
    fn conditions_compare_all_64_bits(
        value in any::<u64>(),
        bits in 0..64_u32,
        offset in -2..3_i64,
        mask in any::<u64>(),
        before in 0..300_u64,
    ) {
        let value = value >> bits;
        let argument = value.wrapping_add_signed(offset);
        for (op, second, holds) in [
            ("EQ", 0, argument == value),
            ("NE", 0, argument != value),
            ("LT", 0, argument < value),
            ("LE", 0, argument <= value),
            ("GE", 0, argument >= value),
            ("GT", 0, argument > value),
            ("MASKED_EQ", mask, argument & value == mask & value),
        ] {
            let rule = |index: u32, value: u64, op: &str, second: u64, errno: u32| format!(
                "{{\"names\": [\"ioctl\"], \"action\": \"SCMP_ACT_ERRNO\", \"errnoRet\": {errno}, \"args\": \
                 [{{\"index\": {index}, \"value\": {value}, \"valueTwo\": {second}, \"op\": \"SCMP_CMP_{op}\"}}]}}"
            );
            let mut rules: Vec<String> = (0..before).map(|n| rule(5, n + 1, "EQ", 0, 7)).collect();
            rules.push(rule(2, value, op, second, 9));
            let profile = format!(
                "{{\"defaultAction\": \"SCMP_ACT_ALLOW\", \"syscalls\": [{}]}}", rules.join(",")
            );
            let answer = profile_result(&profile, "ioctl", [0, 0, argument]);
            let wanted = if holds { EBADF } else { ALLOW };
            prop_assert_eq!(answer, wanted, "{} {} {} {}", argument, op, value, second);
        }
    }
}
