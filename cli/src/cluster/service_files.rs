//! The services' files: the directories that `files` names, next to the cluster file.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::path::Path;

use kodo_api::{self as api, Status};
use kodo_config::Cluster;
use kodo_config::cluster::Service;
use kodo_config::files::{File, Id, LARGEST, Listing};
use kodo_config::words::and;
use kodo_generators::haproxy;
use kodo_image::served;

use crate::cluster::nodes::{Nodes, ReachableNode};
use crate::error::Error;
use crate::local::api_certificates;

/// For each service, its files and their listing.
pub(crate) struct ServiceFiles(BTreeMap<String, (Vec<File>, Listing)>);

/// The directory of the cluster file at `path`.
fn base(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}

/// Reads the files of a service of the cluster file at `path`. `None` if it has no `files`.
fn read(path: &Path, cluster: &Cluster, service: &Service) -> Option<Result<Vec<File>, String>> {
    served::files(cluster, service, base(path)).map_err(|error| error.to_string()).transpose()
}

/// For `kodo check`: checks all that the services get from this host. Returns warnings and notes.
///
/// # Errors
/// The file that cannot be used, is beyond a limit, or would give a secret away.
pub(crate) fn check(path: &Path, cluster: &Cluster) -> kodo_image::Result<String> {
    let mut remarks = String::new();
    for service in &cluster.services {
        let mut warnings = served::check(cluster, service, base(path))?;
        warnings.extend(kodo_image::root::inputs::check(cluster, service, base(path))?);
        for warning in warnings {
            let _ = writeln!(remarks, "warning: {warning}");
        }
    }
    Ok(remarks + &notes(path, cluster))
}

/// What is left out of the services' files, and what perhaps should be.
fn notes(path: &Path, cluster: &Cluster) -> String {
    served::remarks(cluster, base(path)).into_iter().map(|line| line + "\n").collect()
}

/// For `kodo diff OLD NEW`: one line for each service whose files differ or cannot be compared.
pub(crate) fn differences(
    (old_path, old_cluster): (&Path, &Cluster),
    (new_path, new_cluster): (&Path, &Cluster),
) -> Vec<String> {
    let compare = |service: &Service| {
        let name = &service.name;
        let before = old_cluster.services.iter().find(|service| service.name == *name)?;
        let (before, after) =
            match (read(old_path, old_cluster, before)?, read(new_path, new_cluster, service)?) {
                (Ok(before), Ok(after)) => (before, after),
                (Err(why), _) | (_, Err(why)) => {
                    return Some(format!("{why}; its files were not compared"));
                }
            };
        let mut before: BTreeMap<_, _> = before.iter().map(|file| (&file.path, file)).collect();
        let mut lines = String::new();
        for file in &after {
            let _ = match before.remove(&file.path) {
                None => write!(lines, "\n  added {}", file.path),
                Some(old) if old != file => write!(lines, "\n  changed {}", file.path),
                Some(_) => Ok(()),
            };
        }
        lines.extend(before.keys().map(|path| format!("\n  removed {path}")));
        (!lines.is_empty()).then(|| format!("service {name}: files differ{lines}"))
    };
    new_cluster.services.iter().filter_map(compare).collect()
}

impl ServiceFiles {
    /// Reads every directory that a cluster file names.
    ///
    /// # Errors
    /// The file that cannot be read, or would give a secret away.
    pub(crate) fn read(path: &Path, cluster: &Cluster) -> Result<ServiceFiles, String> {
        let mut all = BTreeMap::new();
        kodo_image::certificates::require(cluster).map_err(|error| error.to_string())?;
        api_certificates::check(cluster, path)?;
        for service in &cluster.services {
            if let Some(files) = read(path, cluster, service).transpose()? {
                let listing = Listing::of(&files);
                all.insert(service.name.clone(), (files, listing));
            }
        }
        eprint!("{}", notes(path, cluster));
        Ok(ServiceFiles(all))
    }

    /// Files whose content the nodes have, and this host does not.
    pub(crate) fn listed(listings: BTreeMap<String, Listing>) -> ServiceFiles {
        ServiceFiles(
            listings.into_iter().map(|(name, listing)| (name, (Vec::new(), listing))).collect(),
        )
    }

