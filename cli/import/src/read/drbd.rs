//! `drbd.conf` and `*.res` (drbd.conf(5), versions 8 and 9): the disks and replication addresses of
//! each resource. No value of any other option is read, because one of them is a secret.

use std::net::{IpAddr, SocketAddr};

use super::File;
use super::text::numbered;
use crate::model::agents::is_in;
use crate::model::draft::{Draft, Fault, Place, is_made_of, shorten, tidy};
use crate::model::storage::{Resource, is_path};

/// The statements that may be at the top of a file.
const TOP: &str = "global common resource include skip";
/// Sections that only tune DRBD.
const TUNING: &str = "startup disk net syncer handlers options";
/// Limit of nesting. Real files have four levels.
const DEPTH_MAX: usize = 16;
/// Limit of resources: many times as many as a cluster has volumes.
const RESOURCES_MAX: usize = 128;

/// An option, or a section with its content.
#[derive(Debug)]
struct Statement {
    place: Place,
    words: Vec<String>,
    section: Option<Vec<Statement>>,
}

impl Statement {
    fn word(&self, at: usize) -> &str {
        self.words.get(at).map_or("", String::as_str)
    }

    fn inside(&self) -> &[Statement] {
        self.section.as_deref().unwrap_or(&[])
    }

    /// The options with this keyword, at any depth.
    fn options(&self, keyword: &str) -> Vec<&Statement> {
        let inner = self.inside().iter().flat_map(|inner| inner.options(keyword));
        let is_one = self.section.is_none() && self.word(0) == keyword;
        is_one.then_some(self).into_iter().chain(inner).collect()
    }

    /// The address of `address [ipv4|ipv6] ADDRESS:PORT`.
    fn address(&self) -> Option<IpAddr> {
        let mut words = self.words.iter().skip_while(|word| *word != "address");
        words.find_map(|word| {
            word.parse().map(|socket: SocketAddr| socket.ip()).or(word.parse()).ok()
        })
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    /// `{`, `}` or `;`
    Mark(char),
}

fn tokens(file: &str, text: &str) -> Vec<(Place, Token)> {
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
fn statements(
    tokens: &mut impl Iterator<Item = (Place, Token)>,
    open: Option<&Place>,
    depth: usize,
) -> Result<Vec<Statement>, Fault> {
    let refuse = |place, what| Err(Fault::new(place, what, "check the file with `drbdadm dump`"));
    let mut all = Vec::new();
    let mut begun: Option<Statement> = None;
    while let Some((place, token)) = tokens.next() {
        let new = || Statement { place: place.clone(), words: Vec::new(), section: None };
        match token {
            Token::Word(word) => begun.get_or_insert_with(new).words.push(word),
            Token::Mark(';') => all.extend(begun.take()),
            Token::Mark('{') if depth < DEPTH_MAX => {
                let section = Some(statements(tokens, Some(&place), depth + 1)?);
                all.push(Statement { section, ..begun.take().unwrap_or_else(new) });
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

fn unbalanced(place: &Place) -> Fault {
    Fault::new(place, "unmatched brace", "check the file with `drbdadm dump`")
}

fn parse(file: &str, text: &str) -> Result<Vec<Statement>, Fault> {
    statements(&mut tokens(file, text).into_iter(), None, 0)
}

/// Whether this is DRBD's configuration. A file with a syntax error needs DRBD's file name too.
pub(crate) fn is_drbd(path: &str, text: &str) -> bool {
    let is_named = |path: &str| path.ends_with(".res") || path.ends_with("drbd.conf");
    let Ok(top) = parse(path, text) else {
        let opens = |(_, line): (Place, &str)| line.split_whitespace().next() == Some("resource");
        return is_named(path) && numbered(path, text).any(opens);
    };
    let is_evidence = |statement: &Statement| match statement.word(0) {
        "resource" => !statement.options("address").is_empty() || is_named(path),
        "global" => !statement.options("usage-count").is_empty(),
        "common" => statement.inside().iter().any(|inner| is_in(TUNING, inner.word(0))),
        "include" => is_named(statement.word(1)),
        _ => false,
    };
    top.iter().all(|statement| is_in(TOP, statement.word(0))) && top.iter().any(is_evidence)
}

/// Reads the files of all nodes. The first definition of a resource is used.
pub(crate) fn read(draft: &mut Draft, files: &[File<'_>]) -> Result<(), Fault> {
    for (file, text) in files {
        for statement in parse(file, text)? {
            match statement.word(0) {
                "resource" => resource(draft, &statement),
                "common" => tuning(draft, &statement, "common"),
                _ => {}
            }
        }
    }
    if let ([(file, _), ..], true) = (files, draft.drbd.is_empty()) {
        let why = "the given DRBD files define no resource: pass /etc/drbd.d/*.res too";
        draft.guessed(&Place::new(file, 1), "disks and replication addresses", why);
    }
    Ok(())
}

fn resource(draft: &mut Draft, section: &Statement) {
    let name = shorten(section.word(1));
    let what = format!("DRBD resource {}", tidy(&name));
    let device = |option: &&Statement| match &option.words[1..] {
        [path, ..] if is_path(path) => Some(path.clone()),
        [.., keyword, minor] if keyword == "minor" => Some(format!("/dev/drbd{minor}")),
        _ => None,
    };
    let disks = section.options("disk").into_iter().map(|option| option.word(1).to_owned());
    let mut disks: Vec<String> = disks.filter(|disk| is_path(disk)).collect();
    disks.sort();
    disks.dedup();
    // Version 9 may have the addresses in `connection` sections.
    let connected = section.options("host");
    let host = |on: &Statement| {
        let named = connected.iter().copied().filter(|host| host.word(1) == on.word(1));
        let mut options = on.options("address").into_iter().chain(named);
        (on.word(1).to_owned(), options.find_map(Statement::address))
    };
    let new = Resource {
        name,
        devices: section.options("device").iter().filter_map(device).collect(),
        disks,
        hosts: section.inside().iter().filter(|host| host.word(0) == "on").map(host).collect(),
        place: section.place.clone(),
    };
    match draft.drbd.iter().find(|known| known.name == new.name) {
        Some(known) if (&known.disks, &known.hosts) == (&new.disks, &new.hosts) => {}
        Some(known) => {
            let why = format!("{} differs, and is the one imported", known.place);
            draft.note(&new.place, &what, &why);
        }
        None if draft.drbd.len() < RESOURCES_MAX => {
            tuning(draft, section, &what);
            draft.drbd.push(new);
        }
        None => draft.lost(&new.place, &what, "too many DRBD resources"),
    }
}

/// Reports the options that are not imported, by their keywords only.
fn tuning(draft: &mut Draft, section: &Statement, what: &str) {
    for inner in section.inside().iter().filter(|inner| is_in(TUNING, inner.word(0))) {
        let keywords = inner.inside().iter().map(|option| option.word(0));
        let keywords: Vec<&str> = keywords.filter(|word| is_made_of(word, "-")).collect();
        if !keywords.is_empty() {
            let what = format!("{what}, {}: {}", inner.word(0), keywords.join(", "));
            let why =
                "kodo sets DRBD's options itself, and derives its secret from the cluster key";
            draft.note(&inner.place, &what, why);
        }
    }
    for option in section.options("protocol") {
        if let protocol @ ("A" | "B") = &*option.word(1).to_ascii_uppercase() {
            let why = "replication is always synchronous (protocol C)";
            draft.note(&option.place, &format!("{what}: protocol {protocol}"), why);
        }
    }
}
