//! Every value of the old files is used, named in the report, or listed here as needless.

use std::ops::Range;
use std::path::Path;

use kodo_import::{Imported, OperatorAdditions, SourceFile, import};

use super::samples::{own_samples, sources};
use super::{Files, assert_contains, text_without_notes};

/// The values that change nothing: the end of the file's name, `KEY` or `KEY=WORD`, and the reason.
const NEEDLESS: &[(&str, &str, &str)] = &[
    ("cib.xml", "id", "only other elements refer to it"),
    ("cib.xml", "class provider", "the type alone identifies an address or DRBD"),
    ("cib.xml", "type=after kind=Mandatory", "the default, as any unknown word"),
    ("crm.txt", "primitive=ocf primitive=linbit", "the type alone identifies DRBD"),
    ("crm.txt", "node=1 node=2 node=3", "kodo numbers its nodes itself"),
    (
        "crm.txt",
        "primitive=power location=home location=away colocation=near colocation=on-primary order=later \
         order=promote-first property rsc_defaults",
        "an id that nothing refers to",
    ),
    (
        "crm.txt",
        "colocation=Master colocation=Promoted order=promote order=start",
        "a volume promotes its replica before its group starts",
    ),
    ("crm.txt", "resource-stickiness=10", "the only group has its own"),
    ("crm.txt", "passwd password", "passwords are never copied"),
    (
        "crm.txt",
        "pcmk_host_map=1 systems_uri",
        "a BMC has one plug, and a system is known by its id",
    ),
    ("crm.txt", "drbd_resource device", "they only connect DRBD with its file system"),
    ("haresources", "ash=shop ash=dev ash=drbd3", "they only connect DRBD with its file system"),
    (".res", "resource volume device", "they only connect DRBD with its file system"),
    (".res", "host=address host=ipv4 on=ipv4", "syntax"),
    (".res", "host=7794 on=7790", "kodo chooses the port"),
    (".res", "net=two net=words", "the secret is never copied"),
    ("haresources", "alder=ldirectord.cf alder=master", "the given ldirectord.cf is always active"),
    ("nftables.conf", "table chain", "a name that nothing refers to"),
    (
        "nftables.conf",
        "type=priority type=filter type=srcnat",
        "it orders chains, and each hook has one",
    ),
    ("keepalived.conf", "virtual_router_id", "it only matches the instances of two files"),
    ("keepalived.conf.one", "virtual_router_id", "the addresses match the instances too"),
    (
        "keepalived.conf.two",
        "virtual_router_id vrrp_instance interface",
        "the first file's names are used",
    ),
    ("keepalived.conf", "10.9.0.11=10.9.0.255", "the broadcast address follows from the prefix"),
    ("keepalived.conf", "sorry_server=8000", "direct routing never changed the port"),
    ("keepalived.conf", "priority elm=140 yew=130", "only the order of the priorities matters"),
    ("crm.txt", "lanplus", "any number but 0 means yes"),
    ("lvs.cf", "active=1", "any number but 0 means yes"),
    ("pound.cfg", "LogLevel=1", "a request log has one format"),
    ("lvs.cf", "address=2", "kodo needs no alias interface"),
    ("lvs.cf", "send=HTTP send=1.0 send=r send=n", "the end of any HTTP request"),
    ("lvs.cf", "server=current", "servers are known by their addresses"),
    ("pound.cfg", "Service=crm", "routes have no names"),
];

/// A word of a file.
struct Value<'a> {
    span: Range<usize>,
    line: usize,
    /// The name before its `=`, or else the first word of its line.
    key: &'a str,
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || "._-".contains(c)
}

/// All words of a file, except comments and the keyword of each line.
fn values(text: &str) -> Vec<Value<'_>> {
    let mut all = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let line = line.split(" # ").next().unwrap_or(line);
        let mut words = line.split(|c| !is_word(c)).filter(|word| !word.is_empty()).peekable();
        let Some(first) = words.peek().copied().filter(|_| !line.trim().starts_with(['#', '!']))
        else {
            continue;
        };
        words.next_if(|keyword| !keyword.starts_with(|c: char| c.is_ascii_digit()));
        for word in words {
            let start = word.as_ptr().addr() - text.as_ptr().addr();
            let before = &line[..word.as_ptr().addr() - line.as_ptr().addr()];
            let key = key_after(before).unwrap_or(first);
            all.push(Value { span: start..start + word.len(), line: number, key });
        }
    }
    all
}

/// The name of the assignment in whose value this text ends. That of an `nvpair` is in its `name`.
fn key_after(before: &str) -> Option<&str> {
    let (left, right) = before.rsplit_once('=')?;
    let is_open = right.matches('"').count() == 1 || !right.trim_start().contains(' ');
    match left.trim_end().rsplit(|c| !is_word(c)).next().filter(|_| is_open)? {
        "value" if let Some((_, name)) = left.rsplit_once("name=\"") => name.split('"').next(),
        key => Some(key),
    }
}

