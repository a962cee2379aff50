//! The files that a cluster file brings into an image.

/// A file of the initramfs that comes from the cluster.
#[derive(Clone)]
pub(crate) struct File {
    /// Path without a leading slash.
    pub(crate) path: String,
    pub(crate) mode: u32,
    pub(crate) content: Vec<u8>,
    pub(crate) origin: String,
}

impl File {
    /// A file that only PID 1 may read.
    pub(crate) fn private(path: &str, content: Vec<u8>, origin: &str) -> Self {
        Self {
            path: path.trim_start_matches('/').to_owned(),
            mode: 0o600,
            content,
            origin: origin.to_owned(),
        }
    }
}

impl std::fmt::Debug for File {
    /// Omits the content: it may be a key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let size = self.content.len();
        write!(f, "{} ({:o}, {size} bytes)", self.path, self.mode)
    }
}

/// Places a service's files below `target`. Their origins name the directory `shown`.
pub(crate) fn place_files(
    served: Vec<kodo_config::files::File>,
    shown: &str,
    target: &str,
) -> impl Iterator<Item = File> {
    let shown = shown.trim_end_matches('/');
    served.into_iter().map(move |file| File {
        path: format!("{target}/{}", file.path),
        mode: file.mode,
        origin: format!("{shown}/{}", file.path),
        content: file.content,
    })
}
