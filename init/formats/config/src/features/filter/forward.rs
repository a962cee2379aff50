//! The rules for the packets that a node routes.

use kodo_settings::balancer::{Balancer, Forward, Protocol};
use kodo_settings::filter::{Chain, DATAGRAMS, FORWARDED};
use kodo_settings::network::DEFAULT_MTU;

use super::condition::{
    Action, Condition, ConntrackState, PacketSide, Selection, any_of, by_version, narrow,
    select_sockets,
};
use super::implied;
use super::rules::RuleBuilder;
use super::traffic::{covers, link_groups};
use crate::cluster::filter::{IpProtocol, Mss, Nat, PortRange, Traffic};
use crate::cluster::{Cluster, Network, Nic, NicRole};

const OPEN_CONNECTIONS: &str = "open connections";
/// The source port of a server's data connections in active FTP.
const FTP_DATA_PORT: u16 = 20;

/// Returns the networks that a port is attached to, and the networks of its static routes other
/// than default routes.
fn networks_of_port(nic: &Nic) -> [Vec<Network>; 2] {
    let routed =
        nic.routes.iter().map(|route| Network(route.to)).filter(|network| network.0.prefix > 0);
    [nic.addresses.iter().map(|address| Network::of(*address)).collect(), routed.collect()]
}