/// Other values of the same kind, the nearest first. A number stays a number, because a reader may
/// check a value that it then forgets.
fn replacements(word: &str) -> Vec<String> {
    let Some(last) = word.rfind(|c: char| c.is_ascii_digit()) else {
        let opposites = [["true", "false"], ["yes", "no"], ["on", "off"], ["accept", "drop"]];
        let mut pair = opposites.into_iter().filter(|pair| pair.contains(&word)).flatten();
        return vec![pair.find(|other| *other != word).map_or(format!("{word}x"), str::to_owned)];
    };
    let (head, tail) = word.split_at(last + 1);
    let stem = head.trim_end_matches(|c: char| c.is_ascii_digit());
    let number: u64 = head[stem.len()..].parse().expect("digits");
    [number + 3, number * 2 + 2, 1, 250].map(|other| format!("{stem}{other}{tail}")).into()
}

/// Imports the files with `span` of the file at `at` replaced by `new`; `None` if that fails.
fn import_changed(
    files: &[SourceFile],
    at: usize,
    span: Range<usize>,
    new: &str,
) -> Option<Imported> {
    let mut files = files.to_vec();
    files[at].bytes.splice(span, new.bytes());
    import(&files, &OperatorAdditions::default()).ok()
}

/// Whether a note names a whole statement that contains this line.
fn is_in_reported_statement(notes: &[String], path: &str, text: &str, line: usize) -> bool {
    let mut depth = usize::MAX;
    let lines: Vec<&str> = text.lines().take(line).collect();
    lines.iter().enumerate().rev().any(|(at, head)| {
        let indent = head.len() - head.trim_start().len();
        let is_around = !head.trim().is_empty() && indent < depth;
        depth = if is_around { indent } else { depth };
        let name = head.split_whitespace().take(2).filter(|word| *word != "{").last().unwrap_or("");
        let names_it = |note: &String| {
            let rest = note.strip_prefix(&format!("{path}:{}: ", at + 1)).unwrap_or("");
            // `NAME: SETTING: REASON` is about one setting of a resource.
            let is_part = path == "crm.txt" && rest.starts_with(&format!("{name}: "));
            let what = rest.split(": ").next().unwrap_or("");
            !is_part
                && (what.split(' ').take(2).any(|own| own == name)
                    || head.split_whitespace().next() == Some(what))
        };
        is_around && notes.iter().any(names_it)
    })
}

/// A value that has no effect, and that no note names.
#[derive(Debug)]
struct UnaccountedValue {
    place: String,
    key: String,
    word: String,
}

impl UnaccountedValue {
    fn is(&self, file: &str, listed: &str) -> bool {
        let is_in_file = self.place.rsplit_once(':').is_some_and(|(path, _)| path.ends_with(file));
        is_in_file && (listed == self.key || listed == format!("{}={}", self.key, self.word))
    }
}

/// The values of a sample that can change without any effect, and that no note names.
fn unaccounted(case: &Path) -> Vec<UnaccountedValue> {
    let files = sources(case);
    let made = import(&files, &OperatorAdditions::default()).expect("a cluster file");
    let notes: Vec<String> = made.notes.iter().map(ToString::to_string).collect();
    let mut found = Vec::new();
    for (at, SourceFile { path, bytes }) in files.iter().enumerate() {
        let text = str::from_utf8(bytes).expect("UTF-8");
        for Value { span, line, key } in values(text) {
            let word = &text[span.clone()];
            let is_named = |note: &String| {
                let (place, rest) = note.split_once(": ").expect("a place");
                place == format!("{path}:{line}")
                    && rest.split(|c| !is_word(c)).any(|own| own == key)
            };
            // `None` if it brings another note. A distant value may do so only because it is out of
            // range.
            let is_changed = |other: &String| {
                let new = import_changed(&files, at, span.clone(), other)?;
                (new.notes.len() == notes.len()).then(|| new.text != made.text)
            };
            let has_effect = || {
                let others = replacements(word);
                is_changed(&others[0]).unwrap_or(true)
                    || others[1..].iter().any(|own| is_changed(own) == Some(true))
            };
            let is_reported =
                notes.iter().any(is_named) || is_in_reported_statement(&notes, path, text, line);
            if !is_reported && !has_effect() {
                let place = format!("{}/{path}:{line}", case.display());
                found.push(UnaccountedValue { place, key: key.to_owned(), word: word.to_owned() });
            }
        }
    }
    found
}

#[test]
#[ignore = "computes for minutes"]
fn each_value_has_an_effect_or_a_note_or_a_reason() {
    let mut found: Vec<_> = own_samples().iter().flat_map(|case| unaccounted(case)).collect();
    let mut stale = Vec::new();
    for (file, entries, _reason) in NEEDLESS {
        for listed in entries.split(' ') {
            let count = found.extract_if(.., |value| value.is(file, listed)).count();
            stale.extend((count == 0).then_some((file, listed)));
        }
    }
    assert!(
        found.is_empty() && stale.is_empty(),
        "they vanish: {found:#?}\nstale entries: {stale:?}"
    );
}

