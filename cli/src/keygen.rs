//! `kodo keygen`: cluster keys, tokens and certificates.

use std::path::{Path, PathBuf};

use clap::Args;
use kodo_config::cluster::TlsMode;

use crate::certificates::Certificates;
use crate::exit::Error;
use crate::offline;
use crate::secret_files;
use crate::terminal::say;

/// Arguments of `kodo keygen`.
#[derive(Debug, Args)]
pub(crate) struct Keygen {
    /// Create a token for this person or program instead of a key.
    #[arg(long, value_name = "NAME")]
    token: Option<String>,
    /// The token can read everything, and change nothing: for monitoring.
    #[arg(long, requires = "token")]
    viewer: bool,
    /// Create or renew the API's certificates for the cluster file FILE.
    #[arg(long, conflicts_with = "token")]
    tls: bool,
    /// A new file for a key, a tokens file for a token, the cluster file for certificates.
    #[arg(required_unless_present = "token")]
    file: Option<PathBuf>,
}

pub(crate) fn run(asked: &Keygen) -> Result<(), Error> {
    match (&asked.token, asked.file.as_deref()) {
        (Some(name), file) => offline::keygen_token(name, asked.viewer, file),
        (None, Some(file)) if asked.tls => certificates(file).map_err(Error::Refused),
        (None, Some(file)) => offline::keygen(file)
            .map(|()| say(&secret_files::ignore(file, &[secret_files::name(file)]))),
        (None, None) => Err(Error::Usage("keygen needs a file, or --token NAME".to_owned())),
    }
}

fn certificates(file: &Path) -> Result<(), String> {
    let (cluster, _) = kodo_config::report::load(file, kodo_config::report::Style::Plain)?;
    let no_api = || format!("{} has no [admin], so the nodes have no API", file.display());
    let certificates = Certificates::of(&cluster, file).ok_or_else(no_api)?;
    let written = certificates.create()?;
    if written.is_empty() {
        say("Every node has a valid certificate: nothing was written.\n");
    }
    say(&written);
    let directory = cluster.admin.iter().map(|admin| &admin.tls.directory);
    say(&secret_files::ignore(
        file,
        &Vec::from_iter(directory.chain(cluster.secret_paths()).cloned()),
    ));
    say(&match certificates.mode() {
        TlsMode::Off => "Set in `[admin]`: tls = \"required\". For a running cluster, apply \
                         tls = \"both\" first.\n"
            .to_owned(),
        _ => "Nodes get new certificates with `kodo apply`, or in a new image.\n".to_owned(),
    });
    say(&format!("Once they have them: export KODO_CA={}\n", certificates.authority().display()));
    Ok(())
}
