//! The recipes `postgresql` and `postgresql-volume`.

use std::process::{Command, Stdio};

use kodo_image::root::BuiltRoot;
use kodo_settings::service::AGENT_RUNNER;

use super::PASSWORD;
use super::node::{RootShell, example_root, wait_for};

/// Exit statuses of an OCF monitor.
const RUNNING: &str = "0";
const PROMOTED: &str = "8";

fn client(program: &str, host: &str) -> Command {
    let mut command = Command::new(program);
    command
        .args(["-Upostgres", "-h", host])
        .env("PGPASSWORD", PASSWORD)
        .env("PGCONNECT_TIMEOUT", "30");
    command
}

/// The output of statements, or the error.
fn run_sql(mut psql: Command, statements: &[&str]) -> Result<String, String> {
    psql.args(["-XAtq", "-vON_ERROR_STOP=1"])
        .args(statements.iter().map(|statement| format!("-c{statement}")));
    let done = psql.output().expect("psql");
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
}

fn sql(host: &str, statement: &str) -> Result<String, String> {
    run_sql(client("psql", host), &[statement])
}

/// Clients that have used up all connections of a server. They disconnect when dropped.
struct IdleClients(Vec<std::process::Child>);

impl IdleClients {
    fn connect(host: &str) -> IdleClients {
        let idle = |_| {
            let mut psql = client("psql", host);
            psql.arg("-X").stdin(Stdio::piped()).stderr(Stdio::null()).spawn().expect("psql")
        };
        let mut crowd = IdleClients((0..200).map(idle).collect());
        wait_for("no free connection", || {
            crowd.0.push(idle(0));
            sql(host, "select 1").is_err_and(|why| why.contains("too many clients"))
        });
        crowd
    }
}

impl Drop for IdleClients {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(|psql| drop(psql.stdin.take()));
        self.0.iter_mut().for_each(|psql| drop(psql.wait()));
    }
}

const HOSTS: [&str; 2] = ["127.0.0.1", "127.0.0.2"];

/// The instances of the recipe `postgresql`: the primary, then its standby.
struct ReplicatedPair([RootShell; 2]);

impl ReplicatedPair {
    fn start() -> Option<ReplicatedPair> {
        let root = example_root("postgresql.toml", "psql")?;
        let mut pair = ReplicatedPair(HOSTS.map(|host| {
            let variables = [
                format!("KODO_NODE=node-{host}"),
                format!("OCF_RESKEY_nodes={}", HOSTS.join(",")),
                format!("OCF_RESKEY_password={PASSWORD}"),
                "OCF_RESKEY_lease=4".to_owned(),
            ];
            RootShell::start(&root, &variables, |root| {
                let settings = root.join("etc/postgresql/postgresql.conf");
                let text = std::fs::read_to_string(&settings).expect("the settings");
                std::fs::write(settings, text.replace("'*'", &format!("'{host}'")))
                    .expect("a file");
                let crm_master = "#!/bin/sh\necho \"$2\" > /run/postgresql/score\n";
                std::fs::write(root.join(&AGENT_RUNNER[1..]), crm_master).expect("a file");
            })
        }));
        assert_eq!(pair.run_agent(0, "promote"), "0");
        pair.wait_confirmed();
        let table = ["create table kept as select 1 as n", "create table bulk (filler text)"];
        run_sql(client("psql", HOSTS[0]), &table).expect("tables");
        Some(pair)
    }

    /// Runs an action of the OCF agent on a node. Returns its exit status.
    fn run_agent(&mut self, node: usize, action: &str) -> String {
        let role = ["Promoted", "Unpromoted"][node];
        let agent = "/usr/lib/ocf/resource.d/kodo/postgresql";
        self.0[node].run(&format!("OCF_RESKEY_CRM_meta_role={role} {agent} {action}")).0
    }

    /// One round of monitors. A node would kill an instance that fails one, and lose its data.
    fn monitor(&mut self) {
        assert_eq!([0, 1].map(|node| self.run_agent(node, "monitor")), [PROMOTED, RUNNING]);
    }

    /// Monitors until the standby may be promoted, by a confirmation from now on.
    fn wait_confirmed(&mut self) {
        self.0[1].run("/bin/rm -f /run/postgresql/confirmed");
        wait_for("a confirmed standby", || {
            self.monitor();
            self.0[1].run("read -r score < /run/postgresql/score; [ $score = 200 ]").0 == "0"
        });
    }

    /// Runs a statement on the primary, with monitors meanwhile.
    fn sql_while_monitoring(&mut self, statement: &str) -> Result<String, String> {
        std::thread::scope(|scope| {
            let client = scope.spawn(|| sql(HOSTS[0], statement));
            wait_for(statement, || {
                self.monitor();
                client.is_finished()
            });
            client.join().expect("the client")
        })
    }

    fn assert_nothing_lost(&mut self) {
        self.wait_confirmed();
        for host in HOSTS {
            wait_for("the row", || {
                self.monitor();
                sql(host, "select n from kept").as_deref() == Ok("1")
            });
        }
    }
}

