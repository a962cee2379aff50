//! Tests of the reader with good and bad files, sealed as operators seal them.

use std::sync::LazyLock;

use kodo_config::{Bundle, Cluster};
use kodo_sealed::files::{Digests, File, Listing};
use kodo_sealed::manifest::Manifest;
use kodo_tests_support::cluster::{NODES, WEB};

use super::*;

const HEAD: &str = r#"
schema = 1
[cluster]
name = "web"
key_file = "KEYS"
profile = "lab"
split_brain = "accept"
[admin]
tokens_file = "tokens"
"#;
static FILE: LazyLock<String> = LazyLock::new(|| [HEAD, NODES, WEB].concat());

const OLD: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const NEW: &str = "ffeeddccbbaa99887766554433221100fedcba9876543210fedcba9876543210";

/// A file with the given keys, for example "old" or "new+old".
fn parse_with_keys(text: &str, keys: &str) -> (Bundle, Cluster) {
    let load = |secret, _: &str| match secret {
        kodo_config::FileKind::Key => {
            Ok(keys.replace("old", OLD).replace("new", NEW).replace('+', "\n"))
        }
        _ => Ok(kodo_config::secrets::token_line("pipeline", "a token")),
    };
    Cluster::gather("new.toml", text, &load).unwrap_or_else(|items| panic!("{}", items[0]))
}

/// The data that node1 keeps of a file.
fn running(text: &str, keys: &str) -> RunningConfiguration {
    let (bundle, cluster) = parse_with_keys(text, keys);
    RunningConfiguration {
        bundle,
        config: cluster.node("node1").unwrap(),
        starts: crate::setup::Starts::new(),
        versions: Versions::default(),
        deploys: ActiveDeploys::default(),
        certificates: Default::default(),
    }
}

/// The state of node1 with the image of one file, which has files for "docs", and running another.
fn node1(image: RunningConfiguration, running: RunningConfiguration) -> NodeState {
    let file = running.config.engine.file_hash;
    let files = Digests::from([("docs".to_owned(), 1)]);
    NodeState {
        node: "node1".to_owned(),
        by: "pipeline".to_owned(),
        active: ActiveConfiguration {
            file,
            image: image.config.engine.file_hash,
            files,
            ..ActiveConfiguration::default()
        },
        image,
        running,
    }
}

/// The result on node1 of a changed file, with other keys if `new` differs from `old`.
fn read_changed(change: (&str, &str), old: &str, new: &str) -> Outcome<ParsedChange> {
    let known = node1(running(&FILE, old), running(&FILE, old));
    assert!(FILE.contains(change.0));
    let (bundle, next) = parse_with_keys(&FILE.replace(change.0, change.1), new);
    let sealed = bundle.seal(&next.keys[0], &[known.active.file], [1; 12]);
    read(&known, sealed.unwrap(), ChangeSource::Operator)
}

#[test]
fn added_service_gets_a_setup_and_keeps_its_slot_when_removed() {
    let more = "[[service]]\nname = \"docs\"\nkind = \"builtin\"\nport = 8080\nfiles = \"site\"\n\
                [[group]]\nname = \"docs\"\nmembers = [\"docs\"]\n[[vip]]";
    let ParsedChange { read: made, next_running, .. } =
        read_changed(("[[vip]]", more), "old", "old").unwrap();
    assert_eq!(made.changes, ["service docs: new, builtin on port 8080", "group docs: new, docs"]);
    let places = made.settings.iter().map(|change| [&*change.table, &change.name, &change.key]);
    assert!(places.eq([["service", "docs", ""], ["group", "docs", ""]]));
    let setup = made.duties.services[1].as_ref().unwrap();
    assert_eq!(
        (setup.name.as_str(), setup.reads.as_deref(), setup.identity.user),
        ("docs", Some("/srv/docs"), 201)
    );
    assert_eq!(made.duties.probe.services[1].as_ref().unwrap().port, 8080);
    let vips = &made.config.netstack.vips;
    let bound = vips.iter().map(|(vip, _)| vec![(vips.addresses(vip)[0], 32)]);
    assert_eq!(made.duties.vips, bound.collect::<Vec<_>>());
    assert_eq!(next_running.config, made.config);
    assert_eq!(
        Cluster::of_bundle(&next_running.bundle, "again").unwrap().file_hash(),
        made.config.engine.file_hash
    );

    // Change it back: the removed service keeps its entry, which is empty now.
    let (bundle, old) = parse_with_keys(&FILE, "old");
    let sealed = bundle.seal(&old.keys[0], &[made.config.engine.file_hash], [2; 12]).unwrap();
    let known = node1(running(&FILE, "old"), next_running);
    let made = read(&known, sealed, ChangeSource::Operator).unwrap().read;
    assert_eq!(made.duties.services.len(), 2);
    assert_eq!(made.duties.services[1], None);
    assert_eq!(made.duties.probe.services[1], None);
}

