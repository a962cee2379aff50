//! One rule, and the conditions that both formats have.

use std::net::IpAddr;

use super::packets::{PacketField, PacketSet, TCP, UDP};
use super::ranges::{Ranges, parse_address_range};
use crate::model::names::is_in;
use crate::model::note::SourceLocation;

/// The ports that rules commonly name, as IANA assigns them, with Debian's aliases.
const PORT_NAMES: &str = "ftp-data=20 ftp=21 ssh=22 telnet=23 smtp=25 mail=25 whois=43 tacacs=49 \
    domain=53 bootps=67 bootpc=68 tftp=69 http=80 www=80 kerberos=88 pop3=110 sunrpc=111 auth=113 \
    ident=113 nntp=119 ntp=123 epmap=135 netbios-ns=137 netbios-dgm=138 netbios-ssn=139 imap=143 \
    imap2=143 snmp=161 snmp-trap=162 snmptrap=162 bgp=179 ldap=389 https=443 microsoft-ds=445 \
    kpasswd=464 submissions=465 smtps=465 ssmtp=465 isakmp=500 syslog=514 printer=515 \
    dhcpv6-client=546 dhcpv6-server=547 rtsp=554 submission=587 ipp=631 ldaps=636 domain-s=853 \
    rsync=873 ftps-data=989 ftps=990 imaps=993 pop3s=995 socks=1080 openvpn=1194 ms-sql-s=1433 \
    l2tp=1701 l2f=1701 pptp=1723 radius=1812 radius-acct=1813 nfs=2049 iscsi-target=3260 mysql=3306 \
    ms-wbt-server=3389 svn=3690 sieve=4190 ipsec-nat-t=4500 munin=4949 sip=5060 sip-tls=5061 \
    xmpp-client=5222 xmpp-server=5269 mdns=5353 postgresql=5432 nrpe=5666 amqps=5671 amqp=5672 \
    redis=6379 ircd=6667 http-alt=8080 webcache=8080 puppet=8140 git=9418 zabbix-agent=10050 \
    zabbix-trapper=10051";
/// Names of protocols that a cluster file lacks, or spells otherwise.
const PROTOCOL_NAMES: &str = "icmpv6=58 ipencap=4 ipv6=41 ospf=89 pim=103 vrrp=112 l2tp=115";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The rule only logs, counts or marks.
    #[default]
    Continue,
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
    /// Masquerading has no address.
    Source(Option<IpAddr>),
    Destination(String),
    /// The value of `clamp_mss`.
    ClampMss(String),
    /// It may keep packets from later rules.
    Unknown,
}

/// A condition on an interface. It gives LANs only when the nodes' ports are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InterfaceCondition {
    pub(crate) side: PacketField,
    pub(crate) is_negated: bool,
    /// A name may end with `*`.
    pub(crate) names: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rule {
    pub(crate) place: SourceLocation,
    pub(crate) text: String,
    pub(crate) packets: PacketSet,
    pub(crate) interfaces: Vec<InterfaceCondition>,
    /// It matches no packet that opens a connection.
    pub(crate) skips_new: bool,
    /// It matches the answers of open connections.
    pub(crate) names_established: bool,
    /// The first condition that a cluster file cannot express.
    pub(crate) unknown: Option<String>,
    pub(crate) verdict: Verdict,
    /// It stands for the policy of a chain.
    pub(crate) is_policy: bool,
}

/// What a condition tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MatchSubject {
    Interface(PacketField),
    Address(PacketField),
    Protocol,
    Port,
    Version,
    State,
    IcmpType,
    DestinationType,
}

/// Looks up `text` in a table of `NAME=NUMBER` pairs, or else parses it as a number.
fn lookup_number(table: &str, text: &str) -> Option<u128> {
    let mut pairs = table.split_whitespace().filter_map(|pair| pair.split_once('='));
    pairs.find(|(name, _)| *name == text).map_or(text, |(_, number)| number).parse().ok()
}

/// Parses a port, `FIRST:LAST` or `FIRST-LAST`, and returns the first and the last port. A port may
/// be a name, and either end of a range may be missing.
fn parse_port_range(text: &str) -> Option<(u128, u128)> {
    if let Some(port) = lookup_number(PORT_NAMES, text) {
        return Some((port, port));
    }
    let (first, last) = text.split_once([':', '-'])?;
    let end = |text: &str, open| {
        if text.is_empty() { Some(open) } else { lookup_number(PORT_NAMES, text) }
    };
    end(first, 0).zip(end(last, 65_535))
}

/// Parses a protocol's name or number as an inclusive range. `all` and `0` mean every protocol.
fn parse_protocol_range(text: &str) -> Option<(u128, u128)> {
    let known = kodo_config::filter::protocol_number(text).ok().map(u128::from);
    let number = known.or_else(|| lookup_number(PROTOCOL_NAMES, text));
    if text == "all" || text == "0" { Some((0, 255)) } else { number.zip(number) }
}

impl Rule {
    /// A rule that stands for a chain's policy: it drops or accepts all packets.
    pub(crate) fn policy(place: &SourceLocation, drops: bool) -> Self {
        let (verdict, verb) =
            if drops { (Verdict::Drop, "drop") } else { (Verdict::Accept, "accept") };
        let place = place.clone();
        let text = format!("the policy to {verb}");
        Self { place, text, verdict, is_policy: true, ..Self::default() }
    }

