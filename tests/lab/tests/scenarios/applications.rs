//! The examples `wordpress` and `django`, through their proxies, with curl and Chromium as clients.
//!
//! Concerns: `examples/django` `examples/wordpress` `recipes/php` `recipes/python` `svc/jobs`
//! Concerns: `proxy/short`

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kodo_tests_lab::{Cluster, DJANGO, Scenario, WORDPRESS};
use serde_json::Value;
use tempfile::TempDir;

use crate::runs::{run_command, run_ok};

/// Time for a first start, with the creation of the database.
const FIRST_START: Duration = Duration::from_secs(600);
const PASSWORD: &str = "kodo-example-admin";
/// The lab's client, as the nodes see it.
const CLIENT: &str = "192.168.0.100";

pub(crate) fn boot(cluster: Cluster) -> Scenario {
    boot_with(cluster, 1280)
}

fn boot_with(cluster: Cluster, memory_mb: u32) -> Scenario {
    let scenario = Scenario::powered_off(cluster, |options| {
        options.memory_mb = memory_mb;
        options.probe.connect_only();
    });
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(FIRST_START);
    scenario.wait_settled();
    scenario
}

/// A client with cookies.
struct Browser {
    url: String,
    home: TempDir,
}

impl Browser {
    fn new(scenario: &Scenario) -> Browser {
        Browser {
            url: format!("https://127.0.0.1:{}", scenario.lab.client().port().expect("a VIP")),
            home: tempfile::tempdir().expect("a directory"),
        }
    }

    /// The body of a successful answer.
    fn request(&self, path: &str, options: &[&str]) -> Option<String> {
        let mut curl = Command::new("curl");
        curl.args(["-fksS", "--noproxy", "*", "-m", "240", "-b", "jar", "-c", "jar"]).args(options);
        curl.args(["-H", "X-Forwarded-For: 203.0.113.9", "-H", &format!("Origin: {}", self.url)]);
        let done =
            curl.arg(format!("{}{path}", self.url)).current_dir(&self.home).output().expect("curl");
        print!("{}", String::from_utf8_lossy(&done.stderr));
        done.status.success().then(|| String::from_utf8_lossy(&done.stdout).into_owned())
    }

    fn page(&self, path: &str, options: &[&str]) -> String {
        self.request(path, options).unwrap_or_else(|| panic!("{path} has failed"))
    }

    fn status(&self, path: &str) -> String {
        self.page(path, &["--no-fail", "-o", "/dev/null", "-w", "%{http_code}"])
    }

    /// Logs in with Chromium, and uploads a file. Returns its path.
    fn upload_with_chromium(&self, example: &str, name: &str) -> String {
        let mut node = Command::new("node");
        node.args(["application.js", example, &self.url, PASSWORD, name]);
        let done = node
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../page"))
            .output()
            .expect("Node.js");
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).trim().replace(&self.url, "")
    }
}

/// An emulated WordPress takes longer to answer than the kernel takes to write back. This script
/// acknowledges an upload as quickly as WordPress does on a real processor.
const QUICK_UPLOAD: &str = r#"file_put_contents('/data/wp-content/upload.php',
    '<?php move_uploaded_file($_FILES["file"]["tmp_name"], $_GET["name"]) or http_response_code(500);');"#;

const UPLOADED_SCRIPTS: &str = "mkdir -p /data/wp-content/uploads && cd /data/wp-content/uploads &&
    echo '<?php echo 6 * 7;' | tee a.php > a.txt && echo 'SetHandler application/x-httpd-php' > .htaccess";