#[test]
fn changes_that_need_an_image_update_are_refused() {
    let group = "[[service]]\nname = \"api\"\nkind = \"builtin\"\nport = 81\nfiles = \"api\"\n\
                 [[group]]\nname = \"api\"\nmembers = [\"api\"]\n[[vip]]";
    for (change, says) in [
        (("[[vip]]", group), "service api: the image of this node has no files for it"),
        (
            ("profile = \"lab\"", "profile = \"fast\""),
            "timing: keepalive: 250ms -> 40ms (needs new images)",
        ),
        (
            ("192.168.0.19", "192.168.0.20"),
            "node node2: nic 1: lan 52:54:00:00:02:01, addresses 192.168.0.19/24",
        ),
    ] {
        let why = read_changed(change, "old", "old").unwrap_err().to_string();
        assert!(why.contains(says), "{why}");
        assert!(why.contains("install it with `kodo update`"), "{why}");
    }
}

#[test]
fn keys_change_in_three_steps_and_in_no_other_way() {
    let nothing = ("schema", "schema");
    for (old, new) in [("old", "old+new"), ("old+new", "new+old"), ("new+old", "new")] {
        assert!(read_changed(nothing, old, new).is_ok(), "{old} to {new}");
    }
    for (old, new, says) in [
        ("old", "new", "signs with a key that the running one does not accept"),
        ("old", "new+old", "signs with a key that the running one does not accept"),
        ("old+new", "new", "does not accept the key with which the running one signs"),
    ] {
        let why = read_changed(nothing, old, new).unwrap_err().to_string();
        assert!(why.contains(says), "{old} to {new}: {why}");
    }
}

#[test]
fn invalid_cluster_file_is_refused_with_its_errors() {
    let known = node1(running(&FILE, "old"), running(&FILE, "old"));
    let key = &known.image.config.engine.keys[0];
    // This `kodo` cannot make such a bundle from a file, but a newer one may.
    let (bundle, _) = parse_with_keys(&FILE, "old");
    let mut bytes = bundle.to_bytes();
    let name = b"name = \"node2\"";
    let at = bytes.windows(name.len()).position(|bytes| bytes == name);
    bytes[at.unwrap() + name.len() - 2] = b'1';
    let bundle = Bundle::from_bytes(&bytes).unwrap();
    let sealed = bundle.seal(key, &[known.active.file], [1; 12]).unwrap();
    let why = read(&known, sealed, ChangeSource::Operator).unwrap_err().to_string();
    assert!(why.starts_with("cluster file:"), "{why}");
    assert!(why.contains("error"), "{why}");
}

#[test]
fn long_texts_are_cut_at_character_boundaries() {
    let long = shortened("é".repeat(FILE_TEXT));
    assert!(long.len() <= FILE_TEXT && long.ends_with("é ..."));
    let change = |n: usize| Change {
        place: kodo_config::Place { table: "group", name: n.to_string(), keys: Vec::new() },
        was: Some("x".repeat(100)),
        becomes: Some("y".repeat(100)),
        takes: kodo_config::ChangeCost::Nothing,
    };
    let many: Vec<String> = (0..1000).map(|n| change(n).to_string()).collect();
    let lines = fit_lines(&many);
    assert_eq!(*lines.last().unwrap(), format!("and {} more", 1000 - (lines.len() - 1)));
    assert!(lines.iter().map(String::len).sum::<usize>() <= FILE_TEXT);
}

