//! The real `mke2fs` and `mkfs.xfs`, on sparse files.

use std::cell::Cell;
use std::os::unix::fs::FileExt as _;

use tempfile::NamedTempFile;

use super::*;

const SIZE: u64 = 400 << 20;
const KINDS: [FileSystem; 2] = [FileSystem::Ext4, FileSystem::Xfs];

/// A partition of zeroes.
pub(in crate::helpers::volume) struct Image {
    file: NamedTempFile,
    pub(in crate::helpers::volume) disk: Disk,
}

impl Image {
    /// `None` if this host cannot run the test.
    pub(in crate::helpers::volume) fn new(size: u64) -> Option<Image> {
        let file = NamedTempFile::new().unwrap();
        let tools = ["/usr/sbin/mke2fs", "/usr/sbin/mkfs.xfs"].map(Path::new);
        match file.as_file().set_len(size).and_then(|()| Disk::open(file.path())) {
            Ok(disk) if tools.iter().all(|tool| tool.exists()) => Some(Image { file, disk }),
            _ => {
                kodo_tests_support::skip::skip(
                    "needs e2fsprogs, xfsprogs, and direct I/O on large files",
                );
                None
            }
        }
    }

    pub(in crate::helpers::volume) fn formatted(kind: FileSystem) -> Option<Image> {
        let image = Image::new(SIZE)?;
        mark_new(&image.disk).unwrap();
        assert_eq!(image.ensure(kind), (true, true));
        Some(image)
    }

    pub(in crate::helpers::volume) fn path(&self) -> &Path {
        self.file.path()
    }

    pub(in crate::helpers::volume) fn write(&self, offset: u64, bytes: &[u8]) {
        self.file.as_file().write_all_at(bytes, offset).unwrap();
    }

    fn found(&self) -> VolumeContent {
        examine(&self.disk, self.disk.size().unwrap()).unwrap()
    }

