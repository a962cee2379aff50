//! The files that services serve: the directories that `files` names in the cluster file.
//!
//! Owns the list of a service's files, and the digest by which nodes compare their files.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

pub use kodo_settings::image::Digests;

/// The directory of an image that has the [`Listing`] of each service, by the service's name.
pub const DIRECTORY: &str = "/etc/kodo/files";
/// Size limit of the listings in a change, or of the files in the form that contains them.
pub const LARGEST: usize = 4 << 20;

/// One file of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// The path below the service's directory, with `/` between its parts.
    pub path: String,
    /// The permissions.
    pub mode: u32,
    /// The content.
    #[serde(with = "bytes")]
    pub content: Vec<u8>,
}

/// What a node must know of a service's files to compare and replace them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The digest of the paths, permissions and contents.
    pub digest: u64,
    /// The files, in the order of their paths.
    pub entries: Vec<Entry>,
}

/// Identifies the permissions and the content of a file: their SHA-256.
pub type Id = [u8; 32];

/// A file without its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// As [`File::path`].
    pub path: String,
    /// The permissions.
    pub mode: u32,
    /// The size in bytes.
    pub size: u64,
    /// The hash by which nodes ask for the content, and verify it.
    pub id: Id,
}

impl Entry {
    /// The entry of a file.
    #[must_use]
    pub fn of(File { path, mode, content }: &File) -> Entry {
        let mut hash = IdHasher::new(*mode);
        hash.update(content);
        Entry { path: path.clone(), mode: *mode, size: content.len() as u64, id: hash.finish() }
    }
}

/// Computes the [`Id`] of a file that arrives in parts.
#[derive(Clone, Debug)]
pub struct IdHasher(Sha256);

impl IdHasher {
    /// Begins a file with these permissions.
    #[must_use]
    pub fn new(mode: u32) -> IdHasher {
        IdHasher(Sha256::new().chain_update(mode.to_le_bytes()))
    }

    /// Adds the next part of the content.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The id.
    #[must_use]
    pub fn finish(self) -> Id {
        self.0.finalize().into()
    }
}

/// The modification time of a file with this id, in seconds since 1970. It is between the years
/// 2022 and 2026, is the same on every node, and changes with the content. It is never in the
/// future, because PHP does not cache such a file.
#[must_use]
pub fn modified(id: &Id) -> u32 {
    const YEAR_2022: u32 = 1_640_995_200;
    YEAR_2022 + (u32::from_be_bytes([id[0], id[1], id[2], id[3]]) >> 5)
}

/// Whether a file has the name of a certificate.
#[must_use]
pub fn is_certificate(path: &str) -> bool {
    [".pem", ".crt", ".cer"].iter().any(|ending| path.ends_with(ending))
}

impl Listing {
    /// The listing of these files, which must be in the order of their paths.
    #[must_use]
    pub fn of(files: &[File]) -> Listing {
        let mut hash = Sha256::new();
        for file in files {
            for bytes in [file.path.as_bytes(), &file.mode.to_le_bytes(), &file.content] {
                hash.update((bytes.len() as u64).to_le_bytes());
                hash.update(bytes);
            }
        }
        Listing { digest: truncate_to_u64(hash), entries: files.iter().map(Entry::of).collect() }
    }

    /// Encodes the listing for an image.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        crate::bundle::encoded(self)
    }

    /// Decodes the listing from an image; `None` for anything else.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Listing> {
        crate::bundle::whole(bytes)
    }
}

/// Hashes the configuration of an image: its cluster file and the files of its services.
#[must_use]
pub fn image(file_hash: u64, files: &Digests) -> u64 {
    let mut hash = Sha256::new();
    hash.update(file_hash.to_le_bytes());
    for (service, digest) in files {
        hash.update((service.len() as u64).to_le_bytes());
        hash.update(service);
        hash.update(digest.to_le_bytes());
    }
    truncate_to_u64(hash)
}

/// A short hash of any value.
#[must_use]
pub fn digest(value: &impl Serialize) -> u64 {
    truncate_to_u64(Sha256::new_with_prefix(crate::bundle::encoded(value)))
}

fn truncate_to_u64(hash: Sha256) -> u64 {
    let [a, b, c, d, e, f, g, h, ..]: [u8; 32] = hash.finalize().into();
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

/// Encodes contents in one piece. Byte by byte, an emulated node would take seconds.
pub(crate) mod bytes {
    use serde::de::{Deserializer, Error, Visitor};
    use serde::ser::Serializer;

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        struct BytesVisitor;
        impl Visitor<'_> for BytesVisitor {
            type Value = Vec<u8>;

            fn expecting(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
        }
        from.deserialize_bytes(BytesVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_changes_with_a_path_a_mode_or_a_content() {
        let listing = |path: &str, mode, content: &str| {
            Listing::of(&[File { path: path.into(), mode, content: content.into() }])
        };
        let first = listing("a", 0o644, "b");
        assert_eq!(Listing::from_bytes(&first.to_bytes()), Some(listing("a", 0o644, "b")));
        for other in [listing("c", 0o644, "b"), listing("a", 0o755, "b"), listing("a", 0o644, "c")]
        {
            assert_ne!(other.digest, first.digest);
        }
    }

    #[test]
    fn an_image_differs_by_its_file_and_by_what_it_serves() {
        let files = Digests::from([("web".to_owned(), 1)]);
        let other = Digests::from([("web".to_owned(), 2)]);
        let all = [image(1, &files), image(2, &files), image(1, &other)];
        assert!(all[0] != all[1] && all[0] != all[2] && all[1] != all[2]);
    }
}