    /// Whether a node reports that it has exactly these files.
    pub(crate) fn is_on(&self, status: &Status) -> bool {
        status.active.is_some() && self.0.keys().all(|service| !self.differs_on(service, status))
    }

    /// Whether the proxies that run on a node have reloaded, and route by these files.
    pub(crate) fn is_loaded_on(&self, status: &Status) -> bool {
        status.loaded.iter().all(|(service, loaded)| {
            let mut files = self.0.get(service).into_iter().flat_map(|(files, _)| files);
            let own = files.find(|file| file.path == haproxy::CONFIGURATION);
            own.is_none_or(|file| {
                haproxy::description(&String::from_utf8_lossy(&file.content)) == Some(loaded)
            })
        })
    }

    /// Whether a node has other files for this service.
    pub(crate) fn differs_on(&self, service: &str, status: &Status) -> bool {
        let on_node = status.active.as_ref().and_then(|active| active.files.get(service));
        self.0.get(service).is_some_and(|(_, listing)| on_node != Some(&api::hash(listing.digest)))
    }

    /// The listings for a manifest.
    ///
    /// # Errors
    /// When they are too long for running nodes.
    pub(crate) fn listings(&self) -> Result<BTreeMap<String, Listing>, Error> {
        let all = self.0.values().map(|(_, listing)| listing);
        if all.clone().map(|listing| listing.to_bytes().len()).sum::<usize>() > LARGEST {
            let cause = format!(
                "the list of these {} files is longer than the {} MB that running nodes accept",
                all.map(|listing| listing.entries.len()).sum::<usize>(),
                LARGEST >> 20
            );
            return Err(Error::refused(cause)
                .hint("build an image and run `kodo update`, or keep the files on a volume"));
        }
        Ok(self.0.iter().map(|(name, (_, listing))| (name.clone(), listing.clone())).collect())
    }

    /// The content of all files.
    pub(crate) fn contents(&self) -> HashMap<Id, &[u8]> {
        let all = self.0.values().flat_map(|(files, listing)| listing.entries.iter().zip(files));
        all.map(|(entry, file)| (entry.id, &file.content[..])).collect()
    }

    /// The files for nodes of a release that accepts only whole directories: all files if they fit
    /// the size limit, and otherwise those of the services that differ on some node.
    ///
    /// # Errors
    /// When they are too large for these nodes.
    pub(crate) fn inline(
        &self,
        nodes: &[ReachableNode],
    ) -> Result<BTreeMap<String, Vec<File>>, String> {
        let bytes = |files: &[File]| -> usize {
            let each = files.iter();
            each.map(|file| file.path.len() + file.content.len() + 16).sum()
        };
        let all: usize = self.0.values().map(|(files, _)| bytes(files)).sum();
        let sent = self.0.iter().filter(|(name, _)| {
            all <= LARGEST || nodes.iter().any(|node| self.differs_on(name, &node.status))
        });
        let sent: BTreeMap<_, _> =
            sent.map(|(name, (files, _))| (name.clone(), files.clone())).collect();
        let size = sent.values().map(|files| bytes(files)).sum::<usize>();
        if size <= LARGEST {
            return Ok(sent);
        }
        let mut text =
            format!("nodes of an earlier release accept only {} MB of `files`:", LARGEST >> 20);
        for (name, files) in &sent {
            let _ = write!(text, " {name} has {} kB;", bytes(files).div_ceil(1024));
        }
        text.push_str(" upgrade all nodes first, or build an image that contains the files");
        Err(text)
    }

    /// A remark if nodes of an earlier release do not report their files, so that these were not
    /// compared.
    pub(crate) fn not_compared_remark(&self, nodes: &Nodes) -> String {
        let names: Vec<&String> = self.0.keys().collect();
        if nodes.share_changes() || names.is_empty() {
            String::new()
        } else {
            format!(
                "The `files` of {} were not compared: nodes of an earlier release have them from \
                 their images. If they changed, build an image and install it with `kodo update`.\n",
                and(&names)
            )
        }
    }
}
