//! `kodo rotate`: replaces the cluster key, the API's authority and the witness's key of a running
//! cluster.
//!
//! Owns the order of the steps. Each writes the operator's files from the [`Secrets`], brings the
//! nodes to that state, and is then recorded. Each can be repeated, so the same command finishes an
//! interrupted rotation.

mod remaining;
mod secrets;
mod witness;

use std::fs::File;
use std::path::PathBuf;

use clap::Args;
use kodo_api::{self as api, ClusterRole, Disk, NETWORK};
use kodo_config::Cluster;
use kodo_config::cluster::TlsMode;
use kodo_config::report::RequiredInputs;
use kodo_config::words::and;
use kodo_host_tools::{HostSettings, image};
use serde::{Deserialize, Serialize};

use self::secrets::{KeyFilePaths, Secrets};
use crate::cluster::access::NodeAccess;
use crate::cluster::client::Login;
use crate::cluster::nodes::{self, Nodes, ReachableNode};
use crate::cluster::service_files::ServiceFiles;
use crate::commands::apply::Consent;
use crate::commands::update::{self, Update};
use crate::commands::{apply, certificate};
use crate::error::Error;
use crate::local::api_certificates::Certificates;
use crate::local::cluster_file::{DEFAULT_FILE, load_cluster_with};
use crate::output::terminal::{ask_to_begin, say};

/// Arguments of `kodo rotate`.
#[derive(Debug, Args)]
pub(crate) struct Rotate {
    /// The cluster file that the nodes run.
    #[arg(default_value = DEFAULT_FILE)]
    file: PathBuf,
    /// Directory for the new image.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Go on without TLS. Whoever has the old key and reads this network then learns the new one.
    #[arg(long)]
    allow_clear_text: bool,
    /// Reboot each node even if the other nodes cannot serve meanwhile.
    #[arg(long)]
    accept_outage: bool,
    #[command(flatten)]
    content: image::ContentOptions,
}

/// The steps, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Step {
    /// Nodes pass an update with two keys on only to who has both. So the certificates must not
    /// come earlier, and they come no later, so that no further step can reach an impostor.
    AddKey,
    SwapKeys,
    RemoveKey,
    AddWitnessKey,
    /// The witness's key changes with the image.
    Install,
    RemoveWitnessKey,
}

const STEPS: [(Step, &str); 6] = [
    (Step::AddKey, "the nodes get the new secrets"),
    (Step::SwapKeys, "they sign with the new cluster key"),
    (Step::RemoveKey, "they stop accepting the old cluster key"),
    (Step::AddWitnessKey, "you give the witness its new key"),
    (
        Step::Install,
        "a new image is built, the nodes reboot into it in turn; their old one is erased",
    ),
    (Step::RemoveWitnessKey, "you remove the old key from the witness"),
];

struct Rotation<'a> {
    args: &'a Rotate,
    access: &'a NodeAccess,
    tools: &'a HostSettings,
    /// As it was when this command started.
    cluster: &'a Cluster,
    /// `None` without TLS.
    certificates: Option<Certificates<'a>>,
}

pub(crate) fn run(args: &Rotate, access: &NodeAccess, tools: &HostSettings) -> Result<(), Error> {
    let cluster =
        load_cluster_with(&args.file, RequiredInputs::All).map_err(Error::invalid_file)?;
    let lock = File::open(&args.file).map_err(Error::refused)?;
    if let Err(std::fs::TryLockError::WouldBlock) = lock.try_lock() {
        return Err(Error::refused("another `kodo rotate` is running for this file"));
    }
    let named = KeyFilePaths::in_file(&args.file, &cluster)?;
    let certificates = Certificates::of(&cluster, &args.file)
        .filter(|certificates| certificates.mode() != TlsMode::Off);
    let access = &access.with_file(&args.file);
    let rotation = Rotation { args, access, tools, cluster: &cluster, certificates };
    let is_needed = |step| {
        cluster.witness.is_some() || !matches!(step, Step::AddWitnessKey | Step::RemoveWitnessKey)
    };
    let steps: Vec<_> = STEPS.into_iter().filter(|(step, _)| is_needed(*step)).collect();
    let resumed = Secrets::resume(&args.file)?;
    // The cluster file may have been edited since an interruption.
    let mut is_confirmed = args.yes || resumed.is_none();
    let mut secrets = match resumed {
        Some(secrets) => {
            say("Continuing the rotation that was interrupted.\n");
            secrets
        }
        None => {
            rotation.check()?;
            rotation.confirm(&steps)?;
            say("Testing that this host can build the image.\n");
            image::try_build(&args.file, &args.content, tools)
                .map_err(|why| Error::refused(format!("{why}\nNothing was changed.")))?;
            Secrets::create(&args.file, &cluster, rotation.replaceable_certificates())?
        }
    };
    for (n, (step, what)) in (1..).zip(&steps) {
        if secrets.is_done(*step) {
            continue;
        }
        say(&format!("\nStep {n} of {}: {what}.\n", steps.len()));
        rotation.run_step(*step, &secrets, &named, is_confirmed).map_err(|why| {
            why.followed_by(
                "The rotation is NOT finished. Correct this, and run the same command again.",
            )
        })?;
        is_confirmed = true;
        secrets.record(*step).map_err(Error::refused)?;
    }
    rotation.await_certificates().map_err(|why| {
        why.followed_by("The rotation is NOT finished: an old disk has the keys of ACME. Correct this, and run the same command again.")
    })?;
    secrets.remove().map_err(Error::refused)?;
    say(&format!("\nReplaced on all nodes: {}.\n", rotation.replaced()));
    if let Some(path) = rotation.replaceable_certificates().map(Certificates::authority) {
        say(&format!(
            "Replace every copy of {} now, in browsers, monitoring systems and other operators' \
             hosts: a client with the old one still trusts an old disk.\n",
            path.display()
        ));
    }
    say(&remaining::describe(&cluster, rotation.replaceable_certificates().is_some()));
    Ok(())
}

