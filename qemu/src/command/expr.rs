//! Expressions of `wait` and `expect`.
//!
//! Owns their grammar and the lookup of each subject in a lab, by observation from outside or in a
//! node's status. A node that does not answer is `silent`.

use std::cmp::Ordering;
use std::fmt;
use std::time::Duration;

use serde_json::Value as Json;

use crate::error::{Error, Result};
use crate::lab::{JournalMark, Lab};
use crate::time::parse_duration;

/// A node that does not answer within this time is silent. Short, because expressions are evaluated
/// often.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// One or more comparisons, all of which must hold.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Expr {
    terms: Vec<Term>,
    text: String,
}

#[derive(Clone, Debug, PartialEq)]
enum Term {
    Compare {
        subject: Vec<String>,
        how: Comparison,
        value: Value,
    },
    /// A console line contains a text, or no line does.
    Log {
        node: Option<String>,
        text: String,
        present: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    More,
    MoreOrEqual,
}

/// The value of a subject, or the value to compare it with.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    Word(String),
    Number(f64),
    Time(f64),
}

impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(word) => f.write_str(word),
            Self::Number(number) => write!(f, "{number}"),
            Self::Time(seconds) => write!(f, "{:.0}ms", seconds * 1000.0),
        }
    }
}

impl Expr {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let words = super::words(text)?;
        let terms: Result<Vec<Term>> = words.split(|word| word == "and").map(parse_term).collect();
        Ok(Self { terms: terms?, text: text.to_owned() })
    }

    /// Whether the evaluation needs the nodes' status.
    pub(crate) fn needs_node_status(&self) -> bool {
        let outside = ["carrier", "power", "boots"];
        self.terms.iter().any(|term| match term {
            Term::Compare { subject, .. } => {
                let seen = subject[0] == "vip"
                    || outside.contains(&subject.last().map_or("", String::as_str));
                subject.len() > 1 && !seen
            }
            Term::Log { .. } => false,
        })
    }

    /// Whether the expression holds now, and if not, the reason.
    pub(crate) fn holds(&self, lab: &Lab, since: JournalMark) -> Result<Result<(), String>> {
        let mut statuses = StatusCache { lab, answers: Vec::new() };
        for term in &self.terms {
            if let Err(why) = term.holds(&mut statuses, since)? {
                return Ok(Err(why));
            }
        }
        Ok(Ok(()))
    }
}

/// Parses one comparison, or one `log` term.
fn parse_term(words: &[String]) -> Result<Term> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let ["log", node, rest @ ..] = words.as_slice() {
        let (present, text) = match rest {
            ["absent", text] => (false, text),
            [text] => (true, text),
            _ => {
                let why = "`log` needs a node or `any`, then a text in double quotes";
                return Err(Error::Command(why.to_owned()));
            }
        };
        let node = (*node != "any").then(|| (*node).to_owned());
        return Ok(Term::Log { node, text: (*text).to_owned(), present });
    }
    // `a=b` works without blanks.
    let joined = words.join(" ");
    let is_sign = |c: char| "=!<>".contains(c);
    let Some(at) = joined.find(is_sign) else {
        let why = format!("`{joined}` compares nothing; `help expr` explains it");
        return Err(Error::Command(why));
    };
    let (subject, rest) = joined.split_at(at);
    let signs = rest.find(|c| !is_sign(c)).unwrap_or(rest.len());
    let how = match &rest[..signs] {
        "=" | "==" => Comparison::Equal,
        "!=" => Comparison::Unequal,
        "<" => Comparison::Less,
        "<=" => Comparison::LessOrEqual,
        ">" => Comparison::More,
        ">=" => Comparison::MoreOrEqual,
        other => {
            let why = format!("`{other}` is not a comparison: write = != < <= > or >=");
            return Err(Error::Command(why));
        }
    };
    let subject = subject.trim();
    let value = rest[signs..].trim();
    if subject.is_empty() || value.is_empty() || value.contains(' ') {
        let why = format!("`{joined}`: a comparison has one word on each side");
        return Err(Error::Command(why));
    }
    let value = match (value.parse::<f64>(), parse_duration(value)) {
        (Ok(number), _) => Value::Number(number),
        (Err(_), Some(time)) => Value::Time(time.as_secs_f64()),
        (Err(_), None) => Value::Word(value.to_owned()),
    };
    Ok(Term::Compare { subject: subject.split('.').map(str::to_owned).collect(), how, value })
}

