//! Puts the node's programs into release builds of `kodo`, which build images without a checkout. A
//! debug build has a checkout, and is built too often to wait for those programs.
//! Also embeds the examples and recipes.

mod embed;

use std::path::{Path, PathBuf};

use kodo_program::{NODE, NODE_PROGRAM, OptimisationLevel, compile, compiled};

fn main() {
    let variable = |name| PathBuf::from(std::env::var_os(name).expect("cargo sets it"));
    let manifest_dir = variable("CARGO_MANIFEST_DIR");
    let out = variable("OUT_DIR");
    let workspace = manifest_dir.parent().expect("cli is in the workspace");
    kodo_program::release::declare(workspace);
    for name in ["examples", "recipes"] {
        embed::directory(&workspace.join("image").join(name), &out.join(format!("{name}.rs")));
    }
    println!("cargo::rerun-if-env-changed={NODE_PROGRAM}");
    let target = out.join("target");
    let must_compile =
        variable("PROFILE") == Path::new("release") && std::env::var_os(NODE_PROGRAM).is_none();
    if must_compile {
        build(workspace, &target);
    }
    for program in NODE {
        let bytes = match std::env::var_os(NODE_PROGRAM) {
            Some(init) if !init.is_empty() => {
                read_prebuilt(&Path::new(&init).with_file_name(program.file_name()))
            }
            _ if must_compile => {
                std::fs::read(compiled(&program, OptimisationLevel::Release, &target))
                    .expect("what was compiled")
            }
            _ => Vec::new(),
        };
        std::fs::write(out.join(program.file_name()), bytes).expect("room for it");
    }
}

/// Reads a program that is already compiled. Returns no bytes if it cannot be read; images that
/// need the program then cannot be built.
fn read_prebuilt(path: &Path) -> Vec<u8> {
    println!("cargo::rerun-if-changed={}", path.display());
    std::fs::read(path).unwrap_or_default()
}

/// Compiles the node's programs for a release, into the directory `target`. Panics on failure.
fn build(workspace: &Path, target: &Path) {
    let status =
        compile(workspace, &NODE, OptimisationLevel::Release, target).arg("--quiet").status();
    assert!(
        status.expect("cargo runs").success(),
        "the node's programs do not compile: see above. They need the static C library (Debian: libc6-dev); with \
         {NODE_PROGRAM}= a kodo is built that builds no images",
    );
}