/// Cuts the power right after an upload, while further posts are in flight. Returns
/// the acknowledged posts and uploads that are not whole afterwards.
fn lost_in_power_cuts(cluster: Cluster, cuts: usize) -> Vec<String> {
    let scenario = boot(cluster);
    let browser = Browser::new(&scenario);
    assert_eq!(browser.status("/wp-admin/install.php"), "403");
    assert!(browser.page("/wp-includes/js/underscore.min.js", &[]).contains("isEmpty"));
    browser.page("/wp-login.php", &["-d", &format!("log=admin&pwd={PASSWORD}")]);
    let users = run_ok(&scenario, "mariadb", &["mariadb-dump", "wordpress", "wp_usermeta"]);
    assert!(users.contains(CLIENT), "the session has another address: {users}");
    let nonce =
        format!("X-WP-Nonce: {}", browser.page("/wp-admin/admin-ajax.php?action=rest-nonce", &[]));
    let create = |kind: &str, options: &[&str]| {
        let answer = browser.request(
            &format!("/?rest_route=/wp/v2/{kind}"),
            &[&["-H", &nonce], options].concat(),
        )?;
        serde_json::from_str::<Value>(&answer).ok()
    };
    let post = |text: String| {
        let created = create("posts", &["-d", &format!("status=publish&content={text}")])?;
        Some((format!("/?rest_route=/wp/v2/posts/{}", created["id"]), text))
    };
    let write_note = |text: &str| {
        let content = format!("{text}\n").repeat(10_000);
        std::fs::write(browser.home.path().join("note.txt"), &content).expect("a file");
        content
    };
    let upload = |text: String| {
        let content = write_note(&text);
        let created = create("media", &["-F", "file=@note.txt"]).expect("an upload");
        let url = created["source_url"].as_str().expect("its URL");
        (url[url.find("/wp-content").expect("its path")..].to_owned(), content)
    };
    run_ok(&scenario, "wordpress", &["php", "-r", QUICK_UPLOAD]);
    run_ok(&scenario, "wordpress", &["sh", "-c", UPLOADED_SCRIPTS]);
    assert_eq!(browser.status("/wp-content/uploads/a.php"), "403");
    assert_eq!(browser.page("/wp-content/uploads/a.txt", &[]), "<?php echo 6 * 7;\n");
    let upload_quickly = |name: String| {
        let content = write_note(&name);
        browser.page(&format!("/wp-content/upload.php?name={name}"), &["-F", "file=@note.txt"]);
        (format!("/wp-content/{name}"), content)
    };
    let mut acknowledged = Vec::new();
    for cut in 0..cuts {
        if cut > 0 {
            let dead = scenario.other_node(&scenario.wait_active(FIRST_START));
            scenario.simulate(&format!("--join {dead}"));
            scenario.lab.power_on(&dead).expect("power");
            // A large image and a resync take longer than the boot of other scenarios.
            scenario.wait_status(&dead, "a current replica", FIRST_START, |status| {
                (status["health"] == "healthy").then_some(())
            });
            scenario.wait_settled();
        }
        let (active, other) = scenario.wait_roles(FIRST_START);
        acknowledged.push(post(format!("before cut {cut}")).expect("a post"));
        scenario.simulate(&format!("--fail {active}"));
        let is_cut = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let posts = scope.spawn(|| {
                let numbers = (0..20).take_while(|_| !is_cut.load(Ordering::Relaxed));
                numbers
                    .filter_map(|number| post(format!("post {number} of cut {cut}")))
                    .collect::<Vec<_>>()
            });
            for number in 0..2 {
                acknowledged.push(upload(format!("upload {number} of cut {cut}")));
                acknowledged.push(upload_quickly(format!("{cut}-{number}.txt")));
            }
            is_cut.store(true, Ordering::Relaxed);
            scenario.lab.power_off(&active).expect("power");
            scenario.wait_served_by(&other, FIRST_START);
            println!("cut {cut}: {other} serves");
            acknowledged.extend(posts.join().expect("the posts"));
        });
    }
    println!("{} acknowledged posts and uploads", acknowledged.len());
    acknowledged.retain(|(path, content)| {
        !browser.request(path, &[]).is_some_and(|page| page.contains(content))
    });
    assert!(
        run_ok(&scenario, "mariadb", &["mariadb-dump", "wordpress", "wp_users"])
            .contains("admin@example.org")
    );
    scenario.end();
    acknowledged.into_iter().map(|(path, _)| path).collect()
}

#[test]
#[ignore = "boots machines, in CI"]
fn wordpress_survives_a_power_cut() {
    assert_eq!(lost_in_power_cuts(WORDPRESS, 1), [""; 0]);
}

#[test]
#[ignore = "long"]
fn wordpress_keeps_posts_and_uploads_through_five_power_cuts() {
    assert_eq!(lost_in_power_cuts(WORDPRESS, 5), [""; 0]);
}

