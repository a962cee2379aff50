//! Random rule sets, and their text for nftables and iptables.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

use fastrand::Rng;
use kodo_tests_lab::firewall::{ICMP, Probe, TCP, UDP};

pub(crate) const PORTS: [u16; 6] = [22, 25, 53, 80, 443, 8080];
const PORT_CHOICES: [&str; 9] =
    ["22", "ssh", "25", "53", "80", "https", "8080", "20-60", "400-9000"];
const NETWORKS: [&str; 9] = [
    "10.1.0.0/24",
    "10.2.0.0/24",
    "10.0.0.0/8",
    "10.1.0.21",
    "10.1.0.64/26",
    "10.2.0.21",
    "192.168.0.50",
    "198.51.100.0/24",
    "10.2.0.20-10.2.0.30",
];
const TARGETS: [&str; 5] =
    ["10.1.0.21", "10.1.0.21:22", "10.2.0.21", "10.2.0.70:8080", "10.1.0.70"];
const VIPS: [&str; 2] = ["192.168.0.33", "192.168.0.34"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    In,
    Out,
    From,
    To,
    Protocol,
    Port,
    State,
    Translated,
    /// A cluster file cannot express it.
    Dscp,
}

#[derive(Clone, Debug)]
pub(crate) struct Condition {
    pub(crate) field: Field,
    is_negated: bool,
    values: Vec<&'static str>,
}

#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) conditions: Vec<Condition>,
    /// As nftables writes it.
    pub(crate) action: String,
    /// In the text that was written last.
    pub(crate) line: usize,
}

#[derive(Debug)]
pub(crate) struct Chain {
    pub(crate) name: &'static str,
    /// The type, hook and priority of a base chain.
    hook: Option<(&'static str, &'static str, i32)>,
    pub(crate) drops: bool,
    pub(crate) rules: Vec<Rule>,
}

