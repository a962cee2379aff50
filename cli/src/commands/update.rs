//! `kodo update`: a rolling upgrade.
//!
//! [`machine`] decides. This module polls the nodes for it and sends its requests.

pub(crate) mod image;
mod machine;
mod precedence;

mod report;
mod served;
#[cfg(test)]
mod tests;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant, UNIX_EPOCH};

use itertools::Itertools as _;
use kodo_api::{self as api, HaltKind, NETWORK, OperatorCommand, Status};
use kodo_engine::Key;
use kodo_sealed::member_token;
use kodo_sealed::slot::{Label, PAGE, PART, Signer, bind, seal, signer};
use kodo_sys::machine::random;

use self::image::Image;
use self::machine::{Action, Outcome, Request, UpdateGoal, UpdateMachine};
use self::report::Report;
use self::served::ServedDirectory;
use crate::cluster::access::{NodeAccess, TargetNode};
use crate::cluster::client::{ApiAddress, Client, Login, RequestError};
use crate::cluster::many_groups;
use crate::cluster::many_groups::OtherSlots;
use crate::commands::update::precedence::NewImage;
use crate::error::Error;
use crate::output::terminal::{Progress, ask_yes_no, say};
use crate::output::text::format_minute;

/// Pause between two polls.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Arguments of `kodo update`.
#[derive(Debug, clap::Args)]
pub(crate) struct Update {
    /// The new kodo.img.
    #[arg(required_unless_present = "clear")]
    pub(crate) image: Option<PathBuf>,
    /// The nodes boot over the network, from the files in this directory, which `kodo boot-server`
    /// serves on this host.
    #[arg(long, value_name = "DIR")]
    pub(crate) served: Option<PathBuf>,
    /// Reboot each node even if the other nodes cannot serve meanwhile.
    #[arg(long)]
    pub(crate) accept_outage: bool,
    /// Send the image, with all its secrets, unencrypted to nodes that run release 0.1.0.
    #[arg(long)]
    pub(crate) allow_clear_text: bool,
    /// Let an older image replace the versions that `kodo apply` has deployed since, if it cannot
    /// keep them.
    #[arg(long)]
    pub(crate) replace_deploys: bool,
    /// Install nothing: dismiss reported rollbacks, and images that were uploaded but not booted.
    #[arg(long, conflicts_with_all = ["image", "served", "accept_outage"])]
    pub(crate) clear: bool,
}

/// Updates the named nodes in their order, or else those of the cluster file, standbys first.
pub(crate) fn run(args: &Update, access: &NodeAccess) -> Result<(), Error> {
    let targets = access.targets()?;
    let login = access.login()?;
    let is_ordered = !access.node.is_empty();
    let mut nodes: Vec<_> = targets
        .iter()
        .map(|TargetNode { addresses, .. }| {
            let is_settled = is_ordered && addresses.len() == 1;
            match (!is_settled).then(|| Client::new(addresses.clone(), &login).locate()) {
                Some(Ok((address, status))) => (address, report::held(&status).count()),
                _ => (addresses[0].clone(), 0),
            }
        })
        .collect();
    if !is_ordered {
        nodes.sort_by_key(|(_, groups)| *groups);
    }
    update_in_order(args, nodes.into_iter().map(|(address, _)| address).collect(), &login)
}

