//! `kodo resize`: adds or removes the last node of a running cluster.
//!
//! Owns the order of the steps. The files that the nodes run show which are done, so the same
//! command finishes an interrupted one.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use kodo_api::{self as api, Disk, HaltKind, ImageDefect, NETWORK, OperatorCommand};
use kodo_config::Cluster;
use kodo_config::cluster::TlsMode;
use kodo_config::report::RequiredInputs;
use kodo_config::words::and;
use kodo_host_tools::{HostSettings, image};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::Login;
use crate::cluster::nodes::{self, Nodes, ReachableNode};
use crate::cluster::service_files::ServiceFiles;
use crate::commands::apply;
use crate::commands::apply::Consent;
use crate::commands::update::{self, Update};
use crate::error::Error;
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::load_cluster_with;
use crate::output::terminal::{ask_to_begin, say};
use crate::wait;

/// Time for a node to join or leave.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Time for the operator to install the new node.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60 * 60);
const UNFINISHED: &str = "The resize is NOT finished. Correct this, and run the same command again. \
    To go back, swap the two files.";

/// Arguments of `kodo resize`.
#[derive(Debug, Args)]
pub(crate) struct Resize {
    /// The cluster file that the nodes run.
    old: PathBuf,
    /// The same with one more node at the end, or without the last one.
    new: PathBuf,
    /// Directory for the new image.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    content: image::ContentOptions,
}

struct ClusterFile {
    path: PathBuf,
    cluster: Cluster,
}

impl ClusterFile {
    fn read(path: &Path) -> Result<ClusterFile, Error> {
        Ok(ClusterFile {
            path: path.into(),
            cluster: load_cluster_with(path, RequiredInputs::All).map_err(Error::invalid_file)?,
        })
    }

    /// Writes a copy of this file with `resizing = rule`, and loads it. The copy is in the same
    /// directory, so that relative paths stay valid.
    fn transitional(&self, rule: &str) -> Result<ClusterFile, Error> {
        let path = self.path.with_extension("resizing.toml");
        let write = || {
            let text = std::fs::read_to_string(&self.path)?;
            let text = with_resizing_rule(&text, rule)
                .ok_or(std::io::Error::other("the file has no line `[cluster]`"))?;
            // The copy has the same permissions, because it may hold the key.
            std::fs::copy(&self.path, &path)?;
            std::fs::write(&path, text)
        };
        write().map_err(|why| {
            Error::refused(format!("{}: {why}; nothing was changed", path.display()))
        })?;
        ClusterFile::read(&path)
    }

    /// Whether `node` runs this cluster file.
    fn is_on(&self, node: &ReachableNode) -> bool {
        node.status.file == api::hash(self.cluster.file_hash())
    }
}

/// Adds `resizing = rule` to the table `cluster`, which may be an inline table. `None` if the text
/// has no such table.
fn with_resizing_rule(text: &str, rule: &str) -> Option<String> {
    let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
    let begins = |line: &str, word| line.replace([' ', '\t', '\u{feff}'], "").starts_with(word);
    let line =
        lines.iter_mut().find(|line| begins(line, "[cluster]") || begins(line, "cluster={"))?;
    *line = if begins(line, "[") {
        format!("{line}\nresizing = \"{rule}\"")
    } else {
        line.replacen('{', &format!("{{ resizing = \"{rule}\","), 1)
    };
    Some(lines.join("\n") + "\n")
}

struct ResizeRun<'a> {
    args: &'a Resize,
    access: &'a NodeAccess,
    tools: &'a HostSettings,
    login: Login,
    small: ClusterFile,
    transitional: ClusterFile,
    large: ClusterFile,
    /// The node that comes or goes.
    last: String,
}

fn refusal(why: &str, remedy: &str) -> Error {
    Error::refused(format!("{why}; nothing was changed")).hint(remedy)
}

