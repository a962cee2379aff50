//! The differences between two files of one cluster, and whether running nodes can change over from
//! one file to the other.

use kodo_engine::{GroupId, staging};
use kodo_sealed::bundle::NEW_KEY;

use crate::cluster::Cluster;
use crate::features::{
    admin, balancer, bgp, filter, general, group, monitoring, node, proxy, quorum, sysctl, timing,
    vip, volume,
};
use crate::shared::changes::{Change, ChangeCost, ChangeList, MODULES, PROGRAM};

impl Cluster {
    /// The differences from an older file of this cluster, in the order of the file, for nodes
    /// whose image was built from that file.
    #[must_use]
    pub fn changes(&self, old: &Cluster) -> Vec<Change> {
        let mut list = ChangeList::default();
        compare(&mut list, old, self);
        list.0
    }

    /// Like [`Cluster::changes`], for nodes that run the file `old` on an image that was built from
    /// the file `image`. A change needs a new image only if the present image lacks something, so
    /// `kodo apply` can add again whatever it has removed.
    #[must_use]
    pub fn changes_on(&self, image: &Cluster, old: &Cluster) -> Vec<Change> {
        let mut lacking = self.changes(image);
        lacking.retain(|change| change.takes == ChangeCost::Images);
        // These keys describe the image, whatever an applied file has for them.
        let old = Cluster { image: image.image.clone(), firmware: image.firmware, ..old.clone() };
        let mut changes = self.changes(&old);
        changes.retain(|change| {
            let is_replaced = lacking.iter().any(|other| other.place == change.place);
            !is_replaced && !is_part_of_an_image(change)
        });
        for change in changes.iter_mut().filter(|change| change.takes == ChangeCost::Images) {
            // What exists already and returns to the image's setting starts anew.
            change.takes =
                if change.was.is_some() { ChangeCost::Restart } else { ChangeCost::Nothing };
        }
        changes.extend(lacking);
        changes
    }

    /// Whether nodes that run `old` can change over to this file while they run. `changes` must be
    /// all differences.
    ///
    /// # Errors
    /// Why they cannot, and what to do instead.
    pub fn check_live_change(&self, old: &Cluster, changes: &[Change]) -> Result<(), String> {
        let fixed: String = needing_images(changes).map(|change| format!("\n  {change}")).collect();
        if !fixed.is_empty() {
            return Err(format!(
                "running nodes cannot apply these changes:{fixed}\nbuild an image of the new \
                 file, and install it with `kodo update`: see docs/operate/upgrading.md"
            ));
        }
        self.check_keys_compatible(old)
    }

    /// Checks that nodes with this file and nodes with an older one accept each other's heartbeats.
    fn check_keys_compatible(&self, old: &Cluster) -> Result<(), String> {
        let accepts = |receiver: &Cluster, sender: &Cluster| {
            sender.keys.first().is_some_and(|signing_key| receiver.keys.contains(signing_key))
        };
        if !accepts(old, self) {
            return Err(NEW_KEY.to_owned());
        }
        if !accepts(self, old) {
            return Err(
                "the new file does not accept the key with which the running one signs, so \
                 updated nodes would reject heartbeats from the others; keep the old key as \
                 the second line of the key file until all nodes sign with the new key"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// The groups of `old` that stop when its nodes change over to this file.
    ///
    /// # Errors
    /// Why the nodes would refuse this file.
    pub fn groups_to_stop(&self, old: &Cluster) -> Result<Vec<GroupId>, String> {
        if let Some(change) = needing_images(&self.changes(old)).next() {
            return Err(change.to_string());
        }
        self.check_keys_compatible(old)?;
        let first_node_name =
            |file: &Cluster| file.nodes.first().map_or(String::new(), |node| node.name.clone());
        let running = old.node(&first_node_name(old)).map_err(|error| error.to_string())?;
        let (next, _) = self.node_after(&first_node_name(self), &running)?;
        // The engine's own checks are the last guard: the reason was already given above.
        let stopping = staging::groups_to_stop(&running.engine, &next.engine);
        Ok(stopping.map_err(|why| why.to_string())?.collect())
    }
}

/// The changes that need new images.
fn needing_images(changes: &[Change]) -> impl Iterator<Item = &Change> {
    changes.iter().filter(|change| change.takes == ChangeCost::Images)
}

/// Whether a change adds kernel modules or a program to the image.
fn is_part_of_an_image(change: &Change) -> bool {
    [MODULES, PROGRAM].contains(&change.place.table)
}

/// Lists all differences, in the order of the file.
fn compare(list: &mut ChangeList, old: &Cluster, new: &Cluster) {
    // Every field is compared below.
    let Cluster {
        name: _,
        keys: _,
        timing: _,
        split_brain: _,
        even_split: _,
        resizing: _,
        witness: _,
        quarantine: _,
        ping: _,
        udp_port: _,
        announce_rate: _,
        drills: _,
        boot_range: _,
        enrolled: _,
        firmware: _,
        image: _,
        admin: _,
        watchdog: _,
        nodes: _,
        services: _,
        vips: _,
        volumes: _,
        balancers: _,
        balancing: _,
        sysctl: _,
        proxies: _,
        acme: _,
        acme_account: _,
        all_well: _,
        filter: _,
        bgp: _,
        ntp: _,
        dns: _,
        monitoring: _,
        groups: _,
        colocations: _,
        orders: _,
        paths: _,
        notes: _,
        secret_files: _,
    } = new;
    let both = [old, new];
    general::changes::compare_identity(list, both);
    timing::changes::compare(list, both);
    quorum::changes::compare(list, both);
    general::changes::compare_settings(list, both);
    admin::changes::compare(list, old.admin.as_ref(), new.admin.as_ref());
    timing::watchdog::compare(list, both);
    node::changes::compare(list, &old.nodes, &new.nodes);
    list.named("service", &old.services, &new.services);
    list.named("vip", &vip::VipInFile::all(old), &vip::VipInFile::all(new));
    list.named("volume", &volume::VolumeInFile::all(old), &volume::VolumeInFile::all(new));
    balancer::changes::compare(list, both);
    sysctl::compare(list, both);
    proxy::changes::compare(list, both);
    monitoring::changes::compare_all_well(list, both);
    filter::changes::compare(list, both);
    bgp::changes::compare(list, both);
    monitoring::changes::compare(list, both);
    group::changes::compare(list, both);
    node::changes::compare_paths(list, &old.paths, &new.paths);
}