/// Runs the command for these nodes, in this order.
///
/// # Errors
/// The node at which the update ended, and why.
pub(crate) fn update_in_order(
    args: &Update,
    nodes: Vec<ApiAddress>,
    login: &Login,
) -> Result<(), Error> {
    let peer = |address: ApiAddress| Peer { address, moved: None, status: None };
    let mut peers: Vec<Peer> = nodes.into_iter().map(peer).collect();
    let Some(path) = &args.image else {
        return peers.iter().try_for_each(|peer| clear(peer, login));
    };
    let server =
        args.served.as_ref().map(|served| ServedDirectory::new(served, path)).transpose()?;
    let upgrade = Upgrade {
        image: Image::read(path)?,
        server,
        login,
        allow_clear_text: args.allow_clear_text,
    };
    if let Some(own) =
        peers.iter().find_map(|peer| upgrade.image.locks_out(&peer.address.to_string()))
    {
        return Err(Error::refused(
            "the image's packet filter would lock this host out, so nothing was changed",
        )
        .hint(format!("add {own} to `admin_from`, and build the image again")));
    }
    let mut machine = UpdateMachine::new(UpdateGoal {
        image: upgrade.image.name.clone(),
        nodes: peers.iter().map(|peer| peer.address.to_string()).collect(),
        served: upgrade.server.is_some(),
        accept_outage: args.accept_outage,
    });
    let begun = Instant::now();
    let mut progress = Progress::new();
    let mut reports = upgrade.poll(&mut peers)?;
    if reports.iter().all(Option::is_none) {
        let all = peers.iter().map(|peer| peer.address.clone()).collect();
        Client::new(all, login).status()?;
    }
    let statuses: Vec<_> = peers.iter().filter_map(|peer| peer.status.as_ref()).collect();
    match upgrade.image.groups {
        Some(groups) => many_groups::check_group_count(groups, &statuses, OtherSlots::Overwritten),
        None => many_groups::check_old_image(&statuses),
    }?;
    for peer in &peers {
        // Older releases do not report their machine.
        if let Some(status) = &peer.status
            && let Ok(machine) = peer.client(login).get(api::MACHINE)
        {
            upgrade.image.check_memory(status, &machine)?;
        }
    }
    say(&upgrade.configuration_notes(&peers));
    upgrade.protect_deploys(args, path, &statuses)?;
    loop {
        match machine.step(begun.elapsed(), &reports) {
            Action::Wait(what) => {
                progress.say(&what, begun.elapsed());
                sleep(POLL_INTERVAL);
            }
            Action::Say(line) => {
                progress = Progress::new();
                say(&format!("{line}\n"));
            }
            Action::Request(n, request) => {
                let outcome = upgrade.send(&peers[n], request, &mut progress);
                machine.handle(begun.elapsed(), outcome, reports[n].as_ref());
            }
            Action::Succeed => {
                say(&upgrade.overridden(&peers, NewImage::Installed));
                return upgrade
                    .server
                    .map_or(Ok(()), |server| server.accept().map_err(Error::refused));
            }
            Action::Fail(error) | Action::Unreachable(error) => return Err(error),
        }
        reports = upgrade.poll(&mut peers)?;
    }
}

/// Makes the image in a node's spare slot unbootable. The first part of any upload does that, and
/// it takes the cluster key.
pub(crate) fn erase_inactive_slot(client: &Client, key: &Key) -> Result<(), Error> {
    let mut page = [0; PAGE];
    Label::write(&mut page, &api::hash(0), &signer(key));
    let nonce = random().map_err(Error::refused)?;
    let part = seal(&page, 0, &upload_key(key, &client.status()?), nonce);
    Ok(client.post(&format!("{}?at=0", api::IMAGE), &part)?)
}

/// The key that seals parts for the node with this status.
fn upload_key(key: &Key, status: &Status) -> Signer {
    let id = status.image.as_ref().and_then(|slots| slots.upload_id.as_ref());
    id.map_or(signer(key), |id| bind(&signer(key), id))
}

/// Runs `--clear` for one node: dismisses its rollback, and an image that it has not booted.
fn clear(peer: &Peer, login: &Login) -> Result<(), Error> {
    let client = peer.client(login);
    let Status { node, image, .. } = client.status()?;
    match image {
        Some(slots) if slots.slot == NETWORK => {}
        Some(slots) if slots.guarded => client.post(api::IMAGE_CLEAR, b"")?,
        Some(slots) if slots.trial == api::Trial::Returned => {
            let why =
                format!("{node} runs an older release, which forgets a rollback when it reboots");
            return Err(Error::refused(why));
        }
        _ => {}
    }
    say(&format!("{node} reports no rollback\n"));
    Ok(())
}

/// A node that the operator named.
struct Peer {
    /// Where it answered last.
    address: ApiAddress,
    /// Its other address, if the new image changes it.
    moved: Option<ApiAddress>,
    /// Its latest status.
    status: Option<Status>,
}

impl Peer {
    fn client(&self, login: &Login) -> Client {
        Client::new(vec![self.address.clone()], login)
    }
}

struct Upgrade<'a> {
    image: Image,
    server: Option<ServedDirectory>,
    login: &'a Login,
    allow_clear_text: bool,
}

