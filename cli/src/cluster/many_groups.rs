//! Keeps release 0.1.0 out of a cluster with more than eight groups. That release drops their
//! heartbeats, so each side would take the other for dead.

use kodo_api::Status;
use kodo_sealed::slot::FEW_GROUPS;

use crate::error::Error;

const FIRST_RELEASE_PREFIX: &str = "0.1.";

/// What a change does to the images that the nodes could roll back to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OtherSlots {
    Kept,
    Overwritten,
}

/// Checks that the cluster of these nodes may change to a file with so many groups.
///
/// # Errors
/// The node that forbids it, and what to do.
pub(crate) fn check_group_count(
    groups: usize,
    nodes: &[&Status],
    slots: OtherSlots,
) -> Result<(), Error> {
    if groups <= FEW_GROUPS || nodes.iter().all(|status| status.groups.len() > FEW_GROUPS) {
        return Ok(());
    }
    let refuse = |node: &str, state: &str, remedy: &str| {
        Err(Error::refused(format!(
            "the file has {groups} groups, and {node} {state}. Release 0.1.0 drops heartbeats with \
             more than {FEW_GROUPS} groups, which would split the cluster; nothing was changed"
        ))
        .hint(remedy))
    };
    for node in nodes.iter().take(1).flat_map(|status| &status.nodes).map(|node| &node.name) {
        let own_status = nodes.iter().find(|status| status.node == *node);
        let mut reported =
            nodes.iter().flat_map(|status| &status.nodes).filter(|member| member.name == *node);
        match own_status
            .map(|member| &member.release)
            .or_else(|| reported.find_map(|member| member.release.as_ref()))
        {
            None => return refuse(node, "does not answer, so its release is unknown", "boot it"),
            Some(release) if release.starts_with(FIRST_RELEASE_PREFIX) => {
                let remedy = "first install this release with the old file, by `kodo update`";
                return refuse(node, "runs release 0.1.0", remedy);
            }
            Some(_) => {}
        }
        let is_safe = own_status
            .is_some_and(|member| member.image.as_ref().is_none_or(|image| !image.old_fallback));
        if slots == OtherSlots::Kept && !is_safe {
            let remedy =
                "build an image of the new file and run `kodo update`: it overwrites that slot";
            return refuse(
                node,
                "may have release 0.1.0 in the slot that it falls back to",
                remedy,
            );
        }
    }
    Ok(())
}

/// Checks that the cluster of these nodes may boot an image of release 0.1.0.
///
/// # Errors
/// If the cluster has more groups than release 0.1.0 supports.
pub(crate) fn check_old_image(nodes: &[&Status]) -> Result<(), Error> {
    match nodes.iter().find(|status| status.groups.len() > FEW_GROUPS) {
        Some(Status { groups, .. }) => Err(Error::refused(format!(
            "the image is of release 0.1.0, which drops the heartbeats of a cluster with {} groups; \
             nothing was changed", groups.len())).hint(format!("first apply a file with at most {FEW_GROUPS} groups"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_api::Slots;

    fn pair() -> [Status; 2] {
        ["node1", "node2"].map(|node| {
            let status: Status =
                serde_json::from_value(crate::output::status::tests::healthy()).unwrap();
            Status { node: node.to_owned(), release: "0.2.0+ab".to_owned(), ..status }
        })
    }

    #[test]
    fn nine_groups_are_refused_beside_the_first_release() {
        let [one, mut other] = pair();
        assert!(check_group_count(9, &[&one, &other], OtherSlots::Kept).is_ok());
        assert!(
            check_group_count(9, &[&one], OtherSlots::Overwritten)
                .unwrap_err()
                .to_string()
                .contains("node2 does not answer")
        );
        other.image = Some(Slots { old_fallback: true, ..Slots::default() });
        assert!(
            check_group_count(9, &[&one, &other], OtherSlots::Kept)
                .unwrap_err()
                .to_string()
                .contains("node2 may have")
        );
        assert!(
            check_group_count(9, &[&one, &other], OtherSlots::Overwritten).is_ok(),
            "an update overwrites the slot"
        );
        other.release = "0.1.0".to_owned();
        assert!(
            check_group_count(9, &[&one, &other], OtherSlots::Overwritten)
                .unwrap_err()
                .to_string()
                .contains("node2 runs release 0.1.0")
        );
        assert!(check_group_count(8, &[&one, &other], OtherSlots::Kept).is_ok());
    }

    #[test]
    fn the_first_release_is_refused_beside_nine_groups() {
        let [mut one, _] = pair();
        assert!(check_old_image(&[&one]).is_ok());
        one.groups = vec![one.groups[0].clone(); 9];
        assert!(check_old_image(&[&one]).is_err());
    }
}