/// The places at which a file can have another setting, and such a setting.
fn insertion_points(path: &str, text: &str) -> Vec<(usize, &'static str)> {
    let before = |mark| text.match_indices(mark).map(|(at, _)| at);
    let line = match path.rsplit(['.', '/']).next() {
        Some("xml") => return before(" id=\"").map(|at| (at, " novelty=\"7\"")).collect(),
        _ if path == "crm.txt" => {
            let ends = before("\n").map(|at| text[..at].trim_end_matches([' ', '\\']).len());
            return ends.map(|at| (at, " novelty=7")).collect();
        }
        _ if path == "ipvsadm.rules" => {
            return before("\n").map(|at| (at, " --novelty 7")).collect();
        }
        _ if path == "haresources" => return before("\n").map(|at| (at, " novelty::7")).collect(),
        _ if path == "corosync.conf" => "\nnovelty: 7",
        _ if path == "ldirectord.cf" || path == "lvs.cf" => "\n    novelty = 7",
        Some("res") => "\nnovelty 7;",
        _ => "\nnovelty 7",
    };
    before("\n").map(|at| (at, line)).collect()
}

#[test]
#[ignore = "computes for minutes"]
fn an_unknown_setting_is_reported_wherever_it_stands() {
    let mut silent = Vec::new();
    for case in own_samples() {
        let files = sources(&case);
        let made = import(&files, &OperatorAdditions::default()).expect("a cluster file");
        let notes: Vec<String> = made.notes.iter().map(ToString::to_string).collect();
        for (at, SourceFile { path, bytes }) in files.iter().enumerate() {
            let text = str::from_utf8(bytes).expect("UTF-8");
            for (end, setting) in insertion_points(path, text) {
                let line = text[..end].matches('\n').count() + 1;
                let is_silent = !is_in_reported_statement(&notes, path, text, line)
                    && import_changed(&files, at, end..end, setting).is_some_and(|new| {
                        !new.text.contains("novelty") && new.notes.len() == notes.len()
                    });
                silent.extend(is_silent.then(|| format!("{}/{path}:{line}", case.display())));
            }
        }
    }
    assert!(silent.is_empty(), "no note for a setting after:\n{}", silent.join("\n"));
}

#[test]
fn settings_that_no_sample_has_are_used() {
    let pound = "ListenHTTP\n Address 10.7.0.9\n MaxURI 3000\n MaxRequest 4096\n Service\n Backend\n \
        Address 10.7.0.21\n Port 80\n End\n End\nEnd\n";
    let ldirectord = "virtual=10.7.0.9:80\n real=10.7.0.21:80 gate\n servicename=shop\n checkport=81\n \
        failurecount=7\n negotiatetimeout=8\n";
    let checks = "virtual_server 10.7.0.9 443 {\n real_server 10.7.1.21 443 {\n SSL_GET {\n }\n }\n \
        real_server 10.7.1.22 443 {\n MISC_CHECK {\n }\n misc_timeout 8\n }\n}\n";
    let members = "totem {\n interface {\n member {\n memberaddr: 10.7.0.2\n }\n }\n}\n";
    let crm = "node a\nnode b\nprimitive ip IPaddr2 params ip=10.7.0.9 cidr_netmask=24\n";
    let cases: [(Files<'_>, &[&str]); 4] = [
        (&[("pound.cfg", pound)], &["max_url = 3000", "max_body = \"4K\""]),
        (
            &[("ldirectord.cf", ldirectord)],
            &["name = \"shop\"", "port = 81", "fall = 7", "timeout = \"8s\""],
        ),
        (&[("keepalived.conf", checks)], &["kind = \"https\"", "timeout = \"8s\""]),
        (&[("corosync.conf", members), ("crm.txt", crm)], &["\"10.7.0.2/24\""]),
    ];
    for (files, keys) in cases {
        assert_contains(&text_without_notes(files), keys);
    }
}

#[test]
fn rare_settings_of_piranha_and_pound_are_used() {
    let piranha = "service = lvs\nprimary = 10.7.0.2\nbackup = 10.7.0.3\nheartbeat_port = 1539\n\
        nat_router = 10.7.1.1 eth1\nnat_nmask = 255.255.255.128\nvirtual web {\n address = 10.7.0.9 eth0\n \
        server one {\n address = 10.7.1.21\n }\n}\n";
    assert_contains(
        &text_without_notes(&[("lvs.cf", piranha)]),
        &["udp_port = 1539", "\"10.7.1.1/25\""],
    );
    let pound = "ListenHTTP\n Address 10.7.0.9\n SetHeader \"X-In: 1\"\n DeleteHeader \"X-Old\"\n \
        Rewrite response\n SetHeader \"X-Out: 2\"\n End\n Service\n Backend\n Address 10.7.0.21\n Port 80\n \
        End\n End\nEnd\n";
    assert_contains(
        &text_without_notes(&[("pound.cfg", pound)]),
        &["set_headers = { X-In", "remove_headers = [\"X-Old\"]", "set_response_headers = { X-Out"],
    );
}