/// The parts that are sent besides the answer.
fn parts_of(known: &NodeState, made: &ParsedChange) -> Vec<(ExtraResult, Vec<u8>)> {
    let mut all = Vec::new();
    let mut send = |part, bytes| {
        all.push((part, bytes));
        Ok(())
    };
    send_parts(known, made, &mut send).unwrap();
    all
}

#[test]
fn stored_change_opens_only_on_nodes_of_the_same_image() {
    let image = || running(&FILE, "old+new");
    let port = |number: &str| FILE.replace("port = 80", &format!("port = {number}"));
    let before = node1(image(), running(&FILE, "new+old"));
    let (bundle, next) = parse_with_keys(&port("81"), "new+old");
    let sealed = bundle.clone().seal(&next.keys[0], &[before.active.file], [1; 12]);
    let made = read(&before, sealed.unwrap(), ChangeSource::Operator).unwrap();
    let parts = parts_of(&before, &made);
    let [(ExtraResult::Nodes, kept)] = &parts[..] else {
        panic!("{} parts", parts.len());
    };

    let known = node1(image(), image());
    let again = read(&known, kept.clone(), ChangeSource::Peer).unwrap();
    assert_eq!(again.read.config, made.read.config);
    assert_eq!(again.read.active, made.read.active);
    assert_eq!(again.next_running.bundle, bundle);
    let as_an_operators =
        read(&known, kept.clone(), ChangeSource::Operator).unwrap_err().to_string();
    assert!(as_an_operators.contains("is not a cluster file"), "{as_an_operators}");
    // An image of another file is newer than a change for the old image.
    for other in [running(&port("82"), "old"), running(&port("81"), "new")] {
        let known = node1(other, image());
        let why = read(&known, kept.clone(), ChangeSource::Peer).unwrap_err().to_string();
        assert!(why.contains("another image"), "{why}");
    }
    // A recorded change has a lower number than the active one.
    let mut newer = node1(image(), running(&FILE, "new+old"));
    newer.active.number = 2;
    let update = ChangeSet {
        number: Some(1),
        bundle: bundle.clone(),
        files: std::collections::BTreeMap::new(),
    };
    let recorded = update.seal(&next.keys[0], &[newer.active.file], [1; 12]);
    let why = read(&newer, recorded.unwrap(), ChangeSource::Operator).unwrap_err().to_string();
    assert!(why.contains("another `kodo apply` has finished"), "{why}");
}

#[test]
fn old_key_opens_no_update_of_a_rotation() {
    for (from, to) in [("old", "old+new"), ("old+new", "new+old"), ("new+old", "new")] {
        let for_peers = |image| {
            let before = node1(running(&FILE, image), running(&FILE, from));
            let (bundle, next) = parse_with_keys(&FILE, to);
            let sealed = bundle.seal(&next.keys[0], &[before.active.file], [1; 12]);
            let made = read(&before, sealed.unwrap(), ChangeSource::Operator).unwrap();
            parts_of(&before, &made).remove(0).1
        };
        let opens = |image, keys| {
            let node = node1(running(&FILE, image), running(&FILE, keys));
            read(&node, for_peers(image), ChangeSource::Peer).is_ok()
        };
        assert!(!opens("old", "old"), "{to}: a retired disk");
        assert!(opens("old", to), "{to}: a node with these keys");
        assert!(opens("old+new", "old+new"), "{to}: a diskless node whose image has both");
    }
}

