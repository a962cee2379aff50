//! Parses the text into tables, and each table into its struct.
//!
//! Each table is deserialized separately, so that a type error in one does not hide those of
//! others. The known keys of a table come from its struct, so both always agree.

use core::ops::Range;

use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Visitor};
use toml::Spanned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use super::entry::Entry;
use super::schema::Documented;
use super::{hints, syntax};
use crate::diagnostic::{DiagnosticSink, Severity, Vocabulary};

/// The most values in a file, tables and lists included. 32 nodes with eight ports each have 3,000.
const MAX_VALUES: usize = 20_000;
/// Tokens of TOML's grammar. No value needs twenty, even with a dotted key.
const MAX_TOKENS: usize = 20 * MAX_VALUES;

/// Parses the text. `None` after a syntax error: the rest would be guesswork.
fn parse<'a>(sink: &mut DiagnosticSink<'a>) -> Option<DeTable<'a>> {
    let text = sink.whole_text();
    let too_many = |sink: &mut DiagnosticSink<'_>| {
        sink.error(0..0, format!("there are more than {MAX_VALUES} values"))
            .help("the largest cluster needs fewer: look for repeated lines");
        None
    };
    // The parser needs some hundred bytes of memory for each token.
    let is_blank =
        |kind| matches!(kind, TokenKind::Whitespace | TokenKind::Newline | TokenKind::Comment);
    if Source::new(text).lex().filter(|token| !is_blank(token.kind())).nth(MAX_TOKENS).is_some() {
        return too_many(sink);
    }
    let (document, errors) = DeTable::parse_recoverable(text);
    if !errors.is_empty() {
        syntax::report(sink, &document, &errors);
        return None;
    }
    let document = document.into_inner();
    if document.values().map(count_values).sum::<usize>() > MAX_VALUES {
        return too_many(sink);
    }
    Some(document)
}

/// Counts a value and all values inside it.
fn count_values(value: &Spanned<DeValue<'_>>) -> usize {
    1 + match value.get_ref() {
        DeValue::Table(table) => table.values().map(count_values).sum(),
        DeValue::Array(values) => values.iter().map(count_values).sum(),
        _ => 0,
    }
}

/// Whether a value was written as a table or a list of tables.
pub(crate) fn is_table(value: &Spanned<DeValue<'_>>) -> bool {
    match value.get_ref() {
        DeValue::Table(_) => true,
        DeValue::Array(values) => {
            values.iter().any(|value| matches!(value.get_ref(), DeValue::Table(_)))
        }
        _ => false,
    }
}

/// A table that is not yet deserialized.
pub(crate) struct Table<'a> {
    pub(crate) header: &'static str,
    pub(crate) span: Range<usize>,
    pub(crate) keys: DeTable<'a>,
}

impl<'a> Table<'a> {
    /// Parses the sink's whole text. `None` after a syntax error.
    pub(crate) fn root(sink: &mut DiagnosticSink<'a>, header: &'static str) -> Option<Self> {
        Some(Table { header, span: 0..0, keys: parse(sink)? })
    }

    /// Removes a sub-table and returns it.
    pub(crate) fn table(
        &mut self,
        sink: &mut DiagnosticSink<'_>,
        key: &str,
        header: &'static str,
    ) -> Option<Self> {
        let value = self.keys.remove(key)?;
        let span = value.span();
        match value.into_inner() {
            DeValue::Table(keys) => return Some(Self { header, span, keys }),
            DeValue::Array(_) => sink
                .error(span, format!("there can be only one `{header}`"))
                .help(format!("write `{header}` with single brackets, once")),
            _ => sink
                .error(span, format!("`{key}` is a table"))
                .help(format!("write `{header}` on a line of its own, and its keys below")),
        };
        None
    }

