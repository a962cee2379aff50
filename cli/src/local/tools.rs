//! The programs of a node, which are embedded in `kodo` or compiled from its checkout.

use std::path::Path;

use kodo_host_tools::{Host, HostSettings};
use kodo_image::program::Programs;

/// The directory in which `kodo lab` keeps its files.
pub(crate) const LAB: &str = ".lab";

/// The resources that `kodo` provides to build images and run labs.
pub(crate) fn tools(no_install: bool) -> HostSettings {
    const NODE: [&[u8]; 4] = [
        include_bytes!(concat!(env!("OUT_DIR"), "/init")),
        include_bytes!(concat!(env!("OUT_DIR"), "/worker")),
        include_bytes!(concat!(env!("OUT_DIR"), "/notify")),
        include_bytes!(concat!(env!("OUT_DIR"), "/acme")),
    ];
    let programs = match NODE {
        // This build belongs to a checkout: see build.rs.
        [[], ..] => {
            let own = Path::new(env!("CARGO_MANIFEST_DIR"));
            Programs::checkout(own.parent().unwrap_or(own).to_owned())
        }
        all => Programs::Carried(all),
    };
    HostSettings { host: Host::new(!no_install), programs, lab: LAB.into() }
}
