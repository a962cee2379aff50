//! The element tree of a CIB. Both input forms become such a tree: XML, and the output of `crm
//! configure show`.

use std::collections::BTreeMap;

use roxmltree::{Document, Node, ParsingOptions};

use crate::model::note::{ImportFault, SourceLocation};
use crate::read::value::Value;

/// Limit of elements: more than any cluster has.
const ELEMENTS_MAX: u32 = 1 << 18;
/// Limit of nesting. Real files have a dozen levels.
const DEPTH_MAX: usize = 64;

/// An element with its attributes and its place in the file.
#[derive(Clone, Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) place: SourceLocation,
    pub(super) attributes: BTreeMap<String, Value>,
    pub(super) children: Vec<Element>,
}

impl Element {
    pub(super) fn new(name: &str, place: &SourceLocation) -> Self {
        Self { name: name.to_owned(), place: place.clone(), ..Self::default() }
    }

    /// The same element with another attribute, if there is a value.
    pub(super) fn with<'v>(mut self, name: &str, value: impl Into<Option<&'v str>>) -> Self {
        let value = value.into().map(|value| (name.to_owned(), Value::new(value)));
        self.attributes.extend(value);
        self
    }

    pub(super) fn is(&self, name: &str) -> bool {
        self.name == name
    }

    /// Returns an attribute without marking it as used.
    pub(super) fn peek(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(Value::peek)
    }

    /// Takes an attribute: returns it, and marks it as used.
    pub(super) fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(Value::take)
    }

    /// Takes an attribute only if `parse` accepts it.
    pub(super) fn parsed<'a, T>(
        &'a self,
        name: &str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Option<T> {
        self.attributes.get(name)?.parsed(parse)
    }

    /// Takes an attribute only if it is one of these words.
    pub(super) fn has(&self, name: &str, words: &[&str]) -> bool {
        self.attributes.get(name).is_some_and(|value| value.take_if(|word| words.contains(&word)))
    }

    /// Takes all attributes, also of the elements below.
    pub(super) fn take_all(&self) {
        self.walk(&mut |part| part.attributes.values().for_each(|value| _ = value.take()));
    }

    /// The first of these attributes that is present.
    pub(super) fn first_attribute(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.attribute(name))
    }

    pub(super) fn children_named<'a>(
        &'a self,
        names: &[&str],
    ) -> impl Iterator<Item = &'a Element> {
        let children = self.children.iter();
        children.filter(|child| names.contains(&child.name.as_str()))
    }

    /// Number of elements, including all below this one.
    pub(super) fn size(&self) -> usize {
        1 + self.children.iter().map(Self::size).sum::<usize>()
    }

    /// Whether both elements have the same content, wherever they are in the files.
    pub(super) fn has_same_content(&self, other: &Self) -> bool {
        self.children.len() == other.children.len()
            && self.children.iter().zip(&other.children).all(|(one, two)| {
                one.name == two.name
                    && one.attributes == two.attributes
                    && one.has_same_content(two)
            })
    }

    /// The elements of that name below this one, in file order.
    pub(super) fn all<'a>(&'a self, name: &str) -> Vec<&'a Element> {
        let mut found = Vec::new();
        self.walk(&mut |element| {
            if element.is(name) {
                found.push(element);
            }
        });
        found
    }

    /// This element and all below it.
    pub(super) fn walk<'a>(&'a self, visit: &mut impl FnMut(&'a Element)) {
        visit(self);
        for child in &self.children {
            child.walk(visit);
        }
    }
}

pub(super) fn parse(file: &str, text: &str) -> Result<Element, ImportFault> {
    const NEXT: &str = "save the file again: `cibadmin -Q > cib.xml`";
    let options = ParsingOptions { nodes_limit: ELEMENTS_MAX, ..ParsingOptions::default() };
    // No text may precede an XML declaration, but real files begin with empty lines.
    let xml = text.trim_start();
    let mut lines = LineCounter {
        file,
        text: xml,
        at: 0,
        line: 1 + text[..text.len() - xml.len()].matches('\n').count(),
    };
    let document = Document::parse_with_options(xml, options).map_err(|error| {
        let line = usize::try_from(error.pos().row).unwrap_or(1) + lines.line - 1;
        let error = match error {
            // The name of the entity may be part of a password.
            roxmltree::Error::UnknownEntityReference(..) => "unknown entity reference".to_owned(),
            other => other.to_string(),
        };
        ImportFault::new(
            &SourceLocation::new(file, line),
            format!("the XML is not well-formed: {error}"),
            NEXT,
        )
    })?;
    convert(document.root_element(), &mut lines, 0).ok_or_else(|| {
        let what = "elements are nested too deeply";
        ImportFault::new(&SourceLocation::new(file, 1), what, NEXT)
    })
}

/// Counts lines while a text is parsed. Elements arrive in file order.
struct LineCounter<'a> {
    file: &'a str,
    text: &'a str,
    at: usize,
    line: usize,
}

impl LineCounter<'_> {
    /// The place of the byte offset `at`.
    fn place(&mut self, at: usize) -> SourceLocation {
        if let Some(passed) = self.text.get(self.at..at) {
            self.line += passed.matches('\n').count();
            self.at = at;
        }
        SourceLocation::new(self.file, self.line)
    }
}

/// Converts an XML element with all below it. `None` if they are nested too deeply.
fn convert(node: Node<'_, '_>, lines: &mut LineCounter<'_>, depth: usize) -> Option<Element> {
    if depth > DEPTH_MAX {
        return None;
    }
    let mut element = Element::new(node.tag_name().name(), &lines.place(node.range().start));
    for attribute in node.attributes() {
        element = element.with(attribute.name(), attribute.value());
    }
    for child in node.children().filter(Node::is_element) {
        element.children.push(convert(child, lines, depth + 1)?);
    }
    Some(element)
}
