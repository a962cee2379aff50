//! Two replicas on loopback.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Shutdown, TcpStream};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};

use tempfile::TempDir;

use super::*;

const ROOM: u64 = 1 << 20;

/// Two replicas that know each other. The first one is the owner.
fn pair() -> (Replica, Replica, TempDir) {
    let home = tempfile::tempdir().unwrap();
    let [a, b] = [(); 2].map(|()| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
    let [at_a, at_b] = [&a, &b].map(|listener| vec![listener.local_addr().unwrap()]);
    let mut a = Replica::open(&home.path().join("a"), ROOM, a, at_b).unwrap();
    let b = Replica::open(&home.path().join("b"), ROOM, b, at_a).unwrap();
    a.run_round(Round::Take).unwrap();
    (a, b, home)
}

impl Replica {
    fn run_round(&mut self, round: Round) -> Result<u64> {
        self.round(round, &["secret".into()])
    }

    fn write(&self, name: impl AsRef<Path>, content: impl AsRef<[u8]>) {
        let file = self.current.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.current.join(name)).ok()
    }

    /// Runs the two rounds after which unchanged files become a version.
    fn publish_version(&mut self) {
        self.run_round(Round::Own).unwrap();
        self.run_round(Round::Own).unwrap();
    }

    /// Publishes this replica's files, lets `other` fetch them, and asserts that both are the same.
    fn sync_to(&mut self, other: &mut Replica) {
        self.publish_version();
        other.run_round(Round::Follow).unwrap();
        assert_eq!(other.scan().unwrap(), self.scan().unwrap());
    }
}

#[test]
fn files_links_and_deletions_arrive() {
    let (mut a, mut b, _home) = pair();
    a.write("pages/deep/index.html", "one");
    a.write("pages.old", "");
    a.write(scan::path(b"Gr\xfc\xdfe \n.txt"), "any name");
    a.write("large", vec![7; 3 * limits::CHUNK + 1]);
    symlink("/nowhere", a.current.join("link")).unwrap();
    fs::set_permissions(a.current.join("large"), fs::Permissions::from_mode(0o500)).unwrap();
    a.sync_to(&mut b);
    assert_eq!(b.read("pages/deep/index.html").as_deref(), Some("one"));

    let inode = |of: &Replica| fs::metadata(of.current.join("large")).unwrap().ino();
    let before = inode(&b);
    fs::remove_dir_all(a.current.join("pages")).unwrap();
    a.write("pages", "a file now");
    a.sync_to(&mut b);
    assert_eq!(b.read("pages").as_deref(), Some("a file now"));
    assert_eq!(inode(&b), before, "what is the same is not sent again");
}

#[test]
fn sticky_and_setgid_bits_arrive() {
    let (mut a, mut b, _home) = pair();
    a.write("sessions/one", "");
    fs::set_permissions(a.current.join("sessions"), fs::Permissions::from_mode(0o3770)).unwrap();
    a.sync_to(&mut b);
    assert_eq!(fs::metadata(b.current.join("sessions")).unwrap().mode() & 0o7777, 0o3770);
}

#[test]
fn a_version_arrives_whole_or_not_at_all() {
    let (mut a, mut b, _home) = pair();
    a.write("first", "1");
    a.write("second", "1");
    a.publish_version();
    a.write("second", "2");
    let error = b.run_round(Round::Follow).unwrap_err().to_string();
    assert_eq!(error, "127.0.0.1: \"second\" changed while it was copied");
    assert_eq!(b.read("first"), None);
    a.sync_to(&mut b);
}

#[test]
fn files_that_come_and_go_do_not_hold_the_others_back() {
    let (mut a, mut b, _home) = pair();
    ["changes", "goes", "stays"].iter().for_each(|name| a.write(name, "1"));
    a.publish_version();
    a.write("changes", "longer");
    fs::remove_file(a.current.join("goes")).unwrap();
    (0..limits::MISSES).for_each(|_| assert!(b.run_round(Round::Follow).is_err()));
    b.run_round(Round::Follow).unwrap();
    let found = ["changes", "goes", "stays"].map(|name| b.read(name));
    assert_eq!(found, [Some("longer".into()), None, Some("1".into())]);
    a.sync_to(&mut b);
}

#[test]
fn constantly_growing_file_is_copied() {
    let (mut a, mut b, _home) = pair();
    let mut log = fs::File::create(a.current.join("log")).unwrap();
    for _ in 0..=limits::MAX_UNSTABLE_ROUNDS {
        assert_eq!(b.read("log"), None);
        a.run_round(Round::Own).unwrap();
        log.write_all(b"x").unwrap();
        b.run_round(Round::Follow).unwrap();
    }
    assert_eq!(b.read("log").as_deref(), Some("xxxxxxxxxx"));
}

