//! A machine with exactly the memory that `kodo image` prints boots and serves.
//!
//! Concerns: `image/src/memory`

use std::io::Read as _;
use std::path::PathBuf;
use std::process::Command;

use kodo_tests_lab::{FileEdits, OperatorDir, command, single_node};

use crate::bare::ChildGuard;
use crate::boot_ways::attach_disk;
use crate::firmware::Firmware;
use crate::network::{BootNetwork, build_and_machine_dirs, console_text};

const NGINX: FileEdits =
    &[("kind = \"builtin\"", "recipe = \"nginx\"\nfiles = { \"/srv/files\" = \"files\" }")];

struct Image {
    path: PathBuf,
    /// For a BIOS and for UEFI.
    megabytes: [f64; 2],
}

/// Builds an image whose service has so many files of this size. Each begins with so many bytes
/// that cannot be compressed.
fn build(name: &str, service: FileEdits, (count, size): (usize, u64), random: u64) -> Image {
    let workdir = OperatorDir::new(name, single_node());
    let cluster = workdir.write_cluster_file(service, "");
    for number in 0..count {
        let directory = cluster.with_file_name(format!("files/{}", number / 1000));
        std::fs::create_dir_all(&directory).expect("a directory");
        let mut file = std::fs::File::create(directory.join(number.to_string())).expect("a file");
        let noise = std::fs::File::open("/dev/urandom").expect("a device").take(random);
        let mut content = noise.chain(std::io::repeat(0)).take(size);
        std::io::copy(&mut content, &mut file).expect("its content");
    }
    let out = cluster.with_file_name("out");
    let mut kodo = Command::new(command());
    kodo.args(["image", "--no-install", "--slot-size", "1200M", "--cluster"]).arg(&cluster);
    let done = kodo.arg("--out").arg(&out).output().expect("it runs");
    let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    let line = text.lines().find(|line| line.starts_with("Minimum memory:")).expect(&text);
    let numbers: Vec<f64> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
    println!("{name}: {line}");
    Image { path: out.join("kodo.img"), megabytes: numbers.try_into().expect(line) }
}

/// Boots the image in both ways. An update accepts it on each machine, and refuses a `larger` one.
fn assert_boots(name: &str, image: &Image, larger: Option<&Image>) {
    for (firmware, megabytes) in [Firmware::Bios, Firmware::Uefi].into_iter().zip(image.megabytes) {
        let network = BootNetwork::new(name);
        let (_, home) = build_and_machine_dirs(&image.path, "machines");
        let mut qemu = network.machine(&home, 1, firmware, None);
        qemu.args(["-m", &format!("{:.0}k", megabytes * 1e6 / 1024.0)]);
        let _node = ChildGuard::start(attach_disk(&mut qemu, &image.path));
        network.wait_serving("node1");
        let console = console_text(&home.join("node1"));
        assert!(
            !console.contains("unpacking failed") && !console.contains("ut of memory"),
            "{console}"
        );
        let update = |image: &Image| {
            network
                .kodo("192.168.0.18", &["update", "--accept-outage", &image.path.to_string_lossy()])
        };
        let (text, is_done) = update(image);
        assert!(is_done && text.contains("already"), "{text}");
        if let Some(larger) = larger {
            let (text, is_done) = update(larger);
            assert!(!is_done && text.contains("of memory to boot by"), "{text}");
        }
        println!("{name} serves by {firmware:?}");
    }
}

#[test]
#[ignore = "long"]
fn images_of_20_and_60_mb() {
    let small = build("memory-small", &[], (0, 0), 0);
    let larger = build("memory-nginx", NGINX, (40, 1_000_000), 1_000_000);
    assert_boots("small", &small, Some(&larger));
    assert_boots("nginx", &larger, None);
}

#[test]
#[ignore = "long"]
fn an_image_with_100_000_small_files() {
    assert_boots("many", &build("memory-many", NGINX, (100_000, 1000), 300), None);
}

#[test]
#[ignore = "long"]
fn an_image_that_unpacks_to_600_mb() {
    assert_boots("packed", &build("memory-packed", NGINX, (600, 1_000_000), 0), None);
}

#[test]
#[ignore = "long"]
fn an_image_of_1_gb() {
    assert_boots("large", &build("memory-large", NGINX, (20, 50_000_000), 40_000_000), None);
}