#[test]
fn old_key_of_the_image_opens_only_the_own_disk() {
    for keys in ["old+new", "new+old", "new"] {
        let known = node1(running(&FILE, "old"), running(&FILE, keys));
        let (bundle, old) = parse_with_keys(&FILE, "old");
        let update = ChangeSet::without_files(9, &bundle);
        let sealed = update.keep(&old.keys[0], known.active.image, [1; 12]).unwrap();
        assert!(read(&known, sealed.clone(), ChangeSource::Peer).is_err(), "{keys}");
        assert!(read(&known, sealed, ChangeSource::Disk).is_ok(), "{keys}");
    }
}

#[test]
fn inline_files_reach_the_files_helper_and_other_nodes() {
    let more = "[[service]]\nname = \"docs\"\nkind = \"builtin\"\nport = 8080\nfiles = \"site\"\n\
                [[group]]\nname = \"docs\"\nmembers = [\"docs\"]\n[[vip]]";
    let text = FILE.replace("[[vip]]", more);
    let known = node1(running(&text, "old"), running(&text, "old"));
    let (bundle, cluster) = parse_with_keys(&text, "old");
    let page = File { path: "index.html".to_owned(), mode: 0o644, content: vec![b'x'; 300 << 10] };
    let update = ChangeSet {
        number: Some(7),
        bundle,
        files: [("docs".to_owned(), vec![page.clone()])].into(),
    };
    let sealed = update.seal(&cluster.keys[0], &[cluster.file_hash()], [1; 12]);
    let made = read(&known, sealed.unwrap(), ChangeSource::Operator).unwrap();
    assert_eq!(made.read.changes, ["service docs: files differ (1 in all)"]);
    let digest = Listing::of(&update.files["docs"]).digest;
    assert_eq!(made.read.active.files["docs"], digest);
    assert_eq!((made.read.active.number, made.read.active.file), (7, known.active.file));
    let [(ExtraResult::Files, files), (ExtraResult::Nodes, kept)] = &parts_of(&known, &made)[..]
    else {
        panic!("files, and the change for other nodes");
    };
    let plan: Plan = kodo_processes::channel::decode(files).unwrap();
    assert_eq!((&*plan.services[0].service, plan.inline), ("docs", vec![page]));
    assert_eq!(
        ChangeSet::kept(kept.clone(), &cluster.keys, known.active.image),
        Ok(update),
        "for earlier releases"
    );
    let mut known = known;
    known.active = made.read.active.clone();
    let again = read(&known, kept.clone(), ChangeSource::Peer).unwrap();
    assert!(again.read.changes.is_empty());
}

/// Reads a manifest on a node with nginx and an unnamed state partition, and returns the plan.
fn files_plan(before: &str, after: &str) -> Plan {
    let text = |settings| {
        FILE.replace(
            "kind = \"builtin\"",
            &format!("recipe = \"nginx\"\nfiles = \"site\"\n{settings}"),
        )
    };
    let node = || {
        let mut running = running(&text(before), "old");
        running.config.engine.keeps_state = true;
        running.starts.insert("web".to_owned(), kodo_config::start::ImageStartSettings::default());
        running
    };
    let known = node1(node(), node());
    let (bundle, cluster) = parse_with_keys(&text(after), "old");
    let listings = [("web".to_owned(), Listing::of(&[]))].into();
    let manifest = AnyChangeSet::Listed(Manifest {
        roots: Default::default(),
        history: Default::default(),
        number: 1,
        bundle,
        key: Key([9; 32]),
        listings,
    });
    let sealed = manifest.seal(&cluster.keys[0], &[known.active.file], [1; 12]).unwrap();
    let made = read(&known, sealed, ChangeSource::Operator).unwrap();
    let plan: Plan = kodo_processes::channel::decode(&parts_of(&known, &made)[0].1).unwrap();
    assert_eq!(read(&known, plan.sealed.clone(), ChangeSource::Disk).unwrap().update, manifest);
    plan
}

#[test]
fn check_uses_the_new_arguments_and_only_an_unchanged_service_tries_files() {
    let own = "arguments = [\"-c\", \"/var/www/html/own.conf\"]";
    for (before, is_tried) in [(own, true), ("", false)] {
        let web = files_plan(before, own).services.remove(0);
        let command = web.check.unwrap().setup.arguments.join(" ");
        assert_eq!(command, "/usr/sbin/nginx -c /var/www/html/own.conf -t -q");
        assert_eq!(web.can_reload, is_tried);
    }
    assert_eq!(files_plan("", "check_arguments = []").services[0].check, None);
}

