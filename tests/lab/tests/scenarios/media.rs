//! Boots `kodo.img` from a disk, a USB stick and a CD, by BIOS, by UEFI and with Secure Boot. Also
//! tests which of its two slots starts, and updates of a slot. Each machine is a QEMU with only the
//! medium and two NICs.
//!
//! Concerns: `image/src/disk` `slots`

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::{PAIR, THREE, Variant};

use crate::bare::{Machine, free_port, kodo, page_of, until};
use crate::firmware::Firmware;

/// QEMU's device for the file `medium`.
pub(crate) const DISK: &str = "-device virtio-blk-pci,drive=medium";
/// The same device, with every write recorded in the file `writes`.
const RECORDED: &str = "-device virtio-blk-pci,drive=medium,serial=recorded";
pub(crate) const NVME_4K: &str =
    "-device nvme,drive=medium,serial=1,logical_block_size=4096,physical_block_size=4096";
pub(crate) const USB: &str = "-device qemu-xhci -device usb-storage,drive=medium";
pub(crate) const CD: &str = "-device ide-cd,drive=medium";

/// Size of that file, more than an update writes.
const RECORD: u64 = 1 << 30;

/// The directory of a machine, with a copy of the image as its medium.
pub(crate) struct Place {
    directory: PathBuf,
    page: u16,
    admin: u16,
    /// QEMU's models for the LAN and the crossover.
    pub(crate) nics: [&'static str; 2],
}

impl Place {
    pub(crate) fn new(name: &str) -> Self {
        Self::of(&kodo_tests_lab::disk(PAIR, "disk"), name)
    }

