//! A virtual service of an LVS director, whichever program configured it.

mod endpoint;
mod probe;

use std::net::IpAddr;

use super::agents::{is_in, setting, short};
use super::draft::{Draft, Place, Weight, quoted, shorten};
use super::section::Section;
use super::time::Time;
pub(crate) use endpoint::{Endpoint, port};
pub(crate) use probe::Probe;

/// Limits of a cluster.
pub(crate) const BALANCERS_MAX: usize = 256;
pub(crate) const SERVERS_MAX: usize = 2_048;

const SCHEDULERS: &str = "rr wrr lc wlc lblc lblcr dh sh sed nq mh fo ovf twos";

pub(crate) const FIREWALL_MARK: &str = "the packet filter that sets this mark is not in these \
    files: write a `[[balancer]]` with its VIP and a list in `port`";

pub(crate) const NO_PROGRAM: &str = "a health check cannot run a program: a check of the port \
    stands in for it, marked REPLACE";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forward {
    Nat,
    Direct,
    Tunnel,
}

impl Forward {
    /// Parses the name that any of the old programs has for a method.
    pub(crate) fn parse(word: &str) -> Option<Self> {
        match word.to_ascii_lowercase().as_str() {
            "nat" | "masq" => Some(Self::Nat),
            "dr" | "direct" | "gate" => Some(Self::Direct),
            "tun" | "tunnel" | "ipip" => Some(Self::Tunnel),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Nat => "nat",
            Self::Direct => "direct",
            Self::Tunnel => "tunnel",
        }
    }
}

/// A real server.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) place: Place,
    pub(crate) at: Endpoint,
    pub(crate) forward: Forward,
    pub(crate) weight: u32,
    pub(crate) probe: Probe,
}

#[derive(Clone, Debug)]
pub(crate) struct Balancer {
    pub(crate) place: Place,
    /// Its name in the old file, if it had one.
    pub(crate) name: Option<String>,
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
    pub(crate) udp: bool,
    pub(crate) schedule: String,
    pub(crate) sticky: Option<Time>,
    pub(crate) emergency: Option<(Endpoint, Place)>,
    pub(crate) servers: Vec<Server>,
}

impl Balancer {
    /// A TCP service without servers. If `at` lacks an address or a port, the result is the reason.
    pub(crate) fn new(place: &Place, at: Result<Endpoint, &'static str>) -> Result<Self, String> {
        let Endpoint { address, port } = at?;
        let port = port.ok_or("a balancer needs its ports: write it by hand, with `port`")?;
        Ok(Self {
            place: place.clone(),
            name: None,
            address,
            port,
            udp: false,
            schedule: "wlc".to_owned(),
            sticky: None,
            emergency: None,
            servers: Vec::new(),
        })
    }

    /// The service as notes name it.
    pub(crate) fn was(&self) -> String {
        let at = Endpoint { address: self.address, port: Some(self.port) };
        format!("the {} service {at}", if self.udp { "UDP" } else { "TCP" })
    }

    /// The method of its first server. [`Self::add_to`] removes the servers with another one.
    pub(crate) fn forward(&self) -> Forward {
        self.servers.first().map_or(Forward::Nat, |server| server.forward)
    }

