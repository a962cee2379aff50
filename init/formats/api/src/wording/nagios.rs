//! A status as the result of a Nagios plugin.

use crate::{ClusterRole, Severity, Status};

/// Joins a text into one line, and replaces each `|`. Nagios shows only the first line, and reads
/// what follows a `|` as performance data.
#[must_use]
pub fn line(text: &str) -> String {
    text.replace('|', "/").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The exit code, and the text with its performance data.
#[must_use]
pub fn result(status: &Status) -> (u8, String) {
    let (code, text) = match status.severity() {
        None => (0, "healthy".to_owned()),
        Some(Severity::Warning) => (1, status.concerns.join("; ")),
        Some(Severity::Critical) => (2, status.concerns.join("; ")),
    };
    let is_member = |role| matches!(role, ClusterRole::Active | ClusterRole::Standby);
    let up = status.nodes.iter().filter(|node| is_member(node.role)).count();
    let nodes = status.nodes.len();
    let groups = status.groups.len();
    let running = groups.saturating_sub(status.groups_down());
    let text = line(&format!("{}: {text}", status.cluster));
    (code, format!("{text} | nodes={up};;;0;{nodes} groups={running};;;0;{groups}"))
}
