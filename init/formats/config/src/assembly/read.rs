//! Parses the text into the tables of [`raw`]: reports all syntax errors, then the errors of each
//! table.
//!
//! Each table is deserialized separately, so that a type error in one does not hide those of
//! others. The known keys of a table come from its struct, so both always agree. Other modules
//! check the values.

use serde::Deserialize;
use toml::de::ValueDeserializer;

use crate::cluster::Sysctls;
use crate::diagnostic::{self, DiagnosticSink, Severity};
use crate::features::admin::{self, TokenTable};
use crate::features::balancer::{self, ServerTable, check, timeouts};
use crate::features::bgp::{self, PeerTable};
use crate::features::filter::{self, RuleTable, nat};
use crate::features::group::constraints::{ColocationTable, OrderTable};
use crate::features::group::{self, locations};
use crate::features::node::network::{nic, serial};
use crate::features::node::{self, NodeEntry};
use crate::features::proxy::{self, acme, route, short};
use crate::features::quorum::witness;
use crate::features::service::{self, ServiceEntry, job, probe, words};
use crate::features::timing::{self, watchdog};
use crate::features::volume::{self, sync};
use crate::features::{backup, fence, general, monitoring, sysctl, vip};
use crate::shared::entry::Entry;
use crate::shared::hints;
use crate::shared::table::{Catalogue, Table, is_table};

/// All tables of the file that could be read. The others were reported.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) general: Option<Entry<general::Table>>,
    pub(crate) witness: Option<Entry<witness::Table>>,
    pub(crate) timing: Option<Entry<timing::Table>>,
    pub(crate) admin: Option<(Entry<admin::Table>, Vec<Entry<TokenTable>>)>,
    pub(crate) watchdog: Option<Entry<watchdog::Table>>,
    /// Each with its `[[node.bgp]]`.
    pub(crate) nodes: Vec<(NodeEntry, Vec<Entry<PeerTable>>)>,
    pub(crate) services: Vec<ServiceEntry>,
    pub(crate) vips: Vec<Entry<vip::Table>>,
    pub(crate) volumes: Vec<Entry<volume::Table>>,
    pub(crate) synced: Vec<Entry<sync::Table>>,
    pub(crate) backups: Vec<Entry<backup::Table>>,
    pub(crate) balancers: Vec<balancer::Tables>,
    pub(crate) balancing: Option<Entry<timeouts::Table>>,
    pub(crate) sysctl: Sysctls,
    pub(crate) proxies: Vec<proxy::Tables>,
    pub(crate) acme: Option<Entry<acme::Table>>,
    pub(crate) filter: Option<filter::Tables>,
    pub(crate) bgp: Option<Entry<bgp::Table>>,
    pub(crate) nat: Vec<Entry<nat::Table>>,
    pub(crate) monitoring: monitoring::Tables,
    pub(crate) groups: Vec<Entry<group::Table>>,
    pub(crate) locations: Vec<Entry<locations::Table>>,
    pub(crate) colocations: Vec<Entry<ColocationTable>>,
    pub(crate) orders: Vec<Entry<OrderTable>>,
}

/// The only version of the file format so far.
const SCHEMA: i64 = 1;