#[test]
fn a_new_owner_has_the_last_change() {
    let (mut a, mut b, _home) = pair();
    b.run_round(Round::Follow).unwrap();
    a.write("page", "last");
    a.run_round(Round::Release).unwrap();
    assert!(a.run_round(Round::Confirm).is_err());
    b.run_round(Round::Take).unwrap();
    a.run_round(Round::Confirm).unwrap();
    assert_eq!(b.read("page").as_deref(), Some("last"));
}

#[test]
fn an_owner_that_never_had_files_erases_nothing() {
    let (mut a, mut b, _home) = pair();
    b.write("page", "kept");
    b.run_round(Round::Release).unwrap();
    a.publish_version();
    b.run_round(Round::Follow).unwrap();
    assert_eq!(b.read("page").as_deref(), Some("kept"));
}

#[test]
fn oversized_directory_is_reported_and_the_last_version_stays() {
    let (mut a, mut b, _home) = pair();
    a.write("page", "one");
    a.sync_to(&mut b);
    a.write("page", vec![0; 2 << 20]);
    assert!(a.run_round(Round::Own).is_err() && b.run_round(Round::Follow).is_err());
    assert!(a.run_round(Round::Release).unwrap_err().to_string().contains("exceed `size`"));
    b.run_round(Round::Take).unwrap();
    b.sync_to(&mut a);
    assert_eq!(a.read("page").as_deref(), Some("one"));
}

#[test]
fn only_an_accepted_secret_gets_files() {
    let (mut a, mut b, _home) = pair();
    a.write("page", "one");
    a.publish_version();
    let hello = [&b"kodo sync 1\n"[..], &[0; 16]].concat();
    for bytes in [&b"GET / HTTP/1.0\r\n\r\n"[..], &[0xff; 4], &[0; 4]] {
        let mut foreign_host = TcpStream::connect(b.peers[0]).unwrap();
        foreign_host.write_all(&[&hello, bytes].concat()).unwrap();
        let mut answer = Vec::new();
        let _ = (foreign_host.shutdown(Shutdown::Write), foreign_host.read_to_end(&mut answer));
        assert!(answer.len() <= hello.len());
    }
    let new = ["new".into()];
    assert!(b.round(Round::Follow, &new).is_err());
    a.round(Round::Own, &["secret", "new"].map(Secret::from)).unwrap();
    b.round(Round::Follow, &new).unwrap();
    assert_eq!(b.read("page").as_deref(), Some("one"));
}

#[test]
fn no_path_leaves_the_directory() {
    let (mut a, mut b, home) = pair();
    let outside = home.path().join("b/out");
    for name in ["../out", "up/out", outside.to_str().unwrap(), "..", ""] {
        let link = (b"up".to_vec(), Entry::Link { target: b"..".to_vec() });
        a.adopt(1, [link, (name.into(), Entry::Directory { mode: 0o755 })].into()).unwrap();
        *a.server.offer() = a.version.clone();
        let error = b.run_round(Round::Follow).unwrap_err().to_string();
        assert!(error.ends_with("not that of a directory") && !outside.exists(), "{name}: {error}");
    }
}

/// A host in the path connects the caller to another port, with or without the marks of this
/// release.
#[test]
fn diverted_connection_gets_no_files() {
    let (mut a, mut b, _home) = pair();
    a.write("page", "one");
    a.publish_version();
    let target = b.peers[0];
    for change in [0, 1] {
        let relay = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        b.peers = vec![relay.local_addr().unwrap()];
        let pass = move |mut from: TcpStream, mut to: TcpStream| {
            let mut hello = [0; 28];
            from.read_exact(&mut hello)?;
            hello[12] ^= change;
            std::io::copy(&mut hello.chain(from), &mut to)?;
            to.shutdown(Shutdown::Write)
        };
        thread::spawn(move || {
            for caller in relay.incoming().flatten() {
                let server = TcpStream::connect(target).unwrap();
                for (from, to) in
                    [(caller.try_clone().unwrap(), server.try_clone().unwrap()), (server, caller)]
                {
                    thread::spawn(move || pass(from, to));
                }
            }
        });
        assert!(b.run_round(Round::Follow).is_err());
        assert_eq!(b.read("page"), None);
    }
}
