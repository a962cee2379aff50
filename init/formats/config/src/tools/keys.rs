//! Lists the keys of the cluster file with their types and descriptions, for `kodo schema` and the
//! manual.

#[cfg(test)]
mod reference;

use serde::de::DeserializeOwned;

use crate::assembly::read;
use crate::features::sysctl;
pub use crate::shared::schema::ValueForm;
use crate::shared::schema::{DocComment, Documented};
use crate::shared::table::Catalogue;

/// One key of a table.
#[derive(Clone, Debug)]
pub struct Key {
    /// The header of its table, such as `[[node.nic]]`.
    pub header: &'static str,
    /// Its name.
    pub name: &'static str,
    /// The forms that its value may have.
    pub forms: Vec<ValueForm>,
    /// Its valid strings; empty if there is no fixed set.
    pub choices: Vec<&'static str>,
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
    read::visit_tables(&mut keys);
    keys
}

impl Catalogue for Vec<Key> {
    fn add<T: DeserializeOwned + Documented>(&mut self, header: &'static str) {
        self.extend(T::keys().into_iter().map(|(name, comment, values)| Key {
            header,
            name,
            forms: values.forms,
            choices: values.choices,
            is_required: values.is_required,
            description: Description::parse(comment),
            table: Description::parse(T::TABLE),
        }));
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
                forms: vec![ValueForm::String, ValueForm::Integer],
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
