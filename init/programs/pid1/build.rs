//! Names the release that this program belongs to, and sets how it is linked.

use std::path::PathBuf;

fn main() {
    let own = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it"));
    kodo_program::link::statically();
    kodo_program::link::minimize_size("init");
    kodo_program::release::declare(own.ancestors().nth(3).expect("it is in the workspace"));
}
