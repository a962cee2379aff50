//! Puts the node's program into release builds of `kodo`, which build images without a checkout. A
//! debug build has a checkout, and is built too often to wait for that program.
//! Also embeds the examples and recipes.

#[path = "build/embed.rs"]
mod embed;

use std::path::{Path, PathBuf};

use kodo_program::{Effort, NODE, NODE_PROGRAM, compile, compiled};

fn main() {
    let variable = |name| PathBuf::from(std::env::var_os(name).expect("cargo sets it"));
    let (own, out) = (variable("CARGO_MANIFEST_DIR"), variable("OUT_DIR"));
    let workspace = own.parent().expect("cli is in the workspace");
    kodo_program::release::declare(workspace);
    for name in ["examples", "recipes"] {
        embed::directory(&workspace.join("image").join(name), &out.join(format!("{name}.rs")));
    }
    println!("cargo::rerun-if-env-changed={NODE_PROGRAM}");
    let program = if let Some(program) = std::env::var_os(NODE_PROGRAM) {
        if program.is_empty() {
            Vec::new()
        } else {
            let program = PathBuf::from(program);
            println!("cargo::rerun-if-changed={}", program.display());
            std::fs::read(program).expect("the node's program")
        }
    } else if variable("PROFILE") == Path::new("release") {
        let target = out.join("target");
        let status = compile(workspace, &NODE, Effort::Release, &target).status();
        assert!(
            status.expect("cargo runs").success(),
            "the node's program does not compile: see above. It needs the static C library (Debian: \
             libc6-dev); with {NODE_PROGRAM}= a kodo is built that builds no images"
        );
        std::fs::read(compiled(&NODE, Effort::Release, &target)).expect("what was compiled")
    } else {
        Vec::new()
    };
    std::fs::write(out.join("node"), program).expect("room for it");
}
