//! Checks all values and the relations between them, and makes a [`Cluster`] from the tables.
//!
//! Each module checks the tables of one subject and reports their mistakes. No check stops at the
//! first mistake. Relations between tables are checked only for values that could be read, so that
//! each mistake is reported once.

pub(crate) mod arbiter;
pub(crate) mod boots;
pub(crate) mod circles;
pub(crate) mod clash;
pub(crate) mod clones;
pub(crate) mod constraints;
pub(crate) mod disks;
pub(crate) mod failures;
pub(crate) mod fences;
pub(crate) mod groups;
pub(crate) mod locations;
pub(crate) mod moves;
pub(crate) mod nodes;
pub(crate) mod policy;
pub(crate) mod quarantine;
pub(crate) mod remarks;
pub(crate) mod room;
pub(crate) mod rules;
pub(crate) mod split;
pub(crate) mod timing;

use core::time::Duration;

use toml::Spanned;

use crate::cluster::{Cluster, EvenSplit, Firmware, Member};
use crate::diagnostic::{Diagnostic, Sink};
use crate::kind::{self, balancer, proxy, role, volume};
use crate::monitoring::{self, Monitoring};
use crate::network::{paths, routes};
use crate::read::File;
use crate::secrets::Loader;
use crate::time::Show;
use crate::value::{Parsed, Text, nearest};

/// Checks every table; `None` if the file is refused.
pub(crate) fn cluster(sink: &mut Sink<'_>, mut file: File, load: Loader<'_>) -> Option<Cluster> {
    let readable = !sink.failed();
    let implied =
        (crate::filter::Lines::of(sink, &file), crate::filter::Clients::take(sink, &mut file));
    let head = file.general.as_ref().map_or(0..0, |table| table.span.clone());
    let resizing = file.general.as_ref().and_then(|it| it.value.resizing.clone());
    let general = file.general.map(|table| policy::general(sink, table, load));
    let keys = general.as_ref().map_or(&[][..], |general| &general.keys);
    let witness = file.witness.map(|table| policy::witness(sink, table, keys, load));
    let profile = general.as_ref().and_then(|general| general.profile.clone());
    let timing = timing::read(sink, file.timing, profile.as_ref(), &head);
    let watchdog = policy::watchdog(sink, file.watchdog, timing.as_ref());
    let admin = file.admin.map(|(table, tokens)| policy::admin(sink, table, tokens, load));

    let peers = file.nodes.iter_mut().map(|it| core::mem::take(&mut it.bgp)).collect();
    let nodes = nodes::read(sink, file.nodes, load, readable);
    let written = (file.services, file.vips, file.volumes, file.synced);
    let mut resources = kind::read(sink, written, &nodes, admin.as_ref(), load, readable);
    let mut groups = file.groups;
    proxy::service::add(sink, &file.proxies, &mut groups, &mut resources);
    routes::validate(sink, &nodes, &resources.vips);
    let (mut groups, promotes) = groups::read(sink, groups, &nodes, &resources, readable);
    let mut promotes = role::read(sink, promotes, &nodes, &resources, &mut groups);
    locations::read(sink, file.locations, &nodes, &mut groups);
    role::everywhere::split(sink, &resources, &mut groups, &mut promotes);
    let paths = paths::derive(sink, &nodes, timing.as_ref(), groups.list.len());
    clones::count(sink, &nodes, &mut groups);
    let written = (file.colocations, file.orders);
    let constraints = constraints::read(sink, written, &nodes, &groups, &promotes);
    room::validate(sink, &nodes, &groups);
    let general = general?;
    arbiter::validate(sink, &general, witness.as_ref(), &nodes, &resources, readable);
    split::validate(sink, &general, &nodes);
    let clocks = timing.as_ref().zip(watchdog.as_ref());
    volume::validate(sink, &general, &nodes, &groups, &resources, clocks);
    split::clocks(sink, &general, witness.as_ref(), &groups, clocks);
    disks::validate(sink, &nodes);
    crate::image::validate(sink, &general.image, &nodes);
    fences::validate(sink, &general, &nodes);
    remarks::tell(sink, &general, &nodes, &groups, clocks);
    if sink.failed() {
        return None;
    }
    let rules = rules::all(&nodes, &groups, &constraints);
    let names: Vec<_> = groups.places.into_iter().map(|of| of.name).collect();
    let vips = (0..resources.vips.len()).map(|at| resources.name(Member::Vip(at)).span());
    let vips: Vec<_> = vips.collect();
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
        ping: plain(general.ping),
        udp_port: general.udp_port,
        announce_rate: general.announce_rate,
        drills: general.drills.is_some_and(Spanned::into_inner),
        boot_range: general.boot_range.as_ref().map(|range| *range.get_ref()),
        enrolled: general.enrolled.as_ref().is_some_and(|word| *word.get_ref()),
        firmware: general.firmware.map_or(Firmware::Found, Spanned::into_inner),
        image: general.image,
        admin: admin.map(|admin| admin.value),
        watchdog: watchdog?.value,
        nodes: nodes.list.into_iter().map(nodes::Node::finish).collect::<Option<_>>()?,
        services: resources.services,
        vips: resources.vips,
        volumes: resources.volumes,
        balancers: Vec::new(),
        sysctl: file.sysctl,
        balancing: balancer::timeouts::read(sink, file.balancing),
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
        colocations: plain(constraints.colocations),
        orders: plain(constraints.orders),
        paths: paths?,
        notes: Vec::new(),
    };
    cluster.resizing = resizing.and_then(|word| crate::resize::read(sink, &word, &cluster));
    cluster.balancers = balancer::read(sink, file.balancers, &cluster);
    let ordering = Vec::from_iter(file.proxies.iter().filter_map(|(it, _)| it.place("acme")));
    cluster.proxies = proxy::read(sink, file.proxies, &cluster);
    if let Some((authority, account)) =
        proxy::acme::read(sink, file.acme, &ordering, &cluster, load)
    {
        (cluster.acme, cluster.acme_account) = (Some(authority), account);
    }
    (cluster.monitoring, cluster.all_well) =
        monitoring::read(sink, &file.monitoring, &cluster, load);
    if let Some(admin) = &mut cluster.admin {
        admin.tls.load(sink, &cluster.nodes, load);
    }
    crate::bgp::read(sink, file.bgp, peers, &vips, &mut cluster, load);
    paths::publish(sink, &mut cluster, &vips);
    clash::validate(sink, &cluster, rules, &names);
    if let Some(word) = general.enrolled.filter(|word| *word.get_ref()) {
        let written = general.key.into_iter().chain(witness_key);
        boots::no_key_in_text(sink, &word, written);
        boots::no_password_in_image(sink, &word, &cluster);
    }
    if let Some(range) = &general.boot_range {
        boots::validate(sink, range, &cluster);
    }
    if !sink.failed() {
        remarks::bare_vips(sink, &cluster, &vips);
        crate::filter::read(sink, file.filter, file.nat, implied, &mut cluster);
        if let Some(at) = cluster.gateway().filter(|at| cluster.groups[*at].clones.is_some()) {
            sink.error(&names[at], "NAT and filtered forwarding need one active node")
                .help("remove `clones`");
        }
        remarks::fragile_gateways(sink, &cluster, &names);
    }
    Some(cluster)
}

