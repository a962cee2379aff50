//! The recipe `mariadb-volume`.

use std::process::{Command, Stdio};

use kodo_image::root::BuiltRoot;

use super::PASSWORD;
use super::node::{RootShell, example_root, wait_for};

const PREPARE: &str = "/usr/bin/prepare-database";
const CHECK: &str = "/usr/bin/check-database";

fn client(password: &str) -> Command {
    let mut command = Command::new("mariadb");
    command.args(["--no-defaults", "-BN", "-h127.0.0.1", "-uroot"]).env("MYSQL_PWD", password);
    command
}

/// The output of statements, or the error.
fn sql(password: &str, statements: &str) -> Result<String, String> {
    let done = client(password).args(["-e", statements]).output().expect("mariadb");
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
}

/// Starts the server after these assignments, and waits until it passes its health check.
fn serve(node: &mut RootShell, built: &BuiltRoot, variables: &str) {
    assert_eq!(node.run(&format!("{variables} {PREPARE}")).0, "0");
    node.run(&format!("{} & server=$!", built.launch.arguments.join(" ")));
    wait_for("the server", || node.run(&format!("{CHECK} > /dev/null")).0 == "0");
}

fn stop(node: &mut RootShell) {
    assert_eq!(node.run("kill $server; wait $server").0, "0");
}

#[test]
#[ignore = "needs root and apt"]
fn mariadb_recovers_and_counts_as_alive_under_overload() {
    let Some(root) = example_root("mariadb.toml", "mariadb") else { return };
    let mut node = RootShell::start(&root, &[], |_| {});
    serve(&mut node, &root.1, "");
    assert!(sql("", "do 1").is_err_and(|why| why.contains("Access denied")));
    let table = "create table shop.t (word text character set sjis) select '表示' as word";
    sql(PASSWORD, &format!("set names utf8mb4; create database shop; {table}")).unwrap();

    let idle = || client(PASSWORD).stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut crowd: Vec<_> = (0..200).map(|_| idle()).collect();
    wait_for("no free connection", || {
        crowd.push(idle());
        sql(PASSWORD, "do 1").is_err_and(|why| why.contains("Too many connections"))
    });
    assert_eq!(node.run(CHECK).0, "0", "overloaded is not dead");

    node.run("kill -KILL $server; wait $server");
    crowd.iter_mut().for_each(|client| drop(client.wait()));
    assert_eq!(node.run(CHECK).0, "1");
    serve(&mut node, &root.1, "");
    assert_eq!(sql(PASSWORD, "select hex(word) from shop.t").as_deref(), Ok("955C8EA6"));
}

#[test]
#[ignore = "needs root and apt"]
fn mariadb_changes_the_password_and_never_replaces_a_database() {
    let Some(root) = example_root("mariadb.toml", "mariadb") else { return };
    let mut node = RootShell::start(&root, &[], |_| {});
    let accepts = |password| sql(password, "select * from mysql.user").is_ok();
    serve(&mut node, &root.1, "");
    sql(PASSWORD, "alter user root identified by 'by a client'").unwrap();
    stop(&mut node);
    serve(&mut node, &root.1, "");
    assert!(accepts("by a client"), "an unchanged setting changes nothing");
    stop(&mut node);
    serve(&mut node, &root.1, r#"MARIADB_ROOT_PASSWORD="it's ; \\new""#);
    assert!(accepts(r"it's ; \new") && !accepts("by a client"));
    stop(&mut node);

    let cases = [
        (
            "/bin/rm /data/mariadb/*_upgrade_info && printf 5.5.68-MariaDB > /data/mariadb/mysql_upgrade_info",
            "is of MariaDB 5.5",
        ),
        ("/bin/rm /data/mariadb/*_upgrade_info", "is damaged"),
        ("/bin/mv /data/mariadb /data/lost", "has had a database"),
    ];
    for (change, reason) in cases {
        let (status, output) = node.run(&format!("{change} && {PREPARE}"));
        assert!(status == "1" && output.contains(reason), "{output}");
    }
    assert!(!node.home.path().join("volume/mariadb").exists());
}