pub(crate) fn run(args: &Resize, access: &NodeAccess, tools: &HostSettings) -> Result<(), Error> {
    let old = ClusterFile::read(&args.old)?;
    let new = ClusterFile::read(&args.new)?;
    let grows = new.cluster.nodes.len() > old.cluster.nodes.len();
    let (small, large) = if grows { (old, new) } else { (new, old) };
    let rule = large.cluster.resizing_with(&small.cluster).map_err(|why| {
        refusal(why, "docs/operate/resizing.md has the conditions, and a method with an outage")
    })?;
    let lock = std::fs::File::open(&large.path).map_err(Error::refused)?;
    if let Err(std::fs::TryLockError::WouldBlock) = lock.try_lock() {
        return Err(refusal("another command is changing this cluster", "wait for it"));
    }
    let tls = Certificates::of(&large.cluster, &large.path)
        .filter(|certificates| certificates.mode() != TlsMode::Off);
    let access = &access.with_file(&large.path);
    let login =
        access.login_with_default_ca(tls.as_ref().map(Certificates::authority).as_deref())?;
    let transitional = large.transitional(rule)?;
    let last = large.cluster.nodes[small.cluster.nodes.len()].name.clone();

    let change = ResizeRun { args, access, tools, login, small, transitional, large, last };
    let done = change.check(grows).and_then(|nodes| {
        let done = if grows { change.add(&nodes) } else { change.remove(&nodes) };
        done.map_err(|why| why.followed_by(UNFINISHED))
    });
    // It is written anew each time.
    let _ = std::fs::remove_file(&change.transitional.path);
    done
}

/// Calls `poll` until it returns `None`, for at most `within`. `Some` describes what is still
/// awaited, and is shown as the progress.
fn wait(within: Duration, mut poll: impl FnMut() -> Option<String>) -> Result<(), Error> {
    wait::until(within, || poll().map_or(Ok(()), Err))
        .map_err(|what| Error::unknown(format!("gave up: {what}")).hint("kodo status and kodo log"))
}

