//! Updates of a disk that is made of three files, with GRUB's part done by the test.

use std::fs;
use std::time::Duration;

use kodo_api::Trial;
use kodo_engine::Key;
use kodo_sealed::slot::{Label, PAGE, Uploads, seal, signer};

use super::disk::{ABANDONED, BootDisk, TRIES};
use super::settings::HEAD;
use crate::Outcome;

const OLD: &str = "00000000000000aa";
const NEW: &str = "00000000000000bb";
const THIRD: &str = "00000000000000cc";
const KEY: Key = Key([7; 32]);
const NOW: Duration = Duration::ZERO;

fn image(name: &str, key: &Key) -> Vec<u8> {
    let mut bytes = vec![1; 3 * PAGE];
    Label::write(&mut bytes, name, &signer(key));
    bytes
}

struct FileDisk(tempfile::TempDir);

impl FileDisk {
    /// A fresh disk and its first boot. `None` if the file system has no direct access.
    fn new() -> Option<(FileDisk, BootDisk)> {
        let files = FileDisk(tempfile::tempdir().unwrap());
        fs::write(files.path("a"), [image(OLD, &KEY), vec![0; 4 * PAGE]].concat()).unwrap();
        fs::write(files.path("b"), vec![0; 7 * PAGE]).unwrap();
        files.write_settings("good=a\nnext=\nleft=0\n");
        match files.open(OLD) {
            Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                kodo_tests_support::skip::skip("no direct access to files here");
                None
            }
            disk => Some((files, disk.unwrap().unwrap())),
        }
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write_settings(&self, text: &str) {
        let mut settings = [&[0; 2 * PAGE][..], HEAD, text.as_bytes()].concat();
        settings.resize(4 * PAGE, b'#');
        fs::write(self.path("boot"), settings).unwrap();
    }

    fn open(&self, image: &str) -> kodo_sys::Result<Option<BootDisk>> {
        let paths = ["a", "b", "boot"].map(|name| self.path(name));
        BootDisk::open([&paths[0], &paths[1], &paths[2]], image)
    }

    /// Counts a try and boots the slot that the settings select. Returns the image's name too.
    fn boot(&self) -> (String, BootDisk) {
        let path = self.path("boot");
        let text = fs::read_to_string(&path).unwrap();
        let value = |name| kodo_sys::cmdline::value(text.lines(), name).unwrap();
        let next = value("next");
        let left: u8 = value("left").parse().unwrap();
        let mut slot = value("good");
        if !next.is_empty() && left > 0 {
            let counted = text.replace(&format!("left={left}\n"), &format!("left={}\n", left - 1));
            fs::write(&path, counted).unwrap();
            slot = next;
        }
        let name = Label::read(&fs::read(self.path(slot)).unwrap()).unwrap().image;
        let mut disk = self.open(&name).unwrap().unwrap();
        disk.note_rollback().unwrap();
        (name, disk)
    }

    fn content(&self) -> [Vec<u8>; 3] {
        ["a", "b", "boot"].map(|name| fs::read(self.path(name)).unwrap())
    }
}

fn accepted() -> Uploads {
    Uploads { signers: vec![signer(&KEY)], plain: true, ..Uploads::default() }
}

fn send_page(disk: &mut BootDisk, now: Duration, name: &str, key: &Key, page: usize) -> Outcome {
    let at = (page * PAGE) as u64;
    let mut part = seal(&image(name, key)[page * PAGE..][..PAGE], at, &signer(key), [9; 12]);
    disk.write(now, at, &mut part, &accepted())
}

fn send(disk: &mut BootDisk, name: &str, key: &Key) -> Outcome {
    (0..3).try_for_each(|page| send_page(disk, NOW, name, key, page))?;
    disk.try_next()
}

/// A disk that has booted [`NEW`] for the first time.
fn on_trial() -> Option<(FileDisk, BootDisk)> {
    let (files, mut disk) = FileDisk::new()?;
    send(&mut disk, NEW, &KEY).unwrap();
    assert_eq!((disk.state().trial, disk.state().next), (Trial::Next, Some(NEW.to_owned())));
    let (name, disk) = files.boot();
    assert_eq!((&*name, disk.state().trial), (NEW, Trial::Running));
    Some((files, disk))
}

#[test]
#[ignore = "needs direct I/O"]
fn a_confirmed_image_is_never_on_trial_again() {
    let Some((files, mut disk)) = on_trial() else { return };
    disk.confirm().unwrap();
    for _ in 0..=TRIES {
        let (name, disk) = files.boot();
        assert_eq!((&*name, disk.state().trial), (NEW, Trial::None));
    }
}

#[test]
#[ignore = "needs direct I/O"]
fn an_image_that_hangs_is_rolled_back() {
    let Some((files, _)) = on_trial() else { return };
    for _ in 1..TRIES {
        assert_eq!(files.boot().0, NEW);
    }
    let (name, disk) = files.boot();
    let failed = disk.state().failed.unwrap();
    assert_eq!((&*name, &*failed.image), (OLD, NEW));
    assert!(failed.reason.contains("crashed or hung"));
}

