//! The program of a node's processes beside PID 1.

fn main() -> std::process::ExitCode {
    kodo_worker::main()
}