impl Term {
    fn holds(
        &self,
        statuses: &mut StatusCache<'_>,
        since: JournalMark,
    ) -> Result<Result<(), String>> {
        match self {
            Self::Log { node, text, present } => {
                let lab = statuses.lab;
                let found = lab.journal().find(since.events, |entry| {
                    let of = |name: &&str| node.as_ref().is_none_or(|node| node == name);
                    let mut nodes = lab.nodes().filter(of);
                    let line = nodes.find_map(|name| entry.event.console_line(name));
                    line.filter(|line| line.contains(text))
                });
                Ok(match (found, present) {
                    (Some(_), true) | (None, false) => Ok(()),
                    (Some(line), false) => Err(format!("there is a line `{line}`")),
                    (None, true) => Err(format!("no line contains `{text}`")),
                })
            }
            Self::Compare { subject, how, value } => {
                let is = statuses.look_up(subject, since)?;
                if compare(&is, *how, value)? {
                    return Ok(Ok(()));
                }
                Ok(Err(format!("{} is {is}", subject.join("."))))
            }
        }
    }
}

fn compare(actual: &Value, how: Comparison, expected: &Value) -> Result<bool> {
    let order = match (actual, expected) {
        // `any` matches every value but `none`.
        (Value::Word(actual), Value::Word(expected)) if expected == "any" => {
            let anybody = actual != "none";
            return Ok(anybody == (how == Comparison::Equal));
        }
        (Value::Word(actual), Value::Word(expected)) => {
            (actual == expected).then_some(Ordering::Equal)
        }
        // A number without a unit is in milliseconds, as everywhere.
        (Value::Time(actual), Value::Number(expected)) => actual.partial_cmp(&(expected / 1000.0)),
        (Value::Time(actual), Value::Time(expected))
        | (Value::Number(actual), Value::Number(expected)) => actual.partial_cmp(expected),
        // A silent node has no number to compare.
        (Value::Word(_), Value::Number(_) | Value::Time(_)) => None,
        (actual, expected) => {
            let why = format!("`{expected}` cannot be compared with {actual}");
            return Err(Error::Command(why));
        }
    };
    Ok(match how {
        Comparison::Equal => order == Some(Ordering::Equal),
        Comparison::Unequal => order != Some(Ordering::Equal),
        Comparison::Less => order.is_some_and(Ordering::is_lt),
        Comparison::LessOrEqual => order.is_some_and(Ordering::is_le),
        Comparison::More => order.is_some_and(Ordering::is_gt),
        Comparison::MoreOrEqual => order.is_some_and(Ordering::is_ge),
    })
}

/// A lab and the status of its nodes. Each node is asked only once.
struct StatusCache<'a> {
    lab: &'a Lab,
    answers: Vec<(String, Option<Json>)>,
}

