//! A new cluster file on its way through the loop: from an operator, another node or the disk.

use std::assert_matches;

use kodo_api::{Applied, Install};
use kodo_config::ChangeSet;
use kodo_config::files::File;
use kodo_node::io::{Action, ServiceId};
use kodo_processes::files::{FromFiles, Report, ToFiles, TrialCandidate};
use kodo_processes::svc::ReloadReadiness;

use super::*;

/// A file that an operator sent, with the channels to follow it.
struct SentFile {
    admin: Channel,
    reader: Channel,
}

impl Fixture {
    /// The channel of the files helper, which the loop has just asked the svc helper to start.
    fn files_helper(&self) -> Channel {
        let request = core::iter::from_fn(|| next(&self.svc))
            .find(|(request, _)| matches!(request, ToSvc::Start(Process::Files)));
        Channel::from_fd(request.unwrap().1.unwrap())
    }

    /// Sends a file as the admin process does.
    fn send_file(&mut self, admin: &Channel, token: u32, sealed: &[u8]) {
        let memory = memory(sealed);
        let file = relay::FromAdmin::File {
            token: Token(token),
            operator: "ada".try_into().unwrap(),
            stage: true,
        };
        send(admin, &file, Some(memory.as_fd())).unwrap();
        self.run_until_idle();
    }

    /// Sends a changed file and returns the channel of its reader, and the file's hash.
    fn send_changed_file(&mut self, change: (&str, &str)) -> (SentFile, u64) {
        let admin = self.take_admin_channel();
        let (_, old) = parse_cluster(&CLUSTER);
        let (bundle, new) = parse_cluster(&CLUSTER.replace(change.0, change.1));
        let sealed = bundle.seal(&new.keys[0], &[old.file_hash()], [1; 12]).unwrap();
        self.send_file(&admin, 7, &sealed);
        let reader = self.take_child_channel(Process::Reader);
        (SentFile { admin, reader }, new.file_hash())
    }
}

/// A memory file with these bytes.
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

/// Does the reader's work, and returns its channel so that it stays open.
fn run_reader(reader: Channel) -> Channel {
    let mut link = kodo_processes::channel::Link::new(reader);
    kodo_worker::reader::answer(&mut link).unwrap();
    Channel::from_fd(link.into_fd())
}

#[test]
fn new_file_is_staged_then_adopted_by_all_processes_and_peers() {
    let mut fixture = Fixture::new();
    let (sent, hash) = fixture.send_changed_file(("name = \"ada\"", "name = \"bob\""));
    // Only one file at a time.
    fixture.send_file(&sent.admin, 8, b"anything");
    assert_eq!(verdict(&sent.admin), Some(Err(kodo_api::FileRefused::Busy)));
    let _reader = run_reader(sent.reader);
    fixture.run_until_idle();
    let published = verdict(&sent.admin).unwrap().unwrap();
    assert_eq!((published.hash, published.staged), (hash, true));
    assert_eq!(
        published.changes,
        ["admin token ada: gone, was valid", "admin token bob: new, valid"]
    );
    assert!(next::<ToSvc>(&fixture.svc).is_none(), "nothing changed yet");

    fixture.pid1.handle_adopted(hash);
    let Some((ToSvc::Setup, Some(list))) = next(&fixture.svc) else { panic!("no services") };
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

    let mut other = Fixture::new();
    let admin = other.take_admin_channel();
    let handed = relay::FromAdmin::Handed { token: Token(3), node: "node2".try_into().unwrap() };
    send(&admin, &handed, Some(kept.as_fd())).unwrap();
    other.run_until_idle();
    let _reader = run_reader(other.take_child_channel(Process::Reader));
    other.run_until_idle();
    assert_eq!(other.pid1.changes.cluster_file.active, active);
}

