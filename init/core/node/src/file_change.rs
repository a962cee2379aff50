//! Changing the cluster file on a node: arrange its tables, stage it, activate it.
//!
//! Services, VIPs and resources keep their ids, which are positions in tables, so that running ones
//! are not disturbed. [`Config::assign_slots`] arranges the new file's tables after those of the
//! active file. [`Node`] checks the result and stages it. The engine decides when it becomes
//! active.

use heapless::Vec;
use kodo_engine::config::{Exclusivity, Resource};
use kodo_engine::{Now, ResourceId, limits as engine, staging};
use kodo_netstack::config::{VipConfig, Vips};
use kodo_resource::vip::VipEvent;

use crate::config::{Config, NodeStagingError, ResourceTarget};
use crate::fact::LogClass;
use crate::ids::{ServiceId, Token};
use crate::io::{Output, VipIndex};
use crate::limits;
use crate::node::Node;

/// The ids that a new file's services get, in the order of that file.
pub type ServiceSlots = Vec<ServiceId, { limits::SERVICES }>;

impl Config {
    /// Arranges the tables of a new file, which are in the order of that file, so that each service
    /// and VIP keeps its id from `running`. A renamed VIP is recognised by its addresses. A removed
    /// resource keeps its entry, but belongs to no group; a VIP has no addresses then, and the next
    /// file may use its entry. New ones come last.
    ///
    /// # Errors
    /// [`NodeStagingError::Full`], or [`NodeStagingError::Tables`] when the tables contradict each
    /// other.
    pub fn assign_slots(&mut self, running: &Config) -> Result<ServiceSlots, NodeStagingError> {
        if !self.is_consistent() {
            return Err(NodeStagingError::Tables);
        }
        let mut arranged = running.clone();
        let mut slots: Vec<usize, { engine::RESOURCES }> = Vec::new();
        let mut services = ServiceSlots::new();
        // Give each of this file's resources a slot.
        for (n, resource) in self.engine.resources.iter().enumerate() {
            let mut resource = resource.clone();
            if let Exclusivity::Promoted(of) = &mut resource.exclusivity {
                let service = slots.get(of.index()).ok_or(NodeStagingError::Tables)?;
                *of = ResourceId::from_index(*service);
            }
            let slot = running.slot_of(&resource, self, n, &slots);
            let slot = arranged.put_resource(slot, resource, self, n)?;
            if let ResourceTarget::Service(service) = arranged.resources[slot] {
                services.push(service).map_err(|_| NodeStagingError::Full)?;
            }
            slots.push(slot).map_err(|_| NodeStagingError::Full)?;
        }
        // Translate all references from this file's positions to slots.
        for group in &mut self.engine.groups {
            for member in &mut group.members {
                *member = ResourceId::from_index(slots[member.index()]);
            }
        }
        self.netstack.vips =
            self.arrange_vips(running, &mut arranged, &slots).ok_or(NodeStagingError::Full)?;
        // Move the bit of each service to its slot.
        let numbered = services.iter().enumerate();
        for set in [&mut self.backups, &mut self.proxies] {
            *set = numbered.clone().map(|(at, slot)| (*set >> at & 1) << slot.0).sum();
        }
        self.engine.resources = arranged.engine.resources;
        self.resources = arranged.resources;
        self.supervisor.services = arranged.supervisor.services;
        Ok(services)
    }

