//! `kodo schema`: the JSON Schema of the cluster file. The parser gives the keys, their types and
//! their descriptions.

use kodo_config::keys::{self, Key, ValueForm};
use serde_json::{Value, json};

use crate::error::Error;
use crate::output::terminal::print;

/// Tables that have the keys of `[balancer.probe]`.
const PROBES: [&str; 2] = ["[balancer.server.probe]", "[proxy.route.probe]"];

pub(crate) fn run() -> Result<(), Error> {
    print(&format!("{:#}\n", schema()))
}

fn object() -> Value {
    json!({"type": "object", "additionalProperties": false, "properties": {}})
}

fn schema() -> Value {
    let mut root = object();
    root["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    root["title"] = "kodo cluster file".into();
    root["required"] = json!(["schema", "cluster"]);
    root["properties"]["schema"] =
        json!({"const": 1, "description": "The version of the file format."});
    let all = keys::all();
    for key in &all {
        add_key(table(&mut root, key.header), key);
    }
    for header in PROBES {
        for key in all.iter().filter(|key| key.header == "[balancer.probe]") {
            add_key(table(&mut root, header), key);
        }
    }
    root
}

/// The schema of the table with this header. Creates it if its parent exists.
fn table<'s>(root: &'s mut Value, header: &str) -> &'s mut Value {
    header.trim_matches(['[', ']']).split('.').fold(root, |parent, name| {
        let entry = &mut parent["properties"][name];
        if entry.is_null() {
            let is_list = header.starts_with("[[");
            *entry = if is_list { json!({"type": "array", "items": object()}) } else { object() };
        }
        if entry["type"] == "array" { &mut entry["items"] } else { entry }
    })
}

/// Adds a key to a table's schema.
fn add_key(table: &mut Value, key: &Key) {
    let form = |form: &ValueForm| match form {
        ValueForm::String if !key.choices.is_empty() => {
            json!({"type": "string", "enum": key.choices})
        }
        ValueForm::String => json!({"type": "string"}),
        ValueForm::Integer => json!({"type": "integer"}),
        ValueForm::Boolean => json!({"type": "boolean"}),
        ValueForm::Strings => json!({"type": "array", "items": {"type": "string"}}),
        ValueForm::Integers => json!({"type": "array", "items": {"type": ["integer", "string"]}}),
        ValueForm::Map => json!({"type": "object"}),
    };
    let mut entry = match &key.forms[..] {
        [only] => form(only),
        several => json!({"anyOf": several.iter().map(form).collect::<Vec<_>>()}),
    };
    entry["description"] = description(key).into();
    // A key with a default is required only beside some others.
    if key.is_required && key.description.default.is_none() {
        match table["required"].as_array_mut() {
            Some(required) => required.push(key.name.into()),
            None => table["required"] = json!([key.name]),
        }
    }
    table["properties"][key.name] = entry.clone();
    // Without quotes, the dots in a sysctl's name make nested tables.
    if let Some((path, last)) = key.name.rsplit_once('.') {
        self::table(table, path)["properties"][last] = entry;
    }
}

/// Describes a key without Markdown links: its meaning, followed by its default.
fn description(Key { description, .. }: &Key) -> String {
    let default = description.default.as_ref().map(|default| format!(" Default: {default}."));
    without_links(&format!("{}{}", description.meaning, default.unwrap_or_default()))
}

/// Replaces each Markdown link by its text.
fn without_links(text: &str) -> String {
    let Some((before, after)) = text.split_once("](") else { return text.to_owned() };
    // A label may contain brackets itself, as in [`[timing]`](#timing).
    let is_balanced = |label: &str| label.matches('[').count() == label.matches(']').count();
    let mut splits = before.rmatch_indices('[').map(|(at, _)| (&before[..at], &before[at + 1..]));
    let (start, label) = splits.find(|(_, label)| is_balanced(label)).unwrap_or((before, ""));
    let rest = after.split_once(')').map_or("", |(_, rest)| rest);
    format!("{start}{label}{}", without_links(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_become_their_text() {
        assert_eq!(without_links("[a] in [`[timing]`](#timing), [b](c)"), "[a] in `[timing]`, b");
    }

    #[test]
    fn choices_and_required_keys_come_from_the_parser() {
        let schema = schema();
        let nic = &schema["properties"]["node"]["items"]["properties"]["nic"]["items"];
        assert_eq!(nic["required"], json!(["role"]));
        assert_eq!(nic["properties"]["role"]["enum"], json!(["lan", "crossover", "management"]));
        assert_eq!(nic["properties"]["forward"]["type"], "boolean");
    }
}