#[test]
fn change_of_only_service_files_is_activated_at_once() {
    let text = format!(
        "{}[[service]]\nname = \"web\"\nkind = \"builtin\"\nport = 80\nfiles = \"site\"\n\
         [[group]]\nname = \"www\"\nmembers = [\"web\"]\n",
        *CLUSTER
    );
    let mut fixture = Fixture::of(&text, None);
    fixture.pid1.changes.cluster_file.active.files = [("web".to_owned(), 1)].into();
    let admin = fixture.take_admin_channel();
    let (bundle, cluster) = parse_cluster(&text);
    let page = File { path: "index.html".to_owned(), mode: 0o644, content: b"new".to_vec() };
    let update =
        ChangeSet { number: Some(4), bundle, files: [("web".to_owned(), vec![page])].into() };
    let sealed = update.seal(&cluster.keys[0], &[cluster.file_hash()], [1; 12]);
    fixture.send_file(&admin, 7, &sealed.unwrap());
    let _reader = run_reader(fixture.take_child_channel(Process::Reader));
    fixture.run_until_idle();
    let published = verdict(&admin).unwrap().unwrap();
    assert_eq!(published.changes, ["service web: files differ (1 in all)"]);
    let files = fixture.files_helper();
    assert_matches!(next(&files), Some((ToFiles::Activate { serial: 1, .. }, Some(_))));
    assert!(next::<ToSvc>(&fixture.svc).is_none(), "nothing else changed");
    let Some((relay::FromNode::Active(active), Some(_))) = next(&admin) else {
        panic!("others do not hear of it");
    };
    assert_eq!((active.file, active.number), (cluster.file_hash(), 4));
    assert_eq!(active.files["web"], 1, "not installed yet");

    // A service that starts now waits for its files.
    let spawn = Action::Spawn(ServiceId(0), kodo_engine::surface::ActionReason::Start);
    assert!(fixture.pid1.hold_for_files(Token(70), &spawn));
    // It waits for as long as they make progress. The stop of another service does not end that.
    assert!(!fixture.pid1.hold_for_files(Token(72), &Action::Kill(ServiceId(1))));
    let report_progress = |fixture: &mut Fixture, install, progress| {
        let applied = Applied { install, progress, ..Applied::default() };
        let report = Report { serial: 1, applied, ..Report::default() };
        send_message(&files, &FromFiles::Report(report)).unwrap();
        fixture.run_until_idle();
    };
    let sent_start = |fixture: &Fixture, token| {
        let mut sent = core::iter::from_fn(|| next(&fixture.svc));
        sent.any(|(request, _)| matches!(request, ToSvc::Act(sent, _) if sent == Token(token)))
    };
    let waits = |fixture: &mut Fixture, seconds| {
        fixture.pid1.watch_files(kodo_sys::clock::boottime() + Duration::from_secs(seconds));
        fixture.pid1.is_loading_files()
    };
    report_progress(&mut fixture, Install::Working, 1);
    assert!(waits(&mut fixture, 20) && !sent_start(&fixture, 70));
    assert!(!waits(&mut fixture, 35) && sent_start(&fixture, 70));
    report_progress(&mut fixture, Install::Working, 1);
    assert!(!waits(&mut fixture, 0));
    report_progress(&mut fixture, Install::Missing, 2);
    assert!(fixture.pid1.hold_for_files(Token(70), &spawn));
    let report = Report { serial: 1, digests: [("web".to_owned(), 2)].into(), ..Report::default() };
    send_message(&files, &FromFiles::Report(report)).unwrap();
    fixture.run_until_idle();
    assert_matches!(next(&fixture.svc), Some((ToSvc::Act(Token(70), _), None)));
    assert_eq!(fixture.pid1.changes.cluster_file.active.files["web"], 2);

    // It may miss a reload signal until it is up.
    send_message(&files, &FromFiles::Reload(ServiceId(0))).unwrap();
    fixture.run_until_idle();
    assert_matches!(next(&fixture.svc), Some((ToSvc::Reload(..), None)));
    for (days, reloads) in [(Some(9), true), (None, false)] {
        send_message(
            &fixture.svc,
            &FromSvc::Reloaded(ServiceId(0), Some(ReloadReadiness::Handles)),
        )
        .unwrap();
        fixture.run_until_idle();
        fixture.pid1.changes.files.record_check_start(Token(71), ServiceId(0));
        if let Some(days) = days {
            fixture.pid1.changes.files.record_certificate_expiry(ServiceId(0), days);
        }
        fixture.pid1.track_checks_and_exits(&Input::Probed(Token(71), Ok(0)));
        fixture.pid1.drive_reloads(kodo_sys::clock::boottime());
        assert_eq!(matches!(next(&fixture.svc), Some((ToSvc::Reload(..), None))), reloads);
        assert_eq!(
            fixture.pid1.changes.cluster_file.active.applied.certificates.get("web"),
            days.as_ref()
        );
    }

    // A trial gets its verdict, also for a service that only the offered file has.
    for id in [ServiceId(0), ServiceId(1)] {
        let candidate =
            TrialCandidate { offer: 7, id, check: None, versions: Vec::new(), reloads: true };
        fixture.pid1.try_service(kodo_processes::channel::memory::encode(&candidate).ok());
        let sent = core::iter::from_fn(|| next::<ToFiles>(&files)).map(|(message, _)| message);
        assert_eq!(sent.last(), Some(ToFiles::Passed(7, id, Default::default())));
    }
}

