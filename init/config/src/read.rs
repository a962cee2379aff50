//! Parses the text into the tables of [`raw`]: reports all syntax errors, then the errors of each
//! table.
//!
//! Each table is deserialized separately, so that a type error in one does not hide those of
//! others. The known keys of a table come from its struct, so both always agree. Other modules
//! check the values.

use core::ops::Range;

use serde::Deserialize;
use serde::de::{Deserializer, Visitor};
use toml::Spanned;
use toml::de::{DeTable, DeValue, Error, ValueDeserializer};

use crate::diagnostic::{Located, Severity, Sink};
use crate::entry::Entry;
use crate::kind::service::{self, probe, words};
use crate::kind::{balancer, proxy, vip, volume};
use crate::sysctl;
use crate::{bgp, filter, hints, monitoring, raw, syntax};

/// A `[[node]]` with its sub-tables.
#[derive(Debug)]
pub(crate) struct NodeEntry {
    pub(crate) span: Range<usize>,
    pub(crate) table: Option<raw::Node>,
    pub(crate) nics: Vec<Entry<raw::Nic>>,
    pub(crate) serial: Vec<Entry<raw::Serial>>,
    pub(crate) fences: Vec<Entry<raw::Fence>>,
    pub(crate) bgp: Vec<Entry<bgp::PeerTable>>,
}

impl Located for NodeEntry {
    fn span(&self) -> Range<usize> {
        self.span.clone()
    }
}

/// The settings that only a service has, those that a recipe can have as well, and
/// `[service.probe]`.
pub(crate) type ServiceEntry = (Entry<(service::Table, words::Table)>, Option<Entry<probe::Table>>);

/// The settings of a recipe, and its `[probe]`.
pub(crate) type RecipeEntry = (Entry<words::Table>, Option<Entry<probe::Table>>);

/// All tables of the file that could be read. The others were reported.
#[derive(Debug)]
pub(crate) struct File {
    pub(crate) general: Option<Entry<raw::General>>,
    pub(crate) witness: Option<Entry<raw::Witness>>,
    pub(crate) timing: Option<Entry<raw::Timing>>,
    pub(crate) admin: Option<(Entry<raw::Admin>, Vec<Entry<raw::Token>>)>,
    pub(crate) watchdog: Option<Entry<raw::Watchdog>>,
    pub(crate) nodes: Vec<NodeEntry>,
    pub(crate) services: Vec<ServiceEntry>,
    pub(crate) vips: Vec<Entry<vip::Table>>,
    pub(crate) volumes: Vec<Entry<volume::Table>>,
    pub(crate) synced: Vec<Entry<volume::sync::Table>>,
    pub(crate) balancers: Vec<balancer::Tables>,
    pub(crate) balancing: Option<Entry<balancer::timeouts::Table>>,
    pub(crate) sysctl: sysctl::Sysctls,
    pub(crate) proxies: Vec<proxy::Tables>,
    pub(crate) acme: Option<Entry<proxy::acme::Table>>,
    pub(crate) filter: Option<filter::Tables>,
    pub(crate) bgp: Option<Entry<bgp::Table>>,
    pub(crate) nat: Vec<Entry<filter::nat::Table>>,
    pub(crate) monitoring: monitoring::Tables,
    pub(crate) groups: Vec<Entry<raw::Group>>,
    pub(crate) locations: Vec<Entry<raw::Location>>,
    pub(crate) colocations: Vec<Entry<raw::Colocation>>,
    pub(crate) orders: Vec<Entry<raw::Order>>,
}

/// The most values in a file, tables and lists included. 32 nodes with eight ports each have 3,000.
const VALUES: usize = 20_000;

/// The only version of the file format so far.
const SCHEMA: i64 = 1;

