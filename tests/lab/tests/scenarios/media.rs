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

use kodo_tests_lab::{FileEdits, PAIR, THREE};

use crate::bare::{ChildGuard, free_port, kodo, wait_page, wait_until};
use crate::firmware::Firmware;

/// QEMU's device for the file `medium`.
pub(crate) const DISK: &str = "-device virtio-blk-pci,drive=medium";
/// The same device, with every write recorded in the file `writes`.
const RECORDED_DISK: &str = "-device virtio-blk-pci,drive=medium,serial=recorded";
pub(crate) const NVME_4K: &str =
    "-device nvme,drive=medium,serial=1,logical_block_size=4096,physical_block_size=4096";
pub(crate) const USB: &str = "-device qemu-xhci -device usb-storage,drive=medium";
pub(crate) const CD: &str = "-device ide-cd,drive=medium";

/// Size of that file, more than an update writes.
const WRITE_LOG_BYTES: u64 = 1 << 30;

/// The directory of a machine, with a copy of the image as its medium.
pub(crate) struct MachineDir {
    directory: PathBuf,
    page: u16,
    admin: u16,
    /// QEMU's models for the LAN and the crossover.
    pub(crate) nics: [&'static str; 2],
}

impl MachineDir {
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

    fn start(&self, firmware: Firmware, medium: &str) -> ChildGuard {
        ChildGuard::start(&mut self.machine(firmware, medium))
    }

