//! The values that a rule of nftables compares with: words, lists, sets and maps.

use super::Sets;
use super::syntax::{Item, Statement};
use crate::agents::is_in;

/// One element of a set or map.
#[derive(Clone, Debug, Default)]
pub(super) struct Element {
    /// One for each part of a concatenation.
    pub(super) keys: Vec<String>,
    /// The words that a map gives for it.
    pub(super) data: Vec<String>,
}

/// Takes one value from the front of `items`. `None` if its elements are not known.
pub(super) fn take(items: &mut &[Item], table: &str, sets: &Sets) -> Option<Vec<Element>> {
    let mut length = 1;
    while items.get(length).is_some_and(|item| is_in(", . - |", item.word())) {
        length += 2;
    }
    let (value, rest) = items.split_at_checked(length)?;
    *items = rest;
    let elements = match value {
        [Item::Word(word)] if let Some(name) = word.strip_prefix('@') => {
            of_block(sets.get(&(table.to_owned(), name.to_owned()))?.as_ref()?)
        }
        _ => of_items(&Vec::from_iter(value)),
    };
    // An empty set is filled by another program.
    let is_defined = |element: &Element| element.keys.iter().all(|key| !key.contains('$'));
    (!elements.is_empty() && elements.iter().all(is_defined)).then_some(elements)
}

fn of_block(statements: &[Statement]) -> Vec<Element> {
    of_items(&Vec::from_iter(statements.iter().flat_map(|statement| &statement.items)))
}

fn of_items(items: &[&Item]) -> Vec<Element> {
    let elements = items.split(|item| is_in(", |", item.word())).flat_map(|items| match items {
        [] => Vec::new(),
        [Item::Block(statements)] => of_block(statements),
        // A map whose key is a set.
        [Item::Block(statements), rest @ ..] => {
            let data = element(rest).data;
            of_block(statements)
                .into_iter()
                .map(|keys| Element { data: data.clone(), ..keys })
                .collect()
        }
        _ => vec![element(items)],
    });
    elements.collect()
}

fn element(items: &[&Item]) -> Element {
    let (mut element, mut is_data, mut is_remark) =
        (Element { keys: vec![String::new()], data: Vec::new() }, false, false);
    for item in items {
        // A colon needs no spaces, unless it could belong to an IPv6 address.
        let is_pair = !is_data && item.word().matches(':').count() == 1;
        let (key, data) =
            item.text().split_once(':').filter(|_| is_pair).unwrap_or((item.text(), ""));
        is_remark |= is_in("comment counter", item.word());
        match element.keys.last_mut() {
            _ if is_data => element.data.push(key.to_owned()),
            _ if is_remark => {}
            _ if item.word() == "." => element.keys.push(String::new()),
            Some(last) => last.push_str(key),
            None => {}
        }
        is_data |= is_pair;
        element.data.extend((!data.is_empty()).then(|| data.to_owned()));
    }
    element
}
