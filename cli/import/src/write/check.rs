//! Traces the old site's traffic through the new cluster file, as `kodo explain packet` does.
//! Reports traffic that now reaches nothing, gets a sample page, or needs a program that ran on the
//! old machines and was not imported.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use kodo_config::cluster::{Cluster, Recipe, Service};
use kodo_config::filter::packet::{Outcome, Packet, Trace, follow};

use super::CLIENT_PORT;
use crate::model::behaviour::{
    Listener, LocalCheck, OldHost, RoutedConnection, Server, SiteBehaviour,
};
use crate::model::draft::Draft;
use crate::model::group::Member;
use crate::model::note::{Importance, SourceLocation};

const TCP: u8 = 6;
const UDP: u8 = 17;

/// Compares the old site's behaviour with the new cluster.
struct TrafficCheck<'a> {
    draft: &'a mut Draft,
    old: &'a SiteBehaviour,
    cluster: Cluster,
    /// The source lines that the conversion has already reported as lost, with a more exact cause.
    explained: BTreeSet<SourceLocation>,
}

/// Adds a note for each difference between the draft's behaviour and the cluster file `text`.
pub(crate) fn check(draft: &mut Draft, text: &str) {
    // The writer has already checked that the parser accepts `text`.
    let Ok(cluster) = super::refused::parse(text) else { return };
    super::failover::check(draft, &cluster);
    let explained = draft
        .notes
        .iter()
        .filter(|note| note.weight == Importance::Lost)
        .map(|note| note.place.clone())
        .collect();
    let old = &draft.behaviour.clone();
    let mut check = TrafficCheck { draft, old, cluster, explained };
    old.flows.iter().for_each(|flow| check.check_flow(flow));
    // Check the listeners without the filter, which may admit only some clients. The filter's
    // conversion has already compared the old and new sets of clients.
    let has_filter = check.cluster.filter.take().is_some();
    let answers: Vec<_> =
        old.listeners.iter().map(|listener| check.check_listener(listener, has_filter)).collect();
    for server in old.servers.iter().filter(|server| server.behind.is_none_or(|at| answers[at])) {
        check.check_server(server);
    }
    check.report_sample_pages();
    check.report_hidden_programs();
    check.report_lost_tracking();
}

/// Whether a service runs the ready-made recipe of this name.
fn has_recipe(service: &Service, name: &str) -> bool {
    service.proxies_of.is_none()
        && service
            .kind
            .root()
            .is_some_and(|root| matches!(&root.recipe, Some(Recipe::Ready(own)) if own == name))
}

