//! Follows the manual's procedures for PostgreSQL on the example `django`, whose uploads are on the
//! database's volume.
//!
//! Concerns: `docs/configure/databases` `recipes/postgresql-volume`

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kodo_tests_lab::{DJANGO, Scenario};

const MANUAL: &str = include_str!("../../../../docs/configure/databases.md");
/// Time for a first start, with the creation of the database.
const FIRST_START: Duration = Duration::from_secs(400);
const NEWER: &str = "debian = [\"postgresql-17\"]";
const OLDER: &str = "# PostgreSQL 15";

/// The blocks of code in a section of the manual.
fn code_blocks<const N: usize>(heading: &str, language: &str) -> [&'static str; N] {
    let section = MANUAL.split("\n### ").find(|section| section.starts_with(heading));
    let section = section.expect("the section").split("\n## ").next().expect("its text");
    let fence = format!("```{language}\n");
    let blocks = section.split(&fence).skip(1).filter_map(|rest| rest.split("```").next());
    blocks.collect::<Vec<_>>().try_into().expect("this number of blocks")
}

/// Runs commands in the operator's directory, and answers their questions with yes.
fn run_script(scenario: &Scenario, home: &Path, script: &str) -> String {
    let kodo = scenario.kodo_command(&[]);
    let confirming =
        r#"kodo() { case "$*" in apply | *import*) "$0" "$@" --yes;; *) "$0" "$@";; esac; }"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{confirming}\n{script}")]).arg(kodo.get_program());
    shell.envs(kodo.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let cache = kodo_image::cache::Cache::user().expect("a cache");
    shell.env("HOME", home).env("XDG_CACHE_HOME", cache.root().with_file_name(""));
    let result = scenario.run_kodo(shell.current_dir(home));
    println!("$ {script}\n{}", result.text);
    assert_eq!(result.code, 0);
    result.text
}

#[test]
#[ignore = "long"]
fn uploads_outlast_a_physical_restore_and_a_major_upgrade() {
    let cluster = DJANGO.with_ports(&[5432]).with(&[(NEWER, OLDER), ("private = true", "")]);
    let scenario = Scenario::powered_off(cluster, |options| {
        options.memory_mb = 2048;
        options.state_mb = 640;
        options.probe.connect_only();
    });
    scenario.lab.power_on_all().expect("power");
    scenario.wait_active(FIRST_START);
    scenario.wait_settled();
    let home = tempfile::tempdir().expect("a directory");
    let run = |script: &str| run_script(&scenario, home.path(), script);
    let example = Path::new(scenario.cluster_file()).with_file_name("");
    run(&format!(
        "for f in cluster.toml app site.pem django.env postgresql.env; do cp -r {example:?}/$f .; done"
    ));
    let edit = |old: &str, new: &str| {
        let file = home.path().join("cluster.toml");
        let text = std::fs::read_to_string(&file).expect("the cluster file");
        std::fs::write(file, text.replace(old, new)).expect("the cluster file");
    };
    let sql =
        |query: &str| run(&format!("kodo run postgresql -- psql -At -c \"{query}\" 2> /dev/null"));
    let assert_state = |version: &str, notes: &str| {
        assert!(sql("show server_version").starts_with(version));
        assert_eq!(sql("select string_agg(text, ',') from notes").trim(), notes);
        let uploads =
            run("kodo run django -- sh -c 'cat /data/media/first /data/media/second' 2> /dev/null");
        assert_eq!(uploads, "one\ntwo\n");
    };

    run("kodo run django -- sh -c 'echo one > /data/media/first'");
    sql("create table notes as select 'saved' as text");
    let port = scenario.lab.client().port().expect("a VIP");
    run(&format!(
        "PGPASSWORD=kodo-example-root pg_basebackup -h 127.0.0.1 -p {port} -U postgres -c fast -D backup"
    ));
    sql("delete from notes");
    run("kodo run django -- sh -c 'echo two > /data/media/second'");

    let unconfirmed = run("tar -cf only.tar backup; ! \"$0\" volume data import only.tar");
    let row = unconfirmed.lines().find(|line| line.contains("media/")).expect("the uploads");
    assert!(row.contains("2 files") && row.ends_with("NOT IN THE ARCHIVE"), "{row}");
    let [restore] = code_blocks("Restore a physical backup", "sh");
    run(restore);
    assert_state("15", "saved");

    let [upgrade, back] = code_blocks("Upgrade to another major version", "sh");
    let [settings] = code_blocks("Upgrade to another major version", "toml");
    edit(OLDER, settings);
    run(upgrade);
    sql("insert into notes values ('newer')");
    assert_state("17", "saved,newer");
    edit(settings, &format!("{OLDER}\n"));
    run(back);
    sql("insert into notes values ('older')");
    assert_state("15", "saved,older");
    scenario.end_unchecked();
}