impl RuleBuilder<'_> {
    /// Adds the rules of the forward chain, if the node forwards on any port.
    pub(super) fn add_forward_rules(&mut self) {
        let filter = self.filter;
        let node = self.node;
        let filter_line = self.filter.lines.own;
        if !node.nics.iter().any(|nic| nic.forward) {
            return;
        }
        self.chain = Chain::Forward;
        if let Some(mss) = filter.clamp_mss {
            self.clamp_mss(vec![Vec::new()], mss);
        }
        let [up_to_last_deny, later_rules] = self.written_rules();
        let open: &[_] = if up_to_last_deny.is_empty() {
            &[ConntrackState::EstablishedOrRelated]
        } else {
            // The packets of clients go on, so that a new rule also denies their open connections.
            &[ConntrackState::Reply, ConntrackState::Related]
        };
        self.add(
            filter_line,
            OPEN_CONNECTIONS,
            any_of(open.iter().copied().map(Condition::Tracked)),
            Action::Accept,
        );
        let crossover = Condition::Link(
            PacketSide::Destination,
            link_groups(node, NicRole::Crossover).collect(),
        );
        self.add(filter_line, "the crossover", any_of([crossover]), Action::Drop);
        if filter.drops {
            self.drop_forged_sources();
        }
        for (balancer, line) in self.cluster.balancers.iter().zip(&filter.lines.balancers) {
            self.admit_server_replies(balancer, *line);
        }
        self.drop_invalid();
        if filter.gateway.is_some() {
            let with_states = vec![IpProtocol::TCP, IpProtocol::SCTP, IpProtocol::DCCP];
            for (protocols, mark) in [
                (Condition::Protocol(vec![IpProtocol::TCP]), FORWARDED),
                (Condition::NotProtocol(with_states), FORWARDED | DATAGRAMS),
            ] {
                let new = vec![Condition::Tracked(ConntrackState::New), protocols];
                self.add(filter_line, "replication", vec![new], Action::MarkConnection(mark));
            }
        }
        self.add_written(&up_to_last_deny);
        self.add(
            filter_line,
            OPEN_CONNECTIONS,
            // Needed only if there is a deny rule.
            any_of(
                up_to_last_deny.first().map(|_| Condition::Tracked(ConntrackState::Established)),
            ),
            Action::Accept,
        );
        self.admit_forwarded_ports();
        self.add_written(&later_rules);
        self.drop_the_rest();
    }

    /// Adds rules that lower the maximum segment size in the SYNs among `packets`.
    fn clamp_mss(&mut self, packets: Selection, mss: Mss) {
        self.add(
            self.filter.lines.own,
            "MSS clamping",
            narrow(packets, &[Condition::Syn]),
            Action::ClampMss(mss),
        );
    }

    /// Adds MSS clamping for the clients of balancers. Their packets pass the input chain, where
    /// nftables does not know a route's MTU, so the smallest MTU of the LAN ports is used instead.
    pub(super) fn clamp_mss_of_balancers(&mut self) {
        let Some(mss) = self.filter.clamp_mss else { return };
        let mtus =
            Cluster::ports(self.node, NicRole::Lan).map(|(_, nic)| nic.mtu.unwrap_or(DEFAULT_MTU));
        let mtu = mtus.min().unwrap_or(DEFAULT_MTU);
        for (is_ipv4, ip_and_tcp_header_bytes) in [(true, 40), (false, 60)] {
            let addresses = self.cluster.balancers.iter().map(|balancer| balancer.address);
            let to: Vec<_> = addresses
                .filter(|address| address.is_ipv4() == is_ipv4)
                .map(Network::from)
                .collect();
            if !to.is_empty() {
                let mss =
                    if mss == Mss::Mtu { Mss::Bytes(mtu - ip_and_tcp_header_bytes) } else { mss };
                self.clamp_mss(Traffic { to, ..Traffic::default() }.matches(self.node), mss);
            }
        }
    }

    /// The networks of all LANs except `lan`, including those of their routes and VIPs.
    fn other_lans_networks(&self, lan: usize) -> Vec<Network> {
        let ports =
            Cluster::ports(self.node, NicRole::Lan).enumerate().filter(|(other, _)| *other != lan);
        let vips = self
            .cluster
            .vips
            .iter()
            .filter(|vip| vip.lan != lan && !vip.routed)
            .flat_map(|vip| &vip.addresses);
        ports
            .flat_map(|(_, (_, nic))| networks_of_port(nic).concat())
            .chain(vips.map(|cidr| Network::of(*cidr)))
            .collect()
    }

    /// Drops packets whose source belongs to another port.
    fn drop_forged_sources(&mut self) {
        for (lan, (link, nic)) in Cluster::ports(self.node, NicRole::Lan).enumerate() {
            let [attached, routed] = networks_of_port(nic);
            let others = self.other_lans_networks(lan);
            let from = Traffic { from: attached, ..Traffic::default() };
            let mut sources =
                if from.from.is_empty() { Vec::new() } else { from.matches(self.node) };
            for network in routed {
                let parts = others.iter().copied().filter(|other| network.covers(*other));
                sources.push(vec![
                    Condition::Address(PacketSide::Source, vec![network]),
                    Condition::NotAddress(PacketSide::Source, parts.collect()),
                ]);
            }
            // With direct routing, a real server answers from the VIP.
            let elsewhere = [Condition::ArrivesNotOn(link + 1), Condition::ForeignSource];
            self.add(
                self.filter.lines.own,
                "forged source",
                narrow(sources, &elsewhere),
                Action::Drop,
            );
        }
    }

    /// Adds rules that forward the replies of a balancer's real servers, and with NAT also the ICMP
    /// errors about those servers. `line` is the balancer's line in the cluster file.
    fn admit_server_replies(&mut self, balancer: &Balancer, line: u32) {
        let servers = implied::reply_sources(balancer);
        if servers.is_empty() {
            return;
        }
        let from = servers.iter().map(|server| server.ip().into()).collect();
        let hosts = Traffic { from, ..Traffic::default() }.matches(self.node);
        let mut matches = match (balancer.protocol, implied::has_all_ports(balancer)) {
            (Protocol::Ftp, _) => {
                let active_data = Condition::Port(
                    IpProtocol::TCP,
                    PacketSide::Source,
                    PortRange::each([FTP_DATA_PORT]),
                );
                [narrow(hosts.clone(), &[Condition::NoSyn]), narrow(hosts, &[active_data])].concat()
            }
            (Protocol::Tcp, true) => narrow(hosts, &[Condition::NoSyn]),
            (Protocol::Udp, true) => narrow(hosts, &[Condition::Protocol(vec![IpProtocol::UDP])]),
            (Protocol::Tcp, false) => narrow(
                select_sockets(IpProtocol::TCP, PacketSide::Source, &servers),
                &[Condition::NoSyn],
            ),
            (Protocol::Udp, false) => select_sockets(IpProtocol::UDP, PacketSide::Source, &servers),
        };
        if balancer.forward == Forward::Nat {
            // Connection tracking does not know these flows. IPVS translates the errors after this
            // chain.
            let vip = self
                .cluster
                .vips
                .iter()
                .find(|vip| vip.addresses.iter().any(|cidr| cidr.address == balancer.address));
            let to_clients = Traffic { lans: [None, vip.map(|vip| vip.lan)], ..Traffic::default() };
            let addresses: Vec<_> = servers.iter().map(core::net::SocketAddr::ip).collect();
            let errors =
                any_of(by_version(&addresses, |address| address).map(Condition::ErrorAbout));
            for leaves in to_clients.matches(self.node) {
                matches.extend(narrow(errors.clone(), &leaves));
            }
        }
        self.add(line, &format!("answers of balancer {}", balancer.name), matches, Action::Accept);
    }

    /// Adds rules that drop the packets that connection tracking finds invalid. NAT skips such a
    /// packet, so it would leave with its private source address.
    ///
    /// A packet that leaves on the LAN on which it arrived is dropped only if NAT applies to it.
    /// Between a host and a router on one LAN the node sees only one direction, so most TCP packets
    /// look invalid.
    fn drop_invalid(&mut self) {
        let filter_line = self.filter.lines.own;
        let node = self.node;
        let routed = any_of([Condition::ChangesLink(link_groups(node, NicRole::Lan).collect())]);
        let may_stay_on_lan = |nat: &&Nat| {
            !covers(&self.other_lans_networks(nat.lan), &nat.inside_hosts())
                || self.other_lans_networks(nat.lan).is_empty()
        };
        let translated = self
            .filter
            .nat
            .iter()
            .filter(may_stay_on_lan)
            .flat_map(|nat| nat.outgoing_packets(node));
        let invalid =
            |packets| [vec![Condition::Tracked(ConntrackState::Invalid)], packets].concat();
        let matches = routed.into_iter().chain(translated).map(invalid).collect();
        self.add(filter_line, "invalid", matches, Action::Drop);
    }

    /// Adds rules that accept the connections to forwarded ports. One-to-one NAT gets no such rule:
    /// its traffic needs a `[[filter.allow]]`.
    fn admit_forwarded_ports(&mut self) {
        let tables = self.filter.nat.iter().filter(|nat| nat.to.is_some() && !nat.is_one_to_one);
        let Some(first) = tables.clone().next() else { return };
        let addresses =
            by_version(&tables.map(|nat| nat.address).collect::<Vec<_>>(), |address| address);
        let matches =
            addresses.map(|addresses| vec![Condition::Forwarded, Condition::SentTo(addresses)]);
        self.add(first.line, "port forwarding", matches.into(), Action::Accept);
    }
}
