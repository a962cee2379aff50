//! The types and descriptions of keys, for `kodo schema` and the manual.
#![cfg_attr(
    not(feature = "report"),
    allow(dead_code, unreachable_pub, reason = "a node prints no reference")
)]

use std::collections::BTreeMap;

use toml::Spanned;

use super::spelling::OneOrList;
use super::value::{Parse, Text};

/// A form of value in TOML.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueForm {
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

/// The lines of a doc comment.
pub(crate) type DocComment = &'static [&'static str];

/// A table's struct. Its doc comments are written for users: see `tools::keys::Description`.
pub(crate) trait Documented {
    const TABLE: DocComment;
    fn keys() -> Vec<(&'static str, DocComment, Values)>;
}

/// The values that a key takes.
pub(crate) struct Values {
    pub(crate) forms: Vec<ValueForm>,
    /// The valid strings; empty if there is no fixed set.
    pub(crate) choices: Vec<&'static str>,
    pub(crate) is_required: bool,
}

impl Values {
    pub(crate) fn of(forms: &[ValueForm]) -> Values {
        Values { forms: forms.to_vec(), choices: Vec::new(), is_required: true }
    }
}

/// The type of a field of a table's struct.
pub(crate) trait KeyType {
    fn values() -> Values;
}

/// Declares the forms that some types have in TOML.
macro_rules! key_types {
    ($($type:ty),+ => $forms:expr) => {$(
        impl $crate::shared::schema::KeyType for $type {
            fn values() -> $crate::shared::schema::Values {
                $crate::shared::schema::Values::of(&$forms)
            }
        }
    )+};
}
pub(crate) use key_types;

key_types!(String => [ValueForm::String]);
key_types!(u8, u16, u32, u64, usize, i16, i32 => [ValueForm::Integer]);

impl KeyType for bool {
    /// A switch is off by default.
    fn values() -> Values {
        Values { is_required: false, ..Values::of(&[ValueForm::Boolean]) }
    }
}

impl<T: KeyType> KeyType for Option<T> {
    fn values() -> Values {
        Values { is_required: false, ..T::values() }
    }
}

impl<T: KeyType> KeyType for Spanned<T> {
    fn values() -> Values {
        T::values()
    }
}

impl<T: Parse> KeyType for Text<T> {
    fn values() -> Values {
        let takes_numbers = T::number(1).is_some();
        let forms: &[ValueForm] = if takes_numbers {
            &[ValueForm::String, ValueForm::Integer]
        } else {
            &[ValueForm::String]
        };
        Values { choices: T::choices(), ..Values::of(forms) }
    }
}

impl<T: KeyType> KeyType for Vec<T> {
    fn values() -> Values {
        let list = |form| {
            if form == ValueForm::Integer { ValueForm::Integers } else { ValueForm::Strings }
        };
        Values { forms: T::values().forms.into_iter().map(list).collect(), ..Values::of(&[]) }
    }
}

impl<One, Item: Parse> KeyType for OneOrList<One, Item> {
    fn values() -> Values {
        Values::of(&[&[ValueForm::String], &Vec::<Text<Item>>::values().forms[..]].concat())
    }
}

impl<K, V> KeyType for BTreeMap<K, V> {
    fn values() -> Values {
        Values::of(&[ValueForm::Map])
    }
}
