//! Files of a volume at the place where a confined process finds them.

use std::path::{Path, PathBuf};

use kodo_sys::mount;

use crate::helpers::volume::Outcome;
use crate::helpers::volume::snapshot::Snapshot;

/// The files disappear from that place when it is dropped.
pub(super) enum View {
    Snapshot(Box<Snapshot>),
    Bound(PathBuf),
}

impl View {
    pub(super) fn bind(directory: &Path, place: PathBuf) -> Outcome<View> {
        mount::bind(directory, &place).map_err(|error| failed(&error))?;
        Ok(View::Bound(place))
    }

    /// Other mount namespaces get a mount with the flags that it has when it appears. So it is made
    /// read-only at another place first.
    pub(super) fn read_only(directory: &Path, place: PathBuf) -> Outcome<View> {
        let first = directory.with_added_extension("read-only");
        std::fs::create_dir_all(&first).map_err(|error| failed(&error))?;
        let _first = View::bind(directory, first.clone())?;
        mount::forbid_writes(&first).map_err(|error| failed(&error))?;
        View::bind(&first, place)
    }

    /// Drops a snapshot that is no longer usable, and returns the reason.
    pub(super) fn check(view: &mut Option<View>) -> Outcome {
        match view {
            Some(View::Snapshot(snapshot)) => snapshot.check().inspect_err(|_| *view = None),
            _ => Ok(()),
        }
    }
}

fn failed(error: &std::io::Error) -> String {
    format!("the volume's files cannot be opened: {error}")
}

impl Drop for View {
    fn drop(&mut self) {
        if let View::Bound(place) = self {
            // If it stays, the volume's unmount fails, and reports that.
            let _ = mount::detach(place);
        }
    }
}
