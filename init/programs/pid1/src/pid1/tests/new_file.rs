//! A new cluster file on its way through the loop: from an operator, another node or the disk.

use kodo_api::{Applied, Install};
use kodo_config::ChangeSet;
use kodo_config::files::File;
use kodo_node::io::{Action, ServiceId};
use kodo_processes::files::{Candidate, FromFiles, Report, ToFiles};
use kodo_processes::svc::Readiness;

use super::*;

/// A file that an operator sent, with the channels to follow it.
struct Sent {
    admin: Channel,
    reader: Channel,
}

impl Bench {
    /// The channel of the files helper, which the loop has just asked the svc helper to start.
    fn files_helper(&self) -> Channel {
        let request = core::iter::from_fn(|| next(&self.svc))
            .find(|(request, _)| matches!(request, ToSvc::Start(Process::Files)));
        Channel::from_fd(request.unwrap().1.unwrap())
    }

    /// Sends a file as the admin process does.
    fn send(&mut self, admin: &Channel, token: u32, sealed: &[u8]) {
        let memory = memory(sealed);
        let file = relay::ToNode::File {
            token: Token(token),
            operator: "ada".try_into().unwrap(),
            stage: true,
        };
        send(admin, &file, Some(memory.as_fd())).unwrap();
        self.turn();
    }

    /// Sends a changed file and returns the channel of its reader, and the file's hash.
    fn sent(&mut self, change: (&str, &str)) -> (Sent, u64) {
        let admin = self.admin();
        let (_, old) = gathered(&CLUSTER);
        let (bundle, new) = gathered(&CLUSTER.replace(change.0, change.1));
        let sealed = bundle.seal(&new.keys[0], &[old.file_hash()], [1; 12]).unwrap();
        self.send(&admin, 7, &sealed);
        let reader = self.child(Process::Reader);
        (Sent { admin, reader }, new.file_hash())
    }
}

fn memory(bytes: &[u8]) -> OwnedFd {
    let mut file = std::fs::File::from(kodo_sys::memory::anonymous(c"test").unwrap());
    std::io::Write::write_all(&mut file, bytes).unwrap();
    file.into()
}

/// The result of a file for the operator.
fn verdict(admin: &Channel) -> Option<Result<relay::FileRead, kodo_api::FileRefused>> {
    match next(admin) {
        Some((relay::FromNode::File { verdict, .. }, None)) => Some(verdict),
        _ => None,
    }
}

/// Does the reader's work.
fn read(reader: Channel) -> Channel {
    let mut link = kodo_processes::channel::Link::new(reader);
    kodo_worker::reader::answer(&mut link).unwrap();
    Channel::from_fd(link.into_fd())
}

#[test]
fn a_file_passes_through_unread_and_everybody_goes_over_to_it_at_once() {
    let mut bench = Bench::new();
    let (sent, hash) = bench.sent(("name = \"ada\"", "name = \"bob\""));
    // Only one file at a time.
    bench.send(&sent.admin, 8, b"anything");
    assert_eq!(verdict(&sent.admin), Some(Err(kodo_api::FileRefused::Busy)));
    let _reader = read(sent.reader);
    bench.turn();
    let published = verdict(&sent.admin).unwrap().unwrap();
    assert_eq!((published.hash, published.staged), (hash, true));
    assert_eq!(
        published.changes,
        ["admin token ada: gone, was valid", "admin token bob: new, valid"]
    );
    assert!(next::<ToSvc>(&bench.svc).is_none(), "nothing changed yet");

    bench.pid1.adopted(hash);
    let Some((ToSvc::Setup, Some(list))) = next(&bench.svc) else { panic!("no services") };
    assert!(
        kodo_processes::channel::memory::decode::<(Vec<()>, kodo_sys::port_guard::Restrictions)>(
            list
        )
        .unwrap()
        .0
        .is_empty()
    );
    let admin = &sent.admin;
    let Some((relay::FromNode::Setup, Some(setup))) = next(admin) else {
        panic!("no new settings")
    };
    let (config, engine): relay::Setup = kodo_processes::channel::memory::decode(setup).unwrap();
    assert_eq!(config.tokens[0].name, "bob");
    assert!(engine.keys.is_empty(), "the child gets no key");
    // Other nodes of this image get the change from the admin process.
    let Some((relay::FromNode::Active(active), Some(kept))) = next(admin) else {
        panic!("no change for others");
    };
    assert_eq!((active.file, active.number), (hash, 1));

    let mut other = Bench::new();
    let admin = other.admin();
    let handed = relay::ToNode::Handed { token: Token(3), node: "node2".try_into().unwrap() };
    send(&admin, &handed, Some(kept.as_fd())).unwrap();
    other.turn();
    let _reader = read(other.child(Process::Reader));
    other.turn();
    assert_eq!(other.pid1.changes.cluster_file.active, active);
}