#[test]
#[ignore = "needs root and apt"]
fn diskless_database_survives_too_many_clients() {
    let Some(mut pair) = ReplicatedPair::start() else { return };
    let crowd = IdleClients::connect(HOSTS[0]);
    pair.wait_confirmed();
    drop(crowd);
    pair.assert_nothing_lost();
}

#[test]
#[ignore = "needs root and apt"]
fn diskless_database_survives_running_out_of_memory() {
    let Some(mut pair) = ReplicatedPair::start() else { return };
    let insert = "insert into bulk select repeat('x', 1000) from generate_series(1, 100000)";
    for _ in 0..3 {
        pair.sql_while_monitoring(insert).expect_err("100 MB do not fit");
        // A checkpoint without any free space stops the server.
        let _ = pair.sql_while_monitoring("checkpoint");
        pair.assert_nothing_lost();
    }
    wait_for("space", || pair.sql_while_monitoring("drop table if exists bulk").is_ok());
    pair.assert_nothing_lost();

    // Both servers exit at once.
    for node in &mut pair.0 {
        let stop = "/usr/lib/postgresql/*/bin/pg_ctl stop -s -m immediate -D /dev/shm/postgresql";
        assert_eq!(node.run(stop).0, "0");
    }
    pair.assert_nothing_lost();
}

/// A primary that does not list the standby is misleading evidence if it has another database.
#[test]
#[ignore = "needs root and apt"]
fn standby_keeps_its_data_from_an_unrelated_primary() {
    let Some(mut pair) = ReplicatedPair::start() else { return };
    let hide = "/usr/lib/postgresql/*/bin/pg_ctl stop -s -m fast -D /dev/shm/postgresql";
    assert_eq!(pair.run_agent(0, "stop"), "0");
    assert_eq!(pair.run_agent(0, "promote"), "1", "the standby has data");
    assert_eq!(pair.0[1].run(hide).0, "0");
    assert_eq!(pair.run_agent(0, "promote"), "0");
    wait_for("the standby's decision", || {
        pair.monitor();
        pair.0[1].run("[ -e /run/postgresql/unrelated ]").0 == "0"
    });
    assert_eq!(sql(HOSTS[1], "select n from kept").as_deref(), Ok("1"));
}

const PREPARE: &str = "/usr/bin/prepare-database";

/// Starts the recipe `postgresql-volume` after these assignments, and waits until it accepts
/// clients.
fn serve(node: &mut RootShell, built: &BuiltRoot, variables: &str) {
    assert_eq!(node.run(&format!("{variables} {PREPARE}")).0, "0");
    node.run(&format!("{} & server=$!", built.launch.arguments.join(" ")));
    wait_for("the server", || {
        node.run("/usr/lib/postgresql/*/bin/pg_isready -q -h 127.0.0.1").0 == "0"
    });
}

fn stop(node: &mut RootShell) {
    assert_eq!(node.run("kill -INT $server; wait $server").0, "0");
}

#[test]
#[ignore = "needs root and apt"]
fn volume_recipe_takes_an_ordinary_database() {
    let Some(root) = example_root("database.toml", "psql") else { return };
    let mut node = RootShell::start(&root, &[], |root| {
        let made =
            rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
        std::fs::write(root.join("etc/postgresql/server.crt"), made.cert.pem()).expect("a file");
        let key = made.signing_key.serialize_pem();
        std::fs::write(root.join("etc/postgresql/server.key"), key).expect("a file");
    });
    serve(&mut node, &root.1, "");
    let host = HOSTS[0];
    for locale in ["en_US.UTF-8", "C.UTF-8"] {
        sql(host, &format!("create database \"{locale}\" template template0 locale '{locale}'"))
            .unwrap();
    }
    let extensions = sql(host, "select name from pg_available_extensions").unwrap();
    assert!(["pgcrypto", "pg_trgm", "uuid-ossp"].iter().all(|name| extensions.contains(name)));
    for name in extensions.lines() {
        sql(host, &format!("create extension if not exists \"{name}\" cascade")).unwrap();
    }
    let mut english = client("psql", host);
    english.arg("-den_US.UTF-8");
    assert_eq!(run_sql(english, &["select 'a' < 'B'"]).as_deref(), Ok("t"));
    for (encoding, zone) in [("SJIS", "US/Eastern"), ("WIN1252", "America/Argentina/Salta")] {
        let mut psql = client("psql", host);
        psql.env("PGCLIENTENCODING", encoding).env("PGTZ", zone).env("PGSSLMODE", "require");
        assert_eq!(run_sql(psql, &["show data_checksums"]).as_deref(), Ok("on"));
    }
    let mut replica = client("psql", host);
    replica.arg("-dreplication=true");
    run_sql(replica, &["IDENTIFY_SYSTEM"]).unwrap();

    let crowd = IdleClients::connect(host);
    assert_eq!(node.run("/usr/bin/check-database").0, "0", "overloaded is not dead");
    drop(crowd);
    stop(&mut node);
    assert_eq!(node.run("/usr/bin/check-database").0, "1");
}

