//! Checks all values and the relations between them, and makes a [`Cluster`] from the tables.
//!
//! Each module checks the tables of one subject and reports their mistakes. No check stops at the
//! first mistake. Relations between tables are checked only for values that could be read, so that
//! each mistake is reported once.

use kodo_settings::monitoring::Monitoring;
use toml::Spanned;

use super::read::File;
use super::{clash, resize};
use crate::cluster::filter::{ClientNetworks, TableLines};
use crate::cluster::{Cluster, EvenSplit, Firmware, Image, Member};
use crate::diagnostic::DiagnosticSink;
use crate::features::admin::{self, CheckedAdmin};
use crate::features::balancer::{self, timeouts};
use crate::features::boot::{image, network};
use crate::features::filter::{self, warnings};
use crate::features::group::role::{self, everywhere};
use crate::features::group::{self, clones, constraints, locations, room, rules};
use crate::features::node::network::{paths, routes};
use crate::features::node::{self, Nodes, disks};
use crate::features::proxy::{self, acme, service};
use crate::features::quorum::{arbiter, fencing, remarks, split, witness};
use crate::features::service::{ServiceEntry, job};
use crate::features::timing::{self, watchdog};
use crate::features::volume::{self, sync};
use crate::features::{backup, bgp, general, monitoring, vip};
use crate::shared::check::without_spans;
use crate::shared::entry::Entry;
use crate::shared::resources::Resources;
use crate::shared::secrets::Loader;