#[test]
fn new_pages_alone_are_served_at_once() {
    let text = format!(
        "{}[[service]]\nname = \"web\"\nkind = \"builtin\"\nport = 80\nfiles = \"site\"\n\
         [[group]]\nname = \"www\"\nmembers = [\"web\"]\n",
        *CLUSTER
    );
    let mut bench = Bench::of(&text, None);
    bench.pid1.changes.cluster_file.active.files = [("web".to_owned(), 1)].into();
    let admin = bench.admin();
    let (bundle, cluster) = gathered(&text);
    let page = File { path: "index.html".to_owned(), mode: 0o644, content: b"new".to_vec() };
    let update =
        ChangeSet { number: Some(4), bundle, files: [("web".to_owned(), vec![page])].into() };
    let sealed = update.seal(&cluster.keys[0], &[cluster.file_hash()], [1; 12]);
    bench.send(&admin, 7, &sealed.unwrap());
    let _reader = read(bench.child(Process::Reader));
    bench.turn();
    let published = verdict(&admin).unwrap().unwrap();
    assert_eq!(published.changes, ["service web: files differ (1 in all)"]);
    let files = bench.files_helper();
    assert!(matches!(next(&files), Some((ToFiles::Activate { serial: 1, .. }, Some(_)))));
    assert!(next::<ToSvc>(&bench.svc).is_none(), "nothing else changed");
    let Some((relay::FromNode::Active(active), Some(_))) = next(&admin) else {
        panic!("others do not hear of it");
    };
    assert_eq!((active.file, active.number), (cluster.file_hash(), 4));
    assert_eq!(active.files["web"], 1, "not installed yet");

    // A service that starts now waits for its files.
    let spawn = Action::Spawn(ServiceId(0), kodo_engine::surface::Reason::Start);
    assert!(bench.pid1.hold_for_files(Token(70), &spawn));
    // It waits for as long as they make progress. The stop of another service does not end that.
    assert!(!bench.pid1.hold_for_files(Token(72), &Action::Kill(ServiceId(1))));
    let report_progress = |bench: &mut Bench, install, progress| {
        let applied = Applied { install, progress, ..Applied::default() };
        let report = Report { serial: 1, applied, ..Report::default() };
        send_message(&files, &FromFiles::Report(report)).unwrap();
        bench.turn();
    };
    let sent_start = |bench: &Bench, token| {
        let mut sent = core::iter::from_fn(|| next(&bench.svc));
        sent.any(|(request, _)| matches!(request, ToSvc::Act(sent, _) if sent == Token(token)))
    };
    let waits = |bench: &mut Bench, seconds| {
        bench.pid1.watch_files(kodo_sys::clock::boottime() + Duration::from_secs(seconds));
        bench.pid1.loads_files()
    };
    report_progress(&mut bench, Install::Working, 1);
    assert!(waits(&mut bench, 20) && !sent_start(&bench, 70));
    assert!(!waits(&mut bench, 35) && sent_start(&bench, 70));
    report_progress(&mut bench, Install::Working, 1);
    assert!(!waits(&mut bench, 0));
    report_progress(&mut bench, Install::Missing, 2);
    assert!(bench.pid1.hold_for_files(Token(70), &spawn));
    let report = Report { serial: 1, digests: [("web".to_owned(), 2)].into(), ..Report::default() };
    send_message(&files, &FromFiles::Report(report)).unwrap();
    bench.turn();
    assert!(matches!(next(&bench.svc), Some((ToSvc::Act(Token(70), _), None))));
    assert_eq!(bench.pid1.changes.cluster_file.active.files["web"], 2);

    // It may miss a reload signal until it is up.
    send_message(&files, &FromFiles::Reload(ServiceId(0))).unwrap();
    bench.turn();
    assert!(matches!(next(&bench.svc), Some((ToSvc::Reload(..), None))));
    for (days, reloads) in [(Some(9), true), (None, false)] {
        send_message(&bench.svc, &FromSvc::Reloaded(ServiceId(0), Some(Readiness::Handles)))
            .unwrap();
        bench.turn();
        bench.pid1.changes.files.probing(Token(71), ServiceId(0));
        if let Some(days) = days {
            bench.pid1.changes.files.certificate_expires(ServiceId(0), days);
        }
        bench.pid1.observe(&Input::Probed(Token(71), Ok(0)));
        bench.pid1.drive_reloads(kodo_sys::clock::boottime());
        assert_eq!(matches!(next(&bench.svc), Some((ToSvc::Reload(..), None))), reloads);
        assert_eq!(
            bench.pid1.changes.cluster_file.active.applied.certificates.get("web"),
            days.as_ref()
        );
    }

    // A trial gets its verdict.
    let candidate =
        Candidate { offer: 7, id: ServiceId(0), check: None, versions: Vec::new(), reloads: true };
    bench.pid1.try_service(kodo_processes::channel::memory::encode(&candidate).ok());
    let last = core::iter::from_fn(|| next::<ToFiles>(&files)).last().map(|(message, _)| message);
    assert_eq!(last, Some(ToFiles::Passed(7, ServiceId(0), Default::default())));
}

