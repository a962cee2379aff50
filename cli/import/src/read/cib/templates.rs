//! Templates: copies the common settings of primitives into each of them.

use std::collections::BTreeMap;

use super::element::Element;

/// Limit of elements added by templates: many times as many as a cluster has.
const ADDED_MAX: usize = 1 << 16;

/// Adds the template's settings to each primitive. The primitive's own settings win.
pub(super) fn resolve(root: &mut Element) {
    let templates = root.all("template").into_iter();
    let templates: BTreeMap<String, Element> = templates
        .filter_map(|template| Some((template.attribute("id")?.to_owned(), template.clone())))
        .collect();
    if !templates.is_empty() {
        let mut room = ADDED_MAX;
        apply_templates(root, &templates, &mut room);
    }
}

/// Copies its template into `element` and into all elements below it. `room` is the number of
/// elements that may still be added.
fn apply_templates(element: &mut Element, templates: &BTreeMap<String, Element>, room: &mut usize) {
    let named = element.attribute("template");
    if let Some(template) = named.and_then(|name| templates.get(name))
        && let Some(left) = room.checked_sub(template.size())
    {
        *room = left;
        for part in ["class", "provider", "type"] {
            if let Some(value) = template.attributes.get(part) {
                element.attributes.entry(part.to_owned()).or_insert_with(|| value.clone());
            }
        }
        let action = |op: &Element| {
            let part = |name| op.peek(name).map(str::to_owned);
            (part("name"), part("interval"), part("role"))
        };
        let own: Vec<_> = element.all("op").into_iter().map(action).collect();
        let mut common = template.children.clone();
        for list in common.iter_mut().filter(|list| list.is("operations")) {
            list.children.retain(|op| !own.contains(&action(op)));
        }
        let names: Vec<_> =
            element.all("nvpair").into_iter().map(|pair| pair.peek("name")).collect();
        for set in &mut common {
            set.children.retain(|pair| !pair.is("nvpair") || !names.contains(&pair.peek("name")));
        }
        common.append(&mut element.children);
        element.children = common;
    }
    for child in &mut element.children {
        apply_templates(child, templates, room);
    }
}
