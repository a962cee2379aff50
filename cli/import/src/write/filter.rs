//! Converts firewall rules to `[filter]` and `[[nat]]`.
//!
//! A cluster file only allows. So a rule that allows is left out unless all its conditions can be
//! written, and one that may drop is reported first if anything is allowed after it.

use kodo_config::cluster::Endpoint;

use super::network::Network;
use crate::draft::{Draft, Place, Table, Weight, Words, listed, quoted};
use crate::firewall::{Chain, Conditions, Hook, Rule, Verdict};

struct Writer<'a> {
    draft: &'a mut Draft,
    network: &'a Network,
    chains: &'a [Chain],
}

pub(super) fn add(draft: &mut Draft, network: &Network) {
    let chains = std::mem::take(&mut draft.chains);
    let (Some(first), mut writer) = (chains.first(), Writer { draft, network, chains: &chains })
    else {
        return;
    };
    writer.table(&first.place, "the packet filter", "[filter]", Vec::new());
    let absent = [Hook::Input, Hook::Forward].map(|hook| {
        let mut chain = first.clone();
        (chain.hook, chain.drops, chain.rules) = (Some(hook), false, Vec::new());
        chain
    });
    for chain in chains
        .iter()
        .chain(absent.iter().filter(|it| chains.iter().all(|other| other.hook != it.hook)))
    {
        match chain.hook {
            Some(Hook::Input | Hook::Forward) => writer.filter(chain),
            _ => {
                if chain.drops {
                    writer.opens(
                        &chain.place,
                        "this chain's policy",
                        "only input and forwarding are filtered",
                    );
                }
                chain.rules.iter().for_each(|rule| writer.other(chain, rule));
            }
        }
    }
}

fn may_drop(rule: &Rule) -> bool {
    matches!(rule.verdict, Verdict::Drop | Verdict::Jump(_) | Verdict::Unknown)
        && (rule.when.states != ["invalid"])
}

fn restricts(chain: &Chain) -> bool {
    chain.drops || chain.rules.iter().any(may_drop)
}

fn list(key: &'static str, all: &[impl ToString]) -> Option<(&'static str, String)> {
    (!all.is_empty()).then(|| (key, format!("[{}]", listed(all.iter().map(ToString::to_string)))))
}

/// The keys for protocols and ports.
fn ports(when: &Conditions) -> Result<Words, String> {
    if let Some(unknown) = &when.unknown {
        return Err(format!("`{}` cannot be expressed", unknown.trim()));
    }
    if when.ports.is_empty() {
        return Ok(Vec::from_iter(list("protocols", &when.protocols)));
    }
    let ports = Vec::from_iter(
        when.ports.iter().map(|it| it.parse::<u16>().map_or(quoted(it), |it| it.to_string())),
    )
    .join(", ");
    let keys = Vec::from_iter(
        ["tcp", "udp"]
            .into_iter()
            .filter(|key| when.protocols.iter().any(|it| it == key))
            .map(|key| (key, format!("[{ports}]"))),
    );
    if keys.len() == when.protocols.len().max(1) {
        Ok(keys)
    } else {
        Err("only TCP and UDP have ports".into())
    }
}