impl StatusCache<'_> {
    /// The present value of a subject, such as `node1.role` split at its dots.
    fn look_up(&mut self, subject: &[String], since: JournalMark) -> Result<Value> {
        let lab = self.lab;
        let names: Vec<&str> = subject.iter().map(String::as_str).collect();
        let word = |text: &str| Value::Word(text.to_owned());
        let time = |time: Option<Duration>| Value::Time(time.unwrap_or_default().as_secs_f64());
        Ok(match names.as_slice() {
            ["client"] => word(lab.client().answering().as_deref().unwrap_or("none")),
            ["vip", rest @ ..] => word(&owners(lab, &rest.join("."))?.join("+")).or_none(),
            ["owners"] => Value::Number(count_as_f64(owners(lab, "")?.len())),
            ["outage"] => {
                let outages = lab.client().outages(since.at);
                let now = lab.now();
                time(outages.iter().map(|outage| outage.duration(now)).max())
            }
            ["gap"] => time(Some(lab.client().longest_gap(since.at))),
            ["failures"] => Value::Number(count_as_f64(lab.client().failures(since.at).len())),
            ["overlap"] => {
                let vips = lab.boot().vips.iter();
                let found = vips.flat_map(|vip| lab.wire().overlaps(vip.addr, since.at));
                // A single frame is an overlap too, so its duration is not zero.
                let least = Duration::from_micros(1);
                time(found.map(|overlap| overlap.duration().max(least)).max())
            }
            [cable, "carrier"] => {
                let cables = lab.wire().cables();
                let found = cables.iter().find(|state| *state.name == **cable);
                let known = || cables.iter().map(|state| &state.name);
                let found = found.ok_or_else(|| Error::unknown("cable", cable, known()))?;
                let up = found.carrier.contains(&true);
                word(if up { "up" } else { "down" })
            }
            [node, "power"] => word(&lab.machine(node)?.power().to_string()),
            [node, "boots"] => Value::Number(f64::from(lab.machine(node)?.boots)),
            [node, rest @ ..] => {
                let subject = subject.join(".");
                let why = format!("`{subject}` is nothing to compare; `help expr` lists what is");
                lab.machine(node).map_err(|_| Error::Command(why))?;
                match self.status(node)? {
                    None => word("silent"),
                    Some(status) => look_up_in_status(&status, rest).ok_or_else(|| {
                        Error::Command(format!("{node} reports nothing about `{}`", rest.join(".")))
                    })?,
                }
            }
            [] => return Err(Error::Command("a comparison needs a subject".to_owned())),
        })
    }

    fn status(&mut self, node: &str) -> Result<Option<Json>> {
        if let Some((_, answer)) = self.answers.iter().find(|(name, _)| name == node) {
            return Ok(answer.clone());
        }
        let answer = self.lab.admin(node)?.timeout(ANSWER_WITHIN).status().ok();
        self.answers.push((node.to_owned(), answer.clone()));
        Ok(answer)
    }
}

impl Value {
    fn or_none(self) -> Self {
        match self {
            Self::Word(word) if word.is_empty() => Self::Word("none".to_owned()),
            other => other,
        }
    }

    fn of(json: &Json) -> Option<Self> {
        match json {
            Json::Null => Some(Self::Word("none".to_owned())),
            Json::Bool(flag) => Some(Self::Word(flag.to_string())),
            Json::Number(number) => Some(Self::Number(number.as_f64()?)),
            Json::String(word) => Some(Self::Word(word.clone())),
            Json::Array(_) | Json::Object(_) => None,
        }
    }
}

/// Looks up a subject in a node's status; `None` if it is not there.
fn look_up_in_status(status: &Json, names: &[&str]) -> Option<Value> {
    let named = |list: &Json, name: &str| {
        list.as_array()?.iter().find(|item| item["name"] == name).cloned()
    };
    match names {
        ["path", path] => {
            let peers = status["nodes"].as_array()?.iter();
            let states =
                peers.filter_map(|peer| Some(named(&peer["paths"], path)?["state"].clone()));
            let badness = |state: &Json| ["up", "one-way"].iter().position(|good| state == good);
            Value::of(&states.max_by_key(|state| badness(state).unwrap_or(usize::MAX))?)
        }
        ["path", path, peer] => {
            let peer = named(&status["nodes"], peer)?;
            Value::of(&named(&peer["paths"], path)?["state"])
        }
        ["holder", group] => Value::of(&named(&status["groups"], group)?["holder"]),
        ["runs", group] => {
            let group = named(&status["groups"], group)?;
            let nodes = group["nodes"].as_array()?.iter().filter_map(Json::as_str);
            Some(Value::Word(nodes.collect::<Vec<_>>().join("+")).or_none())
        }
        ["waits", group] => Value::of(&named(&status["groups"], group)?["waits_for"]),
        ["managed", group] => Value::of(&named(&status["groups"], group)?["managed"]),
        ["quarantined", peer] => Value::of(&named(&status["nodes"], peer)?["quarantined"]),
        ["group", group] => Value::of(&named(&status["groups"], group)?["state"]),
        ["failures", group] => Value::of(&named(&status["groups"], group)?["failures"]),
        ["seen", peer] => Value::of(&named(&status["nodes"], peer)?["role"]),
        ["witness", name] => Value::of(status["witness"].get(name)?),
        ["counter", name] => Value::of(status["counters"].get(name)?),
        [name] => Value::of(status.get(name)?),
        _ => None,
    }
}

