//! Reads the kernel's messages from before the last reset, if the machine kept them (pstore).

use std::fs;
use std::path::Path;

/// Begins the line with the reason of a panic.
pub(super) const PANIC: &str = "Kernel panic";
/// Parts of lines that explain why a machine stopped.
const CRASH_MARKERS: [&str; 4] = ["kodo: ", PANIC, "watchdog: ", "BUG: "];
/// Number of lines passed on. The newest ones matter most.
const LINES: usize = 6;

/// The lines that explain a stop, from all records, oldest first. Deletes the records, so that the
/// store has room for the next ones.
pub(super) fn take_crash_lines(store: &Path) -> Vec<String> {
    let mut names: Vec<_> = super::children(store);
    // Within one kind, names like `dmesg-efi-16…` sort by age.
    names.sort();
    let mut lines = Vec::<String>::new();
    for path in names {
        let text = fs::read(&path).unwrap_or_default();
        for line in String::from_utf8_lossy(&text).lines() {
            if CRASH_MARKERS.iter().any(|marker| line.contains(marker)) {
                lines.push(line.chars().filter(|c| !c.is_control()).take(160).collect());
            }
        }
        // If this fails, the next record may find no room. There is no other consequence.
        let _ = fs::remove_file(&path);
    }
    // The parts of one record sort newest first, so older lines could displace the panic.
    lines.sort_by_key(|line| line.contains(PANIC));
    lines.split_off(lines.len().saturating_sub(LINES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_lines_are_read_once() {
        let store = std::env::temp_dir().join(format!("kodo-pstore-{}", std::process::id()));
        fs::create_dir_all(&store).unwrap();
        fs::write(store.join("dmesg-efi-1"), "<6>eth0: up\n<2>kodo: reset: reason 3\n").unwrap();
        fs::write(
            store.join("dmesg-efi-2"),
            [b"Kernel panic - not syncing\n".as_slice(), &[0xff; 9]].concat(),
        )
        .unwrap();
        assert_eq!(
            take_crash_lines(&store),
            ["<2>kodo: reset: reason 3", "Kernel panic - not syncing"]
        );
        assert_eq!(take_crash_lines(&store), Vec::<String>::new());
        fs::remove_dir(&store).unwrap();
    }
}
