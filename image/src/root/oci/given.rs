//! Adds what container engines provide besides the image: a working directory and `HOME`.

use super::super::identity;
use super::super::unpack::normalize_path;
use super::RunConfig;
use crate::archive::Tree;

/// Adds the parts that the image lacks.
pub(super) fn complete(tree: &mut Tree, run: &mut RunConfig) {
    if let Some(directory) = &run.working_dir {
        create_working_directory(tree, directory);
    }
    let user = run.user.as_deref().unwrap_or_default();
    let environment = run.env.get_or_insert_default();
    if !environment.iter().any(|one| one.starts_with("HOME=")) {
        environment.push(format!("HOME={}", identity::home(tree, user)));
    }
}

/// Creates the working directory if no layer has it. If that fails, the check of the command
/// reports it.
fn create_working_directory(tree: &mut Tree, directory: &str) {
    let Ok(path) = normalize_path(directory.as_bytes()) else {
        return;
    };
    if let Some(at) = tree.insertion_path(&path).filter(|at| tree.get(at).is_none()) {
        tree.directory(&at, 0o755);
    }
}
