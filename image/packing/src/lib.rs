//! Detects compression and decompresses: members of packages, container images and their layers.
//!
//! The decoders are generic, so they are compiled with the crate that uses them. This crate is
//! small enough to be optimised in every build; otherwise unpacking a kernel takes minutes.

use std::io::{BufRead, Read, Result};

/// Memory for decompression, in kilobytes. `xz -9` needs 65 MB.
const MEMORY_LIMIT_KB: u32 = 1 << 20;

/// A compression format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// Not compressed.
    None,
    /// RFC 1952.
    Gzip,
    /// The format of `bzip2`.
    Bzip2,
    /// The older format of [`Compression::Xz`], which has no magic number.
    Lzma,
    /// The format of `xz`.
    Xz,
    /// RFC 8878.
    Zstd,
}

impl Compression {
    /// Detects the compression by the first bytes, which it consumes. Names and media types are
    /// often wrong.
    pub fn of(stream: &mut impl Read) -> Result<Self> {
        let mut start = Vec::new();
        stream.take(6).read_to_end(&mut start)?;
        Ok(match *start {
            [0x1f, 0x8b, ..] => Self::Gzip,
            [b'B', b'Z', b'h', ..] => Self::Bzip2,
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Self::Xz,
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Self::Zstd,
            _ => Self::None,
        })
    }

    /// The compression that a suffix after `.tar` names.
    pub fn named(ending: &str) -> Option<Self> {
        Some(match ending {
            "" => Self::None,
            ".gz" => Self::Gzip,
            ".bz2" => Self::Bzip2,
            ".lzma" => Self::Lzma,
            ".xz" => Self::Xz,
            ".zst" => Self::Zstd,
            _ => return None,
        })
    }

    /// The decompressed content of a stream.
    pub fn open<'a>(self, packed: impl BufRead + 'a) -> Result<Box<dyn Read + 'a>> {
        self.decoder(Box::new(packed))
    }

    /// Creates the decoder. It is not generic, so that it is compiled in this crate.
    fn decoder<'a>(self, packed: Box<dyn BufRead + 'a>) -> Result<Box<dyn Read + 'a>> {
        Ok(match self {
            Self::None => Box::new(packed),
            Self::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(packed)),
            Self::Bzip2 => Box::new(bzip2::bufread::MultiBzDecoder::new(packed)),
            Self::Lzma => {
                Box::new(lzma_rust2::LzmaReader::new_mem_limit(packed, MEMORY_LIMIT_KB, None)?)
            }
            Self::Xz => {
                Box::new(lzma_rust2::XzReader::new_mem_limit(packed, true, MEMORY_LIMIT_KB))
            }
            Self::Zstd => Box::new(zstd::Decoder::with_buffer(packed)?),
        })
    }
}

/// The content of the xz stream at the start of these bytes. Whatever follows it is ignored.
#[must_use]
pub fn first_xz_stream(packed: &[u8]) -> Box<dyn Read + '_> {
    Box::new(lzma_rust2::XzReader::new_mem_limit(packed, false, MEMORY_LIMIT_KB))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `hello`, compressed by each tool.
    const PACKED: [(&str, &[u8]); 6] = [
        ("", b"hello"),
        (
            ".gz",
            b"\x1f\x8b\x08\0\0\0\0\0\0\x03\xcbH\xcd\xc9\xc9\x07\0\x86\xa6\x106\x05\0\0\0",
        ),
        (
            ".bz2",
            b"BZh91AY&SY\x191e=\0\0\0\x81\0\x02D\xa0\0!\x9ah3M\x073\x8b\xb9\x22\x9c(H\x0c\x98\xb2\x9e\x80",
        ),
        (
            ".lzma",
            b"]\0\0\x80\0\xff\xff\xff\xff\xff\xff\xff\xff\x004\x19I\xee\x8eh!\xff\xff\xff\xb9\xe0\0\0",
        ),
        (
            ".xz",
            b"\xfd7zXZ\0\0\0\xff\x12\xd9A\x02\0!\x01\x16\0\0\0t/\xe5\xa3\x01\0\x04hello\0\0\0\0\0\
              \x01\x15\x05\xb0\xa7Yg\x06r\x9ez\x01\0\0\0\0\0YZ",
        ),
        (".zst", b"(\xb5/\xfd\0X)\0\0hello"),
    ];

    #[test]
    fn streams_are_known_by_name_and_by_their_first_bytes() {
        for (name, packed) in PACKED {
            let compression = Compression::named(name).expect(name);
            let detected = Compression::of(&mut &*packed).expect(name);
            assert!(detected == compression || compression == Compression::Lzma, "{name}");
            let mut text = String::new();
            let mut content = compression.open(packed).expect(name);
            content.read_to_string(&mut text).expect(name);
            assert_eq!(text, "hello", "{name}");
            let cut = compression.open(&packed[..packed.len() / 2]);
            let read = cut.and_then(|mut content| content.read_to_end(&mut Vec::new()));
            assert!(read.is_err() || compression == Compression::None, "{name}");
        }
        assert_eq!(Compression::named(".lz"), None);
    }
}
