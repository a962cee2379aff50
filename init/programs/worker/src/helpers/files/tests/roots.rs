//! Changes with a new root.

use std::os::unix::fs::MetadataExt as _;

use kodo_sealed::bundle::encoded;
use kodo_sealed::root::{Attributes, Item, ItemKind, content};

use super::*;

const LIBRARY: &[u8] = &[1; 1 << 20];

fn item(path: &str, modified: u32, kind: ItemKind) -> Item {
    let own = fs::metadata("/proc/self").unwrap();
    Item {
        path: path.into(),
        attributes: Attributes { mode: 0o750, owner: (own.uid(), own.gid()), modified },
        kind,
    }
}

fn file(path: &str, modified: u32, bytes: &[u8]) -> Item {
    item(path, modified, ItemKind::File(content(path, bytes).id, bytes.len() as u64))
}

/// A node whose image has the library, and whose state partition has a MiB.
fn boot(devices: &Path) -> Node {
    let node = Node::boot(devices);
    let at = |path| node.directory.path().join(path);
    fs::write(at("listings/web@index"), encoded(&vec![file("library", 0, LIBRARY)])).unwrap();
    fs::write(at("roots/web/library"), LIBRARY).unwrap();
    let library = File::open(at("roots/web/library")).unwrap();
    library.set_modified(std::time::UNIX_EPOCH).unwrap();
    library.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o750)).unwrap();
    fs::create_dir_all(at("blocks/state")).unwrap();
    fs::write(at("blocks/state/size"), "2048\n").unwrap();
    node
}

/// Returns the plan, and the bytes that were sent besides the index.
fn deploy(
    node: &mut Node,
    key: u8,
    items: &[Item],
    new: &[u8],
) -> std::result::Result<(Plan, u64), String> {
    let mut plan = plan(key, &image());
    let index = encoded(&items);
    plan.services[0].directory = format!("web@{key}");
    plan.services[0].index = Some(content("index", &index));
    let contents = [&index, new].map(|bytes| (content("", bytes).id, bytes.to_vec()));
    node.offer(plan, &contents.into()).map(|(plan, sent)| (plan, sent - index.len() as u64))
}

#[test]
fn root_takes_only_new_content_and_returns_from_the_disk_or_a_peer() {
    let devices = tempfile::tempdir().unwrap();
    let Some(_disk) = partition(&devices.path().join("state"), 1) else { return };
    let items = [
        item("bin", 0, ItemKind::Directory),
        file("bin/new", 5, b"new"),
        file("library", 0, LIBRARY),
        item("link", 0, ItemKind::Symlink("bin/new".into())),
        item("pipe", 0, ItemKind::Fifo),
        file("rebuilt", 9, LIBRARY),
    ];
    let [mut node, mut rebooted, mut returned] = [(); 3].map(|()| boot(devices.path()));
    let (plan, sent) = deploy(&mut node, 1, &items, b"new").unwrap();
    node.activate(&plan, None);
    assert_eq!((sent, node.store_and_wait()), (3, Storage::Stored));
    rebooted.activate(&plan, Some("state"));
    returned.activate(&plan, None);
    for _ in ["index", "content"] {
        let wanted = returned.transfer(b"").unwrap();
        returned.transfer(&node.transfer(&wanted).unwrap()).unwrap();
    }
    for node in [&node, &rebooted, &returned] {
        let at = |path| node.directory.path().join("roots").join(path);
        let [old, same, rebuilt, new] =
            ["web/library", "web@1/library", "web@1/rebuilt", "web@1/link"]
                .map(|path| fs::metadata(at(path)).unwrap());
        assert_eq!(
            (same.ino(), old.mtime(), rebuilt.mtime(), new.mtime(), new.mode()),
            (old.ino(), 0, 9, 5, 0o100_750)
        );
        assert!(fs::read(at("web@1/rebuilt")).unwrap() == LIBRARY && !at("web@1/program").exists());
        assert_eq!(fs::read(at("web@1/srv/html/index.html")).unwrap(), b"first");
    }
    let large = vec![2; 300 << 10];
    let refusal = deploy(&mut node, 2, &[file("large", 0, &large)], &large).unwrap_err();
    assert!(refusal.contains("room for 252 kB") && refusal.contains("kodo update"), "{refusal}");
}

#[test]
fn old_root_stays_while_it_is_used() {
    let mut node = boot(Path::new(""));
    let [_, plan] = [1, 2].map(|key| {
        let (plan, _) = deploy(&mut node, key, &[file("program", 0, &[key])], &[key]).unwrap();
        node.activate(&plan, None);
        plan
    });
    let roots =
        ["web", "web@1", "web@2"].map(|name| node.directory.path().join("roots").join(name));
    for used in [1, 2] {
        node.helper.send(&ToFiles::Settled(vec![roots[used].display().to_string()])).unwrap();
        node.exchange(&plan, &Message::Ask).unwrap();
        assert_eq!(roots.each_ref().map(|root| root.exists()), [true, used == 1, true]);
    }
}

#[test]
fn index_writes_nothing_outside_its_root() {
    let mut node = boot(Path::new(""));
    let outside = node.directory.path().join("roots/outside");
    for (key, path) in (1..).zip(["../outside", "up/outside", "up", outside.to_str().unwrap()]) {
        let items = [item("up", 0, ItemKind::Symlink("..".into())), file(path, 0, b"x")];
        assert!(deploy(&mut node, key, &items, b"x").is_err() && !outside.exists(), "{path}");
    }
}