    /// Whether there is a file system afterwards, and whether its creation was logged.
    fn ensure(&self, kind: FileSystem) -> (bool, bool) {
        let logged = Cell::new(false);
        (ensure(self.path(), kind, |_| logged.set(true)).is_ok(), logged.get())
    }
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn file_system_is_created_once_with_4k_sectors() {
    for kind in KINDS {
        let Some(image) = Image::formatted(kind) else { return };
        let VolumeContent::FileSystem(found) = image.found() else { panic!("no {kind:?}") };
        assert_eq!((found.kind, found.size, found.sector), (kind, SIZE - END_BYTES, 4096));
        let before = image.disk.read(0).unwrap();
        assert_eq!(image.ensure(kind), (true, false));
        assert_eq!(image.disk.read(0).unwrap().0, before.0);
    }
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn zeroes_without_a_mark_are_not_formatted() {
    let Some(image) = Image::new(SIZE) else { return };
    assert_eq!(image.ensure(FileSystem::Ext4), (false, false));
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn overwritten_start_is_damage_and_never_formatted() {
    for kind in KINDS {
        for (byte, length) in [(0, 5120), (0, 1 << 20), (0, 10 << 20), (0x5a, 1 << 20)] {
            let Some(image) = Image::formatted(kind) else { return };
            image.write(0, &vec![byte; length]);
            assert_eq!(image.found(), VolumeContent::Damaged, "{kind:?}, {length} times {byte}");
            assert_eq!(image.ensure(kind), (false, false));
            assert!(!is_blank(&image.disk).unwrap());
        }
    }
}

/// Release 96f91c0 formatted the whole device with the defaults, and left no mark.
#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn volume_of_an_older_release_opens_and_is_protected() {
    let commands: [(_, _, &[&str]); 2] = [
        (FileSystem::Ext4, "usr/sbin/mke2fs", &["-q", "-F", "-t", "ext4", "-E", "nodiscard"]),
        (FileSystem::Xfs, "usr/sbin/mkfs.xfs", &["-q", "-f", "-K"]),
    ];
    for (kind, program, options) in commands {
        let Some(image) = Image::new(SIZE) else { return };
        run(program, &[options, &[&*image.path().to_string_lossy()]].concat()).unwrap();
        assert_eq!(image.ensure(kind), (true, false));
        image.write(0, &vec![0; 10 << 20]);
        image.write(SIZE - END_BYTES, &vec![0; 1 << 20]);
        assert_eq!(image.ensure(kind), (false, false));
        assert!(has_backup(&image.disk, &[SIZE]).unwrap());
        assert!(!is_blank(&image.disk).unwrap());
    }
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn rewritten_superblock_does_not_hide_damage() {
    for kind in KINDS {
        let Some(image) = Image::formatted(kind) else { return };
        image.write(PAGE as u64, &vec![0; 1 << 20]);
        assert_eq!(image.found(), VolumeContent::Damaged, "{kind:?}");
    }
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn interrupted_mkfs_is_repeated() {
    for kind in KINDS {
        let Some(image) = Image::new(SIZE) else { return };
        image.disk.write_page_containing(mark_offset(SIZE), &Page::of(UNFINISHED)).unwrap();
        mkfs(image.path(), kind, mark_offset(SIZE)).unwrap();
        // All but the superblock, which comes last.
        image.write(0, &[0; PAGE]);
        assert_eq!(image.ensure(kind), (true, true), "{kind:?}");
        assert!(page_equals(&image.disk, mark_offset(SIZE), &[]).unwrap(), "the mark is removed");
    }
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn stale_mark_does_not_format_a_complete_file_system() {
    let Some(image) = Image::formatted(FileSystem::Ext4) else { return };
    image.disk.write_page_containing(mark_offset(SIZE), &Page::of(UNFINISHED)).unwrap();
    assert_eq!(image.ensure(FileSystem::Ext4), (true, false));
    image.write(0, &[0; PAGE]);
    assert_eq!(image.ensure(FileSystem::Ext4), (false, false));
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn file_that_looks_like_the_mark_is_left_alone() {
    let Some(image) = Image::new(SIZE) else { return };
    mkfs(image.path(), FileSystem::Ext4, SIZE).unwrap();
    for offset in [mark_offset(SIZE), SIZE - PAGE as u64] {
        image.disk.write_page_containing(offset, &Page::of(UNFINISHED)).unwrap();
    }
    assert_eq!(image.ensure(FileSystem::Ext4), (true, false));
    assert!(page_equals(&image.disk, mark_offset(SIZE), UNFINISHED).unwrap());
}

#[test]
#[ignore = "needs e2fsprogs and xfsprogs"]
fn other_contents_are_refused() {
    let Some(image) = Image::formatted(FileSystem::Xfs) else { return };
    let refused = ensure(image.path(), FileSystem::Ext4, |_| panic!("formatted")).unwrap_err();
    assert!(refused.contains("it contains xfs"), "{refused}");
    let Some(image) = Image::new(SIZE) else { return };
    image.write(512, b"LABELONE");
    assert_eq!(image.found(), VolumeContent::Unknown);
}

/// A sparse file of 17 TiB needs a file system that allows it.
#[test]
#[ignore = "needs direct I/O"]
fn volume_beyond_16_tib_is_examined() {
    const LARGE: u64 = 17 << 40;
    let Ok(file) = NamedTempFile::new_in("/dev/shm") else {
        return kodo_tests_support::skip::skip("no tmpfs");
    };
    let Ok(disk) = file.as_file().set_len(LARGE).and_then(|()| Disk::open(file.path())) else {
        return kodo_tests_support::skip::skip("needs direct I/O on tmpfs");
    };
    assert!(is_blank(&disk).unwrap());
    disk.write_page_containing(mark_offset(LARGE), &Page::of(UNFINISHED)).unwrap();
    assert!(!is_blank(&disk).unwrap());
    assert_eq!(examine(&disk, LARGE).unwrap(), VolumeContent::Unformatted);
}
