//! Converts the output of `crm configure show` to the elements of the XML form.

use super::element::{self, Element};
use crate::model::names::{is_in, shorten};
use crate::model::note::{ImportFault, SourceLocation};
use crate::read::text::{numbered, statements};
use crate::read::value::Value;

/// A word of a statement, without its quotes.
#[derive(Clone, Debug)]
struct Word {
    text: String,
    place: SourceLocation,
}

impl Word {
    /// Splits `NAME=VALUE`. A `$` before the name marks an attribute that is not the agent's.
    fn pair(&self) -> Option<(&str, &str)> {
        let (name, value) = self.text.split_once('=')?;
        Some((name.trim_start_matches('$'), value))
    }
}

/// Sections of a CIB, with the first words of their lines.
const SECTIONS: [(&str, &str); 10] = [
    ("nodes", "node"),
    ("crm_config", "property"),
    ("rsc_defaults", "rsc_defaults"),
    ("op_defaults", "op_defaults"),
    ("resources", "primitive rsc_template group clone ms master bundle"),
    ("constraints", "location colocation collocation order rsc_ticket"),
    ("fencing-topology", "fencing_topology"),
    ("acls", "role user acl_target acl_group"),
    ("alerts", "alert"),
    ("tags", "tag"),
];

/// Indices in [`SECTIONS`].
const RESOURCES: usize = 4;
const CONSTRAINTS: usize = 5;
/// Limit of statements: many times as many as a cluster has.
const STATEMENTS_MAX: usize = 4_096;
/// The command that prints the complete text.
const SHOW: &str = "`crm configure show > crm.txt`";

/// The section of a line that begins with this word.
fn section(word: &str) -> Option<usize> {
    SECTIONS.iter().position(|(_, words)| is_in(words, word))
}

/// Whether these words begin a statement of `crm configure`, and of no other format. Keywords such
/// as `user`, `group` and `location` alone are not evidence.
pub(crate) fn is_statement(words: &[&str]) -> bool {
    let has_score = |word: &str| word.split_once(':').is_some_and(|(score, _)| is_score(score));
    match (&*words[0].to_ascii_lowercase(), &words[1..]) {
        ("primitive" | "rsc_template", [_, _, ..])
        | ("rsc_defaults" | "op_defaults" | "fencing_topology", _) => true,
        ("property", [next, ..]) => next.contains('=') || next.ends_with(':') || *next == "\\",
        ("node", [id, _, ..]) => id.ends_with(':') || id.starts_with("$id="),
        ("xml", [next, ..]) => next.starts_with('<'),
        ("location", [_, _, score, ..])
        | ("colocation" | "collocation" | "order", [_, score, ..]) => has_score(score),
        _ => false,
    }
}

/// Whether a word is a score, or the kind of an order.
fn is_score(word: &str) -> bool {
    const KNOWN: &str = "inf infinity mandatory advisory optional serialize";
    let bare = word.trim_start_matches(['-', '+']).to_ascii_lowercase();
    is_in(KNOWN, &bare) || bare.parse::<u32>().is_ok()
}