    /// The table of this file's VIPs in their `arranged` slots. Decides which of the running ones
    /// are redefined, and so must stop first: those that change their port, or lose an address to
    /// another VIP, which may be on another node. All other addresses come and go while they run.
    fn arrange_vips(
        &self,
        running: &Config,
        arranged: &mut Config,
        slots: &[usize],
    ) -> Option<Vips> {
        let old = &running.netstack.vips;
        let new = &self.netstack.vips;
        let mut vips = Vips::default();
        for (slot, target) in arranged.resources.iter().enumerate() {
            let ResourceTarget::Vip(index) = *target else { continue };
            let from =
                slots.iter().position(|known| *known == slot).and_then(|n| self.resources[n].vip());
            match from {
                Some(from) => vips.push(new.get(from)?, new.addresses(from).iter().copied())?,
                None => vips.push(VipConfig { standing: false, ..old.get(index)? }, [])?,
            }
            if let Some(previous) = old.get(index) {
                let mut others =
                    new.iter().map(|(other, _)| other).filter(|other| Some(*other) != from);
                let redefined = previous.port != vips.get(index)?.port
                    || previous.routed != vips.get(index)?.routed
                    || others.any(|other| overlap(old.addresses(index), new.addresses(other)));
                // A changed hash makes the engine stop the VIP first.
                let hash = running.engine.resources[slot].spec_hash;
                arranged.engine.resources[slot].spec_hash = hash.wrapping_add(redefined.into());
            }
        }
        Some(vips)
    }

    /// Puts the n-th resource of a file into this slot, or into a new one, and returns the slot.
    /// `resource` refers to other resources by their slots already.
    fn put_resource(
        &mut self,
        slot: Option<usize>,
        resource: Resource,
        file: &Config,
        n: usize,
    ) -> Result<usize, NodeStagingError> {
        let known = slot.map(|slot| self.resources[slot]);
        let target = match file.resources[n] {
            ResourceTarget::Service(from) => {
                let service = file.supervisor.services[usize::from(from.0)].clone();
                let at = match known {
                    Some(ResourceTarget::Service(id)) => Some(id.0),
                    _ => None,
                };
                ResourceTarget::Service(ServiceId(put_or_append(
                    &mut self.supervisor.services,
                    at,
                    service,
                )?))
            }
            ResourceTarget::Role(_) => {
                let promoted = match resource.exclusivity {
                    Exclusivity::Promoted(of) => self.resources.get(of.index()),
                    _ => None,
                };
                match promoted {
                    Some(ResourceTarget::Service(id)) => ResourceTarget::Role(*id),
                    _ => return Err(NodeStagingError::Tables),
                }
            }
            ResourceTarget::Volume(_) => match known {
                Some(target @ ResourceTarget::Volume(_)) => target,
                _ => return Err(NodeStagingError::Volumes),
            },
            ResourceTarget::Vip(_) => match known {
                Some(target @ ResourceTarget::Vip(_)) => target,
                _ => {
                    let count = self.resources.iter().filter_map(|resource| resource.vip()).count();
                    ResourceTarget::Vip(VipIndex(
                        count.try_into().map_err(|_| NodeStagingError::Full)?,
                    ))
                }
            },
        };
        let slot = slot.unwrap_or(self.resources.len());
        put_at(&mut self.engine.resources, slot, resource)?;
        put_at(&mut self.resources, slot, target)?;
        Ok(slot)
    }

    /// The position here of the n-th resource of a file, if it exists and is not in `taken`.
    fn slot_of(
        &self,
        wanted: &Resource,
        file: &Config,
        n: usize,
        taken: &[usize],
    ) -> Option<usize> {
        let free = |n: &usize| !taken.contains(n);
        let all = || (0..self.engine.resources.len()).filter(free);
        let same = |n: &usize| {
            let known = &self.engine.resources[*n];
            (&known.name, known.exclusivity) == (&wanted.name, wanted.exclusivity)
        };
        let Some(vip) = file.resources[n].vip() else {
            return all().find(same);
        };
        // A VIP may also take the slot of a VIP that this file no longer names: one with a common
        // address, or else one without addresses.
        let addresses = |n: &usize| Some(self.netstack.vips.addresses(self.resources[*n].vip()?));
        let is_name_in_file = |n: &usize| {
            let name = &self.engine.resources[*n].name;
            file.engine.resources.iter().any(|resource| resource.name == *name)
        };
        let not_in_file = || {
            all().filter(|n| {
                !is_name_in_file(n) && self.engine.resources[*n].exclusivity == wanted.exclusivity
            })
        };
        let renamed = |n: &usize| {
            addresses(n).is_some_and(|address| overlap(address, file.netstack.vips.addresses(vip)))
        };
        let retired = |n: &usize| addresses(n).is_some_and(<[_]>::is_empty);
        all()
            .find(same)
            .or_else(|| not_in_file().find(renamed))
            .or_else(|| not_in_file().find(retired))
    }

