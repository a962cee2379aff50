//! Names the release that the node's program belongs to.

use std::path::Path;

fn main() {
    let own = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it");
    // In an image a panic aborts and there are no symbols, so nothing reads the unwinding tables.
    if std::env::var("OPT_LEVEL").is_ok_and(|level| level == "s") {
        let script = Path::new(&own).join("small.ld");
        println!("cargo::rerun-if-changed=small.ld");
        println!("cargo::rustc-link-arg-bins=-Wl,-T,{},--icf=all", script.display());
    }
    kodo_program::release::declare(Path::new(&own).parent().expect("init is in the workspace"));
}
