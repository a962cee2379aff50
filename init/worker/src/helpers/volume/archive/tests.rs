//! Transfers between directories of this host, with GNU tar as the other implementation.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, lchown, symlink};
use std::path::Path;
use std::process::Command;

use kodo_api::Direction;
use kodo_engine::Key;
use kodo_sealed::archive::{Answer, PIECE, Request, read_list};
use tempfile::TempDir;

use super::child::{Session, Setup, Stage, Step, Wish};
use super::staging::Staging;
use super::{pack, unpack};

const KEY: Key = Key([7; 32]);

fn shell(directory: &Path, script: &str) -> Vec<u8> {
    let done = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(done.status.success(), "{script}: {}", String::from_utf8_lossy(&done.stderr));
    done.stdout
}

/// Names, types, modes, owners, links, times and contents.
fn listing(directory: &Path) -> String {
    let script = "find . -mindepth 1 -name .kodo-import -prune -o -type d -printf '%p %m %U:%G\\n' \
        -o -printf '%p %y %m %U:%G %n %l %Ts\\n' -type f -exec cksum {} + | sort";
    String::from_utf8_lossy(&shell(directory, script)).into_owned()
}

fn volume() -> Option<TempDir> {
    if !kodo_tests_skip::require_root() {
        return None;
    }
    let volume = tempfile::tempdir().unwrap();
    let at = |name: &str| volume.path().join(name);
    let long = "x".repeat(150);
    fs::create_dir_all(at(&format!("db/{long}"))).unwrap();
    fs::write(at("db/table"), (0..=250).cycle().take(2 * PIECE + 1).collect::<Vec<u8>>()).unwrap();
    fs::write(at(&format!("db/{long}/empty")), "").unwrap();
    fs::hard_link(at(&format!("db/{long}/empty")), at("twin")).unwrap();
    symlink(format!("/outside/{long}"), at("link")).unwrap();
    lchown(at("link"), Some(3), Some(4)).unwrap();
    for (name, user, mode) in
        [("db", 5432, 0o2700), ("db/table", 3_000_000, 0o4640), ("twin", 0, 0)]
    {
        lchown(at(name), Some(user), Some(user + 1)).unwrap();
        fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    shell(volume.path(), "echo old > \"$(printf 'not\\377utf8')\"");
    Some(volume)
}

/// The operator's side of a session.
struct Operator {
    session: Session,
    first: u64,
    number: u64,
}

impl Operator {
    fn greet(direction: Direction, root: &Path) -> Operator {
        let setup = Setup { volume: "data".into(), direction, keys: vec![Key([1; 32]), KEY] };
        let mut session = Session::new(setup, root.to_owned());
        let hello = Request::Hello { answer: 9, volume: "data".into() };
        let step = Step { number: 0, stage: Stage::Running };
        assert!(session.exchange(&step, hello.seal(&Key([2; 32]), 0, [0; 12]).unwrap()).is_err());
        let answer = session.exchange(&step, hello.seal(&KEY, 0, [0; 12]).unwrap()).unwrap();
        let Some(Answer::Session(first)) = Answer::open(answer, &KEY, 9) else {
            panic!("no session")
        };
        assert_eq!(session.wish, Wish::Unproven);
        Operator { session, first, number: 0 }
    }

    /// Sends each request twice, as after a lost answer.
    fn ask(&mut self, request: &Request, stage: &Stage) -> Answer {
        self.number += 1;
        let serial = self.first.wrapping_add(self.number);
        let step = Step { number: self.number, stage: stage.clone() };
        let sealed = request.seal(&KEY, serial, [0; 12]).unwrap();
        let answer = self.session.exchange(&step, sealed.clone()).unwrap();
        assert!(
            [&sealed, &answer]
                .iter()
                .all(|bytes| !bytes.windows(8).any(|part| part == b"db/table")),
            "a name in clear text"
        );
        assert_eq!(self.session.exchange(&step, sealed).unwrap(), answer);
        Answer::open(answer, &KEY, serial).unwrap()
    }
}

fn export(root: &Path) -> Vec<u8> {
    let mut operator = Operator::greet(Direction::Export, root);
    let read = Request::Read { stop: true };
    assert_eq!(operator.ask(&read, &Stage::Running), Answer::Wait);
    assert_eq!(operator.session.wish, Wish::Hold);
    let mut archive = Vec::new();
    loop {
        match operator.ask(&read, &Stage::Held) {
            Answer::Piece { bytes, .. } => archive.extend(bytes),
            Answer::Wait => {}
            Answer::Done(summary) if !summary.changed => return archive,
            other => panic!("{other:?}"),
        }
    }
}

/// Plays the helper too. Returns the reason of a failure.
fn import(root: &Path, archive: &[u8]) -> Result<(), String> {
    let staging = Staging::create(root).unwrap();
    let mut operator = Operator::greet(Direction::Import, &staging.workplace());
    let mut pieces = archive.chunks(PIECE).peekable();
    let mut stage = Stage::Running;
    let result = loop {
        let request =
            pieces.peek().map_or(Request::Replace, |piece| Request::Write(piece.to_vec()));
        match operator.ask(&request, &stage) {
            Answer::Written => drop(pieces.next()),
            Answer::Done(_) => break Ok(()),
            Answer::Failed(why) => break Err(why),
            _ if operator.session.wish == Wish::Replace => {
                staging.commit().unwrap();
                assert!(staging.finish().unwrap());
                stage = Stage::Replaced(Ok(()));
            }
            _ => {}
        }
    };
    operator.session.close();
    assert!(!staging.has_leftovers());
    result
}

#[test]
#[ignore = "needs root"]
fn files_modes_and_owners_survive_in_both_directions() {
    let Some(original) = volume() else { return };
    let expected = listing(original.path());
    let ours = export(original.path());
    let scratch = tempfile::tempdir().unwrap();
    fs::write(scratch.path().join("a.tar"), &ours).unwrap();
    shell(scratch.path(), "mkdir x; tar -C x --numeric-owner -xpf a.tar");
    assert_eq!(listing(&scratch.path().join("x")), expected, "unpacked by GNU tar");

    let theirs =
        ["gnu", "pax"].map(|kind| shell(original.path(), &format!("tar --format={kind} -c .")));
    for archive in [&ours].into_iter().chain(&theirs) {
        let target = tempfile::tempdir().unwrap();
        shell(target.path(), "mkdir db; touch db/other stale");
        assert_eq!(import(target.path(), archive), Ok(()));
        assert_eq!(listing(target.path()), expected);
    }
}

#[test]
fn list_has_the_files_that_an_import_deletes() {
    let root = tempfile::tempdir().unwrap();
    shell(root.path(), "mkdir -p db/empty lost+found; echo 1234 > db/table; touch lost+found/1");
    let mut operator = Operator::greet(Direction::Export, root.path());
    let mut list = Vec::new();
    loop {
        match operator.ask(&Request::List, &Stage::Running) {
            Answer::Piece { bytes, .. } => list.extend(bytes),
            Answer::Wait => assert_eq!(operator.session.wish, Wish::List),
            Answer::Done(_) => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(read_list(&list).collect::<Vec<_>>(), [(Path::new("db/table"), 5)]);
}

fn with_long_name() -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    builder.append_data(&mut header, "a".repeat(5 << 20), std::io::empty()).unwrap();
    builder.into_inner().unwrap()
}

#[test]
#[ignore = "needs root"]
fn bad_archive_changes_nothing() {
    let Some(volume) = volume() else { return };
    let before = listing(volume.path());
    let scratch = tempfile::tempdir().unwrap();
    let tar = |script| shell(scratch.path(), script);
    let whole = tar("mkdir d; seq 100 > a; seq 9 > b; mkfifo f; truncate -s 1M s; tar -c a b");
    for (archive, reason) in [
        (whole[..1024].to_vec(), "truncated"),
        (whole[..600].to_vec(), "\"a\" is incomplete"),
        ([&whole[..], &whole].concat(), "data after its end"),
        (Vec::new(), "truncated"),
        (vec![0; 10240], "empty"),
        (tar("tar -c --no-recursion ."), "empty"),
        (tar("tar -cz a"), "not a tar archive"),
        (tar("tar -c a f"), "not a file, directory or link"),
        (tar("tar -cS --format=pax s"), "sparse"),
        (tar("cd d; tar -cP ../a"), "leads out"),
        (with_long_name(), "headers of an entry have more than 4 MB"),
    ] {
        let why = import(volume.path(), &archive).unwrap_err();
        assert!(why.contains(reason) && why.ends_with("unchanged"), "{reason}: {why}");
        assert_eq!(listing(volume.path()), before);
    }
}

#[test]
fn replayed_request_has_no_effect() {
    let root = tempfile::tempdir().unwrap();
    let [old, mut new] = [(); 2].map(|()| Operator::greet(Direction::Export, root.path()));
    let step = Step { number: 1, stage: Stage::Running };
    for serial in [old.first.wrapping_add(1), new.first.wrapping_add(2)] {
        let sealed = Request::Read { stop: true }.seal(&KEY, serial, [0; 12]).unwrap();
        assert!(new.session.exchange(&step, sealed).is_err());
    }
    assert_eq!(new.session.wish, Wish::Unproven);
}

#[test]
fn file_that_shrinks_during_an_export_is_reported_and_the_archive_is_well_formed() {
    /// Truncates the file once its header is written.
    struct Shrinks<'a>(&'a Path, Vec<u8>);
    impl std::io::Write for Shrinks<'_> {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            fs::write(self.0, "").and_then(|()| self.1.write(bytes))
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let [root, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let log = root.path().join("log");
    fs::write(&log, [1; 5000]).unwrap();
    let mut out = Shrinks(&log, Vec::new());
    let before = pack::survey(root.path()).unwrap();
    assert!(pack::pack(root.path(), before, &mut out).unwrap().changed);
    assert_eq!(unpack::unpack(&out.1[..], target.path()).unwrap().entries, 1);
}

#[test]
#[ignore = "needs root"]
fn interrupted_replacement_is_finished_from_every_step() {
    if !kodo_tests_skip::require_root() {
        return;
    }
    let steps = [
        "mv $n $s/ready",
        "mkdir $s/old; mv both $s/old",
        "mv stale $s/old; mv $s/ready $s/arriving",
        "mv $s/arriving/both .",
        "mv $s/arriving/fresh .; rmdir $s/arriving",
    ];
    for done in 0..=steps.len() {
        let volume = tempfile::tempdir().unwrap();
        let staging = Staging::create(volume.path()).unwrap();
        let start = "s=.kodo-import; w=$s/work; n=$w/new; mkdir $n; echo old | tee both > stale; echo new | tee $n/both > $n/fresh";
        shell(volume.path(), &[&[start], &steps[..done]].concat().join("\n"));
        staging.finish().unwrap();
        let expected = if done == 0 { "both:old\nstale:old\n" } else { "both:new\nfresh:new\n" };
        assert_eq!(shell(volume.path(), "grep . *"), expected.as_bytes(), "after {done} steps");
        assert!(staging.has_leftovers() && !staging.finish().unwrap());
    }
}

#[test]
#[ignore = "needs root"]
fn staging_directory_of_a_service_is_no_evidence() {
    if !kodo_tests_skip::require_root() {
        return;
    }
    let volume = tempfile::tempdir().unwrap();
    shell(volume.path(), "mkdir -m700 .kodo-import .kodo-import/ready; chown 1000 .kodo-import");
    assert!(Staging::find(volume.path()).is_none() && Staging::create(volume.path()).is_err());
}
