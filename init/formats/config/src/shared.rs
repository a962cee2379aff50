//! What all features use to read, check and compare their keys.

pub(crate) mod changes;
pub(crate) mod check;
pub(crate) mod entry;
pub(crate) mod fixed;
pub(crate) mod hints;
pub(crate) mod http;
pub(crate) mod lists;
pub(crate) mod password;
pub(crate) mod place;
pub(crate) mod resources;
pub(crate) mod schema;
pub mod secrets;
pub(crate) mod size;
pub(crate) mod spelling;
mod syntax;
pub(crate) mod table;
pub mod text;
pub mod time;
pub(crate) mod value;
pub mod words;
