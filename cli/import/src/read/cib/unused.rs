//! Reports the attributes of a CIB that no reader has taken.

use super::element::Element;
use crate::model::agents::redacted_setting;
use crate::model::draft::Draft;
use crate::model::names::{is_in, shorten};
use crate::model::network::is_vip;
use crate::model::storage::{is_drbd, is_file_system};
use crate::model::time::NonZeroMillis;
use crate::read::hacf::parse_bool;

/// The elements by whose id a note names a setting.
const OWNERS: &str =
    "primitive group clone master master_slave rsc_location rsc_colocation rsc_order";

/// Settings that ask for what kodo does anyway.
const HARMLESS: [(&str, &str); 8] = [
    ("is-managed is-managed-default enabled", "true"),
    ("maintenance maintenance-mode standby allow-migrate globally-unique  notify", "false"),
    ("clone-node-max master-max master-node-max promoted-max promoted-node-max", "1"),
    // Other clones than DRBD's take any number.
    ("clone-max", "2"),
    ("interval start-delay priority", "0"),
    ("node-health-strategy", "none"),
    ("on-fail", "restart"),
    ("target-role", "started master promoted"),
];

fn is_harmless(keyword: &str, value: &str) -> bool {
    let is_equal = |usual: &str| match usual {
        "true" | "false" => parse_bool(value) == parse_bool(usual),
        "0" => NonZeroMillis::parse_or_off(value) == Some(None),
        _ => is_in(usual, &value.to_ascii_lowercase()),
    };
    HARMLESS.iter().any(|(keywords, usual)| is_in(keywords, keyword) && is_equal(usual))
}

pub(super) fn report(draft: &mut Draft, root: &Element) {
    // The attributes of the root are versions and counters.
    root.children
        .iter()
        .for_each(|part| report_element(draft, part, &EnclosingElement::default(), &[&root.name]));
}

/// The resource or constraint around an element.
#[derive(Default)]
struct EnclosingElement {
    /// The beginning of its notes.
    prefix: String,
    kind: Option<&'static str>,
}

/// Reports the unused settings of an element and of all below it. `sections` are the names of the
/// elements around it.
fn report_element(
    draft: &mut Draft,
    element: &Element,
    owner: &EnclosingElement,
    sections: &[&str],
) {
    let id = element.peek("id").filter(|_| is_in(OWNERS, &element.name));
    let own = id.map(|id| EnclosingElement {
        prefix: format!("{}: ", shorten(id)),
        kind: reason_section(element),
    });
    let owner = own.as_ref().unwrap_or(owner);
    let sections = [sections, &[&element.name]].concat();
    for (keyword, shown) in unused_settings(element) {
        let sections = [&sections, owner.kind.as_slice()].concat();
        draft.note_unused(&element.place, &(owner.prefix.clone() + &shown), &sections, &keyword);
    }
    element.children.iter().for_each(|child| report_element(draft, child, owner, &sections));
}

/// The section of `reasons.txt` for a primitive, or for the clone around it.
fn reason_section(element: &Element) -> Option<&'static str> {
    let primitive = *element.all("primitive").first().filter(|_| !element.is("group"))?;
    match primitive.peek("type").unwrap_or("") {
        _ if primitive.peek("class") == Some("stonith") => Some("stonith"),
        "ping" | "pingd" => Some("ping"),
        agent if is_vip(agent) => Some("vip"),
        agent if is_drbd(agent) => Some("drbd"),
        agent if is_file_system(agent) => Some("filesystem"),
        _ => None,
    }
}

/// The unused settings of an element: the keyword of each in `reasons.txt`, and its text in a note.
fn unused_settings(element: &Element) -> Vec<(String, String)> {
    let name = shorten(element.peek("name").unwrap_or(""));
    let shown = element.attributes.iter().filter_map(|(key, value)| {
        let is_label = is_in("id name description", key);
        let key = if element.is("nvpair") && key == "value" { &name } else { key };
        let keyword = key.replace('_', "-");

        let is_unused = !value.is_used() && !is_label && !is_harmless(&keyword, value.peek());
        is_unused.then(|| (keyword, redacted_setting(&shorten(key), value.peek())))
    });
    if element.is("nvpair") {
        return shown.collect();
    }
    let title = format!("{} {name}", shorten(&element.name));
    let mut notes: Vec<(String, String)> = shown.collect();
    let is_unread = element.attributes.get("name").is_some_and(|name| !name.is_used());
    let whole = (element.is("op") && is_unread).then(|| {
        let times = notes
            .extract_if(.., |(keyword, _)| is_in("interval timeout role start-delay", keyword));
        let text = times.fold(title.clone(), |text, (_, setting)| format!("{text} {setting}"));
        (format!("op-{name}"), text)
    });
    let others =
        notes.into_iter().map(|(keyword, setting)| (keyword, format!("{title} {setting}")));
    whole.into_iter().chain(others).collect()
}
