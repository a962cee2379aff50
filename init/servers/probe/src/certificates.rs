//! Finds the certificates among a service's files that near their end.
//!
//! A health check sees at most one certificate, and none if it is plain HTTP. A certificate counts
//! only if the service has its key too, so that those of authorities and clients cause no warning.

use std::fs;
use std::path::{Path, PathBuf};

use kodo_transport::tls::{Identity, Validity};

/// Warn only with fewer days left. ACME clients renew a service's certificate 30 days before its
/// end.
const SOON: i64 = 14;
/// Largest file that is read. A chain with its key is far smaller.
const FILE_MAX: u64 = 64 << 10;
const ENDINGS: [&str; 4] = ["pem", "crt", "cer", "key"];

/// The whole days until a certificate expires, negative once it has. `None` unless its renewal is
/// overdue.
pub(crate) fn overdue(validity: Validity) -> Option<i64> {
    validity.due().filter(|days| *days < SOON)
}

/// The fewest days left of any certificate below `root` whose renewal is overdue. A certificate
/// counts only if its private key is there too.
#[must_use]
pub fn days_left(root: &Path) -> Option<i64> {
    let files = candidates(root);
    let texts = || files.iter().filter_map(|path| fs::read_to_string(path).ok());
    let has_key = |certificate: &str| {
        let mut keys = texts().filter(|text| text.contains("PRIVATE KEY-----"));
        // The first key of a text is used, and the first certificate.
        keys.any(|key| Identity::read(&format!("{certificate}\n{key}")).is_ok())
    };
    texts().filter_map(|text| overdue(Validity::of_pem(&text)?).filter(|_| has_key(&text))).min()
}

/// The files that may have a certificate or a key. Links are not followed.
fn candidates(root: &Path) -> Vec<PathBuf> {
    let mut directories = vec![root.to_owned()];
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let (path, Ok(kind)) = (entry.path(), entry.file_type()) else { continue };
            let is_named =
                path.extension().is_some_and(|ending| ENDINGS.iter().any(|known| ending == *known));
            if kind.is_dir() {
                directories.push(path);
            } else if kind.is_file()
                && is_named
                && entry.metadata().is_ok_and(|file| file.len() <= FILE_MAX)
            {
                files.push(path);
            }
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::{days_left, fs};

    #[test]
    fn only_certificates_with_their_key_are_reported() {
        let root = tempfile::tempdir().unwrap();
        let write = |days: u64, certificate: &str, key: Option<&str>| {
            let pair = rcgen::KeyPair::generate().unwrap();
            let mut subject = rcgen::CertificateParams::default();
            subject.not_after =
                (SystemTime::now() + Duration::from_secs(days * 86_400 + 600)).into();
            let files = [
                (Some(certificate), subject.self_signed(&pair).unwrap().pem()),
                (key, pair.serialize_pem()),
            ];
            for (path, text) in
                files.iter().filter_map(|(name, text)| Some((root.path().join((*name)?), text)))
            {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(&path, fs::read_to_string(&path).unwrap_or_default() + text).unwrap();
            }
            days_left(root.path())
        };
        assert_eq!(write(1, "etc/ssl/certs/authority.crt", None), None);
        assert_eq!(write(60, "etc/haproxy/fresh.pem", Some("etc/haproxy/fresh.pem")), None);
        assert_eq!(write(9, "etc/ssl/certs/shop.crt", Some("etc/ssl/private/shop.key")), Some(9));
        assert_eq!(write(4, "etc/haproxy/both.pem", Some("etc/haproxy/both.pem")), Some(4));
    }
}