impl ResizeRun<'_> {
    /// Returns the nodes that stay, which must all answer, and the node that is being added or
    /// removed, if it answers.
    fn find(&self) -> Result<(Nodes, Option<ReachableNode>), Error> {
        let places = self.access.node_addresses(&self.large.cluster)?;
        let mut nodes = nodes::find(&self.large.cluster, places, &self.login)?;
        let last = nodes.found.pop_if(|node| node.name == self.last);
        nodes.missing.retain(|name| *name != self.last);
        if !nodes.missing.is_empty() {
            return Err(Error::unknown(format!(
                "{} did not answer\n  {}",
                and(&nodes.missing),
                nodes.silent.join("\n  ")
            ))
            .hint("wait for a node that boots; --node or KODO_NODE must name all nodes"));
        }
        Ok((nodes, last))
    }

    /// Checks that the change can finish on this cluster, and asks the operator for confirmation.
    /// `grows` is true if a node is added. Returns the nodes that stay.
    fn check(&self, grows: bool) -> Result<Nodes, Error> {
        let (nodes, _) = self.find()?;
        let last = &self.last;
        if (1..self.large.cluster.nodes.len()).contains(&self.access.node.len()) && grows {
            return Err(refusal(
                &format!("--node or KODO_NODE does not name {last}"),
                "add its address, or unset both",
            ));
        }
        for node @ ReachableNode { name, status, .. } in &nodes.found {
            let file = [&self.small, &self.transitional, &self.large]
                .into_iter()
                .find(|file| file.is_on(node));
            let served = file
                .map(|file| ServiceFiles::read(&file.path, &file.cluster))
                .transpose()
                .map_err(Error::refused)?;
            if !served.is_some_and(|served| served.is_on(status)) {
                return Err(refusal(
                    &format!("{name} runs another cluster file, or other `files`"),
                    &format!("kodo diff {}", self.args.old.display()),
                ));
            }
            let is_diskless = status
                .nodes
                .iter()
                .any(|node| node.name == *name && matches!(node.disk, Disk::None | Disk::Failing));
            if is_diskless || status.image.as_ref().is_none_or(|image| image.slot == NETWORK) {
                return Err(refusal(
                    &format!("{name} did not boot from a kodo.img with a working state partition"),
                    "docs/operate/resizing.md describes another method, which needs an outage",
                ));
            }
        }
        let others = and(&nodes.found.iter().map(|node| &node.name).collect::<Vec<_>>());
        say(&if grows {
            format!(
                "This adds {last}: {others} reboot into a new image in turn, you boot {last} from it, and it joins.\n"
            )
        } else {
            format!(
                "This removes {last}: it hands over its groups and powers off, and {others} reboot into a new image in turn.\n"
            )
        });
        if !self.args.yes {
            ask_to_begin("resize", "Begin?", "nothing was changed")?;
        }
        Ok(nodes)
    }

    /// Builds an image from `file`, and returns its path.
    fn build(&self, file: &ClusterFile) -> Result<PathBuf, Error> {
        image::for_update(&file.path, &self.args.out, &self.args.content, self.tools)
            .map_err(Error::refused)
    }

    /// Installs `image` on the nodes that stay, by a rolling upgrade. Nodes that run the
    /// transitional file are first told to stop counting the last node's vote.
    fn install(&self, image: &Path) -> Result<(), Error> {
        let (nodes, _) = self.find()?;
        for node in nodes.found.iter().filter(|node| self.transitional.is_on(node)) {
            let refusal = || node.client.order(&OperatorCommand::Shrink {}).err();
            wait(MEMBERSHIP_TIMEOUT, || {
                refusal().map(|why| {
                    let why = Error::from(why);
                    let why = why.cause.lines().next().unwrap_or_default();
                    format!("{} waits for a view of all nodes but {} ({why})", node.name, self.last)
                })
            })?;
        }
        let update = Update {
            replace_deploys: false,
            image: Some(image.into()),
            served: None,
            accept_outage: false,
            allow_clear_text: false,
            clear: false,
        };
        update::update_in_order(
            &update,
            nodes.found.into_iter().map(|node| node.address).collect(),
            &self.login,
        )
    }

    /// Waits until the last node answers and is ready. `not_ready` returns why it is not ready yet.
    fn await_last(
        &self,
        within: Duration,
        not_ready: impl Fn(&ReachableNode) -> Option<String>,
    ) -> Result<(), Error> {
        wait(within, || match self.find() {
            Ok((_, Some(last))) => not_ready(&last).map(|what| format!("{}: {what}", self.last)),
            Ok(_) => Some(format!("{} does not answer yet", self.last)),
            Err(why) => Some(why.to_string()),
        })
    }

    /// Adds the last node: installs an image with the transitional file, waits for the new node to
    /// boot from it, and applies the larger file.
    fn add(&self, nodes: &Nodes) -> Result<(), Error> {
        if !nodes.found.iter().any(|node| self.large.is_on(node)) {
            let image = self.build(&self.transitional)?;
            say(&format!(
                "\nWrite {} to the disk of {} and boot it, now or when the others are done.\n",
                image.display(),
                self.last
            ));
            self.install(&image)?;
            self.await_last(INSTALL_TIMEOUT, |last| {
                if self.transitional.is_on(last) {
                    (!last.status.reachable).then(|| ImageDefect::NoNetwork.to_string())
                } else {
                    Some(format!("it did not boot from {}", image.display()))
                }
            })?;
        }
        // The new node fetches it from the others.
        apply::store(&self.large.path, Consent::Given, &self.find()?.0, &self.login)?;
        self.await_last(MEMBERSHIP_TIMEOUT, |last| {
            ImageDefect::of(&last.status).map(|defect| defect.to_string())
        })?;
        say(&format!(
            "\n{} is a member. The cluster file is now {}.\n",
            self.last,
            self.large.path.display()
        ));
        Ok(())
    }

    /// Removes the last node: applies the transitional file, powers the node off, and installs an
    /// image with the smaller file on the others.
    fn remove(&self, nodes: &Nodes) -> Result<(), Error> {
        let image = self.build(&self.small)?;
        if !nodes.found.iter().any(|node| self.small.is_on(node)) {
            let (mut members, last) = self.find()?;
            if let Some(last) = last.filter(|node| node.status.view.is_some()) {
                last.client.post::<()>(&format!("{}?check=true", api::IMAGE_REBOOT), b"")?;
                members.found.push(last);
            }
            // An image with that file needs no stored copy of it.
            let has_image = |node: &ReachableNode| {
                self.transitional.is_on(node)
                    && node.status.active.as_ref().is_some_and(|active| active.number == 0)
            };
            if !members.found.iter().all(has_image) {
                apply::store(&self.transitional.path, Consent::Given, &members, &self.login)?;
            }
        }
        if let Some(last) = self.find()?.1 {
            say(&format!("{} hands over its groups, and powers off.\n", self.last));
            last.client.order(&OperatorCommand::Halt { kind: HaltKind::PowerOff })?;
        }
        self.install(&image)?;
        say(&format!(
            "\n{} is removed. The cluster file is now {}.\nIts disk has the cluster's secrets: erase it, or run `kodo rotate`.\n",
            self.last,
            self.small.path.display()
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_rule_is_added_to_both_forms_of_the_table() {
        let added = |text| super::with_resizing_rule(text, "ping").unwrap();
        assert_eq!(
            added("[ cluster ] # {\r\na = 1"),
            "[ cluster ] # {\nresizing = \"ping\"\na = 1\n"
        );
        assert_eq!(added("cluster = { a = 1 }"), "cluster = { resizing = \"ping\", a = 1 }\n");
    }
}