/// Uploads with Chromium before and after a power cut. Returns the path of the first upload.
fn upload_across_failover(scenario: &Scenario, example: &str) -> String {
    let browser = Browser::new(scenario);
    let (active, other) = scenario.wait_roles(FIRST_START);
    let first = browser.upload_with_chromium(example, "before.txt");
    let standby =
        scenario.kodo(&["--node", &scenario.admin(&other).address().to_string(), "processes"]);
    assert!(standby.text.contains("haproxy"), "{}", standby.text);
    scenario.cut_power(&active, &other, FIRST_START);
    browser.upload_with_chromium(example, "after.txt");
    first
}

/// Runs a command that locks the application out of its database, and waits for the failed health
/// check.
fn break_database_and_wait(scenario: &Scenario, example: &str, service: &str, command: &[&str]) {
    let active = scenario.wait_active(FIRST_START);
    let before = scenario.now();
    run_ok(scenario, service, command);
    scenario.wait_log(
        &active,
        &format!("service {example}: health check failed: HTTP status 500"),
        before,
        FIRST_START,
    );
}

#[test]
#[ignore = "long"]
fn wordpress_serves_a_browser_by_https() {
    let scenario = boot(WORDPRESS);
    let first = upload_across_failover(&scenario, "wordpress");
    assert_eq!(Browser::new(&scenario).page(&first, &[]), "content of before.txt\n");
    let sessions = run_ok(&scenario, "mariadb", &["mariadb-dump", "wordpress", "wp_usermeta"]);
    assert_eq!(sessions.matches(CLIENT).count(), 2, "{sessions}");
    let change = ["mariadb", "-e", "alter user wordpress identified by 'other'"];
    break_database_and_wait(&scenario, "wordpress", "mariadb", &change);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn django_serves_a_browser_by_https() {
    let scenario = boot(DJANGO);
    run_ok(&scenario, "django", &["django-admin", "createsuperuser", "--noinput"]);
    let first = upload_across_failover(&scenario, "django");
    assert_eq!(
        run_ok(&scenario, "django", &["cat", &format!("/data{first}")]),
        "content of before.txt\n"
    );
    assert_eq!(Browser::new(&scenario).status(&first), "302", "only staff may download it");
    let log = scenario.kodo(&["log", "--service", "django"]).text;
    assert_eq!(log.matches(&format!("admin logged in from {CLIENT}")).count(), 2, "{log}");
    let change = ["psql", "-c", "alter role django password 'other'"];
    break_database_and_wait(&scenario, "django", "postgresql", &change);
    scenario.end_unchecked();
}

/// Overloads a service with ten times more clients than it has workers. Each requests two pages.
/// Nothing may restart or move.
fn assert_survives_overload(cluster: Cluster, service: &str, path: &str, memory_mb: u32) {
    let scenario = boot_with(cluster, memory_mb);
    let active = scenario.wait_active(FIRST_START);
    let before = scenario.now();
    let line = scenario.wait_log(
        &active,
        &format!("service {service} may use"),
        scenario.start_mark(),
        FIRST_START,
    );
    let workers: usize = line.rsplit(' ').find_map(|word| word.parse().ok()).expect(&line);
    let url = format!("{}{path}?n=[1-{}]", Browser::new(&scenario).url, workers * 20);
    let mut curl = Command::new("curl");
    curl.args([
        "-ks",
        "--noproxy",
        "*",
        "--http1.1",
        "-m",
        "900",
        "-o",
        "/dev/null",
        "-w",
        "%{http_code}\n",
    ]);
    curl.args([
        "--parallel",
        "--parallel-immediate",
        "--parallel-max",
        &(workers * 10).to_string(),
        &url,
    ]);
    let statuses = String::from_utf8(curl.output().expect("curl").stdout).expect("numbers");
    let served = statuses.matches("200").count();
    println!("{line}; {served} of {} requests were served in time", workers * 20);
    assert!(served >= workers, "{statuses}");
    scenario.wait_for("a page after the crowd", FIRST_START, |_| {
        Browser::new(&scenario).request(path, &[])
    });
    for text in ["ut of memory", "failed and is restarted", "was killed"] {
        assert!(!scenario.has_logged(&active, text, before), "{text}");
    }
    assert_eq!(scenario.takeovers(before), [""; 0]);
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn wordpress_survives_a_crowd_on_small_and_large_nodes() {
    for memory_mb in [1000, 8192] {
        assert_survives_overload(WORDPRESS, "wordpress", "/", memory_mb);
    }
}

#[test]
#[ignore = "long"]
fn django_survives_a_crowd_on_small_and_large_nodes() {
    for memory_mb in [1000, 8192] {
        assert_survives_overload(DJANGO, "django", "/health", memory_mb);
    }
}

const JOB: &str = r#"["sh", "-c", "echo $(date +%H:%M) $KODO_NODE >> /data/media/minutes"]"#;
const ENVIRONMENT_CHECK: &str = "import getpass, os, socket, ssl, zoneinfo, mysite.settings
assert ssl.create_default_context().get_ca_certs() and os.access(os.environ['HOME'], os.W_OK)
print(getpass.getuser(), socket.gethostbyname(socket.gethostname())[:10], zoneinfo.ZoneInfo('Asia/Tokyo'))";

#[test]
#[ignore = "long"]
fn django_migrates_dumps_and_runs_no_minute_twice() {
    let scenario = boot(DJANGO.with(&[
        ("30 2 * * *", "* * * * *"),
        (r#"["django-admin", "clearsessions"]"#, JOB),
        (
            "files = \"app\"",
            "files = \"app\"\nenvironment = { ALLOWED_HOSTS = \"site.test,127.0.0.1\" }",
        ),
        ("probe = {", "probe = { host = \"site.test\","),
    ]));
    let python = run_command(&scenario, "django", &["python", "-vc", ENVIRONMENT_CHECK])
        .output()
        .expect("kodo");
    let imports = String::from_utf8_lossy(&python.stderr);
    assert_eq!(python.stdout, b"django 192.168.0. Asia/Tokyo\n", "{imports}");
    assert!(
        imports.contains("matches /app/mysite/settings.py")
            && !imports.contains("code object from /"),
        "{imports}"
    );

    run_ok(&scenario, "django", &["django-admin", "createsuperuser", "--noinput"]);
    let browser = Browser::new(&scenario);
    let token = "a".repeat(32);
    let form = format!("username=admin&password={PASSWORD}&csrfmiddlewaretoken={token}");
    browser.page("/login/?next=/", &["-b", &format!("csrftoken={token}"), "-d", &form]);
    assert!(browser.page("/static/admin/css/base.css", &[]).contains("body"));

    // Each row is compressed on the disk.
    run_ok(
        &scenario,
        "postgresql",
        &[
            "psql",
            "-c",
            "create table bulk as select repeat(md5(n::text), 3200) from generate_series(1, 1000) n",
        ],
    );
    let began = Instant::now();
    let dump = run_command(&scenario, "postgresql", &["pg_dump"]).output().expect("kodo");
    println!("pg_dump: {} bytes in {:?}", dump.stdout.len(), began.elapsed());
    assert!(dump.status.success(), "{}", String::from_utf8_lossy(&dump.stderr));
    assert_eq!(
        dump.stdout.split(|byte| *byte == b'\n').filter(|row| row.len() == 102_400).count(),
        1000
    );

    // The failover follows a run at once, so the other node arrives within the same minute.
    let next_run = "f=/data/media/minutes; old=$(cat $f); for n in $(seq 200); do [ \"$old\" = \"$(cat $f)\" ] || exec cat $f; sleep 1; done; false";
    let (active, other) = scenario.wait_roles(FIRST_START);
    run_ok(&scenario, "django", &["sh", "-c", next_run]);
    scenario.cut_power(&active, &other, FIRST_START);
    let runs = run_ok(&scenario, "django", &["sh", "-c", next_run]);
    let minutes: std::collections::BTreeSet<_> = runs.lines().map(|line| &line[..5]).collect();
    assert!(
        minutes.len() == runs.lines().count() && runs.contains(&active) && runs.contains(&other)
    );
    assert!(browser.page("/", &[]).contains("Site administration"));
    scenario.end();
}
