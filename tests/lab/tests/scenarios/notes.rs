//! The example `django` with a page for notes, and clients that post notes by HTTPS.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use kodo_qemu::Options;
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::{Cluster, DJANGO, FileEdits, OperatorDir, Scenario};

/// Time for a first start, with the creation of the database.
pub(crate) const FIRST_START: Duration = Duration::from_secs(600);
/// Pause after a request that failed.
const RETRY: Duration = Duration::from_secs(1);
const FILES_IN_OPERATOR_DIR: FileEdits = &[
    ("\"app\"", "\"../desks/notes/app\""),
    ("\"django.env\"", "\"../desks/notes/django.env\""),
    ("\"postgresql.env\"", "\"../desks/notes/postgresql.env\""),
    ("\"site.pem\"", "\"../desks/notes/site.pem\""),
];
const URLS: &str = "app/mysite/urls.py";
/// `/note` stores each post as an upload with a row, and answers with the version of the code.
/// `/notes` has the content of each row's upload.
const VIEWS: &str = r#"
from django.core.files.base import ContentFile
from django.views.decorators.csrf import csrf_exempt

@csrf_exempt
def note(request):
    if request.method == "POST":
        Document.objects.create(file=ContentFile(request.POST["text"], request.POST["text"]))
    return HttpResponse("version 0.")

def notes(request):
    return HttpResponse("\n".join(open(row.file.path).read() for row in Document.objects.all()))

urlpatterns[:0] = [path("note", note), path("notes", notes)]
"#;

/// The example with these changes, and the operator's directory with its files.
pub(crate) fn django_example(changes: FileEdits) -> (Cluster, OperatorDir) {
    let cluster =
        DJANGO.with([FILES_IN_OPERATOR_DIR, changes].concat().leak()).with_edits_applied();
    let workdir = OperatorDir::new("notes", cluster);
    workdir.copy_example("django");
    workdir.write(URLS, &(workdir.read(URLS) + VIEWS));
    (cluster, workdir)
}

/// Leaves room for Django's start, for which the clients wait. On a single emulated processor, kodo
/// and the proxy take half of the time, and more the slower the host is. The lab's probe only finds
/// out which node serves.
pub(crate) fn size_machines(options: &mut Options) {
    options.qemu_args.extend(["-smp", "2"].map(str::to_owned));
    options.probe.connect_only();
    options.probe.every = Duration::from_secs(1);
    options.probe.grace += options.probe.every;
}

/// Changes the version in the operator's copy of the code.
pub(crate) fn set_version(workdir: &OperatorDir, old: u32, new: u32) {
    let [old, new] = [old, new].map(|version| format!("version {version}."));
    workdir.write(URLS, &workdir.read(URLS).replace(&old, &new));
}

/// Gets a page, or posts a text.
fn request(host: &Host, page: &str, text: Option<&str>) -> Result<String, String> {
    let mut curl = Command::new("curl");
    curl.args(["-fksS", "--noproxy", "*", "-m", "60", &format!("https://192.168.0.33/{page}")]);
    curl.args(text.iter().flat_map(|text| ["-d".into(), format!("text={text}")]));
    let done = host.run(&mut curl);
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
}

#[derive(Default)]
pub(crate) struct LoadResults {
    count: usize,
    pub(crate) acknowledged: BTreeSet<String>,
    pub(crate) failures: Vec<String>,
    longest: Duration,
}

/// Clients on a host of the LAN. They never repeat a request.
pub(crate) struct Clients<'a> {
    scenario: &'a Scenario,
    pub(crate) host: Host,
    count: usize,
}

impl Clients<'_> {
    pub(crate) fn join(scenario: &Scenario, count: usize) -> Clients<'_> {
        let host = Host::join(&scenario.lab, "lan", "clients", &["192.168.0.50/24"]);
        // By default Linux sends no SYN between 35 s and 67 s, and an emulated move may end there.
        host.sysctl("ipv4/tcp_syn_linear_timeouts", "60");
        Clients { scenario, host, count }
    }

    pub(crate) fn assert_version(&self, version: u32) {
        assert_eq!(request(&self.host, "note", None), Ok(format!("version {version}.")));
    }

    /// The notes that the site has, in sorted order.
    pub(crate) fn stored_notes(&self) -> Vec<String> {
        let page = request(&self.host, "notes", None).expect("the notes");
        let mut notes: Vec<String> = page.lines().map(str::to_owned).collect();
        notes.sort();
        notes
    }

    /// Keeps the clients busy during `work`, and until each one's last request has ended. `work`
    /// gets a function that waits until each client's present request has ended: a request could
    /// otherwise miss the moment between two changes, and wait through both.
    pub(crate) fn during(&self, kind: &str, work: impl FnOnce(&dyn Fn())) -> LoadResults {
        struct SetOnDrop<'a>(&'a AtomicBool);
        impl Drop for SetOnDrop<'_> {
            fn drop(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let results = Mutex::new(LoadResults::default());
        let is_over = AtomicBool::new(false);
        let ended: Vec<_> = (0..self.count).map(|_| AtomicUsize::new(0)).collect();
        let await_clients = || {
            for count in &ended {
                let before = count.load(Ordering::Relaxed);
                self.scenario.wait_for("a request's end", FIRST_START, |_| {
                    (count.load(Ordering::Relaxed) > before).then_some(())
                });
            }
        };
        let host = &self.host;
        let client = |client: usize| {
            for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let text = (number % 2 == 0).then(|| format!("{kind}-{client}-{number}"));
                let began = Instant::now();
                let answer = request(host, "note", text.as_deref());
                let mut results = results.lock().expect("no panic");
                results.count += 1;
                ended[client].fetch_add(1, Ordering::Relaxed);
                results.longest = results.longest.max(began.elapsed());
                match answer {
                    Ok(_) => results.acknowledged.extend(text),
                    Err(why) => {
                        print!("failed after {:?}: {why}", began.elapsed());
                        results.failures.push(format!("{kind}: {why}"));
                        drop(results);
                        std::thread::park_timeout(RETRY);
                    }
                }
            }
        };
        std::thread::scope(|scope| {
            let _end = SetOnDrop(&is_over);
            (0..self.count).for_each(|number| _ = scope.spawn(move || client(number)));
            work(&await_clients);
        });
        let results = results.into_inner().expect("no panic");
        let LoadResults { count, failures, longest, .. } = &results;
        println!("{kind}: {count} requests, {} failed, longest wait {longest:?}", failures.len());
        results
    }
}
