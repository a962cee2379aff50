//! The old and the new secrets of a rotation, and its progress. They are kept in the directory
//! `FILE.rotation` until it is finished.

use std::path::{Path, PathBuf};
use std::slice;

use kodo_config::secrets::key_file;
use kodo_config::{Cluster, FileKind};
use kodo_engine::Key;
use kodo_sys::machine::random;
use serde::{Deserialize, Serialize};

use super::Step;
use crate::error::Error;
use crate::local::api_certificates::{Certificates, PUBLIC_MODE};
use crate::local::file::{SECRET_MODE, read, replace};

const STATE: &str = "state.json";
const TLS: &str = "tls";

/// The key files that a cluster file names.
pub(super) struct KeyFilePaths {
    key: PathBuf,
    witness: Option<PathBuf>,
}

impl KeyFilePaths {
    /// Fails if the cluster key or the witness's key is written in the cluster file itself.
    pub(super) fn in_file(file: &Path, cluster: &Cluster) -> Result<KeyFilePaths, Error> {
        let path = |secret, table: &str| {
            let found = cluster.secret_files.iter().find(|named| named.kind == secret);
            found.map(|named| file.with_file_name(&named.path)).ok_or_else(|| {
                Error::refused(format!(
                    "[{table}] has its key in the cluster file, which this command does not edit"
                ))
                .hint(format!(
                    "move the 64 digits to a file {table}.key, and write key_file = \"{table}.key\""
                ))
            })
        };
        let witness = cluster.witness.as_ref().map(|_| path(FileKind::Witness, "witness"));
        Ok(KeyFilePaths { key: path(FileKind::Key, "cluster")?, witness: witness.transpose()? })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Secrets {
    #[serde(skip)]
    pub(super) directory: PathBuf,
    done: Option<Step>,
    /// The old key and the new one.
    cluster: [Key; 2],
    pub(super) witness: Option<[Key; 2]>,
    witness_id: Option<Key>,
    old_authority: Option<String>,
}

/// Reads a file that must exist.
fn read_required(path: &Path) -> Result<String, String> {
    read(path)?.ok_or_else(|| format!("{} is missing", path.display()))
}

/// The directory `FILE.rotation` for a cluster file.
fn directory(file: &Path) -> PathBuf {
    file.with_added_extension("rotation")
}

impl Secrets {
    /// Loads the secrets and the progress of an interrupted rotation. `None` if there is none.
    pub(super) fn resume(file: &Path) -> Result<Option<Secrets>, Error> {
        let path = directory(file).join(STATE);
        let Some(text) = read(&path)? else { return Ok(None) };
        let state = serde_json::from_str(&text).map_err(|_| {
            let remedy =
                "delete its directory, and follow \"By hand\" in docs/operate/key-rotation.md";
            Error::refused(format!("{} is damaged", path.display())).hint(remedy)
        })?;
        Ok(Some(Secrets { directory: directory(file), ..state }))
    }

    /// Generates the new secrets. Changes none of the operator's files.
    pub(super) fn create(
        file: &Path,
        cluster: &Cluster,
        certificates: Option<&Certificates<'_>>,
    ) -> Result<Secrets, Error> {
        let pair =
            |old: &Key| random().map(|new| [old.clone(), Key(new)]).map_err(|why| why.to_string());
        let witness = cluster.witness.as_ref();
        let secrets = Secrets {
            directory: directory(file),
            done: None,
            cluster: pair(&cluster.keys[0])?,
            witness: witness.map(|witness| pair(&witness.key)).transpose()?,
            witness_id: witness.map(|witness| witness.id.as_ref().unwrap_or(&witness.key).clone()),
            old_authority: certificates
                .map(|certificates| read_required(&certificates.authority()))
                .transpose()?,
        };
        // An interrupted removal may have left the authority that is now to be replaced.
        secrets.remove()?;
        if let Some(certificates) = certificates {
            certificates.in_directory(secrets.directory.join(TLS)).create()?;
        }
        secrets.save()?;
        Ok(secrets)
    }

    fn save(&self) -> Result<(), String> {
        let text = serde_json::to_string(self).map_err(|why| why.to_string())?;
        replace(&self.directory.join(STATE), &text, SECRET_MODE)
    }

    /// The new cluster key.
    pub(super) fn new_key(&self) -> &Key {
        &self.cluster[1]
    }

    pub(super) fn is_done(&self, step: Step) -> bool {
        Some(step) <= self.done
    }

    /// Marks `step` as done, and saves the progress.
    pub(super) fn record(&mut self, step: Step) -> Result<(), String> {
        self.done = Some(step);
        self.save()
    }

    /// Deletes the rotation's directory, if it exists.
    pub(super) fn remove(&self) -> Result<(), String> {
        match std::fs::remove_dir_all(&self.directory) {
            Err(why) if why.kind() != std::io::ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {why}", self.directory.display()))
            }
            _ => Ok(()),
        }
    }

    /// Gives the operator's files the content that they have during a step.
    pub(super) fn write(
        &self,
        step: Step,
        named: &KeyFilePaths,
        certificates: Option<&Certificates<'_>>,
    ) -> Result<(), String> {
        let [old, new] = self.cluster.clone();
        let keys = match step {
            Step::AddKey => vec![old, new],
            Step::SwapKeys => vec![new, old],
            _ => vec![new],
        };
        replace(&named.key, &key_file(&keys, None), SECRET_MODE)?;
        if let (Some(path), Some([_, new]), Step::Install) = (&named.witness, &self.witness, step) {
            replace(path, &key_file(slice::from_ref(new), self.witness_id.as_ref()), SECRET_MODE)?;
        }
        let Some((own, old)) = certificates.zip(self.old_authority.as_deref()) else {
            return Ok(());
        };
        let new = own.in_directory(self.directory.join(TLS));
        let trusted =
            read_required(&new.authority())? + if step == Step::AddKey { old } else { "" };
        replace(&own.authority(), &trusted, PUBLIC_MODE)?;
        let mut files = new.private_files().zip(own.private_files());
        files.try_for_each(|(from, to)| replace(&to, &read_required(&from)?, SECRET_MODE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_key_and_old_authority_are_trusted_only_at_first() {
        let home = tempfile::tempdir().unwrap();
        let file = home.path().join("cluster.toml");
        let text = include_str!("../../../../image/examples/web.toml");
        let cluster = Cluster::parse("", text, &kodo_config::no_files).unwrap();
        let certificates = Certificates::of(&cluster, &file).unwrap();
        certificates.create().unwrap();
        let named = KeyFilePaths { key: file.with_file_name("cluster.key"), witness: None };
        let old = [
            (certificates.authority(), read_required(&certificates.authority()).unwrap()),
            (named.key.clone(), kodo_config::secrets::hex(&cluster.keys[0].0)),
        ];
        let secrets = Secrets::create(&file, &cluster, Some(&certificates)).unwrap();
        for (step, is_trusted) in [(Step::AddKey, true), (Step::Install, false)] {
            secrets.write(step, &named, Some(&certificates)).unwrap();
            for (path, secret) in &old {
                assert_eq!(read_required(path).unwrap().contains(secret), is_trusted, "{path:?}");
            }
        }
    }
}