#[test]
fn check_has_the_new_start_timeout_but_at_least_a_minute() {
    for (setting, seconds) in [("start_timeout = \"2s\"", 60), ("start_timeout = \"5min\"", 300)] {
        let check = files_plan("", setting).services.remove(0).check.unwrap();
        assert_eq!(check.timeout.as_secs(), seconds);
    }
}

#[test]
fn image_comparison_names_applied_certificates_and_tokens() {
    let listings = |certificate: &str| {
        let file = File { path: "tls/site.pem".into(), mode: 0o644, content: certificate.into() };
        [("web".to_owned(), Listing::of(&[file]))].into()
    };
    let sealed = |text: &str, certificate: &str, running: u64| {
        let (bundle, cluster) = parse_with_keys(text, "old");
        let manifest = Manifest {
            roots: Default::default(),
            history: Default::default(),
            number: 1,
            bundle,
            key: Key([7; 32]),
            listings: listings(certificate),
        };
        AnyChangeSet::Listed(manifest).seal(&cluster.keys[0], &[running], [1; 12]).unwrap()
    };
    let file = FILE.replace("port = 80", "port = 80\nfiles = \"site\"");
    let booted = node1(running(&file, "old"), running(&file, "old"));
    let renewal = sealed(&file, "renewed", booted.active.file);
    let ParsedChange { next_running, read: ReadResult { active, .. }, .. } =
        read(&booted, renewal, ChangeSource::Operator).unwrap();
    let known = NodeState { running: next_running, active, ..booted };

    let token = format!("token = [{{ name = \"bob\", sha256 = \"{NEW}\" }}]");
    let older = file.replace("tokens_file = \"tokens\"", &token).replace("\"lab\"", "\"default\"");
    let (_, changes) =
        replaced::by_image(&known, sealed(&older, "expired", known.active.file)).unwrap();
    assert_eq!(
        changes[..3],
        [
            "service web: certificate tls/site.pem: applied -> the image's",
            "admin token pipeline: gone, was valid",
            "admin token bob: new, valid",
        ]
    );
    assert!(!changes.concat().contains("timing"), "{changes:?}");
    let (_, changes) =
        replaced::by_image(&known, sealed(&file, "renewed", known.active.file)).unwrap();
    assert_eq!(changes, [""; 0]);
}

/// A root of the service of this file. `content` tells its versions apart.
fn root(text: &str, content: &str) -> kodo_sealed::root::Roots {
    let start = kodo_config::start::ImageStartSettings {
        entrypoint: vec![format!("/{content}")],
        ..Default::default()
    };
    let root = kodo_sealed::root::Root {
        settings: parse_with_keys(text, "old").1.services[0].root_hash(),
        source: kodo_sealed::files::digest(&content),
        index: kodo_sealed::root::content("index", content.as_bytes()),
        start: start.to_bytes(),
        replaces: None,
    };
    [("web".to_owned(), root)].into()
}

