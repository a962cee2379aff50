//! Gathers a cluster file and its secrets into a [`Bundle`], and reads them from one.

use std::collections::BTreeMap;

use kodo_sealed::bundle::Bundle;

use crate::cluster::Cluster;
use crate::diagnostic::Diagnostic;
use crate::shared::secrets::{FileKind, LoadError, Loader};

impl Cluster {
    /// Reads a cluster file and the files that it names.
    ///
    /// # Errors
    /// As [`Cluster::parse`].
    pub fn gather(
        file: &str,
        text: &str,
        load: Loader<'_>,
    ) -> Result<(Bundle, Cluster), Vec<Diagnostic>> {
        let [key, witness, tokens] = [const { core::cell::RefCell::new(None) }; 3];
        let others = core::cell::RefCell::new(BTreeMap::new());
        let gathering = |secret: FileKind, path: &str| {
            let content = load(secret, path)?;
            let place = match secret {
                FileKind::Key => &key,
                FileKind::Witness => &witness,
                FileKind::Tokens => &tokens,
                FileKind::Recipe | FileKind::Password | FileKind::Sealed => {
                    let text = content.clone();
                    others.borrow_mut().insert(path.to_owned(), text);
                    return Ok(content);
                }
            };
            *place.borrow_mut() = Some(content.clone());
            Ok(content)
        };
        let cluster = Cluster::parse(file, text, &gathering)?;
        let bundle = Bundle {
            text: text.to_owned(),
            key: key.into_inner(),
            witness: witness.into_inner(),
            tokens: tokens.into_inner(),
            others: others.into_inner(),
        };
        Ok((bundle, cluster))
    }

    /// Parses the bundle's cluster file, with the secrets from the bundle. `file` is the file's
    /// name in messages.
    ///
    /// # Errors
    /// As [`Cluster::parse`].
    pub fn of_bundle(bundle: &Bundle, file: &str) -> Result<Cluster, Vec<Diagnostic>> {
        let load = |secret: FileKind, path: &str| {
            let content = match secret {
                FileKind::Key => &bundle.key,
                FileKind::Witness => &bundle.witness,
                FileKind::Tokens => &bundle.tokens,
                FileKind::Recipe | FileKind::Password | FileKind::Sealed => {
                    &bundle.others.get(path).cloned()
                }
            };
            content
                .clone()
                .ok_or_else(|| LoadError::Unreadable("it is not in the bundle".to_owned()))
        };
        Cluster::parse(file, &bundle.text, &load)
    }
}