impl Upgrade<'_> {
    /// What the operator must know about the configuration that the nodes will run.
    fn configuration_notes(&self, peers: &[Peer]) -> String {
        let Image { configuration, warnings, key, .. } = &self.image;
        let replaced = peers.iter().find_map(|peer| {
            configuration.as_ref()?.replaces(&peer.client(self.login), peer.status.as_ref()?, key)
        });
        [warnings.clone(), replaced.unwrap_or_default(), self.overridden(peers, NewImage::Planned)]
            .concat()
    }

    /// Says what becomes of the deployed versions, and asks before one may go backwards. The file's
    /// time shows that an image is older than a deploy, but not the opposite: it may be a copy.
    fn protect_deploys(
        &self,
        args: &Update,
        path: &Path,
        statuses: &[&Status],
    ) -> Result<(), Error> {
        let Some(configuration) = &self.image.configuration else { return Ok(()) };
        let written = path.metadata().and_then(|file| file.modified()).ok();
        let written = written.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let all = statuses.iter().flat_map(|status| configuration.deploys(status));
        for (name, time, effect) in all.unique_by(|(name, ..)| *name) {
            let deploy = format!("the version of {name} that was deployed {}", format_minute(time));
            let precedence::DeployOutcome::Replaced { by_older } = effect else {
                say(&format!("note: {deploy} stays, because the image has an older one\n"));
                continue;
            };
            say(&format!("note: the image replaces {deploy} by its own\n"));
            let is_older = by_older || written.is_some_and(|written| written.as_secs() < time);
            let is_accepted = if args.replace_deploys {
                true
            } else if std::io::stdin().is_terminal() {
                ask_yes_no("Replace it?")
            } else {
                !is_older
            };
            if !is_accepted {
                return Err(Error::refused(format!("{name} could go back to an older version, so nothing was changed"))
                    .hint("build the image from the current files, for old packages with --lock; or add --replace-deploys"));
            }
        }
        Ok(())
    }

    fn overridden(&self, peers: &[Peer], image: NewImage) -> String {
        let statuses: Vec<_> = peers.iter().filter_map(|peer| peer.status.as_ref()).collect();
        let configuration = self.image.configuration.as_ref();
        configuration.map_or(String::new(), |own| own.overridden(&statuses, image))
    }

    /// Polls all nodes at once, so that a silent one does not age the other reports much.
    fn poll(&self, peers: &mut [Peer]) -> Result<Vec<Option<Report>>, Error> {
        scope(|scope| {
            let polls = peers.iter_mut().map(|peer| scope.spawn(|| self.report(peer)));
            let polls: Vec<_> = polls.collect();
            let join = |poll: std::thread::ScopedJoinHandle<'_, _>| {
                poll.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            polls.into_iter().map(join).collect()
        })
    }

    /// Polls one node. `None` if it does not answer, or has not reported its image yet.
    fn report(&self, peer: &mut Peer) -> Result<Option<Report>, Error> {
        let known = peer.status.as_ref().map(|status| (&status.cluster, &status.node));
        let status = match peer.client(self.login).status() {
            Ok(status)
                if known.is_none_or(|identity| identity == (&status.cluster, &status.node)) =>
            {
                status
            }
            Ok(_) | Err(RequestError::Unreachable(_)) => {
                if let Some(other) = &mut peer.moved {
                    std::mem::swap(other, &mut peer.address);
                }
                return Ok(None);
            }
            Err(failure) => return Err(failure.into()),
        };
        let name = &status.node;
        let Some(slots) = &status.image else {
            let error = Error::refused(format!("{name} did not boot from a kodo.img"))
                .hint("write one to its disk first, with `kodo image --to /dev/sdX`");
            // A node that has just booted may answer before it has reported its image.
            return if known.is_some() { Ok(None) } else { Err(error) };
        };
        if (slots.slot == NETWORK) != self.server.is_some() && !slots.slot.is_empty() {
            return Err(Error::refused(match self.server {
                Some(_) => format!("{name} boots from its own disk: leave out --served"),
                None => format!(
                    "{name} boots over the network: run this on the host of `kodo boot-server DIR`, \
                     with --served DIR"
                ),
            }));
        }
        if known.is_none()
            && let Ok(present) = peer.address.to_string().parse()
        {
            peer.moved = self.image.new_address(name, present).map(ApiAddress::at);
        }
        let report = Report::new(&status, slots);
        peer.status = Some(status);
        Ok(Some(report))
    }

    /// Carries out a request of the state machine on one node.
    fn send(&self, peer: &Peer, request: Request, progress: &mut Progress) -> Outcome {
        let Some(status) = &peer.status else {
            return Outcome::Lost("it never answered".to_owned());
        };
        let client = peer.client(self.login);
        let local =
            |done: Result<(), String>| done.map_or_else(Outcome::Refused, |()| Outcome::Done);
        outcome(match (request, &self.server) {
            (Request::Upload, Some(server)) => return local(server.offer(&status.node)),
            (Request::Clear, Some(server)) => return local(server.withdraw(&status.node)),
            (Request::Upload, None) => {
                *progress = Progress::new();
                return self.upload(peer, status).err().unwrap_or(Outcome::Done);
            }
            (Request::Clear, None) => client.post(api::IMAGE_CLEAR, b""),
            (Request::Check, _) => client.post(&format!("{}?check=true", api::IMAGE_REBOOT), b""),
            (Request::Reboot, _) => client.post(api::IMAGE_REBOOT, b""),
            (Request::Halt, _) => {
                client.order(&OperatorCommand::Halt { kind: HaltKind::Reboot }).map(drop)
            }
            (Request::Drain, _) => return drain(&client, status),
        })
    }

    fn upload(&self, peer: &Peer, status: &Status) -> Result<(), Outcome> {
        let client = peer.client(self.login);
        let name = &status.node;
        let sealed = status.image.as_ref().is_some_and(|slots| slots.guarded);
        if !sealed && !self.allow_clear_text {
            return Err(Outcome::Refused(format!(
                "it claims to run release 0.1.0, which needs the image and its secrets in clear \
                 text; nothing was sent\n  try: if {name} does run that release, add \
                 --allow-clear-text; if not, another host answers at {}",
                peer.address
            )));
        }
        if !sealed {
            self.check_key(peer)?;
            eprintln!(
                "kodo: warning: {name} runs a release that cannot receive a sealed image. The \
                 image, with the cluster key and all other secrets in it, is sent in clear text.\n  \
                 try: if anybody else can read this network, change the key and the other secrets \
                 once all nodes are updated: see docs/operate/key-rotation.md"
            );
        }
        let begun = Instant::now();
        let mut progress = Progress::new();
        let signer = upload_key(&self.image.key, status);
        let total = self.image.bytes.len().div_ceil(PART);
        for (n, part) in self.image.bytes.chunks(PART).enumerate() {
            if n % 10 == 0 {
                progress.say(&format!("{name}: uploaded {n} of {total} MB"), begun.elapsed());
            }
            let at = (n * PART) as u64;
            let nonce = random().map_err(|error| Outcome::Refused(error.to_string()))?;
            let body = if sealed { seal(part, at, &signer, nonce) } else { part.to_vec() };
            client
                .post::<()>(&format!("{}?at={at}", api::IMAGE), &body)
                .map_err(outcome_of_failure)?;
        }
        client.post(api::IMAGE_START, b"").map_err(outcome_of_failure)
    }

    /// An older node overwrites its rollback slot before it checks the signature. So this tests
    /// first whether it accepts the token that nodes derive from the image's key.
    fn check_key(&self, peer: &Peer) -> Result<(), Outcome> {
        let mut member = self.login.clone();
        member.token = member_token(&self.image.key).into();
        match peer.client(&member).get::<api::ActiveConfiguration>(api::ACTIVE) {
            Err(RequestError::Unauthorised(..)) => Err(Outcome::Refused(
                "the image belongs to another cluster: this node does not have its key".to_owned(),
            )),
            answer => answer.map(drop).map_err(outcome_of_failure),
        }
    }
}