impl TrafficCheck<'_> {
    /// Traces a packet that arrives at `port` of the first node.
    fn follow(&self, packet: Packet, port: Option<&str>) -> Option<Trace> {
        follow(&self.cluster, self.cluster.nodes.first()?, packet, port).ok()
    }

    fn is_node(&self, address: IpAddr) -> bool {
        self.cluster
            .nodes
            .iter()
            .flat_map(|node| &node.nics)
            .flat_map(|nic| &nic.addresses)
            .any(|own| own.address == address)
    }

    fn vips(&self) -> impl Iterator<Item = IpAddr> {
        self.cluster.vip_addresses().map(|vip| vip.address)
    }

    /// The services that do not run the site's own files, and so listen on all addresses.
    fn plain_services(&self) -> impl Iterator<Item = &Service> {
        self.cluster.services.iter().filter(|service| service.files.is_none())
    }

    /// Reports a loss, unless the conversion has already reported one for this line.
    fn note_lost(&mut self, place: &SourceLocation, what: &str, why: &str) {
        if !self.explained.contains(place) {
            self.draft.note_lost(place, what, why);
        }
    }

    /// Reports a routed connection that is no longer forwarded, or has lost its source NAT.
    fn check_flow(
        &mut self,
        RoutedConnection { place, label, packet, translation }: &RoutedConnection,
    ) {
        let example = format!("a connection from {} to {}", packet.from.ip(), packet.to);
        match (self.follow(*packet, None), translation) {
            (
                Some(Trace { fate: Outcome::Forwarded, is_translated: false, .. }),
                Some((place, label)),
            ) => {
                self.note_lost(place, label, &format!("{example} keeps its source address: add a `[[nat]]` with a VIP on the outgoing LAN"));
            }
            (Some(Trace { fate: Outcome::Forwarded, .. }), _) => {}
            (trace, _) => {
                let fate = trace.map_or("without a route".to_owned(), |trace| trace.text);
                self.note_lost(place, label, &format!("{example} is now {fate}. To forward it, set `forward = true` on both ports and in a `[[filter.allow]]`"));
            }
        }
    }

    /// Reports a listener that clients can no longer reach. Returns `true` if it is still
    /// reachable.
    fn check_listener(&mut self, listener: &Listener, has_filter: bool) -> bool {
        let Listener { place, label, address, ports: (first, last), is_udp, recipe, is_listed } =
            listener;
        let vip = self.vips().find(|vip| listener.is_at(*vip));
        let is_delivered = |vip| {
            let packet = Packet {
                protocol: if *is_udp { UDP } else { TCP },
                from: SocketAddr::new(vip, CLIENT_PORT),
                to: SocketAddr::new(vip, *first),
            };
            self.follow(packet, Some("lan")).is_some_and(|trace| trace.fate == Outcome::Delivered)
        };
        // The cluster file knows only a service's listed ports, and hides those behind a proxy.
        let is_in_files = |service: &Service| {
            recipe.is_some_and(|name| has_recipe(service, name))
                && (!is_listed || service.ports().any(|port| port == *first))
        };
        let why = match vip {
            _ if !listener.is_public() && recipe.is_some() => return true,
            None if address.is_some_and(|address| self.is_node(address)) => {
                "all nodes run the same files, and only one has this address: listen on a VIP, or on all addresses"
            }
            None => {
                "no VIP that is imported has its address: add the address as a VIP to the cluster's old files, or listen on a VIP"
            }
            Some(vip) if !is_delivered(vip) && !self.cluster.services.iter().any(is_in_files) => {
                "nothing in the cluster file answers there: add a `[[service]]`, `[[proxy]]` or `[[balancer]]` with this port"
            }
            Some(_) => {
                if !is_listed && !has_filter {
                    let ports = if first == last {
                        first.to_string()
                    } else {
                        format!("\"{first}-{last}\"")
                    };
                    let key = format!("{} = [{ports}]", if *is_udp { "udp" } else { "tcp" });
                    self.draft.note(place, &key, "if you add a `[filter]`, write this in a `[[filter.allow]]`: the service's ports do not include it");
                }
                return true;
            }
        };
        if recipe.is_some() {
            self.draft.note_lost(place, label, why);
        } else {
            self.note_lost(place, label, why);
        }
        false
    }

    /// Reports a server that ran on an old machine and was not imported, or that is missing from
    /// its balancer or proxy.
    fn check_server(&mut self, server @ Server { place, written, host, port, behind }: &Server) {
        let what = format!("the server {written}");
        let address = if let OldHost::Address(address) = host { Some(*address) } else { None };
        let is_imported = port.is_some_and(|port| {
            let answers = |listener: &Listener| {
                (listener.address.is_none() || listener.address == address)
                    && (listener.ports.0..=listener.ports.1).contains(&port)
            };
            self.old.listeners.iter().any(answers)
                || self.plain_services().any(|service| service.port == port)
        });
        let (is_node, is_local) = match host {
            OldHost::Address(address) => (
                self.is_node(*address),
                address.is_loopback() || self.vips().any(|vip| vip == *address),
            ),
            OldHost::Name(name) => (self.draft.find_node(name).is_some(), false),
            OldHost::UnixSocket => (false, true),
        };
        if is_node && !is_imported {
            self.draft.note_lost(place, &what, "it ran on one of the old machines, whose name or address a node takes over: add it as a `[[service]]`, or keep that machine and give the node another name and address");
        } else if is_local && !is_imported {
            self.draft.note_lost(place, &what, "it ran on the old machine itself: add it as a `[[service]]` that listens on 127.0.0.1");
        } else if let Some(front) = behind.map(|at| &self.old.listeners[at])
            && !self.is_behind(front, server)
            && !self.explained.contains(&front.place)
        {
            self.note_lost(
                place,
                &what,
                &format!("it gets no clients of {}: add it to that table's servers", front.label),
            );
        }
    }

    /// Whether the new balancer or proxy that replaces `front` has this server.
    fn is_behind(&self, front: &Listener, server: &Server) -> bool {
        let port = front.ports.0;
        let balancers = self
            .cluster
            .balancers
            .iter()
            .filter(|own| front.is_at(own.address) && own.ports.contains(&port));
        let proxies = self
            .cluster
            .proxies
            .iter()
            .filter(|own| own.port == port && own.addresses.iter().any(|at| front.is_at(*at)));
        let balanced = balancers
            .flat_map(|own| own.servers.iter().map(|server| server.endpoint).chain(own.emergency));
        let proxied = proxies
            .flat_map(|own| &own.routes)
            .flat_map(|route| &route.servers)
            .map(|server| server.address.into());
        balanced.chain(proxied).any(|at| {
            matches!(server.host, OldHost::Address(address) if address == at.address)
                && at.port.or(Some(port)) == server.port
        })
    }

    /// Reports the services that serve their recipe's sample page instead of the old site.
    fn report_sample_pages(&mut self) {
        for member in self.draft.groups.clone().iter().flat_map(|group| &group.members) {
            let Member::Service(old) = member else { continue };
            let remedy = match old.recipe {
                "haproxy" => "pass haproxy.cfg too",
                "nginx" => "pass nginx.conf too",
                "apache" | "ocf-apache" => {
                    "put its pages into `files`, and its settings into a copy of the recipe (`kodo init --recipe`)"
                }
                _ => continue,
            };
            if self.plain_services().any(|service| service.name == old.name) {
                let why = format!(
                    "it lacks the old configuration, so clients get the recipe's sample page: {remedy}"
                );
                self.draft.note_lost(&old.place, &format!("the site of {}", old.name), &why);
            }
        }
    }

    /// The first VIP of each group at which no imported program listens, as a clause of a note.
    fn unanswered_vips(&self) -> Option<String> {
        let is_answered = |member: &Member| {
            member.vip().is_some_and(|vip| {
                self.old.listeners.iter().any(|listener| listener.is_at(vip.address))
            }) || self.plain_services().any(|service| service.name == member.name())
        };
        let silent =
            self.draft.groups.iter().filter(|group| !group.members.iter().any(is_answered));
        let vips: Vec<_> = silent
            .filter_map(|group| {
                Some(group.members.iter().find_map(Member::vip)?.address.to_string())
            })
            .collect();
        (!vips.is_empty()).then(|| format!("nothing answers at {}", vips.join(", ")))
    }

    /// Reports the programs that listen only on loopback, and whose front end was not imported.
    fn report_hidden_programs(&mut self) {
        let unanswered = self.unanswered_vips();
        let is_used = |listener: &Listener| {
            listener.is_public()
                || (unanswered.is_none()
                    && self.old.servers.iter().any(|server| server.port == Some(listener.ports.0)))
        };
        for own in self.old.listeners.chunk_by(|one, other| one.recipe == other.recipe) {
            if let Some(program) = own[0].recipe.filter(|_| !own.iter().any(is_used)) {
                let why = format!(
                    "{program} listens only on loopback: make it listen at the VIP, or import the program in front of it"
                );
                self.draft.note_lost(
                    &own[0].place,
                    unanswered.as_ref().unwrap_or(&own[0].label),
                    &why,
                );
            }
        }
    }

    /// Reports the keepalived checks that were not imported, and whether each `track_interface` is
    /// still tracked.
    fn report_lost_tracking(&mut self) {
        let effect = self
            .unanswered_vips()
            .map(|unanswered| format!(", so {unanswered}"))
            .unwrap_or_default();
        for LocalCheck { place, label, process, program, .. } in &self.old.local_checks {
            let why = match (program, process) {
                (Some((name, file)), _) => {
                    format!("{name} is not imported{effect}: pass {file} too")
                }
                (None, Some(name)) => format!(
                    "{name} is not imported{effect}: add it as a `[[service]]` with a health check"
                ),
                (None, None) => format!(
                    "this check is lost, and names no imported program{effect}: add what it watched as a `[[service]]` with a health check, or its address to `ping`"
                ),
            };
            self.draft.note_lost(place, label, &why);
        }
        for (interface, place) in &self.old.tracked {
            let what = format!("track_interface {}", interface.name);
            let has_vip = self
                .draft
                .vips()
                .flat_map(|vip| &vip.interface)
                .any(|own| own.is_same_port(interface) || own.device == interface.name);
            if has_vip {
                self.draft.note_unneeded(
                    place,
                    &what,
                    "built in: every NIC with a VIP is tracked by carrier and `ping`",
                );
            } else {
                self.draft.note_lost(place, &what, "this interface is no longer tracked, because no imported VIP uses it: to track it, add a `[[node.nic]]` to each node, and add a VIP on that NIC to the group");
            }
        }
    }
}
