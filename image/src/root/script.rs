//! Checks a service's script at build time: whether it supports `status`, and which files it names
//! that the service's root lacks.

use crate::archive::Tree;
use crate::error::{Error, Result};
use std::collections::BTreeSet;

/// Directories with files that a script needs for its work.
const CHECKED_DIRECTORIES: [&str; 6] = ["/bin/", "/etc/", "/lib/", "/opt/", "/sbin/", "/usr/"];

/// Refuses a script without `status`: nothing could tell whether its service runs.
pub(crate) fn require_status_action(tree: &Tree, script: &str) -> Result<()> {
    let text = text(tree, script);
    let starts = text.lines().any(|line| {
        let label = line.split_once(')').map_or("", |(label, _)| label);
        let mut words = label.split('|');
        words.any(|word| word.trim_matches([' ', '\t', '(', '"', '\'']) == "start")
    });
    if !starts || text.contains("status") {
        return Ok(());
    }
    Err(Error::new(format!("cannot ask {script} whether its service runs"))
        .because("it has no `status` action")
        .next("run the program itself, in the foreground, by `command`; or bring a copy of the script with that action by `files` and `files_at`"))
}

/// Files that a script names and its root lacks. Many scripts succeed without doing anything if
/// their program is missing.
pub(crate) fn missing_files(tree: &Tree, script: &str) -> BTreeSet<String> {
    let text = text(tree, script);
    let code = text.lines().map(str::trim_start);
    let code = code.filter(|line| !line.starts_with('#') && !line.contains("PATH="));
    let part = |c: char| c.is_ascii_alphanumeric() || "/._+-$*{}".contains(c);
    let words = code.flat_map(|line| line.split(move |c: char| !part(c)));
    let named = words.filter(|word| {
        CHECKED_DIRECTORIES.iter().any(|place| word.starts_with(place))
            && !word.contains(['$', '*', '{', '}'])
            && tree.find(word).is_none()
    });
    named.map(str::to_owned).collect()
}

fn text(tree: &Tree, script: &str) -> String {
    let content = tree.content(script).cloned().unwrap_or_default();
    String::from_utf8_lossy(&content).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(script: &str) -> Tree {
        let mut tree = super::super::merged_usr_root();
        tree.file("etc/init.d/x", 0o755, script.into(), "x");
        tree.file("usr/sbin/xd", 0o755, Vec::new(), "x");
        tree
    }

    #[test]
    fn a_script_without_status_is_refused() {
        for (script, known) in [
            ("case $1 in\n  start) xd;;\n  stop) pkill xd;;\nesac", false),
            ("case $1 in\n\"start\"|\"restart\") xd;;\nesac", false),
            ("case $1 in\nstart) xd;;\nstatus) pidof xd;;\nesac", true),
            ("case $1 in\nstart|stop|status) xctl $1;;\nesac", true),
            // These commands pass their argument on.
            ("#!/usr/bin/env /lib/init/init-d-script\nDAEMON=/usr/sbin/xd", true),
            ("exec xctl \"$@\"", true),
            ("\u{7f}ELF", true),
        ] {
            let answer = require_status_action(&tree(script), "/etc/init.d/x");
            assert_eq!(answer.is_ok(), known, "{script}");
        }
    }

    #[test]
    fn missing_files_of_a_script_are_listed() {
        let script = "# /usr/bin/comment\nPATH=/usr/bin:/opt/bin\nDAEMON=/usr/sbin/xd\n\
            test -x \"/usr/sbin/yd\" || exit 0\n. /etc/default/x; rm /run/x.pid /etc/x/$1 /etc/*";
        let lacks = missing_files(&tree(script), "/etc/init.d/x");
        let lacks: Vec<&str> = lacks.iter().map(String::as_str).collect();
        assert_eq!(lacks, ["/etc/default/x", "/usr/sbin/yd"]);
    }
}
