//! A complete build from a fake kernel package, without network, compiler or QEMU.

use kodo_config::Cluster;

use super::*;
use crate::artefact::{BootNic, BootSerial};
use crate::file::File;
use crate::plan::Machine;
use crate::progress::NoProgress;

const KEY: &[u8] = b"0011223344556677001122334455667700112233445566770011223344556677";

/// A package with a dummy kernel and every module that the manifest names.
fn fake_kernel_package(dir: &Path) -> PathBuf {
    let mut files = vec![
        ("boot/vmlinuz-6.12.1".to_owned(), b"MZ".to_vec()),
        ("lib/modules/6.12.1/modules.builtin".to_owned(), Vec::new()),
        ("lib/modules/6.12.1/modules.builtin.modinfo".to_owned(), Vec::new()),
    ];
    for module in Manifest::parse(MANIFEST).expect("manifest").modules {
        let elf = crate::modinfo::tests::module(b"depends=\0");
        files.push((format!("lib/modules/6.12.1/kernel/{module}.ko"), elf));
    }
    let mut tar = tar::Builder::new(Vec::new());
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, format!("./{path}"), content.as_slice()).expect("append");
    }
    let data = zstd::encode_all(tar.into_inner().expect("tar").as_slice(), 1).expect("zstd");
    let deb = dir.join("linux-image-6.12.1-amd64_6.12.1-1_amd64.deb");
    let mut ar = ar::Builder::new(std::fs::File::create(&deb).expect("deb"));
    let header = ar::Header::new(b"data.tar.zst".to_vec(), data.len() as u64);
    ar.append(&header, data.as_slice()).expect("append");
    deb
}

fn machine(name: &str) -> Machine {
    let nic = BootNic {
        role: "lan".into(),
        mac: None,
        pci: None,
        address: Some("192.168.0.18/24".into()),
        more_addresses: Vec::new(),
    };
    Machine {
        name: name.into(),
        nics: vec![nic],
        ports: Vec::new(),
        serial: vec![BootSerial { role: "console".into(), baud: None, peer: None }],
        watchdog: true,
        state_partition: None,
        heartbeat_partition: None,
        volumes: Vec::new(),
        has_serial_number: false,
        has_usb_serial: false,
    }
}

fn request(dir: &Path, out: &str, nodes: &[&str]) -> BuildRequest {
    let key = File {
        path: "etc/kodo/key".into(),
        mode: 0o600,
        content: KEY.to_vec(),
        origin: "cluster.key".into(),
    };
    BuildRequest {
        programs: Programs::Carried([b"elf", b"worker", b"second", b"third"]),
        kernel: kernel::Source::Deb(fake_kernel_package(dir)),
        disk: None,
        lock: None,
        checks: true,
        packs_quickly: false,
        out: dir.join(out),
        plan: Plan {
            source: Cluster::parse("", crate::EXAMPLE, &kodo_config::no_files).expect("accepted"),
            path: PathBuf::new(),
            remarks: Vec::new(),
            orders_certificates: false,
            filters: false,
            announces: false,
            warnings: Vec::new(),
            notifies: false,
            cluster: "web".into(),
            vips: vec!["192.168.0.33/24".into()],
            vip_lans: Vec::new(),
            witness: None,
            nodes: nodes.iter().map(|name| machine(name)).collect(),
            files: vec![key],
            roots: vec![service(dir)],
            volumes: Vec::new(),
            modules: Vec::new(),
            signer: [0; 32],
            starts_others: false,
            enrolled: false,
            all_firmware: false,
            image: kodo_config::cluster::Image::default(),
        },
    }
}

/// A service that is the operator's own program, with a secret in its environment.
fn service(dir: &Path) -> root::RootRequest {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/web.toml");
    let text = std::fs::read_to_string(example).expect("example");
    let words = "program = \"run\"\nenvironment = { PASSWORD = \"hidden\" }";
    let text = text.replace("kind = \"builtin\"", words);
    let cluster = kodo_config::Cluster::parse("web.toml", &text, &kodo_config::no_files);
    let cluster = cluster.unwrap_or_else(|items| panic!("{}", items[0]));

    write(&dir.join("run"), b"static").expect("program");
    root::requests(&cluster, dir).expect("a root").remove(0)
}

