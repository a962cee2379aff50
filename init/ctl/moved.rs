//! Fails to compile, with the command that installs `kodo`.

compile_error!("the kodo command has moved; install it with: cargo install --locked --path cli");

fn main() {}
