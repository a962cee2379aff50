//! The list of targets, with an entry for each decoder of the product.

pub mod admin;
pub mod bmc;
pub mod boot;
pub mod config;
pub mod engine;
pub mod image;
pub mod import;
pub mod lab;
pub mod netstack;
pub mod node;
pub mod reload;
pub mod sync;
pub mod table;

/// A function that takes bytes and panics on an error.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Its name on the command line, and the name of its directory in `corpus`.
    pub name: &'static str,
    /// The function.
    pub run: fn(&[u8]),
    /// Valid inputs. They come from the product's own encoders or files, so they stay valid when
    /// the product changes.
    pub examples: fn() -> Vec<Vec<u8>>,
    /// Byte sequences with a meaning for the decoder.
    pub words: &'static [&'static [u8]],
    /// Maximum length of an input.
    pub longest: usize,
    /// Number of mutations in `cargo test`, for a second or two in a debug build.
    pub inputs: u64,
}

/// Every target.
pub const TARGETS: &[Target] = &[
    netstack::PACKET,
    netstack::SERIAL,
    netstack::OPERATIONS,
    engine::FRAME,
    engine::WITNESS,
    table::TABLE,
    node::OPERATIONS,
    config::CLUSTER,
    config::SECRETS,
    import::OLD,
    reload::BUNDLE,
    reload::CONFIG,
    config::RECIPE,
    config::SECCOMP,
    image::OCI,
    image::LAYER,
    image::ELF,
    admin::JSON,
    admin::RELAY,
    bmc::IPMI,
    bmc::REDFISH,
    boot::DHCP,
    boot::TFTP,
    sync::SYNC,
    lab::GUEST,
];

/// A program for sequences of operations. The caller reads opcodes and arguments from the front.
/// After the end it reads only zeros.
pub(crate) struct Program<'a>(pub(crate) &'a [u8]);

impl<'a> Program<'a> {
    /// The next byte.
    pub(crate) fn byte(&mut self) -> u8 {
        let (first, rest) = self.0.split_first().unwrap_or((&0, &[]));
        self.0 = rest;
        *first
    }

    /// The next `len` bytes, or fewer at the end.
    pub(crate) fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }
}
