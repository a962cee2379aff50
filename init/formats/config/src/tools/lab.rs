//! Adapts a cluster file for real machines to the lab: its times, its TLS and its tokens.

use core::cmp::Reverse;

use kodo_settings::admin::TokenRole;
use toml::de::DeTable;

use crate::cluster::{FileKind, Profile};
use crate::shared::secrets::{Loader, hex, parse_tokens, sha256};

/// The owner of the lab's token, in the nodes' logs.
const TOKEN_NAME: &str = "kodo-lab";

/// The times of the profile `lab`, for a file that writes its own.
const TIMES: [(&str, &str); 5] = [
    ("keepalive", "250ms"),
    ("warntime", "1s"),
    ("deadtime", "2s"),
    ("lease", "1712ms"),
    ("release", "250ms"),
];

/// Rewrites a cluster file to use the profile `lab` and its times. Returns `None` unless the file's
/// profile is `prompt`, `instant`, `steady` or `patient`. Only values change, so line numbers in
/// messages still match the original.
#[must_use]
pub fn slowed(text: &str) -> Option<String> {
    let file = DeTable::parse(text).ok()?.into_inner();
    let find = |table: &str, key: &str| file.get(table)?.get_ref().get(key);
    let profile = find("cluster", "profile")?;
    if ![Profile::Prompt, Profile::Instant, Profile::Steady, Profile::Patient]
        .map(Profile::word)
        .contains(&profile.get_ref().as_str()?)
    {
        return None;
    }
    let times = TIMES.iter().filter_map(|(key, time)| Some((find("timing", key)?.span(), *time)));
    let mut edits: Vec<_> = times.chain([(profile.span(), Profile::Lab.word())]).collect();
    edits.sort_by_key(|(place, _)| Reverse(place.start));
    let mut text = text.to_owned();
    for (place, value) in edits {
        text.replace_range(place, &format!("\"{value}\""));
    }
    Some(text)
}

/// The text with the API's TLS turned off, because the lab's own client uses plain HTTP.
#[must_use]
pub fn plain(text: &str) -> String {
    let place =
        || Some(DeTable::parse(text).ok()?.get_ref().get("admin")?.get_ref().get("tls")?.span());
    let mut text = text.to_owned();
    if let Some(place) = place() {
        text.replace_range(place, "\"off\"");
    }
    text
}

/// The text with one more operator's token, for the lab's own use. `load` reads a tokens file. A
/// text with a mistake stays as it is, for the parser to report.
#[must_use]
pub fn with_token(text: &str, token: &str, load: Loader<'_>) -> String {
    let fields = |name: &str, hash: &[u8], role: TokenRole| {
        let role = if role == TokenRole::Viewer { "viewer" } else { "operator" };
        [("name", name), ("sha256", &hex(hash)), ("role", role)]
            .map(|(key, value)| format!("{key} = \"{value}\""))
    };
    let own = fields(TOKEN_NAME, &sha256(token), TokenRole::Operator);
    let inline = |fields: &[String; 3]| format!("{{ {} }}, ", fields.join(", "));
    let edit = || {
        let file = DeTable::parse(text).ok()?.into_inner();
        let admin = file.get("admin")?.get_ref().as_table()?;
        if let Some((key, path)) = admin.get_key_value("tokens_file") {
            let tokens =
                parse_tokens(&load(FileKind::Tokens, path.get_ref().as_str()?).ok()?).ok()?;
            let others = tokens.iter().map(|token| fields(&token.name, &token.sha256, token.role));
            let all: String = others.chain([own.clone()]).map(|token| inline(&token)).collect();
            return Some((key.span().start..path.span().end, format!("token = [{all}]")));
        }
        let start = admin.get("token")?.span().start;
        Some(if text[start..].starts_with("[[") {
            (text.len()..text.len(), format!("\n[[admin.token]]\n{}\n", own.join("\n")))
        } else {
            (start + 1..start + 1, inline(&own))
        })
    };
    let mut edited = text.to_owned();
    if let Some((place, new)) = edit() {
        edited.replace_range(place, &new);
    }
    edited
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Cluster;

    #[test]
    fn token_is_added_however_the_others_are_written() {
        let example = include_str!("../../../../../image/examples/web.toml");
        let (before, rest) = example.split_once("[admin]").unwrap();
        let after = &rest[rest.find("[[node]]").unwrap()..];
        let hash = hex(&sha256("theirs"));
        let load = |_, _: &str| Ok(format!("watcher {hash} viewer\n"));
        for admin in [
            "[admin]\ntokens_file = 'a' # note".to_owned(),
            format!(
                "[admin]\ntoken = [\n{{ name = 'watcher', sha256 = '{hash}', role = 'viewer' }}]"
            ),
            format!("[[admin.token]]\nname = 'watcher'\nsha256 = '{hash}'\nrole = 'viewer'"),
        ] {
            let text = with_token(&format!("{before}{admin}\n{after}"), "ours", &load);
            let tokens = Cluster::parse("", &text, &load).unwrap().admin.unwrap().tokens;
            let role =
                |token| Some(tokens.iter().find(|known| known.sha256 == sha256(token))?.role);
            assert_eq!(role("ours"), Some(TokenRole::Operator), "{admin}");
            assert_eq!(role("theirs"), Some(TokenRole::Viewer), "{admin}");
        }
    }

    #[test]
    fn lab_profile_replaces_only_values_in_any_toml_syntax() {
        for (text, expected) in [
            (
                "\u{feff}# é \"prompt\"\r\n[cluster]\r\nprofile='prompt'",
                Some("\u{feff}# é \"prompt\"\r\n[cluster]\r\nprofile=\"lab\""),
            ),
            (
                "timing = { deadtime = '260ms', initdead = '9s' }\ncluster.profile = 'prompt'",
                Some("timing = { deadtime = \"2s\", initdead = '9s' }\ncluster.profile = \"lab\""),
            ),
            ("[cluster]\nprofile = 'default'", None),
            ("[cluster]\nname = 'prompt'", None),
            ("[cluster\nprofile = 'prompt'", None),
        ] {
            assert_eq!(slowed(text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn written_times_become_those_of_the_profile() {
        let times = |more: &str| {
            let text = include_str!("../../../../../image/examples/web.toml").to_owned() + more;
            let cluster = Cluster::parse("", &slowed(&text).unwrap(), &crate::no_files);
            let timing = cluster.unwrap().timing;
            [timing.keepalive, timing.warntime, timing.deadtime, timing.lease, timing.release]
                .map(|time| time.as_millis())
        };
        let own = "[timing]\nkeepalive = '50ms'\nwarntime = '80ms'\ndeadtime = '120ms'\n\
                   lease = '105ms'\nrelease = '5ms'";
        assert_eq!(times(own), times(""));
    }
}
