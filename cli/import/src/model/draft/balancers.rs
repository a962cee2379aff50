//! Adds balancers to the draft, and reports the settings and servers that they lose.

use kodo_config::cluster::SCHEDULERS;

use crate::model::agents::{is_secret, program_name, redacted_setting};
use crate::model::balancer::{
    BALANCERS_MAX, Balancer, Endpoint, ForwardingMethod, Probe, SERVERS_MAX,
};
use crate::model::draft::Draft;
use crate::model::names::shorten;
use crate::model::note::{Importance, SourceLocation};
use crate::model::pattern;

impl Balancer {
    /// Sets the scheduler, or reports that there is none of this name.
    pub(crate) fn set_scheduler(&mut self, draft: &mut Draft, place: &SourceLocation, name: &str) {
        let name = name.to_ascii_lowercase();
        if SCHEDULERS.contains(&name.as_str()) {
            self.schedule = name;
        } else {
            let why = format!("IPVS has no such scheduler: `{}` is used", self.schedule);
            draft.note_guessed(place, &format!("the scheduler {}", shorten(&name)), &why);
        }
    }

    /// Sets the emergency server, or reports why its address cannot be used.
    pub(crate) fn set_emergency_server(
        &mut self,
        draft: &mut Draft,
        place: &SourceLocation,
        at: Result<Endpoint, &str>,
    ) {
        match at {
            Ok(at) => self.emergency = Some((at, place.clone())),
            Err(why) => draft.note_lost(place, "the emergency server", why),
        }
    }

    /// Adds it to the draft, without the parts that a `[[balancer]]` cannot express.
    pub(crate) fn add_to(mut self, draft: &mut Draft) {
        self.drop_unfit_servers(draft);
        self.fit_servers(draft);
        self.fit_emergency(draft);
        let key = |balancer: &Self| (balancer.address, balancer.port, balancer.udp);
        if draft.local_services.iter().any(|known| key(known) == key(&self)) {
            return self.note_lost_as_local(draft);
        }
        let is_twin = |known: &Self| key(known) == key(&self) && known.has_other_only_server(&self);
        if let Some(at) = draft.balancers.iter().position(is_twin) {
            draft.balancers.remove(at).note_lost_as_local(draft);
            return self.note_lost_as_local(draft);
        }
        let servers: usize = draft.balancers.iter().map(|balancer| balancer.servers.len()).sum();
        let why = match draft.balancers.iter().find(|known| key(known) == key(&self)) {
            // Each node has a copy of the file.
            Some(known) if known.section().has_same_content(&self.section()) => return,
            Some(known) => format!("{} differs, and is the one imported", known.place),
            None if self.servers.is_empty() => "it has no server that can be imported".to_owned(),
            None if draft.balancers.len() == BALANCERS_MAX
                || servers + self.servers.len() > SERVERS_MAX =>
            {
                format!("a cluster has at most {BALANCERS_MAX} balancers and {SERVERS_MAX} servers")
            }
            None => return draft.balancers.push(self),
        };
        draft.note_lost(&self.place, &self.label(), &why);
    }

    /// Reports a virtual service that only checks a program on its own machine.
    fn note_lost_as_local(self, draft: &mut Draft) {
        let why = "each machine has another single server, probably the machine itself. A balancer to one of them would not fail over, so none is written: add the program as a `[[service]]` to the VIP's group";
        draft.add_note(Importance::NoFailover, &self.place, &self.label(), why);
        draft.local_services.push(self);
    }

    /// Removes, with a note, the servers that are the director itself or use another forwarding
    /// method than the first.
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
            draft.note_lost(&server.place, &format!("the server {}", server.at), why);
        }
    }

    /// Scales the weights to the allowed range, and removes ports that are redundant or have no
    /// effect.
    fn fit_servers(&mut self, draft: &mut Draft) {
        let most = u32::from(u16::MAX);
        let heaviest = self.servers.iter().map(|server| server.weight).max().unwrap_or(0);
        let divisor = heaviest.div_ceil(most).max(1);
        if divisor > 1 {
            let why = format!("the largest weight is {most}: all are divided by {divisor}");
            draft.note(&self.place, &format!("the weights of {}", self.label()), &why);
        }
        for server in &mut self.servers {
            server.weight = server.weight.div_ceil(divisor);
            server.at.port = server.at.port.filter(|port| *port != self.port);
            if let Some(port) = server.at.port.filter(|_| server.forward != ForwardingMethod::Nat) {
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

    /// Removes an emergency server that ran on the director, or else its port if that has no
    /// effect.
    fn fit_emergency(&mut self, draft: &mut Draft) {
        let is_nat = self.forward() == ForwardingMethod::Nat;
        let Some((at, place)) = &mut self.emergency else { return };
        if at.address.is_loopback() || at.address == self.address {
            let why = "it ran on the director itself: add it as a `[[service]]` in the VIP's \
                       group, and write its name in `emergency`";
            draft.note_lost(place, &format!("the emergency server {at}"), why);
            self.emergency = None;
        } else {
            at.port = at.port.filter(|port| is_nat && *port != self.port);
        }
    }
}

/// Parses a server's weight; 1 with a note if it is not a number.
pub(crate) fn parse_weight(draft: &mut Draft, place: &SourceLocation, written: &str) -> u32 {
    written.parse().unwrap_or_else(|_| {
        draft.note_guessed(
            place,
            &redacted_setting("weight", written),
            "not a whole number: 1 is used",
        );
        1
    })
}

/// Reports a resource whose job a balancer or proxy does. Returns whether `agent` is such a
/// resource.
pub(crate) fn note_if_replaced(draft: &mut Draft, agent: &str, place: &SourceLocation) -> bool {
    let name = program_name(agent);
    let (is_given, file) = match name.as_str() {
        "ldirectord" => (!draft.balancers.is_empty(), "ldirectord.cf"),
        "ipvsadm" => (!draft.balancers.is_empty(), "the output of `ipvsadm --save -n`"),
        "pound" => (!draft.proxies.is_empty(), "pound.cfg"),
        "lvssyncdaemonswap" => {
            let why = "built in: a balancer's connections are copied over the first crossover";
            draft.note_unneeded(place, &shorten(agent), why);
            return true;
        }
        _ => return false,
    };
    if is_given {
        draft.note_unneeded(
            place,
            &shorten(agent),
            "built in: balancers and proxies follow their VIP",
        );
    } else {
        draft.note_lost(
            place,
            &shorten(agent),
            &format!("its configuration is missing: pass {file} too"),
        );
    }
    true
}

impl Probe {
    /// Sets the page to request. A query that may hold a secret is left out, with a note.
    pub(crate) fn set_request_path(
        &mut self,
        draft: &mut Draft,
        place: &SourceLocation,
        written: &str,
    ) {
        let path = match written.split_once('?') {
            Some((path, query)) if is_secret(query) => {
                let why = "it may hold a secret: add it to `path` by hand";
                draft.note_lost(place, "the query of the health check", why);
                self.review_hint = Some("add the query to `path`");
                path
            }
            _ => written,
        };
        self.path = Some(format!("/{}", path.trim_start_matches('/')));
    }

    /// Sets the expected text from a regular expression, or reports that it is not a plain text.
    pub(crate) fn set_expected_body(
        &mut self,
        draft: &mut Draft,
        place: &SourceLocation,
        regex: &str,
    ) {
        self.body = pattern::plain_text(regex);
        if self.body.is_none() && !regex.is_empty() {
            let why = "`body` is a plain text, not a regular expression: set it by hand";
            draft.note_lost(place, "the answer that the health check expects", why);
        }
    }
}
