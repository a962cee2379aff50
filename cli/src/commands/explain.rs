//! `kodo explain`: what a cluster file means in practice.

mod packet;

use std::path::{Path, PathBuf};

use clap::Subcommand;

use crate::error::Error;
use crate::local::cluster_file::{DEFAULT_FILE, load_with_remarks};
use crate::output::terminal::print;

/// Topics of `kodo explain`.
#[derive(Debug, Subcommand)]
pub(crate) enum Explain {
    /// How long it takes to notice a failure and to serve elsewhere, and where each bound comes
    /// from.
    Timing {
        /// The cluster file.
        #[arg(default_value = DEFAULT_FILE)]
        file: PathBuf,
    },
    /// Which rule, NAT, balancer or proxy the first packet of a connection meets on the active
    /// node.
    ///
    /// For example: kodo explain packet tcp 198.51.100.7 192.168.0.33:443
    Packet(packet::Arguments),
}

pub(crate) fn run(topic: &Explain, cluster_file: &Path) -> Result<(), Error> {
    match topic {
        Explain::Timing { file } => {
            print(&kodo_config::explain::timing(&load_with_remarks(file)?.0))
        }
        Explain::Packet(args) => packet::run(args, cluster_file),
    }
}
