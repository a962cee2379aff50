//! For the build scripts of the node's programs: linker options for static and small programs.

use std::path::Path;
use std::process::Command;

/// The shared libraries that Rust's standard library asks for, and the archives that replace them.
const ARCHIVES: [(&str, &str); 3] = [
    ("libc.so", "-l:libc.a -l:libgcc_eh.a -l:libgcc.a"),
    ("libgcc_s.so", "-l:libgcc_eh.a -l:libgcc.a"),
    ("libm.so", "-l:libm.a"),
];

/// Makes the program of a plain `cargo build` static, so that a node can run it.
///
/// A release uses the target feature `crt-static`. Cargo can set that only for a whole build with
/// `--target`, which shares no crate with `cargo test`.
pub fn statically() {
    println!("cargo::rerun-if-changed=build.rs");
    let variable = |name| std::env::var(name).unwrap_or_default();
    if variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static") {
        return;
    }
    if variable("CARGO_CFG_GETRANDOM_BACKEND").is_empty() {
        println!(
            "cargo::warning=to run this program on a node, add to RUSTFLAGS: {}",
            crate::GETRANDOM_FLAG
        );
    }
    // The linker finds these scripts before the host's shared libraries.
    let scripts = variable("OUT_DIR");
    for (library, archives) in ARCHIVES {
        std::fs::write(Path::new(&scripts).join(library), format!("GROUP({archives})\n"))
            .expect("OUT_DIR is writable");
    }
    println!("cargo::rustc-link-arg-bins=-L{scripts}");
    println!("cargo::rustc-link-arg-bins=-static-pie");
    if variable("DEBUG") != "true" {
        // Symbols would take a node's memory.
        println!("cargo::rustc-link-arg-bins=-Wl,--strip-all");
    }
}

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

/// The glibc version of this host, whose static library the program is linked with.
fn glibc_version() -> Option<(u32, u32)> {
    let output = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout;
    let mut numbers = str::from_utf8(&output).ok()?.strip_prefix("glibc ")?.trim().split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
