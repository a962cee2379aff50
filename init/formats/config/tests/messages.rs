//! Messages as a reader sees them. `bad/NAME.toml` is refused with the text of `bad/NAME.txt`;
//! `good/NAME.toml` is accepted with the notes of `good/NAME.txt`.
//!
//! After a change to a message, run with `KODO_BLESS=1` and read the difference.

use std::fs;
use std::path::{Path, PathBuf};

use kodo_config::report::{RenderStyle, render, summary};
use kodo_config::{Cluster, FileKind};

fn tests_directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests")
}

/// The messages for the author of the file, and whether the file was accepted.
fn render_messages(path: &Path) -> (String, bool) {
    let text = fs::read_to_string(path).unwrap();
    let name = path.file_name().unwrap().to_str().unwrap();
    let (items, accepted) = match Cluster::parse(name, &text, &kodo_config::no_files) {
        Ok(cluster) => (cluster.notes, true),
        Err(items) => (items, false),
    };
    let plain: Vec<_> = items.iter().map(ToString::to_string).collect();
    let drawn = render(&items, &text, RenderStyle::Plain);
    // PID 1 prints the plain form. It must contain the same facts.
    for item in &items {
        assert!(drawn.contains(&item.message), "{item}");
    }
    let verdict = if accepted { "accepted" } else { "refused" };
    (format!("{drawn}{verdict}: {}\n\nPlain:\n{}\n", summary(&items), plain.join("\n")), accepted)
}

/// Compares `drawn` with the `.txt` file beside `path`. `None` if they are equal, or with
/// `KODO_BLESS`.
fn difference_from_expected(path: &Path, drawn: &str) -> Option<String> {
    let expected = path.with_extension("txt");
    if std::env::var_os("KODO_BLESS").is_some() {
        fs::write(&expected, drawn).unwrap();
        return None;
    }
    let known = fs::read_to_string(&expected).unwrap_or_default();
    (known != drawn).then(|| format!("--- {} expected\n{known}\n--- got\n{drawn}", path.display()))
}

fn files(directory: &str) -> Vec<PathBuf> {
    let mut files: Vec<_> = fs::read_dir(tests_directory().join(directory))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect();
    files.sort();
    files
}

