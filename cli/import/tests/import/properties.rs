//! The formatting and encoding of a file never change the result, and no machine is invented.

use kodo_import::{OperatorAdditions, SourceFile};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::samples::{own_samples, sources};
use super::{import_and_check, nodes_of};

fn text(files: &[SourceFile]) -> String {
    import_and_check(files, &OperatorAdditions::default()).expect("a cluster file").0.text
}

#[test]
fn the_order_of_files_makes_no_difference() {
    for case in own_samples() {
        let mut files = sources(&case);
        let expected = text(&files);
        for _ in 0..files.len() {
            files.rotate_left(1);
            assert_eq!(text(&files), expected, "{}", case.display());
        }
        files.reverse();
        assert_eq!(text(&files), expected, "{}", case.display());
    }
}

/// Saves a file as some editor does.
type Encoder = fn(&[u8]) -> Vec<u8>;

fn to_utf16(bytes: &[u8], unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let text = String::from_utf8_lossy(bytes);
    text.encode_utf16().flat_map(unit).collect()
}

fn with_line_ends(bytes: &[u8], end: &str) -> Vec<u8> {
    String::from_utf8_lossy(bytes).replace('\n', end).into_bytes()
}

#[test]
fn line_ends_and_encodings_make_no_difference() {
    let ways: [Encoder; 6] = [
        |bytes| with_line_ends(bytes, "\r\n"),
        |bytes| with_line_ends(bytes, "\r"),
        |bytes| [b"\xef\xbb\xbf", bytes].concat(),
        |bytes| [&b"\xff\xfe"[..], &to_utf16(bytes, u16::to_le_bytes)].concat(),
        |bytes| {
            [&b"\xfe\xff"[..], &to_utf16(&with_line_ends(bytes, "\r\n"), u16::to_be_bytes)].concat()
        },
        |bytes| to_utf16(bytes, u16::to_le_bytes),
    ];
    for case in own_samples() {
        let files = sources(&case);
        let expected = text(&files);
        for (number, way) in ways.iter().enumerate() {
            let mut saved = files.clone();
            for file in &mut saved {
                file.bytes = way(&file.bytes);
            }
            assert_eq!(text(&saved), expected, "{} {number}", case.display());
        }
    }
}

/// The cluster file and its notes, without line numbers.
fn output_without_line_numbers(files: &[SourceFile]) -> Vec<String> {
    let (made, _) = import_and_check(files, &OperatorAdditions::default()).expect("a cluster file");
    let ends = [
        "# What the new cluster would no longer do",
        "# Settings",
        "# Works",
        "# Guessed",
        "# Not needed",
    ];
    let lines = made.text.lines();
    let words: Vec<&str> =
        lines.take_while(|line| !ends.iter().any(|end| line.starts_with(end))).collect();
    let notes = made.notes.iter().map(ToString::to_string);
    let plain = |line: String| -> String {
        let mut parts = line.split(':');
        let first = parts.next().unwrap_or("").to_owned();
        let rest = parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_digit()));
        rest.fold(first, |line, part| line + ":" + part)
    };
    let words = words.into_iter().map(str::to_owned);
    words.chain(notes).map(plain).collect()
}

/// A file with its lines formatted in other ways, as `ways` selects for each line.
fn reformatted(file: &SourceFile, ways: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(&file.bytes);
    let is_xml = file.path.ends_with(".xml");
    let is_crm = file.path == "crm.txt";
    let mut out = String::new();
    let mut joins = false;
    for (line, way) in text.lines().zip(ways.iter().cycle()) {
        let is_element = out.ends_with(">\n") && line.trim_start().starts_with('<');
        out += &match way {
            0 => format!("{line}  \t "),
            1 => format!("\t {line}"),
            // Spaces in a balancer's strings are content.
            2 if line.contains('"') && file.path.contains(".cf") => line.replacen(' ', " \t", 1),
            2 if !is_xml => line.replace('\t', "    ").replace(' ', " \t"),
            3 if !is_xml && !is_crm && !line.ends_with('\\') => {
                format!("{line} # a word, {{ \" and 10.0.0.1")
            }
            4 if !joins => format!("\n \t\n{line}"),
            5 if !joins && !is_xml => format!("# node oak\n{line}"),
            5 if is_element => format!("<!-- <node uname=\"oak\"/> -->\n{line}"),
            _ => line.to_owned(),
        };
        out.push('\n');
        joins = line.ends_with('\\');
    }
    out.into_bytes()
}

