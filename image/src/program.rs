//! The product's programs for an image or a lab: compiled from a checkout, or embedded in a
//! released `kodo`.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::mpsc::{self, Receiver};
use std::thread::JoinHandle;

use kodo_program::{COMMAND, NODE, OptimisationLevel, Program, compile, compiled};
use serde::Deserialize;

use crate::cache::read;
use crate::error::{Error, Result};
use crate::progress::Progress;
use crate::watched::run_watched;

/// The source of the programs.
#[derive(Clone, Debug)]
pub enum Programs {
    /// Compile them from the checkout at this path; the node's program with this effort.
    Checkout(PathBuf, OptimisationLevel),
    /// The programs of [`NODE`] are embedded, and this process is the command. A missing one is
    /// empty.
    Carried([&'static [u8]; NODE.len()]),
}

impl Programs {
    /// The programs of the checkout at `workspace`, as [`OptimisationLevel::from_environment`]
    /// says.
    #[must_use]
    pub fn checkout(workspace: PathBuf) -> Programs {
        Programs::Checkout(workspace, OptimisationLevel::from_environment())
    }

    /// Starts to compile programs for a node in the background, unless they are embedded. The
    /// returned closure waits for the build, and returns the bytes of each program.
    pub fn node(
        &self,
        programs: &[Program],
    ) -> impl FnOnce(&mut dyn Progress) -> Result<Vec<Vec<u8>>> {
        let (build, embedded) = match self {
            Self::Checkout(workspace, effort) => {
                (Some(CargoBuild::start(workspace, programs, *effort)), &[][..])
            }
            Self::Carried(all) => (None, &all[..]),
        };
        move |progress| match build {
            Some(build) => build?.finish(progress)?.iter().map(|path| read(path)).collect(),
            None => programs.iter().map(|program| embedded_program(embedded, program)).collect(),
        }
    }

    /// The command for operators and witnesses.
    pub fn command(&self, progress: &mut dyn Progress) -> Result<PathBuf> {
        match self {
            Self::Checkout(workspace, _) => {
                Ok(CargoBuild::start(workspace, &[COMMAND], OptimisationLevel::Quick)?
                    .finish(progress)?
                    .remove(0))
            }
            Self::Carried(..) => std::env::current_exe()
                .map_err(|error| Error::new("cannot find this program's file").because(error)),
        }
    }
}

/// Picks a program from the embedded ones. `all` is in the order of `NODE`.
fn embedded_program(all: &[&[u8]], program: &Program) -> Result<Vec<u8>> {
    match NODE.iter().zip(all).find(|(known, _)| *known == program) {
        Some((_, bytes)) if !bytes.is_empty() => Ok(bytes.to_vec()),
        _ => Err(Error::new(format!("this kodo was built without {}", program.what))
            .next("use a released kodo")),
    }
}

/// The fields of cargo's message about a finished crate that the progress display needs.
#[derive(Deserialize)]
struct CargoMessage {
    reason: String,
    #[serde(default)]
    target: Option<CargoTarget>,
}

#[derive(Deserialize)]
struct CargoTarget {
    name: String,
}

/// A running cargo. If this process exits first, cargo ends at its next message.
struct CargoBuild {
    what: String,
    results: Vec<PathBuf>,
    crates: Receiver<String>,
    cargo: JoinHandle<std::io::Result<(ExitStatus, String)>>,
}

impl CargoBuild {
    fn start(
        workspace: &Path,
        programs: &[Program],
        effort: OptimisationLevel,
    ) -> Result<CargoBuild> {
        let target = target_directory(workspace)?;
        let mut cargo = compile(workspace, programs, effort, &target);
        cargo.args(["--quiet", "--message-format", "json-render-diagnostics"]);
        let (finished, crates) = mpsc::channel();
        let cargo = std::thread::spawn(move || {
            run_watched(&mut cargo, |line| {
                if let Ok(CargoMessage { reason, target: Some(target) }) =
                    serde_json::from_str(line)
                    && reason == "compiler-artifact"
                {
                    // Nobody listens after another step has failed.
                    let _ = finished.send(target.name);
                }
            })
        });
        let what = programs.iter().map(|program| program.what).collect::<Vec<_>>().join(" and ");
        Ok(CargoBuild {
            what,
            results: programs.iter().map(|program| compiled(program, effort, &target)).collect(),
            crates,
            cargo,
        })
    }

    /// Waits for cargo and reports its progress. Returns the paths of the compiled programs.
    fn finish(self, progress: &mut dyn Progress) -> Result<Vec<PathBuf>> {
        progress.begin(&format!("compile {}", self.what), None);
        self.crates.iter().for_each(|name| progress.item(&name));
        let ended = self.cargo.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let (status, stderr) =
            ended.map_err(|error| Error::new("cannot run cargo").because(error))?;
        if !status.success() {
            return Err(Error::new(format!("cannot compile {}", self.what)).because(stderr).next(
                "correct what the compiler names; a missing linker or libc is `apt-get install gcc libc6-dev`",
            ));
        }
        let size =
            self.results.iter().flat_map(std::fs::metadata).map(|metadata| metadata.len()).sum();
        progress.end(&crate::report::size(size));
        Ok(self.results)
    }
}

fn target_directory(workspace: &Path) -> Result<PathBuf> {
    let Some(chosen) = std::env::var_os("CARGO_TARGET_DIR") else {
        return Ok(workspace.join("target"));
    };
    // Relative to the current directory, as cargo reads the variable.
    std::path::absolute(chosen)
        .map_err(|error| Error::new("cannot use CARGO_TARGET_DIR").because(error))
}
