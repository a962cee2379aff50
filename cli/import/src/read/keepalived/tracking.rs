//! `vrrp_script` and `vrrp_track_process`: keepalived's checks of programs on its own machine.

use crate::model::agents::is_safe_word;
use crate::model::behaviour::LocalCheck;
use crate::model::draft::Draft;
use crate::model::names::{is_in, quoted};
use crate::model::network::Interface;
use crate::model::time::NonZeroMillis;
use crate::read::site::Program;
use crate::read::statement::{Statement, named};
use crate::read::value::Value;

/// keepalived's default `interval`. That is also the default `timeout`.
const INTERVAL: NonZeroMillis = NonZeroMillis(1_000);

/// Reads one such block. `blocks` are all of its file.
pub(super) fn read(draft: &mut Draft, block: &Statement, blocks: &[Statement]) {
    let names_it = |entry: &&Statement| entry.words[0].take_if(|name| name == block.peek(1));
    if entries(blocks).filter(names_it).count() == 0 {
        return draft.note_unneeded(
            &block.place,
            &block.shown(),
            "not needed: no instance in the given files tracks it",
        );
    }
    let value = |key| {
        let words = named(block.inside(), key).last()?.words.iter().skip(1);
        let words: Vec<&str> = words.map(Value::take).collect();
        Some(words.join(" ").trim_matches('\'').to_owned())
    };
    let script = value("script").unwrap_or_default();
    let words: Vec<_> = script
        .split_whitespace()
        .filter(|word| !word.starts_with('-'))
        .filter_map(|word| word.rsplit('/').next())
        .collect();
    let process = match words[..] {
        ["pgrep" | "pidof" | "killall" | "pkill", name]
        | ["systemctl", "is-active" | "status", name] => Some(name.to_owned()),
        _ => value("process"),
    };
    let time = |key, default| {
        value(key)
            .and_then(|text| NonZeroMillis::parse(&text))
            .unwrap_or(default)
            .max(NonZeroMillis(50))
    };
    let count =
        |key| value(key).and_then(|text| text.parse::<u8>().ok()).unwrap_or(1).max(1).to_string();
    let interval = time("interval", INTERVAL);
    let text =
        process.clone().unwrap_or_else(|| format!("{} {script}", block.take(1))).to_lowercase();
    let program = Program::ALL.into_iter().find(|program| text.contains(program.name()));
    draft.behaviour.local_checks.push(LocalCheck {
        place: block.place.clone(),
        label: block.shown(),
        text,
        program: program.map(|program| (program.name(), program.file())),
        process: process.filter(|process| is_safe_word(process)),
        // With its `rise`, the first checks could take longer than a start may.
        probe: vec![
            ("interval", quoted(interval)),
            ("timeout", quoted(time("timeout", interval))),
            ("fall", count("fall")),
        ],
    });
    if count("rise") != "1" {
        draft.note(
            &block.place,
            "rise",
            "a restarted service is healthy after its first good check",
        );
    }
}

/// The entries of all lists of tracked scripts and processes.
fn entries(blocks: &[Statement]) -> impl Iterator<Item = &Statement> {
    let lists = blocks.iter().flat_map(Statement::inside);
    let lists = lists.filter(|list| is_in("track_script track_process", list.keyword()));
    lists.flat_map(Statement::inside).filter(|entry| !entry.words.is_empty())
}

/// Reports the tracked scripts and processes that [`read`] has not found.
pub(super) fn report_undefined(draft: &mut Draft, blocks: &[Statement]) {
    for entry in entries(blocks).filter(|entry| !entry.is_used()) {
        let why = "its `vrrp_script` or `vrrp_track_process` is not in the given files";
        draft.note_lost(&entry.place, &format!("the check {}", entry.shown()), why);
    }
}

/// Reads the `track_interface` of an instance or a sync group.
pub(super) fn read_tracked_interfaces(draft: &mut Draft, block: &Statement) {
    let lines = named(block.inside(), "track_interface").flat_map(Statement::inside);
    draft.behaviour.tracked.extend(
        lines.filter_map(|line| Some((line.parsed(0, Interface::parse)?, line.place.clone()))),
    );
}
