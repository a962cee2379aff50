//! The choice of the nodes' kernel, which `image` and `lab` share.

use crate::{Host, Requirement, Result};
use kodo_image::kernel::Source;
use std::path::PathBuf;

/// The options for the kernel.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct KernelChoice {
    /// Debian's kernel, or a smaller one that boots faster. That one is compiled on this host from
    /// Debian's source, and has no modules and no signature
    #[arg(long, value_enum, default_value_t)]
    kernel: KernelFlavour,
    /// Debian kernel package to use instead of the one from apt
    #[arg(long, value_name = "FILE", conflicts_with = "kernel")]
    kernel_deb: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum KernelFlavour {
    #[default]
    Debian,
    Tuned,
}

impl KernelChoice {
    /// Whether a kernel package is given, so that apt need not provide one.
    pub(crate) fn is_given(&self) -> bool {
        self.kernel_deb.is_some()
    }

    /// The source of the kernel. Ensures that this host can compile one if necessary.
    pub(crate) fn source(&self, host: &Host) -> Result<Source> {
        Ok(match (&self.kernel_deb, self.kernel) {
            (Some(deb), _) => Source::Deb(deb.clone()),
            (None, KernelFlavour::Debian) => Source::Apt,
            (None, KernelFlavour::Tuned) => {
                host.require(&[Requirement::KernelTools])?;
                Source::Tuned
            }
        })
    }
}