/// Parses the output of `crm configure show` to a `cib` element.
pub(super) fn parse(file: &str, text: &str) -> Result<Element, ImportFault> {
    let top = SourceLocation::new(file, 1);
    let mut sections = SECTIONS.map(|(name, _)| Element::new(name, &top));
    // Groups and clones, with the ids of their members.
    let mut containers = Vec::new();
    let statements = statements(numbered(file, text), split_words);
    if let Some((place, _)) = statements.get(STATEMENTS_MAX) {
        return Err(ImportFault::new(
            place,
            format!("more than {STATEMENTS_MAX} statements"),
            format!("save the configuration of one cluster: {SHOW}"),
        ));
    }
    for (_, words) in &statements {
        let Some((first, rest)) = words.split_first() else {
            continue;
        };
        let word = first.text.to_lowercase();
        if word == "xml" {
            let raw: Vec<&str> = rest.iter().map(|word| word.text.as_str()).collect();
            let element = element::parse(file, &raw.join(" ")).map_err(|_| {
                let next = "pass the whole CIB as XML: `cibadmin -Q > cib.xml`";
                ImportFault::new(&first.place, "the XML in this line is not well-formed", next)
            })?;
            let of_rules = element.name.starts_with("rsc_");
            let section = if of_rules { CONSTRAINTS } else { RESOURCES };
            sections[section].children.push(element);
            continue;
        }
        let Some(section) = section(&word) else {
            // The value may be secret.
            let word = shorten(word.split('=').next().unwrap_or(""));
            let what = format!("`{word}` is not a keyword of `crm configure`");
            let next = format!("save the configuration again: {SHOW}");
            return Err(ImportFault::new(&first.place, what, next));
        };
        let element = match word.as_str() {
            "node" => parse_node(first, rest),
            "property" | "rsc_defaults" | "op_defaults" => {
                let mut set = Element::new("meta_attributes", &first.place);
                let values = rest.iter().filter(|word| !word.text.ends_with(':'));
                set.children.extend(values.filter_map(nvpair));
                set
            }
            "primitive" | "rsc_template" => parse_primitive(first, rest),
            "group" | "clone" | "ms" | "master" => {
                containers.push(parse_container(&word, first, rest));
                continue;
            }
            "location" => parse_location(first, rest),
            "colocation" | "collocation" => parse_colocation(first, rest),
            "order" => parse_order(first, rest),
            other => element_with_id(other, first, rest),
        };
        sections[section].children.push(element);
    }
    // Groups first, because clones may contain them.
    containers.sort_by_key(|(element, _)| !element.is("group"));
    let resources = &mut sections[RESOURCES].children;
    for (mut element, members) in containers {
        for Word { text, place } in members {
            let id = Some(text.as_str());
            let Some(at) = resources.iter().position(|resource| resource.attribute("id") == id)
            else {
                let text = shorten(text);
                let what = format!("`{text}` is not defined in this file, or is in two groups");
                let next = format!("save the whole configuration: {SHOW}");
                return Err(ImportFault::new(place, what, next));
            };
            element.children.push(resources.remove(at));
        }
        resources.push(element);
    }
    // Back to the order of the file, because some generated names depend on it.
    resources.sort_by(|one, two| one.place.cmp(&two.place));
    let mut configuration = Element::new("configuration", &top);
    configuration.children = sections.into();
    let mut root = Element::new("cib", &top);
    root.children.push(configuration);
    Ok(root)
}

/// Splits a line into words. Quoted text is one word.
fn split_words(line: &str, place: &SourceLocation) -> Vec<Word> {
    // In XML, quotes stay.
    let is_xml = line.starts_with('<') || line.split_whitespace().next() == Some("xml");
    let mut words: Vec<String> = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match quote {
            Some(mark) if c == '\\' && chars.peek() == Some(&mark) => {
                word.get_or_insert_default().extend(chars.next());
            }
            Some(mark) if c == mark => quote = None,
            None if !is_xml && matches!(c, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    let word = |text| Word { text, place: place.clone() };
    words.into_iter().map(word).collect()
}

/// An element of which only the name matters.
fn element_with_id(name: &str, first: &Word, rest: &[Word]) -> Element {
    let id = rest.first().map_or("", |word| word.text.as_str());
    Element::new(name, &first.place).with("id", id.trim_end_matches(':'))
}

/// `NAME=VALUE`. Another word, such as one of a rule, gets a name that no reader takes.
fn nvpair(word: &Word) -> Option<Element> {
    // It is not shown, because it may be a part of a password.
    let (name, value) = word.pair().unwrap_or(("a word without NAME", ""));
    let pair = Element::new("nvpair", &word.place).with("name", name).with("value", value);
    (!is_in("id description", name)).then_some(pair)
}

/// `node 1: oak:normal attributes standby=off`
fn parse_node(first: &Word, rest: &[Word]) -> Element {
    let is_name = |word: &&Word| word.pair().is_none() && !word.text.ends_with(':');
    let mut rest = rest.iter();
    let name = rest.find(is_name).map_or("", |word| &word.text);
    let (name, kind) = name.split_once(':').unwrap_or((name, "normal"));
    let node = Element::new("node", &first.place);
    with_options(node.with("uname", name).with("type", kind), rest.as_slice())
}

/// `primitive ID CLASS:PROVIDER:TYPE` or `primitive ID @TEMPLATE`, with its options.
fn parse_primitive(first: &Word, rest: &[Word]) -> Element {
    let is_template = first.text.eq_ignore_ascii_case("rsc_template");
    let name = if is_template { "template" } else { "primitive" };
    let mut element = element_with_id(name, first, rest);
    let agent = rest.get(1).map_or("", |word| word.text.as_str());
    if let Some(template) = agent.strip_prefix('@') {
        element = element.with("template", template);
    } else {
        // An agent without a class belongs to `ocf:heartbeat`.
        let parts: Vec<&str> = agent.split(':').collect();
        let (class, provider, kind) = match parts[..] {
            [class, provider, kind] => (class, Some(provider), kind),
            ["ocf", kind] => ("ocf", Some("heartbeat"), kind),
            [class, kind] => (class, None, kind),
            _ => ("ocf", Some("heartbeat"), agent),
        };
        element = element.with("class", class).with("type", kind);
        element = element.with("provider", provider);
    }
    with_options(element, rest.get(2..).unwrap_or(&[]))
}

/// Parses `group ID MEMBER... meta ...`, or a clone of one member. Returns the element and the ids
/// of its members.
fn parse_container<'a>(word: &str, first: &Word, rest: &'a [Word]) -> (Element, &'a [Word]) {
    let element = element_with_id(if word == "ms" { "master" } else { word }, first, rest);
    let rest = rest.get(1..).unwrap_or(&[]);
    let is_option = |word: &Word| word.pair().is_some() || attribute_set_name(&word.text).is_some();
    let end = rest.iter().position(is_option).unwrap_or(rest.len());
    (with_options(element, &rest[end..]), &rest[..end])
}

/// The element for a keyword such as `params`.
fn attribute_set_name(word: &str) -> Option<&'static str> {
    Some(match word.to_ascii_lowercase().as_str() {
        "params" | "attributes" => "instance_attributes",
        "meta" => "meta_attributes",
        "utilization" => "utilization",
        "op" | "operations" => "operations",
        _ => return None,
    })
}

