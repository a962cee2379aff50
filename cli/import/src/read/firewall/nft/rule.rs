//! Reads one rule of nftables. A map or a concatenation gives one rule for each of its elements.

use super::Sets;
use super::syntax::{Item, Statement};
use super::values::{self, Element};
use crate::model::firewall::packets::PacketField;
use crate::model::firewall::ranges::Ranges;
use crate::model::firewall::rule::MatchSubject;
use crate::model::firewall::{Rule, Verdict};
use crate::model::names::is_in;
use crate::read::firewall::RULES_MAX;

/// Words that begin a verdict.
const VERDICTS: &str = "accept drop reject return jump goto continue masquerade snat dnat queue redirect tproxy synproxy fwd vmap";
/// Words that begin a condition or statement. Reading goes on at one of them after an unknown
/// condition.
const BEGINNINGS: &str =
    "ip ip6 tcp udp th meta ct iif oif iifname oifname icmp icmpv6 counter log comment xt";
/// Options of `log` and `counter`, each with a value.
const OPTIONS: &str = "prefix level group snaplen queue-threshold packets bytes name";

/// What an expression tests, and the IP version or protocol that it implies.
#[derive(Clone, Copy)]
struct Expression<'a> {
    subject: MatchSubject,
    header: &'a str,
}

/// Consumes the items of one statement, and builds its rules.
struct RuleReader<'a> {
    rest: &'a [Item],
    table: &'a str,
    sets: &'a Sets,
    rules: Vec<Rule>,
    clamp: Option<Rule>,
}

/// Converts one statement of a chain to rules: usually one, but one for each element of a map or
/// concatenation. A clause that is not understood becomes an unknown condition or verdict.
pub(super) fn read(statement: &Statement, table: &str, sets: &Sets) -> Vec<Rule> {
    let text = crate::read::text::lines("", &statement.text).map(|(_, line)| line);
    let text = if statement.text.contains('\n') {
        text.collect::<Vec<_>>().join(" ")
    } else {
        statement.text.clone()
    };
    let rule = Rule {
        place: statement.place.clone(),
        text: text.chars().take(400).collect(),
        ..Rule::default()
    };
    let mut reader =
        RuleReader { rest: &statement.items, table, sets, rules: vec![rule], clamp: None };
    while !reader.rest.is_empty() {
        let before = reader.rest;
        let rules = reader.rules.clone();
        if reader.read_clause().is_none() {
            reader.rest = before;
            reader.rules = rules;
            reader.skip_unknown();
        }
    }
    // A statement that only clamps the MSS needs no second rule.
    reader.rules.retain(|rule| reader.clamp.is_none() || rule.verdict != Verdict::Continue);
    reader.clamp.into_iter().chain(reader.rules).map(Rule::finish).collect()
}

/// The verdict that `words` begin with; `None` if there is none, or it is not supported.
fn verdict(words: &[&str]) -> Option<Verdict> {
    Some(match words {
        ["accept", ..] => Verdict::Accept,
        ["drop" | "reject", ..] => Verdict::Drop,
        ["return", ..] => Verdict::Return,
        ["continue", ..] => Verdict::Continue,
        ["jump", chain, ..] => Verdict::Jump((*chain).to_owned()),
        ["goto", chain, ..] => Verdict::Goto((*chain).to_owned()),
        ["masquerade", rest @ ..] if !rest.contains(&"to") => Verdict::Source(None),
        _ => return None,
    })
}

/// The verdict of `snat` to an address, or of `dnat` to an address with an optional port. `None`
/// for any other target.
fn nat_verdict(kind: &str, target: &[&str]) -> Option<Verdict> {
    Some(match (kind, target) {
        ("snat", [address]) => Verdict::Source(Some(address.parse().ok()?)),
        ("dnat", [address, ".", port]) if address.contains(':') => {
            Verdict::Destination(format!("[{address}]:{port}"))
        }
        ("dnat", [address, "." | ":", port]) => Verdict::Destination(format!("{address}:{port}")),
        ("dnat", [target]) => Verdict::Destination((*target).to_owned()),
        _ => return None,
    })
}

