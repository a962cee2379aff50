//! Decides between HTTP and HTTPS, by the operator's own files alone.
//!
//! Neither the way in which the nodes are named nor an answer from the network takes part. A
//! cluster file that cannot be read allows no HTTP.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use kodo_config::cluster::{Tls, TlsMode};
use kodo_config::secrets::OPERATOR_TOKEN;

use super::{NodeAccess, WITHOUT_THE_FILE};
use crate::error::Error;
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::DEFAULT_FILE;

impl NodeAccess {
    /// The authority that the operator has named.
    pub(super) fn named_authority(&self) -> Option<&Path> {
        self.ca.as_deref().filter(|path| !path.is_empty()).map(Path::new)
    }

    /// The authority that the nodes' certificates must have. `None` allows HTTP.
    pub(crate) fn authority(&self) -> Result<Option<PathBuf>, Error> {
        if let Some(named) = self.named_authority() {
            return Ok(Some(named.to_owned()));
        }
        let token_file = self.token_file.as_deref();
        let token_directory = token_file.and_then(|file| directory_of(file).canonicalize().ok());
        if self.cluster.is_none() && is_absent(self.file()) {
            // The operator may be in a directory of the application, or have named the file
            // otherwise.
            let here = Path::new(".").canonicalize().unwrap_or_default();
            let mut directories = token_directory.as_deref().into_iter().chain(here.ancestors());
            return directories
                .find_map(|directory| self.required_in(directory).transpose())
                .transpose();
        }
        let required = self.required_by_file()?;
        // This is the token of the cluster in whose directory it lies.
        let is_foreign = token_file.is_some_and(|file| file.ends_with(OPERATOR_TOKEN))
            && token_directory != directory_of(self.file()).canonicalize().ok();
        match token_directory {
            Some(directory) if required.is_none() && is_foreign => self.required_in(&directory),
            _ => Ok(required),
        }
    }

    /// The authority of the cluster file, if it requires TLS.
    fn required_by_file(&self) -> Result<Option<PathBuf>, Error> {
        let cluster = self.loaded().map_err(|report| {
            let file = self.file().display();
            Error::usage(format!("no token was sent, because {file} may require TLS:\n{report}"))
                .hint(WITHOUT_THE_FILE)
        })?;
        let certificates = Certificates::of(cluster, self.file());
        Ok(certificates.filter(|own| own.mode() == TlsMode::Required).map(|own| own.authority()))
    }

    /// The certificate authority that the cluster file in `directory` requires. Without a cluster
    /// file, an authority's certificate in that directory counts.
    fn required_in(&self, directory: &Path) -> Result<Option<PathBuf>, Error> {
        let file = directory.join(DEFAULT_FILE);
        if file.symlink_metadata().is_ok() {
            return self.with_file(&file).required_by_file();
        }
        Ok(Some(directory.join(Tls::DIRECTORY).join(Tls::AUTHORITY)).filter(|path| path.exists()))
    }
}

fn directory_of(file: &Path) -> PathBuf {
    Path::new(".").join(file).with_file_name(".")
}

fn is_absent(file: &Path) -> bool {
    file.symlink_metadata().is_err_and(|why| why.kind() == ErrorKind::NotFound)
}
