//! The kernel's command line, and other lists of `NAME=VALUE`.

use std::fs;

/// The kernel's command line. It is empty if it cannot be read.
#[must_use]
pub fn read() -> String {
    fs::read_to_string("/proc/cmdline").unwrap_or_default().trim_end().to_owned()
}

/// Extracts the parameters of `module` from a command line: `MODULE.NAME=VALUE` becomes
/// `NAME=VALUE`. The kernel itself applies them only to built-in modules.
#[must_use]
pub fn module_parameters(line: &str, module: &str) -> String {
    let all = line.split_ascii_whitespace().filter_map(|word| word.split_once('.'));
    let own = all.filter(|(prefix, _)| prefix.replace('-', "_") == module);
    own.map(|(_, parameter)| parameter).collect::<Vec<_>>().join(" ")
}

/// The value of `NAME=VALUE` on the kernel's command line. The last one counts.
pub fn parameter(name: &str) -> Option<String> {
    find_parameter(&read(), name)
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

    #[test]
    fn a_module_gets_only_its_own_parameters() {
        let line = "usb-storage.quirks=1:2:u usb.a=1 b=usb_storage.c usb_storage.delay_use=0.5";
        assert_eq!(module_parameters(line, "usb_storage"), "quirks=1:2:u delay_use=0.5");
    }
}
