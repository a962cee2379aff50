//! For the build scripts of the node's programs: linker options for a small size.

use std::process::Command;

/// In optimized builds, sets the linker options that make the program smaller. The linker also
/// writes `<program>.map` beside the program, for profiling.
pub fn minimize_size(program: &str) {
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level != "0" && level != "1") {
        // A panic aborts and there are no symbols, so nothing reads the unwinding tables.
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/small.ld");
        println!("cargo::rustc-link-arg-bins=-Wl,-T,{script},--icf=all");
        let out = std::env::var("OUT_DIR").expect("cargo sets it");
        println!("cargo::rustc-link-arg-bins=-Wl,-Map={out}/../../../{program}.map");
        // The start-up code of an older glibc ignores packed relocations.
        if glibc_version() >= Some((2, 36)) {
            println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
        }
    }
}

/// Of this host, whose static library the program is linked with.
fn glibc_version() -> Option<(u32, u32)> {
    let said = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout;
    let mut numbers = str::from_utf8(&said).ok()?.strip_prefix("glibc ")?.trim().split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