#[test]
fn deployed_root_stays_until_an_image_brings_another() {
    let text = &FILE.replace("kind = \"builtin\"", "oci = \"web.tar\"");
    let image = |content| RunningConfiguration {
        versions: Versions::new(
            &parse_with_keys(text, "old").1,
            root(text, content),
            &Digests::new(),
        ),
        ..running(text, "old")
    };
    let key = &parse_with_keys(text, "old").1.keys[0];
    let apply = |running: RunningConfiguration, text: &str, roots| {
        let known = node1(image("first"), running);
        let manifest = Manifest {
            number: 1,
            bundle: parse_with_keys(text, "old").0,
            key: Key([1; 32]),
            listings: Default::default(),
            roots,
            history: Default::default(),
        };
        read(
            &known,
            AnyChangeSet::Listed(manifest).seal(key, &[known.active.file], [1; 12]).unwrap(),
            ChangeSource::Operator,
        )
    };
    let program =
        |made: &ParsedChange| made.read.duties.services[0].as_ref().unwrap().program.clone();
    let refusal = apply(image("first"), &text.replace("web.tar", "other.tar"), Default::default())
        .unwrap_err();
    assert!(refusal.to_string().contains("needs another root"));
    let deployed = apply(image("first"), text, root(text, "second")).unwrap();
    assert_eq!(
        deployed.read.changes,
        ["service web: root file system: changed (the service restarts)"]
    );
    // A change without roots, as an older command sends it too.
    let later =
        apply(deployed.next_running, &text.replace("port = 80", "pids = 99"), Default::default())
            .unwrap();
    assert!(
        later.services[0].directory == deployed.services[0].directory
            && later.services[0].version.is_none()
    );
    for (booted, expected) in [("first", "/second"), ("third", "/third")] {
        let known = node1(image(booted), image(booted));
        let stored = later.update.keep(key, known.active.image, [2; 12]).unwrap();
        assert_eq!(program(&read(&known, stored, ChangeSource::Disk).unwrap()), expected);
    }
}

/// A node whose service has a container image and files. Names such as "v1" stand for their
/// content.
struct DeployedNode(NodeState);

impl DeployedNode {
    fn text(settings: &str) -> String {
        FILE.replace(
            "kind = \"builtin\"",
            &format!("oci = 'web.tar'\nfiles = 'site'\nfiles_at = '/srv'\n{settings}"),
        )
    }

    fn listings(files: &str) -> std::collections::BTreeMap<String, Listing> {
        let file = File { path: "page".into(), mode: 0o644, content: files.into() };
        [("web".to_owned(), Listing::of(&[file]))].into()
    }

    /// Boots an image, and reads the change that the node has stored.
    fn boot((container, files): (&str, &str), stored: Option<&[u8]>) -> DeployedNode {
        let text = &DeployedNode::text("");
        let listings = DeployedNode::listings(files);
        let digests = Digests::from([("web".to_owned(), listings["web"].digest)]);
        let image = || RunningConfiguration {
            versions: Versions::new(
                &parse_with_keys(text, "old").1,
                root(text, container),
                &digests,
            ),
            deploys: ActiveDeploys::of_image(listings.clone()),
            ..running(text, "old")
        };
        let mut known = node1(image(), image());
        known.active.image = kodo_sealed::files::image(known.active.file, &digests);
        known.active.files = digests.clone();
        let mut node = DeployedNode(known);
        stored
            .into_iter()
            .for_each(|sealed| _ = node.activate(sealed.to_vec(), ChangeSource::Disk));
        node
    }

    /// Activates a change, and returns it as the node stores it and sends it to others.
    fn activate(&mut self, sealed: Vec<u8>, source: ChangeSource) -> Result<[Vec<u8>; 2], String> {
        let made = read(&self.0, sealed, source).map_err(|why| why.to_string())?;
        let keys = &self.0.image.config.engine.keys;
        let keep = |key| made.update.keep(&key, self.0.active.image, [2; 12]).unwrap();
        let kept = [keys[0].clone(), kodo_sealed::peer_key(keys)].map(keep);
        self.0.running = made.next_running;
        self.0.active = made.read.active;
        Ok(kept)
    }

    fn sealed_change(&self, (container, files): (&str, &str), settings: &str) -> Vec<u8> {
        let text = &DeployedNode::text(settings);
        let manifest = Manifest {
            number: self.0.active.number + 1,
            bundle: parse_with_keys(text, "old").0,
            key: Key(random().unwrap()),
            listings: DeployedNode::listings(files),
            roots: root(text, container),
            history: Default::default(),
        };
        let key = &parse_with_keys(text, "old").1.keys[0];
        AnyChangeSet::Listed(manifest).seal(key, &[self.0.active.file], [1; 12]).unwrap()
    }