    /// Whether every resource has its VIP, service, role or volume, and every group member exists.
    fn is_consistent(&self) -> bool {
        let engine = &self.engine;
        let targets = &self.resources;
        let is_valid_target = |(resource, target): (&Resource, &ResourceTarget)| match *target {
            ResourceTarget::Vip(index) => {
                let vip = self.netstack.vips.get(index);
                let port =
                    vip.is_some_and(|vip| usize::from(vip.port.0) < self.netstack.ports.len());
                let is_shared = resource.exclusivity == Exclusivity::Shared
                    && vip.is_some_and(|vip| vip.routed);
                (resource.exclusivity == Exclusivity::Gated || is_shared) && port
            }
            ResourceTarget::Service(id) => {
                let known = usize::from(id.0) < self.supervisor.services.len();
                resource.exclusivity == Exclusivity::Shared && known
            }
            ResourceTarget::Role(id) => match resource.exclusivity {
                Exclusivity::Promoted(of) => {
                    targets.get(of.index()) == Some(&ResourceTarget::Service(id))
                }
                _ => false,
            },
            ResourceTarget::Volume(id) => {
                resource.exclusivity.is_data() && usize::from(id.0) < limits::VOLUMES
            }
        };
        let is_duplicate = |n: usize| targets.iter().skip(n + 1).any(|other| targets[n] == *other);
        let mut members = engine.groups.iter().flat_map(|group| &group.members);
        engine.resources.len() == targets.len()
            && engine.resources.iter().zip(targets).all(is_valid_target)
            && !(0..targets.len()).any(is_duplicate)
            && members.all(|member| member.index() < targets.len())
            && targets.iter().filter_map(|target| target.vip()).count()
                == self.netstack.vips.count()
            && self.netstack.vips.is_valid()
            && self.netstack.announce_rate > 0
            && self.supervisor.fault().is_none()
    }

    /// Checks that this node can change from `running` to this file. The engine checks its own
    /// part.
    fn check_change_from(&self, running: &Config) -> Result<(), NodeStagingError> {
        let new = &self.netstack;
        let old = &running.netstack;
        let wires = (&new.ports, new.lines, &new.targets, &new.witness);
        let same = wires == (&old.ports, old.lines, &old.targets, &old.witness)
            && (&new.peers, new.udp_port) == (&old.peers, old.udp_port)
            && (&self.paths, &self.heard_on, self.act_timeout)
                == (&running.paths, &running.heard_on, running.act_timeout);
        if !same {
            return Err(NodeStagingError::Ports);
        }
        let kept = running.resources.len() <= self.resources.len()
            && running.supervisor.services.len() <= self.supervisor.services.len()
            && old.vips.count() <= new.vips.count();
        let mut slots = running.resources.iter().zip(&self.resources);
        if kept && self.is_consistent() && slots.all(|(before, after)| before == after) {
            Ok(())
        } else {
            Err(NodeStagingError::Tables)
        }
    }
}

/// Whether two sorted lists have an address in common.
fn overlap(one: &[core::net::IpAddr], other: &[core::net::IpAddr]) -> bool {
    one.iter().any(|address| other.binary_search(address).is_ok())
}

/// Puts an item at its old position, or at the end, and returns the position.
fn put_or_append<T, const N: usize>(
    table: &mut Vec<T, N>,
    at: Option<u8>,
    item: T,
) -> Result<u8, NodeStagingError> {
    let at = at.map_or(table.len(), usize::from);
    put_at(table, at, item)?;
    u8::try_from(at).map_err(|_| NodeStagingError::Full)
}