/// Checks every table; `None` if the file is refused.
pub(crate) fn check_cluster(
    sink: &mut DiagnosticSink<'_>,
    mut file: File,
    load: Loader<'_>,
) -> Option<Cluster> {
    let all_tables_read = !sink.has_errors();
    // The cluster-wide settings.
    let implied = (TableLines::of(sink, &file), ClientNetworks::take(sink, &mut file));
    let head = file.general.as_ref().map_or(0..0, |table| table.span.clone());
    let resizing = file.general.as_ref().and_then(|general| general.value.resizing.clone());
    let general = file.general.map(|table| general::read_cluster_table(sink, table, load));
    let keys = general.as_ref().map_or(&[][..], |general| &general.keys);
    let witness = file.witness.map(|table| witness::read(sink, table, keys, load));
    let profile = general.as_ref().and_then(|general| general.profile.clone());
    let timing = timing::read(sink, file.timing, profile.as_ref(), &head);
    let watchdog = watchdog::read(sink, file.watchdog, timing.as_ref());
    let admin = file.admin.map(|(table, tokens)| admin::read(sink, table, tokens, load));

    // The nodes, and the resources that they run.
    let (nodes, peers) = file.nodes.into_iter().unzip();
    let request_log = file
        .services
        .iter()
        .find_map(|(table, ..)| table.place("request_log"))
        .or(file.proxies.iter().find_map(|(table, _)| table.place("request_log")));
    let nodes = node::read(sink, nodes, load, all_tables_read);
    let written = (file.services, file.vips, file.volumes, file.synced);
    let mut groups = file.groups;
    let mut resources =
        read_resources(sink, written, &groups, &nodes, admin.as_ref(), load, all_tables_read);
    service::add(sink, &file.proxies, &mut groups, &mut resources);
    let backups = backup::service::add(sink, file.backups, &mut groups, &mut resources);
    routes::validate(sink, &nodes, &resources.vips);
    // The groups, and the rules for their placement.
    let (mut groups, promotes) = group::read(
        sink,
        groups,
        &nodes,
        &resources,
        all_tables_read,
        crate::features::volume::group::check_group_members,
    );
    let mut promotes = role::read(sink, promotes, &nodes, &resources, &mut groups);
    // Evaluated before hot standbys get their roles, because losing such a role costs nothing.
    let has_roles = !promotes.is_empty();
    locations::read(sink, file.locations, &nodes, &mut groups);
    everywhere::split_into_clones(sink, &resources, &mut groups, &mut promotes);
    let paths = paths::derive_paths(sink, &nodes, timing.as_ref(), groups.list.len());
    job::refuse_in_clones(sink, &groups.list, &resources);
    clones::resolve_instance_counts(sink, &nodes, &mut groups);
    let written = (file.colocations, file.orders);
    let constraints = constraints::read(sink, written, &nodes, &groups, &promotes);
    room::validate(sink, &nodes, &groups);
    // The relations between tables.
    let general = general?;
    arbiter::validate(sink, &general, witness.as_ref(), &nodes, &resources, all_tables_read);
    split::validate(sink, &general, &nodes);
    let clocks = timing.as_ref().zip(watchdog.as_ref());
    crate::features::volume::group::validate(sink, &general, &nodes, &groups, &resources, clocks);
    split::check_timings(sink, &general, witness.as_ref(), &groups, clocks);
    disks::validate(sink, &nodes);
    image::validate(sink, &general.image, &nodes);
    fencing::validate(sink, &general, &nodes);
    remarks::add_remarks(sink, &general, &nodes, &groups, clocks);
    if let Some(timing) = &timing {
        remarks::warn_of_short_stall_tolerance(
            sink,
            &general,
            &timing.value,
            !resources.volumes.is_empty(),
            has_roles,
        );
    }
    if sink.has_errors() {
        return None;
    }
    // Keep the places for later messages, and assemble the cluster.
    let rules = rules::placement_rules(&nodes, &groups, &constraints);
    let names: Vec<_> = groups.places.into_iter().map(|of| of.name).collect();
    let vips = (0..resources.vips.len()).map(|at| resources.name(Member::Vip(at)).span());
    let vips: Vec<_> = vips.collect();
    let places = super::exposure::NameSpans::of(&resources);
    let (witness, witness_key) =
        witness.map_or((None, None), |witness| (witness.value, witness.key));
    let mut cluster = Cluster {
        name: general.name?.into_inner(),
        keys: general.keys,
        timing: timing?.value,
        split_brain: general.split_brain?.into_inner(),
        even_split: general.even_split.map_or(EvenSplit::None, Spanned::into_inner),
        witness,
        quarantine: general.quarantine,
        ping: without_spans(general.ping),
        udp_port: general.udp_port,
        announce_rate: general.announce_rate,
        drills: general.drills.is_some_and(Spanned::into_inner),
        boot_range: general.boot_range.as_ref().map(|range| *range.get_ref()),
        enrolled: general.enrolled.as_ref().is_some_and(|word| *word.get_ref()),
        firmware: general.firmware.map_or(Firmware::Found, Spanned::into_inner),
        image: Image { watchdog_driver: watchdog.as_ref()?.driver.clone(), ..general.image },
        admin: admin.map(|admin| admin.value),
        watchdog: watchdog?.value,
        nodes: nodes.list.into_iter().map(node::Node::finish).collect::<Option<_>>()?,
        services: resources.services,
        vips: resources.vips,
        volumes: resources.volumes,
        balancers: Vec::new(),
        sysctl: file.sysctl,
        balancing: timeouts::read(sink, file.balancing),
        proxies: Vec::new(),
        acme: None,
        acme_account: Default::default(),
        all_well: Vec::new(),
        filter: None,
        bgp: Vec::new(),
        resizing: None,
        ntp: general.ntp,
        dns: general.dns,
        monitoring: Monitoring::default(),
        groups: groups.list,
        colocations: without_spans(constraints.colocations),
        orders: without_spans(constraints.orders),
        paths: paths?,
        notes: Vec::new(),
        secret_files: Vec::new(),
    };
    // The features that are checked against the assembled cluster.
    cluster.resizing = resizing.and_then(|word| resize::read(sink, &word, &cluster));
    cluster.balancers = balancer::read(sink, file.balancers, &cluster);
    let acme_spans: Vec<_> =
        file.proxies.iter().filter_map(|(table, _)| table.place("acme")).collect();
    cluster.proxies = proxy::read(sink, file.proxies, &cluster);
    proxy::trust::expand_placeholders(&mut cluster);
    if let Some((authority, account)) = acme::read(sink, file.acme, &acme_spans, &cluster, load) {
        cluster.acme = Some(authority);
        cluster.acme_account = account;
    }
    (cluster.monitoring, cluster.all_well) =
        monitoring::read(sink, &file.monitoring, &cluster, load);
    backup::read(sink, &backups, &places.volumes, &mut cluster, load);
    monitoring::warn_if_request_log_lacks_syslog(sink, request_log, &cluster);
    if let Some(admin) = &mut cluster.admin {
        admin.tls.load(sink, &cluster.nodes, load);
    }
    bgp::read(sink, file.bgp, peers, &vips, &mut cluster, load);
    paths::mark_public_paths(sink, &mut cluster, &vips);
    clash::validate(sink, &cluster, rules, &names);
    if let Some(word) = general.enrolled.filter(|word| *word.get_ref()) {
        let written = general.key.into_iter().chain(witness_key);
        network::refuse_inline_keys(sink, &word, written);
        network::refuse_bmc_passwords(sink, &word, &cluster);
    }
    if let Some(range) = &general.boot_range {
        network::validate(sink, range, &cluster);
    }
    if !sink.has_errors() {
        vip::warn_of_unserved_vips(sink, &cluster, &vips);
        super::exposure::validate(sink, &cluster, &places);
        filter::read(sink, file.filter, file.nat, implied, &mut cluster);
        if let Some(at) = cluster.gateway().filter(|at| cluster.groups[*at].clones.is_some()) {
            sink.error(&names[at], "NAT and filtered forwarding need one active node")
                .help("remove `clones`");
        }
        warnings::warn_of_fragile_gateways(sink, &cluster, &names);
        warnings::warn_of_separable_routers(sink, &cluster, &names);
    }
    Some(cluster)
}

/// The tables of all kinds.
pub(crate) type ResourceTables =
    (Vec<ServiceEntry>, Vec<Entry<vip::Table>>, Vec<Entry<volume::Table>>, Vec<Entry<sync::Table>>);

/// Checks the tables of all volumes, services and VIPs. `readable` is false if a table of the file
/// could not be parsed.
pub(crate) fn read_resources(
    sink: &mut DiagnosticSink<'_>,
    (services, vips, volumes, synced): ResourceTables,
    groups: &[Entry<group::Table>],
    nodes: &Nodes,
    admin: Option<&CheckedAdmin>,
    load: Loader<'_>,
    readable: bool,
) -> Resources {
    let mut all = Resources { complete: readable, ..Resources::default() };
    // Services must leave the volumes' ports free.
    volume::read(sink, (volumes, synced), nodes, &mut all);
    crate::features::service::read(sink, services, groups, admin, load, &mut all);
    vip::read(sink, vips, nodes, &mut all);
    all
}
