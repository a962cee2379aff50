//! Formats events for people: one line each, with the file's names and the evidence.
//!
//! A line names the event first, then the reason. Times are in milliseconds.

mod verdict;

use core::fmt::{Result, Write};

use crate::config::{Config, SplitBrain};
use crate::operator::RegisterKey;
use crate::placement::Reasons;
use crate::surface::{
    ActionReason, AssignmentCause, Command, DiskFailure, Event, Health, PathEvidence, PathState,
    PeerLossEvidence, RejectReason, ReleaseProof, ResetReason,
};
use crate::types::{BootId, GroupId, NodeId, NodeSet, Now, PathId, ResourceId};
use crate::witness::{GrantHolder, WitnessVerdict};

impl Event {
    /// Writes the event as one line, with the names and bounds of `config`. That must be the file
    /// that was active when the engine queued the event, see [`crate::surface::Effect::Adopted`].
    ///
    /// # Errors
    /// Only errors of `out`.
    pub fn text(&self, config: &Config, out: &mut impl Write) -> Result {
        TextWriter { config, out }.event(self)
    }
}

struct TextWriter<'a, W> {
    config: &'a Config,
    out: &'a mut W,
}

impl<W: Write> TextWriter<'_, W> {
    #[allow(
        clippy::too_many_lines,
        reason = "one line per event; splitting it would hide the list"
    )]
    fn event(&mut self, event: &Event) -> Result {
        match *event {
            Event::Path { peer, path, state } => {
                self.node(peer)?;
                self.put(": path ")?;
                self.path(path)?;
                self.put(match state {
                    PathState::Up => " is up",
                    PathState::OneWay => " works in one direction only",
                    PathState::Down => " is down",
                })
            }
            Event::Carrier { path, up } => {
                self.path(path)?;
                self.put(if up { ": carrier" } else { ": no carrier" })
            }
            Event::Health { health } => self.put(match health {
                Health::Green => "this node is healthy again",
                Health::Yellow => "this node is under strain (health yellow)",
                Health::Red => "this node is unhealthy (health red)",
            }),
            Event::Reachable { yes, ping } => {
                self.put(if yes {
                    "clients can reach this node"
                } else {
                    "clients cannot reach this node"
                })?;
                self.ping(ping)
            }
            Event::Heard { peer, boot, uptime } => {
                self.node(peer)?;
                self.put(" is reachable")?;
                self.incarnation(boot, uptime)
            }
            Event::Late { peer, silent } => {
                self.node(peer)?;
                self.exceeded_limit(
                    ": late, silent",
                    silent,
                    "warntime",
                    self.config.timing.warntime,
                )
            }
            Event::Back { peer, silent } => {
                self.node(peer)?;
                self.put(" is reachable again after ")?;
                self.ms(silent)
            }
            Event::Dead { peer, evidence } => {
                self.node(peer)?;
                self.put(if evidence.gone == ReleaseProof::Left {
                    " is off: "
                } else {
                    " is dead: "
                })?;
                self.evidence(&evidence)
            }
            Event::Restarted { peer, old, new, uptime, silent } => {
                self.node(peer)?;
                write!(self.out, " restarted (boot {:016x} after {:016x}): up for ", new.0, old.0)?;
                self.ms(uptime)?;
                self.put(", previous boot silent for ")?;
                self.ms(silent)
            }
            Event::Twin { node, kept, refused } => {
                self.put("duplicate identity: two machines are ")?;
                self.node(node)?;
                write!(self.out, ": boot {:016x} stays, boot {:016x} is refused", kept.0, refused.0)
            }
            Event::Refused { yes: true, other } => {
                write!(self.out, "duplicate identity: another machine is ")?;
                self.node(self.config.me)?;
                write!(
                    self.out,
                    " (boot {:016x}) and was there first: releasing all groups",
                    other.0
                )
            }
            Event::Refused { yes: false, .. } => {
                self.put("the other machine with this identity is gone: rejoining the cluster")
            }
            Event::OtherFile { peer, yes: true, hash } => {
                self.node(peer)?;
                write!(
                    self.out,
                    " runs another cluster file ({hash:016x}, here {:016x}): ",
                    self.config.file_hash
                )?;
                self.put("failover still works, planned moves are suspended")
            }
            Event::OtherFile { peer, .. } => {
                self.node(peer)?;
                self.put(" runs the same cluster file again")
            }
            Event::Staged { hash } => {
                write!(self.out, "a new cluster file ({hash:016x}) is staged: ")?;
                self.put("waiting for the command to activate it")
            }
            Event::Parts { group } => {
                self.group(group)?;
                self.put(": stops, the new cluster file changes it; it restarts once that file is active")
            }
            Event::Adopted { hash, before } => {
                write!(self.out, "activated cluster file {hash:016x}, replacing {before:016x}")
            }
            Event::Withdrawn { unready } => {
                self.put(
                    "activation of the new cluster file is cancelled, the old file stays active: ",
                )?;
                if unready.is_empty() {
                    return self.put("another file was requested, or a node did not respond");
                }
                self.nodes(unready)?;
                self.put(" did not get ready; check the log there, then run `kodo apply` again")
            }
            Event::Stalled { gap } => {
                self.put("this node stalled for ")?;
                self.ms(gap)?;
                self.put(": heartbeats missed in that time do not count")
            }
            Event::Waiting { until } => {
                write!(
                    self.out,
                    "waiting for the other nodes until {}.{:03} s",
                    until.as_secs(),
                    until.subsec_millis()
                )
            }
            Event::Alone { evidence } => {
                self.put("deciding alone: ")?;
                self.evidence(&evidence)
            }
            Event::NoEvidence { peer, ping } => {
                self.node(peer)?;
                self.put(" is silent, but nothing proves that this node is not the one cut off")?;
                self.ping(ping)
            }
            Event::NoQuorum { heard, votes, of } => {
                write!(self.out, "no quorum: {votes} of {of} votes are reachable (")?;
                self.nodes(heard)?;
                self.put(")")
            }
            Event::CutOff { group, yes } => {
                self.group(group)?;
                self.put(if yes {": this node reaches no server of a balancer or route, and another node does: it gives way; see `kodo balancer` here"} else {": this node takes clients again: no other node reaches more servers"})
            }
            Event::Unguarded { group, granted } => {
                self.group(group)?;
                self.put(": may not run here, it is guarded and ")?;
                match granted {
                    Some(granted) => {
                        self.put("the watchdog fires only after ")?;
                        self.ms(granted)
                    }
                    None => self.put("this node has no watchdog"),
                }
            }
            Event::LeftOut { epoch } => write!(
                self.out,
                "the other nodes excluded this node: leaving view {epoch} and rejoining"
            ),
            Event::View { epoch, members } => {
                write!(self.out, "view {epoch}: ")?;
                self.nodes(members)
            }
            Event::Unanswered { peer, epoch } => {
                self.node(peer)?;
                write!(self.out, " did not answer the proposal of view {epoch}")
            }
            Event::Plan { group, to, cause, reasons } => {
                self.group(group)?;
                self.put(": goes to ")?;
                self.nodes(to)?;
                self.put(match cause {
                    AssignmentCause::Start => " (first start)",
                    AssignmentCause::Failover => " (failover)",
                    AssignmentCause::Failback => " (failback to a preferred node)",
                    AssignmentCause::Move => " (operator command)",
                    AssignmentCause::Health => " (its node is unreachable for clients)",
                    AssignmentCause::Displaced => " (it makes room, or follows another group)",
                })?;
                self.reasons(&reasons)
            }
            Event::Takeover { group, from, epoch, evidence } => {
                self.group(group)?;
                self.put(": taking over from ")?;
                self.node(from)?;
                write!(self.out, " (epoch {epoch}): ")?;
                self.evidence(&evidence)
            }
            Event::Starting { group, epoch, reason } => {
                self.group(group)?;
                write!(self.out, ": starting (epoch {epoch}, ")?;
                self.reason(reason)?;
                self.put(")")
            }
            Event::Awaits { group, first } => {
                self.group(group)?;
                self.put(": waiting for group ")?;
                self.group(first)
            }
            Event::Started { group, took } => {
                self.group(group)?;
                self.put(": started in ")?;
                self.ms(took)
            }
            Event::Stopping { group, reason } => {
                self.group(group)?;
                self.put(": stopping (")?;
                self.reason(reason)?;
                self.put(")")
            }
            Event::Released { group, epoch } => {
                self.group(group)?;
                write!(self.out, ": released (epoch {epoch})")
            }
            Event::Stopped { group } => {
                self.group(group)?;
                self.put(": stopped")
            }
            Event::Superseded { group, epoch, by, newer } => {
                self.group(group)?;
                self.put(": giving way to ")?;
                self.node(by)?;
                write!(
                    self.out,
                    ", which took over (epoch {newer}) while this node held it (epoch {epoch})"
                )
            }
            Event::Conflict { group, peer, ours, theirs } => {
                self.group(group)?;
                self.put(": split brain, also active on ")?;
                self.node(peer)?;
                write!(self.out, " (epoch {theirs}, here {ours}): giving way")
            }
            Event::Kept { group, from } => {
                self.group(group)?;
                self.put(": kept, ")?;
                self.node(from)?;
                self.put(" gives way; announcing again")
            }
            Event::LeaseEnded { peer, ping, late } => {
                self.put("the lease expired: ")?;
                match peer {
                    Some(silent) => {
                        self.put("last heartbeat ")?;
                        self.ms(silent)?;
                        self.put(" ago")?;
                    }
                    None => self.put("no heartbeat received")?,
                }
                self.ping(ping)?;
                if late.is_zero() {
                    return self
                        .put("; this node ran on time, so the network or another node was late");
                }
                self.put("; this node was ")?;
                self.ms(late)?;
                self.put(" late")
            }
            Event::Resumed { group, epoch } => {
                self.group(group)?;
                write!(self.out, ": resuming, because no other node has taken over (epoch {epoch})")
            }
            Event::Abstains { peer } => {
                self.node(peer)?;
                self.put(" is silent; this node can start no group, so it does not request the witness's vote")
            }
            Event::Unmet { peer, off: true } => {
                self.node(peer)?;
                self.put(" is powered off: this node starts without it")
            }
            Event::Unmet { peer, off: false } => {
                self.node(peer)?;
                self.put(" has not joined since this node booted, and may be serving: it is not fenced. If it is not serving, run `kodo fence ")?;
                self.node(peer)?;
                self.put(" off --file FILE`")
            }
            Event::Overridden { key, by } => {
                self.put(match key {
                    RegisterKey::Standby(_) | RegisterKey::Quarantine(_) => {
                        "a `kodo standby` or `online`"
                    }
                    RegisterKey::Prefer(_) => "a `kodo move`",
                    RegisterKey::Maintenance => "a `kodo maintenance`",
                    RegisterKey::Unmanaged(_) => "a `kodo manage` or `unmanage`",
                    RegisterKey::File | RegisterKey::Cleanup(_) | RegisterKey::Mark(_) => {
                        "a command"
                    }
                })?;
                self.put(" on this node was overridden by one given to ")?;
                self.node(by)?;
                self.put(
                    " while the nodes were apart: check `kodo status`, and repeat it if necessary",
                )
            }
            Event::Failed { resource, failures, threshold } => {
                self.resource(resource)?;
                if failures > threshold {
                    write!(self.out, ": failed ({failures} times; the threshold is {threshold})")
                } else {
                    write!(self.out, ": failed ({failures} of {threshold})")
                }
            }
            Event::Recovered { resource } => {
                self.resource(resource)?;
                self.put(": runs again")
            }
            Event::StartFailed { resource, overdue } => {
                self.resource(resource)?;
                self.put(if overdue { ": start timed out" } else { ": start failed" })
            }
            Event::EarlyStartFailed { resource } => {
                self.resource(resource)?;
                self.put(": start failed; trying once more without `start_early`")
            }
            Event::StopBlocked { group, resource } => {
                self.group(group)?;
                self.put(" is blocked: ")?;
                self.resource(resource)?;
                self.put(" could not be stopped; it stays as it is until `kodo cleanup ")?;
                self.group(group)?;
                self.put("`")
            }
            Event::Obstructed { resource } => {
                self.resource(resource)?;
                self.put(
                    ": address conflict with a foreign host; not bound here until that host is gone",
                )
            }
            Event::Banned { group, until: Some(until) } => {
                self.group(group)?;
                write!(
                    self.out,
                    ": banned from this node until uptime {}.{:03} s",
                    until.as_secs(),
                    until.subsec_millis()
                )
            }
            Event::Banned { group, until: None } => {
                self.group(group)?;
                self.put(": ban lifted")
            }
            Event::Retrying { group, attempt } => {
                self.group(group)?;
                write!(
                    self.out,
                    ": ban lifted for retry {attempt}, because no other node can serve"
                )
            }
            Event::HeldDown { group, maintenance: true } => {
                self.group(group)?;
                self.put(": stays down because maintenance is on; run `kodo maintenance off`")
            }
            Event::HeldDown { group, maintenance: false } => {
                self.group(group)?;
                self.put(": stays down because it is unmanaged; run `kodo manage ")?;
                self.group(group)?;
                self.put("`")
            }
            Event::NoEligible { group, kept, reasons } => {
                self.group(group)?;
                self.put(": no node may run it")?;
                if let Some(node) = kept {
                    self.put(", ")?;
                    self.node(node)?;
                    self.put(" keeps it")?;
                }
                self.reasons(&reasons)
            }
            Event::Quarantined { node, exits } => {
                self.node(node)?;
                write!(
                    self.out,
                    " crashed {exits} times and is in quarantine: it runs no group that another node can run, until `kodo online "
                )?;
                self.node(node)?;
                self.put("`")
            }
            Event::ReplicaOld { group, yes: true } => {
                self.group(group)?;
                self.put(": may not start here: the local replica is missing or may be outdated")
            }
            Event::ReplicaOld { group, yes: false } => {
                self.group(group)?;
                self.put(": the local replica is usable")
            }
            Event::ReplicaWaits { group, .. } if self.config.split_brain == SplitBrain::Fence => {
                self.group(group)?;
                self.put(": the other replica is unreachable; writes are paused until its node answers or is fenced")
            }
            Event::ReplicaWaits { group, left } => {
                self.group(group)?;
                self.put(": the other replica is unreachable; writes are paused for ")?;
                self.ms(left)?;
                self.put(", until its node can no longer take over")
            }
            Event::ReplicaAlone { group } => {
                self.group(group)?;
                self.put(
                    ": running degraded on the local replica; the other replica is now outdated",
                )
            }
            Event::Fencing { peer } => {
                self.node(peer)?;
                self.put(" is silent and may still be active: fencing it (power off)")
            }
            Event::Fenced { peer, off: true } => {
                self.node(peer)?;
                self.put(" was fenced: it is powered off")
            }
            Event::Fenced { peer, off: false } => {
                self.node(peer)?;
                self.put(
                    " could not be fenced: its groups do not fail over until fencing succeeds, ",
                )?;
                self.put(
                    "or until you have made sure that it is off and run `kodo takeover-anyway`",
                )
            }
            Event::Commanded { command } => self.command(command),
            Event::Restored { settings, serial } => write!(
                self.out,
                "state partition: restored {settings} operator settings (table {serial})"
            ),
            Event::ImageFile => self.put(
                "state partition: another cluster file was active before this boot, but the \
                 image's file runs now; apply that file again, and install an image that has it",
            ),
            Event::Disk { trouble } => self.disk(trouble),
            Event::DiskWorks => {
                self.put("state partition: works again; operator settings are stored")
            }
            Event::Left => self.put("left the cluster gracefully"),
            Event::Watchdog { granted } => {
                self.put("hardware watchdog fires after ")?;
                self.ms(granted)
            }
            Event::Rejected { reject, path, total } => {
                self.path(path)?;
                write!(self.out, ": frame rejected, {} ({total} so far)", reject_text(reject))
            }
            Event::Witness { yes: true, .. } => self.put("the witness answers"),
            Event::Witness { yes: false, silent } => {
                self.put("the witness does not answer")?;
                self.last_answer_age(silent)
            }
            Event::WitnessRestarted => {
                self.put("the witness was restarted: it does not vote during its hold-off")
            }
            Event::WitnessAnswered { word, holder } => self.witness_verdict(word, holder),
            Event::WitnessRejected { reject, total } => write!(
                self.out,
                "witness: answer rejected, {} ({total} frames so far)",
                reject_text(reject)
            ),
            Event::Reset { fatal, resource } => {
                self.put("resetting this node: ")?;
                if let Some(resource) = resource {
                    self.resource(resource)?;
                    self.put(": ")?;
                }
                write!(
                    self.out,
                    "{} (fatal {})",
                    match fatal {
                        ResetReason::StopFailed => "could not be stopped in time",
                        ResetReason::ReleaseOverdue => "its resources were not released in time",
                        ResetReason::HelperLost => "a privileged helper was lost",
                        ResetReason::DiskLost => "its disk has failed, or was taken away",
                        ResetReason::VolumeFrozen =>
                            "its writes are paused and this node must give it up, so it cannot be unmounted",
                        ResetReason::RequestLost => "DRBD has lost a request",
                        ResetReason::Drill => "drill requested by an operator",
                    },
                    fatal as u8
                )
            }
            Event::Dropped { lines } => write!(self.out, "{lines} log lines were dropped"),
        }
    }

    fn reasons(&mut self, reasons: &Reasons) -> Result {
        if reasons.is_empty() {
            return Ok(());
        }
        self.put("; ")?;
        reasons.text(self.config, self.out)
    }

    /// `silent 2004 ms >= deadtime 2000 ms; crossover no carrier, lan silent; ping answered 120 ms
    /// ago`
    fn evidence(&mut self, evidence: &PeerLossEvidence) -> Result {
        match (evidence.gone, evidence.silent) {
            (ReleaseProof::Silent, None) => {
                self.put("never seen, waited ")?;
                self.ms(self.config.timing.initdead)?;
            }
            (ReleaseProof::Silent, Some(silent)) if silent < self.config.timing.deadtime => {
                self.put("last heartbeat ")?;
                self.ms(silent)?;
                self.put(" ago, but not a member")?;
            }
            (ReleaseProof::Silent, Some(silent)) => {
                self.exceeded_limit("silent", silent, "deadtime", self.config.timing.deadtime)?;
            }
            (ReleaseProof::Restarted, _) => self.put("it rebooted and holds nothing")?,
            (ReleaseProof::Left, _) => self.put("it shut down gracefully")?,
            (ReleaseProof::Fenced, _) => self.put("it was fenced")?,
            (ReleaseProof::DeclaredDead, _) => self.put("an operator declared it dead")?,
        }
        let mut separator = "; ";
        for (n, path) in evidence.paths.iter().enumerate().take(self.config.paths.len()) {
            let state = match path {
                PathEvidence::Elsewhere => continue,
                PathEvidence::NoCarrier => " no carrier",
                PathEvidence::Silent => " silent",
                PathEvidence::OneWay => " one-way",
                PathEvidence::Up => " up",
            };
            self.put(separator)?;
            self.path(PathId::from_index(n))?;
            self.put(state)?;
            separator = ", ";
        }
        if self.config.pings {
            self.ping(evidence.ping)?;
        }
        Ok(())
    }

    fn command(&mut self, command: Command) -> Result {
        self.put("operator: ")?;
        match command {
            Command::Standby(node, on) => {
                self.put(if on { "standby " } else { "online " })?;
                self.node(node)
            }
            Command::Maintenance(on) => {
                self.put(if on { "maintenance on" } else { "maintenance off" })
            }
            Command::Manage(group, on) => {
                self.put(if on { "manage " } else { "unmanage " })?;
                self.group(group)
            }
            Command::Move(group, node, once) => {
                self.put("move ")?;
                self.group(group)?;
                self.put(" to ")?;
                self.node(node)?;
                self.put(if once { " once" } else { "" })
            }
            Command::Shrink => self.put("shrink"),
            Command::TakeoverAnyway => self.put("takeover-anyway"),
            Command::Cleanup(group) => {
                self.put("cleanup ")?;
                self.group(group)
            }
            Command::Mark(tag, true) => write!(self.out, "set mark {tag:08x}"),
            Command::Mark(tag, false) => write!(self.out, "clear mark {tag:08x}"),
            Command::Leave => self.put("leave"),
            Command::Adopt(hash) => write!(self.out, "activate cluster file {hash:016x}"),
        }
    }

    /// The failure, and its remedy.
    fn disk(&mut self, trouble: DiskFailure) -> Result {
        self.put("state partition: ")?;
        match trouble {
            DiskFailure::Unread(waited) => {
                self.put("not found or not read for ")?;
                self.ms(waited)?;
                self.put(
                    "; `kodo disk` lists the partitions, and `kodo disk install` makes this one",
                )?;
            }
            DiskFailure::Foreign => {
                self.put("contains foreign data and is not used; clear it with `kodo disk erase --partition`, or name another partition")?;
            }
            DiskFailure::Unreadable => {
                return self.put("cannot be read (corrupt, of another cluster, or signed with an earlier key): stored operator settings are lost, and it is rewritten");
            }
            DiskFailure::Overdue(waited) => {
                self.put("a write is not confirmed for ")?;
                self.ms(waited)?;
                self.put("; check the disk")?;
            }
            DiskFailure::Refused(errno) => {
                write!(self.out, "the kernel refused a write with errno {errno}; check the disk")?;
            }
            DiskFailure::Gone => self.put("it disappeared; check the disk")?,
        }
        self.put(". Until it works, operator settings on this node do not survive a power loss")
    }

    /// Appends how long ago the last answer came, or that none has come since the boot.
    fn last_answer_age(&mut self, silent: Option<Now>) -> Result {
        let Some(silent) = silent else {
            return self.put(", and never has since boot");
        };
        self.put("; the last answer came ")?;
        self.ms(silent)?;
        self.put(" ago")
    }

    fn witness_verdict(&mut self, word: WitnessVerdict, holder: Option<GrantHolder>) -> Result {
        match word {
            WitnessVerdict::Granted => self.put("the witness votes for this node"),
            WitnessVerdict::Idle => self.put("the witness's vote was not requested"),
            WitnessVerdict::Unproven => self.put("the witness requires a fresh request"),
            WitnessVerdict::Taken => {
                self.put("the witness votes for ")?;
                match holder {
                    Some(GrantHolder { node, left }) => {
                        self.node(node)?;
                        write!(self.out, ", for {left} ms more")
                    }
                    None => self.put("another node"),
                }
            }
            WitnessVerdict::HoldingOff(left) => {
                write!(self.out, "the witness has just started and does not vote for {left} ms more")
            }
            WitnessVerdict::WaitTooLong => self.put(
                "the witness can never vote: its hold-off is shorter than this cluster's failover wait W; restart it with a longer --hold-off",
            ),
        }
    }

    fn put(&mut self, text: &str) -> Result {
        self.out.write_str(text)
    }

    fn ms(&mut self, time: Now) -> Result {
        write!(self.out, "{} ms", time.as_millis())
    }

    fn exceeded_limit(&mut self, what: &str, actual: Now, name: &str, bound: Now) -> Result {
        write!(self.out, "{what} {} ms >= {name} {} ms", actual.as_millis(), bound.as_millis())
    }

    fn ping(&mut self, age: Option<Now>) -> Result {
        match age {
            Some(age) => {
                self.put("; ping answered ")?;
                self.ms(age)?;
                self.put(" ago")
            }
            None if self.config.pings => self.put("; ping never answered"),
            None => Ok(()),
        }
    }

    fn incarnation(&mut self, boot: BootId, uptime: Now) -> Result {
        write!(self.out, " (boot {:016x}, up for ", boot.0)?;
        self.ms(uptime)?;
        self.put(")")
    }

    fn nodes(&mut self, nodes: NodeSet) -> Result {
        for (n, node) in nodes.iter().enumerate() {
            if n > 0 {
                self.put(", ")?;
            }
            self.node(node)?;
        }
        Ok(())
    }

    fn node(&mut self, node: NodeId) -> Result {
        match self.config.nodes.get(node.index()) {
            Some(name) => self.out.write_str(name),
            None => write!(self.out, "node #{}", node.0),
        }
    }

    fn path(&mut self, path: PathId) -> Result {
        match self.config.paths.get(path.index()) {
            Some(path) => self.out.write_str(&path.name),
            None => write!(self.out, "path #{}", path.0),
        }
    }

    fn group(&mut self, group: GroupId) -> Result {
        match self.config.groups.get(group.index()) {
            Some(group) => self.out.write_str(&group.name),
            None => write!(self.out, "group #{}", group.0),
        }
    }

    fn resource(&mut self, resource: ResourceId) -> Result {
        match self.config.resources.get(resource.index()) {
            Some(resource) => self.out.write_str(&resource.name),
            None => write!(self.out, "resource #{}", resource.0),
        }
    }

    fn reason(&mut self, reason: ActionReason) -> Result {
        self.put(match reason {
            ActionReason::Start => "first start",
            ActionReason::Failover => "failover",
            ActionReason::Failback => "failback",
            ActionReason::Move => "moved",
            ActionReason::Recover => "restart in place",
            ActionReason::Yield => "giving way",
            ActionReason::Shutdown => "shutdown",
        })
    }
}

fn reject_text(reject: RejectReason) -> &'static str {
    match reject {
        RejectReason::Malformed => "malformed",
        RejectReason::OtherCluster => "from another cluster",
        RejectReason::Forged => "not signed with an accepted key",
        RejectReason::WrongPath => "sent on another path",
        RejectReason::Own => "sent by this node",
        RejectReason::Replayed => "replayed",
        RejectReason::Stale => "stale",
        RejectReason::Twin => "from a duplicate node",
    }
}
