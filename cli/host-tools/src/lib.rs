//! The commands for building images and running labs. `kodo image` and `kodo lab` use this crate.

pub mod image;
pub mod lab;
mod lab_servers;
pub mod lab_token;

mod host;
mod kernel_choice;
mod outdated;
mod progress;
mod target_disk;

use std::path::PathBuf;

use kodo_image::program::Programs;

pub use host::{Host, Requirement};
pub use progress::BuildProgress;

/// The cluster file that is used if the command line does not name a file.
pub const DEFAULT_FILE: &str = "cluster.toml";

/// The result of a command. Its error is a message for people.
pub type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// Settings from the program that offers the commands.
#[derive(Clone, Debug)]
pub struct HostSettings {
    /// This host.
    pub host: Host,
    /// The source of the product's programs.
    pub programs: Programs,
    /// The default home of a lab.
    pub lab: PathBuf,
}
