//! Gives a cluster file for real machines the times of emulated ones.

use core::cmp::Reverse;

use toml::de::DeTable;

use crate::cluster::Profile;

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

#[cfg(test)]
mod tests {
    use super::slowed;
    use crate::cluster::Cluster;

    #[test]
    fn only_the_values_change_however_they_are_written() {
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
            let text = include_str!("../../../../image/examples/web.toml").to_owned() + more;
            let cluster = Cluster::parse("", &slowed(&text).unwrap(), &|_, _| Err(String::new()));
            let timing = cluster.unwrap().timing;
            [timing.keepalive, timing.warntime, timing.deadtime, timing.lease, timing.release]
                .map(|time| time.as_millis())
        };
        let own = "[timing]\nkeepalive = '50ms'\nwarntime = '80ms'\ndeadtime = '120ms'\n\
                   lease = '105ms'\nrelease = '5ms'";
        assert_eq!(times(own), times(""));
    }
}