/// Adds options such as `params a=b meta c=d op monitor interval=10s` to an element.
fn with_options(mut element: Element, words: &[Word]) -> Element {
    let mut set = "instance_attributes";
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if let Some(named) = attribute_set_name(&word.text) {
            set = named;
            if word.text.eq_ignore_ascii_case("op")
                && let Some(action) = words.next()
            {
                let mut list = Element::new(set, &word.place);
                let op = Element::new("op", &word.place);
                list.children.push(op.with("name", &*action.text));
                element.children.push(list);
            }
            continue;
        }
        match word.pair() {
            Some((name, value)) if set == "operations" && name != "id-ref" => {
                let list = element.children.last_mut();
                if let Some(op) = list.and_then(|list| list.children.last_mut()) {
                    op.attributes.insert(name.to_owned(), Value::new(value));
                }
            }
            _ => {
                let mut list = Element::new(set, &word.place);
                list.children.extend(nvpair(word));
                element.children.push(list);
            }
        }
    }
    element
}

/// The score before the colon of `100:`, and the words after it.
fn split_score(words: &[Word]) -> (Option<String>, Vec<Word>) {
    let mut words = words.to_vec();
    let Some((score, behind)) = words.first().and_then(|word| word.text.split_once(':')) else {
        return (None, words);
    };
    let bare = score.trim_start_matches(['-', '+']).to_ascii_lowercase();
    if !is_score(score) {
        return (None, words);
    }
    let score = match bare.as_str() {
        "inf" | "infinity" if score.starts_with('-') => "-INFINITY",
        "inf" | "infinity" => "INFINITY",
        _ => score,
    };
    let score = score.to_owned();
    let behind = behind.to_owned();
    if behind.is_empty() {
        words.remove(0);
    } else {
        words[0].text = behind;
    }
    (Some(score), words)
}

/// `location ID RESOURCE SCORE: NODE`, or with rules.
fn parse_location(first: &Word, rest: &[Word]) -> Element {
    let mut element = element_with_id("rsc_location", first, rest);
    let mut rest = rest.get(1..).unwrap_or(&[]);
    // `{ A B }` is a set and `/A.*/` a pattern. Neither names a single resource.
    if rest.first().is_some_and(|word| word.text.starts_with('{')) {
        let end = rest.iter().position(|word| word.text.ends_with('}'));
        rest = &rest[end.map_or(0, |end| end + 1)..];
    } else if let Some((resource, more)) = rest.split_first() {
        let name = Some(&*resource.text).filter(|name| !name.starts_with('/'));
        element = element.with("rsc", name);
        rest = more;
    }
    (element, rest) = with_leading_pairs(element, rest);
    if !rest.iter().any(|word| word.text == "rule") {
        let (score, words) = split_score(rest);
        let node = words.first().map_or("", |word| &word.text);
        let node = score.as_ref().map(|_| node);
        return with_pairs(element, &words).with("node", node).with("score", score.as_deref());
    }
    let rules = rest.split(|word| word.text == "rule").skip(1);
    element.children.extend(rules.map(|words| parse_rule(words, &first.place)));
    element
}