#[test]
fn check_that_ends_after_its_subject_was_removed_raises_no_fault() {
    use kodo_api::Reason;

    let service =
        "[[service]]\nname = 'web'\nkind = 'builtin'\n[[group]]\nname = 'www'\nmembers = ['web']";
    let mut fixture = Fixture::of(&format!("{}{service}", *CLUSTER), None);
    fixture.pid1.set_fault(Reason::Bmc, "node2", Some("no answer"));
    fixture.pid1.set_fault(Reason::ServiceFailing, "web", Some("it exits"));
    assert!(fixture.pid1.faults.has(Reason::ServiceFailing, "web"));
    assert!(!fixture.pid1.faults.has(Reason::Bmc, "node2"));
}

#[test]
fn change_without_admin_settings_does_not_restart_the_api() {
    let mut fixture = Fixture::new();
    let (sent, hash) = fixture.send_changed_file(("split_brain", "drills = true\nsplit_brain"));
    let _reader = run_reader(sent.reader);
    fixture.run_until_idle();
    assert!(verdict(&sent.admin).unwrap().unwrap().staged);
    fixture.pid1.handle_adopted(hash);
    assert_matches!(next(&fixture.svc), Some((ToSvc::Setup, Some(_))));
    assert!(next::<ToSvc>(&fixture.svc).is_none());
}

