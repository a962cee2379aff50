//! `kodo apply` with new versions of a container image, which umoci builds.
//!
//! Concerns: `commands/apply` `image/src/deploy` `helpers/files` `changes/versions`

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use kodo_tests_lab::hosts::{self, Host};
use kodo_tests_lab::load::Requests;
use kodo_tests_lab::{
    Cluster, DATABASE, Desk, GROUP, PAIR, Story, Told, Variant, brought, disk, get,
};
use tempfile::TempDir;

use crate::runs::{has_problem, succeeds};
use crate::sql::SLOW;

const STATE: Variant = &[
    ("name = \"node1\"\n", "name = \"node1\"\nstate_partition = \"kodo-state\"\n"),
    ("name = \"node2\"\n", "name = \"node2\"\nstate_partition = \"kodo-state\"\n"),
];
const SETTINGS: &str = "/etc/nginx/nginx.conf";

struct Shop {
    story: Story,
    home: TempDir,
    desk: Desk,
}

impl Shop {
    /// Boots a cluster whose file has `CONTAINER` for the origin. The image gets so many MB of
    /// ballast.
    fn boot(cluster: Cluster, ballast: u8, memory_mb: u32) -> Shop {
        let home = tempfile::tempdir().expect("a directory");
        brought::container(home.path());
        brought::add_layer(home.path(), "/ballast", &vec![7; usize::from(ballast) << 20]);
        let origin = format!(
            "oci = \"{}/image.tar\"\nwritable = [\"/run/nginx\"]\nstop_signal = \"SIGQUIT\"\n",
            home.path().display()
        );
        let cluster = cluster.changed().with(vec![("CONTAINER", &*origin.leak())].leak()).changed();
        let story = Story::dark_on(cluster, |options| {
            options.memory_mb = memory_mb;
            options.state_mb = 16;
            // The load has its own client.
            options.probe.every = Duration::from_millis(250);
        });
        story.lab.power_on_all().expect("power");
        story.serving(2 * SLOW);
        story.settled();
        Shop { story, home, desk: Desk::new("deploys", cluster) }
    }

    /// Builds a version, which has its name in its page and in another file.
    fn build(&self, version: &str) {
        for page in ["index.html", "version"] {
            brought::add_layer(
                self.home.path(),
                &format!("/var/www/html/{page}"),
                version.as_bytes(),
            );
        }
    }

    /// Builds a version with a change in nginx's configuration.
    fn configure(&self, old: &str, new: &str) {
        let text = std::fs::read_to_string(self.home.path().join(format!("nginx{SETTINGS}")));
        brought::add_layer(
            self.home.path(),
            SETTINGS,
            text.expect("a file").replace(old, new).as_bytes(),
        );
    }

    fn apply(&self, changes: Variant) -> Told {
        Desk::kodo(&self.story, &["apply", "--yes"], &self.desk.file(changes, ""))
    }

    fn start_apply(&self) -> Child {
        let mut kodo = self.story.kodo_command(&["apply", "--yes"]);
        kodo.arg(self.desk.file(&[], "")).stdout(Stdio::piped()).spawn().expect("kodo")
    }

    fn is_refused(&self, changes: Variant, reason: &str) {
        let told = self.apply(changes);
        assert!(told.code == 1 && told.text.contains(reason), "{reason}");
    }

    /// The version that a node serves, which must be whole.
    fn version(&self, node: &str) -> String {
        let [page, version] = ["/", "/version"].map(|path| {
            let answer = get(self.story.port(node), path, SLOW);
            answer.split_once("\r\n\r\n").expect("an answer").1.to_owned()
        });
        assert_eq!(page, version);
        version
    }

    /// Waits until both nodes have the same update, and run it.
    fn settled(&self) {
        self.story.settled();
        self.story.waits("the same update on both nodes", SLOW, |_| {
            let [one, other] = ["node1", "node2"].map(|node| {
                let active = self.story.admin(node).status().ok()?["active"].take();
                (active["applied"]["deploying"] == false).then(|| active["roots"].clone())
            });
            one.filter(|one| Some(one) == other.as_ref())
        });
    }

    fn blackout(&self) {
        self.story.nodes().iter().for_each(|node| self.story.lab.power_off(node).expect("power"));
        self.story.nobody_serves(SLOW);
        self.story.lab.power_on_all().expect("power");
        self.story.serving(2 * SLOW);
        self.settled();
    }

    fn load(&self) -> Option<(Requests, Host)> {
        if let Some(why) = hosts::obstacle() {
            kodo_tests_support::skip::skip(why);
            return None;
        }
        let host = Host::join(&self.story.lab, "lan", "crowd", &["192.168.0.51/24"]);
        Some((Requests::start(&host, (self.story.vip(), 80).into(), 20), host))
    }
}

