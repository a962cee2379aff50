//! Queries the read-only command sockets of a proxy's HAProxy: the worker's, which answers even at
//! the limit of connections, and the master's, which reaches the workers from before a reload.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use kodo_processes::probe::UnservedRoutes;
use kodo_settings::haproxy::{MASTER, STATISTICS};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Bytes of an answer: thousands of servers.
pub const ANSWER: u64 = 4 << 20;
/// The command for the table of [`ServerTable`].
pub const SERVERS: &str = "show stat -1 4 -1";

/// Sends one command to a command socket of HAProxy, and returns the reply.
async fn ask(address: Ipv4Addr, port: u16, command: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(SocketAddr::from((address, port))).await?;
    stream.write_all(format!("{command}\n").as_bytes()).await?;
    if address == MASTER {
        // The master waits for further commands.
        stream.shutdown().await?;
    }
    let mut answer = String::new();
    stream.take(ANSWER).read_to_string(&mut answer).await?;
    Ok(answer)
}

/// The state of the newest worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerInfo {
    /// Its clients' connections.
    pub connections: u64,
    /// Their limit.
    pub limit: u64,
    /// The `description` of its configuration; empty without one.
    pub description: String,
    /// The log lines that it could not write.
    pub dropped_lines: u64,
}

/// The state of the newest worker of the proxy service with this port, if it answers.
pub async fn info(port: u16) -> Option<WorkerInfo> {
    let text = ask(STATISTICS, port, "show info").await.ok()?;
    let value =
        |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
    Some(WorkerInfo {
        connections: value("CurrConns")?.parse().ok()?,
        limit: value("Maxconn")?.parse().ok()?,
        dropped_lines: value("DroppedLogs").and_then(|count| count.parse().ok()).unwrap_or(0),
        description: value("description").unwrap_or_default().to_owned(),
    })
}

/// One worker's table of servers.
#[derive(Clone, Debug, Default)]
pub struct ServerTable(String);

/// One line of that table.
#[derive(Clone, Copy, Debug)]
pub struct Row<'t> {
    head: &'t str,
    line: &'t str,
}

impl<'t> Row<'t> {
    /// The value in the column with this name; empty if there is no such column.
    #[must_use]
    pub fn get(self, column: &str) -> &'t str {
        let mut fields = self.head.split(',').zip(self.line.split(','));
        fields.find(|(name, _)| *name == column).map_or("", |(_, value)| value)
    }

    /// Whether the server has failed its health check.
    #[must_use]
    pub fn is_down(self) -> bool {
        self.get("status").starts_with("DOWN")
    }

    /// Whether an operator has drained the server, or it has no weight.
    #[must_use]
    pub fn is_drained(self) -> bool {
        self.get("status").starts_with("MAINT") || self.get("weight") == "0"
    }

    /// The result of its last health check, as HAProxy names it.
    #[must_use]
    pub fn check(self) -> &'t str {
        self.get("check_status").trim_start_matches("* ")
    }

    /// Whether its first health check has not ended.
    #[must_use]
    pub fn is_unchecked(self) -> bool {
        self.check() == "INI"
    }
}

/// The process ids of the workers from before a reload, in the master's answer to `show proc`.
pub fn old_workers(processes: &str) -> impl Iterator<Item = u32> + Send {
    let old = processes.lines().skip_while(|line| *line != "# old workers");
    old.filter_map(|line| line.split(' ').next()?.parse().ok())
}

impl From<String> for ServerTable {
    fn from(answer: String) -> ServerTable {
        ServerTable(answer)
    }
}

impl ServerTable {
    /// Queries the newest worker of the proxy service on `port` for the states of its servers.
    ///
    /// # Errors
    /// When HAProxy does not run.
    pub async fn of(port: u16) -> io::Result<ServerTable> {
        ask(STATISTICS, port, SERVERS).await.map(ServerTable)
    }

    /// Queries the server states of each old worker that is still finishing its connections after a
    /// reload.
    pub async fn of_old_workers(port: u16) -> Vec<ServerTable> {
        let processes = ask(MASTER, port, "show proc").await.unwrap_or_default();
        let mut all = Vec::new();
        for pid in old_workers(&processes) {
            // It may have ended meanwhile.
            all.extend(ask(MASTER, port, &format!("@!{pid} {SERVERS}")).await.map(ServerTable));
        }
        all
    }

    /// All servers, each with the names of its backend and of itself.
    pub fn rows(&self) -> impl Iterator<Item = ((&str, &str), Row<'_>)> {
        let mut lines = self.0.lines();
        let head = lines.next().unwrap_or_default();
        lines.filter_map(move |line| {
            let mut names = line.split(',');
            Some(((names.next()?, names.next()?), Row { head, line }))
        })
    }

    /// Counts the routes that have no usable server, and notes whether a route has only servers
    /// whose first health check is still running.
    pub(crate) fn routes(&self) -> UnservedRoutes {
        // A backend with a colon in its name is not a route.
        let rows: Vec<_> = self.rows().filter(|((route, _), _)| !route.contains(':')).collect();
        let mut routes = UnservedRoutes::default();
        for route in rows.chunk_by(|((one, _), _), ((other, _), _)| one == other) {
            let mut usable =
                route.iter().filter(|(_, server)| !server.is_down() && !server.is_drained());
            if usable.clone().next().is_none() {
                routes.unserved += 1;
                let ((name, _), _) = route[0];
                name.clone_into(&mut routes.example);
            } else {
                routes.unchecked |= usable.all(|(_, server)| server.is_unchecked());
            }
        }
        routes
    }
}
