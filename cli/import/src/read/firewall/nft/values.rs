//! The values that a rule of nftables compares with: words, lists, sets and maps.

use super::Sets;
use super::syntax::{Item, Statement};
use crate::model::names::is_in;

/// One element of a set or map.
#[derive(Clone, Debug, Default)]
pub(super) struct Element {
    /// One for each part of a concatenation.
    pub(super) keys: Vec<String>,
    /// The words that a map gives for it.
    pub(super) data: Vec<String>,
}

/// Takes one value from the front of `items`, and returns its elements. `None` if they are not
/// known: the value is an undefined, dynamic or empty set, or has an undefined variable.
pub(super) fn take(items: &mut &[Item], table: &str, sets: &Sets) -> Option<Vec<Element>> {
    let mut length = 1;
    // Each separator joins the item after it to the value.
    while items.get(length).is_some_and(|item| is_in(", . - |", item.word())) {
        length += 2;
    }
    let (value, rest) = items.split_at_checked(length)?;
    *items = rest;
    let elements = match value {
        [Item::Word(word)] if let Some(name) = word.strip_prefix('@') => {
            elements_of_block(sets.get(&(table.to_owned(), name.to_owned()))?.as_ref()?)
        }
        _ => elements_of_items(&value.iter().collect::<Vec<_>>()),
    };
    // An empty set is filled by another program.
    let is_defined = |element: &Element| element.keys.iter().all(|key| !key.contains('$'));
    (!elements.is_empty() && elements.iter().all(is_defined)).then_some(elements)
}

/// The elements between the braces of a set or map.
fn elements_of_block(statements: &[Statement]) -> Vec<Element> {
    elements_of_items(&statements.iter().flat_map(|statement| &statement.items).collect::<Vec<_>>())
}

/// The elements of a list that `,` or `|` separates. Nested sets are flattened.
fn elements_of_items(items: &[&Item]) -> Vec<Element> {
    let elements = items.split(|item| is_in(", |", item.word())).flat_map(|items| match items {
        [] => Vec::new(),
        [Item::Block(statements)] => elements_of_block(statements),
        // A map whose key is a set.
        [Item::Block(statements), rest @ ..] => {
            let data = parse_element(rest).data;
            elements_of_block(statements)
                .into_iter()
                .map(|member| Element { data: data.clone(), ..member })
                .collect()
        }
        _ => vec![parse_element(items)],
    });
    elements.collect()
}

/// Parses one element: `KEY`, or `KEY : DATA` in a map. A key may be a concatenation, `A . B`. A
/// comment or counter after the key is ignored.
fn parse_element(items: &[&Item]) -> Element {
    let mut element = Element { keys: vec![String::new()], data: Vec::new() };
    let mut is_data = false;
    let mut is_remark = false;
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
