//! The kernel's command line, and other lists of `NAME=VALUE`.

use std::fs;

/// The value of `NAME=VALUE` on the kernel's command line. The last one counts.
pub fn parameter(name: &str) -> Option<String> {
    find_parameter(&fs::read_to_string("/proc/cmdline").ok()?, name)
}

fn find_parameter(line: &str, name: &str) -> Option<String> {
    value(line.split_ascii_whitespace().rev(), name).map(str::to_owned)
}

/// Returns the value of the first item of `all` that has the form `NAME=VALUE` with this `name`.
pub fn value<'a>(all: impl IntoIterator<Item = &'a str>, name: &str) -> Option<&'a str> {
    let value = |text: &'a str| text.strip_prefix(name)?.strip_prefix('=');
    all.into_iter().find_map(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_parameter_counts() {
        let line = "console=tty0 console=ttyS0,115200 kodo.node=node1 quiet kodo.nodes=x\n";
        assert_eq!(find_parameter(line, "kodo.node").as_deref(), Some("node1"));
        assert_eq!(find_parameter(line, "console").as_deref(), Some("ttyS0,115200"));
        assert_eq!(find_parameter(line, "quiet"), None);
    }
}