/// Replaces the item at this position, or appends one.
fn put_at<T, const N: usize>(
    table: &mut Vec<T, N>,
    at: usize,
    item: T,
) -> Result<(), NodeStagingError> {
    match table.get_mut(at) {
        Some(slot) => *slot = item,
        None => table.push(item).map_err(|_| NodeStagingError::Full)?,
    }
    Ok(())
}

impl Node {
    /// Stages a cluster file that [`Config::assign_slots`] has arranged.
    pub(crate) fn stage(&mut self, token: Token, next: &Config) {
        let checked = if self.has_removed_addresses_bound() {
            Err(NodeStagingError::Engine(staging::StagingError::Busy))
        } else {
            next.check_change_from(&self.config)
        };
        let staged = checked.and_then(|()| {
            self.engine.stage(self.now, &next.engine).map_err(NodeStagingError::Engine)
        });
        let hash = next.engine.file_hash;
        match staged {
            // The engine may have activated the file already. Its next effect reports that.
            Ok(()) => self.staged = (hash != self.config.engine.file_hash).then(|| next.clone()),
            Err(unfit) => self.log.write(
                self.now,
                LogClass::WARN,
                format_args!(
                    "the new cluster file ({hash:016x}) is refused, nothing changed: {unfit}"
                ),
            ),
        }
        self.stage_result = Some((token, staged.map(|()| hash)));
    }

    /// Activates a cluster file that [`Config::assign_slots`] has arranged, at once: see
    /// [`kodo_engine::Engine::activate_at_boot`]. Drain [`Node::poll`] afterwards.
    ///
    /// # Errors
    /// Why the file was refused. Nothing has changed then.
    pub fn activate_at_boot(&mut self, now: Now, next: &Config) -> Result<(), NodeStagingError> {
        assert!(now >= self.now, "time went back");
        self.now = now;
        next.check_change_from(&self.config)?;
        let begun = self.engine.activate_at_boot(now, &next.engine);
        begun.map_err(NodeStagingError::Engine)?;
        let differs = next.engine.file_hash != self.config.engine.file_hash;
        self.staged = differs.then(|| next.clone());
        Ok(())
    }

    /// Records that the files of a service were replaced, which lifts the bans of groups
    /// that failed here. Drain [`Node::poll`] afterwards.
    pub fn handle_files_replaced(&mut self, now: Now) {
        assert!(now >= self.now, "time went back");
        self.now = now;
        self.engine.handle_new_files(now);
    }

    /// Records that the files of services are being loaded, or no longer are. A node that
    /// has just booted does not join the cluster meanwhile. Drain [`Node::poll`] afterwards.
    pub fn set_files_loading(&mut self, now: Now, loading: bool) {
        assert!(now >= self.now, "time went back");
        self.now = now;
        self.engine.handle_loading(now, loading);
    }

    /// Activates the staged file in all other parts, after the engine did.
    pub(crate) fn adopt(&mut self, hash: u64) -> Option<Output> {
        let next = self.staged.take()?;
        assert!(next.engine.file_hash == hash, "the engine adopts what was staged with it");
        self.supervisor.adopt(self.now, &next.supervisor, hash);
        self.netstack.adopt(self.now, &next.netstack);
        let old = core::mem::replace(&mut self.config, next);
        for (n, previous) in old.engine.resources.iter().enumerate() {
            let Some(vip) = old.resources[n].vip() else { continue };
            let current = &self.config.engine.resources[n];
            if (&previous.name, previous.spec_hash) != (&current.name, current.spec_hash) {
                self.gates[usize::from(vip.0)].reset();
            }
            if old.netstack.vips.addresses(vip) != self.config.netstack.vips.addresses(vip)
                || previous.spec_hash != current.spec_hash
            {
                // What stays bound here after a planned move is outdated.
                self.step_vip(vip, VipEvent::Over);
            }
        }
        self.resend_replica_states();
        self.routing.resend_routes();
        Some(Output::Adopted(hash))
    }
}
