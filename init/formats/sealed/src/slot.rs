//! The label in a slot of `kodo.img`: the name and length of the image in the slot, and a MAC that
//! proves that its author had the cluster key. It is in a part of the first sector that FAT leaves
//! to boot loaders.
//!
//! An image contains the cluster key, so it is uploaded in sealed parts: a magic, a nonce, and
//! ChaCha20-Poly1305 (RFC 8439) over the part, with its offset as associated data. The key is
//! derived from the image's [`Signer`], and [bound](bind) to one boot of the receiving node.

use hmac::{Hmac, Mac};
use kodo_engine::Key;
use sha2::Sha256;

use super::bundle::NONCE;
use crate::cipher::{Cipher, TAG, keyed};

pub use kodo_settings::image::{PARAMETER, Signer, Uploads};

/// The offset of slot a in every `kodo.img`.
pub const PLACE: u64 = 11 << 20;
/// The size of the parts in which an image is sent. A node has little memory to spare.
pub const PART: usize = 1 << 20;
/// The size of a sealed part.
pub const SEALED_PART: usize = PART_MAGIC.len() + NONCE + PART + TAG;
/// The size of a page. Only whole pages are written.
pub const PAGE: usize = 4096;

const MAGIC: &[u8; 8] = b"kodoslot";
const PART_MAGIC: &[u8] = b"kodo image part 1\0";
const LABEL_START: usize = 64;
const NAME_BYTES: usize = 16;
const MAC_BYTES: usize = 32;
/// The end of the label: magic, length, name, MAC.
const LABEL_END: usize = LABEL_START + MAGIC.len() + 8 + NAME_BYTES + MAC_BYTES;

/// Follows the label of an image whose release reads heartbeats with more than [`FEW_GROUPS`].
const MANY_GROUPS: &[u8; 8] = b"kodo64gr";
/// Release 0.1.0 drops heartbeats with more groups, and so takes their senders for dead.
pub const FEW_GROUPS: usize = 8;

/// Derives the signing key from a cluster key.
#[must_use]
pub fn signer(key: &Key) -> Signer {
    keyed(&key.0).chain_update(b"kodo image").finalize().into_bytes().into()
}

/// Derives the key that seals an image's parts for the node with the upload id `id`. Recorded parts
/// cannot be replayed to another node, or to the same node after a reboot.
#[must_use]
pub fn bind(signer: &Signer, id: &str) -> Signer {
    keyed(signer).chain_update(b"kodo upload ").chain_update(id).finalize().into_bytes().into()
}

/// Seals the part of an image that begins at this offset. The nonce must be random.
#[must_use]
pub fn seal(part: &[u8], at: u64, signer: &Signer, nonce: [u8; NONCE]) -> Vec<u8> {
    let mut sealed = [PART_MAGIC, &nonce, part].concat();
    Cipher::new(signer, PART_MAGIC).seal(
        nonce,
        &at.to_le_bytes(),
        &mut sealed,
        PART_MAGIC.len() + NONCE,
    );
    sealed
}

/// Decrypts in place the part of an uploaded image that begins at byte `at`, and returns its
/// content. An unsealed part is returned as it is, if the node accepts those.
///
/// # Errors
/// If it is not sealed as this node requires, or for another offset.
pub fn open<'p>(part: &'p mut [u8], at: u64, accepted: &Uploads) -> Result<&'p [u8], String> {
    let Uploads { signers, id, plain } = accepted;
    if !part.starts_with(PART_MAGIC) {
        let why = "this node accepts only sealed images: use a `kodo` of release 0.2.0 or later";
        return plain.then_some(&*part).ok_or_else(|| why.to_owned());
    }
    let refused = || match at {
        0 => "the image belongs to another cluster: this node does not have its key".to_owned(),
        _ => format!("the part at byte {at} was damaged in transit"),
    };
    let (nonce, rest) =
        part[PART_MAGIC.len()..].split_first_chunk_mut::<NONCE>().ok_or_else(refused)?;
    let mut signers = signers.iter().flat_map(|key| [bind(key, id), *key]);
    let length =
        signers.find_map(|key| Cipher::new(&key, PART_MAGIC).open(*nonce, &at.to_le_bytes(), rest));
    Ok(&rest[..length.ok_or_else(refused)?])
}