fn hot_standby() -> Shop {
    let service = [("kind = \"builtin\"", "CONTAINER\nmode = \"everywhere\"")];
    Shop::boot(PAIR.with([STATE, &service].concat().leak()), 0, 256)
}

#[test]
#[ignore = "boots machines, in CI"]
fn hot_standby_loses_no_request_to_good_or_bad_versions() {
    let shop = hot_standby();
    let (Some((requests, _host)), began) = (shop.load(), Instant::now()) else { return };
    shop.build("second");
    assert_eq!(shop.apply(&[]).code, 0);
    assert!(shop.apply(&[]).text.contains("nothing to do"));
    shop.configure("sendfile on", "sendfile maybe");
    shop.is_refused(&[], "invalid value \"maybe\"");
    assert_eq!([shop.version("node1"), shop.version("node2")], ["second"; 2]);
    let (good, failed) = requests.counts(began);
    assert!(good > 200 && failed == 0, "{failed} of {good} have failed");
    drop(requests);
    shop.blackout();
    assert_eq!([shop.version("node1"), shop.version("node2")], ["second"; 2]);
    shop.story.measured();
}

#[test]
#[ignore = "long"]
fn running_request_outlasts_a_move() {
    use std::io::{Read as _, Write as _};

    let story = Story::begin(&[]);
    let host = Host::join(&story.lab, "lan", "slow", &["192.168.0.51/24"]);
    let connected = host.enter(|| std::net::TcpStream::connect("192.168.0.33:80"));
    let mut stream = connected.expect("a connection");
    let (_, other) = story.roles(SLOW);
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("a timeout");
    stream.write_all(b"GET / HTTP/1.1\r\n").expect("the first line");
    assert_eq!(story.kodo(&["move", GROUP, &other]).code, 0);
    story.served_by(&other, SLOW);
    // Longer than an idle service stays.
    story.watch(Duration::from_secs(4));
    stream.write_all(b"Host: lab.test\r\n\r\n").expect("the rest");
    let mut status = [0; 12];
    stream.read_exact(&mut status).expect("an answer");
    assert_eq!(&status, b"HTTP/1.1 200");
    story.measured();
}

#[test]
#[ignore = "long"]
fn large_container_changes_beside_a_running_database() {
    let cluster = DATABASE.serving(&[80]).with(&[
        ("[[vip]]", "[[service]]\nname = \"web\"\nCONTAINER\nprobe = { timeout = \"5s\", path = \"/\" }\n[[vip]]"),
        ("\"postgresql\", \"vip\"", "\"postgresql\", \"web\", \"vip\""),
    ]);
    let shop = Shop::boot(cluster, 200, 1536);
    let (story, Some(load)) = (&shop.story, shop.load()) else { return };
    let database =
        || succeeds(story, "postgresql", &["psql", "-tc", "select pg_postmaster_start_time()"]);
    let active = story.serving(SLOW);
    let started = database();
    let before = story.now();
    shop.build("second");
    brought::add_layer(shop.home.path(), "/code", &vec![1; 2 << 20]);
    let told = shop.apply(&[]);
    let sent = told
        .text
        .lines()
        .find_map(|line| line.strip_prefix("node1: sent ")?.split(' ').next()?.parse().ok());
    assert!(told.code == 0 && matches!(sent, Some(2048..2100_u32)));
    println!("outage: {:?}", story.outage(before));

    shop.is_refused(&[("path = \"/\"", "path = \"/missing\"")], "404");
    assert_eq!(shop.apply(&[("writable =", "environment = { A = \"b\" }\nwritable =")]).code, 0);
    shop.build("third");
    shop.configure("index index.html;", "return 500;");
    shop.is_refused(&[], "500");
    shop.configure("sendfile on", "sendfile maybe");
    shop.is_refused(&[], "exited with status 1");
    brought::add_layer(shop.home.path(), "/code", &vec![2; 8 << 20]);
    shop.is_refused(&[], "its state partition has room for");
    assert_eq!((shop.version(&active), database()), ("second".into(), started));
    assert_eq!(story.admin(&active).status().expect("a status")["groups"][0]["failures"], 0);
    drop(load);
    shop.blackout();
    assert_eq!(shop.version(&story.serving(SLOW)), "second");
    shop.story.measured();
}

