//! Records what a release sends and stores. See `tests/released/README.md`.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, Sender};
use std::time::Duration;

use kodo_qemu::{BootDescription, EtherType};
use kodo_tests_lab::{Cluster, OperatorDir, Scenario, TOKEN, send};
use kodo_tests_released::{
    self as released, Bytes, CHANGE, CLUSTER, Exchange, Release, SparseDiskArea,
};
use kodo_tests_support::mock::Response;

const COMMANDS: [&str; 7] = [
    "status",
    "log",
    "standby node2",
    "online node2",
    "move www node2",
    "apply --yes cluster.toml",
    "standby node1",
];
const SECTOR: u64 = 512;
/// The partition tables begin here, and a slot's label ends with its first sector. Debian's boot
/// code and kernel are left out.
const AFTER_BOOT_CODE: u64 = 440;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [commit, kodo, boot] = &arguments[..] else {
        panic!("usage: record COMMIT KODO BOOT.JSON")
    };
    let cluster = Cluster::from_text(CLUSTER.to_owned());
    let image = Path::new(boot).with_file_name("kodo.img");
    let scenario = Scenario::powered_off_from(
        cluster,
        BootDescription::read(Path::new(boot)).expect(boot),
        |options| {
            options.memory_mb = 256;
            options.disk_image = Some(image).filter(|image| image.exists());
        },
    );
    let scenario = scenario.boot_and_settle();
    let mut release = Release { commit: commit.clone(), ..Release::default() };

    let file = OperatorDir::new("record", cluster).write_cluster_file(&[CHANGE], "");
    let home = file.parent().expect("a directory");
    std::fs::rename(&file, home.join("cluster.toml")).expect("a new name");
    let (recorded, exchanges) = mpsc::channel();
    let nodes = scenario
        .nodes()
        .into_iter()
        .map(|node| start_recording_proxy(&scenario, node, recorded.clone()));
    let nodes = nodes.collect::<Vec<_>>().join(",");
    for words in COMMANDS {
        let mut kodo = Command::new(kodo);
        kodo.args(words.split(' ')).env("KODO_NODE", &nodes).env("KODO_TOKEN", TOKEN);
        assert_eq!(scenario.run_kodo(kodo.current_dir(home)).code, 0);
        let mut exchanges: Vec<Exchange> = exchanges.try_iter().collect();
        // Of equal requests in a row, keeps the last.
        exchanges.reverse();
        exchanges.dedup_by(|one, other| (&one.node, &one.head) == (&other.node, &other.head));
        exchanges.reverse();
        release.commands.push(released::Command { words: words.to_owned(), exchanges });
        if !words.starts_with("standby") {
            scenario.wait_settled();
        }
    }
    // Nodes store their events a while after the last one.
    scenario.run_for(Duration::from_secs(70));

    let frames = scenario.lab.wire().frames("crossover", scenario.start_mark().at).into_iter();
    let frames: Vec<_> =
        frames.filter(|frame| EtherType::of(&frame.data) == Some(EtherType::KODO)).collect();
    let some = frames.iter().step_by(frames.len() / 30);
    release.heartbeats = some.map(|frame| Bytes::new(&frame.data)).collect();
    scenario.lab.power_off("node1").expect("power");
    release.disk = read_disk_areas(scenario.lab.disk("node1").expect("a disk"));
    release.save().expect("a file");
    scenario.end_unchecked();
}

/// Passes requests on to a node, and records them. Returns its address.
fn start_recording_proxy(scenario: &Scenario, node: String, recorded: Sender<Exchange>) -> String {
    let port = scenario.admin(&node).address().port();
    let address = kodo_tests_support::mock::serve(move |request| {
        let (status, answer) = send(port, &request.head, &request.body)?;
        let response = Response::new(status, answer.clone());
        let body = Bytes::new(&request.body);
        recorded
            .send(Exchange { node: node.clone(), head: request.head, body, status, answer })
            .ok()?;
        Some(response)
    });
    address.to_string()
}

/// Reads the parts of a disk that a recording keeps, by name.
fn read_disk_areas(disk: &Path) -> BTreeMap<String, SparseDiskArea> {
    let mut disk = File::open(disk).expect("a disk");
    let table = gptman::GPT::read_from(&mut disk, SECTOR).expect("a partition table");
    let area = |start: u64, size: u64, kept: std::ops::Range<u64>| {
        let mut bytes = vec![0; usize::try_from(kept.end - kept.start).expect("a small part")];
        disk.read_exact_at(&mut bytes, start + kept.start).expect("its content");
        // Keeps each page without its trailing zeros, and no page that has only zeros.
        let pages = bytes.chunks(4096).zip((kept.start..).step_by(4096));
        let data = pages.filter_map(|(page, offset)| {
            Some((offset, Bytes::new(&page[..=page.iter().rposition(|byte| *byte != 0)?])))
        });
        SparseDiskArea { size, data: data.collect() }
    };
    let size = disk.metadata().expect("a file").len();
    let entries = u64::from(table.header.number_of_partition_entries) * 128;
    let tables = AFTER_BOOT_CODE..table.header.partition_entry_lba * SECTOR + entries;
    let mut areas = BTreeMap::from([(released::TABLE.to_owned(), area(0, size, tables))]);
    for (_, partition) in table.iter().filter(|(_, partition)| partition.is_used()) {
        let name = partition.partition_name.as_str();
        let size = partition.size().expect("a size") * SECTOR;
        let kept = match name {
            "kodo-a" | "kodo-b" => 0..SECTOR,
            "kodo-boot" | "kodo-state" => 0..size.min(1 << 20),
            _ => continue,
        };
        areas.insert(name.to_owned(), area(partition.starting_lba * SECTOR, size, kept));
    }
    areas
}
