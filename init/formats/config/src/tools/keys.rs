//! Lists the keys of the cluster file with their types and descriptions, for `kodo schema` and the
//! manual.
//!
//! The parser itself is asked: each key is given a value of each TOML type.

#[cfg(test)]
mod reference;

use serde::de::DeserializeOwned;

use crate::assembly::read;
use crate::features::sysctl;
use crate::shared::table::{Catalogue, DocComment, Documented, fields};

/// A form of value in TOML.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A string.
    String,
    /// A whole number.
    Integer,
    /// `true` or `false`.
    Boolean,
    /// A list of strings.
    Strings,
    /// A list of whole numbers.
    Integers,
    /// A table of strings, whose keys the user chooses.
    Map,
}

const SAMPLES: [(Form, &str); 6] = [
    // A NIC's `address` takes no other string.
    (Form::String, "\"dhcp\""),
    (Form::Integer, "1"),
    (Form::Boolean, "true"),
    (Form::Strings, "[\"1\"]"),
    (Form::Integers, "[1]"),
    (Form::Map, "{ name = \"1\" }"),
];

/// One key of a table.
#[derive(Clone, Debug)]
pub struct Key {
    /// The header of its table, such as `[[node.nic]]`.
    pub header: &'static str,
    /// Its name.
    pub name: &'static str,
    /// The forms that its value may have.
    pub forms: Vec<Form>,
    /// Its valid strings; empty if there is no fixed set.
    pub choices: Vec<String>,
    /// Whether its table must always have it.
    pub is_required: bool,
    /// Its own description.
    pub description: Description,
    /// The description of its table.
    pub table: Description,
}

/// The paragraphs of a key's or a table's doc comment, in Markdown.
#[derive(Clone, Debug, Default)]
pub struct Description {
    /// All paragraphs except `Default:` and `Change:`.
    pub meaning: String,
    /// The paragraph after `Default:`.
    pub default: Option<String>,
    /// The paragraph after `Change:`, which names the cost of a change. A key without this
    /// paragraph inherits it from its table.
    pub change: Option<String>,
}

impl Description {
    fn parse(comment: DocComment) -> Description {
        let mut description = Description::default();
        for lines in comment.split(|line| line.is_empty()) {
            let paragraph = lines.concat();
            match paragraph.trim().split_once(": ") {
                Some(("Default", value)) => description.default = Some(value.to_owned()),
                Some(("Change", cost)) => description.change = Some(cost.to_owned()),
                _ => description.meaning += &paragraph,
            }
        }
        description.meaning = description.meaning.trim().to_owned();
        description
    }
}

/// All keys. Those of a table come before those of its sub-tables.
#[must_use]
pub fn all() -> Vec<Key> {
    let mut keys = Vec::new();
    read::visit(&mut keys);
    keys
}

const MISSING: &str = "missing field ";

/// Why these lines are not a `T`; empty if they are.
fn objection<T: DeserializeOwned>(lines: &str) -> String {
    toml::from_str::<T>(lines).err().map_or(String::new(), |error| error.message().to_owned())
}

/// `objection` is that of the table's struct.
fn probe(header: &'static str, names: &[&'static str], objection: fn(&str) -> String) -> Vec<Key> {
    let accepted = |name: &str| {
        let accepts = |sample: &str| {
            let why = objection(&format!("{name} = {sample}"));
            why.is_empty() || why.starts_with(MISSING)
        };
        SAMPLES.into_iter().filter(|(_, sample)| accepts(sample)).collect::<Vec<_>>()
    };
    let line =
        |name: &str| accepted(name).first().map(|(_, sample)| format!("{name} = {sample}\n"));
    let lines: Vec<_> = names.iter().filter_map(|name| Some((name, line(name)?))).collect();
    let key = |name: &&'static str| {
        let others = lines.iter().filter(|(other, _)| *other != name);
        let without_it: String = others.map(|(_, line)| line.as_str()).collect();
        // No key takes a fraction. The message then quotes the choices after a colon.
        let message = objection(&format!("{name} = 0.5"));
        let quoted = message.split_once(": \"").map_or("", |(_, choices)| choices);
        Key {
            header,
            name,
            forms: accepted(name).iter().map(|(form, _)| *form).collect(),
            choices: quoted.split_terminator('"').step_by(2).map(str::to_owned).collect(),
            is_required: objection(&without_it).starts_with(MISSING),
            description: Description::default(),
            table: Description::default(),
        }
    };
    names.iter().map(key).collect()
}

impl Catalogue for Vec<Key> {
    fn add<T: DeserializeOwned + Documented>(&mut self, header: &'static str) {
        for key in probe(header, &fields::<T>(), objection::<T>) {
            let comment = T::KEYS.iter().find(|(name, _)| *name == key.name);
            let description = Description::parse(comment.map_or(&[], |(_, lines)| lines));
            self.push(Key { description, table: Description::parse(T::TABLE), ..key });
        }
    }

    fn add_names(&mut self, header: &'static str, names: &[&'static str]) {
        self.extend(names.iter().zip(sysctl::KNOWN).map(|(name, (_, count, range))| {
            let numbers = if count == 1 {
                "A number".to_owned()
            } else {
                format!("{count} numbers in quotes")
            };
            let default = match *name {
                "kernel.io_uring_disabled" | "fs.protected_regular" => "`2`",
                "net.core.somaxconn" => "`65535`",
                "net.ipv4.tcp_tw_reuse" => "`1`",
                _ => "the kernel's",
            };
            let meaning = format!("{numbers}, from {} to {}.", range.start(), range.end());
            Key {
                header,
                name,
                forms: vec![Form::String, Form::Integer],
                choices: Vec::new(),
                is_required: false,
                description: Description { meaning, default: Some(default.into()), change: None },
                table: Description::parse(SYSCTL),
            }
        }));
    }
}

const SYSCTL: DocComment = &[
    "Settings of every node's kernel, with [the kernel's names and meanings](https://docs.kernel.org/networking/ip-sysctl.html):",
    " `net.core.somaxconn = 8192`. Other names are refused, because some would break failover.",
    "",
    "Change: live",
];
