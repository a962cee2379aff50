//! ChaCha20-Poly1305 (RFC 8439), and the derivation of keys by HMAC-SHA-256.

use hmac::{Hmac, KeyInit as _, Mac as _};
use kodo_engine::Key;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use sha2::Sha256;

use crate::bundle::NONCE;

/// Bytes that sealing appends.
pub const TAG: usize = 16;

/// The cipher with one key.
#[derive(Debug)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// The cipher whose key is derived from a secret for one purpose.
    #[must_use]
    pub fn new(secret: &[u8], purpose: &[u8]) -> Cipher {
        let key = keyed(secret).chain_update(purpose).finalize().into_bytes();
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key);
        Cipher(LessSafeKey::new(key.unwrap_or_else(|_| unreachable!("the key has 32 bytes"))))
    }

    /// Encrypts the bytes from `start` on, and appends the tag. A nonce must be used only once.
    pub fn seal(&self, nonce: [u8; NONCE], associated: &[u8], bytes: &mut Vec<u8>, start: usize) {
        let nonce = Nonce::assume_unique_for_key(nonce);
        let associated = Aad::from(associated);
        let tag = self.0.seal_in_place_separate_tag(nonce, associated, &mut bytes[start..]);
        bytes.extend(tag.unwrap_or_else(|_| unreachable!("the cipher takes 256 GB")).as_ref());
    }

    /// Decrypts bytes that end with their tag, and returns the length of the result at their front.
    /// After a failure they are unchanged, so that another key can be tried.
    pub fn open(&self, nonce: [u8; NONCE], associated: &[u8], bytes: &mut [u8]) -> Option<usize> {
        let nonce = Nonce::assume_unique_for_key(nonce);
        let mut copy = bytes.to_vec();
        let plain = self.0.open_in_place(nonce, Aad::from(associated), &mut copy).ok()?;
        bytes[..plain.len()].copy_from_slice(plain);
        Some(plain.len())
    }
}

/// Starts an HMAC-SHA-256 with this key.
pub(crate) fn keyed(key: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::new_from_slice(key);
    mac.unwrap_or_else(|_| unreachable!("HMAC takes keys of any length"))
}

/// Derives a secret for one purpose from a key, which it does not reveal.
pub fn derive(key: &Key, purpose: &[u8]) -> [u8; 32] {
    keyed(&key.0).chain_update(purpose).finalize().into_bytes().into()
}

/// Lower-case hex digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The SHA-256 digest of a text.
#[must_use]
pub fn sha256(text: &str) -> [u8; 32] {
    <Sha256 as sha2::Digest>::digest(text).into()
}