impl Rotation<'_> {
    /// The API's certificates, if this host has their authority's key. Only then does the rotation
    /// replace them.
    fn replaceable_certificates(&self) -> Option<&Certificates<'_>> {
        self.certificates.as_ref().filter(|certificates| certificates.can_issue())
    }

    /// Lists the secrets that this rotation replaces, as a phrase for a message.
    fn replaced(&self) -> String {
        let authority =
            self.replaceable_certificates().map(|_| "the API's authority with its certificates");
        let witness = self.cluster.witness.as_ref().map(|_| "the witness's key");
        let acme =
            self.cluster.acme.as_ref().map(|_| "the keys of the ACME account and its certificates");
        and(&["the cluster key"]
            .into_iter()
            .chain(authority)
            .chain(witness)
            .chain(acme)
            .collect::<Vec<_>>())
    }

    /// Waits until each node has its ACME certificates again. The nodes replace the ACME keys by
    /// themselves, once the old cluster key is gone.
    fn await_certificates(&self) -> Result<(), Error> {
        if self.cluster.acme.is_none() {
            return Ok(());
        }
        for ReachableNode { status, client, .. } in &self.members(&self.login()?)?.found {
            certificate::wait(client, &status.acme.iter().collect::<Vec<_>>(), |now| {
                now.serial.is_some()
            })?;
        }
        Ok(())
    }

    /// Builds a login. If this rotation replaces the authority, the login trusts the authority's
    /// current file, and ignores any copy that the operator named.
    fn login(&self) -> Result<Login, Error> {
        match (self.replaceable_certificates(), &self.certificates) {
            (Some(own), _) => self.access.login_trusting(&own.authority()),
            (None, other) => self
                .access
                .login_with_default_ca(other.as_ref().map(Certificates::authority).as_deref()),
        }
    }

    /// Finds all nodes. Fails unless each one answers, and all nodes list that same boot of it as a
    /// member.
    fn members(&self, login: &Login) -> Result<Nodes, Error> {
        let nodes = nodes::find(self.cluster, self.access.node_addresses(self.cluster)?, login)?;
        if !nodes.missing.is_empty() {
            let silent: String = nodes.silent.iter().map(|node| format!("\n  {node}")).collect();
            return Err(Error::unknown(format!(
                "a rotation needs all nodes, and {} did not answer{silent}",
                and(&nodes.missing)
            ))
            .hint(
                "wait for a node \
                 that boots, and replace a dead one first; --node or KODO_NODE must name all nodes",
            ));
        }
        let boot = |seen_by: &ReachableNode, name: &str| {
            let node = seen_by.status.nodes.iter().find(|node| node.name == name)?;
            node.boot
                .clone()
                .filter(|_| matches!(node.role, ClusterRole::Active | ClusterRole::Standby))
        };
        let is_member = |node: &ReachableNode| {
            let own = boot(node, &node.name);
            own.is_some() && nodes.found.iter().all(|other| boot(other, &node.name) == own)
        };
        match nodes.found.iter().find(|node| !is_member(node)) {
            None => Ok(nodes),
            Some(ReachableNode { name, address, .. }) => Err(Error::refused(format!(
                "not all nodes have the machine at {address} as their member {name}"
            ))
            .hint(
                "kodo \
                 status; wait for a node that boots, and power off a machine with a retired disk",
            )),
        }
    }

    /// Refuses a cluster on which the rotation could not finish, or would change anything else.
    fn check(&self) -> Result<(), Error> {
        const BY_HAND: &str = "follow \"By hand\" in docs/operate/key-rotation.md";
        let refuse = |why: &str, remedy: &str| {
            Err(Error::refused(format!("{why}; nothing was changed")).hint(remedy))
        };
        if self.certificates.is_none() && !self.args.allow_clear_text {
            return refuse(
                "without TLS, whoever has the old key and reads this network learns the new one",
                "turn TLS on first, as docs/deploy/security.md describes; or add --allow-clear-text",
            );
        }
        if self.cluster.boot_range.is_some() && !self.cluster.enrolled {
            return refuse(
                "with `boot_range`, every host on the LAN could fetch the new keys from the nodes",
                "first install an image without it, or with `enrolled = true`",
            );
        }
        if self.cluster.keys.len() > 1 {
            return refuse(
                "the key file has two keys",
                &format!("to end that rotation, {BY_HAND}"),
            );
        }
        let served = ServiceFiles::read(&self.args.file, self.cluster).map_err(Error::refused)?;
        for ReachableNode { name, status, client, .. } in self.members(&self.login()?)?.found {
            let disk = status.nodes.iter().find(|node| node.name == name).map(|node| node.disk);
            let Some(slots) = status.image.as_ref().filter(|image| image.slot != NETWORK) else {
                return refuse(&format!("{name} did not boot from a disk with kodo.img"), BY_HAND);
            };
            if slots.upload_id.is_none() {
                let why = format!(
                    "{name} runs a release that passes the new key to the old one's holder"
                );
                return refuse(&why, "install this release first, with `kodo update`");
            }
            if status.acme.iter().any(|certificate| certificate.names.is_empty()) {
                return refuse(
                    &format!("{name} runs a release that keeps the keys of ACME"),
                    "install this release first, with `kodo update`",
                );
            }
            if matches!(disk, Some(Disk::None | Disk::Failing)) {
                return refuse(&format!("{name} has no working state partition"), BY_HAND);
            }
            if status.file != api::hash(self.cluster.file_hash()) || !served.is_on(&status) {
                let why = format!("{name} runs another cluster file, or other `files`");
                return refuse(&why, "`kodo diff` shows the differences; apply them first");
            }
            if !self.args.accept_outage {
                client.post::<()>(&format!("{}?check=true", api::IMAGE_REBOOT), b"")?;
            }
        }
        self.cluster
            .witness
            .iter()
            .try_for_each(|witness| witness::check_reachable(self.cluster, witness))
    }

    /// Prints the steps, and asks the operator for confirmation unless `--yes` was given.
    fn confirm(&self, steps: &[(Step, &str)]) -> Result<(), Error> {
        say(&format!("This replaces {}:\n", self.replaced()));
        (1..).zip(steps).for_each(|(n, (_, what))| say(&format!("  {n}. {what}\n")));
        say(
            "Groups move as in `kodo update`: clients of a volume or of a guarded group wait meanwhile.\n",
        );
        if self.certificates.is_some() && self.replaceable_certificates().is_none() {
            say("The API's certificates are NOT replaced: their authority's key is not here.\n");
        }
        if !self.args.yes {
            ask_to_begin("rotate", "Begin?", "nothing was changed")?;
        }
        Ok(())
    }

    /// Writes the operator's files for one step, and brings the nodes or the witness to that state.
    fn run_step(
        &self,
        step: Step,
        secrets: &Secrets,
        named: &KeyFilePaths,
        is_confirmed: bool,
    ) -> Result<(), Error> {
        secrets.write(step, named, self.replaceable_certificates()).map_err(Error::refused)?;
        let login = self.login()?;
        match step {
            Step::AddKey | Step::SwapKeys | Step::RemoveKey => {
                let members = self.members(&login)?;
                if step == Step::SwapKeys {
                    say(&remaining::exposed_certificates(
                        members.found.iter().flat_map(|node| &node.status.acme),
                    ));
                }
                apply::store(
                    &self.args.file,
                    if is_confirmed { Consent::Given } else { Consent::Ask },
                    &members,
                    &login,
                )
            }
            Step::AddWitnessKey | Step::RemoveWitnessKey => {
                witness::install_key_file(self.cluster, secrets, step == Step::AddWitnessKey)?;
                witness::await_votes(&self.members(&login)?)
            }
            Step::Install => {
                let Rotate { file, out, content, .. } = self.args;
                let image = image::for_update(file, out, content, self.tools);
                let update = Update {
                    replace_deploys: false,
                    image: Some(image.map_err(Error::refused)?),
                    served: None,
                    accept_outage: self.args.accept_outage,
                    allow_clear_text: false,
                    clear: false,
                };
                let nodes = self.members(&login)?.found.into_iter().map(|node| node.address);
                update::update_in_order(&update, nodes.collect(), &login)?;
                // A rollback would bring the old keys back.
                let erase = |node: &ReachableNode| {
                    update::erase_inactive_slot(&node.client, secrets.new_key())
                };
                self.members(&login)?.found.iter().try_for_each(erase)
            }
        }
    }
}