#[test]
fn check_that_ends_after_its_subject_was_removed_raises_no_fault() {
    use kodo_api::Reason;

    let service =
        "[[service]]\nname = 'web'\nkind = 'builtin'\n[[group]]\nname = 'www'\nmembers = ['web']";
    let mut bench = Bench::of(&format!("{}{service}", *CLUSTER), None);
    bench.pid1.set_fault(Reason::Bmc, "node2", Some("no answer"));
    bench.pid1.set_fault(Reason::ServiceFailing, "web", Some("it exits"));
    assert!(bench.pid1.faults.has(Reason::ServiceFailing, "web"));
    assert!(!bench.pid1.faults.has(Reason::Bmc, "node2"));
}

#[test]
fn what_no_token_depends_on_leaves_the_api_alone() {
    let mut bench = Bench::new();
    let (sent, hash) = bench.sent(("split_brain", "drills = true\nsplit_brain"));
    let _reader = read(sent.reader);
    bench.turn();
    assert!(verdict(&sent.admin).unwrap().unwrap().staged);
    bench.pid1.adopted(hash);
    assert!(matches!(next(&bench.svc), Some((ToSvc::Setup, Some(_)))));
    assert!(next::<ToSvc>(&bench.svc).is_none());
}

#[test]
fn a_reader_that_gives_no_answer_changes_nothing_and_the_next_file_is_read() {
    let mut bench = Bench::new();
    let (sent, _) = bench.sent(("split_brain", "drills = true\nsplit_brain"));
    // The reader hangs, and is killed in the end.
    bench.pid1.supervise(clock::boottime() + Duration::from_secs(15));
    assert!(next::<ToSvc>(&bench.svc).is_none(), "a busy node needs that long");
    bench.pid1.supervise(clock::boottime() + Process::Reader.spec().deadline().unwrap());
    assert!(matches!(bench.asked(), ToSvc::Kill(Process::Reader)));
    let ended = FromSvc::ChildEnded(Process::Reader, "signal 9".into());
    send_message(&bench.svc, &ended).unwrap();
    bench.turn();
    assert_eq!(verdict(&sent.admin), Some(Err(kodo_api::FileRefused::Unread)));
    assert!(bench.started().is_empty(), "it does not start by itself");

    bench.send(&sent.admin, 9, b"no file at all");
    let _reader = read(bench.child(Process::Reader));
    bench.turn();
    match verdict(&sent.admin) {
        Some(Err(kodo_api::FileRefused::Wrong(why))) => {
            assert!(why.contains("kodo apply"), "{why}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_node_begins_with_the_file_that_its_disk_kept() {
    let (_, image) = gathered(&with_disk());
    let text =
        with_disk().replace("6578616d", "00112233").replace("name = \"ada\"", "name = \"bob\"");
    let (bundle, next_file) = gathered(&text);
    let update = ChangeSet { number: Some(1), bundle, files: std::collections::BTreeMap::new() };
    let sealed = update.keep(&image.keys[0], image.file_hash(), [1; 12]);
    for (sealed, begins) in [(sealed.unwrap(), true), (b"damaged".to_vec(), false)] {
        let (mut bench, disk) = Bench::with_disk();
        send(&disk, &found(), Some(memory(&sealed).as_fd())).unwrap();
        bench.turn();
        assert!(next::<ToDisk>(&disk).is_none(), "the tables wait for the file");
        let _reader = read(bench.child(Process::Reader));
        bench.turn();
        let written = next::<ToDisk>(&disk);
        assert!(matches!(written, Some((ToDisk::Write { serial: 1, .. }, None))));
        let running = bench.pid1.changes.cluster_file.active.file;
        assert_eq!(running == next_file.file_hash(), begins);
        assert_eq!(running == image.file_hash(), !begins);
        let lines = bench.lines();
        let refused = lines.iter().any(|line| line.contains("is not used: it was applied"));
        assert_eq!(refused, !begins, "{lines:?}");
    }
}

/// A change for nodes of the image with a state partition, as nodes keep it.
fn kept(number: u64, operator: &str) -> (Vec<u8>, u64) {
    let (_, image) = gathered(&with_disk());
    let (bundle, file) = gathered(&with_disk().replace("\"ada\"", &format!("{operator:?}")));
    let sealed =
        ChangeSet::without_files(number, &bundle).keep(&image.keys[0], image.file_hash(), [1; 12]);
    (sealed.unwrap(), file.file_hash())
}

fn offer_as_peer(bench: &mut Bench, admin: &Channel, sealed: &[u8]) {
    let handed = relay::ToNode::Handed { token: Token(3), node: "node2".try_into().unwrap() };
    send(admin, &handed, Some(memory(sealed).as_fd())).unwrap();
    bench.turn();
}

/// Hands a change over to a node whose disk is late.
fn hand_over(bench: &mut Bench, admin: &Channel, sealed: &[u8]) -> Channel {
    bench.pid1.storage.partition.overdue = true;
    offer_as_peer(bench, admin, sealed);
    bench.child(Process::Reader)
}

#[test]
fn update_from_a_peer_waits_for_the_stored_one() {
    let (mut bench, _disk) = Bench::with_disk();
    let admin = bench.admin();
    offer_as_peer(&mut bench, &admin, &kept(1, "bob").0);
    assert_eq!(verdict(&admin), Some(Err(kodo_api::FileRefused::Busy)));
}

#[test]
fn update_from_a_peer_before_the_drivers_are_loaded_is_stored_when_the_disk_is_found() {
    let (mut bench, disk) = Bench::with_disk();
    let admin = bench.admin();
    let _reader = read(hand_over(&mut bench, &admin, &kept(1, "bob").0));
    bench.turn();
    let files = bench.files_helper();
    bench.settle();
    assert!(matches!(next(&disk), Some((ToDisk::Find(_), None))), "it exits on any other request");
    send_message(&disk, &found()).unwrap();
    bench.turn();
    let last = core::iter::from_fn(|| next::<ToFiles>(&files)).last();
    assert!(matches!(last, Some((ToFiles::Partition(Some(_)), None))));
}

#[test]
fn newer_of_the_updates_from_peer_and_disk_wins_when_they_arrive_together() {
    for (on_disk, winner) in [(1, "bob"), (3, "eve")] {
        let (mut bench, disk) = Bench::with_disk();
        let admin = bench.admin();
        let reader = hand_over(&mut bench, &admin, &kept(2, "bob").0);
        send(&disk, &found(), Some(memory(&kept(on_disk, "eve").0).as_fd())).unwrap();
        bench.turn();
        let _reader = read(reader);
        send_message(&bench.svc, &FromSvc::ChildEnded(Process::Reader, "exit status 0".into()))
            .unwrap();
        bench.turn();
        let mut requests = core::iter::from_fn(|| next(&bench.svc));
        let started =
            requests.find(|(request, _)| matches!(request, ToSvc::Start(Process::Reader)));
        let _reader = read(Channel::from_fd(started.unwrap().1.unwrap()));
        bench.turn();
        assert_eq!(bench.pid1.changes.cluster_file.active.file, kept(0, winner).1);
    }
}

#[test]
fn missing_optional_partition_is_no_fault_and_a_late_one_is_used() {
    let (mut bench, disk) = Bench::with_disk();
    bench.pid1.storage.partition.optional = true;
    let state = |bench: &Bench| kodo_api::Status::from(&bench.pid1.node.status()).nodes[0].disk;
    assert_eq!(state(&bench), kodo_api::Disk::None, "a node that boots is still looking for it");
    bench.pid1.watch_partition(bench.pid1.machine.start() + Duration::from_secs(15));
    assert!(bench.lines().iter().any(|line| line.contains("no state partition so far")));
    assert_eq!(state(&bench), kodo_api::Disk::None);
    send_message(&disk, &found()).unwrap();
    bench.turn();
    assert!(matches!(next(&disk), Some((ToDisk::Write { serial: 1, .. }, None))));
}