/// Returns the parsed value, or reports why it could not be parsed.
pub(crate) fn take<T>(sink: &mut Sink<'_>, text: Text<T>) -> Option<Spanned<T>> {
    let span = text.span();
    let Parsed(read) = text.into_inner();
    match read {
        Ok(value) => Some(Spanned::new(span, value)),
        Err(error) => {
            let item = sink.error(span, error.message);
            if let Some(fix) = error.fix {
                item.fix(format!("\"{fix}\""));
            }
            if let Some(help) = error.help {
                item.help(help);
            }
            None
        }
    }
}

/// Like [`take`], for an optional setting, and without its place.
pub(crate) fn value<T>(sink: &mut Sink<'_>, text: Option<Text<T>>) -> Option<T> {
    take(sink, text?).map(Spanned::into_inner)
}

/// Returns all values of a list that could be parsed, and reports the others.
pub(crate) fn take_all<T>(sink: &mut Sink<'_>, texts: Option<Vec<Text<T>>>) -> Vec<Spanned<T>> {
    texts.into_iter().flatten().filter_map(|text| take(sink, text)).collect()
}

/// A duration with a default and a minimum, both in milliseconds.
pub(crate) fn at_least(
    sink: &mut Sink<'_>,
    text: Option<Text<Duration>>,
    what: &str,
    default: u64,
    smallest: u64,
) -> Option<Duration> {
    let Some(text) = text else {
        return Some(Duration::from_millis(default));
    };
    let value = take(sink, text)?;
    let smallest = Duration::from_millis(smallest);
    if *value.get_ref() < smallest {
        sink.error(&value, format!("`{what}` {} is too short", Show(*value.get_ref())))
            .help(format!("write {} or more", Show(smallest)));
    }
    Some(value.into_inner())
}

/// Reads a TCP or UDP port, and says what to write instead of 0.
pub(crate) fn port(
    sink: &mut Sink<'_>,
    value: Option<Spanned<u16>>,
    default: u16,
    help: &str,
) -> u16 {
    if let Some(zero) = value.as_ref().filter(|port| *port.get_ref() == 0) {
        sink.error(zero, "port 0 is not a port").help(help).fix(default.to_string());
    }
    value.map_or(default, Spanned::into_inner)
}

/// Suggests the known name that is most like an unknown one, or lists all known names.
pub(crate) fn suggest<'s>(
    item: &'s mut Diagnostic,
    name: &str,
    known: &[&str],
) -> &'s mut Diagnostic {
    match nearest(name, known.iter().copied()) {
        Some(near) => item.help(format!("did you mean `{near}`?")).fix(format!("\"{near}\"")),
        None => item.help(format!("the file defines: {}", known.join(", "))),
    }
}

/// The values without their places.
pub(crate) fn plain<T>(list: Vec<Spanned<T>>) -> Vec<T> {
    list.into_iter().map(Spanned::into_inner).collect()
}