    /// The addresses of its servers, with the emergency server.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let emergency = self.emergency.iter().map(|(at, _)| at.address);
        self.servers.iter().map(|server| server.at.address).chain(emergency)
    }

    /// Sets the scheduler, or reports that there is none of this name.
    pub(crate) fn schedule(&mut self, draft: &mut Draft, place: &Place, name: &str) {
        let name = name.to_ascii_lowercase();
        if is_in(SCHEDULERS, &name) {
            self.schedule = name;
        } else {
            let why = format!("IPVS has no such scheduler: `{}` is used", self.schedule);
            draft.guessed(place, &format!("the scheduler {}", shorten(&name)), &why);
        }
    }

    /// Sets the emergency server, or reports why its address cannot be used.
    pub(crate) fn emergency(
        &mut self,
        draft: &mut Draft,
        place: &Place,
        at: Result<Endpoint, &str>,
    ) {
        match at {
            Ok(at) => self.emergency = Some((at, place.clone())),
            Err(why) => draft.lost(place, "the emergency server", why),
        }
    }

    /// Sets the protocol. Returns the reason if it is not supported.
    pub(crate) fn protocol(&mut self, name: &str) -> Result<(), &'static str> {
        self.udp = name.eq_ignore_ascii_case("udp");
        let is_known = self.udp || name.eq_ignore_ascii_case("tcp");
        is_known.then_some(()).ok_or("only TCP and UDP are balanced")
    }

    /// Adds it to the draft, without the parts that a `[[balancer]]` cannot express.
    pub(crate) fn add_to(mut self, draft: &mut Draft) {
        self.drop_unfit_servers(draft);
        self.fit_servers(draft);
        self.fit_emergency(draft);
        let key = |balancer: &Self| (balancer.address, balancer.port, balancer.udp);
        if draft.local_services.iter().any(|known| key(known) == key(&self)) {
            return self.lose_as_local(draft);
        }
        let is_twin = |known: &Self| key(known) == key(&self) && known.has_other_only_server(&self);
        if let Some(at) = draft.balancers.iter().position(is_twin) {
            draft.balancers.remove(at).lose_as_local(draft);
            return self.lose_as_local(draft);
        }
        let servers: usize = draft.balancers.iter().map(|balancer| balancer.servers.len()).sum();
        let why = match draft.balancers.iter().find(|known| key(known) == key(&self)) {
            // Each node has a copy of the file.
            Some(known) if known.section().same(&self.section()) => return,
            Some(known) => format!("{} differs, and is the one imported", known.place),
            None if self.servers.is_empty() => "it has no server that can be imported".to_owned(),
            None if draft.balancers.len() == BALANCERS_MAX
                || servers + self.servers.len() > SERVERS_MAX =>
            {
                format!("a cluster has at most {BALANCERS_MAX} balancers and {SERVERS_MAX} servers")
            }
            None => return draft.balancers.push(self),
        };
        draft.lost(&self.place, &self.was(), &why);
    }

    /// Whether two machines' files each have one server, and not the same: the machine itself.
    fn has_other_only_server(&self, other: &Self) -> bool {
        // One block may have lines for several hosts.
        let is_of_other_machine = self.place.file != other.place.file || self.place == other.place;
        matches!((&self.servers[..], &other.servers[..]), ([own], [others])
            if own.at.address != others.at.address && is_of_other_machine )
    }

    /// Reports a virtual service that only checks a program on its own machine.
    fn lose_as_local(self, draft: &mut Draft) {
        let why = "each machine has another single server, probably the machine itself. A balancer to one of them would not fail over, so none is written: add the program as a `[[service]]` to the VIP's group";
        draft.say(Weight::NoFailover, &self.place, &self.was(), why);
        draft.local_services.push(self);
    }

    fn drop_unfit_servers(&mut self, draft: &mut Draft) {
        for server in std::mem::take(&mut self.servers) {
            let why = if server.at.address.is_loopback() || server.at.address == self.address {
                "a node cannot be its own balancer's server: use a `[[proxy]]` with `service`"
            } else if self.servers.first().is_some_and(|first| first.forward != server.forward) {
                "all servers of a balancer use one forwarding method, that of the first"
            } else {
                self.servers.push(server);
                continue;
            };
            draft.lost(&server.place, &format!("the server {}", server.at), why);
        }
    }

    fn fit_servers(&mut self, draft: &mut Draft) {
        let most = u32::from(u16::MAX);
        let heaviest = self.servers.iter().map(|server| server.weight).max().unwrap_or(0);
        let divisor = heaviest.div_ceil(most).max(1);
        if divisor > 1 {
            let why = format!("the largest weight is {most}: all are divided by {divisor}");
            draft.note(&self.place, &format!("the weights of {}", self.was()), &why);
        }
        for server in &mut self.servers {
            server.weight = server.weight.div_ceil(divisor);
            server.at.port = server.at.port.filter(|port| *port != self.port);
            if let Some(port) = server.at.port.filter(|_| server.forward != Forward::Nat) {
                let why = "only NAT changes the port: as before, clients reach the service's port, \
                           and only the health check uses this one";
                draft.note(&server.place, &format!("the server {}", server.at), why);
                server.probe.port.get_or_insert(port);
                server.at.port = None;
            }
            let own = server.at.port.unwrap_or(self.port);
            server.probe.port = server.probe.port.filter(|port| *port != own);
        }
    }

    fn fit_emergency(&mut self, draft: &mut Draft) {
        let is_nat = self.forward() == Forward::Nat;
        let Some((at, place)) = &mut self.emergency else { return };
        if at.address.is_loopback() || at.address == self.address {
            let why = "it ran on the director itself: add it as a `[[service]]` in the VIP's \
                       group, and write its name in `emergency`";
            draft.lost(place, &format!("the emergency server {at}"), why);
            self.emergency = None;
        } else {
            at.port = at.port.filter(|port| is_nat && *port != self.port);
        }
    }

    /// Its tables, without the keys that name it and its VIP.
    pub(crate) fn section(&self) -> Section {
        let mut section = Section::new("[[balancer]]", &self.place, self.was());
        let protocol = match self.port {
            _ if self.udp => Some("udp"),
            21 if self.forward() == Forward::Nat && self.address.is_ipv4() => Some("ftp"),
            _ => None,
        };
        let keys = [
            ("port", Some(self.port.to_string())),
            ("protocol", protocol.map(quoted)),
            ("forward", Some(quoted(self.forward().name()))),
            ("schedule", Some(quoted(&self.schedule))),
            ("sticky", self.sticky.map(quoted)),
            ("emergency", self.emergency.as_ref().map(|(at, _)| quoted(at))),
        ];
        section.keys.extend(keys.into_iter().filter_map(|(key, value)| Some((key, value?))));
        let probes: Vec<_> = self.servers.iter().map(|server| server.probe.keys()).collect();
        let is_one_kind = probes.windows(2).all(|pair| pair[0].first() == pair[1].first());
        let mut shared = Section::new("[balancer.probe]", &self.place, self.was());
        shared.keys = probes.first().cloned().unwrap_or_default();
        shared.keys.retain(|key| probes.iter().all(|own| own.contains(key)));
        // Most keys are valid only beside their `kind`.
        shared.keys.retain(|(key, _)| is_one_kind || is_in("interval timeout fall", key));
        for (server, mut keys) in self.servers.iter().zip(probes) {
            let was = format!("the server {}", server.at);
            let mut table = Section::new("[[balancer.server]]", &server.place, &was);
            table.keys.push(("address", quoted(server.at)));
            table.keys.extend((server.weight != 1).then(|| ("weight", server.weight.to_string())));
            keys.retain(|key| !shared.keys.contains(key));
            let probe = Section::new("[balancer.server.probe]", &server.place, was);
            table.inner.push(Section { keys, ..probe });
            section.inner.push(table);
        }
        section.inner.insert(0, shared);
        section
    }
}

