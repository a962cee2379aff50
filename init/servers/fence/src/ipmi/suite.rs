//! Cipher suites: how a session is signed and encrypted.

use aes::Aes128;
use aes::cipher::block_padding::NoPadding;
use aes::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use ctutils::CtEq;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};

use crate::Error;

/// Bytes of a block of AES, and of the vector before an encrypted message.
pub(super) const BLOCK: usize = 16;

/// A cipher suite (IPMI 2.0, table 22-20). The others do not sign, do not encrypt, or use MD5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CipherSuite {
    /// Suite 17: HMAC-SHA256 and AES-128.
    Sha256,
    /// Suite 3: HMAC-SHA1 and AES-128.
    Sha1,
}

impl CipherSuite {
    /// The better one first. Old controllers have only the second, new ones often only the first.
    pub(super) const ALL: [CipherSuite; 2] = [CipherSuite::Sha256, CipherSuite::Sha1];

    /// The numbers of its algorithms for authentication, integrity and confidentiality.
    pub(super) fn algorithms(self) -> [u8; 3] {
        match self {
            CipherSuite::Sha256 => [3, 4, 1],
            CipherSuite::Sha1 => [1, 1, 1],
        }
    }

    /// Bytes of the code that signs a packet: the first ones of the HMAC.
    pub(super) fn mac_length(self) -> usize {
        match self {
            CipherSuite::Sha256 => 16,
            CipherSuite::Sha1 => 12,
        }
    }

    fn key(self, key: &[u8]) -> hmac::Key {
        let algorithm = match self {
            CipherSuite::Sha256 => hmac::HMAC_SHA256,
            CipherSuite::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        };
        hmac::Key::new(algorithm, key)
    }

    /// The HMAC of these parts, one after the other.
    pub(super) fn hmac(self, key: &[u8], parts: &[&[u8]]) -> hmac::Tag {
        let mut context = hmac::Context::with_key(&self.key(key));
        parts.iter().for_each(|part| context.update(part));
        context.sign()
    }
}

/// Whether two codes are the same, in a time that does not depend on where they differ.
pub(super) fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    one.ct_eq(other).into()
}

/// Random bytes for keys and vectors.
pub(super) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| Error::Unreachable("the kernel has no random numbers".to_owned()))?;
    Ok(bytes)
}

/// The keys of a session.
pub(super) struct SessionKeys {
    pub(super) suite: CipherSuite,
    signing_key: hmac::Key,
    encryption_key: [u8; BLOCK],
}

impl SessionKeys {
    /// Derives the keys from the secret of the login (IPMI 2.0, 13.32).
    pub(super) fn new(suite: CipherSuite, secret: &[u8]) -> SessionKeys {
        const CONSTANT: usize = 20;
        let derived = |constant: u8| suite.hmac(secret, &[&[constant; CONSTANT]]);
        let second = derived(2);
        let mut encryption_key = [0; BLOCK];
        encryption_key.copy_from_slice(&second.as_ref()[..BLOCK]);
        SessionKeys { suite, signing_key: suite.key(derived(1).as_ref()), encryption_key }
    }

    /// The code that signs these bytes.
    pub(super) fn mac(&self, bytes: &[u8]) -> Vec<u8> {
        hmac::sign(&self.signing_key, bytes).as_ref()[..self.suite.mac_length()].to_vec()
    }

    /// Encrypts whole blocks.
    pub(super) fn encrypt(&self, iv: &[u8; BLOCK], plain: &[u8]) -> Vec<u8> {
        let cipher = cbc::Encryptor::<Aes128>::new(&self.encryption_key.into(), &(*iv).into());
        cipher.encrypt_padded_vec::<NoPadding>(plain)
    }

    /// Decrypts whole blocks; `None` for anything else.
    pub(super) fn decrypt(&self, iv: &[u8; BLOCK], encrypted: &[u8]) -> Option<Vec<u8>> {
        let cipher = cbc::Decryptor::<Aes128>::new(&self.encryption_key.into(), &(*iv).into());
        cipher.decrypt_padded_vec::<NoPadding>(encrypted).ok()
    }
}