    pub(crate) fn machine(&self, firmware: Firmware, medium: &str) -> Command {
        let file = |name: &str| self.file(name).display().to_string();
        // Removes the console output of an earlier machine.
        std::fs::write(self.file("node1"), "").expect("an empty console");
        let mut qemu = ChildGuard::qemu();
        qemu.args(["-m", "384"]);
        firmware.add_to(&mut qemu, &self.directory);
        let fixed = if medium == CD { ",media=cdrom,readonly=on" } else { "" };
        let mut drive = format!("if=none,id=medium,format=raw,file={}{fixed}", file("medium"));
        if medium == RECORDED_DISK {
            let writes = File::create(self.file("writes")).expect("a file");
            writes.set_len(WRITE_LOG_BYTES).expect("a file with holes");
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
    fn start_and_wait(&self, medium: &str) -> ChildGuard {
        self.wait_serving(self.start(Firmware::Bios, medium))
    }

    /// Starts the machine. The node must identify itself by its NICs, and serve its page.
    pub(crate) fn assert_serves(&self, firmware: Firmware, medium: &str) {
        self.wait_serving(self.start(firmware, medium));
    }

    /// Waits until a started machine serves its page, and gives it back.
    pub(crate) fn wait_serving(&self, machine: ChildGuard) -> ChildGuard {
        let mut machines = [machine];
        wait_page(self.page, &["node1"], &mut machines, &self.directory);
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

    pub(crate) fn console_has(&self, words: &str) -> bool {
        self.count(words) > 0
    }

    /// How often the console shows this text.
    fn count(&self, words: &str) -> usize {
        let console = std::fs::read(self.file("node1")).expect("a console");
        String::from_utf8_lossy(&console).matches(words).count()
    }

    /// Starts the machine by BIOS until its node logs something. `tried` are the slots that GRUB
    /// must have named before.
    fn assert_tries_slots(&self, tried: &[&str]) {
        let machine = self.start(Firmware::Bios, DISK);
        wait_until("the node's first log line", || self.console_has("node1 of cluster web"));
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
fn has_grub_setting(medium: &Path, words: &str) -> bool {
    let (_, bytes) = partition(medium, "kodo-boot");
    find_bytes(&bytes, words.as_bytes()).is_some()
}

fn find_bytes(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    let mut parts = bytes.windows(wanted.len());
    parts.position(|part| part == wanted)
}

fn overwrite(medium: &Path, at: u64, bytes: &[u8]) {
    let mut file = File::options().write(true).open(medium).expect("a medium");
    file.seek(SeekFrom::Start(at)).expect("a place");
    file.write_all(bytes).expect("written");
}

/// Replaces text in GRUB's settings, whose block has a fixed size.
fn set_grub_setting(medium: &Path, old: &str, new: &str) {
    let (start, bytes) = partition(medium, "kodo-boot");
    let at = find_bytes(&bytes, old.as_bytes()).expect("that setting");
    let mut rest = bytes[at..at + 512].to_vec();
    rest.splice(..old.len(), new.bytes());
    rest.truncate(512);
    overwrite(medium, start + at as u64, &rest);
}

#[test]
#[ignore = "long"]
fn a_new_slot_is_tried_and_a_bad_one_makes_way() {
    let place = MachineDir::new("slots");
    let medium = place.file("medium");
    set_grub_setting(&medium, "next=\nleft=0\n", "next=b\nleft=2\n");
    // The other slot is empty.
    place.assert_tries_slots(&["b", "a"]);
    assert!(has_grub_setting(&medium, "left=1"));

    let (_, good) = partition(&medium, "kodo-a");
    let (other, _) = partition(&medium, "kodo-b");
    overwrite(&medium, other, &good);
    place.assert_tries_slots(&["b"]);
    // Both attempts are used up, and the image in that slot was never confirmed as good.
    place.assert_tries_slots(&["a"]);

    let (first, _) = partition(&medium, "kodo-a");
    overwrite(&medium, first, &[0; 4096]);
    place.assert_tries_slots(&["a", "b"]);
}

/// The life of a disk: a new image, a power cut, and an image whose PID 1 cannot be executed.
#[test]
#[ignore = "long"]
fn a_node_keeps_a_good_image_and_returns_from_a_bad_one() {
    let place = MachineDir::new("updated");
    let medium = place.file("medium");
    let machine = place.start_and_wait(DISK);
    let new = kodo_tests_lab::disk(PAIR, "new");
    let (printed, done) = place.update(&new);
    assert!(done && printed.contains("is healthy"), "{printed}");
    assert!(has_grub_setting(&medium, "good=b\nnext=\n"), "confirmed without another boot");
    let (printed, done) = place.update(&new);
    assert!(done && printed.contains("already"), "{printed}");

    drop(machine);
    let machine = place.start_and_wait(DISK);
    assert!(place.console_has("kodo: slot b") && !place.console_has("on trial"));

    let (printed, done) = place.update(&kodo_tests_lab::broken_disk());
    assert!(!done && printed.contains("rolled back to its old image"), "{printed}");
    assert!(has_grub_setting(&medium, "good=b\nnext=\n"));
    place.wait_serving(machine);
}

/// The previous release left this image on trial after one good boot. It panics from then on.
#[test]
#[ignore = "long"]
fn an_image_that_was_well_once_makes_way() {
    let place = MachineDir::new("well-once");
    let medium = place.file("medium");
    let bad = kodo_tests_lab::broken_disk();
    let (_, bad) = partition(&bad, "kodo-a");
    let (other, _) = partition(&medium, "kodo-b");
    overwrite(&medium, other, &bad);
    set_grub_setting(&medium, "next=\nleft=0\n", "next=b\nleft=3\nproved=1\n");
    let _machine = place.start_and_wait(DISK);
    wait_until("the end of the trial", || has_grub_setting(&medium, "good=a\nnext=\n"));
}

/// The firmware boots from a controller that the image has no driver for. The same medium appears
/// on USB 10 s after the node has started, at every boot.
#[test]
#[ignore = "long"]
fn an_update_waits_for_a_disk_that_appears_late() {
    const LATE: Duration = Duration::from_secs(10);
    const STARTED: &str = "node1 of cluster web";
    let new = kodo_tests_lab::disk(PAIR, "new");
    let place = MachineDir::new("late");
    let medium = place.file("medium");
    let port = free_port();
    let devices = format!(
        "-device am53c974 -device scsi-hd,drive=medium,share-rw=on,bootindex=1 -device qemu-xhci \
         -monitor tcp:127.0.0.1:{port},server=on,wait=off"
    );
    let _machine = place.start_and_wait(&devices);
    let mut monitor = TcpStream::connect(("127.0.0.1", port)).expect("QEMU's monitor");
    let (printed, done) = std::thread::scope(|scope| {
        let update = scope.spawn(|| place.update(&new));
        for boot in 1..=2 {
            wait_until("the node's start", || place.count(STARTED) == boot);
            std::thread::sleep(LATE);
            assert!(!update.is_finished(), "the command did not wait for the disk");
            let drive = format!("if=none,id=late{boot},format=raw,file.locking=off");
            let drive = format!("drive_add 0 {drive},file.filename={}", medium.display());
            let device = format!("device_add usb-storage,id=usb,drive=late{boot}");
            writeln!(monitor, "{drive}\n{device}").expect("QEMU's monitor");
            if boot == 1 {
                wait_until("the reboot", || place.count("kodo: slot b") > 0);
                writeln!(monitor, "device_del usb").expect("QEMU's monitor");
            }
        }
        update.join().expect("the command ran")
    });
    assert!(done && printed.matches("looks for its boot disk").count() == 2, "{printed}");
    assert!(has_grub_setting(&medium, "good=b\nnext=\n"));
}

/// The writes that QEMU's `blklogwrites` recorded: the offset and the data of each.
fn recorded_writes(record: &Path) -> Vec<(usize, Vec<u8>)> {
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
    // The first sector has the number of entries. Each entry is a sector, followed by its data.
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
    let place = MachineDir::new("recorded");
    let medium = place.file("medium");
    let mut disk = std::fs::read(&medium).expect("a medium");
    let machine = place.start_and_wait(RECORDED_DISK);
    let (printed, done) = place.update(&kodo_tests_lab::disk(PAIR, "new"));
    assert!(done, "{printed}");
    assert!(has_grub_setting(&medium, "good=b\nnext=\n"));
    drop(machine);

    let (settings, block) = partition(&medium, "kodo-boot");
    let (slot, new) = partition(&medium, "kodo-b");
    let block = find_bytes(&block, b"# GRUB Environment Block");
    let at = |place: u64| usize::try_from(place).expect("a small disk");
    let settings = at(settings) + block.expect("the settings");
    let slot = at(slot);
    let after = MachineDir::new("power-cut");
    let mut seen = BTreeSet::new();
    let writes = recorded_writes(&place.file("writes"));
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
            after.assert_serves(Firmware::Bios, DISK);
        }
    }
    let all = [("a", false), ("a", true), ("b", true)];
    assert_eq!(seen, all.map(|(slot, there)| (slot.to_owned(), there)).into());
}

/// The stick has partitions with the same names, and the nodes of another cluster.
#[test]
#[ignore = "long"]
fn a_stick_that_was_left_in_the_machine_is_not_written_to() {
    let place = MachineDir::new("with-stick");
    let stick = place.file("stick");
    let other = std::fs::read(kodo_tests_lab::disk(THREE, "three")).expect("an image");
    std::fs::write(&stick, &other).expect("a stick");
    let both = format!(
        "{DISK},bootindex=1 -drive if=none,id=stick,format=raw,file={} \
         -device qemu-xhci -device usb-storage,drive=stick,bootindex=2",
        stick.display()
    );
    let _machine = place.start_and_wait(&both);
    let (printed, done) = place.update(&kodo_tests_lab::disk(PAIR, "new"));
    assert!(done, "{printed}");
    assert!(has_grub_setting(&place.file("medium"), "good=b\nnext=\n"));
    assert!(std::fs::read(&stick).expect("a stick") == other, "it was written to");
}

/// The NICs were replaced, and the cluster file was not updated.
#[test]
#[ignore = "long"]
fn a_machine_is_known_by_its_serial_number() {
    const NUMBERED: FileEdits = &[
        ("mac = \"52:54:00:00:01:01\"", "order = 1"),
        ("mac = \"52:54:00:00:01:02\"", "order = 2"),
        ("name = \"node1\"\n", "name = \"node1\"\nserial_number = \"CZ31234\"\n"),
    ];
    let image = kodo_tests_lab::disk(PAIR.with(NUMBERED), "numbered");
    let medium = format!("{DISK} -smbios type=1,serial=CZ31234");
    MachineDir::of(&image, "numbered-machine").assert_serves(Firmware::Bios, &medium);
}

/// The disk is signed with a key that the firmware does not trust.
#[test]
#[ignore = "long"]
fn a_foreign_disk_is_refused_by_secure_boot() {
    let place = MachineDir::new("foreign");
    let medium = place.file("medium");
    let (start, mut esp) = partition(&medium, "kodo-esp");
    // Flips one bit of the first program that the firmware reads.
    let program = find_bytes(&esp, b"MZ").expect("a program");
    esp[program + 4096] ^= 1;
    overwrite(&medium, start, &esp);
    let _machine = place.start(Firmware::SecureBoot, DISK);
    wait_until("the firmware's refusal", || place.console_has("Access Denied"));
}
