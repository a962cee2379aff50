//! `kodo update` against a mock node: what it sends, and what it refuses to send.

use std::io::Write;
use std::process::Command;
use std::sync::{Arc, Mutex};

use kodo_engine::Key;
use kodo_sealed::member_token;
use kodo_sealed::slot::{Label, PAGE, PLACE, Uploads, open, signer};
use kodo_tests_support::mock::{self as mock, Response};
use serde_json::{Value, json};

const NEW: &str = "00000000000000bb";
const SECRET: &[u8] = b"the private key of a service";

fn key(first: u8) -> Key {
    Key(std::array::from_fn(|n| first + u8::try_from(n).unwrap()))
}

fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
    let entries = files.iter().map(|(name, content)| {
        (cpio::NewcBuilder::new(name), std::io::Cursor::new(content.to_vec()))
    });
    cpio::write_cpio(entries, Vec::new()).unwrap()
}

/// A slot with a UEFI program whose only section is an initramfs of three archives.
fn slot(key: &Key) -> Vec<u8> {
    slot_of(key, b"[cluster]\nkey_file = 'k'\nunknown = 1\n[[node]]\nname = 'node1'\n")
}

fn slot_of(key: &Key, file: &[u8]) -> Vec<u8> {
    let hex: String = key.0.iter().map(|byte| format!("{byte:02x}")).collect();
    let packed = |archive: Vec<u8>| zstd::encode_all(&archive[..], 1).unwrap();
    let initrd = [
        archive(&[("srv/key.pem", SECRET)]),
        packed(archive(&[("etc/kodo/cluster.toml", file)])),
        packed(archive(&[("etc/kodo/key", hex.as_bytes())])),
    ]
    .concat();
    let size = u32::try_from(initrd.len()).unwrap().to_le_bytes();
    let mut bytes = vec![0; 2 * PAGE];
    // The fields of the PE format that a reader needs, by their offsets.
    let fields: [(usize, &[u8]); 10] = [
        (0, b"MZ"),
        (60, &[64]),
        (64, b"PE\0\0\x64\x86\x01"),
        (84, &[112]),
        (88, &[0x0b, 0x02]),
        (200, b".initrd"),
        (208, &size),
        (212, &[0, 0x10]),
        (216, &size),
        (220, &[0, 0x10]),
    ];
    for (at, field) in fields {
        bytes[PAGE + at..][..field.len()].copy_from_slice(field);
    }
    bytes.extend(initrd);
    bytes.resize(bytes.len().next_multiple_of(PAGE), 0);
    // A FAT volume with 4,096 sectors of 4,096 bytes.
    bytes[12] = 0x10;
    bytes[20] = 0x10;
    Label::write(&mut bytes, NEW, &signer(key));
    bytes
}

/// A node alone in its cluster, with `key(1)`.
#[derive(Default)]
struct MockNode {
    /// It is of this release.
    guarded: bool,
    uploaded: Vec<u8>,
    /// Status requests since its reboot.
    since_reboot: Option<u8>,
}

impl MockNode {
    fn answer(&mut self, path: &str, token: &str, body: Vec<u8>) -> (u16, Value) {
        match path {
            "/v1/status" => return (200, self.status()),
            "/v1/active" if token == member_token(&key(1)) => {
                return (200, json!({"file": "", "image": "", "number": 0, "files": {}}));
            }
            "/v1/active" => return (401, json!({"error": "unknown token", "hint": ""})),
            "/v1/image?at=0" => self.uploaded = body,
            "/v1/image/start" => {}
            "/v1/image/reboot?check=true" if self.guarded => {}
            "/v1/image/reboot" if self.guarded => self.since_reboot = Some(0),
            "/v1/halt" if !self.guarded => {
                self.since_reboot = Some(0);
                return (200, json!({"nodes": 1, "of": 1, "forgotten_by": ""}));
            }
            _ => return (404, json!({"error": path, "hint": ""})),
        }
        (200, Value::Null)
    }