    fn deploy(&mut self, version: (&str, &str)) -> [Vec<u8>; 2] {
        self.activate(self.sealed_change(version, ""), ChangeSource::Operator).unwrap()
    }

    fn has(&self, (container, files): (&str, &str)) -> bool {
        let index = &root(&DeployedNode::text(""), container)["web"].index;
        self.0.running.versions.root("web").unwrap().index == *index
            && self.0.active.files["web"] == DeployedNode::listings(files)["web"].digest
    }
}

#[test]
fn older_image_keeps_a_deploy_and_a_newer_one_replaces_it() {
    // A container changes, files do, and both.
    for [v1, v2, v3, v4] in [
        [("1", ""), ("2", ""), ("3", ""), ("4", "")],
        [("", "1"), ("", "2"), ("", "3"), ("", "4")],
        [("1", "1"), ("2", "2"), ("3", "3"), ("4", "4")],
    ] {
        let [stored, _] = DeployedNode::boot(v1, None).deploy(v2);
        let mut updated = DeployedNode::boot(v2, Some(&stored));
        assert_eq!(updated.0.active.versions["web"].deployed_by.as_deref(), Some("pipeline"));
        let [stored, for_nodes] = updated.deploy(v3);
        assert!(DeployedNode::boot(v1, Some(&stored)).has(v3), "a rollback, {v1:?}");
        let newer = DeployedNode::boot(v4, Some(&stored));
        assert!(newer.has(v4) && newer.0.active.versions["web"].deployed_at.is_none(), "{v4:?}");
        for image in [v1, v2] {
            let mut replaced = DeployedNode::boot(image, None);
            replaced.activate(for_nodes.clone(), ChangeSource::Peer).unwrap();
            assert!(replaced.has(v3), "a new disk, {image:?}");
        }
    }
}

#[test]
fn node_with_a_higher_number_takes_a_newer_version() {
    let mut absent = DeployedNode::boot(("1", "1"), None);
    let [stored, _] = absent.deploy(("2", "2"));
    let mut updated = DeployedNode::boot(("2", "2"), Some(&stored));
    let [stored, _] = updated.deploy(("3", "3"));
    let mut back = DeployedNode::boot(("1", "1"), None);
    let [_, for_nodes] = back.activate(stored, ChangeSource::Disk).unwrap();
    assert!(back.0.active.number < absent.0.active.number);
    absent.activate(for_nodes, ChangeSource::Peer).unwrap();
    assert!(absent.has(("3", "3")));
}

#[test]
fn previous_version_has_its_settings_until_another_change() {
    let previous = |[_, for_nodes]: [Vec<u8>; 2]| {
        let key = kodo_sealed::peer_key(&parse_with_keys(&FILE, "old").1.keys);
        let mut history = Manifest::open_stored_for_any_image(for_nodes, &[key]).unwrap().history;
        history.services.remove("web").unwrap().previous.unwrap()
    };
    let mut node = DeployedNode::boot(("1", "1"), None);
    let first = previous(
        node.activate(node.sealed_change(("2", "2"), "arguments = ['a']"), ChangeSource::Operator)
            .unwrap(),
    );
    assert_eq!(first.listing.as_ref(), DeployedNode::listings("1").get("web"));
    assert_eq!(first.bundle.unwrap().text, DeployedNode::text(""));
    let update = node.sealed_change(("2", "2"), "arguments = ['a']\npids = 99");
    let later = previous(node.activate(update, ChangeSource::Operator).unwrap());
    assert_eq!((later.root, later.bundle), (first.root, None));
}

#[test]
fn update_that_began_before_another_one_finished_is_refused() {
    let mut node = DeployedNode::boot(("1", "1"), None);
    let [older, newer] = [("2", "2"), ("3", "3")].map(|version| node.sealed_change(version, ""));
    for _ in 0..2 {
        node.activate(newer.clone(), ChangeSource::Operator).unwrap();
    }
    assert!(
        node.activate(older, ChangeSource::Operator).unwrap_err().contains("another `kodo apply`")
    );
}