/// A file with some occurrences of a machine's name in capitals, as `ways` selects.
fn with_upper_case_name(bytes: &[u8], machine: &str, ways: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(bytes);
    let part = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let mut out = String::new();
    let mut ways = ways.iter().cycle();
    for word in text.split_inclusive(|c| !part(c)) {
        let name = word.trim_end_matches(|c| !part(c));
        let is_changed = name == machine && ways.next().is_some_and(|way| way % 2 == 0);
        out += &if is_changed { word.to_uppercase() } else { word.to_owned() };
    }
    out.into_bytes()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "computes for minutes"]
    fn ways_to_type_a_file_make_no_difference(ways in vec(0..8_u8, 1..40), first in 0..4_usize) {
        for case in own_samples() {
            let files = sources(&case);
            let (_, cluster) = import_and_check(&files, &OperatorAdditions::default()).expect("a cluster file");
            let mut other = files.clone();
            for file in &mut other {
                file.bytes = reformatted(file, &ways);
                for node in &cluster.nodes {
                    file.bytes = with_upper_case_name(&file.bytes, &node.name, &ways);
                }
            }
            let middle = first % other.len();
            other.rotate_left(middle);
            prop_assert_eq!(output_without_line_numbers(&other), output_without_line_numbers(&files), "{}", case.display());
        }
    }
}

const WORDS: &[&str] = &[
    "node",
    "ash",
    "Fir",
    "oak.wood.example",
    "10.1.0.9",
    "10.1.0.8/24/eth0",
    "IPaddr::10.1.0.7",
    "nginx",
    "tomcat",
    "primitive",
    "group",
    "location",
    "x",
    "y",
    "100:",
    "-inf:",
    "rule",
    "#uname",
    "eq",
    "ne",
    "IPaddr2",
    "params",
    "ip=10.1.0.6",
    "ms",
    "clone",
    "order",
    "colocation",
    "vrrp_instance",
    "{",
    "}",
    "virtual_ipaddress",
    "priority",
    "150",
    "@elm",
    "@^elm",
    "router_id",
    "unicast_peer",
    "include",
    "$A=10.1.0.5",
    "$A",
    "\"",
    "\\",
    "#",
    "\n",
    "\n",
    "\n",
    "ping",
    "auto_failback",
    "on",
    "keepalive",
    "0.5",
    "crm",
    "auth",
    "1",
    "sha1",
    "<cib>",
    "<nodes>",
    "<node uname=\"yew\"/>",
    "</nodes>",
    "</cib>",
];

/// Whether a line of an old file names that machine: as its first word, as in haresources, or after
/// a keyword that takes a name.
fn names_machine(line: &str, machine: &str) -> bool {
    const BEFORE: [&str; 6] = ["router_id", "eq", "ne", "100:", "-inf:", "<node"];
    let line = line.to_lowercase().replace('.', "-").replace("uname=", "");
    let words: Vec<&str> = line
        .split_whitespace()
        .map(|word| word.trim_matches(&['@', '^', '"', '/', '>'][..]))
        .collect();
    let after = |pair: &[&str]| BEFORE.contains(&pair[0]) && pair[1] == machine;
    words.first() == Some(&machine)
        || words.contains(&"node") && words.contains(&machine)
        || words.windows(2).any(after)
        || line.contains(&format!("@{machine}"))
        || line.contains(&format!("@^{machine}"))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each node is named in the files, or is a marked placeholder.
    #[test]
    fn no_machine_is_invented(
        name in select(&["ha.cf", "haresources", "crm.txt", "keepalived.conf", "cib.xml", "notes"][..]),
        words in vec(select(WORDS), 0..40),
        listed in any::<bool>(),
    ) {
        let text = words.join(" ");
        let mut files = vec![(name, text.as_str())];
        if listed {
            files.push(("x/ha.cf", "node ash fir\n"));
        }
        if let Ok((made, cluster)) = import_and_check(&super::sources(&files), &OperatorAdditions::default()) {
            for node in cluster.nodes {
                let line = format!("name = \"{}\"   # ", node.name);
                let place = made.text.lines().find(|candidate| candidate.starts_with(&line)).unwrap_or("");
                let marked = place.contains("REPLACE") || place.contains("the machine of");
                let mut lines = files.iter().flat_map(|(_, text)| text.lines());
                let named = lines.any(|line| names_machine(line, &node.name));
                prop_assert!(named || marked, "{} in\n{}", node.name, made.text);
            }
        }
    }
}

#[test]
fn comments_and_ping_lines_add_no_nodes() {
    let files = [
        ("ha.cf", "node ash fir # oak\nping elm\n"),
        ("haresources", "# yew 10.1.0.9\nfir 10.1.0.9\n"),
    ];
    assert_eq!(nodes_of(&files), ["ash", "fir"]);
}