#[test]
#[ignore = "needs direct I/O"]
fn the_reason_of_a_rollback_survives_reboots_until_it_is_cleared() {
    for confirmed in [false, true] {
        let Some((files, mut disk)) = on_trial() else { return };
        if confirmed {
            disk.confirm().unwrap();
        }
        assert!(
            disk.roll_back(format!("a=b \\\ngood=b\n{}", "ä".repeat(2000)), String::new()).unwrap()
        );
        for _ in 0..2 {
            let (name, disk) = files.boot();
            assert_eq!((&*name, disk.state().trial), (OLD, Trial::Returned));
            assert!(disk.state().failed.unwrap().reason.starts_with("a=b ??good=b?"));
        }
        files.boot().1.clear().unwrap();
        assert_eq!(files.boot().1.state().trial, Trial::None);
    }
}

#[test]
#[ignore = "needs direct I/O"]
fn a_foreign_image_changes_nothing() {
    let Some((files, mut disk)) = on_trial() else { return };
    disk.confirm().unwrap();
    let before = files.content();
    let refused = send(&mut disk, THIRD, &Key([8; 32])).unwrap_err();
    assert!(refused.to_string().contains("another cluster"), "{refused}");
    assert!(files.content() == before);
}

#[test]
#[ignore = "needs direct I/O"]
fn the_rollback_slot_is_kept_during_the_trial() {
    let Some((files, mut disk)) = on_trial() else { return };
    let before = files.content();
    assert!(send(&mut disk, THIRD, &KEY).unwrap_err().to_string().contains("on trial"));
    disk.clear().unwrap();
    assert!(files.content() == before);
}

#[test]
#[ignore = "needs direct I/O"]
fn a_second_upload_waits_for_the_first_one() {
    let Some((files, mut disk)) = FileDisk::new() else { return };
    send_page(&mut disk, NOW, NEW, &KEY, 0).unwrap();
    assert!(send(&mut disk, THIRD, &KEY).unwrap_err().to_string().contains("another update"));
    send_page(&mut disk, NOW, NEW, &KEY, 1).unwrap();
    send_page(&mut disk, NOW, NEW, &KEY, 0).expect("an interrupted upload begins again at once");
    send_page(&mut disk, ABANDONED, THIRD, &KEY, 0).unwrap();
    assert!(disk.try_next().is_err());
    assert_eq!(files.boot().0, OLD);
}

#[test]
#[ignore = "needs direct I/O"]
fn a_cleared_upload_is_not_booted() {
    let Some((files, mut disk)) = FileDisk::new() else { return };
    send(&mut disk, NEW, &KEY).unwrap();
    disk.clear().unwrap();
    assert_eq!(files.boot().0, OLD);
}

#[test]
#[ignore = "needs direct I/O"]
fn disk_of_an_earlier_release_takes_a_new_image() {
    let mut releases = kodo_tests_released::all();
    releases.retain(|release| release.disk.contains_key("kodo-a"));
    assert!(!releases.is_empty());
    for release in releases {
        let Some((files, _)) = FileDisk::new() else { return };
        for name in ["a", "b", "boot"] {
            release.disk[&format!("kodo-{name}")].write(files.path(name).as_ref()).unwrap();
        }
        let label = Label::read(&release.disk["kodo-a"].data[&0].to_vec()).expect(&release.commit);
        let mut disk = files.open(&label.image).unwrap().unwrap();
        assert_eq!((&*disk.state().slot, disk.state().trial), ("kodo-a", Trial::None));
        send(&mut disk, NEW, &KEY).unwrap();
        let mut disk = files.open(NEW).unwrap().unwrap();
        assert_eq!((&*disk.state().slot, disk.state().trial), ("kodo-b", Trial::Running));
        disk.confirm().unwrap();
        let settings = fs::read(files.path("boot")).unwrap();
        assert!(String::from_utf8_lossy(&settings).contains("good=b\nnext=\n"));
    }
}

/// The previous release wrote the slot and these settings.
#[test]
#[ignore = "needs direct I/O"]
fn an_upload_by_the_previous_release_is_tried_and_confirmed() {
    let Some((files, _)) = FileDisk::new() else { return };
    fs::write(files.path("b"), image(NEW, &KEY)).unwrap();
    files.write_settings("good=a\nnext=b\nleft=3\nproved=0\n");
    let (name, mut disk) = files.boot();
    assert_eq!((&*name, disk.state().trial), (NEW, Trial::Running));
    disk.confirm().unwrap();
    assert!(fs::read_to_string(files.path("boot")).unwrap().contains("good=b\nnext=\n"));
}

#[test]
#[ignore = "needs direct I/O"]
fn another_disk_is_left_alone() {
    let Some((files, _)) = FileDisk::new() else { return };
    assert!(files.open(NEW).unwrap().is_none());
}