/// Parses a server's weight; 1 with a note if it is not a number.
pub(crate) fn weight(draft: &mut Draft, place: &Place, written: &str) -> u32 {
    written.parse().unwrap_or_else(|_| {
        draft.guessed(place, &setting("weight", written), "not a whole number: 1 is used");
        1
    })
}

/// Reports a resource whose job a balancer or proxy does. Returns whether it is one.
pub(crate) fn replaces(draft: &mut Draft, agent: &str, place: &Place) -> bool {
    let name = short(agent);
    let (is_given, file) = match name.as_str() {
        "ldirectord" => (!draft.balancers.is_empty(), "ldirectord.cf"),
        "ipvsadm" => (!draft.balancers.is_empty(), "the output of `ipvsadm --save -n`"),
        "pound" => (!draft.proxies.is_empty(), "pound.cfg"),
        "lvssyncdaemonswap" => {
            let why = "built in: a balancer's connections are copied over the first crossover";
            draft.note(place, &shorten(agent), why);
            return true;
        }
        _ => return false,
    };
    if is_given {
        draft.note(place, &shorten(agent), "built in: balancers and proxies follow their VIP");
    } else {
        draft.lost(
            place,
            &shorten(agent),
            &format!("its configuration is missing: pass {file} too"),
        );
    }
    true
}
