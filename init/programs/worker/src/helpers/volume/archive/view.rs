//! Files of a volume at the place where a confined process finds them.

use std::path::{Path, PathBuf};

use kodo_sys::mount;

use crate::helpers::volume::Outcome;
use crate::helpers::volume::snapshot::Snapshot;

/// The files disappear from that place when it is dropped.
pub(super) enum MountedView {
    Snapshot(Box<Snapshot>),
    Bound(PathBuf),
}

impl MountedView {
    pub(super) fn bind(directory: &Path, place: PathBuf) -> Outcome<MountedView> {
        mount::bind(directory, &place).map_err(|error| failed(&error))?;
        Ok(MountedView::Bound(place))
    }

    /// Other mount namespaces get a mount with the flags that it has when it appears. So it is made
    /// read-only at another place first.
    pub(super) fn read_only(directory: &Path, place: PathBuf) -> Outcome<MountedView> {
        let first = directory.with_added_extension("read-only");
        std::fs::create_dir_all(&first).map_err(|error| failed(&error))?;
        let _first = MountedView::bind(directory, first.clone())?;
        mount::forbid_writes(&first).map_err(|error| failed(&error))?;
        MountedView::bind(&first, place)
    }

    /// Drops a snapshot that is no longer usable, and returns the reason.
    pub(super) fn check(view: &mut Option<MountedView>) -> Outcome {
        match view {
            Some(MountedView::Snapshot(snapshot)) => snapshot.check().inspect_err(|_| *view = None),
            _ => Ok(()),
        }
    }
}

fn failed(error: &std::io::Error) -> String {
    format!("the volume's files cannot be opened: {error}")
}

impl Drop for MountedView {
    fn drop(&mut self) {
        if let MountedView::Bound(place) = self {
            // If it stays, the volume's unmount fails, and reports that.
            let _ = mount::detach(place);
        }
    }
}
