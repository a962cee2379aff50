//! `kodo apply` and `kodo diff` as an operator runs them, against nodes that store a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use kodo_api::{FileRead, KeyStep};
use kodo_config::files::{Digests, Listing};
use kodo_config::{Bundle, ChangeSet, Cluster, secrets};
use kodo_sealed::manifest::{AnyChangeSet, Manifest};
use kodo_sealed::transfer::{self, Message, Range, Trial};
use kodo_tests_support::mock::{self as mock, Request, Response};

/// A node that compares, stages and activates files like a real one, and does nothing else.
#[derive(Clone)]
struct MockNode {
    address: String,
    state: Arc<Mutex<State>>,
}

struct State {
    name: &'static str,
    running: Cluster,
    staged: Option<Cluster>,
    /// Digests of the files that its services serve. An older release does not report them.
    serves: Option<Digests>,
    /// If set, the node refuses every file for this reason.
    refuses: Option<&'static str>,
    /// It switches without the command, and refuses that because a third node has not switched.
    switches_early: bool,
    /// The members of its view, as JSON.
    members: &'static str,
    requests: Vec<String>,
    /// Absent in a release that takes only whole directories.
    files: Option<FileReceiver>,
}

/// The side of a node that receives content and tries it.
struct FileReceiver {
    offered: Option<Manifest>,
    /// The pieces that it still wants, last first.
    wanted: Vec<Vec<Range>>,
    trial: Trial,
    /// The fields of `applied` in its next statuses, last first. The final one stays.
    applied: Vec<&'static str>,
}

impl FileReceiver {
    fn answer(&mut self, sealed: Vec<u8>, requests: &mut Vec<String>) -> Vec<u8> {
        let key = self.offered.as_ref().unwrap().key.clone();
        let answer = match Message::open(sealed, &key).unwrap() {
            Message::Ask | Message::Content(_) => {
                Message::Want(self.wanted.pop().unwrap_or_default())
            }
            Message::Try(service) => {
                requests.push(format!("try {service}"));
                Message::Trial(self.trial.clone())
            }
            other => {
                requests.push(format!("{other:?}"));
                other
            }
        };
        answer.seal(&key, [0; 12]).unwrap()
    }

    /// It lacks only the files whose names begin with "new".
    fn offer(&mut self, manifest: Manifest) {
        let new =
            manifest.listings["web"].entries.iter().filter(|entry| entry.path.starts_with("new"));
        self.wanted = transfer::pieces(new.map(|entry| Range {
            id: entry.id,
            offset: 0,
            length: entry.size,
        }))
        .collect();
        self.wanted.reverse();
        self.offered = Some(manifest);
    }
}

/// The token of the example.
const TOKEN: &str = "kodo-example-token";

fn example() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/examples/web.toml");
    std::fs::read_to_string(path).unwrap()
}

fn cluster(text: &str) -> Cluster {
    Cluster::parse("old.toml", text, &kodo_config::no_files).unwrap()
}

impl MockNode {
    fn new(name: &'static str) -> MockNode {
        let state = Arc::new(Mutex::new(State {
            name,
            running: cluster(&example()),
            staged: None,
            serves: None,
            refuses: None,
            switches_early: false,
            members: r#"["node1","node2"]"#,
            requests: Vec::new(),
            files: None,
        }));
        let served = Arc::clone(&state);
        MockNode {
            address: mock::node(move |request| Some(serve(request, &mut served.lock().unwrap()))),
            state,
        }
    }

    fn take_requests(&self) -> Vec<String> {
        core::mem::take(&mut self.state.lock().unwrap().requests)
    }

    fn file_hash(&self) -> u64 {
        self.state.lock().unwrap().running.file_hash()
    }
}