    /// After the reboot it first has no disk, then a trial, and then a confirmed image.
    fn status(&mut self) -> Value {
        self.since_reboot = self.since_reboot.map(|polls| polls + 1);
        let (name, slot, trial) = match self.since_reboot {
            None => ("00000000000000aa", "kodo-a", "none"),
            Some(1) => (NEW, "", "none"),
            Some(2) => (NEW, "kodo-b", "running"),
            Some(_) => (NEW, "kodo-b", "none"),
        };
        let mut image = json!({"name": name, "slot": slot, "trial": trial});
        if self.guarded {
            image["guarded"] = true.into();
            image["upload_id"] = name.into();
            image["next"] = (!self.uploaded.is_empty() && name != NEW).then_some(NEW).into();
        }
        json!({
            "schema": 1, "cluster": "web", "node": "node1", "uptime_ms": 1, "image": image,
            "role": "standby", "health": "healthy", "concerns": [], "notes": [],
            "reachable": true, "groups": [], "counters": {}, "last_event": "",
            "nodes": [{
                "name": "node1", "role": "standby", "standby": false, "same_file": true,
                "boot": name, "paths": [],
            }],
        })
    }
}

/// Runs the command. Returns its exit status, its output, and the node afterwards.
fn update(guarded: bool, slot: &[u8], options: &[&str]) -> (i32, String, MockNode) {
    let node = Arc::new(Mutex::new(MockNode { guarded, ..MockNode::default() }));
    let served = Arc::clone(&node);
    let address = mock::node(move |request| {
        let (status, body) =
            served.lock().unwrap().answer(&request.path, request.token(), request.body.clone());
        Some(Response::new(status, body.to_string()))
    });
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(&[&vec![0; usize::try_from(PLACE).unwrap()], slot].concat()).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
    command.args(["--node", &address, "update"]).arg(file.path()).env("KODO_TOKEN", "token");
    let output = command.args(options).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let node = std::mem::take(&mut *node.lock().unwrap());
    (output.status.code().unwrap(), text, node)
}

#[test]
fn the_image_is_sealed_and_success_waits_for_the_end_of_the_trial() {
    let slot = slot(&key(1));
    let (code, text, mut node) = update(true, &slot, &[]);
    assert!(code == 0 && !text.contains("warning"), "{text}");
    assert!(node.since_reboot >= Some(3), "{text}");
    assert!(!node.uploaded.windows(SECRET.len()).any(|bytes| bytes == SECRET));
    let boot = |id: &str| Uploads { signers: vec![signer(&key(1))], id: id.into(), plain: false };
    assert!(open(&mut node.uploaded, 0, &boot(NEW)).is_err(), "a replay after the reboot");
    assert!(open(&mut node.uploaded, 0, &boot("00000000000000aa")).unwrap() == slot);
}

#[test]
fn an_older_node_gets_clear_text_only_with_consent() {
    let slot = slot(&key(1));
    let (code, text, node) = update(false, &slot, &[]);
    assert!(code == 1 && text.contains("--allow-clear-text") && node.uploaded.is_empty(), "{text}");
    let (code, text, node) = update(false, &slot, &["--allow-clear-text"]);
    assert!(
        code == 0 && text.contains("in clear text") && text.contains("change the key"),
        "{text}"
    );
    assert!(node.uploaded == slot);
}

#[test]
fn an_older_node_gets_no_byte_of_a_foreign_image() {
    let (code, text, node) = update(false, &slot(&key(2)), &["--allow-clear-text"]);
    assert!(code == 1 && text.contains("another cluster"), "{text}");
    assert!(node.uploaded.is_empty());
}

#[test]
fn a_damaged_image_is_not_sent() {
    let mut slot = slot(&key(1));
    slot[PAGE - 1] ^= 1;
    let (code, text, node) = update(true, &slot, &[]);
    assert!(code == 64 && text.contains("damaged"), "{text}");
    assert!(node.uploaded.is_empty());
}

#[test]
fn lost_key_file_is_recovered_inside_the_new_directory() {
    let example = include_str!("../../image/examples/web.toml");
    let key_line = example.lines().find(|line| line.starts_with("key = ")).unwrap();
    let text = example.replace(key_line, "key_file = '../secrets/web.key'");
    let home = tempfile::tempdir().unwrap();
    let image =
        [vec![0; usize::try_from(PLACE).unwrap()], slot_of(&key(1), text.as_bytes())].concat();
    std::fs::write(home.path().join("kodo.img"), image).unwrap();
    let recover = || {
        Command::new(env!("CARGO_BIN_EXE_kodo"))
            .args(["recover", "kodo.img", "found"])
            .current_dir(&home)
            .output()
            .unwrap()
    };
    assert!(recover().status.success());
    let read = |name: &str| std::fs::read_to_string(home.path().join("found").join(name)).unwrap();
    assert_eq!(
        (read("cluster.toml"), read("secrets/web.key")),
        (text, kodo_config::secrets::hex(&key(1).0))
    );
    assert_eq!(recover().status.code(), Some(1), "it overwrites nothing");
}