/// The sorted names of the nodes that answer for `vip`, or for the first VIP if it is empty.
fn owners(lab: &Lab, vip: &str) -> Result<Vec<String>> {
    let owners = lab.wire().owners();
    let mut records = owners.iter();
    let found = records.find(|record| vip.is_empty() || record.vip.to_string() == vip);
    let known = || owners.iter().map(|record| record.vip);
    let found = found.ok_or_else(|| Error::unknown("VIP", vip, known()))?;
    let mut names: Vec<String> = found.owners.iter().map(ToString::to_string).collect();
    names.sort();
    Ok(names)
}

fn count_as_f64(n: usize) -> f64 {
    u32::try_from(n).map_or(f64::INFINITY, f64::from)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn valid_expressions_parse_and_invalid_ones_fail() {
        for good in [
            "client = node1",
            "client=node1 and outage<=3s",
            "node1.boots >= 2",
            "log any \"a b\"",
            "vip.fd00::1 = none",
        ] {
            assert_eq!(Expr::parse(good).unwrap().to_string(), good);
        }
        for bad in [
            "",
            "client",
            "client = ",
            "= a",
            "client =! a",
            "a = b c",
            "log node1",
            "client = a and",
        ] {
            assert!(Expr::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_some_subjects_need_the_nodes() {
        let asks = |text: &str| Expr::parse(text).unwrap().needs_node_status();
        assert!(asks("client = node1 and node1.role = active") && asks("node2.path.lan = up"));
        assert!(!asks(
            "client = node1 and vip.10.0.0.1 = none and node1.power = on and lan-node1.carrier = up"
        ));
        assert!(!asks("log node1 \"a.b = c\" and outage <= 3s"));
    }

    #[test]
    fn values_compare() {
        let word = |text: &str| Value::Word(text.to_owned());
        for (is, how, with, holds) in [
            (word("node1"), Comparison::Equal, word("any"), true),
            (word("none"), Comparison::Equal, word("any"), false),
            (word("none"), Comparison::Unequal, word("any"), true),
            (Value::Time(0.25), Comparison::LessOrEqual, Value::Number(250.0), true),
            (Value::Time(2.0), Comparison::More, Value::Time(1.0), true),
            (word("silent"), Comparison::MoreOrEqual, Value::Number(0.0), false),
        ] {
            assert_eq!(compare(&is, how, &with).unwrap(), holds, "{is} {how:?} {with}");
        }
        assert!(compare(&Value::Number(1.0), Comparison::Equal, &word("x")).is_err());
    }

    #[test]
    fn subjects_are_looked_up_in_a_status() {
        let status = json!({
            "role": "active", "health": "healthy", "reachable": true,
            "nodes": [{"name": "node1", "role": "active", "paths": []},
                      {"name": "node2", "role": "dead", "quarantined": true,
                       "paths": [{"name": "crossover", "state": "one-way"}]}],
            "maintenance": false,
            "groups": [{"name": "www", "holder": null, "state": "stopped", "failures": 2,
                        "managed": true, "nodes": ["node1", "node2"], "waits_for": "db"},
                       {"name": "db", "nodes": [], "waits_for": null}],
            "witness": {"word": "granted", "reachable": true, "holder": null},
            "counters": {"forged": 3}
        });
        let found = |path: &str| {
            look_up_in_status(&status, &path.split('.').collect::<Vec<_>>())
                .map(|value| value.to_string())
        };
        for (path, value) in [
            ("role", "active"),
            ("reachable", "true"),
            ("path.crossover", "one-way"),
            ("holder.www", "none"),
            ("failures.www", "2"),
            ("seen.node2", "dead"),
            ("runs.www", "node1+node2"),
            ("runs.db", "none"),
            ("waits.www", "db"),
            ("waits.db", "none"),
            ("managed.www", "true"),
            ("quarantined.node2", "true"),
            ("maintenance", "false"),
            ("counter.forged", "3"),
            ("witness.word", "granted"),
            ("witness.holder", "none"),
        ] {
            assert_eq!(found(path).as_deref(), Some(value), "{path}");
        }
        assert_eq!(found("path.crossover.node2").as_deref(), Some("one-way"));
        assert_eq!(found("path.crossover.node1"), None);
        assert_eq!(found("path.serial"), None);
        assert_eq!(found("nodes"), None);
    }
}