/// Adds the leading `NAME=VALUE` pairs to the element. Returns it with the other words.
fn with_leading_pairs(mut element: Element, mut words: &[Word]) -> (Element, &[Word]) {
    while let Some((name, value)) = words.first().and_then(Word::pair) {
        element = element.with(name, value);
        words = &words[1..];
    }
    (element, words)
}

/// `[$role=Master] SCORE: #uname eq oak or #uname eq elm`
fn parse_rule(words: &[Word], place: &SourceLocation) -> Element {
    let place = words.first().map_or(place, |word| &word.place);
    let (rule, words) = with_leading_pairs(Element::new("rule", place), words);
    let (score, mut words) = split_score(words);
    let rule = with_pairs(rule, &words);
    words.retain(|word| word.pair().is_none());
    let mut rule = rule.with("score", score.as_deref());
    let is_join = |word: &Word| matches!(word.text.as_str(), "and" | "or");
    let mut joins = words.iter().filter(|word| is_join(word));
    if let Some(join) = joins.next() {
        let one = joins.all(|other| other.text == join.text);
        rule = rule.with("boolean-op", if one { &*join.text } else { "mixed" });
    }
    for expression in words.split(is_join) {
        let text = |at: usize| expression.get(at).map_or("", |word| word.text.as_str());
        let place = expression.first().map_or(place, |word| &word.place);
        let element = Element::new("expression", place);
        rule.children.push(match text(0) {
            "" => continue,
            "date" => Element::new("date_expression", place),
            operation @ ("defined" | "not_defined") => {
                element.with("attribute", text(1)).with("operation", operation)
            }
            attribute => element
                .with("attribute", attribute)
                .with("operation", text(1).rsplit(':').next())
                .with("value", text(2)),
        });
    }
    rule
}

/// Adds the two resources of a rule as attributes with these names, each with its role or action.
/// Adds them as resource sets if there are more than two, or brackets.
fn with_operands(mut element: Element, words: &[Word], names: [[&str; 2]; 2]) -> Element {
    let named: Vec<_> = words.iter().filter(|word| word.pair().is_none()).collect();
    let in_set = |word: &&Word| word.text.starts_with(['(', '[', '{', '/']);
    if named.len() != 2 || named.iter().any(in_set) {
        let bare = named.iter().map(|word| word.text.trim_matches(['(', ')', '[', ']', '{', '}']));
        for word in bare.filter(|word| !word.is_empty()) {
            let mut parts = word.splitn(2, ':');
            let member = Element::new("resource_ref", &element.place).with("id", parts.next());
            let mut set = Element::new("resource_set", &element.place).with("role", parts.next());
            set.children.push(member);
            element.children.push(set);
        }
        return element;
    }
    let both = named.into_iter().zip(names);
    both.fold(element, |element, (word, [resource, role])| {
        let mut parts = word.text.splitn(2, ':');
        element.with(resource, parts.next()).with(role, parts.next())
    })
}

/// `colocation ID SCORE: ONE[:ROLE] TWO[:ROLE]`
fn parse_colocation(first: &Word, rest: &[Word]) -> Element {
    let (score, words) = split_score(rest.get(1..).unwrap_or(&[]));
    let element = element_with_id("rsc_colocation", first, rest).with("score", score.as_deref());
    let names = [["rsc", "rsc-role"], ["with-rsc", "with-rsc-role"]];
    with_pairs(with_operands(element, &words, names), &words)
}

/// `order ID KIND: FIRST[:ACTION] THEN[:ACTION] symmetrical=false`
fn parse_order(first: &Word, rest: &[Word]) -> Element {
    let (kind, words) = split_score(rest.get(1..).unwrap_or(&[]));
    let element = element_with_id("rsc_order", first, rest);
    let element = match kind.as_deref().map(str::to_ascii_lowercase).as_deref() {
        Some("mandatory") => element.with("kind", "Mandatory"),
        Some("optional" | "advisory") => element.with("kind", "Optional"),
        Some("serialize") => element.with("kind", "Serialize"),
        _ => element.with("score", kind.as_deref()),
    };
    let names = [["first", "first-action"], ["then", "then-action"]];
    with_pairs(with_operands(element, &words, names), &words)
}

/// Adds each `NAME=VALUE` among the words to the element.
fn with_pairs(element: Element, words: &[Word]) -> Element {
    let pairs = words.iter().filter_map(Word::pair);
    pairs.fold(element, |element, (name, value)| element.with(name, value))
}
