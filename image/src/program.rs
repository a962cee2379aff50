//! The product's programs for an image or a lab: compiled from a checkout, or embedded in a
//! released `kodo`.

use std::path::{Path, PathBuf};

use kodo_program::{COMMAND, Effort, NODE, NODE_PROGRAM, Program, compile, compiled};
use serde::Deserialize;

use crate::cache::read;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::watched::watched;

/// The source of the programs.
#[derive(Clone, Debug)]
pub enum Programs {
    /// Compile them from the checkout at this path; the node's program with this effort.
    Checkout(PathBuf, Effort),
    /// The programs of [`NODE`] are embedded, and this process is the command. A missing one is empty.
    Carried([&'static [u8]; NODE.len()]),
}

impl Programs {
    /// The programs of the checkout at `workspace`, as [`Effort::from_environment`] says.
    #[must_use]
    pub fn checkout(workspace: PathBuf) -> Programs {
        Programs::Checkout(workspace, Effort::from_environment())
    }

    /// One of the programs that run on a node.
    pub fn node(&self, program: &Program, progress: &mut dyn Progress) -> Result<Vec<u8>> {
        match self {
            Self::Checkout(workspace, effort) => {
                read(&build(workspace, program, *effort, Path::new(""), progress)?)
            }
            Self::Carried(all) => match NODE.iter().zip(all).find(|(it, _)| *it == program) {
                Some((_, bytes)) if !bytes.is_empty() => Ok(bytes.to_vec()),
                _ => Err(Error::new(format!("this kodo was built without {}", program.what))
                    .next("use a released kodo")),
            },
        }
    }

    /// The command for operators and witnesses.
    pub fn command(&self, progress: &mut dyn Progress) -> Result<PathBuf> {
        match self {
            Self::Checkout(workspace, _) => {
                build(workspace, &COMMAND, Effort::Quick, Path::new(""), progress)
            }
            Self::Carried(..) => std::env::current_exe()
                .map_err(|error| Error::new("cannot find this program's file").because(error)),
        }
    }
}

/// Compiles the command with the node's programs embedded, for hosts without a checkout.
pub fn release(workspace: &Path, progress: &mut dyn Progress) -> Result<PathBuf> {
    let node = NODE.iter().map(|it| build(workspace, it, Effort::Release, Path::new(""), progress));
    let node = node.collect::<Result<Vec<_>>>()?;
    build(workspace, &COMMAND, Effort::Release, &node[0], progress)
}

/// The fields of cargo's message about a finished crate that the progress display needs.
#[derive(Deserialize)]
struct Message {
    reason: String,
    #[serde(default)]
    target: Option<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
}

fn build(
    workspace: &Path,
    program: &Program,
    effort: Effort,
    carried: &Path,
    progress: &mut dyn Progress,
) -> Result<PathBuf> {
    let target = target_directory(workspace)?.join("node");
    progress.begin(&format!("compile {}", program.what), None);
    let mut cargo = compile(workspace, program, effort, &target);
    cargo.args(["--message-format", "json-render-diagnostics"]).env(NODE_PROGRAM, carried);
    let (status, words) = watched(&mut cargo, |line| {
        // Ignore other kinds of messages.
        if let Ok(Message { reason, target: Some(target) }) = serde_json::from_str(line)
            && reason == "compiler-artifact"
        {
            progress.item(&target.name);
        }
    })
    .map_err(|error| Error::new("cannot run cargo").because(error))?;
    if !status.success() {
        return Err(Error::new(format!("{} does not compile", program.what)).because(words).next(
            "correct what the compiler names; a missing linker or libc is `apt-get install gcc libc6-dev`",
        ));
    }
    let program = compiled(program, effort, &target);
    let size = std::fs::metadata(&program).map_or(0, |meta| meta.len());
    progress.end(&crate::report::size(size));
    Ok(program)
}

fn target_directory(workspace: &Path) -> Result<PathBuf> {
    let Some(chosen) = std::env::var_os("CARGO_TARGET_DIR") else {
        return Ok(workspace.join("target"));
    };
    // Relative to the current directory, as cargo reads the variable.
    std::path::absolute(chosen)
        .map_err(|error| Error::new("cannot use CARGO_TARGET_DIR").because(error))
}