/// Adds to `rule` the condition that the expression has one of `values`. `None` if a cluster file
/// cannot express it.
fn add_condition(
    rule: &mut Rule,
    Expression { subject, header }: Expression<'_>,
    is_negated: bool,
    values: &[&str],
) -> Option<()> {
    match header {
        "ip" | "ip6" => rule.restrict(PacketField::From, &Ranges::version(header == "ip")),
        "tcp" | "udp" | "icmp" | "icmpv6" => rule.add(MatchSubject::Protocol, false, &[header])?,
        _ => {}
    }
    rule.add(subject, is_negated, values)
}

impl<'a> RuleReader<'a> {
    /// The next 32 items as words, without consuming them. Quoted texts and blocks are empty.
    fn peek_words(&self) -> Vec<&'a str> {
        self.rest.iter().take(32).map(Item::word).collect()
    }

    fn skip(&mut self, count: usize) {
        self.rest = self.rest.get(count..).unwrap_or_default();
    }

    /// Skips the next item if it is one of the space-separated `words`. Returns whether it did.
    fn skip_word(&mut self, words: &str) -> bool {
        let is_next = self.rest.first().is_some_and(|item| is_in(words, item.word()));
        self.skip(is_next.into());
        is_next
    }

    /// Sets the verdict of all rules, and ignores the rest of the statement.
    fn end_with(&mut self, verdict: &Verdict) {
        self.rules.iter_mut().for_each(|rule| rule.verdict = verdict.clone());
        self.rest = &[];
    }

    /// Skips a clause that could not be read, and records it in all rules as an unknown verdict or
    /// condition.
    fn skip_unknown(&mut self) {
        if is_in(VERDICTS, self.rest[0].word()) {
            return self.end_with(&Verdict::Unknown);
        }
        // A clause with several parts contains words of `BEGINNINGS`, so only a verdict ends it.
        let is_compound =
            self.rest.iter().take(32).any(|item| is_in(". add update meter", item.word()));
        let begins = |item: &&Item| {
            is_in(VERDICTS, item.word()) || (!is_compound && is_in(BEGINNINGS, item.word()))
        };
        // The second item belongs to the clause too, unless it is a verdict.
        let is_not_verdict = |item: &Item| !is_in(VERDICTS, item.word());
        let head = 1 + usize::from(self.rest.get(1).is_some_and(is_not_verdict));
        let length = head + self.rest[head..].iter().take_while(|item| !begins(item)).count();
        let condition = self.rest[..length].iter().map(Item::text).collect::<Vec<_>>().join(" ");
        self.rules.iter_mut().for_each(|rule| rule.add_unknown(&condition));
        self.skip(length);
    }

    /// Reads one condition or action. `None` if it is not understood; the caller must then restore
    /// `rest` and `rules`.
    fn read_clause(&mut self) -> Option<()> {
        let words = self.peek_words();
        match words[..] {
            _ if let Some(verdict) =
                verdict(&self.rest.iter().take(8).map(Item::text).collect::<Vec<_>>()) =>
            {
                self.end_with(&verdict);
            }
            ["comment", ..] => self.skip(2),
            ["xt", "target", ..] => self.end_with(&Verdict::Unknown),
            // A mark matters only to conditions that are reported.
            ["meta" | "ct", "mark", "set", "meta" | "ct", ..] => self.skip(5),
            ["meta" | "ct", "mark", "set", ..] => self.skip(4),
            ["counter" | "log", ..] => self.skip_options(),
            [kind @ ("snat" | "dnat"), ..] => self.read_nat(kind)?,
            ["tcp", "option", "maxseg", "size", "set", "rt", "mtu", ..] => {
                self.record_mss_clamp("\"mtu\"", 7);
            }
            ["tcp", "option", "maxseg", "size", "set", bytes, ..]
                if bytes.parse::<u16>().is_ok() =>
            {
                self.record_mss_clamp(bytes, 6);
            }
            ["tcp", "flags", ..] => self.read_tcp_flags()?,
            _ => self.read_comparison()?,
        }
        Some(())
    }

    /// Skips `counter` or `log` with its options.
    fn skip_options(&mut self) {
        self.skip(1);
        loop {
            match self.peek_words()[..] {
                [option, ..] if is_in(OPTIONS, option) => self.skip(2),
                ["flags", "tcp" | "ip", ..] => self.skip(3),
                ["flags" | ",", ..] => self.skip(2),
                _ => return,
            }
        }
    }

    /// Records a clause of `length` items that clamps the MSS to `size`. It becomes a separate
    /// rule, because a verdict may follow.
    fn record_mss_clamp(&mut self, size: &str, length: usize) {
        self.clamp = self
            .rules
            .first()
            .map(|rule| Rule { verdict: Verdict::ClampMss(size.to_owned()), ..rule.clone() });
        self.skip(length);
    }

    /// Reads `tcp flags SET`, `tcp flags SET / MASK` or `tcp flags & MASK == SET`.
    fn read_tcp_flags(&mut self) -> Option<()> {
        self.skip(2);
        let is_part =
            |word: &&str| is_in("fin syn rst psh ack urg ecn cwr 0 0x0 ( ) | , & / == != !", word);
        let words: Vec<_> = self.peek_words().into_iter().take_while(is_part).collect();
        self.skip(words.len());
        let is_negated = words.contains(&"!=") || words.contains(&"!");
        let flags = |words: &[&'a str]| {
            words
                .iter()
                .copied()
                .filter(|word| word.starts_with(char::is_alphanumeric))
                .collect::<Vec<_>>()
        };
        let parts: Vec<_> = words
            .split(|word| is_in("/ == !=", word))
            .map(flags)
            .filter(|flags| !flags.is_empty())
            .collect();
        let (mask, set, is_negated) = match &parts[..] {
            [mask, set] if words[0] == "&" => (mask.clone(), set.clone(), is_negated),
            [set, mask] => (mask.clone(), set.clone(), is_negated),
            [set] if is_in("== !=", words[0]) => (vec!["all"], set.clone(), is_negated),
            // One of these flags is set.
            [mask] => (mask.clone(), Vec::new(), !is_negated),
            _ => return None,
        };
        self.rules.iter_mut().for_each(|rule| rule.add_flags(is_negated, &mask, &set));
        Some(())
    }

    /// Reads what a condition tests, such as `ip saddr`: one expression, or a concatenation of
    /// several. `None` if one of them is not supported.
    fn read_expressions(&mut self) -> Option<Vec<Expression<'a>>> {
        let mut all = Vec::new();
        while all.is_empty() || self.skip_word(".") {
            self.skip_word("meta");
            let words = self.peek_words();
            let (subject, length) = match words[..] {
                ["iif" | "iifname", ..] => (MatchSubject::Interface(PacketField::In), 1),
                ["oif" | "oifname", ..] => (MatchSubject::Interface(PacketField::Out), 1),
                ["l4proto", ..] => (MatchSubject::Protocol, 1),
                ["nfproto" | "protocol", ..] => (MatchSubject::Version, 1),
                ["ip" | "ip6", "saddr", ..] => (MatchSubject::Address(PacketField::From), 2),
                ["ip" | "ip6", "daddr", ..] => (MatchSubject::Address(PacketField::To), 2),
                ["ip", "protocol", ..] | ["ip6", "nexthdr", ..] => (MatchSubject::Protocol, 2),
                ["tcp" | "udp" | "th", "dport", ..] => (MatchSubject::Port, 2),
                ["icmp" | "icmpv6", "type", ..] => (MatchSubject::IcmpType, 2),
                ["ct", "state" | "status", ..] => (MatchSubject::State, 2),
                ["fib", "daddr", "type", ..] => (MatchSubject::DestinationType, 3),
                _ => return None,
            };
            all.push(Expression { subject, header: words[0] });
            self.skip(length);
        }
        Some(all)
    }

    /// Reads a condition such as `tcp dport != 22`, or a verdict map, and applies it to all rules.
    /// `None` if a cluster file cannot express it.
    fn read_comparison(&mut self) -> Option<()> {
        let expressions = self.read_expressions()?;
        if self.skip_word("vmap") {
            return self.read_map(&expressions, verdict);
        }
        let operator = self
            .peek_words()
            .first()
            .copied()
            .filter(|word| is_in("== != ! < > <= >= eq ne lt gt le ge", word));
        self.skip(operator.is_some().into());
        // `< N` is the negation of the open range `N:`, and `> N` the negation of `:N`.
        let is_negated = matches!(operator, Some("!=" | "!" | "ne" | "<" | ">" | "lt" | "gt"));
        let elements = values::take(&mut self.rest, self.table, self.sets)?;
        // A concatenation needs one rule for each element, which cannot express a negation.
        let [expression] = expressions[..] else {
            return self
                .split_by_element(&expressions, &elements, |_| Some(Verdict::Continue))
                .filter(|()| !is_negated);
        };
        let values = elements.iter().map(|element| match operator {
            Some("<" | ">=" | "lt" | "ge") => format!("{}:", element.keys.concat()),
            Some(">" | "<=" | "gt" | "le") => format!(":{}", element.keys.concat()),
            _ => element.keys.concat(),
        });
        let values: Vec<_> = values.collect();
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        self.rules
            .iter_mut()
            .try_for_each(|rule| add_condition(rule, expression, is_negated, &values))
    }

    /// Reads a map that ends the statement, and makes one rule for each element. `verdict` converts
    /// an element's data.
    fn read_map(
        &mut self,
        expressions: &[Expression<'_>],
        verdict: impl Fn(&[&str]) -> Option<Verdict>,
    ) -> Option<()> {
        let elements = values::take(&mut self.rest, self.table, self.sets)?;
        self.rest = &[];
        self.split_by_element(expressions, &elements, verdict)
    }

    /// Replaces each rule by one for each element.
    fn split_by_element(
        &mut self,
        expressions: &[Expression<'_>],
        elements: &[Element],
        verdict: impl Fn(&[&str]) -> Option<Verdict>,
    ) -> Option<()> {
        let mut rules = Vec::new();
        for (rule, Element { keys, data }) in
            self.rules.iter().flat_map(|rule| elements.iter().map(move |element| (rule, element)))
        {
            if keys.len() != expressions.len() || rules.len() == RULES_MAX {
                return None;
            }
            let mut rule = Rule {
                verdict: verdict(&data.iter().map(String::as_str).collect::<Vec<_>>())?,
                ..rule.clone()
            };
            expressions.iter().zip(keys).try_for_each(|(expression, key)| {
                add_condition(&mut rule, *expression, false, &[key])
            })?;
            rules.push(rule);
        }
        self.rules = rules;
        Some(())
    }

    /// Reads the `snat` or `dnat` clause that `kind` names, with one target or a map of targets.
    /// `None` if its form is not supported.
    fn read_nat(&mut self, kind: &str) -> Option<()> {
        let words = self.peek_words();
        if words.contains(&"prefix") {
            return None;
        }
        self.skip(1 + words.iter().position(|word| *word == "to").unwrap_or(0));
        if words.contains(&"map") {
            let expressions = self.read_expressions()?;
            self.skip_word("map").then_some(())?;
            return self.read_map(&expressions, |target| nat_verdict(kind, target));
        }
        let is_target = |word: &&str| !is_in("comment persistent random fully-random", word);
        let target: String = self.rest.iter().map(Item::text).take_while(is_target).collect();
        self.end_with(&nat_verdict(kind, &[&target])?);
        Some(())
    }
}
