//! Authentication by tokens.
//!
//! Owns the comparison of tokens. This process keeps only hashes, so its memory and the node's
//! image reveal no token.

use ctutils::CtEq;
use sha2::{Digest, Sha256};

use crate::Token;

/// The stored form of a token, if there is one. The time that this takes depends neither on the
/// token nor on the position of the match.
pub(crate) fn identify<'t>(tokens: &'t [Token], presented: &str) -> Option<&'t Token> {
    let hash: [u8; 32] = Sha256::digest(presented.as_bytes()).into();
    tokens.iter().fold(
        None,
        |found, token| {
            if token.sha256.ct_eq(&hash).to_bool() { Some(token) } else { found }
        },
    )
}

/// The token of an `Authorization` header. The scheme's case does not matter (RFC 9110, 11.1).
pub(crate) fn bearer(header: &str) -> Option<&str> {
    let (scheme, token) = header.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(name: &str, secret: &str) -> Token {
        let sha256 = Sha256::digest(secret.as_bytes()).into();
        Token {
            name: name.try_into().unwrap(),
            sha256,
            role: kodo_settings::admin::TokenRole::Operator,
        }
    }

    #[test]
    fn each_token_is_identified_by_its_secret() {
        let tokens = [token("anna", "one"), token("ben", "two")];
        assert_eq!(identify(&tokens, "one"), Some(&tokens[0]));
        assert_eq!(identify(&tokens, "two"), Some(&tokens[1]));
        assert_eq!(identify(&tokens, "three"), None);
        assert_eq!(identify(&tokens, ""), None);
        assert_eq!(identify(&[], "one"), None);
    }

    /// Every image has the hashes.
    #[test]
    fn hash_of_a_token_is_not_a_token() {
        let tokens = [token("anna", "one")];
        assert_eq!(identify(&tokens, &kodo_sealed::cipher::hex(&tokens[0].sha256)), None);
    }

    #[test]
    fn bearer_header_is_parsed() {
        assert_eq!(bearer("Bearer abc"), Some("abc"));
        assert_eq!(bearer("bearer  abc "), Some("abc"));
        for bad in ["", "abc", "Bearer", "Bearer ", "Basic abc"] {
            assert_eq!(bearer(bad), None, "{bad:?}");
        }
    }
}