/// The tables of the file by their headers, each with its known keys.
pub(crate) fn vocabulary() -> Vec<(&'static str, Vec<&'static str>)> {
    let own = vec![
        ("[cluster]", fields::<raw::General>()),
        ("[witness]", fields::<raw::Witness>()),
        ("[timing]", fields::<raw::Timing>()),
        ("[admin]", fields::<raw::Admin>()),
        ("[[admin.token]]", fields::<raw::Token>()),
        ("[watchdog]", fields::<raw::Watchdog>()),
        ("[[node]]", fields::<raw::Node>()),
        ("[[node.nic]]", fields::<raw::Nic>()),
        ("[[node.serial]]", fields::<raw::Serial>()),
        ("[[node.fence]]", fields::<raw::Fence>()),
        ("[[service]]", [fields::<service::Table>(), fields::<words::Table>()].concat()),
        ("[service.probe]", fields::<probe::Table>()),
        ("[[vip]]", fields::<vip::Table>()),
        ("[[volume]]", fields::<volume::Table>()),
        ("[[sync]]", fields::<volume::sync::Table>()),
        ("[[group]]", fields::<raw::Group>()),
        ("[[location]]", fields::<raw::Location>()),
        ("[[colocation]]", fields::<raw::Colocation>()),
        ("[[order]]", fields::<raw::Order>()),
        ("[[balancer]]", fields::<balancer::Table>()),
        ("[[balancer.server]]", fields::<balancer::ServerTable>()),
        ("[balancer.probe]", fields::<balancer::check::Table>()),
        ("[balancing]", fields::<balancer::timeouts::Table>()),
        ("[sysctl]", sysctl::KNOWN.map(|(name, ..)| name).into()),
        ("[bgp]", fields::<bgp::Table>()),
        ("[[node.bgp]]", fields::<bgp::PeerTable>()),
        ("[filter]", fields::<filter::Table>()),
        ("[[filter.allow]]", fields::<filter::RuleTable>()),
        ("[[filter.deny]]", fields::<filter::RuleTable>()),
        ("[[nat]]", fields::<filter::nat::Table>()),
        ("[acme]", fields::<proxy::acme::Table>()),
        ("[[proxy]]", fields::<proxy::Table>()),
        ("[[proxy.route]]", fields::<proxy::route::Table>()),
        ("[[proxy.route.server]]", fields::<proxy::route::ServerTable>()),
    ];
    [own, monitoring::vocabulary()].concat()
}

/// Parses the text. `None` after a syntax error: the rest would be guesswork.
fn parse<'a>(sink: &mut Sink<'a>) -> Option<DeTable<'a>> {
    let (document, errors) = DeTable::parse_recoverable(sink.whole());
    if !errors.is_empty() {
        syntax::tell(sink, &document, &errors);
        return None;
    }
    let document = document.into_inner();
    let values = document.values().map(count).sum::<usize>();
    if values > VALUES {
        let message = format!("there are {values} values");
        let help =
            format!("the largest cluster needs fewer than {VALUES}: look for repeated lines");
        sink.error(0..0, message).help(help);
        return None;
    }
    Some(document)
}

/// Counts a value and all values inside it.
fn count(value: &Spanned<DeValue<'_>>) -> usize {
    1 + match value.get_ref() {
        DeValue::Table(table) => table.values().map(count).sum(),
        DeValue::Array(values) => values.iter().map(count).sum(),
        _ => 0,
    }
}

