//! `kodo recover`: writes an image's cluster file, and the secrets that it names, to a new
//! directory.

use std::cell::RefCell;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Component, Path, PathBuf};

use kodo_config::Cluster;

use crate::commands::update::image::{CLUSTER_FILE, read_files, read_named_file};
use crate::error::Error;
use crate::local::file::create;
use crate::output::terminal::say;

pub(crate) fn run(image: &Path, directory: &Path) -> Result<(), Error> {
    let (files, keys) =
        read_files(image).map_err(|why| Error::refused(format!("{}: {why}", image.display())))?;
    let text = String::from_utf8_lossy(&files[CLUSTER_FILE]).into_owned();
    let found =
        RefCell::new(std::collections::BTreeMap::from([("cluster.toml".to_owned(), text.clone())]));
    let load = |secret, path: &str| {
        read_named_file(&files, &keys, secret, path)
            .inspect(|text| _ = found.borrow_mut().insert(path.to_owned(), text.clone()))
            .map_err(Into::into)
    };
    let is_complete = Cluster::parse(CLUSTER_FILE, &text, &load).is_ok();
    let write_error =
        |path: &Path, why| Error::refused(format!("cannot create {}: {why}", path.display()));
    DirBuilder::new().mode(0o700).create(directory).map_err(|why| write_error(directory, why))?;
    for (named, text) in found.into_inner() {
        // A path that leads out of the cluster file's directory stays inside this one.
        let inside: PathBuf = Path::new(&named)
            .components()
            .filter(|part| matches!(part, Component::Normal(_)))
            .collect();
        let path = directory.join(&inside);
        fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| create(&path, &text))
            .map_err(|why| write_error(&path, why))?;
        let is_moved = Path::new(named.trim_start_matches("./")) != inside;
        say(&format!(
            "wrote {}{}\n",
            path.display(),
            if is_moved {
                format!(", which the cluster file names as {named}")
            } else {
                String::new()
            }
        ));
    }
    say(
        "Add the services' own files and tls/authority.crt. Then `kodo diff` shows what was applied since the image was built.\n",
    );
    let incomplete =
        "this release refuses that cluster file, so some of its secrets may be missing";
    is_complete
        .then_some(())
        .ok_or_else(|| Error::refused(incomplete).hint("use the `kodo` that built the image"))
}
