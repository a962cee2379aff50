//! Scripts: files with one command a line, which start with all machines off.
//!
//! Owns the execution of a script and its report. A script ends at the first command that fails.

use std::fmt::Write as _;
use std::path::Path;

use super::{Command, Outcome, Session};
use crate::error::{Context, Error, Result};
use crate::time::seconds;

/// A script without syntax errors.
#[derive(Clone, Debug)]
pub struct Script {
    lines: Vec<(usize, String, Command)>,
    name: String,
}

impl Script {
    /// Reads a script without running it. The error lists all mistakes, each with its line.
    pub fn read(path: &Path) -> Result<Self> {
        let what = format!("cannot read the script {}", path.display());
        let text = std::fs::read_to_string(path).context(what)?;
        Self::parse(&path.display().to_string(), &text)
    }

    /// Parses the text of a script.
    pub fn parse(name: &str, text: &str) -> Result<Self> {
        let mut lines = Vec::new();
        let mut mistakes = String::new();
        for (number, line) in (1..).zip(text.lines()) {
            match Command::parse(line) {
                Ok(Some(command)) => lines.push((number, line.trim().to_owned(), command)),
                Ok(None) => {}
                Err(error) => {
                    let _ = write!(
                        mistakes,
                        "\n  {name}:{number}: {}",
                        error.to_string().replace('\n', "\n    ")
                    );
                }
            }
        }
        if !mistakes.is_empty() {
            let why = format!("the script cannot be read:{mistakes}");
            return Err(Error::Command(why));
        }
        let name = name.to_owned();
        Ok(Self { lines, name })
    }

    /// Runs the script until it or the session ends. `report` gets each line before it runs, and
    /// then its output. The error names the first command that failed, and its line.
    pub(crate) fn run(&self, session: &Session, report: &mut dyn FnMut(&str)) -> Result<()> {
        for (number, line, command) in &self.lines {
            let fail = |why: String| Error::Command(format!("{}:{number}: {why}", self.name));
            if session.is_over() {
                return Err(fail("ended from outside".to_owned()));
            }
            report(&format!("{:>10}  > {line}\n", seconds(session.lab().now())));
            match session.execute(command) {
                Ok(Outcome::Output(output)) => report(&output),
                Ok(Outcome::Watch(_)) => {}
                Ok(Outcome::Quit) => return Ok(()),
                Err(error) => return Err(fail(format!("`{line}`: {error}"))),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_script_parses() {
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/cables.lab");
        Script::read(&example).unwrap();
    }

    #[test]
    fn all_syntax_errors_are_reported_at_once() {
        let message =
            Script::parse("s.lab", "power on all\ncut\n# fine\nfrob\n").unwrap_err().to_string();
        assert!(message.contains("s.lab:2: the following required"), "{message}");
        assert!(message.contains("s.lab:4: "), "{message}");
    }
}