#[test]
fn a_build_is_complete_repeatable_and_keeps_its_secrets() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().expect("temporary directory");
    let cache = Cache::at(dir.path().join("cache"));
    let build =
        |out: &str| build(&request(dir.path(), out, &["node1", "node2"]), &cache, &mut NoProgress);
    let one = build("one").expect("first");
    let two = build("two").expect("second");
    assert_eq!(one.report, two.report);

    for entry in std::fs::read_dir(dir.path().join("one")).expect("list") {
        let path = entry.expect("entry").path();
        let name = path.file_name().expect("name").to_owned();
        let content = read(&path).expect("read");
        assert_eq!(
            content,
            read(&dir.path().join("two").join(&name)).expect("read"),
            "{}",
            name.display()
        );
        let mode = std::fs::metadata(&path).expect("meta").permissions().mode() & 0o777;
        let secret = content.windows(KEY.len()).any(|window| window == KEY);
        assert!(!secret || mode == 0o600, "{} shows the key", name.display());
    }
    let boot = read(&one.boot).expect("boot.json");
    let boot: BootFile = serde_json::from_slice(&boot).expect("reads");
    assert_eq!(boot.nodes.keys().collect::<Vec<_>>(), ["node1", "node2"]);
    assert_eq!(boot.nodes["node1"].pvh, None, "that kernel has no PVH entry");

    let manifest = read(&dir.path().join("one").join(name::MANIFEST)).expect("manifest");
    let manifest: serde_json::Value = serde_json::from_slice(&manifest).expect("reads");
    let files = manifest["files"].as_array().expect("files");
    let find = |path: &str| files.iter().find(|file| file["path"] == path).expect(path);
    assert_eq!(find("/etc/kodo/key")["mode"], "0600");
    assert_eq!(find("/init")["size"], 3);
    assert_eq!(find("/srv/web/usr/bin/run")["origin"], "run");
    assert_eq!(find("/srv/web/bin")["link"], "usr/bin");
    assert_eq!(find("/etc/kodo/start/web")["mode"], "0600");
    assert_eq!(manifest["services"][0]["command"][0], "/usr/bin/run");
    assert_eq!(
        manifest["services"][0]["environment"],
        serde_json::json!(["HOME", "PASSWORD", "PATH"])
    );
    assert!(!manifest.to_string().contains("hidden"), "values stay out");
    assert!(one.report.iter().any(|line| line.what == "service web, packed"));
    let module = find("/lib/modules/6.12.1/kernel/virtio_net.ko");
    assert_eq!(module["origin"], "linux-image-6.12.1-amd64 6.12.1-1");
    assert_eq!(module["sha256"].as_str().map(str::len), Some(64));
}

#[test]
fn keys_of_enrolled_machines_are_in_a_separate_archive() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let mut plan = request(dir.path(), "out", &["node1"]).plan;
    let has_key = |tree: &Tree| tree.entries().any(|(path, _)| path == "etc/kodo/key");
    assert!(has_key(&node_tree(&plan, &[])));
    plan.enrolled = true;
    assert!(!has_key(&node_tree(&plan, &[])));
    assert!(has_key(&keys_tree(&plan)), "for disks and sticks");
}

#[test]
fn a_node_that_left_the_cluster_leaves_no_loader_behind() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let cache = Cache::at(dir.path().join("cache"));
    let out = dir.path().join("out");
    build(&request(dir.path(), "out", &["node1", "node2"]), &cache, &mut NoProgress)
        .expect("first");
    assert!(out.join("node2.ipxe").exists());
    build(&request(dir.path(), "out", &["node1"]), &cache, &mut NoProgress).expect("second");
    assert!(out.join("node1.grub").exists() && !out.join("node2.ipxe").exists());
}

/// The rules of SPDX 2.3 for a document, its packages and relations.
#[test]
fn bill_of_materials_is_valid_spdx() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let cache = Cache::at(dir.path().join("cache"));
    build(&request(dir.path(), "out", &["node1"]), &cache, &mut NoProgress).expect("builds");
    let bill = read(&dir.path().join("out").join(name::SBOM)).expect("bill");
    let bill: serde_json::Value = serde_json::from_slice(&bill).expect("reads");
    let text = |value: &serde_json::Value, key: &str| value[key].as_str().expect(key).to_owned();
    for (key, want) in
        [("spdxVersion", "SPDX-2.3"), ("dataLicense", "CC0-1.0"), ("SPDXID", "SPDXRef-DOCUMENT")]
    {
        assert_eq!(text(&bill, key), want);
    }
    assert!(text(&bill, "documentNamespace").starts_with("urn:"), "a unique URI");
    assert!(text(&bill["creationInfo"], "created").ends_with('Z'));
    let packages = bill["packages"].as_array().expect("packages");
    let mut ids = Vec::new();
    for package in packages {
        assert!(!text(package, "name").is_empty());
        assert_eq!(text(package, "downloadLocation"), "NOASSERTION");
        ids.push(text(package, "SPDXID"));
    }
    let names: Vec<String> = packages.iter().map(|package| text(package, "name")).collect();
    for name in ["kodo", "linux-image-6.12.1-amd64", "run"] {
        assert!(names.iter().any(|known| known == name), "{name} is not in {names:?}");
    }
    let kernel = packages
        .iter()
        .find(|package| package["name"] == "linux-image-6.12.1-amd64")
        .expect("kernel");
    assert_eq!(
        kernel["externalRefs"][0]["referenceLocator"],
        "pkg:deb/debian/linux-image-6.12.1-amd64@6.12.1-1?arch=amd64"
    );
    ids.push("SPDXRef-DOCUMENT".into());
    let relations = bill["relationships"].as_array().expect("relationships");
    for relation in relations {
        assert!(
            ids.contains(&text(relation, "spdxElementId"))
                && ids.contains(&text(relation, "relatedSpdxElement")),
            "{relation}"
        );
    }
    assert_eq!(relations.len(), packages.len(), "each is described or contained");
    let distinct: std::collections::BTreeSet<_> = ids.iter().collect();
    assert_eq!(distinct.len(), ids.len(), "ids differ");
}

#[test]
fn notify_program_is_only_in_images_that_use_it() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let cache = Cache::at(dir.path().join("cache"));
    for notifies in [false, true] {
        let mut request = request(dir.path(), "out", &["node1"]);
        request.plan.notifies = notifies;
        build(&request, &cache, &mut NoProgress).expect("an image");
        let manifest = std::fs::read_to_string(request.out.join(name::MANIFEST)).expect("manifest");
        assert_eq!(manifest.contains("\"/lib/notify\""), notifies);
    }
}