/// The dump is of PostgreSQL 15, made by a Shift-JIS client, and goes to a new server with
/// version 17. The clients of Debian 12 cannot back up a newer server.
#[test]
#[ignore = "needs root and apt"]
fn volume_recipe_restores_a_real_dump() {
    /// In Shift-JIS its first character ends with the byte of a backslash.
    const WORD: &str = "表示ソフト";
    // The network namespace of `example` reaches no mirror.
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = include_str!("../../../../../../image/examples/database.toml");
    std::fs::write(&file, text.replace("debian = [\"postgresql-17\"]", "")).unwrap();
    let former = kodo_tests_lab::brought::build_root(file.path());
    let Some(root) = example_root("database.toml", "psql") else { return };
    let in_shop = |statements: &[&str]| {
        let mut psql = client("psql", HOSTS[0]);
        psql.arg("-dshop").env("PGCLIENTENCODING", "UTF8");
        run_sql(psql, statements).unwrap()
    };
    let mut old = RootShell::start(&former, &[], |_| {});
    serve(&mut old, &former.1, "");
    sql(HOSTS[0], "create database shop template template0 locale 'en_US.UTF-8'").unwrap();
    in_shop(&[
        "create extension pgcrypto",
        "create table users (name text primary key, hash text default crypt('secret', gen_salt('bf')))",
        &format!("insert into users values ('B'), ('a'), ('{WORD}')"),
    ]);
    let dump = old.home.path().join("shop.sql");
    let mut pg_dump = client("pg_dump", HOSTS[0]);
    assert!(
        pg_dump.args(["--create", "-ESJIS", "shop", "-f"]).arg(&dump).status().unwrap().success()
    );
    assert!(std::fs::read(&dump).unwrap().windows(4).any(|window| window == b"\x95\x5c\x8e\xa6"));
    let mut backup = client("pg_basebackup", HOSTS[0]);
    backup.args(["-cfast", "-N", "-Ft", "-D"]).arg(old.home.path().join("backup"));
    assert!(backup.status().expect("pg_basebackup").success());
    stop(&mut old);

    let mut new = RootShell::start(&root, &[], |_| {});
    serve(&mut new, &root.1, "");
    let mut psql = client("psql", HOSTS[0]);
    psql.env("PGCLIENTENCODING", "SJIS").arg("-f").arg(&dump);
    run_sql(psql, &[]).unwrap();
    let names =
        in_shop(&["select name from users where hash = crypt('secret', hash) order by name"]);
    assert_eq!(names, format!("a\nB\n{WORD}"));
}

#[test]
#[ignore = "needs root and apt"]
fn volume_recipe_changes_the_password_and_never_replaces_a_database() {
    let Some(root) = example_root("database.toml", "psql") else { return };
    let mut node = RootShell::start(&root, &[], |_| {});
    let accepts = |password| {
        let mut psql = client("psql", HOSTS[0]);
        psql.env("PGPASSWORD", password);
        run_sql(psql, &["select 1"]).is_ok()
    };
    serve(&mut node, &root.1, "");
    sql(HOSTS[0], "alter role postgres password 'by a client'").unwrap();
    stop(&mut node);
    serve(&mut node, &root.1, "");
    assert!(accepts("by a client"), "an unchanged setting changes nothing");
    stop(&mut node);
    serve(&mut node, &root.1, r#"POSTGRES_PASSWORD="it's \$\$ \\new""#);
    assert!(accepts(r"it's $$ \new") && !accepts("by a client"));
    stop(&mut node);

    let cases = [
        ("echo 9.6 > /data/postgresql/PG_VERSION", "is of PostgreSQL 9.6"),
        ("/bin/rm /data/postgresql/PG_VERSION", "is damaged"),
        ("/bin/mv /data/postgresql /data/lost", "has had a database"),
    ];
    for (change, reason) in cases {
        let (status, output) = node.run(&format!("{change} && {PREPARE}"));
        assert!(status == "1" && output.contains(reason), "{output}");
    }
    assert!(!node.home.path().join("volume/postgresql").exists());
}

#[test]
#[ignore = "needs root and apt"]
fn user_with_its_own_password_owns_its_database_and_is_no_superuser() {
    let Some(root) = example_root("database.toml", "psql") else { return };
    let mut node = RootShell::start(&root, &["POSTGRES_USER=shop".to_owned()], |_| {});
    let as_user = |user: &str, password: &str, statement: &str| {
        let mut psql = client("psql", HOSTS[0]);
        psql.args(["-dshop", "-U", user])
            .env("PGPASSWORD", password)
            .env("PGCLIENTENCODING", "UTF8");
        run_sql(psql, &[statement])
    };
    for password in ["first", "second"] {
        serve(&mut node, &root.1, &format!("POSTGRES_USER_PASSWORD={password}"));
        as_user("shop", password, &format!("create table {password}_table (n int)")).unwrap();
        assert_eq!(as_user("shop", password, "select 'MÜLLER' ilike 'müller'").as_deref(), Ok("t"));
        assert_eq!(as_user("shop", password, "show is_superuser").as_deref(), Ok("off"));
        assert!(as_user("postgres", password, "select 1").is_err());
        assert!(as_user("shop", PASSWORD, "select 1").is_err());
        stop(&mut node);
    }
}