pub(crate) fn file(sink: &mut Sink<'_>) -> Option<File> {
    let mut root = Table { header: "the file", span: 0..0, keys: parse(sink)? };
    schema(sink, &mut root);
    if !root.keys.contains_key("cluster") {
        sink.error(0..0, "the file has no `[cluster]` table")
            .help("begin with `[cluster]`: the cluster's `name`, its `key` or `key_file`, and `split_brain`");
    }
    let file = File {
        general: root.one(sink, "cluster", "[cluster]"),
        witness: root.one(sink, "witness", "[witness]"),
        timing: root.one(sink, "timing", "[timing]"),
        admin: root.table(sink, "admin", "[admin]").and_then(|mut table| {
            let tokens = table.all(sink, "token", "[[admin.token]]");
            Some((table.read(sink, &["token"])?, tokens))
        }),
        watchdog: root.one(sink, "watchdog", "[watchdog]"),
        nodes: root.each(sink, "node", "[[node]]", |sink, mut table| {
            Some(NodeEntry {
                nics: table.all(sink, "nic", "[[node.nic]]"),
                serial: table.all(sink, "serial", "[[node.serial]]"),
                fences: table.all(sink, "fence", "[[node.fence]]"),
                bgp: table.all(sink, "bgp", "[[node.bgp]]"),
                span: table.span.clone(),
                table: table
                    .read(sink, &["nic", "serial", "fence", "bgp"])
                    .map(|entry| entry.value),
            })
        }),
        services: root.each(sink, "service", "[[service]]", |sink, mut table| {
            let probe = table.one(sink, "probe", "[service.probe]");
            Some((table.read_both(sink, &["probe"])?, probe))
        }),
        vips: root.all(sink, "vip", "[[vip]]"),
        volumes: root.all(sink, "volume", "[[volume]]"),
        synced: root.all(sink, "sync", "[[sync]]"),
        balancers: root.each(sink, "balancer", "[[balancer]]", |sink, mut table| {
            let probe = table.one(sink, "probe", "[balancer.probe]");
            let servers = table.each(sink, "server", "[[balancer.server]]", |sink, mut table| {
                let probe = table.one(sink, "probe", "[balancer.server.probe]");
                Some((table.read(sink, &["probe"])?, probe))
            });
            Some(balancer::Tables { own: table.read(sink, &["probe", "server"])?, probe, servers })
        }),
        balancing: root.one(sink, "balancing", "[balancing]"),
        sysctl: root.keys.remove("sysctl").map_or_else(Default::default, |table| {
            let mut all = sysctl::Sysctls::new();
            sysctl::read(sink, "", &table, &mut all);
            all
        }),
        acme: root.one(sink, "acme", "[acme]"),
        proxies: root.each(sink, "proxy", "[[proxy]]", |sink, mut table| {
            let routes = table.each(sink, "route", "[[proxy.route]]", |sink, mut table| {
                let probe = table.one(sink, "probe", "[proxy.route.probe]");
                let servers = table.all(sink, "server", "[[proxy.route.server]]");
                let own = table.read(sink, &["probe", "server"])?;
                Some(proxy::route::Tables { own, probe, servers })
            });
            Some((table.read(sink, &["route"])?, routes))
        }),
        filter: root.table(sink, "filter", "[filter]").and_then(|mut table| {
            let allow = table.all(sink, "allow", "[[filter.allow]]");
            let deny = table.all(sink, "deny", "[[filter.deny]]");
            Some(filter::Tables { own: table.read(sink, &["allow", "deny"])?, allow, deny })
        }),
        bgp: root.one(sink, "bgp", "[bgp]"),
        nat: root.all(sink, "nat", "[[nat]]"),
        monitoring: monitoring::tables(sink, &mut root),
        groups: root.all(sink, "group", "[[group]]"),
        locations: root.all(sink, "location", "[[location]]"),
        colocations: root.all(sink, "colocation", "[[colocation]]"),
        orders: root.all(sink, "order", "[[order]]"),
    };
    let tables = vocabulary().into_iter().map(|(header, _)| header.trim_matches(['[', ']']));
    let tables = tables.filter(|name| !name.contains('.'));
    let known: Vec<&str> = core::iter::once("schema").chain(tables).collect();
    for (key, value) in &root.keys {
        hints::unknown_key(sink, key, is_table(value), "the file", &known);
    }
    // After too many errors already, the relations between tables are not checked.
    (!sink.full(Severity::Error)).then_some(file)
}

/// Reads a recipe. It has the tables of a service, without the service's header.
pub(crate) fn recipe(sink: &mut Sink<'_>) -> Option<RecipeEntry> {
    let mut root = Table { header: "the recipe", span: 0..0, keys: parse(sink)? };
    let probe = root.one(sink, "probe", "[probe]");
    Some((root.read(sink, &["probe"])?, probe))
}

fn schema(sink: &mut Sink<'_>, root: &mut Table<'_>) {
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

/// Whether a value was written as a table or a list of tables.
fn is_table(value: &Spanned<DeValue<'_>>) -> bool {
    match value.get_ref() {
        DeValue::Table(_) => true,
        DeValue::Array(values) => {
            values.iter().any(|value| matches!(value.get_ref(), DeValue::Table(_)))
        }
        _ => false,
    }
}

/// A table that is not yet deserialized.
pub(crate) struct Table<'a> {
    header: &'static str,
    span: Range<usize>,
    keys: DeTable<'a>,
}