fn serve(request: Request, state: &mut State) -> Response {
    let token = secrets::sha256(request.token());
    let Request { path, body, .. } = request;
    state.requests.push(path.clone());
    let admin = state.running.admin.as_ref().unwrap();
    let known = admin.tokens.iter().any(|known| known.sha256 == token);
    let (status, answer) = match path.as_str() {
        _ if !known => {
            (401, r#"{"error":"this token is not known to this node","hint":""}"#.to_owned())
        }
        "/v1/status" => (200, status_json(state)),
        "/v1/file" | "/v1/file/diff" => handle_file(state, &body, path == "/v1/file"),
        "/v1/files/offer" => {
            let update = AnyChangeSet::open(body, &state.running.keys, state.running.file_hash());
            let Ok(AnyChangeSet::Listed(manifest)) = update else { panic!("{update:?}") };
            state.files.as_mut().unwrap().offer(manifest);
            (200, "null".to_owned())
        }
        "/v1/files" => {
            let answer = state.files.as_mut().unwrap().answer(body, &mut state.requests);
            return Response::new(200, answer);
        }
        "/v1/file/adopt" => {
            // Real nodes agree with each other; this one switches alone.
            state.running = state.staged.take().unwrap();
            if state.switches_early {
                (409, r#"{"code":"files-differ","error":"the files differ","hint":""}"#.to_owned())
            } else {
                (200, r#"{"nodes":2,"of":2,"forgotten_by":""}"#.to_owned())
            }
        }
        other => panic!("{other}"),
    };
    Response::new(status, answer)
}

fn status_json(state: &mut State) -> String {
    let applied = state.files.as_mut().map_or("null", |files| match files.applied[..] {
        [last] => last,
        _ => files.applied.pop().unwrap(),
    });
    let node = |name: &str| {
        format!(
            r#"{{"name":"{name}","role":"standby","standby":false,"boot":null,"silent_ms":null,
            "same_file":true,"paths":[],"placement":{{"leaving":false,"foreign":false,"reachable":true,
            "lost":false,"found":true,"unsteady":false}}}}"#
        )
    };
    let nodes = [node("node1"), node("node2")].join(",");
    let staged = state.staged.as_ref().map(|staged| format!("\"{:016x}\"", staged.file_hash()));
    let active = state.serves.as_ref().map(|serves| {
        let digests: Vec<String> = serves
            .iter()
            .map(|(service, digest)| format!(r#""{service}":"{digest:016x}""#))
            .collect();
        let file = state.running.file_hash();
        format!(
            r#"{{"file":"{file:016x}","image":"1","number":6,"files":{{{}}},"applied":{applied}}}"#,
            digests.join(","),
        )
    });
    format!(
        r#"{{"schema":1,"cluster":"web","active":{},"node":"{}","uptime_ms":5000,"role":"active","health":"healthy",
        "concerns":[],"notes":[],"file":"{:016x}","staged":{},"view":{{"epoch":2,
        "members":{}}},"reachable":true,"watchdog":null,"nodes":[{nodes}],
        "groups":[{{"name":"www","holder":"node1","epoch":2,"state":"started","failures":0,"members":[],
        "placement":{{"planned":["node1"],"holders":["node1"],"banned":[],"waiting":[],"damped":false,
        "first":false,"prefer":null}}}}],"counters":{{}},"last_event":""}}"#,
        active.as_deref().unwrap_or("null"),
        state.name,
        state.running.file_hash(),
        staged.as_deref().unwrap_or("null"),
        state.members,
    )
}

fn handle_file(state: &mut State, sealed: &[u8], stage: bool) -> (u16, String) {
    let old = &state.running;
    let update = match state.serves {
        // An older release opens updates like this.
        None => Bundle::open(sealed, &old.keys, old.file_hash()).map(|bundle| ChangeSet {
            number: None,
            bundle,
            files: BTreeMap::new(),
        }),
        Some(ref mut serves) if state.files.is_some() => {
            AnyChangeSet::open(sealed.to_vec(), &old.keys, old.file_hash()).map(|update| {
                if stage {
                    serves.insert("web".to_owned(), update.listing("web").unwrap().digest);
                }
                ChangeSet::without_files(update.number().unwrap(), update.bundle())
            })
        }
        Some(_) => ChangeSet::open(sealed.to_vec(), &old.keys, old.file_hash()),
    };
    let read = update.map_err(|why| why.to_string()).and_then(|update| {
        if stage && let Some(serves) = &mut state.serves {
            assert_eq!(update.number, Some(7));
            for (service, files) in &update.files {
                serves.insert(service.clone(), Listing::of(files).digest);
            }
        }
        let new =
            Cluster::of_bundle(&update.bundle, "new").map_err(|_| "it is wrong".to_owned())?;
        let changes = new.changes(old);
        new.check_live_change(old, &changes)?;
        Ok((new, changes))
    });
    let refused = state.refuses.map(|why| Err(why.to_owned()));
    match refused.unwrap_or(read) {
        Err(why) => {
            let why = serde_json::to_string(&why).unwrap();
            (422, format!(r#"{{"error":{why},"hint":"correct it"}}"#))
        }
        Ok((new, changes)) => {
            let settings = changes.iter().map(|change| kodo_api::Change {
                table: change.place.table.into(),
                name: change.place.name.clone(),
                key: change.place.keys.join("."),
                cost: kodo_api::Cost::Unknown,
            });
            let changes: Vec<String> = changes.iter().map(ToString::to_string).collect();
            let answer = FileRead {
                settings: Some(settings.collect()),
                hash: kodo_api::hash(new.file_hash()),
                changes,
                staged: stage,
                key_step: KeyStep::between(&state.running.keys, &new.keys),
            };
            if stage {
                state.staged = Some(new);
            }
            (200, serde_json::to_string(&answer).unwrap())
        }
    }
}

/// Two nodes. The second switches as soon as the first does.
fn pair() -> [MockNode; 2] {
    [MockNode::new("node1"), MockNode::new("node2")]
}

fn write_temp_file(name: &str, text: &str) -> PathBuf {
    let directory = std::env::temp_dir().join(format!("kodo-apply-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let path = directory.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

fn kodo(nodes: &[&MockNode], words: &[&str], file: &Path) -> (i32, String) {
    let nodes: Vec<&str> = nodes.iter().map(|node| node.address.as_str()).collect();
    let Output { status, stdout, stderr } = Command::new(env!("CARGO_BIN_EXE_kodo"))
        .args(words)
        .arg(file)
        .env_clear()
        .env("KODO_NODE", nodes.join(","))
        .env("KODO_TOKEN", TOKEN)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    // Every file here has the example's secrets, which the commands warn about.
    let is_about_secrets = |line: &&str| {
        line.ends_with("of the published example\n") || line.ends_with("explains each warning.\n")
    };
    let errors = stderr.split_inclusive('\n').filter(|line| !is_about_secrets(line));
    (status.code().unwrap(), stdout + &errors.collect::<String>())
}

#[test]
fn diff_shows_the_warnings_of_the_new_file() {
    let rules = "[filter]\n[[filter.allow]]\ntcp = [2222]\n[[filter.deny]]\ntcp = [2222]\n";
    let old = write_temp_file("unwarned.toml", &example());
    let new = write_temp_file("warned.toml", &(example() + rules));
    let (_, text) = kodo(&[], &["diff", old.to_str().unwrap()], &new);
    assert!(text.contains("warning: this rule never"), "{text}");
}

#[test]
fn diff_with_the_running_cluster_gives_json_and_an_exit_status() {
    let [one, two] = pair();
    let file = write_temp_file(
        "piped.toml",
        &example().replace("failback = \"manual\"", "failback = \"auto\""),
    );
    let (code, text) = kodo(&[&one, &two], &["diff", "--json", "--exit-code"], &file);
    let mut values = serde_json::Deserializer::from_str(&text).into_iter::<serde_json::Value>();
    let report = values.next().unwrap().unwrap();
    assert_eq!(
        (code, &report["differs"], &report["changes"][1]["node"]),
        (3, &true.into(), &"node2".into()),
        "{text}"
    );
    let same = write_temp_file("unpiped.toml", &example());
    assert_eq!(kodo(&[&one, &two], &["diff", "--exit-code"], &same).0, 0);
}

#[test]
fn a_good_file_is_shown_staged_everywhere_and_then_adopted() {
    let [one, two] = pair();
    let text = example().replace("failback = \"manual\"", "failback = \"auto\"");
    let new = cluster(&text).file_hash();
    let file = write_temp_file("good.toml", &text);
    // The second node follows when the first has received the order.
    let watched = one.clone();
    let follower = two.clone();
    thread::spawn(move || {
        while watched.file_hash() != new {
            thread::yield_now();
        }
        let mut state = follower.state.lock().unwrap();
        state.running = state.staged.take().unwrap();
    });
    let (code, text) = kodo(&[&two, &one], &["apply", "--yes"], &file);
    assert_eq!(code, 0, "{text}");
    for expected in [
        "What changes on node1 and node2:\n  group www: failback: manual -> auto\n",
        "Placement: nothing is moved.\n",
        "node1: accepted\nnode2: accepted\n",
        "node1: runs it\n",
        "node2: runs it\n",
        "runs the file of its image again: put images",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert_eq!((one.file_hash(), two.file_hash()), (new, new));
    assert_eq!(
        one.take_requests()[..4],
        ["/v1/status", "/v1/file/diff", "/v1/file", "/v1/file/adopt"]
    );
    assert_eq!(two.take_requests()[..3], ["/v1/status", "/v1/file/diff", "/v1/file"]);

    let (code, text) = kodo(&[&one, &two], &["apply", "--yes"], &file);
    assert_eq!((code, text.as_str()), (0, "Every node runs this file already: nothing to do.\n"));
}

#[test]
fn refusal_by_one_node_stages_nothing() {
    let [one, two] = pair();
    two.state.lock().unwrap().refuses = Some("service api: the image of this node has no files");
    let text = example().replace("fall = 2", "fall = 3");
    let (code, text) =
        kodo(&[&one, &two], &["apply", "--yes"], &write_temp_file("one.toml", &text));
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("node2 refuses the file: service api: the image"), "{text}");
    assert!(text.contains("Nothing was changed anywhere."), "{text}");
    for node in [one, two] {
        assert_eq!(node.take_requests(), ["/v1/status", "/v1/file/diff"]);
    }
}

#[test]
fn local_errors_contact_no_node() {
    let [one, two] = pair();
    for text in ["[[group", &example().replace("split_brain = \"ping\"", "")] {
        let (code, text) =
            kodo(&[&one, &two], &["apply", "--yes"], &write_temp_file("bad.toml", text));
        assert_eq!(code, 1);
        assert!(text.contains("is refused"), "{text}");
    }
    let file = write_temp_file("ask.toml", &example());
    let (code, text) = kodo(&[&one, &two], &["apply"], &file);
    assert_eq!(code, 64);
    assert!(text.contains("--yes"), "{text}");
    assert!(one.take_requests().is_empty() && two.take_requests().is_empty());
}

#[test]
fn silent_node_stops_apply_unless_named_by_without() {
    let [one, _two] = pair();
    let text = example().replace("fall = 2", "fall = 3");
    let new = cluster(&text).file_hash();
    let file = write_temp_file("alone.toml", &text);
    let (code, text) = kodo(&[&one], &["apply", "--yes"], &file);
    assert_eq!(code, 2);
    assert!(text.contains("node2 did not answer; nothing was changed"), "{text}");
    assert!(text.contains("--without node2"), "{text}");
    assert_eq!(one.take_requests(), ["/v1/status"]);
    let (code, text) = kodo(&[&one], &["apply", "--yes", "--without", "node2"], &file);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("node2: comes back with the file of its image"), "{text}");
    assert_eq!(one.file_hash(), new);
}

#[test]
fn diff_changes_nothing() {
    let [one, two] = pair();
    let text = example().replace("profile = \"steady\"", "profile = \"lab\"");
    let file = write_temp_file("look.toml", &text);
    let (code, text) = kodo(&[&one, &two], &["diff"], &file);
    assert_eq!(code, 1);
    assert!(text.contains("timing: keepalive: 100ms -> 250ms (needs new images)"), "{text}");
    let old = write_temp_file("old.toml", &example());
    let (code, text) = kodo(&[], &["diff", old.to_str().unwrap()], &file);
    assert_eq!(code, 1);
    assert!(text.starts_with("timing: keepalive: 100ms -> 250ms"), "{text}");
    let (code, text) = kodo(&[], &["diff", old.to_str().unwrap()], &old);
    assert_eq!((code, text.as_str()), (0, "The two files mean the same.\n"));
    for node in [one, two] {
        assert_eq!(node.take_requests(), ["/v1/status", "/v1/file/diff"]);
    }
}

#[test]
fn diff_predicts_group_moves() {
    let [one, two] = pair();
    let text = example()
        .replace("failback = \"manual\"", "failback = \"auto\"")
        .replace("prefer = [\"node1\", \"node2\"]", "prefer = [\"node2\", \"node1\"]");
    let (code, text) = kodo(&[&one, &two], &["diff"], &write_temp_file("moves.toml", &text));
    assert_eq!(code, 0, "{text}");
    let expected =
        "Placement, besides restarts:\n  stop www on node1\n  start www on node2 (failback)\n";
    assert!(text.contains(expected), "{text}");
}

#[test]
fn key_rotation_reports_each_of_its_three_steps() {
    let [one, _] = pair();
    let old = "6578616d706c6521206e6576657220757365206f7574736964652061206c6162";
    let new = "5eb63bbbe01eeed093cb22bb8f5acdc3a1b2c3d4e5f60718293a4b5c6d7e8f90";
    let text = example().replace(&format!("key = \"{old}\""), "key_file = \"keys\"");
    let file = write_temp_file("keyed.toml", &text);
    assert!(secrets::beside(&file)(kodo_config::FileKind::Key, "keys").is_err());
    let apply = |keys: &str| {
        write_temp_file("keys", keys);
        kodo(&[&one], &["apply", "--yes", "--without", "node2"], &file)
    };
    let (code, text) = apply(&format!("{new}\n"));
    assert_eq!(code, 1);
    assert!(text.contains("change keys in three steps"), "{text}");
    for (keys, expected) in [
        (format!("{old}\n{new}\n"), "step 1 of 3 is done"),
        (format!("{new}\n{old}\n"), "step 2 of 3 is done"),
        (format!("{new}\n"), "step 3 of 3 is done"),
    ] {
        let (code, text) = apply(&keys);
        assert_eq!(code, 0, "{text}");
        assert!(text.contains(expected), "{text}");
        // A node that boots the old image could not get this file.
        let last = expected.contains("3 of 3");
        assert_eq!(text.contains("in place before the next step"), !last, "{text}");
        assert_eq!(text.contains("cannot join the cluster"), last, "{text}");
        assert!(!text.contains(&old[..16]) && !text.contains(&new[..16]), "{text}");
    }
}

#[test]
fn an_operator_can_replace_his_own_token() {
    let [one, _] = pair();
    let hex = |token: &str| secrets::hex(&secrets::sha256(token));
    let text = example().replace(&hex(TOKEN), &hex("another token"));
    let new = cluster(&text).file_hash();
    let file = write_temp_file("token.toml", &text);
    let words = ["apply", "--yes", "--without", "node2"];
    let (code, text) = kodo(&[&one], &words, &file);
    assert_eq!((code, one.file_hash()), (0, new), "{text}");
    for expected in [
        "Your token is not in this file",
        "node1: runs it, and refuses your old token",
        "From now on use a token of this file",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    // A node that never knew the token does not count as a success.
    let (code, text) = kodo(&[&one], &words, &file);
    assert_eq!(code, 2, "{text}");
}

#[test]
fn interrupted_change_is_finished_through_the_node_that_missed_it() {
    let text = example().replace("failback = \"manual\"", "failback = \"auto\"");
    let file = write_temp_file("missed.toml", &text);
    for switches_early in [false, true] {
        let [one, two] = pair();
        one.state.lock().unwrap().running = cluster(&text);
        two.state.lock().unwrap().switches_early = switches_early;
        let (code, printed) = kodo(&[&one, &two], &["apply", "--yes"], &file);
        assert_eq!(code, 0, "{printed}");
        assert!(!one.take_requests().contains(&"/v1/file/adopt".to_owned()));
        assert_eq!(two.file_hash(), cluster(&text).file_hash());
    }
}

#[test]
fn refusal_is_reported_if_only_a_node_outside_the_view_runs_the_file() {
    let text = example().replace("failback = \"manual\"", "failback = \"auto\"");
    let file = write_temp_file("outside.toml", &text);
    let [one, two] = pair();
    one.state.lock().unwrap().running = cluster(&text);
    two.state.lock().unwrap().members = r#"["node2"]"#;
    two.state.lock().unwrap().switches_early = true;
    let (code, printed) = kodo(&[&one, &two], &["apply", "--yes"], &file);
    assert!(code == 1 && printed.contains("refused: the files differ"), "{printed}");
}

#[test]
fn a_changed_page_reaches_the_nodes_and_is_served_without_a_switch() {
    let [one, two] = pair();
    let text = example().replace("# files = \"site\"", "files = \"pages\"");
    let file = write_temp_file("page.toml", &text);
    let site = file.with_file_name("pages");
    std::fs::create_dir_all(&site).unwrap();
    std::fs::write(site.join("index.html"), "one").unwrap();
    for node in [&one, &two] {
        let mut state = node.state.lock().unwrap();
        state.running = cluster(&text);
        state.serves = Some(Digests::from([("web".to_owned(), 1)]));
    }
    let apply = || kodo(&[&one, &two], &["apply", "--yes"], &file);
    let (code, text) = apply();
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("node2: runs it\n"), "{text}");
    assert!(!one.take_requests().contains(&"/v1/file/adopt".to_owned()));
    let (code, text) = apply();
    assert_eq!((code, text.as_str()), (0, "Every node runs this file already: nothing to do.\n"));
    std::fs::write(site.join("large"), vec![0; 5 << 20]).unwrap();
    let (code, text) = apply();
    assert_eq!(code, 1, "{text}");
    assert!(text.contains("web has 5121 kB"), "{text}");
}

#[test]
fn files_on_an_older_release_are_reported_as_not_compared() {
    let [one, _] = pair();
    let text = example().replace("# files = \"site\"", "files = \"site\"");
    one.state.lock().unwrap().running = cluster(&text);
    let words = ["apply", "--yes", "--without", "node2"];
    let file = write_temp_file("pages.toml", &text);
    std::fs::create_dir_all(file.with_file_name("site")).unwrap();
    let (code, text) = kodo(&[&one], &words, &file);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("The `files` of web were not compared"), "{text}");
}

/// A cluster file with this directory of files, and two nodes that have other files. node1 is
/// active.
fn with_site(site: &str, files: &[(&str, &[u8])], trial: &Trial) -> (PathBuf, [MockNode; 2]) {
    let text = example().replace("# files = \"site\"", &format!("files = {site:?}"));
    let file = write_temp_file(&format!("{site}.toml"), &text);
    std::fs::create_dir_all(file.with_file_name(site)).unwrap();
    for (name, content) in files {
        std::fs::write(file.with_file_name(site).join(name), content).unwrap();
    }
    let nodes = pair();
    let stored = [r#"{"storage":"stored"}"#, r#"{"storage":"failed","storage_error":"too small"}"#];
    for (node, applied) in nodes.iter().zip(stored) {
        let mut state = node.state.lock().unwrap();
        state.running = cluster(&text);
        state.serves = Some(Digests::from([("web".to_owned(), 1)]));
        state.files = Some(FileReceiver {
            offered: None,
            wanted: Vec::new(),
            trial: trial.clone(),
            applied: vec![applied],
        });
    }
    (file, nodes)
}

#[test]
fn only_missing_files_of_a_large_site_are_sent_and_only_confirmed_storage_is_claimed() {
    let files: [(&str, &[u8]); 2] = [("old", &vec![0; 5 << 20]), ("new", &vec![1; 1025 << 10])];
    let (file, [one, two]) =
        with_site("large", &files, &Trial::Passed { checked: true, probed: true });
    let (code, text) = kodo(&[&one, &two], &["apply", "--yes"], &file);
    assert_eq!(code, 1, "{text}");
    for expected in [
        "the change is active, but a state partition does not keep it",
        "node1: sent 1025 kB of files\n",
        "node2: web passed its check command, and is healthy",
        "\nKept through a power loss on node1.\n",
        "NOT kept through a power loss on node2: too small.\n",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }

    // The same command again, while a node is still writing.
    let writing = r#"{"storage":"writing","progress":1}"#;
    let mut state = two.state.lock().unwrap();
    state.files.as_mut().unwrap().applied = vec![r#"{"storage":"stored"}"#, writing, writing];
    drop(state);
    let (code, text) = kodo(&[&one, &two], &["apply", "--yes"], &file);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("Kept through a power loss on node1 and node2."), "{text}");
}

#[test]
fn failed_trial_on_the_standby_leaves_the_active_node_alone() {
    let (file, [one, two]) =
        with_site("broken", &[("new", b"lisen")], &Trial::Failed("unknown directive".into()));
    let (code, text) = kodo(&[&one, &two], &["apply", "--yes"], &file);
    assert_eq!(code, 1, "{text}");
    assert!(
        text.contains("node2: service web: unknown directive\nThe change was not applied"),
        "{text}"
    );
    for (node, tries) in [(one, false), (two, true)] {
        let requests = node.take_requests();
        let was_requested = |what: &str| requests.iter().any(|path| path == what);
        assert_eq!(["try web", "Cancel", "/v1/file"].map(was_requested), [tries, true, false]);
    }
}

#[test]
fn private_key_among_the_pages_reaches_no_node() {
    let key = format!("-----BEGIN PRIVATE KEY-----\n{}\n", "Ab+9".repeat(16));
    let (file, [one, two]) = with_site("leaky", &[("key.pem", key.as_bytes())], &Trial::Running);
    for command in [&["apply", "--yes"][..], &["check"]] {
        let (code, text) = kodo(&[&one, &two], command, &file);
        assert_eq!(code, 1, "{text}");
        assert!(text.contains("leaky/key.pem contains a private key"), "{text}");
    }
    assert!(one.take_requests().is_empty() && two.take_requests().is_empty());
}

#[test]
fn diff_of_two_cluster_files_lists_the_pages_that_differ() {
    let text = example().replace("# files = \"site\"", "files = \"site\"");
    let [old, new] = [("before", ["a", "b"]), ("after", ["b", "c"])].map(|(directory, pages)| {
        let directory = write_temp_file("any", "").with_file_name(directory);
        std::fs::create_dir_all(directory.join("site")).unwrap();
        for (content, page) in ["1", "2"].into_iter().zip(pages) {
            std::fs::write(directory.join("site").join(page), content).unwrap();
        }
        std::fs::write(directory.join("web.toml"), &text).unwrap();
        directory.join("web.toml")
    });
    let expected = "service web: files differ\n  changed b\n  added c\n  removed a\n";
    assert_eq!(kodo(&[], &["diff", old.to_str().unwrap()], &new), (0, expected.to_owned()));
}
