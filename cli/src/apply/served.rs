//! The files that services serve: the directories that `files` names, next to the cluster file.
//!
//! Decides which of them go to the nodes: all, if a running node can take that much; otherwise only
//! those that some node lacks.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use kodo_api::{self as api, Status};
use kodo_config::Cluster;
use kodo_config::files::{self, File, LARGEST, Listing};
use kodo_config::words::and;

use super::nodes::{Node, Nodes};

/// For each service, its files and their digest.
pub(super) struct Served(BTreeMap<String, (Vec<File>, String)>);

impl Served {
    /// Reads every directory that a cluster file names.
    ///
    /// # Errors
    /// The file or directory that cannot be read.
    pub(super) fn read(path: &Path, cluster: &Cluster) -> Result<Served, String> {
        let base = path.parent().unwrap_or(Path::new(""));
        let mut all = BTreeMap::new();
        for service in &cluster.services {
            let Some(directory) = &service.files else {
                continue;
            };
            let files = files::read(&base.join(directory.get_ref())).map_err(|unread| {
                let path = unread.path.display();
                format!("service {}: {path}: {}", service.name, unread.error)
            })?;
            let digest = api::hash(Listing::of(&files).digest);
            all.insert(service.name.clone(), (files, digest));
        }
        Ok(Served(all))
    }

    /// Whether a node reports that it serves exactly these files.
    pub(super) fn is_on(&self, status: &Status) -> bool {
        let known = status.active.as_ref();
        known.is_some_and(|active| {
            let mut all = self.0.iter();
            all.all(|(name, (_, digest))| active.files.get(name) == Some(digest))
        })
    }

    /// The files to send to the nodes.
    ///
    /// # Errors
    /// When they are too much for running nodes.
    pub(super) fn for_nodes(&self, nodes: &[Node]) -> Result<BTreeMap<String, Vec<File>>, String> {
        let bytes = |files: &[File]| -> usize {
            let each = files.iter();
            each.map(|file| file.path.len() + file.content.len() + 16).sum()
        };
        let all: usize = self.0.values().map(|(files, _)| bytes(files)).sum();
        let has = |node: &Node, name: &String, digest: &String| {
            let active = node.status.active.as_ref();
            active.is_some_and(|active| active.files.get(name) == Some(digest))
        };
        let sent = self.0.iter().filter(|(name, (_, digest))| {
            all <= LARGEST || !nodes.iter().all(|node| has(node, name, digest))
        });
        let sent: BTreeMap<_, _> =
            sent.map(|(name, (files, _))| (name.clone(), files.clone())).collect();
        let size = sent.values().map(|files| bytes(files)).sum::<usize>();
        if size <= LARGEST {
            return Ok(sent);
        }
        let mut text = format!(
            "nodes that run take {} MB of new `files` at once, and these are more:",
            LARGEST >> 20
        );
        for (name, files) in &sent {
            let _ = write!(text, " {name} has {} kB;", bytes(files).div_ceil(1024));
        }
        text.push_str(" build images of the file and boot the nodes from them one by one");
        Err(text)
    }

    /// A remark that nodes of an older release do not report their files, so these were not
    /// compared.
    pub(super) fn not_compared(&self, nodes: &Nodes) -> String {
        let names: Vec<&String> = self.0.keys().collect();
        match nodes.share_updates() || names.is_empty() {
            true => String::new(),
            false => format!(
                "What `files` names for {} was not compared: nodes of an older release have it from \
                 their images. Where it changed, build images and boot the nodes from them one by one.\n",
                and(&names)
            ),
        }
    }
}
