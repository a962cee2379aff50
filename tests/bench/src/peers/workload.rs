//! A fixed amount of work for the server at the VIP: transactions by sysbench, or pages by curl.

use std::process::Command;

use kodo_tests_lab::hosts::Host;

use super::Result;

/// Rows of sysbench's table. With its index, that is 500 MB.
const ROWS: u32 = 2_000_000;

#[derive(Clone, Copy, Debug)]
pub(super) enum Workload {
    Mariadb,
    Postgresql,
    /// The page at this URL.
    Page(&'static str),
}

/// Runs a program on the client, and returns its output.
pub(super) fn output(client: &Host, command: &mut Command) -> Result<String> {
    let done = client.run(command);
    if !done.status.success() {
        let printed = [done.stdout, done.stderr].concat();
        return Err(format!("{command:?}: {}", String::from_utf8_lossy(&printed)).into());
    }
    Ok(String::from_utf8(done.stdout)?)
}

/// Prints the status of each answer, and no body.
pub(super) fn curl(url: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-ksS", "--noproxy", "*", "--http1.1", "-m", "240", "-o", "/dev/null"]);
    curl.args(["-w", "%{http_code}\n", url]);
    curl
}

impl Workload {
    /// Creates sysbench's table. The server generates the rows, which is several times quicker.
    pub(super) fn prepare(self, client: &Host) -> Result<()> {
        let create = "create table sbtest1 (id integer primary key, k integer not null, c char(120) not null, pad char(60) not null)";
        let fill = format!(
            "insert into sbtest1 select seq, seq % 997 * {}, rpad(concat(seq % 991, '-'), 119, '0123456789'), repeat('7', 59) from",
            ROWS / 997
        );
        let index = "create index k_1 on sbtest1 (k)";
        let mut command;
        match self {
            Workload::Mariadb => {
                command = Command::new("mariadb");
                command.args(["-h", "192.168.0.33", "-u", "root", "-pkodo-example", "-e"]).arg(format!(
                    "create database sbtest character set latin1; use sbtest; {create}; {fill} seq_1_to_{ROWS}; {index}"
                ));
            }
            Workload::Postgresql => {
                command = Command::new("psql");
                command.args([
                    "host=192.168.0.33 user=postgres password=kodo-example",
                    "-v",
                    "ON_ERROR_STOP=1",
                ]);
                let fill = format!("{fill} generate_series(1, {ROWS}) as seq");
                for statement in [create, &fill, index, "vacuum analyze", "checkpoint"] {
                    command.args(["-c", statement]);
                }
            }
            Workload::Page(_) => return Ok(()),
        }
        output(client, &mut command).map(drop)
    }

    /// Does so many transactions or requests, from several connections. All must succeed.
    pub(super) fn run(self, client: &Host, count: usize, connections: usize) -> Result<()> {
        let (driver, user, database) = match self {
            Workload::Mariadb => ("mysql", "root", "sbtest"),
            Workload::Postgresql => ("pgsql", "postgres", "postgres"),
            Workload::Page(url) => {
                let mut curl = curl(&format!("{url}?n=[1-{count}]"));
                curl.args([
                    "--parallel",
                    "--parallel-immediate",
                    "--parallel-max",
                    &connections.to_string(),
                ]);
                let statuses = output(client, &mut curl)?;
                if statuses != "200\n".repeat(count) {
                    return Err(format!("{url} has answered with {statuses}").into());
                }
                return Ok(());
            }
        };
        let options = format!(
            "--db-driver={driver} --{driver}-host=192.168.0.33 --{driver}-user={user} --{driver}-password=kodo-example \
             --{driver}-db={database} --table-size={ROWS} --threads={connections} --events={count} --time=0 --rand-type=uniform"
        );
        let mut sysbench = Command::new("sysbench");
        output(client, sysbench.args(options.split(' ')).args(["oltp_read_write", "run"])).map(drop)
    }
}
