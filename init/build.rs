//! Names the release that the node's program belongs to.

use std::path::Path;

fn main() {
    let own = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets it");
    kodo_program::release::declare(Path::new(&own).parent().expect("init is in the workspace"));
}