/// Checks the messages of each file in `directory`, and that the file is accepted exactly if
/// `accept` is set. Returns the number of files.
fn check_directory(directory: &str, accept: bool) -> usize {
    let files = files(directory);
    let mut wrong = Vec::new();
    for path in &files {
        let (drawn, accepted) = render_messages(path);
        assert_eq!(accepted, accept, "{}\n{drawn}", path.display());
        wrong.extend(difference_from_expected(path, &drawn));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
    files.len()
}

#[test]
fn bad_files_are_refused_with_every_mistake() {
    assert!(check_directory("bad", false) >= 7);
}

#[test]
fn good_files_are_accepted_with_their_remarks() {
    assert!(check_directory("good", true) > 0);
}

/// Checks that an example of the image is accepted with exactly these notes.
fn assert_example_notes(name: &str, expected: &[(&str, &str)]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../image/examples");
    let text = fs::read_to_string(path.join(name)).unwrap();
    let cluster = Cluster::parse(name, &text, &kodo_config::no_files)
        .unwrap_or_else(|items| panic!("{}", render(&items, &text, RenderStyle::Plain)));
    let actual: Vec<_> = cluster
        .notes
        .iter()
        .map(|note| (note.severity.to_string(), note.message.as_str()))
        .collect();
    let actual: Vec<_> =
        actual.iter().map(|(severity, message)| (severity.as_str(), *message)).collect();
    assert_eq!(actual, expected, "{name}");
    let stall = kodo_engine::timing::survived_stall(cluster.timing.lease, cluster.timing.keepalive);
    // The stall that the example must survive, in milliseconds.
    let least =
        if text.contains("\n[[volume]]") || text.contains("\npromotes") { 900 } else { 260 };
    assert!(stall.as_millis() >= least, "{name} survives a stall of {stall:?}");
}

#[test]
fn the_examples_pass_with_exactly_their_remarks() {
    let key = ("warning", "this is the key of the published example");
    let token = ("warning", "this is the token of the published example");
    let drills = ("note", "failure drills are enabled");
    let ping = ("note", "in a network partition, the side that reaches the ping targets serves");
    let quorum =
        ("note", "in a network partition, the side with more than half of the 3 votes serves");
    let witness = ("note", "in a network partition, the half that the witness votes for serves");
    assert_example_notes("web.toml", &[key, token, ping, drills]);
    assert_example_notes("services.toml", &[key, token, ping, drills]);
    assert_example_notes("three.toml", &[key, token, quorum, drills]);
    assert_example_notes("promotable.toml", &[key, token, quorum, drills]);
    let hangs = "if PID 1 hangs, two instances may be promoted for up to 5s";
    let open = ("note", "hosts on the LAN can read and alter the replication of `postgresql`");
    let public = ("warning", "a password of `postgresql` is that of a published example: password");
    assert_example_notes(
        "postgresql.toml",
        &[key, token, public, quorum, drills, open, ("note", hangs)],
    );
    assert_example_notes("voter.toml", &[key, token, quorum, drills]);
    assert_example_notes("mutual.toml", &[key, token, ping, drills]);
    assert_example_notes("witness.toml", &[key, key, token, witness, drills]);
    let fallback = (
        "note",
        "hosts on the LAN can read and alter the replication of `data` while the crossover is down",
    );
    let unsaved = ("note", "`data` has no backup");
    let public =
        ("warning", "a password of `postgresql` is that of a published example: POSTGRES_PASSWORD");
    assert_example_notes(
        "database.toml",
        &[key, key, token, public, witness, drills, unsaved, fallback],
    );
    let public = (
        "warning",
        "a password of `mariadb` is that of a published example: MARIADB_ROOT_PASSWORD",
    );
    assert_example_notes(
        "mariadb.toml",
        &[key, key, token, public, witness, drills, unsaved, fallback],
    );
    let halves =
        ("note", "in a network partition, the side with more than half of the 4 votes serves");
    assert_example_notes("nplus1.toml", &[key, token, halves, drills]);
}

#[test]
fn the_example_for_real_servers_has_no_warning() {
    let text = include_str!("../../../../image/examples/servers.toml");
    let digits = "0f1e2d3c4b5a69788796a5b4c3d2e1f0123456789abcdef0fedcba9876543210";
    let secrets = |_, path: &str| match path {
        "cluster.key" => Ok(digits.to_owned()),
        _ => Ok(format!("operator {digits}")),
    };
    let cluster = Cluster::parse("servers.toml", text, &secrets)
        .unwrap_or_else(|items| panic!("{}", render(&items, text, RenderStyle::Plain)));
    let notes: Vec<_> = cluster.notes.iter().map(|note| note.message.as_str()).collect();
    assert_eq!(notes, ["in a network partition, the side that reaches the ping targets serves"]);
}

#[test]
fn short_release_with_a_promoted_service_gets_a_warning() {
    let text = include_str!("../../../../image/examples/postgresql.toml");
    let text = text.replace("\"patient\"", "\"prompt\"");
    let notes = Cluster::parse("postgresql.toml", &text, &kodo_config::no_files).unwrap().notes;
    let warning = "profile \"prompt\" leaves 5ms to kill a promoted instance";
    assert!(notes.iter().any(|note| note.message == warning), "{notes:#?}");
}

#[test]
fn prompt_is_warned_of_where_a_failover_is_expensive() {
    let warns = |text: &str| {
        let text = text.replace("\"patient\"", "\"prompt\"").replace("\"steady\"", "\"prompt\"");
        let notes = Cluster::parse("cluster.toml", &text, &kodo_config::no_files).unwrap().notes;
        notes.iter().any(|note| note.message == "profile \"prompt\" survives a stall of only 105ms")
    };
    assert!(warns(include_str!("../../../../image/examples/database.toml")));
    assert!(warns(include_str!("../../../../image/examples/promotable.toml")));
    assert!(!warns(include_str!("../../../../image/examples/web.toml")));
}

#[test]
fn suspicious_secret_files_get_a_warning() {
    let fence = "[[node.fence]]\nkind = \"ipmi\"\naddress = \"192.168.0.201\"\nuser = \"power\"\n\
                 password_file = \"bmc.password\"\n\n[[service]]";
    let text =
        include_str!("../../../../image/examples/servers.toml").replace("[[service]]", fence);
    let secrets = |secret, _: &str| match secret {
        FileKind::Key => Ok(kodo_config::secrets::hex(b"kodo import, not a key. Replace.")),
        FileKind::Password => Ok("sesame \n".to_owned()),
        _ => Ok(String::new()),
    };
    let notes = Cluster::parse("servers.toml", &text, &secrets).unwrap().notes;
    for warning in [
        "this is the placeholder key of `kodo import`",
        "the password begins or ends with a space",
        "the tokens file contains no token",
    ] {
        assert!(notes.iter().any(|note| note.message == warning), "{notes:#?}");
    }
}