/// The content of a label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// The name of the image: hex digits of a digest.
    pub image: String,
    /// The length of the image in bytes, from the start of the slot.
    pub length: u64,
    /// Whether its release works in a cluster with more than [`FEW_GROUPS`].
    pub many_groups: bool,
    mac: [u8; MAC_BYTES],
}

impl Label {
    /// Reads the label in the first page of a slot; `None` if the slot has no image.
    #[must_use]
    pub fn read(page: &[u8]) -> Option<Label> {
        let rest = page.get(LABEL_START..LABEL_END)?.strip_prefix(MAGIC)?;
        let (length, rest) = rest.split_first_chunk()?;
        let (image, mac) = rest.split_at(NAME_BYTES);
        let image = str::from_utf8(image).ok()?;
        let is_hex = image.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hex.then_some(Label {
            image: image.to_owned(),
            length: u64::from_le_bytes(*length),
            many_groups: page[LABEL_END..].starts_with(MANY_GROUPS),
            mac: mac.try_into().ok()?,
        })
    }

    /// Writes the label into a whole image, and signs it.
    ///
    /// # Panics
    /// If the image is shorter than a page, or the name has the wrong length.
    pub fn write(bytes: &mut [u8], image: &str, signer: &Signer) {
        assert_eq!(image.len(), NAME_BYTES, "the name of an image has a fixed length");
        let length = (bytes.len() as u64).to_le_bytes();
        let label = [MAGIC, &length[..], image.as_bytes(), &[0; MAC_BYTES]].concat();
        bytes[LABEL_START..LABEL_END].copy_from_slice(&label);
        bytes[LABEL_END..][..MANY_GROUPS.len()].copy_from_slice(MANY_GROUPS);
        let mac = keyed(signer).chain_update(&*bytes).finalize();
        bytes[LABEL_END - MAC_BYTES..LABEL_END].copy_from_slice(&mac.into_bytes());
    }
}

/// An image that is being written to a slot, part by part.
#[derive(Debug)]
pub struct IncomingImage {
    /// The label in its first page.
    pub label: Label,
    /// The offset of the next part.
    pub at: u64,
    macs: Vec<Hmac<Sha256>>,
}

impl IncomingImage {
    /// Starts with the first part, for a slot of `room` bytes.
    ///
    /// # Errors
    /// Why the image cannot go into this slot.
    pub fn begin(part: &[u8], room: u64, signers: &[Signer]) -> Result<IncomingImage, String> {
        let label = Label::read(part).ok_or("this is not a kodo image: send a kodo.img")?;
        if label.length > room {
            return Err(format!(
                "the image needs {} MB, but the slots of this disk have {} MB: make it smaller, or \
                 reinstall the disk with `kodo disk install` (see docs/deploy/booting.md)",
                label.length.div_ceil(1 << 20),
                room >> 20
            ));
        }
        let mut incoming = IncomingImage {
            label,
            at: 0,
            macs: signers.iter().map(|signer| keyed(signer)).collect(),
        };
        let mut plain = part.to_vec();
        plain[LABEL_END - MAC_BYTES..LABEL_END].fill(0);
        incoming.take(&plain)?;
        Ok(incoming)
    }

    /// Adds the next part.
    ///
    /// # Errors
    /// If the image is longer than its label says.
    pub fn take(&mut self, part: &[u8]) -> Result<(), String> {
        self.at += part.len() as u64;
        if self.at > self.label.length || !part.len().is_multiple_of(PAGE) {
            return Err("the length of the image differs from its label".to_owned());
        }
        self.macs.iter_mut().for_each(|mac| mac.update(part));
        Ok(())
    }

