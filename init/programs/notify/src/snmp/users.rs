//! The keys of SNMPv3 users. They are derived once: each costs the hash of a megabyte (RFC 3414,
//! appendix A.2), which a small node would otherwise spend on every notification.

use std::collections::BTreeMap;

use async_snmp::{AuthProtocol, CryptoResult, MasterKeys, PrivProtocol};
use kodo_settings::monitoring::{Authentication, Privacy, SnmpUser};

/// By the user's name.
pub(super) type Users = BTreeMap<String, MasterKeys>;

pub(super) fn derive(users: &[SnmpUser]) -> CryptoResult<Users> {
    users.iter().map(|user| Ok((user.name.clone(), keys(user)?))).collect()
}

fn keys(user: &SnmpUser) -> CryptoResult<MasterKeys> {
    let hash = match user.authentication {
        Authentication::Md5 => AuthProtocol::Md5,
        Authentication::Sha1 => AuthProtocol::Sha1,
        Authentication::Sha256 => AuthProtocol::Sha256,
        Authentication::Sha512 => AuthProtocol::Sha512,
    };
    let keys = MasterKeys::new(hash, user.password.expose().as_bytes())?;
    let Some((privacy, password)) = &user.privacy else {
        return Ok(keys);
    };
    let cipher = match privacy {
        Privacy::Aes128 => PrivProtocol::Aes128,
        Privacy::Aes256 => PrivProtocol::Aes256Blumenthal,
    };
    if *password == user.password {
        keys.with_privacy_same_password(cipher)
    } else {
        keys.with_privacy(cipher, password.expose().as_bytes())
    }
}
