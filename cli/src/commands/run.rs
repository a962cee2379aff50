//! `kodo run`: runs a program once in a service's root, on the node that has the service.

use std::io;
use std::path::Path;

use itertools::Itertools as _;
use kodo_config::Cluster;
use kodo_sealed::run::COMMAND_BYTES;

use crate::cluster::access::NodeAccess;
use crate::cluster::runs::ReservedNode;
use crate::error::Error;
use crate::local::cluster_file::load_cluster;

/// The exit status after a failure of kodo itself, as with `timeout` and `docker run`.
const FAILED: u8 = 125;

/// Arguments of `kodo run`.
#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The service's name in the cluster file.
    service: String,
    /// The program, which is looked up in the service's PATH, and its arguments. The node logs
    /// them.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<String>,
}

/// Runs the program on a node. Returns the program's exit status, or `FAILED` if kodo itself fails.
pub(crate) fn run(args: &Arguments, access: &NodeAccess) -> u8 {
    let attempt = || {
        let cluster = load_cluster(access.file()).map_err(Error::invalid_file)?;
        check(args, access.file(), &cluster)?;
        let reservation = ReservedNode::new(&args.service, &cluster, access)?;
        reservation.run(args.command.clone(), Some(io::stdin()), &mut io::stdout())
    };
    attempt().unwrap_or_else(|error| {
        error.report();
        FAILED
    })
}

/// Checks that the service exists and has a root file system, and that the command is not too long.
fn check(
    Arguments { service, command }: &Arguments,
    file: &Path,
    cluster: &Cluster,
) -> Result<(), Error> {
    let mut names = cluster
        .services
        .iter()
        .filter(|known| known.kind.root().is_some())
        .map(|known| &known.name);
    if !names.clone().contains(service) {
        return Err(Error::usage(format!(
            "{} has no service {service} with programs to run; it has [{}]",
            file.display(),
            names.join(", ")
        )));
    }
    if command.join(" ").len() > COMMAND_BYTES {
        return Err(Error::usage(format!(
            "the command has more than {COMMAND_BYTES} bytes; pass long texts as input"
        )));
    }
    Ok(())
}
