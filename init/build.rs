//! Names the release that the node's program belongs to, and links that program tightly.

use std::path::Path;
use std::process::Command;

fn main() {
    let own = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it");
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "z") {
        // A panic aborts and there are no symbols, so nothing reads the unwinding tables.
        let script = Path::new(&own).join("small.ld");
        println!("cargo::rerun-if-changed=small.ld");
        println!("cargo::rustc-link-arg-bins=-Wl,-T,{},--icf=all", script.display());
        // The start-up code of an older glibc ignores packed relocations.
        if glibc_version() >= Some((2, 36)) {
            println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
        }
    }
    kodo_program::release::declare(Path::new(&own).parent().expect("init is in the workspace"));
}

/// Of this host, whose static library the program is linked with.
fn glibc_version() -> Option<(u32, u32)> {
    let said = Command::new("getconf").arg("GNU_LIBC_VERSION").output().ok()?.stdout;
    let mut numbers = str::from_utf8(&said).ok()?.strip_prefix("glibc ")?.trim().split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}
