//! Debian's programs in an image: the services' roots and the helpers' tools, with tested
//! configurations.

use crate::apt::Repository;
use crate::archive::Tree;
use crate::assemble::BuildRequest;
use crate::error::Result;
use crate::progress::Progress;
use crate::source::Source;
use crate::{bytecode, check, kernel, root, tools};

/// The part of an image that is neither the kernel nor kodo.
#[derive(Debug)]
pub struct UserlandFiles {
    pub(crate) roots: Vec<root::BuiltRoot>,
    pub(crate) tools: Option<(Tree, Vec<Source>)>,
    /// A sentence for each configuration, or part of one, that this host could not test.
    pub untested: Vec<String>,
}

impl UserlandFiles {
    /// Builds it, and refuses a request whose nodes could not start what the cluster file names.
    pub fn build(
        request: &BuildRequest,
        repository: &Repository,
        progress: &mut dyn Progress,
    ) -> Result<UserlandFiles> {
        let plan = &request.plan;
        kernel::require_features(&request.kernel, &plan.source)?;
        let roots = plan.roots.iter().map(|wanted| root::build(wanted, repository, progress));
        let mut roots = roots.collect::<Result<Vec<_>>>()?;
        for (root, wanted) in roots.iter_mut().zip(&plan.roots) {
            bytecode::compile(root, wanted, progress)?;
        }
        let tools = tools::tree(plan, repository, progress)?;
        let untested = if request.checks {
            check::run(plan, &roots, tools.as_ref().map(|(tree, _)| tree), progress)?
        } else {
            vec!["no configuration was tested".to_owned()]
        };
        Ok(UserlandFiles { roots, tools, untested })
    }
}