    pub(crate) fn of(image: &Path, name: &str) -> Self {
        let directory = image.with_file_name(name);
        std::fs::create_dir_all(&directory).expect("a directory");
        std::fs::copy(image, directory.join("medium")).expect("a copy");
        Self { directory, page: free_port(), admin: free_port(), nics: ["e1000"; 2] }
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    fn start(&self, firmware: Firmware, medium: &str) -> Machine {
        Machine::start(&mut self.machine(firmware, medium))
    }

    pub(crate) fn machine(&self, firmware: Firmware, medium: &str) -> Command {
        let file = |name: &str| self.file(name).display().to_string();
        // Removes the console output of an earlier machine.
        std::fs::write(self.file("node1"), "").expect("an empty console");
        let mut qemu = Machine::qemu();
        qemu.args(["-m", "384"]);
        firmware.put(&mut qemu, &self.directory);
        let fixed = if medium == CD { ",media=cdrom,readonly=on" } else { "" };
        let mut drive = format!("if=none,id=medium,format=raw,file={}{fixed}", file("medium"));
        if medium == RECORDED {
            let writes = File::create(self.file("writes")).expect("a file");
            writes.set_len(RECORD).expect("a file with holes");
            drive = format!(
                "if=none,id=medium,driver=blklogwrites,file.driver=file,file.filename={},\
                 log.driver=file,log.filename={}",
                file("medium"),
                file("writes")
            );
        }
        let gateway = format!(
            "user,id=lan,net=192.168.0.0/24,host=192.168.0.1,restrict=on,\
             hostfwd=tcp:127.0.0.1:{}-192.168.0.33:80,\
             hostfwd=tcp:127.0.0.1:{}-192.168.0.18:5580",
            self.page, self.admin
        );
        qemu.args(["-drive", &drive])
            .args(medium.split_whitespace())
            .args(["-serial", &format!("file:{}", file("node1"))])
            .args(["-device", "i6300esb", "-action", "watchdog=reset"])
            .args(["-netdev", &gateway, "-netdev", "user,id=crossover,restrict=on"])
            .args([
                "-device",
                &format!("{},netdev=lan,mac=52:54:00:00:01:01,romfile=", self.nics[0]),
            ])
            .args([
                "-device",
                &format!("{},netdev=crossover,mac=52:54:00:00:01:02,romfile=", self.nics[1]),
            ]);
        qemu
    }

    /// Starts the machine by BIOS and waits until it serves.
    fn up(&self, medium: &str) -> Machine {
        self.answers(self.start(Firmware::Bios, medium))
    }

    /// Starts the machine. The node must identify itself by its NICs, and serve its page.
    pub(crate) fn serves(&self, firmware: Firmware, medium: &str) {
        self.answers(self.start(firmware, medium));
    }

    pub(crate) fn answers(&self, machine: Machine) -> Machine {
        let mut machines = [machine];
        page_of(self.page, &["node1"], &mut machines, &self.directory);
        let [machine] = machines;
        machine
    }

    /// Runs `kodo update` with this image. Returns the output, and whether it succeeded.
    pub(crate) fn update(&self, image: &Path) -> (String, bool) {
        self.kodo(&["update", "--accept-outage", &image.display().to_string()])
    }

    /// Runs any `kodo` command.
    pub(crate) fn kodo(&self, words: &[&str]) -> (String, bool) {
        let node = format!("127.0.0.1:{}", self.admin);
        kodo(Command::new("env"), &node, words)
    }

    pub(crate) fn says(&self, words: &str) -> bool {
        self.count(words) > 0
    }

    /// How often the console shows this text.
    fn count(&self, words: &str) -> usize {
        let console = std::fs::read(self.file("node1")).expect("a console");
        String::from_utf8_lossy(&console).matches(words).count()
    }

    /// Starts the machine by BIOS until its node logs something. `tried` are the slots that GRUB
    /// must have named before.
    fn starts_slot(&self, tried: &[&str]) {
        let machine = self.start(Firmware::Bios, DISK);
        until("the node's first words", || self.says("node1 of cluster web"));
        drop(machine);
        let console = std::fs::read(self.file("node1")).expect("a console");
        let console = String::from_utf8_lossy(&console);
        let slots = console.split("kodo: slot ").skip(1);
        let slots: Vec<&str> = slots.filter_map(|rest| rest.get(..1)).collect();
        assert_eq!(slots, tried, "{console}");
    }
}

/// The start and the contents of a partition, by its name.
pub(crate) fn partition(medium: &Path, name: &str) -> (u64, Vec<u8>) {
    let mut file = File::open(medium).expect("a medium");
    let table = gptman::GPT::find_from(&mut file).expect("a GPT");
    let named =
        |(_, entry): &(u32, &gptman::GPTPartitionEntry)| entry.partition_name.as_str() == name;
    let (_, entry) = table.iter().find(named).expect("that partition");
    let start = entry.starting_lba * table.sector_size;
    let size = (entry.ending_lba - entry.starting_lba + 1) * table.sector_size;
    file.seek(SeekFrom::Start(start)).expect("its beginning");
    let mut bytes = vec![0; usize::try_from(size).expect("a small one")];
    file.read_exact(&mut bytes).expect("its bytes");
    (start, bytes)
}

/// Whether GRUB's settings contain this text.
fn is_set(medium: &Path, words: &str) -> bool {
    let (_, bytes) = partition(medium, "kodo-boot");
    find(&bytes, words.as_bytes()).is_some()
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    let mut parts = bytes.windows(wanted.len());
    parts.position(|part| part == wanted)
}

fn overwrite(medium: &Path, at: u64, bytes: &[u8]) {
    let mut file = File::options().write(true).open(medium).expect("a medium");
    file.seek(SeekFrom::Start(at)).expect("a place");
    file.write_all(bytes).expect("written");
}

/// Replaces text in GRUB's settings, whose block has a fixed size.
fn set(medium: &Path, old: &str, new: &str) {
    let (start, bytes) = partition(medium, "kodo-boot");
    let at = find(&bytes, old.as_bytes()).expect("that setting");
    let mut rest = bytes[at..at + 512].to_vec();
    rest.splice(..old.len(), new.bytes());
    rest.truncate(512);
    overwrite(medium, start + at as u64, &rest);
}

#[test]
#[ignore = "long"]
fn a_new_slot_is_tried_and_a_bad_one_makes_way() {
    let place = Place::new("slots");
    let medium = place.file("medium");
    set(&medium, "next=\nleft=0\n", "next=b\nleft=2\n");
    // The other slot is empty.
    place.starts_slot(&["b", "a"]);
    assert!(is_set(&medium, "left=1"));

    let (_, good) = partition(&medium, "kodo-a");
    let (other, _) = partition(&medium, "kodo-b");
    overwrite(&medium, other, &good);
    place.starts_slot(&["b"]);
    // Both attempts are used up, and the image in that slot was never confirmed as good.
    place.starts_slot(&["a"]);

    let (first, _) = partition(&medium, "kodo-a");
    overwrite(&medium, first, &[0; 4096]);
    place.starts_slot(&["a", "b"]);
}

/// The life of a disk: a new image, a power cut, and an image whose PID 1 cannot be executed.
#[test]
#[ignore = "long"]
fn a_node_keeps_a_good_image_and_returns_from_a_bad_one() {
    let place = Place::new("updated");
    let medium = place.file("medium");
    let machine = place.up(DISK);
    let new = kodo_tests_lab::disk(PAIR, "new");
    let (said, done) = place.update(&new);
    assert!(done && said.contains("is healthy"), "{said}");
    assert!(is_set(&medium, "good=b\nnext=\n"), "confirmed without another boot");
    let (said, done) = place.update(&new);
    assert!(done && said.contains("already"), "{said}");

    drop(machine);
    let machine = place.up(DISK);
    assert!(place.says("kodo: slot b") && !place.says("on trial"));

    let (said, done) = place.update(&kodo_tests_lab::broken_disk());
    assert!(!done && said.contains("rolled back to its old image"), "{said}");
    assert!(is_set(&medium, "good=b\nnext=\n"));
    place.answers(machine);
}

/// The previous release left this image on trial after one good boot. It panics from then on.
#[test]
#[ignore = "long"]
fn an_image_that_was_well_once_makes_way() {
    let place = Place::new("well-once");
    let medium = place.file("medium");
    let bad = kodo_tests_lab::broken_disk();
    let (_, bad) = partition(&bad, "kodo-a");
    let (other, _) = partition(&medium, "kodo-b");
    overwrite(&medium, other, &bad);
    set(&medium, "next=\nleft=0\n", "next=b\nleft=3\nproved=1\n");
    let _machine = place.up(DISK);
    until("the end of the trial", || is_set(&medium, "good=a\nnext=\n"));
}

/// The firmware boots from a controller that the image has no driver for. The same medium appears
/// on USB 10 s after the node has started, at every boot.
#[test]
#[ignore = "long"]
fn an_update_waits_for_a_disk_that_appears_late() {
    const LATE: Duration = Duration::from_secs(10);
    const STARTED: &str = "node1 of cluster web";
    let new = kodo_tests_lab::disk(PAIR, "new");
    let place = Place::new("late");
    let medium = place.file("medium");
    let port = free_port();
    let devices = format!(
        "-device am53c974 -device scsi-hd,drive=medium,share-rw=on,bootindex=1 -device qemu-xhci \
         -monitor tcp:127.0.0.1:{port},server=on,wait=off"
    );
    let _machine = place.up(&devices);
    let mut monitor = TcpStream::connect(("127.0.0.1", port)).expect("QEMU's monitor");
    let (said, done) = std::thread::scope(|scope| {
        let update = scope.spawn(|| place.update(&new));
        for boot in 1..=2 {
            until("the node's start", || place.count(STARTED) == boot);
            std::thread::sleep(LATE);
            assert!(!update.is_finished(), "the command did not wait for the disk");
            let drive = format!("if=none,id=late{boot},format=raw,file.locking=off");
            let drive = format!("drive_add 0 {drive},file.filename={}", medium.display());
            let device = format!("device_add usb-storage,id=usb,drive=late{boot}");
            writeln!(monitor, "{drive}\n{device}").expect("QEMU's monitor");
            if boot == 1 {
                until("the reboot", || place.count("kodo: slot b") > 0);
                writeln!(monitor, "device_del usb").expect("QEMU's monitor");
            }
        }
        update.join().expect("the command ran")
    });
    assert!(done && said.matches("looks for its boot disk").count() == 2, "{said}");
    assert!(is_set(&medium, "good=b\nnext=\n"));
}

/// The writes that QEMU's `blklogwrites` recorded: the offset and the data of each.
fn writes(record: &Path) -> Vec<(usize, Vec<u8>)> {
    const SECTOR: usize = 512;
    const DISCARD: usize = 4;
    let mut record = BufReader::new(File::open(record).expect("a record"));
    let mut take = |length: usize| {
        let mut bytes = vec![0; length];
        record.read_exact(&mut bytes).expect("a whole record");
        bytes
    };
    let number = |sector: &[u8], at: usize| {
        let bytes = sector[8 * at..][..8].try_into().expect("eight bytes");
        usize::from_le_bytes(bytes)
    };
    let entries = number(&take(SECTOR), 2);
    let mut one = |_| {
        let entry = take(SECTOR);
        let [sector, length, flags] = [0, 1, 2].map(|at| number(&entry, at));
        let sectors = if flags & DISCARD == 0 { length } else { 0 };
        (sector * SECTOR, take(sectors * SECTOR))
    };
    (0..entries).map(&mut one).collect()
}

/// The slot that GRUB starts first according to its settings.
fn first_choice(settings: &[u8]) -> String {
    let settings = String::from_utf8_lossy(settings);
    let value = |name: &str| {
        let value = |line: &str| Some(line.strip_prefix(name)?.strip_prefix('=')?.to_owned());
        settings.lines().find_map(value).unwrap_or_default()
    };
    match (value("next"), value("left").as_str()) {
        (next, "1" | "2" | "3") if !next.is_empty() => next,
        _ => value("good"),
    }
}

/// The power may fail after any write, from the first byte of a new image to its confirmation as
/// good.
#[test]
#[ignore = "long"]
fn a_power_cut_at_any_write_leaves_a_whole_image() {
    const PAGE: usize = 4096;
    let place = Place::new("recorded");
    let medium = place.file("medium");
    let mut disk = std::fs::read(&medium).expect("a medium");
    let machine = place.up(RECORDED);
    let (said, done) = place.update(&kodo_tests_lab::disk(PAIR, "new"));
    assert!(done, "{said}");
    assert!(is_set(&medium, "good=b\nnext=\n"));
    drop(machine);

    let (settings, block) = partition(&medium, "kodo-boot");
    let (slot, new) = partition(&medium, "kodo-b");
    let block = find(&block, b"# GRUB Environment Block");
    let at = |place: u64| usize::try_from(place).expect("a small disk");
    let settings = at(settings) + block.expect("the settings");
    let slot = at(slot);
    let after = Place::new("power-cut");
    let mut seen = BTreeSet::new();
    let writes = writes(&place.file("writes"));
    println!("{} writes", writes.len());
    for (at, bytes) in writes {
        disk[at..][..bytes.len()].copy_from_slice(&bytes);
        let choice = first_choice(&disk[settings..][..1024]);
        let slot = &disk[slot..][..new.len()];
        // GRUB finds no file system in a slot without its first page, and starts the other slot.
        let there = slot[..PAGE] != [0; PAGE];
        assert!(!there || *slot == *new, "half an image could be started");
        if seen.insert((choice, there)) {
            std::fs::write(after.file("medium"), &disk).expect("a medium");
            after.serves(Firmware::Bios, DISK);
        }
    }
    let all = [("a", false), ("a", true), ("b", true)];
    assert_eq!(seen, all.map(|(slot, there)| (slot.to_owned(), there)).into());
}

/// The stick has partitions with the same names, and the nodes of another cluster.
#[test]
#[ignore = "long"]
fn a_stick_that_was_left_in_the_machine_is_not_written_to() {
    let place = Place::new("with-stick");
    let stick = place.file("stick");
    let other = std::fs::read(kodo_tests_lab::disk(THREE, "three")).expect("an image");
    std::fs::write(&stick, &other).expect("a stick");
    let both = format!(
        "{DISK},bootindex=1 -drive if=none,id=stick,format=raw,file={} \
         -device qemu-xhci -device usb-storage,drive=stick,bootindex=2",
        stick.display()
    );
    let _machine = place.up(&both);
    let (said, done) = place.update(&kodo_tests_lab::disk(PAIR, "new"));
    assert!(done, "{said}");
    assert!(is_set(&place.file("medium"), "good=b\nnext=\n"));
    assert!(std::fs::read(&stick).expect("a stick") == other, "it was written to");
}

/// The NICs were replaced, and the cluster file was not updated.
#[test]
#[ignore = "long"]
fn a_machine_is_known_by_its_serial_number() {
    const NUMBERED: Variant = &[
        ("mac = \"52:54:00:00:01:01\"", "order = 1"),
        ("mac = \"52:54:00:00:01:02\"", "order = 2"),
        ("name = \"node1\"\n", "name = \"node1\"\nserial_number = \"CZ31234\"\n"),
    ];
    let image = kodo_tests_lab::disk(PAIR.with(NUMBERED), "numbered");
    let medium = format!("{DISK} -smbios type=1,serial=CZ31234");
    Place::of(&image, "numbered-machine").serves(Firmware::Bios, &medium);
}

/// The disk is signed with a key that the firmware does not trust.
#[test]
#[ignore = "long"]
fn a_foreign_disk_is_refused_by_secure_boot() {
    let place = Place::new("foreign");
    let medium = place.file("medium");
    let (start, mut esp) = partition(&medium, "kodo-esp");
    // Flips one bit of the first program that the firmware reads.
    let program = find(&esp, b"MZ").expect("a program");
    esp[program + 4096] ^= 1;
    overwrite(&medium, start, &esp);
    let _machine = place.start(Firmware::SecureBoot, DISK);
    until("the firmware's refusal", || place.says("Access Denied"));
}