    /// Adds the condition that `subject` has one of `values`, or none of them if `is_negated`.
    /// Returns `None` if a cluster file cannot express it.
    pub(crate) fn add(
        &mut self,
        subject: MatchSubject,
        is_negated: bool,
        values: &[&str],
    ) -> Option<()> {
        let lower: Vec<_> = values.iter().map(|value| value.to_lowercase()).collect();
        let has = |words: &str| lower.iter().any(|value| is_in(words, value));
        let parsed = |parse: fn(&str) -> Option<(u128, u128)>| {
            lower.iter().map(|value| parse(value)).collect::<Option<Ranges>>()
        };
        let (field, values) = match subject {
            MatchSubject::Interface(side) => {
                let names = values.iter().map(|name| name.replace('+', "*")).collect();
                self.interfaces.push(InterfaceCondition { side, is_negated, names });
                return Some(());
            }
            MatchSubject::Address(side) => (side, parsed(parse_address_range)?),
            MatchSubject::Protocol => (PacketField::Protocol, parsed(parse_protocol_range)?),
            MatchSubject::Port => (PacketField::Port, parsed(parse_port_range)?),
            MatchSubject::Version if lower.len() == 1 && has("ipv4 ip ipv6 ip6") => {
                (PacketField::From, Ranges::version(has("ipv4 ip")))
            }
            MatchSubject::DestinationType => match lower.join(",").as_str() {
                "local" => (PacketField::Local, Ranges::of([1])),
                "unicast" => (PacketField::Local, Ranges::of([0])),
                "multicast" => (
                    PacketField::To,
                    ["224.0.0.0/4", "ff00::/8"]
                        .into_iter()
                        .filter_map(parse_address_range)
                        .collect(),
                ),
                "broadcast" => (
                    PacketField::To,
                    parse_address_range("255.255.255.255").into_iter().collect::<Ranges>(),
                ),
                _ => return None,
            },
            MatchSubject::State if has("dnat") && !has("new") => {
                (PacketField::Translated, Ranges::of([1]))
            }
            MatchSubject::State
                if lower.iter().all(|state| {
                    is_in("new established related invalid untracked dnat", state)
                }) =>
            {
                self.names_established |= has("established") != is_negated;
                self.skips_new |= has("new") == is_negated;
                return Some(());
            }
            MatchSubject::IcmpType if has("echo-request 8 8/0 128 any") => {
                self.skips_new |= is_negated;
                return Some(());
            }
            MatchSubject::IcmpType
                if has("timestamp-request info-request address-mask-request 13 15 17") =>
            {
                return None;
            }
            // Other messages answer a request or report an error.
            MatchSubject::IcmpType => {
                self.skips_new |= !is_negated;
                self.names_established |= !is_negated;
                return Some(());
            }
            MatchSubject::Version | MatchSubject::State => return None,
        };
        self.restrict(field, &if is_negated { values.complement() } else { values });
        Some(())
    }

    /// The place and text that identify the rule. The place is not enough, because a line may have
    /// several rules.
    pub(crate) fn identity(&self) -> (SourceLocation, String) {
        (self.place.clone(), self.text.clone())
    }

    /// Narrows the rule to packets whose `field` has one of `values`.
    pub(crate) fn restrict(&mut self, field: PacketField, values: &Ranges) {
        self.packets = self.packets.only(field, values);
    }

    /// Adds the condition that of the TCP flags in `mask`, exactly those in `set` are set. Only its
    /// effect on a SYN packet, which opens a connection, is recorded.
    pub(crate) fn add_flags(&mut self, is_negated: bool, mask: &[&str], set: &[&str]) {
        let is = |flag: &str, name: &str| flag.eq_ignore_ascii_case(name);
        let has_syn = |flags: &[&str]| flags.iter().any(|flag| is(flag, "syn") || is(flag, "all"));
        let is_possible =
            |flag: &&str| ["syn", "none", "0", "0x0"].iter().any(|name| is(flag, name));
        let matches_syn = set.iter().all(is_possible) && has_syn(mask) == has_syn(set);
        self.skips_new |= matches_syn == is_negated;
        self.restrict(PacketField::Protocol, &Ranges::of([TCP]));
    }

    /// Records a condition that a cluster file cannot express, unless the rule already has one.
    pub(crate) fn add_unknown(&mut self, condition: &str) {
        self.unknown.get_or_insert_with(|| condition.trim().to_owned());
    }

    /// Completes a rule whose conditions were all read. A condition on ports becomes an unknown one
    /// unless the rule is limited to TCP and UDP.
    pub(crate) fn finish(mut self) -> Self {
        let has_ports = Ranges::of([TCP, UDP]).covers(&self.packets[PacketField::Protocol]);
        if !self.packets.has_all(PacketField::Port) && !has_ports {
            self.add_unknown("a port of another protocol than TCP and UDP");
            self.packets = self.packets.with(PacketField::Port, PacketField::Port.all());
        }
        self
    }

    /// Whether two rules have the same known conditions and the same verdict. Counters, comments
    /// and unknown conditions are not compared.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        (&self.packets, &self.interfaces, self.skips_new, &self.verdict)
            == (&other.packets, &other.interfaces, other.skips_new, &other.verdict)
            && self.unknown == other.unknown
    }
}
