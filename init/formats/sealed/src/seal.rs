//! Seals content that an operator sends to running nodes: only the holder of a cluster key can read
//! or forge it.
//!
//! The format is a magic, a nonce, and ChaCha20-Poly1305 (RFC 8439) over postcard. Each kind of
//! content has its own key, derived from the cluster key. Decoding never panics, whatever the
//! bytes. The caller provides the nonce.

use kodo_engine::{Key, limits};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bundle::{NONCE, OpenError, TooLarge, encoded, whole};
use crate::cipher::{Cipher, TAG};

/// A kind of sealed content.
pub(crate) struct SealedFormat {
    /// The first bytes of the sealed form.
    pub(crate) magic: &'static [u8],
    /// The label with which its key is derived from the cluster key.
    pub(crate) purpose: &'static [u8],
    /// The size limit in bytes.
    pub(crate) largest: usize,
}

/// The value, and the hashes of the running files that it may replace: nodes can run different
/// ones.
#[derive(Serialize, Deserialize)]
struct Content<T> {
    replaces: heapless::Vec<u64, { limits::NODES }>,
    value: T,
}

impl SealedFormat {
    /// Seals a value with a cluster key. It may replace the files with these hashes.
    pub(crate) fn seal(
        &self,
        key: &Key,
        replaces: &[u64],
        nonce: [u8; NONCE],
        value: &impl Serialize,
    ) -> Result<Vec<u8>, TooLarge> {
        let replaces = replaces.iter().copied().take(limits::NODES).collect();
        let mut sealed = [self.magic, &nonce, &encoded(&Content { replaces, value })].concat();
        if sealed.len() + TAG > self.largest {
            return Err(TooLarge);
        }
        Cipher::new(&key.0, self.purpose).seal(
            nonce,
            self.magic,
            &mut sealed,
            self.magic.len() + NONCE,
        );
        Ok(sealed)
    }

    /// Opens content that was sealed with one of these keys to replace the file with this hash.
    pub(crate) fn open<T: DeserializeOwned>(
        &self,
        keys: &[Key],
        running: u64,
        sealed: Vec<u8>,
    ) -> Result<T, OpenError> {
        let (replaces, value) = self.open_any(keys, sealed)?;
        replaces.contains(&running).then_some(value).ok_or(OpenError::Replaces)
    }

    /// Opens content that was sealed with one of these keys. Also returns the hashes that it may
    /// replace.
    pub(crate) fn open_any<T: DeserializeOwned>(
        &self,
        keys: &[Key],
        mut sealed: Vec<u8>,
    ) -> Result<(heapless::Vec<u64, { limits::NODES }>, T), OpenError> {
        if sealed.len() > self.largest || !sealed.starts_with(self.magic) {
            return Err(OpenError::NoBundle);
        }
        let rest = &mut sealed[self.magic.len()..];
        let (nonce, rest) = rest.split_first_chunk_mut::<NONCE>().ok_or(OpenError::NoBundle)?;
        if rest.len() < TAG {
            return Err(OpenError::NoBundle);
        }
        let open = |key: &Key| Cipher::new(&key.0, self.purpose).open(*nonce, self.magic, rest);
        let length = keys.iter().find_map(open).ok_or(OpenError::Key)?;
        let content: Content<T> = whole(&rest[..length]).ok_or(OpenError::NoBundle)?;
        Ok((content.replaces, content.value))
    }
}