/// Adds the header and the keys of every table of a cluster file to `tables`.
pub(crate) fn visit_tables(tables: &mut impl Catalogue) {
    tables.add::<general::Table>("[cluster]");
    tables.add::<witness::Table>("[witness]");
    tables.add::<timing::Table>("[timing]");
    tables.add::<admin::Table>("[admin]");
    tables.add::<TokenTable>("[[admin.token]]");
    tables.add::<watchdog::Table>("[watchdog]");
    tables.add::<node::Table>("[[node]]");
    tables.add::<nic::Table>("[[node.nic]]");
    tables.add::<serial::Table>("[[node.serial]]");
    tables.add::<fence::Table>("[[node.fence]]");
    tables.add::<service::Table>("[[service]]");
    tables.add::<words::Table>("[[service]]");
    tables.add::<probe::Table>("[service.probe]");
    tables.add::<job::Table>("[[service.job]]");
    tables.add::<vip::Table>("[[vip]]");
    tables.add::<volume::Table>("[[volume]]");
    tables.add::<sync::Table>("[[sync]]");
    tables.add::<backup::Table>("[[backup]]");
    tables.add::<group::Table>("[[group]]");
    tables.add::<locations::Table>("[[location]]");
    tables.add::<ColocationTable>("[[colocation]]");
    tables.add::<OrderTable>("[[order]]");
    tables.add::<balancer::Table>("[[balancer]]");
    tables.add::<ServerTable>("[[balancer.server]]");
    tables.add::<check::Table>("[balancer.probe]");
    tables.add::<timeouts::Table>("[balancing]");
    tables.add_names("[sysctl]", &sysctl::KNOWN.map(|(name, ..)| name));
    tables.add::<bgp::Table>("[bgp]");
    tables.add::<PeerTable>("[[node.bgp]]");
    tables.add::<filter::Table>("[filter]");
    tables.add::<RuleTable>("[[filter.allow]]");
    tables.add::<RuleTable>("[[filter.deny]]");
    tables.add::<nat::Table>("[[nat]]");
    tables.add::<acme::Table>("[acme]");
    tables.add::<proxy::Table>("[[proxy]]");
    tables.add::<route::Table>("[[proxy.route]]");
    tables.add::<route::ServerTable>("[[proxy.route.server]]");
    monitoring::visit_tables(tables);
}

/// The header of every table, with the keys that the table allows.
fn vocabulary() -> diagnostic::Vocabulary {
    let mut vocabulary = Vec::new();
    visit_tables(&mut vocabulary);
    vocabulary
}

/// Parses the sink's text into its tables. `None` after a syntax error, or too many other errors.
pub(crate) fn read_file(sink: &mut DiagnosticSink<'_>) -> Option<File> {
    sink.vocabulary = vocabulary;
    let mut root = Table::root(sink, "the file")?;
    check_schema_version(sink, &mut root);
    if !root.keys.contains_key("cluster") {
        sink.error(0..0, "the file has no `[cluster]` table")
            .help("begin with `[cluster]`: the cluster's `name`, its `key` or `key_file`, and `split_brain`");
    }
    let mut file = File {
        general: root.read_one(sink, "cluster", "[cluster]"),
        witness: root.read_one(sink, "witness", "[witness]"),
        timing: root.read_one(sink, "timing", "[timing]"),
        admin: root.table(sink, "admin", "[admin]").and_then(|mut table| {
            let tokens = table.all(sink, "token", "[[admin.token]]");
            Some((table.read(sink, &["token"])?, tokens))
        }),
        watchdog: root.read_one(sink, "watchdog", "[watchdog]"),
        nodes: root.each(sink, "node", "[[node]]", |sink, mut table| {
            let nics = table.all(sink, "nic", "[[node.nic]]");
            let serial = table.all(sink, "serial", "[[node.serial]]");
            let fences = table.all(sink, "fence", "[[node.fence]]");
            let peers = table.all(sink, "bgp", "[[node.bgp]]");
            let span = table.span.clone();
            let own = table.read(sink, &["nic", "serial", "fence", "bgp"]);
            let table = own.map(|entry| entry.value);
            Some((NodeEntry { span, table, nics, serial, fences }, peers))
        }),
        services: root.each(sink, "service", "[[service]]", |sink, mut table| {
            let probe = table.read_one(sink, "probe", "[service.probe]");
            let jobs = table.all(sink, "job", "[[service.job]]");
            Some((table.read_both(sink, &["probe", "job"])?, probe, jobs))
        }),
        vips: root.all(sink, "vip", "[[vip]]"),
        volumes: root.all(sink, "volume", "[[volume]]"),
        synced: root.all(sink, "sync", "[[sync]]"),
        backups: root.all(sink, "backup", "[[backup]]"),
        balancers: root.each(sink, "balancer", "[[balancer]]", |sink, mut table| {
            let probe = table.read_one(sink, "probe", "[balancer.probe]");
            let servers = table.each(sink, "server", "[[balancer.server]]", |sink, mut table| {
                let probe = table.read_one(sink, "probe", "[balancer.server.probe]");
                Some((table.read(sink, &["probe"])?, probe))
            });
            Some(balancer::Tables { own: table.read(sink, &["probe", "server"])?, probe, servers })
        }),
        balancing: root.read_one(sink, "balancing", "[balancing]"),
        sysctl: root.keys.remove("sysctl").map_or_else(Default::default, |table| {
            let mut all = Sysctls::new();
            sysctl::read(sink, "", &table, &mut all);
            all
        }),
        acme: root.read_one(sink, "acme", "[acme]"),
        proxies: Vec::new(),
        filter: root.table(sink, "filter", "[filter]").and_then(|mut table| {
            let allow = table.all(sink, "allow", "[[filter.allow]]");
            let deny = table.all(sink, "deny", "[[filter.deny]]");
            Some(filter::Tables { own: table.read(sink, &["allow", "deny"])?, allow, deny })
        }),
        bgp: root.read_one(sink, "bgp", "[bgp]"),
        nat: root.all(sink, "nat", "[[nat]]"),
        monitoring: monitoring::take_tables(sink, &mut root),
        groups: root.all(sink, "group", "[[group]]"),
        locations: root.all(sink, "location", "[[location]]"),
        colocations: root.all(sink, "colocation", "[[colocation]]"),
        orders: root.all(sink, "order", "[[order]]"),
    };
    read_proxies(sink, &mut root, &mut file);
    let tables = vocabulary().into_iter().map(|(header, _)| header.trim_matches(['[', ']']));
    let tables = tables.filter(|name| !name.contains('.'));
    let known: Vec<&str> = core::iter::once("schema").chain(tables).collect();
    for (key, value) in &root.keys {
        hints::report_unknown_key(sink, key, is_table(value), "the file", &known);
    }
    // After too many errors already, the relations between tables are not checked.
    (!sink.is_full(Severity::Error)).then_some(file)
}