#[test]
fn a_reader_that_gives_no_answer_changes_nothing_and_the_next_file_is_read() {
    let mut fixture = Fixture::new();
    let (sent, _) = fixture.send_changed_file(("split_brain", "drills = true\nsplit_brain"));
    // The reader hangs, and is killed in the end.
    fixture.pid1.supervise(clock::boottime() + Duration::from_secs(15));
    assert!(next::<ToSvc>(&fixture.svc).is_none(), "a busy node needs that long");
    fixture.pid1.supervise(clock::boottime() + Process::Reader.spec().deadline().unwrap());
    assert_matches!(fixture.next_svc_request(), ToSvc::Kill(Process::Reader));
    let ended = FromSvc::ChildEnded(Process::Reader, "signal 9".into());
    send_message(&fixture.svc, &ended).unwrap();
    fixture.run_until_idle();
    assert_eq!(verdict(&sent.admin), Some(Err(kodo_api::FileRefused::Unread)));
    assert!(fixture.started_children().is_empty(), "it does not start by itself");

    fixture.send_file(&sent.admin, 9, b"no file at all");
    let _reader = run_reader(fixture.take_child_channel(Process::Reader));
    fixture.run_until_idle();
    match verdict(&sent.admin) {
        Some(Err(kodo_api::FileRefused::Wrong(why))) => {
            assert!(why.contains("kodo apply"), "{why}");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn node_boots_with_the_change_on_its_state_partition() {
    let (_, image) = parse_cluster(&with_disk());
    let text =
        with_disk().replace("6578616d", "00112233").replace("name = \"ada\"", "name = \"bob\"");
    let (bundle, next_file) = parse_cluster(&text);
    let update = ChangeSet { number: Some(1), bundle, files: std::collections::BTreeMap::new() };
    let sealed = update.keep(&image.keys[0], image.file_hash(), [1; 12]);
    for (sealed, begins) in [(sealed.unwrap(), true), (b"damaged".to_vec(), false)] {
        let (mut fixture, disk) = Fixture::with_disk();
        send(&disk, &partition_found(), Some(memory(&sealed).as_fd())).unwrap();
        fixture.run_until_idle();
        assert!(next::<ToDisk>(&disk).is_none(), "the tables wait for the file");
        let _reader = run_reader(fixture.take_child_channel(Process::Reader));
        fixture.run_until_idle();
        let written = next::<ToDisk>(&disk);
        assert_matches!(written, Some((ToDisk::Write { serial: 1, .. }, None)));
        let running = fixture.pid1.changes.cluster_file.active.file;
        assert_eq!(running == next_file.file_hash(), begins);
        assert_eq!(running == image.file_hash(), !begins);
        let lines = fixture.console_lines();
        let refused = lines.iter().any(|line| line.contains("is not used: it was applied"));
        assert_eq!(refused, !begins, "{lines:?}");
    }
}

/// A sealed change for nodes with a state partition, as nodes keep it, and the hash of its file.
fn stored_change(number: u64, operator: &str) -> (Vec<u8>, u64) {
    let (_, image) = parse_cluster(&with_disk());
    let (bundle, file) = parse_cluster(&with_disk().replace("\"ada\"", &format!("{operator:?}")));
    let sealed =
        ChangeSet::without_files(number, &bundle).keep(&image.keys[0], image.file_hash(), [1; 12]);
    (sealed.unwrap(), file.file_hash())
}

fn offer_as_peer(fixture: &mut Fixture, admin: &Channel, sealed: &[u8]) {
    let handed = relay::FromAdmin::Handed { token: Token(3), node: "node2".try_into().unwrap() };
    send(admin, &handed, Some(memory(sealed).as_fd())).unwrap();
    fixture.run_until_idle();
}

/// Hands a change over to a node whose disk is late.
fn hand_over(fixture: &mut Fixture, admin: &Channel, sealed: &[u8]) -> Channel {
    fixture.pid1.storage.partition.overdue = true;
    offer_as_peer(fixture, admin, sealed);
    fixture.take_child_channel(Process::Reader)
}

#[test]
fn update_from_a_peer_waits_for_the_stored_one() {
    let (mut fixture, _disk) = Fixture::with_disk();
    let admin = fixture.take_admin_channel();
    offer_as_peer(&mut fixture, &admin, &stored_change(1, "bob").0);
    assert_eq!(verdict(&admin), Some(Err(kodo_api::FileRefused::Busy)));
}

#[test]
fn update_from_a_peer_before_the_drivers_are_loaded_is_stored_when_the_disk_is_found() {
    let (mut fixture, disk) = Fixture::with_disk();
    let admin = fixture.take_admin_channel();
    let _reader = run_reader(hand_over(&mut fixture, &admin, &stored_change(1, "bob").0));
    fixture.run_until_idle();
    let files = fixture.files_helper();
    fixture.report_drivers_loaded();
    assert_matches!(next(&disk), Some((ToDisk::Find(_), None)), "it exits on any other request");
    send_message(&disk, &partition_found()).unwrap();
    fixture.run_until_idle();
    let last = core::iter::from_fn(|| next::<ToFiles>(&files)).last();
    assert_matches!(last, Some((ToFiles::Partition(Some(_)), None)));
}

#[test]
fn newer_of_the_updates_from_peer_and_disk_wins_when_they_arrive_together() {
    for (on_disk, winner) in [(1, "bob"), (3, "eve")] {
        let (mut fixture, disk) = Fixture::with_disk();
        let admin = fixture.take_admin_channel();
        let reader = hand_over(&mut fixture, &admin, &stored_change(2, "bob").0);
        send(&disk, &partition_found(), Some(memory(&stored_change(on_disk, "eve").0).as_fd()))
            .unwrap();
        fixture.run_until_idle();
        let _reader = run_reader(reader);
        send_message(&fixture.svc, &FromSvc::ChildEnded(Process::Reader, "exit status 0".into()))
            .unwrap();
        fixture.run_until_idle();
        let mut requests = core::iter::from_fn(|| next(&fixture.svc));
        let started =
            requests.find(|(request, _)| matches!(request, ToSvc::Start(Process::Reader)));
        let _reader = run_reader(Channel::from_fd(started.unwrap().1.unwrap()));
        fixture.run_until_idle();
        assert_eq!(fixture.pid1.changes.cluster_file.active.file, stored_change(0, winner).1);
    }
}

#[test]
fn missing_optional_partition_is_no_fault_and_a_late_one_is_used() {
    let (mut fixture, disk) = Fixture::with_disk();
    fixture.pid1.storage.partition.optional = true;
    let state =
        |fixture: &Fixture| kodo_api::Status::from(&fixture.pid1.node.status()).nodes[0].disk;
    assert_eq!(state(&fixture), kodo_api::Disk::None, "a node that boots is still looking for it");
    fixture.pid1.watch_partition(fixture.pid1.machine.start() + Duration::from_secs(15));
    assert!(fixture.console_lines().iter().any(|line| line.contains("no state partition so far")));
    assert_eq!(state(&fixture), kodo_api::Disk::None);
    send_message(&disk, &partition_found()).unwrap();
    fixture.run_until_idle();
    assert_matches!(next(&disk), Some((ToDisk::Write { serial: 1, .. }, None)));
}