impl Writer<'_> {
    fn table(&mut self, place: &Place, was: &str, header: &'static str, keys: Words) {
        self.draft.table(Table {
            place: place.clone(),
            was: was.to_owned(),
            header,
            keys,
            groups: Vec::new(),
        });
    }

    fn opens(&mut self, place: &Place, what: &str, why: &str) {
        self.draft.say(Weight::Opened, place, what, why);
    }

    fn lan(&self, name: Option<&String>) -> Result<Option<usize>, String> {
        name.map(|name| {
            self.network.lan_of(name).ok_or(format!("{name} is not one of the cluster's LANs"))
        })
        .transpose()
    }

    fn allow(&self, chain: &Chain, when: &Conditions) -> Result<Words, String> {
        if !when.except.is_empty() {
            return Err("a negation cannot be expressed".into());
        }
        let mut keys = Vec::from_iter(
            (chain.hook == Some(Hook::Forward)).then(|| ("forward", "true".to_owned())),
        );
        for (key, name) in ["from_lan", "to_lan"].into_iter().zip(&when.interfaces) {
            keys.extend(self.lan(name.as_ref())?.map(|lan| (key, (lan + 1).to_string())));
        }
        let from = if when.from.is_empty() && when.to.is_empty() {
            chain.family.as_slice()
        } else {
            &when.from
        };
        keys.extend(list("from", from).into_iter().chain(list("to", &when.to)).chain(ports(when)?));
        Ok(keys)
    }

    fn filter(&mut self, chain: &Chain) {
        let is_input = chain.hook == Some(Hook::Input);
        let rivals = self.chains.iter().filter(|it| {
            it.hook == chain.hook
                && it.family.zip(chain.family).is_none_or(|(one, other)| one == other)
        });
        if restricts(chain) && rivals.count() > 1 {
            self.opens(
                &chain.place,
                "this chain",
                "another one has the same hook: what either accepts is allowed",
            );
        }
        let is_stateful = chain.rules.iter().any(|it| {
            it.verdict == Verdict::Accept && it.when.states.iter().any(|it| it == "established")
        });
        if restricts(chain) && (is_input || !is_stateful) {
            self.opens(&chain.place, "this chain", if is_input { "every host reaches the ports of services, proxies and balancers, ICMP, and the API: limit that by `admin_from`" } else { "answers of allowed connections always pass" });
        }
        let policy = Rule {
            place: chain.place.clone(),
            text: "the policy to accept".into(),
            verdict: Verdict::Accept,
            ..Rule::default()
        };
        let (mut drops, mut is_over) = (Vec::<&Rule>::new(), false);
        for rule @ Rule { place, text, when, verdict } in chain
            .rules
            .iter()
            .chain((!chain.drops && !is_input && self.draft.forwards.is_some()).then_some(&policy))
        {
            let is_built_in = !when.states.is_empty()
                || (is_input
                    && (when.interfaces[0].as_deref() == Some("lo")
                        || when.protocols == ["112"]
                        || when.protocols == ["vrrp"]));
            match (verdict, self.allow(chain, when)) {
                _ if is_over => self.draft.note(place, text, "not needed: no packet gets this far"),
                _ if may_drop(rule) => {
                    is_over = *verdict == Verdict::Drop && *when == Conditions::default();
                    drops.push(rule);
                }
                (Verdict::Accept | Verdict::Drop, _) if is_built_in => self.draft.note(
                    place,
                    text,
                    "built in: rules for open and invalid connections, loopback and heartbeats",
                ),
                (Verdict::Accept, Ok(keys)) => {
                    self.table(place, text, "[[filter.allow]]", keys);
                    drops.drain(..).for_each(|it| {
                        self.opens(
                            &it.place,
                            &it.text,
                            "it is not imported, and a later rule may allow what it dropped",
                        );
                    });
                }
                (Verdict::Accept, Err(why)) => self.draft.lost(place, text, &why),
                _ => self.draft.dropped(place, text, "rules neither log nor change packets"),
            }
        }
        for Rule { place, text, verdict, .. } in drops {
            if *verdict == Verdict::Drop {
                self.draft.note(
                    place,
                    text,
                    "all that is not allowed is dropped, without an answer",
                );
            } else {
                self.draft.lost(place, text, "this rule cannot be expressed");
            }
        }
        if is_input && !chain.drops && !is_over {
            self.draft.dropped(
                &chain.place,
                "accepting all input",
                "only what the cluster file implies or allows is accepted",
            );
        }
    }

    fn other(&mut self, chain: &Chain, rule @ Rule { place, text, verdict, .. }: &Rule) {
        match verdict {
            Verdict::Source(_) | Verdict::Destination(_) if chain.hook == Some(Hook::Nat) => {
                match self.nat(chain, rule) {
                    Ok(keys) => self.table(place, text, "[[nat]]", keys),
                    Err(why) => self.draft.lost(place, text, &why),
                }
            }
            _ if may_drop(rule)
                || (chain.hook == Some(Hook::Nat) && *verdict == Verdict::Accept) =>
            {
                self.opens(
                    place,
                    text,
                    "it is not imported, and may have dropped packets or kept them from NAT",
                );
            }
            _ => self.draft.dropped(place, text, "this rule cannot be expressed"),
        }
    }

    fn nat(
        &mut self,
        chain: &Chain,
        Rule { place, text, when, verdict }: &Rule,
    ) -> Result<Words, String> {
        let (mut keys, mut from) = (ports(when)?, when.from.clone());
        let (address, side) = match (verdict, &when.to[..]) {
            (Verdict::Source(address), []) if keys.is_empty() && when.interfaces[0].is_none() => {
                from.extend(
                    chain
                        .family
                        .or(kodo_config::filter::Network::read("0.0.0.0/0"))
                        .filter(|_| when.from.is_empty()),
                );
                (*address, 1)
            }
            (Verdict::Destination(to), [] | [_])
                if !when.ports.is_empty() && when.except.is_empty() =>
            {
                keys.push(("to", quoted(to)));
                (when.to.first().map(|it| it.0.address), 0)
            }
            _ => {
                return Err(
                    "source NAT depends only on the source, and port forwarding needs ports".into(),
                );
            }
        };
        let (lan, family) =
            (self.lan(when.interfaces[side].as_ref())?, from.first().copied().or(chain.family));
        let vips = self
            .draft
            .vips()
            .filter(|it| family.is_none_or(|all| all.0.address.is_ipv4() == it.address.is_ipv4()));
        let vip = { vips }.find(|it| address.map_or(Some(it.lan) == lan, |address| address == it.address)).cloned().ok_or("it names no VIP, and no interface with one: only a VIP can be translated to or from")?;
        if address.is_none() {
            self.draft.note(
                place,
                text,
                &format!("the VIP {} takes the place of the interface's own address", vip.address),
            );
        }
        if let Verdict::Destination(to) = verdict
            && (lan.is_some()
                || !self
                    .chains
                    .iter()
                    .all(|it| it.hook != Some(Hook::Forward) || passes(it, when, to)))
        {
            self.opens(place, text, "a forwarded port is open on every LAN, whatever other rules said: limit it by `from`");
        }
        Ok([("vip", quoted(&vip.name)), ("address", quoted(vip.address))]
            .into_iter()
            .chain(list("from", &from))
            .chain(list("except", &when.except))
            .chain(keys)
            .collect())
    }
}

/// Whether a chain certainly accepted all clients of a forwarded port.
fn passes(chain: &Chain, forwarded: &Conditions, to: &str) -> bool {
    let Some(host) = Endpoint::read(to) else { return false };
    let ports = host.port.map_or(forwarded.ports.clone(), |it| vec![it.to_string()]);
    let exact = Conditions {
        to: vec![host.address.into()],
        protocols: forwarded.protocols.clone(),
        ports,
        ..Conditions::default()
    };
    let translated = Conditions { states: vec!["dnat".into()], ..Conditions::default() };
    !restricts(chain)
        || chain
            .rules
            .iter()
            .take_while(|it| !may_drop(it))
            .any(|it| it.verdict == Verdict::Accept && [&exact, &translated].contains(&&it.when))
}