    /// Checks the image after its last part.
    ///
    /// # Errors
    /// If parts are missing, or no key of this cluster signed the image.
    pub fn end(self) -> Result<Label, String> {
        if self.at != self.label.length {
            return Err("parts of the image are missing: send it again".to_owned());
        }
        let is_valid = |mac: Hmac<Sha256>| mac.verify_slice(&self.label.mac).is_ok();
        if self.macs.into_iter().any(is_valid) {
            Ok(self.label)
        } else {
            Err("the image's signature is wrong: it is damaged, or it was built with \
                          another cluster's key"
                .to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = Key([7; 32]);
    const IMAGE: &str = "0123456789abcdef";

    fn signed_image() -> Vec<u8> {
        let mut bytes = vec![1; 3 * PAGE];
        Label::write(&mut bytes, IMAGE, &signer(&KEY));
        bytes
    }

    /// Sends an image page by page to a node that has these keys.
    fn send_image(bytes: &[u8], keys: &[Key]) -> Result<Label, String> {
        let signers: Vec<Signer> = keys.iter().map(signer).collect();
        let mut pages = bytes.chunks(PAGE);
        let mut incoming = IncomingImage::begin(pages.next().unwrap(), 1 << 20, &signers)?;
        pages.try_for_each(|page| incoming.take(page))?;
        incoming.end()
    }

    #[test]
    fn recorded_and_unsealed_parts_are_refused() {
        let node = |id: &str| Uploads { signers: vec![signer(&KEY)], id: id.into(), plain: false };
        let mut sealed = seal(&signed_image(), 0, &bind(&signer(&KEY), "one boot"), [3; NONCE]);
        assert!(open(&mut sealed, 0, &node("the next")).is_err());
        assert_eq!(open(&mut sealed, 0, &node("one boot")).unwrap(), signed_image());
        assert!(
            open(&mut signed_image(), 0, &node("one boot")).unwrap_err().contains("only sealed")
        );
    }

    #[test]
    fn a_sealed_part_opens_only_with_its_key_and_offset() {
        let node = |keys: &[Key]| Uploads {
            signers: keys.iter().map(signer).collect(),
            plain: true,
            ..Uploads::default()
        };
        let part = signed_image();
        let signers = node(&[Key([8; 32]), KEY]);
        let sealed = seal(&part, 0, &signer(&KEY), [3; NONCE]);
        assert!(!sealed.windows(16).any(|bytes| bytes == [1; 16] || bytes == IMAGE.as_bytes()));
        assert_eq!(open(&mut sealed.clone(), 0, &signers).unwrap(), part);
        assert_eq!(open(&mut part.clone(), 0, &signers).unwrap(), part, "plain parts still work");

        let foreign = open(&mut sealed.clone(), 0, &node(&[Key([8; 32])])).map(drop);
        assert!(foreign.unwrap_err().contains("another cluster"));
        assert!(open(&mut sealed.clone(), PAGE as u64, &signers).is_err());
        for length in PART_MAGIC.len()..PART_MAGIC.len() + 64 {
            assert!(open(&mut sealed[..length].to_vec(), 0, &signers).is_err(), "{length} bytes");
        }
    }

    #[test]
    fn an_image_arrives_whole_or_not_at_all() {
        let good = signed_image();
        let label = send_image(&good, &[Key([8; 32]), KEY]).unwrap();
        assert_eq!((&*label.image, label.length), (IMAGE, good.len() as u64));
        assert_eq!(Label::read(&good), Some(label));

        assert!(send_image(&good, &[Key([8; 32])]).unwrap_err().contains("key"));
        assert!(send_image(&good[..2 * PAGE], &[KEY]).unwrap_err().contains("missing"));
        let longer = [&good[..], &[0; PAGE]].concat();
        assert!(send_image(&longer, &[KEY]).unwrap_err().contains("length"));
        for at in [0, LABEL_START + 8, LABEL_START + 20, 2 * PAGE] {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(send_image(&bad, &[KEY]).is_err(), "byte {at}");
        }
        assert!(send_image(&[0; PAGE], &[KEY]).unwrap_err().contains("kodo.img"));
        let signers = [signer(&KEY)];
        let full = IncomingImage::begin(&good[..PAGE], 2 * PAGE as u64, &signers);
        assert!(full.unwrap_err().contains("slot"));
    }
}
