//! Cluster, key, token and password files as editors save them.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use kodo_tests_support::mock::{self as mock};

const KEY: &str = "0f1e2d3c4b5a69788796a5b4c3d2e1f0123456789abcdef0fedcba9876543210";
const FENCE: &str = "[[node.fence]]\nkind = \"ipmi\"\naddress = \"192.168.0.201\"\nuser = \"power\"\n\
                     password_file = \"bmc.password\"\n\n[[service]]";

/// A text with CR LF and a byte-order mark, in UTF-8 and in both forms of UTF-16.
fn encodings(text: &str) -> [Vec<u8>; 3] {
    let text = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let wide = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
    [text.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
}

fn kodo(directory: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
    command.args(args).current_dir(directory).env_clear();
    command
}

/// The output of a command that must succeed.
fn output(directory: &Path, args: &[&str]) -> String {
    let output = kodo(directory, args).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_encoding_of_a_file_does_not_change_the_hash() {
    let home = tempfile::tempdir().unwrap();
    let files = [
        (
            "cluster.toml",
            include_str!("../../image/examples/servers.toml").replace("[[service]]", FENCE),
        ),
        ("cluster.key", format!("{KEY}\n")),
        ("operators.tokens", format!("ada {KEY}\n")),
        ("bmc.password", "s\u{e9}same\n".to_owned()),
    ];
    let write = |name: &str, bytes: &[u8]| fs::write(home.path().join(name), bytes).unwrap();
    let verdict =
        || output(home.path(), &["check", "cluster.toml"]).lines().last().map(str::to_owned);
    files.iter().for_each(|(name, text)| write(name, text.as_bytes()));
    let plain = verdict();
    for (name, text) in &files {
        for bytes in encodings(text) {
            write(name, &bytes);
            assert_eq!(verdict(), plain, "{name}");
        }
    }
}

#[test]
fn a_token_is_appended_in_the_encoding_of_its_file() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().join("tokens");
    for bytes in encodings(&format!("ada {KEY}")) {
        fs::write(&path, bytes).unwrap();
        output(home.path(), &["keygen", "--token", "bob", "tokens"]);
        let tokens = kodo_config::secrets::parse_tokens(&kodo_config::text::read(&path).unwrap());
        assert_eq!(
            tokens.unwrap().iter().map(|token| &token.name).collect::<Vec<_>>(),
            ["ada", "bob"]
        );
    }
}

#[test]
fn a_token_file_sends_only_its_token() {
    let home = tempfile::tempdir().unwrap();
    for bytes in encodings("sesame\n") {
        fs::write(home.path().join("token"), bytes).unwrap();
        let (sender, requests) = std::sync::mpsc::channel();
        let address = mock::node(move |request| sender.send(request).ok().and(None));
        let mut command =
            kodo(home.path(), &["--node", &address, "--token-file", "token", "status"]);
        // The node closes the connection without an answer.
        assert_eq!(command.stderr(Stdio::null()).status().unwrap().code(), Some(2));
        assert_eq!(requests.recv().unwrap().token(), "sesame");
    }
}
