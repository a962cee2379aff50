//! Debian's programs that helpers run, with their libraries, in a directory of their own.

use kodo_config::seccomp;

use crate::apt::Repository;
use crate::archive::Tree;
use crate::error::{Error, Result};
use crate::plan::Plan;
use crate::progress::Progress;
use crate::root::{Patterns, debian};
use crate::source::Source;
use crate::volumes::{SMART, SMARTCTL};

pub(crate) const DIRECTORY: &str = "lib/tools";

/// Compiles BIRD's seccomp filter: the services' filter, plus a rule that makes setting
/// `SO_PRIORITY` succeed without effect. BFD would otherwise need `CAP_NET_RAW`.
fn bird_filter() -> Result<Vec<u8>> {
    const LIST: &str = r#""syscalls": ["#;
    const RULE: &str = r#"{"names": ["setsockopt"], "action": "SCMP_ACT_ERRNO", "errnoRet": 0, "args": [
        {"index": 1, "value": 1, "op": "SCMP_CMP_EQ"}, {"index": 2, "value": 12, "op": "SCMP_CMP_EQ"}]},"#;
    let compiled = seccomp::compile(&seccomp::COMMON.replace(LIST, &[LIST, RULE].concat()));
    Ok(compiled
        .map_err(|why| Error::new("cannot compile BIRD's seccomp filter").because(why))?
        .program)
}

/// Builds the tree of the programs that the cluster needs, and lists their packages. `None` if it
/// needs no program.
pub(crate) fn tree(
    plan: &Plan,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Option<(Tree, Vec<Source>)>> {
    let [mut packages, mut keep] = crate::volumes::tools(&plan.volumes);
    let mut tree = Tree::default();
    if packages.iter().any(|name| name == SMART) && repository.is_locked_without(SMART, None) {
        progress.note(&format!(
            "the lock file lacks {SMART}, so nodes will not watch their disks' health"
        ));
        packages.retain(|name| name != SMART);
        keep.retain(|path| path != SMARTCTL);
    }
    if plan.filters {
        packages.push("nftables".into());
        keep.push("/usr/sbin/nft".into());
        tree.file("etc/protocols", 0o644, b"tcp 6 TCP\nudp 17 UDP\n".into(), "kodo");
    }
    if plan.announces {
        packages.push("bird2".into());
        keep.push("/usr/sbin/bird".into());
    }
    let Some(command) = keep.first() else { return Ok(None) };
    let wanted = debian::DebianRootRequest {
        suite: None,
        whole: &[],
        packages: &packages,
        keep: &Patterns::new(&keep)?,
        command,
        overlay: &Tree::default(),
    };
    let (programs, sources) = debian::root(&wanted, repository, progress)
        .map_err(|error| error.within("the helpers' programs"))?;
    tree.graft(DIRECTORY, programs);
    if plan.announces {
        for path in ["dev", "proc", "run/bird"] {
            tree.directory(&format!("{DIRECTORY}/{path}"), 0o755);
        }
        tree.file(&kodo_settings::image::BIRD_FILTER[1..], 0o600, bird_filter()?, "kodo");
    }
    Ok(Some((tree, sources)))
}
