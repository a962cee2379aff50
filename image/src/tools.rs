//! Debian's programs that helpers run, with their libraries, in a directory of their own.

use crate::apt::Repository;
use crate::archive::Tree;
use crate::error::Result;
use crate::plan::Plan;
use crate::progress::Progress;
use crate::root::{Patterns, debian};
use crate::source::Source;

const DIRECTORY: &str = "lib/tools";

/// Those that the cluster needs, and the packages that they are from.
pub(crate) fn tree(
    plan: &Plan,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Option<(Tree, Vec<Source>)>> {
    let ([mut packages, mut keep], mut tree) =
        (crate::volumes::tools(&plan.volumes), Tree::default());
    if plan.filters {
        packages.push("nftables".into());
        keep.push("/usr/sbin/nft".into());
        tree.file("etc/protocols", 0o644, b"tcp 6 TCP\nudp 17 UDP\n".into(), "kodo");
    }
    let Some(command) = keep.first() else { return Ok(None) };
    let wanted = debian::Wanted {
        packages: &packages,
        keep: &Patterns::new(&keep)?,
        command,
        overlay: &Tree::default(),
    };
    let (programs, sources) = debian::root(&wanted, repository, progress)
        .map_err(|error| error.within("the helpers' programs"))?;
    tree.graft(DIRECTORY, programs);
    Ok(Some((tree, sources)))
}
