//! For the build scripts of the node's programs: links them tightly.

use std::process::Command;

/// Sets the linker's options, in the profile that ships. The linker's map of the program with this file
/// name is put beside it, for profiles.
pub fn tightly(program: &str) {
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
