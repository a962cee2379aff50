//! The little of DER and PEM that is needed for fields which rustls does not expose.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

/// Splits DER into the tag and content of its first element, and the rest.
pub(crate) fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    // The short form of the length, or the long form with one to three bytes.
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x83 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

/// Removes byte-order marks and surrounding white space from each line. PEM that was joined from
/// several files can have them on any line.
pub(crate) fn clean(pem: &str) -> String {
    pem.lines().flat_map(|line| [line.trim_start_matches('\u{feff}').trim(), "\n"]).collect()
}

/// The certificates in PEM that can be decoded.
pub(crate) fn certificates(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(clean(pem).as_bytes()).flatten().collect()
}