impl<'a> Table<'a> {
    /// Removes a sub-table and returns it.
    pub(crate) fn table(
        &mut self,
        sink: &mut Sink<'_>,
        key: &str,
        header: &'static str,
    ) -> Option<Self> {
        let value = self.keys.remove(key)?;
        let span = value.span();
        match value.into_inner() {
            DeValue::Table(keys) => return Some(Self { header, span, keys }),
            DeValue::Array(_) => sink
                .error(span, format!("there can be only one `{header}`"))
                .help(format!("write `{header}` with single brackets, once")),
            _ => sink
                .error(span, format!("`{key}` is a table"))
                .help(format!("write `{header}` on a line of its own, and its keys below")),
        };
        None
    }

    /// Reads a sub-table that may exist once.
    pub(crate) fn one<T: Deserialize<'a>>(
        &mut self,
        sink: &mut Sink<'_>,
        key: &str,
        header: &'static str,
    ) -> Option<Entry<T>> {
        self.table(sink, key, header)?.read(sink, &[])
    }

    /// Reads the sub-tables that may exist several times.
    pub(crate) fn all<T: Deserialize<'a>>(
        &mut self,
        sink: &mut Sink<'_>,
        key: &str,
        header: &'static str,
    ) -> Vec<Entry<T>> {
        self.each(sink, key, header, |sink, table| table.read(sink, &[]))
    }

    /// Removes a list of sub-tables and reads each. Empty if there is none.
    pub(crate) fn each<'s, T>(
        &mut self,
        sink: &mut Sink<'s>,
        key: &str,
        header: &'static str,
        read: impl Fn(&mut Sink<'s>, Self) -> Option<T>,
    ) -> Vec<T> {
        let Some(value) = self.keys.remove(key) else {
            return Vec::new();
        };
        let span = value.span();
        let values: Vec<_> = match value.into_inner() {
            DeValue::Array(values) => values.into_iter().collect(),
            DeValue::Table(_) => {
                sink.error(span, format!("`{key}` is a list of tables"))
                    .because("there can be several of them, so each begins with double brackets")
                    .help(format!("write `{header}` above its keys and before its own sub-tables"));
                return Vec::new();
            }
            other => vec![Spanned::new(span, other)],
        };
        let mut tables = Vec::new();
        for value in values {
            let span = value.span();
            match value.into_inner() {
                DeValue::Table(keys) => tables.push(Self { header, span, keys }),
                _ => {
                    sink.error(span, format!("`{key}` is a list of tables"))
                        .help(format!("write `{header}` on a line of its own, and its keys below"));
                }
            }
        }
        let tables = tables.into_iter();
        tables.filter_map(|table| read(sink, table)).collect()
    }

    /// Reads the remaining keys into one struct. `inner` are the names of the sub-tables, for
    /// suggestions only.
    pub(crate) fn read<T: Deserialize<'a>>(
        self,
        sink: &mut Sink<'_>,
        inner: &[&str],
    ) -> Option<Entry<T>> {
        let Entry { span, keys, value } = self.read_both::<T, Nothing>(sink, inner)?;
        let (value, Nothing {}) = value;
        Some(Entry { span, keys, value })
    }

    /// Reads the remaining keys into two structs that share them. Reports every unknown key, then
    /// the first type error.
    fn read_both<T: Deserialize<'a>, U: Deserialize<'a>>(
        self,
        sink: &mut Sink<'_>,
        inner: &[&str],
    ) -> Option<Entry<(T, U)>> {
        let mut values = None;
        let mut read = |own, shared| match (T::deserialize(own), U::deserialize(shared)) {
            (Ok(own), Ok(shared)) => {
                values = Some((own, shared));
                [None, None]
            }
            (own, shared) => [own.err(), shared.err()],
        };
        let Entry { span, keys, value: () } =
            self.split(sink, [&fields::<T>(), &fields::<U>(), inner], &mut read);
        Some(Entry { span, keys, value: values? })
    }

    /// The part of that which is the same for all types. `read` gets the keys of each.
    fn split(
        self,
        sink: &mut Sink<'_>,
        [own, shared, inner]: [&[&str]; 3],
        read: &mut dyn FnMut(ValueDeserializer<'a>, ValueDeserializer<'a>) -> [Option<Error>; 2],
    ) -> Entry<()> {
        let Self { header, span, keys } = self;
        let known = [own, shared].concat();
        let (keys, strange): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|(key, _)| known.contains(&key.get_ref().as_ref()));
        let all = [&known, inner].concat();
        for (key, value) in &strange {
            if sink.full(Severity::Error) {
                break;
            }
            hints::unknown_key(sink, key, is_table(value), header, &all);
        }
        let places: Vec<_> =
            keys.iter().map(|(key, value)| (key.get_ref().to_string(), value.span())).collect();
        let (own, shared): (Vec<_>, Vec<_>) =
            keys.into_iter().partition(|(key, _)| own.contains(&key.get_ref().as_ref()));
        let table = |keys: Vec<_>| {
            let keys = DeValue::Table(keys.into_iter().collect());
            ValueDeserializer::from(Spanned::new(span.clone(), keys))
        };
        let position = |error: &Error| {
            let at = error.span().unwrap_or_else(|| span.clone());
            let inside =
                |(_, place): &(_, Range<usize>)| place.start <= at.start && at.end <= place.end;
            places.iter().position(inside).unwrap_or(places.len())
        };
        let first = read(table(own), table(shared)).into_iter().flatten().min_by_key(position);
        // A misspelt key explains a missing one, and was just reported with a suggestion.
        let is_news =
            |error: &Error| strange.is_empty() || !error.message().starts_with("missing field");
        if let Some(error) = first.filter(is_news) {
            hints::wrong_type(sink, &error, header, &span, &places);
        }
        Entry { span, keys: places, value: () }
    }
}

