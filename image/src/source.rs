//! The versioned sources of an image's files.

/// A versioned source of files.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// Its name.
    pub name: String,
    /// Its version.
    pub version: Option<String>,
    /// SHA-256 of the source, in hex.
    pub sha256: Option<String>,
    /// Its kind.
    pub kind: SourceKind,
}

/// The kind of a [`Source`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SourceKind {
    /// A Debian package.
    Debian,
    /// A container image.
    Oci,
    /// The operator's own program.
    Program,
}