/// Moves the groups of an older node away, because its own handover at a reboot loses requests. A
/// group keeps an operator's lasting preference, which a move would replace.
fn drain(client: &Client, status: &Status) -> Outcome {
    let mut moved = false;
    for group in report::held(status) {
        let prefer = group.placement.as_ref().and_then(|facts| facts.prefer.as_ref());
        let mut others = status.nodes.iter().filter(|node| node.name != status.node);
        let moves = |node: &api::Node| {
            let group = group.name.clone();
            let node = node.name.clone();
            client.order(&OperatorCommand::Move { group, node, once: true }).is_ok()
        };
        moved |= prefer.is_none_or(|prefer| prefer.once) && others.any(moves);
    }
    if moved { Outcome::Done } else { Outcome::Refused("no group can be moved".to_owned()) }
}

fn outcome(result: Result<(), RequestError>) -> Outcome {
    result.map_or_else(outcome_of_failure, |()| Outcome::Done)
}

fn outcome_of_failure(failure: RequestError) -> Outcome {
    match failure {
        RequestError::Refused(_, error) => Outcome::Refused(error.error),
        RequestError::Uncertain(_, why) => Outcome::Lost(why),
        RequestError::Unreachable(_) => Outcome::Lost("it does not answer".to_owned()),
        other => Outcome::Refused(other.to_string()),
    }
}