/// The second struct of a table whose keys are all in one struct.
#[derive(Debug, Deserialize)]
struct Nothing {}

/// The keys of a struct, as its own `Deserialize` lists them.
pub(crate) fn fields<'de, T: Deserialize<'de>>() -> Vec<&'static str> {
    let mut found: &'static [&'static str] = &[];
    // This always fails: the keys are known before any value is needed.
    let _ = T::deserialize(Ask(&mut found));
    found.to_vec()
}

struct Ask<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for Ask<'_> {
    type Error = serde::de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom("asked for its keys only"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf
        option unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::vocabulary;
    use crate::Cluster;
    use crate::secrets::Secret;

    const MANUAL: &str = include_str!("../../../docs/cluster-file.md");

    /// Pages whose tables of keys have the table's name in their first cell.
    const TOPICS: &str = concat!(
        include_str!("../../../docs/filter.md"),
        include_str!("../../../docs/bgp.md"),
        include_str!("../../../docs/balancer.md"),
        include_str!("../../../docs/proxy.md")
    );

    #[test]
    fn the_manual_has_every_word_and_no_other() {
        for (table, words) in vocabulary() {
            let table = table.replace("filter.deny", "filter.allow");
            let between =
                |text: &'static str, head: String, end| text.split_once(&head)?.1.split(end).next();
            let section = between(MANUAL, format!("\n## `{table}`\n"), "\n## ")
                .or_else(|| between(TOPICS, format!("\n| `{table}` |"), "\n\n"))
                .unwrap_or_else(|| panic!("the manual has no {table}"));
            let cells =
                section.lines().filter_map(|line| line.strip_prefix("| `")?.split(" |").next());
            let mut named: Vec<&str> = cells.flat_map(|cell| cell.split('`').step_by(2)).collect();
            named.retain(|word| !word.is_empty());
            let mut words = words.to_vec();
            named.sort_unstable();
            words.sort_unstable();
            assert_eq!(named, words, "{table}");
        }
    }

    #[test]
    fn the_manual_begins_with_a_cluster_file() {
        let (_, shown) = MANUAL.split_once("```toml\n").unwrap();
        let (shown, _) = shown.split_once("```").unwrap();
        let secret = |secret, _: &str| {
            let digits = "0123456789abcdef".repeat(4);
            Ok(match secret {
                Secret::Tokens => format!("anna {digits}\n"),
                _ => digits,
            })
        };
        let cluster = Cluster::parse("manual", shown, &secret);
        cluster.unwrap_or_else(|items| panic!("{}", items[0]));
    }
}
