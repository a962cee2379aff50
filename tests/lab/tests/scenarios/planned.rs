//! Planned changes beside a volume: clients wait for them, and files that would not start are
//! refused.
//!
//! Concerns: `node/src/deferral` `node/src/trial` `program/deferral` `svc/check`
//! Concerns: `check-configuration`

use kodo_tests_lab::{MARIADB, OperatorDir, Scenario, large_disk};

use crate::notes::{self, Clients, FIRST_START, django_example};
use crate::runs::run_ok;
use crate::sql::{self, SLOW};

fn apply(scenario: &Scenario) -> kodo_tests_lab::KodoOutput {
    scenario.kodo(&["apply", "--yes", "--strict", scenario.cluster_file()])
}

#[test]
#[ignore = "long"]
fn django_loses_no_request_to_planned_changes() {
    let (cluster, workdir) = django_example(&[]);
    let [old, new] = ["planned-old", "planned-new"].map(|name| large_disk(cluster, name));
    let scenario = Scenario::powered_off(cluster, |options| {
        options.disk_image = Some(old);
        options.memory_mb = 1280;
        notes::size_machines(options);
    });
    for node in scenario.nodes() {
        let disk =
            std::fs::File::options().write(true).open(scenario.lab.disk(&node).expect("a disk"));
        disk.and_then(|file| file.set_len(file.metadata()?.len() + (400 << 20))).expect("room");
    }
    let clients = Clients::join(&scenario, 4);
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(FIRST_START);
    scenario.wait_settled();
    let moves = clients.during("moves", |await_clients| {
        for _ in 0..5 {
            assert_eq!(
                scenario.kodo(&["move", "site", &scenario.wait_roles(FIRST_START).1]).code,
                0
            );
            // Like a client that has never spoken to the VIP, or a router whose entry has expired.
            clients.host.ip("neighbour flush all");
            clients.assert_version(0);
            await_clients();
        }
    });
    let restarts = clients.during("restarts", |await_clients| {
        for service in ["django", "postgresql", "django", "django", "django"] {
            assert_eq!(scenario.kodo(&["restart", service]).code, 0);
            clients.assert_version(0);
            await_clients();
        }
    });
    let deploys = clients.during("deploys", |await_clients| {
        for version in 1..=10 {
            notes::set_version(&workdir, version - 1, version);
            // A new variable needs a restart instead of a reload.
            if version % 2 == 1 {
                workdir
                    .write("django.env", &format!("{}V{version}=1\n", workdir.read("django.env")));
            }
            assert_eq!(apply(&scenario).code, 0);
            clients.assert_version(version);
            await_clients();
        }
    });
    let update = clients.during("update", |_| {
        assert_eq!(OperatorDir::kodo(&scenario, &["update"], &new).code, 0);
        clients.assert_version(10);
    });
    let all = [moves, restarts, deploys, update];
    assert_eq!(all.iter().flat_map(|results| &results.failures).collect::<Vec<_>>(), [""; 0]);
    let stored = clients.stored_notes();
    let mut acknowledged: Vec<_> =
        all.into_iter().flat_map(|results| results.acknowledged).collect();
    acknowledged.sort();
    println!("{} posts", acknowledged.len());
    assert!(stored == acknowledged && stored.len() > 100, "{} are stored", stored.len());
    scenario.end_unchecked();
}

/// Copies a file of a recipe to the operator's directory.
fn copy_from_recipe(workdir: &OperatorDir, recipe: &str, file: &str, to: &str, port: &str) {
    let path =
        format!("{}/../../image/recipes/{recipe}/overlay/{file}", env!("CARGO_MANIFEST_DIR"));
    workdir.write(to, &std::fs::read_to_string(path).expect("a file").replace("@PORT@", port));
}