/// Reads the proxies, whose short form refers to the rest of `file`.
fn read_proxies(sink: &mut DiagnosticSink<'_>, root: &mut Table<'_>, file: &mut File) {
    let mut expansion = short::ShortFormExpander::new(&file.groups, &file.vips);
    file.proxies = root.each(sink, "proxy", "[[proxy]]", |sink, mut table| {
        let mut routes = table.each(sink, "route", "[[proxy.route]]", |sink, mut table| {
            let probe = table.read_one(sink, "probe", "[proxy.route.probe]");
            let servers = table.all(sink, "server", "[[proxy.route.server]]");
            let own = table.read(sink, &["probe", "server"])?;
            Some(route::Tables { own, probe, servers })
        });
        expansion.expand(sink, &mut table, &mut routes)?;
        Some((table.read(sink, &["route"])?, routes))
    });
    expansion.finish(&mut file.proxies, &mut file.services);
}

/// Removes `schema` from the file, and reports an error unless it is the supported version.
fn check_schema_version(sink: &mut DiagnosticSink<'_>, root: &mut Table<'_>) {
    let help = format!("write `schema = {SCHEMA}` as the first line");
    match root.keys.remove("schema") {
        None => {
            sink.error(0..0, "`schema` is missing")
                .because(
                    "it is the version of the file format, which lets a later kodo read an old \
                     file correctly",
                )
                .help(help);
        }
        Some(value) => match i64::deserialize(ValueDeserializer::from(value.clone())) {
            Ok(SCHEMA) => {}
            Err(_) if value.get_ref().as_str() == Some("1") => {
                sink.error(&value, "`schema` must be a number")
                    .help("remove the quotes")
                    .fix(SCHEMA.to_string());
            }
            _ => {
                sink.error(&value, format!("this release of kodo supports only schema {SCHEMA}"))
                    .help(
                        "use the release that the file was written for, or convert the file to \
                         this schema",
                    );
            }
        },
    }
}