#[test]
#[ignore = "long"]
fn interruption_in_each_step_leaves_one_whole_version() {
    use std::io::{BufRead as _, BufReader};

    let shop = hot_standby();
    let story = &shop.story;
    let mut serving = "missed".to_owned();
    let both = || [shop.version("node1"), shop.version("node2")];
    story.lab.power_off("node2").expect("power");
    story.served_by("node1", SLOW);
    shop.build(&serving);
    assert_eq!(
        Desk::kodo(story, &["apply", "--yes", "--without", "node2"], &shop.desk.file(&[], "")).code,
        0
    );
    story.lab.power_on("node2").expect("power");
    shop.settled();
    assert_eq!(both(), [&*serving; 2]);

    // Starts a deploy, and waits for a line of its output.
    let deploy_until = |step: &str| {
        shop.build(step);
        brought::add_layer(shop.home.path(), "/code", step.repeat(300_000).as_bytes());
        let mut kodo = shop.start_apply();
        let mut lines = BufReader::new(kodo.stdout.as_mut().expect("a pipe")).lines();
        assert!(lines.any(|line| line.expect("a line").contains(step)), "{step}");
        kodo
    };
    let end = |mut kodo: Child| kodo.kill().and_then(|()| kodo.wait()).expect("its end");
    end(deploy_until("with the new version"));
    shop.settled();
    assert_eq!(both(), [&*serving; 2]);
    for step in ["Placement", "node2: sent", "is healthy", "node1: accepted", "node2: runs it"] {
        let before = story.now();
        let kodo = deploy_until(step);
        if step.ends_with("sent") {
            story.says(&story.roles(SLOW).1, "service web exited", before, SLOW);
        }
        story.nodes().iter().for_each(|node| story.lab.power_off(node).expect("power"));
        end(kodo);
        shop.blackout();
        let [one, other] = both();
        println!("cut after {step:?}: {one:?} serves");
        assert!(one == other && [step, &serving].contains(&&*one), "{step}: {one}, {other}");
        serving = one;
    }
    shop.story.measured();
}

#[test]
#[ignore = "long"]
fn version_outlasts_an_older_image_a_new_disk_and_an_older_apply() {
    use std::io::{BufRead as _, BufReader};

    use rustix::process::{Pid, Signal, kill_process};

    let home = tempfile::tempdir().expect("a directory");
    brought::container(home.path());
    let origin =
        format!("oci = \"{}/image.tar\"\nwritable = [\"/run/nginx\"]", home.path().display());
    let cluster = PAIR.with(vec![("kind = \"builtin\"", &*origin.leak())].leak()).changed();
    let first = disk(cluster, "first-version");
    let story = Story::on(cluster, |options| {
        options.disk_image = Some(first.clone());
        options.memory_mb = 320;
        options.probe.every = Duration::from_millis(250);
    });
    let shop = Shop { story, home, desk: Desk::new("versions", cluster) };
    let story = &shop.story;
    let deploy = |version: &str| {
        shop.build(version);
        assert_eq!(shop.apply(&[]).code, 0);
    };
    let update = |image| assert_eq!(Desk::kodo(story, &["update"], image).code, 0);
    let serves = |version: &str| {
        for node in story.nodes() {
            assert_eq!(story.kodo(&["move", GROUP, &node]).code, 0);
            story.served_by(&node, SLOW);
            assert_eq!(shop.version(&node), version, "{node}");
        }
    };
    deploy("second");
    let second = disk(cluster, "second-version");
    update(&second);
    deploy("third");
    update(&first);
    serves("third");

    story.lab.power_off("node1").expect("power");
    std::fs::copy(&first, story.lab.disk("node1").expect("a disk")).expect("a new disk");
    story.lab.power_on("node1").expect("power");
    shop.settled();
    serves("third");
    assert!(story.kodo(&["status"]).text.contains("on node1, node2   deployed"));

    shop.build("slow");
    let mut slow = shop.start_apply();
    let mut lines = BufReader::new(slow.stdout.take().expect("a pipe")).lines();
    assert!(lines.any(|line| line.expect("a line").contains("Placement")));
    kill_process(Pid::from_child(&slow), Signal::STOP).expect("a signal");
    deploy("fourth");
    kill_process(Pid::from_child(&slow), Signal::CONT).expect("a signal");
    assert_eq!(slow.wait().expect("its end").code(), Some(1));
    serves("fourth");

    std::fs::remove_file(shop.home.path().join("image.tar")).expect("a file");
    let file = shop.desk.file(&[], "");
    for (words, code) in [(&["apply", "--yes"][..], 0), (&["apply", "--yes", "--strict"], 1)] {
        let told = Desk::kodo(story, words, &file);
        assert!(told.code == code && told.text.contains("web keeps its root file system"));
    }
    assert_eq!(Desk::kodo(story, &["rollback", "web", "--yes", "--cluster"], &file).code, 0);
    shop.blackout();
    serves("third");

    // Without a volume, the nodes remember a job's failure.
    let job = "job = [{ name = 'bad', schedule = '* * * * *', command = ['/usr/sbin/nginx', '-x'] }]\nwritable =";
    let (active, other) = story.roles(SLOW);
    assert_eq!(shop.apply(vec![("writable =", job)].leak()).code, 0);
    has_problem(story, &active, &["job-failed", "invalid option"]);
    story.kodo(&["move", GROUP, &other]);
    has_problem(story, &other, &["job-failed", "its last run has failed"]);
    shop.story.measured();
}
