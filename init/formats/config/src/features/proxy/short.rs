//! The short form of `[[proxy]]`, with `service`. It is expanded to the tables that it stands for,
//! before any of them is checked.

use core::ops::Range;
use core::time::Duration;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{Tables, route};
use crate::diagnostic::DiagnosticSink;
use crate::features::service::ServiceEntry;
use crate::features::{group, vip};
use crate::shared::check::suggest;
use crate::shared::entry::Entry;
use crate::shared::table::Table;
use crate::shared::value::{NAME_MAX, Text};

const HTTP_PORT: u16 = 80;
/// The first port for the recipes that leave port 80 to their proxy.
const FIRST_PORT: u16 = 8080;
const RECIPES_WITH_MOVABLE_PORT: [&str; 2] = ["php", "python"];
/// How long the service may take to answer: longer than the application recipes allow a request.
const TIMEOUT: Duration = Duration::from_mins(5);
const SUFFIX: &str = "-redirect";
/// The keys that the redirect shares with its proxy.
const SHARED_KEYS: [&str; 5] = ["vip", "address", "from", "accept_proxy", "request_log"];

/// Expands the proxies of one file.
pub(crate) struct ShortFormExpander<'f> {
    groups: &'f [Entry<group::Table>],
    vips: &'f [Entry<vip::Table>],
    redirects: Vec<Tables>,
}

impl<'f> ShortFormExpander<'f> {
    pub(crate) fn new(groups: &'f [Entry<group::Table>], vips: &'f [Entry<vip::Table>]) -> Self {
        ShortFormExpander { groups, vips, redirects: Vec::new() }
    }

    /// Adds the default keys and the last route to a proxy with `service`. Returns `None` after an
    /// error.
    pub(crate) fn expand(
        &mut self,
        sink: &mut DiagnosticSink<'_>,
        table: &mut Table<'_>,
        routes: &mut Vec<route::Tables>,
    ) -> Option<()> {
        let Some(key) = table.keys.get("service") else { return Some(()) };
        let place = key.span();
        let service = key.get_ref().as_str().unwrap_or_default().to_owned();
        if !table.keys.contains_key("vip") {
            let vip = self.vip_of_service(sink, &place, &service)?;
            insert_string(&mut table.keys, &place, "vip", vip);
        }
        if !table.keys.contains_key("name") {
            insert_string(&mut table.keys, &place, "name", &service);
        }
        let text = |key| table.keys.get(key).and_then(|value| value.get_ref().as_str());
        let is_tcp = text("protocol") == Some("tcp");
        routes.push(route::Tables::to_service(&place, &service, (!is_tcp).then_some(TIMEOUT)));
        let has_tls = ["certificates", "acme"].iter().any(|key| table.keys.contains_key(*key));
        if has_tls && !is_tcp && !table.keys.contains_key("port") {
            let proxy = text("name").unwrap_or_default();
            let stem = &proxy[..proxy.floor_char_boundary(NAME_MAX - SUFFIX.len())];
            let mut keys: DeTable<'_> = (table.keys.clone().into_iter())
                .filter(|(key, _)| SHARED_KEYS.contains(&key.get_ref().as_ref()))
                .collect();
            insert_string(&mut keys, &place, "name", &format!("{stem}{SUFFIX}"));
            // The proxy itself reports the mistakes in these keys.
            let mut unreported = DiagnosticSink::new("", sink.whole_text());
            let listener = Table { header: table.header, span: table.span.clone(), keys };
            let routes = vec![route::Tables::to_https(&place)];
            self.redirects.extend(listener.read(&mut unreported, &[]).map(|own| (own, routes)));
        }
        Some(())
    }

    /// Moves the services' default ports, and appends the redirects whose port no other proxy has.
    pub(crate) fn finish(self, proxies: &mut Vec<Tables>, services: &mut [ServiceEntry]) {
        for (table, _) in proxies.iter() {
            table
                .value
                .service
                .iter()
                .filter_map(Text::as_str)
                .for_each(|name| assign_free_port(services, name));
        }
        for redirect in self.redirects {
            let has_port = |(other, _): &Tables| {
                let is_plain = other.value.certificates.is_none() && other.value.acme.is_none();
                let port = other.value.port.as_ref().map(|port| *port.get_ref());
                other.value.vip.as_str() == redirect.0.value.vip.as_str()
                    && port.map_or(is_plain, |port| port == HTTP_PORT)
            };
            if !proxies.iter().any(has_port) {
                proxies.push(redirect);
            }
        }
    }

    /// The only VIP in the group of a service.
    fn vip_of_service(
        &self,
        sink: &mut DiagnosticSink<'_>,
        place: &Range<usize>,
        service: &str,
    ) -> Option<&'f str> {
        let members = |group: &'f Entry<group::Table>| -> Vec<&'f str> {
            group.value.members.get_ref().iter().filter_map(Text::as_str).collect()
        };
        let mut groups = self.groups.iter().map(members);
        let known: Vec<&str> = groups.clone().flatten().collect();
        let Some(mut vips) = groups.find(|members| members.contains(&service)) else {
            suggest(
                sink.error(place, format!("no group has a service `{service}`")),
                service,
                &known,
            );
            return None;
        };
        vips.retain(|member| self.vips.iter().any(|vip| vip.value.name.as_str() == Some(member)));
        if vips.len() != 1 {
            sink.error(place, format!("the group of `{service}` has {} VIPs", vips.len()))
                .help("write the proxy's `vip`");
            return None;
        }
        vips.pop()
    }
}

/// Gives an application's recipe without a `port` the first one that no service has.
fn assign_free_port(services: &mut [ServiceEntry], wanted: &str) {
    let ports = services.iter().filter_map(|(entry, ..)| entry.value.0.port.as_ref());
    let taken: Vec<u16> = ports.map(|port| *port.get_ref()).collect();
    for (Entry { span, value: (service, _), .. }, ..) in services {
        let recipe = service.recipe.as_ref().map_or("", |recipe| recipe.get_ref());
        if service.name.as_str() == Some(wanted)
            && RECIPES_WITH_MOVABLE_PORT.contains(&recipe)
            && service.port.is_none()
        {
            let free = (FIRST_PORT..).find(|port| !taken.contains(port));
            service.port = free.map(|port| Spanned::new(span.clone(), port));
        }
    }
}

/// Adds a key with a string value, as if it were written at `place`.
fn insert_string(keys: &mut DeTable<'_>, place: &Range<usize>, key: &'static str, text: &str) {
    let value = DeValue::String(text.to_owned().into());
    keys.insert(Spanned::new(place.clone(), key.into()), Spanned::new(place.clone(), value));
}