/// Applies each line at the end of its file, and expects the program's message. Then nothing has
/// moved or failed, and a failover works.
fn assert_refuses(scenario: &Scenario, workdir: &OperatorDir, cases: &[(&str, &str, &str)]) {
    let (active, other) = scenario.wait_roles(FIRST_START);
    let before = scenario.now();
    for (file, line, message) in cases {
        let good = workdir.read(file);
        workdir.write(file, &format!("{good}{line}\n"));
        let result = apply(scenario);
        assert!(result.code == 1 && result.text.contains(message), "{line}");
        workdir.write(file, &good);
    }
    assert_eq!(scenario.takeovers(before), [""; 0]);
    assert_eq!(scenario.admin(&active).status().expect("a status")["groups"][0]["failures"], 0);
    scenario.cut_power(&active, &other, FIRST_START);
}

#[test]
#[ignore = "long"]
fn files_that_postgresql_nginx_or_gunicorn_would_not_start_with_are_refused() {
    const NGINX: &str = "[[service]]\nname = 'pages'\nrecipe = 'nginx'\nport = 81\n\
        files = '../desks/notes/nginx'\nfiles_at = '/etc/nginx'\n[[vip]]";
    let (cluster, workdir) = django_example(&[
        ("private = true", "files = '../desks/notes/postgresql'\nprivate = true"),
        ("[\"mysite.wsgi\"]", "[\"--preload\", \"mysite.wsgi\"]"),
        ("[[vip]]", NGINX),
        ("\"django\", \"vip\"", "\"django\", \"pages\", \"vip\""),
    ]);
    let settings = "postgresql/postgresql.conf";
    let access = "postgresql/pg_hba.conf";
    for file in [settings, access] {
        copy_from_recipe(&workdir, "postgresql-volume", &format!("etc/{file}"), file, "5432");
    }
    copy_from_recipe(&workdir, "nginx", "etc/nginx/nginx.conf", "nginx/nginx.conf", "81");
    let scenario = crate::applications::boot(cluster);
    workdir.write(settings, &(workdir.read(settings) + "max_connections = 50\n"));
    let result = apply(&scenario);
    assert!(result.code == 0 && result.text.contains("max_connections: in effect only after"));
    let broken_code = ("app/mysite/wsgi.py", "def (", "SyntaxError");
    let cases = [
        (settings, "shared_buffers = 1gb", "invalid value for parameter \"shared_buffers\""),
        (settings, "shared_preload_libraries = 'none'", "could not access file \"none\""),
        (settings, "unix_socket_directories = '/none'", "/none is not a writable directory"),
        (access, "host all all 10.0.0.0/8 scram", "invalid authentication method \"scram\""),
        ("nginx/nginx.conf", "sendfile maybe;", "\"sendfile\" directive is not allowed here"),
    ];
    assert_refuses(&scenario, &workdir, &[cases, [broken_code; 5]].concat());
    let limit = run_ok(&scenario, "postgresql", &["psql", "-Atc", "show max_connections"]);
    assert_eq!(limit, "50\n");
    scenario.end_unchecked();
}

#[test]
#[ignore = "long"]
fn files_that_mariadb_would_not_start_with_are_refused() {
    let cluster = MARIADB.with(&[("# files = \"mariadb\"", "files = '../desks/my/files' #")]);
    let workdir = OperatorDir::new("my", cluster);
    let file = "files/my.cnf";
    copy_from_recipe(&workdir, "mariadb-volume", "etc/mysql/my.cnf", file, "3306");
    let scenario = Scenario::powered_off(cluster, sql::database_hardware);
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(SLOW);
    scenario.wait_settled();
    workdir.write(file, &(workdir.read(file) + "[mariadbd]\nmax_connections = 50\n"));
    assert_eq!(apply(&scenario).code, 0);
    let cases = [
        (file, "max_conections = 5", "unknown variable 'max_conections=5'"),
        (file, "innodb_buffer_pool_size = 1X", "Unknown suffix"),
        (file, "character_set_server = utf9", "utf9"),
        (file, "default_storage_engine = none", "Unknown/unsupported storage engine"),
        (file, "sql_mode = strikt", "strikt"),
    ];
    assert_refuses(&scenario, &workdir, &cases);
    scenario.end_unchecked();
}
