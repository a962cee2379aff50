//! `drbd.conf` and `*.res` (drbd.conf(5), versions 8 and 9): the disks and replication addresses of
//! each resource.

use std::net::{IpAddr, SocketAddr};

use super::File;
use super::statement::{Statement, find_nested, have_same_content, named, report_unused};
use super::text::numbered;
use super::value::Value;
use crate::model::draft::Draft;
use crate::model::names::{is_in, shorten, valid_name};
use crate::model::note::{ImportFault, SourceLocation};
use crate::model::storage::{Resource, is_path};

/// The statements that may be at the top of a file.
const TOP: &str = "global common resource include skip";
/// Sections that only tune DRBD.
const TUNING: &str = "startup disk net syncer handlers options";
/// Limit of nesting. Real files have four levels.
const DEPTH_MAX: usize = 16;
/// Limit of resources: many times as many as a cluster has volumes.
const RESOURCES_MAX: usize = 128;

/// The options with this keyword in a section, at any depth.
fn options<'a>(section: &'a Statement, keyword: &str) -> Vec<&'a Statement> {
    let mut found = find_nested(section.inside(), keyword);
    found.retain(|statement| statement.block.is_none());
    found
}

/// The address of `[host NAME] address [ipv4|ipv6] ADDRESS:PORT`. kodo chooses the port.
fn address(option: &Statement) -> Option<IpAddr> {
    let words = option.words.iter().map(Value::take);
    let mut words = words.skip_while(|word| *word != "address");
    words.find_map(|word| word.parse().map(|socket: SocketAddr| socket.ip()).or(word.parse()).ok())
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    /// `{`, `}` or `;`
    Mark(char),
}

fn tokenize(file: &str, text: &str) -> Vec<(SourceLocation, Token)> {
    let mut tokens = Vec::new();
    for (place, line) in numbered(file, text) {
        let mut push =
            |token: Option<Token>| tokens.extend(token.map(|token| (place.clone(), token)));
        let mut word: Option<String> = None;
        let mut quoted = false;
        let mut chars = line.chars();
        while let Some(c) = chars.next() {
            match c {
                '"' => quoted = !quoted,
                '\\' if quoted => word.get_or_insert_default().extend(chars.next()),
                _ if quoted => word.get_or_insert_default().push(c),
                '#' => break,
                '{' | '}' | ';' => {
                    push(word.take().map(Token::Word));
                    push(Some(Token::Mark(c)));
                }
                _ if c.is_whitespace() => push(word.take().map(Token::Word)),
                _ => word.get_or_insert_default().push(c),
            }
        }
        push(word.map(Token::Word));
    }
    tokens
}

/// Parses statements up to the end of the section that was opened at `open`.
fn parse_statements(
    tokens: &mut impl Iterator<Item = (SourceLocation, Token)>,
    open: Option<&SourceLocation>,
    depth: usize,
) -> Result<Vec<Statement>, ImportFault> {
    let refuse =
        |place, what| Err(ImportFault::new(place, what, "check the file with `drbdadm dump`"));
    let mut all = Vec::new();
    let mut begun: Option<Statement> = None;
    while let Some((place, token)) = tokens.next() {
        let new = || Statement::new(&place, Vec::new());
        match token {
            Token::Word(word) => begun.get_or_insert_with(new).words.push(Value::new(word)),
            Token::Mark(';') => all.extend(begun.take()),
            Token::Mark('{') if depth < DEPTH_MAX => {
                let block = Some(parse_statements(tokens, Some(&place), depth + 1)?);
                all.push(Statement { block, ..begun.take().unwrap_or_else(new) });
            }
            Token::Mark('}') if open.is_some() => {
                all.extend(begun);
                return Ok(all);
            }
            Token::Mark(_) => return Err(unbalanced(&place)),
        }
    }
    match (open, &begun) {
        (Some(open), _) => Err(unbalanced(open)),
        (None, Some(last)) => refuse(&last.place, "this statement does not end with `;`"),
        (None, None) => Ok(all),
    }
}

fn unbalanced(place: &SourceLocation) -> ImportFault {
    ImportFault::new(place, "unmatched brace", "check the file with `drbdadm dump`")
}

fn parse(file: &str, text: &str) -> Result<Vec<Statement>, ImportFault> {
    parse_statements(&mut tokenize(file, text).into_iter(), None, 0)
}

