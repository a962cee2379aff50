//! Links the program statically.

fn main() {
    kodo_program::link::statically();
}
