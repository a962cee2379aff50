//! Files with mistakes, and the messages of `kodo check` about them: `cases/TOPIC.case`.
//!
//! A case begins with `== NAME on BASE`. Its hunks change the clean file `cases/BASE.toml`, with an
//! empty line between two hunks. A line of a hunk stays (` `), is removed (`-`) or is added (`+`).
//! A hunk applies at the next place that has its old lines, or at the end if it has none. The
//! messages follow after `=>`, as on the console. `bad/` shows some files as an author sees them.
//!
//! After a change to a message, run with `KODO_BLESS=1` and read the difference.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use kodo_config::report::{RenderStyle, render, summary};
use kodo_config::{Cluster, FileKind};

struct Case<'a> {
    name: &'a str,
    base: &'a str,
    /// The hunks as they are written.
    edits: Vec<&'a str>,
    expected_lines: Vec<&'a str>,
}

/// Reads the cases of a topic, and the text above them.
fn read_cases(text: &str) -> (String, Vec<Case<'_>>) {
    let mut head = String::new();
    let mut cases = Vec::<Case<'_>>::new();
    let mut is_in_messages = false;
    for line in text.lines() {
        if let Some((name, base)) =
            line.strip_prefix("== ").and_then(|rest| rest.split_once(" on "))
        {
            is_in_messages = false;
            cases.push(Case { name, base, edits: Vec::new(), expected_lines: Vec::new() });
            continue;
        }
        match cases.last_mut() {
            None => head = head + line + "\n",
            Some(_) if line == "=>" => is_in_messages = true,
            Some(case) if is_in_messages => case.expected_lines.push(line),
            Some(case) => case.edits.push(line),
        }
    }
    (head, cases)
}

impl Case<'_> {
    /// The file with its mistake.
    fn text(&self, base: &str) -> String {
        let mut lines: Vec<&str> = base.lines().collect();
        let mut from = 0;
        for hunk in self.edits.split(|line| line.is_empty()) {
            let side = |sign: char| {
                let of = hunk.iter().filter(move |line| line.starts_with([' ', sign]));
                of.map(|line| &line[1..]).collect::<Vec<_>>()
            };
            let old = side('-');
            let new = side('+');
            let found = match old[..] {
                [] => lines.len(),
                _ => {
                    let next = lines[from..].windows(old.len()).position(|part| part == old);
                    from + next.unwrap_or_else(|| panic!("{}: no place for {hunk:#?}", self.name))
                }
            };
            from = found + new.len();
            lines.splice(found..found + old.len(), new);
        }
        lines.join("\n") + "\n"
    }
}

/// The messages for a file that is refused.
fn error_messages(name: &str, text: &str) -> String {
    let file = format!("{name}.toml");
    let load = |_: FileKind, path: &str| match path {
        "backup.password" => Ok("a password\n".to_owned()),
        "typo.env" => Ok("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACESS_KEY=secret\n".to_owned()),
        _ => Err("No such file or directory (os error 2)".to_owned().into()),
    };
    let items = Cluster::parse(&file, text, &load).expect_err(name);
    let drawn = render(&items, text, RenderStyle::Plain);
    let mut messages = String::new();
    for item in &items {
        assert!(drawn.contains(&item.message), "{item}");
        writeln!(messages, "{item}").unwrap();
    }
    messages + "refused: " + &summary(&items)
}

#[test]
fn every_case_gives_its_expected_messages() {
    let home = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut count = 0;
    let mut wrong = Vec::new();
    for entry in fs::read_dir(&home).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "case") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let (mut blessed, cases) = read_cases(&text);
        for (n, case) in cases.iter().enumerate() {
            let base = fs::read_to_string(home.join(case.base).with_extension("toml")).unwrap();
            let actual = error_messages(case.name, &case.text(&base));
            let expected = case.expected_lines.join("\n");
            if actual != expected.trim_end() {
                wrong.push(format!("{}: expected\n{expected}\n--- got\n{actual}", case.name));
            }
            let between = if n == 0 { "" } else { "\n" };
            let edits = case.edits.join("\n");
            let name = case.name;
            let base = case.base;
            write!(blessed, "{between}== {name} on {base}\n{edits}\n=>\n{actual}\n").unwrap();
        }
        count += cases.len();
        if std::env::var_os("KODO_BLESS").is_some() {
            fs::write(&path, blessed).unwrap();
            wrong.clear();
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    assert!(count > 150, "{count} cases");
}
