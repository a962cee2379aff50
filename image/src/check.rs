//! Tests each configuration with the image's own program, before the image is written.
//!
//! A program that refuses its files ends the build. What this host cannot decide is reported as
//! untested, and the build goes on.

mod helpers;
mod places;
mod proxy;
pub(crate) mod sandbox;
mod service;

use crate::archive::Tree;
use crate::error::{Error, Result};
use crate::plan::Plan;
use crate::progress::Progress;
use crate::root;

/// The flag with which users build without these tests.
const SKIP_HINT: &str = "--no-check builds the image without this test";

/// Why a configuration has not passed.
#[derive(Debug)]
enum Failure {
    /// A node would not start with it.
    Refused(Error),
    /// This host cannot decide that, for this reason.
    Untested(String),
}

/// `Ok` with a remark: the configuration has passed, but that part of it is untested.
type Verdict = Result<Option<String>, Failure>;

/// Tests the services' files in their `roots`, and the generated files of the programs in `tools`.
/// Returns a sentence for each thing that is untested.
pub(crate) fn run(
    plan: &Plan,
    roots: &[root::BuiltRoot],
    tools: Option<&Tree>,
    progress: &mut dyn Progress,
) -> Result<Vec<String>> {
    let mut untested = Vec::new();
    let mut test = |subject: &str, check: &dyn Fn() -> Verdict| {
        progress.begin(&format!("test the configuration of {subject}"), None);
        let (outcome, remark) = match check() {
            Ok(None) => ("passed", None),
            Ok(Some(rest)) => ("passed", Some(format!("{subject} is tested except for {rest}"))),
            Err(Failure::Untested(why)) => {
                ("untested", Some(format!("{subject} is untested: {why}")))
            }
            Err(Failure::Refused(error)) => {
                progress.end("refused");
                return Err(error.within(subject));
            }
        };
        progress.end(outcome);
        remark.iter().for_each(|remark| progress.note(remark));
        untested.extend(remark);
        Ok(())
    };
    for service in &plan.source.services {
        let root = roots.iter().find(|root| root.name == service.name);
        if let Some(root) = root.filter(|root| service::has_configuration(service, root)) {
            test(&format!("service {}", service.name), &|| service::check(plan, service, root))?;
        }
    }
    if let Some(tools) = tools.map(helpers::root) {
        if plan.filters {
            test("the packet filter", &|| helpers::check_filter(plan, &tools))?;
        }
        if plan.announces {
            test("BGP", &|| helpers::check_bgp(plan, &tools))?;
        }
    }
    Ok(untested)
}

/// The error for a generated configuration that `program` refuses. `place` points to the part of
/// the cluster file from which it was generated.
fn generator_fault(program: &str, output: &str, place: &str) -> Failure {
    Failure::Refused(
        Error::new(format!("{program} refuses the configuration that kodo has generated"))
            .because(format!("\n{}{place}", places::indented(output)))
            .next(format!(
                "correct the setting that the message names; if there is none, report this fault of kodo. {SKIP_HINT}"
            )),
    )
}

#[cfg(test)]
mod tests;