    /// Reads a sub-table that may exist once.
    pub(crate) fn read_one<T: Deserialize<'a>>(
        &mut self,
        sink: &mut DiagnosticSink<'_>,
        key: &str,
        header: &'static str,
    ) -> Option<Entry<T>> {
        self.table(sink, key, header)?.read(sink, &[])
    }

    /// Reads the sub-tables that may exist several times.
    pub(crate) fn all<T: Deserialize<'a>>(
        &mut self,
        sink: &mut DiagnosticSink<'_>,
        key: &str,
        header: &'static str,
    ) -> Vec<Entry<T>> {
        self.each(sink, key, header, |sink, table| table.read(sink, &[]))
    }

    /// Removes a list of sub-tables and reads each. Empty if there is none.
    pub(crate) fn each<'s, T>(
        &mut self,
        sink: &mut DiagnosticSink<'s>,
        key: &str,
        header: &'static str,
        mut read: impl FnMut(&mut DiagnosticSink<'s>, Self) -> Option<T>,
    ) -> Vec<T> {
        let Some(value) = self.keys.remove(key) else {
            return Vec::new();
        };
        let span = value.span();
        let values: Vec<_> = match value.into_inner() {
            DeValue::Array(values) => values.into_iter().collect(),
            DeValue::Table(_) => {
                sink.error(span, format!("`{key}` is a list of tables"))
                    .because("there can be several of them, so each begins with double brackets")
                    .help(format!("write `{header}` above its keys and before its own sub-tables"));
                return Vec::new();
            }
            other => vec![Spanned::new(span, other)],
        };
        let mut tables = Vec::new();
        for value in values {
            let span = value.span();
            match value.into_inner() {
                DeValue::Table(keys) => tables.push(Self { header, span, keys }),
                _ => {
                    sink.error(span, format!("`{key}` is a list of tables"))
                        .help(format!("write `{header}` on a line of its own, and its keys below"));
                }
            }
        }
        let tables = tables.into_iter();
        tables.filter_map(|table| read(sink, table)).collect()
    }

    /// Reads the remaining keys into one struct. `inner` are the names of the sub-tables, for
    /// suggestions only.
    pub(crate) fn read<T: Deserialize<'a>>(
        self,
        sink: &mut DiagnosticSink<'_>,
        inner: &[&str],
    ) -> Option<Entry<T>> {
        let Entry { span, keys, value } = self.read_both::<T, NoKeys>(sink, inner)?;
        let (value, NoKeys {}) = value;
        Some(Entry { span, keys, value })
    }

    /// Reads the remaining keys into two structs, each of which has some of them. Reports every
    /// unknown key, then the first type error.
    pub(crate) fn read_both<T: Deserialize<'a>, U: Deserialize<'a>>(
        self,
        sink: &mut DiagnosticSink<'_>,
        inner: &[&str],
    ) -> Option<Entry<(T, U)>> {
        let mut values = None;
        let mut read = |own, shared| match (T::deserialize(own), U::deserialize(shared)) {
            (Ok(own), Ok(shared)) => {
                values = Some((own, shared));
                [None, None]
            }
            (own, shared) => [own.err(), shared.err()],
        };
        let Entry { span, keys, value: () } =
            self.split(sink, [&field_names::<T>(), &field_names::<U>(), inner], &mut read);
        Some(Entry { span, keys, value: values? })
    }

    /// The part of `read_both` that is not generic. Divides the keys between both structs, passes
    /// them to `read`, and reports the errors.
    fn split(
        self,
        sink: &mut DiagnosticSink<'_>,
        [own, shared, inner]: [&[&str]; 3],
        read: &mut dyn FnMut(ValueDeserializer<'a>, ValueDeserializer<'a>) -> [Option<Error>; 2],
    ) -> Entry<()> {
        let Self { header, span, keys } = self;
        let known = [own, shared].concat();
        let (keys, unknown): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|(key, _)| known.contains(&key.get_ref().as_ref()));
        let all = [&known, inner].concat();
        for (key, value) in &unknown {
            if sink.is_full(Severity::Error) {
                break;
            }
            hints::report_unknown_key(sink, key, is_table(value), header, &all);
        }
        let places: Vec<_> =
            keys.iter().map(|(key, value)| (key.get_ref().to_string(), value.span())).collect();
        let (own, shared): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|(key, _)| own.contains(&key.get_ref().as_ref()));
        let table = |keys: Vec<_>| {
            let keys = DeValue::Table(keys.into_iter().collect());
            ValueDeserializer::from(Spanned::new(span.clone(), keys))
        };
        let position = |error: &Error| {
            let at = error.span().unwrap_or_else(|| span.clone());
            let inside =
                |(_, place): &(_, Range<usize>)| place.start <= at.start && at.end <= place.end;
            places.iter().position(inside).unwrap_or(places.len())
        };
        let first = read(table(own), table(shared)).into_iter().flatten().min_by_key(position);
        // A misspelt key explains a missing one, and was just reported with a suggestion.
        let is_unreported =
            |error: &Error| unknown.is_empty() || !error.message().starts_with("missing field");
        if let Some(error) = first.filter(is_unreported) {
            hints::report_wrong_type(sink, &error, header, &span, &places);
        }
        Entry { span, keys: places, value: () }
    }
}

/// The second struct of a table whose keys are all in one struct.
#[derive(Debug, Deserialize)]
struct NoKeys {}

/// Collects the tables of the cluster file. Two structs may share a header.
pub(crate) trait Catalogue {
    /// Adds the fields of a struct as keys.
    fn add<T: DeserializeOwned + Documented>(&mut self, header: &'static str) {
        self.add_names(header, &field_names::<T>());
    }

    /// Adds the keys of `[sysctl]`, which have no struct.
    fn add_names(&mut self, header: &'static str, keys: &[&'static str]);
}

impl Catalogue for Vocabulary {
    fn add_names(&mut self, header: &'static str, keys: &[&'static str]) {
        match self.last_mut().filter(|(last, _)| *last == header) {
            Some((_, known)) => known.extend(keys),
            None => self.push((header, keys.to_vec())),
        }
    }
}

/// The keys of a struct, as its own `Deserialize` lists them.
pub(crate) fn field_names<'de, T: Deserialize<'de>>() -> Vec<&'static str> {
    let mut found: &'static [&'static str] = &[];
    // This always fails: the keys are known before any value is needed.
    let _ = T::deserialize(FieldNameProbe(&mut found));
    found.to_vec()
}

/// A deserializer that only records the field names of a struct.
struct FieldNameProbe<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNameProbe<'_> {
    type Error = serde::de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom("asked for its keys only"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
