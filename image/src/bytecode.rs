//! Compiles a root's Python sources with its own interpreter. A read-only root cannot cache
//! bytecode, so each failover would compile the application again.

use std::collections::BTreeSet;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use kodo_config::cluster::RootOrigin;
use kodo_config::start::ResolvedStart;
use kodo_sys::process::ProcessExit;

use crate::archive::EntryContent;
use crate::check::sandbox::Command;
use crate::error::Result;
use crate::progress::Progress;
use crate::root::{self, BuiltRoot, RootRequest};

const SOURCE_LIST: &str = "/.sources";
const TIME_LIMIT: Duration = Duration::from_secs(600);
const OUTPUT_LIMIT: usize = 1 << 30;

/// Compiles the sources of Debian's packages and of `files`. A container image stays as it was
/// built.
pub(crate) fn compile(
    built: &mut BuiltRoot,
    wanted: &RootRequest,
    progress: &mut dyn Progress,
) -> Result<()> {
    let Some(python) = root::find_program(&built.tree, &built.launch, "python3") else {
        return Ok(());
    };
    let is_container = matches!(wanted.root.origin.get_ref(), RootOrigin::Oci(_));
    let own: BTreeSet<_> = wanted.files.iter().map(|file| &file.origin).collect();
    let targets =
        built.tree.entries().filter_map(|(path, _)| Some((path, built.tree.find(path)?.1)));
    let sources = targets.filter(|(path, entry)| {
        let is_source = path
            .rsplit_once('.')
            .is_some_and(|(name, ending)| ending == "py" && !name.contains(char::is_control));
        is_source
            && matches!(entry.node, EntryContent::File(_))
            && (!is_container || own.contains(&entry.origin))
    });
    let list: String =
        sources.map(|(path, entry)| format!("{} /{path}\n", entry.modified)).collect();
    if list.is_empty() {
        return Ok(());
    }
    progress
        .begin(&format!("compile {} Python files of {}", list.lines().count(), built.name), None);
    let mut tree = built.tree.clone();
    root::put(&mut tree, SOURCE_LIST, 0o644, list.into_bytes(), "the build")?;
    let launch = &ResolvedStart {
        arguments: [
            &python,
            "-S",
            "-Wignore",
            "-Xutf8",
            "-c",
            include_str!("bytecode.py"),
            SOURCE_LIST,
        ]
        .map(str::to_owned)
        .into(),
        command: python,
        environment: vec!["PYTHONHASHSEED=0".into()],
        directory: "/".into(),
        identity: built.launch.identity.clone(),
    };
    let command =
        Command { launch, node: "build", writable: &[], low_ports: false, network_admin: false };
    let output =
        command.capture(&tree, TIME_LIMIT, OUTPUT_LIMIT).and_then(|outcome| match outcome.ended {
            Some(ProcessExit::Code(0)) => Ok(outcome.output),
            _ => Err(format!(
                "Python has failed: {:.200}",
                outcome.output.lines().last().unwrap_or_default()
            )),
        });
    progress.end(if output.is_ok() { "done" } else { "skipped" });
    let output = output.unwrap_or_else(|why| {
        progress.note(&format!("{} has no bytecode, and will start slowly: {why}", built.name));
        String::new()
    });
    for (path, encoded) in output.lines().filter_map(|line| line.rsplit_once(' ')) {
        // The interpreter is as untrusted as the rest of the root.
        if let (Ok(path), Ok(content)) =
            (root::unpack::normalize_path(path.as_bytes()), BASE64_STANDARD.decode(encoded))
            && path.contains("__pycache__/")
        {
            root::put(&mut built.tree, &path, 0o644, content, "Python bytecode")?;
        }
    }
    Ok(())
}