fn condition(field: Field, values: &[&'static str]) -> Condition {
    Condition { field, is_negated: false, values: values.to_vec() }
}

/// The first and last number of a port, an address, a network or a range.
fn parse_range(value: &str) -> (u32, u32) {
    let number = |text: &str| match text {
        "ssh" => 22,
        "https" => 443,
        _ => text
            .parse()
            .unwrap_or_else(|_| text.parse::<Ipv4Addr>().expect("a known value").to_bits()),
    };
    match (value.split_once('/'), value.split_once('-')) {
        (Some((first, prefix)), _) => (number(first), number(first) | (u32::MAX >> number(prefix))),
        (_, Some((first, last))) => (number(first), number(last)),
        _ => (number(value), number(value)),
    }
}

impl Condition {
    /// Whether a packet, as it was sent, meets it. Conditions on later events count as met.
    pub(crate) fn admits(&self, probe: &Probe) -> bool {
        let is_in = |number: u32| {
            self.values
                .iter()
                .map(|value| parse_range(value))
                .any(|(first, last)| (first..=last).contains(&number))
        };
        let protocol = [(TCP, "tcp"), (UDP, "udp"), (ICMP, "icmp")]
            .into_iter()
            .find(|known| known.0 == probe.protocol)
            .expect("a known value")
            .1;
        self.is_negated
            != match self.field {
                Field::In => self
                    .values
                    .iter()
                    .any(|name| *name == "eth*" || *name == format!("eth{}", probe.lan)),
                Field::From => is_in(probe.from.to_bits()),
                Field::To => is_in(probe.to.ip().to_bits()),
                Field::Port => is_in(probe.to.port().into()),
                Field::Protocol => self.values.contains(&protocol),
                Field::Dscp => probe.dscp == 10,
                Field::Out | Field::State | Field::Translated => return true,
            }
    }
}

pub(crate) struct RuleGenerator {
    pub(crate) random: Rng,
    /// iptables has no sets, and one chain for each hook.
    pub(crate) is_nft: bool,
    pub(crate) has_unknown: bool,
}

impl RuleGenerator {
    fn one_in(&mut self, count: u8) -> bool {
        self.random.u8(..count) == 0
    }

    fn pick(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.random.usize(..choices.len())]
    }

    /// A condition with one or two of these values, which may be negated.
    fn random_condition(&mut self, field: Field, choices: &[&'static str]) -> Condition {
        let mut values = vec![self.pick(choices)];
        if (self.is_nft || field == Field::Port) && self.one_in(3) {
            // nftables refuses elements that overlap.
            let other = self.pick(choices);
            let is_number = !matches!(field, Field::In | Field::Out | Field::Protocol);
            let is_apart = !is_number
                || parse_range(other).1 < parse_range(values[0]).0
                || parse_range(values[0]).1 < parse_range(other).0;
            values.extend(
                (is_apart && other != values[0] && ![other, values[0]].contains(&"eth*"))
                    .then_some(other),
            );
        }
        Condition { field, is_negated: values[0] != "eth*" && self.one_in(7), values }
    }

    /// Each of these fields is tested with some probability.
    fn conditions(&mut self, fields: &[Field]) -> Vec<Condition> {
        let mut all = Vec::new();
        for field in fields.iter().copied() {
            match field {
                Field::In | Field::Out if self.one_in(3) => {
                    all.push(self.random_condition(
                        field,
                        &["eth0", "eth1", "eth2", "eth0", "eth1", "eth*"],
                    ));
                }
                Field::From | Field::To if self.one_in(3) => {
                    all.push(self.random_condition(field, &NETWORKS));
                }
                Field::Port if self.one_in(2) => all.extend([
                    condition(Field::Protocol, &[self.pick(&["tcp", "udp"])]),
                    self.random_condition(field, &PORT_CHOICES),
                ]),
                Field::Port if self.one_in(4) => {
                    all.push(self.random_condition(Field::Protocol, &["tcp", "udp", "icmp"]));
                }
                Field::State if self.one_in(6) => all.push(condition(
                    field,
                    &[self.pick(&["new", "new,established", "established,related", "invalid"])],
                )),
                Field::Translated if self.one_in(8) => all.push(condition(field, &["dnat"])),
                Field::Dscp if self.has_unknown && self.one_in(6) => {
                    all.push(condition(field, &["10"]));
                }
                _ => {}
            }
        }
        all
    }

    fn chain(
        &mut self,
        name: &'static str,
        hook: Option<(&'static str, &'static str, i32)>,
        fields: &[Field],
        actions: &[&'static str],
    ) -> Chain {
        let rules = (0..self.random.usize(1..7)).map(|_| Rule {
            conditions: self.conditions(fields),
            action: self.pick(actions).to_owned(),
            line: 0,
        });
        let rules = rules.collect();
        Chain { name, hook, drops: hook.is_some() && !self.one_in(4), rules }
    }

    fn forwarded_port(&mut self) -> Rule {
        let mut conditions = vec![condition(Field::To, &[self.pick(&VIPS)])];
        let is_whole = self.one_in(6);
        if !is_whole {
            conditions.extend(self.conditions(&[Field::In, Field::From, Field::Dscp]));
            conditions.extend([
                condition(Field::Protocol, &[self.pick(&["tcp", "udp"])]),
                condition(Field::Port, &[self.pick(&PORT_CHOICES[..8])]),
            ]);
        }
        let target = self.pick(if is_whole { &["10.1.0.21", "10.2.0.21"] } else { &TARGETS });
        Rule {
            conditions,
            action: if self.one_in(8) { "accept".into() } else { format!("dnat ip to {target}") },
            line: 0,
        }
    }

    fn source_nat(&mut self) -> Rule {
        let mut conditions = self.conditions(&[Field::From, Field::To, Field::Dscp]);
        conditions.extend((!self.one_in(4)).then(|| condition(Field::Out, &["eth0"])));
        conditions.extend((self.is_nft && self.one_in(5)).then(|| condition(Field::In, &["eth1"])));
        let action = self.pick(&[
            "masquerade",
            "masquerade",
            "snat ip to 192.168.0.33",
            "snat ip to 192.168.0.34",
            "return",
        ]);
        Rule { conditions, action: action.to_owned(), line: 0 }
    }

    pub(crate) fn chains(&mut self) -> Vec<Chain> {
        use Field::{Dscp, From, In, Out, Port, State, To, Translated};
        let all = [In, Out, From, To, Port, State, Translated, Dscp];
        let mut chains = vec![
            self.chain("inner", None, &all, &["accept", "drop", "return"]),
            self.chain(
                "outer",
                None,
                &all,
                &["accept", "accept", "drop", "return", "jump inner", "goto inner"],
            ),
            self.chain(
                "FORWARD",
                Some(("filter", "forward", 0)),
                &all,
                &["accept", "accept", "accept", "drop", "jump outer", "jump inner", "goto inner"],
            ),
            Chain {
                drops: true,
                ..self.chain(
                    "INPUT",
                    Some(("filter", "input", 0)),
                    &[In, From, Port, State, Dscp],
                    &["accept", "accept", "drop"],
                )
            },
        ];
        if self.is_nft && self.one_in(3) {
            chains.push(Chain {
                drops: false,
                ..self.chain("blocked", Some(("filter", "forward", -5)), &all, &["drop", "accept"])
            });
        }
        let ports = (0..self.random.usize(..4)).map(|_| self.forwarded_port()).collect();
        chains.push(Chain {
            name: "PREROUTING",
            hook: Some(("nat", "prerouting", -100)),
            drops: false,
            rules: ports,
        });
        let sources = (0..self.random.usize(..4)).map(|_| self.source_nat()).collect();
        chains.push(Chain {
            name: "POSTROUTING",
            hook: Some(("nat", "postrouting", 100)),
            drops: false,
            rules: sources,
        });
        chains
    }

    /// The text for nftables. A value stands in the rule, in a variable or in a named set.
    pub(crate) fn nft(&mut self, chains: &mut [Chain]) -> String {
        let mut variables = String::new();
        let mut sets = String::new();
        let mut text = String::new();
        for chain in chains {
            let hook = chain.hook.map(|(kind, hook, priority)| {
                format!(
                    "type {kind} hook {hook} priority {priority}; policy {};",
                    if chain.drops { "drop" } else { "accept" }
                )
            });
            writeln!(text, "chain {} {{ {}", chain.name, hook.unwrap_or_default()).expect("text");
            for rule in &mut chain.rules {
                // Variables, the table and its sets take three lines.
                rule.line = 4 + text.lines().count();
                for Condition { field, is_negated, values } in &rule.conditions {
                    let name = format!("list{}", text.len());
                    let quote = if matches!(field, Field::In | Field::Out) { "\"" } else { "" };
                    let list = values
                        .iter()
                        .map(|value| format!("{quote}{value}{quote}"))
                        .collect::<Vec<_>>()
                        .join(", ");
                    let mut value =
                        if values.len() > 1 { format!("{{ {list} }}") } else { list.clone() };
                    if matches!(field, Field::From | Field::To) && self.one_in(3) {
                        write!(sets, "set {name} {{ type ipv4_addr; flags interval; elements = {{ {list} }}; }}; ").expect("text");
                        value = format!("@{name}");
                    } else if !matches!(field, Field::State | Field::Translated | Field::Protocol)
                        && self.one_in(4)
                    {
                        write!(variables, "define {name} = {value}; ").expect("text");
                        value = format!("${name}");
                    }
                    let subject = [
                        "iifname",
                        "oifname",
                        "ip saddr",
                        "ip daddr",
                        "meta l4proto",
                        "th dport",
                        "ct state",
                        "ct status",
                        "ip dscp",
                    ][*field as usize];
                    write!(text, "{subject} {}{value} ", if *is_negated { "!= " } else { "" })
                        .expect("a known value");
                }
                writeln!(
                    text,
                    "{}{}",
                    self.pick(&["", "", "counter ", "log prefix \"drop; \" group 9 "]),
                    rule.action
                )
                .expect("a known value");
            }
            text += "}\n";
        }
        format!("{variables}\ntable {} gate {{\n{sets}\n{text}}}\n", self.pick(&["ip", "inet"]))
    }
}

/// The text for `iptables-restore`.
pub(crate) fn iptables(chains: &mut [Chain]) -> String {
    let mut text = String::new();
    for table in ["filter", "nat"] {
        let mut own: Vec<_> = chains
            .iter_mut()
            .filter(|chain| chain.hook.map_or("filter", |hook| hook.0) == table)
            .collect();
        writeln!(text, "*{table}").expect("text");
        for chain in &own {
            let policy = chain.hook.map_or("-", |_| if chain.drops { "DROP" } else { "ACCEPT" });
            writeln!(text, ":{} {policy} [0:0]", chain.name).expect("text");
        }
        for Chain { name, rules, .. } in &mut own {
            for rule in rules {
                rule.line = 1 + text.lines().count();
                write!(text, "-A {name} ").expect("text");
                for Condition { field, is_negated, values } in &rule.conditions {
                    let list = values.join(",");
                    let (module, option, value) = match field {
                        Field::In => ("", "-i", list.replace('*', "+")),
                        Field::Out => ("", "-o", list.replace('*', "+")),
                        Field::From if list.contains('-') => ("-m iprange ", "--src-range", list),
                        Field::To if list.contains('-') => ("-m iprange ", "--dst-range", list),
                        Field::From => ("", "-s", list),
                        Field::To => ("", "-d", list),
                        Field::Protocol => ("", "-p", list),
                        Field::Port => (
                            "-m multiport ",
                            "--dports",
                            list.replace('-', ":").replace("ssh", "22").replace("https", "443"),
                        ),
                        Field::State | Field::Translated => {
                            ("-m conntrack ", "--ctstate", list.to_uppercase())
                        }
                        Field::Dscp => ("-m dscp ", "--dscp", list),
                    };
                    write!(
                        text,
                        "{module}{}{option} {value} ",
                        if *is_negated { "! " } else { "" }
                    )
                    .expect("a known value");
                }
                let target = match rule.action.split(' ').collect::<Vec<_>>()[..] {
                    ["jump", chain] => format!("-j {chain}"),
                    ["goto", chain] => format!("-g {chain}"),
                    ["dnat", .., to] => format!("-j DNAT --to-destination {to}"),
                    ["snat", .., to] => format!("-j SNAT --to-source {to}"),
                    _ => format!("-j {}", rule.action.to_uppercase()),
                };
                writeln!(text, "{target}").expect("text");
            }
        }
        text += "COMMIT\n";
    }
    text
}
