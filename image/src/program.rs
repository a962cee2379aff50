//! The product's programs for an image or a lab: compiled from a checkout, or embedded in a
//! released `kodo`.

use crate::cache::read;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::watched::watched;
use kodo_program::{COMMAND, Effort, NODE, NODE_PROGRAM, NOTIFY, Program, compile, compiled};
use serde::Deserialize;
use std::borrow::Cow;
use std::path::{Path, PathBuf};

/// The source of the programs.
#[derive(Clone, Debug)]
pub enum Programs {
    /// Compile them from the checkout at this path; the node's program with this effort.
    Checkout(PathBuf, Effort),
    /// The node's program and that for SNMP and alerts are embedded, and this process is the command.
    Carried(Cow<'static, [u8]>, Cow<'static, [u8]>),
}

impl Programs {
    /// The programs of the checkout at `workspace`, as [`Effort::from_environment`] says.
    #[must_use]
    pub fn checkout(workspace: PathBuf) -> Programs {
        Programs::Checkout(workspace, Effort::from_environment())
    }

    /// The program that runs on a node.
    pub fn node(&self, progress: &mut dyn Progress) -> Result<Cow<'static, [u8]>> {
        Ok(match self {
            Self::Checkout(workspace, effort) => read(&node(workspace, *effort, progress)?)?.into(),
            Self::Carried(program, _) => program.clone(),
        })
    }

    /// The program for SNMP, syslog and alerts.
    pub fn notify(&self, progress: &mut dyn Progress) -> Result<Cow<'static, [u8]>> {
        match self {
            Self::Checkout(workspace, effort) => {
                Ok(read(&build(workspace, &NOTIFY, *effort, Path::new(""), progress)?)?.into())
            }
            Self::Carried(_, program) if program.is_empty() => {
                Err(Error::new(format!("this kodo was built without {}", NOTIFY.what))
                    .next("use a released kodo, or remove SNMP, syslog and alerts from the file"))
            }
            Self::Carried(_, program) => Ok(program.clone()),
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
    let node = node(workspace, Effort::Release, progress)?;
    build(workspace, &NOTIFY, Effort::Release, Path::new(""), progress)?;
    build(workspace, &COMMAND, Effort::Release, &node, progress)
}

fn node(workspace: &Path, effort: Effort, progress: &mut dyn Progress) -> Result<PathBuf> {
    build(workspace, &NODE, effort, Path::new(""), progress)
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