/// Whether this is DRBD's configuration. A file with a syntax error needs DRBD's file name too.
pub(crate) fn is_drbd(path: &str, text: &str) -> bool {
    let is_named = |path: &str| path.ends_with(".res") || path.ends_with("drbd.conf");
    let Ok(top) = parse(path, text) else {
        let opens =
            |(_, line): (SourceLocation, &str)| line.split_whitespace().next() == Some("resource");
        return is_named(path) && numbered(path, text).any(opens);
    };
    let is_evidence = |statement: &Statement| match statement.keyword() {
        "resource" => {
            is_named(path)
                || ["address", "host"].iter().any(|key| !options(statement, key).is_empty())
        }
        "global" => !options(statement, "usage-count").is_empty(),
        "common" => statement.inside().iter().any(|inner| is_in(TUNING, inner.keyword())),
        "include" => is_named(statement.peek(1)),
        _ => false,
    };
    top.iter().all(|statement| is_in(TOP, statement.keyword())) && top.iter().any(is_evidence)
}

/// Reads the files of all nodes. The first definition of a resource is used.
pub(crate) fn read(draft: &mut Draft, files: &[File<'_>]) -> Result<(), ImportFault> {
    let mut read: Vec<Vec<Statement>> = Vec::new();
    for (file, text) in files {
        let top = parse(file, text)?;
        if read.iter().any(|known| have_same_content(known, &top)) {
            continue;
        }
        named(&top, "resource").for_each(|section| read_resource(draft, section));
        named(&top, "skip").for_each(Statement::take_all);
        for include in named(&top, "include") {
            include.parsed(1, |pattern| {
                let pattern = glob::Pattern::new(pattern.rsplit('/').next()?).ok()?;
                let mut names = files.iter().filter_map(|(path, _)| path.rsplit('/').next());
                names.find(|name| pattern.matches(name))
            });
        }
        for option in find_nested(&top, "protocol") {
            option.parsed(1, |protocol| protocol.eq_ignore_ascii_case("c").then_some(()));
        }
        report_unused(draft, &top, &["drbd.conf"]);
        read.push(top);
    }
    if let ([(file, _), ..], true) = (files, draft.drbd.is_empty()) {
        let why = "the given DRBD files define no resource: pass /etc/drbd.d/*.res too";
        draft.note_guessed(&SourceLocation::new(file, 1), "disks and replication addresses", why);
    }
    Ok(())
}

/// Adds a `resource` section to the draft, unless one of that name is there already.
fn read_resource(draft: &mut Draft, section: &Statement) {
    let name = shorten(section.take(1));
    let what = format!("DRBD resource {}", valid_name(&name));
    let device = |option: &Statement| {
        let words: Vec<&str> = option.words.iter().map(Value::take).collect();
        match words[1..] {
            [path, ..] if is_path(path) => Some(path.to_owned()),
            [.., "minor", minor] => Some(format!("/dev/drbd{minor}")),
            _ => None,
        }
    };
    let path = |word: &str| is_path(word).then(|| word.to_owned());
    let disks = options(section, "disk").into_iter().filter_map(|option| option.parsed(1, path));
    let mut disks: Vec<String> = disks.collect();
    disks.sort();
    disks.dedup();
    find_nested(section.inside(), "volume").iter().for_each(|volume| _ = volume.take(1));
    // Version 9 may have the addresses in `connection` sections.
    let connected = options(section, "host");
    let host = |on: &Statement| {
        let named =
            connected.iter().copied().filter(|host| host.peek(1).eq_ignore_ascii_case(on.peek(1)));
        (on.take(1).to_owned(), options(on, "address").into_iter().chain(named).find_map(address))
    };
    let new = Resource {
        name,
        devices: options(section, "device").into_iter().filter_map(device).collect(),
        disks,
        hosts: named(section.inside(), "on").map(host).collect(),
        place: section.place.clone(),
    };
    match draft.drbd.iter().find(|known| known.name == new.name) {
        Some(known) if (&known.disks, &known.hosts) == (&new.disks, &new.hosts) => {}
        Some(known) => {
            let why = format!("{} differs, and is the one imported", known.place);
            draft.note(&new.place, &what, &why);
        }
        None if draft.drbd.len() < RESOURCES_MAX => draft.drbd.push(new),
        None => draft.note_lost(&new.place, &what, "too many DRBD resources"),
    }
}
