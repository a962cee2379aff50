//! Follows the servers of one HAProxy through its master's command socket: drains them, saves their
//! states for the next worker, and ends the connections to a route's former server.
//!
//! HAProxy ends most of those connections itself. But a worker from before a reload checks no
//! server any more, and nothing happens when one backup server takes over from another.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_node::io::UnservedCounts;
use kodo_probe::haproxy::{ANSWER, Row, SERVERS, ServerTable, old_workers};
use kodo_processes::proxy::{Instance, ProxyNodeState};
use kodo_settings::balancer::Endpoint;
use kodo_settings::haproxy::{CONTROL, NO_STATES, SERVER_STATES};
use kodo_sys::Result;

use crate::helpers::replace;

const TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two polls. The shorter one applies while only this process could end some
/// connections.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The prefix of a command for the newest worker.
const NEWEST: &str = "@1";
/// The columns of `show servers state` that are saved. Later ones would override a changed health
/// check.
const SAVED_COLUMNS: usize = 20;
/// The column of the last health check, and its value before the first one.
const CHECK_COLUMN: usize = 10;
const UNCHECKED: &str = "1";
/// The column of the administrative state, and its bit for a drain.
const ADMINISTRATIVE_COLUMN: usize = 6;
const MAINTENANCE: u8 = 1;
/// The column of the health check's state, and its bits for a check that exists and one that runs.
const CHECK_STATE_COLUMN: usize = 13;
const CONFIGURED: u8 = 2;
const ENABLED: u8 = 4;

/// The path of a master's command socket.
pub(super) struct MasterSocket(PathBuf);

impl MasterSocket {
    /// Finds the command socket of a service's HAProxy master. Returns `None` if the service does
    /// not run.
    pub(super) fn of(service: &str) -> Option<MasterSocket> {
        let processes =
            fs::read_to_string(format!("/sys/fs/cgroup/services/{service}/cgroup.procs")).ok()?;
        let mut paths =
            processes.lines().map(|pid| PathBuf::from(format!("/proc/{pid}/root{CONTROL}")));
        paths.find(|path| path.exists()).map(MasterSocket)
    }

    /// Sends a command to the master over a new connection, and returns its answer.
    fn command(&self, command: &str) -> Result<String> {
        let mut stream = UnixStream::connect(&self.0)?;
        let mut answer = String::new();
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{command}\n").as_bytes())?;
        stream.shutdown(Shutdown::Write)?;
        stream.take(ANSWER).read_to_string(&mut answer).map(|_| answer)
    }

    /// Queries the table of servers of one worker. `worker` is a command prefix, such as
    /// [`NEWEST`].
    fn servers(&self, worker: &str) -> Result<ServerTable> {
        self.command(&format!("{worker} {SERVERS}")).map(ServerTable::from)
    }

    /// Returns the current server of each route that stays on its server, by route name. A route is
    /// left out if it has no such server, or if that server is down or in maintenance.
    pub(super) fn chosen(&self, instance: &Instance) -> Result<BTreeMap<String, String>> {
        let mut chosen = BTreeMap::new();
        for (route, _) in instance.exclusive.iter().filter(|(_, stays)| **stays) {
            let table = self.command(&format!("{NEWEST} show table {route}"))?;
            let servers = self.servers(NEWEST)?;
            let id = table.split_whitespace().find_map(|word| word.strip_prefix("server_id="));
            let mut rows =
                servers.rows().filter(|((backend, _), row)| *backend == route && !is_out(*row));
            let found = rows.find(|(_, row)| Some(row.get("sid")) == id);
            chosen.extend(found.map(|((_, name), _)| (route.clone(), name.to_owned())));
        }
        Ok(chosen)
    }

    /// How many routes have no regular server that this node reaches.
    pub(super) fn unserved(&self, instance: &Instance) -> Result<UnservedCounts> {
        let servers = self.servers(NEWEST)?;
        // A master that reloads answers without a table.
        servers.rows().next().ok_or(std::io::ErrorKind::InvalidData)?;
        let mut routes: BTreeMap<_, _> = instance
            .compared
            .iter()
            .map(|(route, unknown)| (&**route, UnservedCounts { certainly: 1, ..*unknown }))
            .collect();
        for ((route, name), row) in servers.rows().filter(|(_, row)| !row.is_drained()) {
            let is_regular = endpoint(name)
                .is_some_and(|server| !instance.emergency.contains(&(route.to_owned(), server)));
            if let Some(unserved) = routes.get_mut(route).filter(|_| is_regular) {
                // While checks contradict a server's state, its status has their count appended,
                // as in `UP 1/3`. The server then counts as neither up nor down.
                unserved.certainly &= u16::from(row.get("status") == "DOWN");
                unserved.possibly &= u16::from(!["UP", "no check"].contains(&row.get("status")));
            }
        }
        Ok(routes.into_values().fold(UnservedCounts::default(), UnservedCounts::and))
    }

    /// Drains or resumes each server of the newest worker, as the marks demand, and suspends the
    /// health check of a route's only server while its clients wait for its restart. Returns the
    /// content of the state file for the next worker, which has the servers that are checked and
    /// not drained.
    fn apply_drains(&self, instance: &Instance, situation: &ProxyNodeState) -> Result<String> {
        let ProxyNodeState { marks, deferred, .. } = situation;
        let answer = self.command(&format!("{NEWEST} show servers state"))?;
        let lines = answer.strip_prefix(NO_STATES).ok_or(std::io::ErrorKind::InvalidData)?.lines();
        let mut states = NO_STATES.to_owned();
        for line in lines.clone().filter(|line| !line.starts_with('#')) {
            let mut columns: Vec<_> = line.split(' ').take(SAVED_COLUMNS).collect();
            let [_, route, _, name, _, _, administrative, ..] = columns[..] else { continue };
            let is_drained = administrative.parse::<u8>().is_ok_and(|bits| bits & MAINTENANCE != 0);
            // A backend with a colon in its name checks an emergency server.
            let is_regular = |server: &Endpoint| {
                !route.contains(':') && !instance.emergency.contains(&(route.to_owned(), *server))
            };
            let is_wanted =
                endpoint(name).filter(is_regular).is_some_and(|server| server.is_drained(marks));
            let is_of_route = |line: &&str| line.split(' ').nth(1) == Some(route);
            let restarts = address(name).is_some_and(|server| {
                server.ip().is_loopback() && deferred.contains(&server.port())
            }) && lines.clone().filter(is_of_route).count() == 1;
            let check =
                columns.get(CHECK_STATE_COLUMN).and_then(|bits| bits.parse().ok()).unwrap_or(0_u8);
            if check & CONFIGURED != 0 && (check & ENABLED != 0) == restarts {
                let verb = if restarts { "disable" } else { "enable" };
                self.command(&format!("{NEWEST} {verb} health {route}/{name}"))?;
            }
            if is_wanted != is_drained {
                let state = if is_wanted { "maint" } else { "ready" };
                self.command(&format!("{NEWEST} set server {route}/{name} state {state}"))?;
            } else if !is_drained
                && columns.get(CHECK_COLUMN) != Some(&UNCHECKED)
                && (route.contains(':') || endpoint(name).as_ref().is_some_and(is_regular))
            {
                // Only the configuration decides which servers a new worker drains.
                columns[ADMINISTRATIVE_COLUMN] = "0";
                states.extend([&columns.join(" "), "\n"]);
            }
        }
        Ok(states)
    }

    /// Ends the connections to former servers on routes that use one server at a time, in all
    /// workers. Returns whether an old worker or a backup server has connections, which HAProxy
    /// would not end by itself.
    fn disconnect_former_servers(&self, instance: &Instance) -> Result<bool> {
        let newest = self.servers(NEWEST)?;
        let mut is_needed = false;
        let mut former = BTreeSet::new();
        let mut served = BTreeSet::new();
        let chosen = self.chosen(instance)?;
        let is_backup = |row: Row<'_>| row.get("bck") == "1";
        for (names @ (route, name), row) in newest.rows() {
            let Some(&stays) = instance.exclusive.get(route) else { continue };
            let is_passed_over = if stays {
                chosen.get(route).is_some_and(|server| server != name)
            } else {
                is_backup(row) && served.contains(route)
            };
            if is_out(row) || is_passed_over {
                former.insert(names);
            } else if !row.is_drained() {
                served.insert(route);
            }
        }
        let old: Vec<_> =
            old_workers(&self.command("show proc")?).map(|pid| format!("@!{pid}")).collect();
        for worker in old.iter().map(String::as_str).chain([NEWEST]) {
            let servers = if worker == NEWEST { newest.clone() } else { self.servers(worker)? };
            let used = servers.rows().filter(|((route, _), row)| {
                instance.exclusive.contains_key(*route) && row.get("scur") != "0"
            });
            for (names @ (route, name), row) in used {
                is_needed |= worker != NEWEST || is_backup(row);
                if former.contains(&names) {
                    self.end_sessions(worker, route, name)?;
                }
            }
        }
        Ok(is_needed)
    }

    /// Closes all sessions that one worker has with a server of a route.
    fn end_sessions(&self, worker: &str, route: &str, server: &str) -> Result<()> {
        if worker == NEWEST {
            return self
                .command(&format!("{NEWEST} shutdown sessions server {route}/{server}"))
                .map(drop);
        }
        // An old worker refuses that command, because its proxies are stopped.
        let sessions = self.command(&format!("{worker} show sess"))?;
        let words = format!(" be={route} srv={server} ");
        for (id, _) in sessions
            .lines()
            .filter(|line| line.contains(&words))
            .filter_map(|line| line.split_once(':'))
        {
            self.command(&format!("{worker} shutdown session {id}"))?;
        }
        Ok(())
    }
}

/// Whether a server is down or in maintenance.
fn is_out(server: Row<'_>) -> bool {
    server.is_down() || server.get("status").starts_with("MAINT")
}

/// Parses the name of a server in HAProxy. The inverse of
/// [`kodo_generators::haproxy::server_name`].
fn address(name: &str) -> Option<SocketAddr> {
    let (address, port) = name.rsplit_once(':')?;
    Some(SocketAddr::new(address.parse().ok()?, port.parse().ok()?))
}

fn endpoint(name: &str) -> Option<Endpoint> {
    address(name).map(Endpoint::from)
}

/// Polls one HAProxy: applies the drains, saves the servers' states in `directory`, and ends the
/// connections to former servers. `master` is `None` if HAProxy does not run. Returns the time
/// until the next poll.
pub(super) fn poll(
    master: Option<&MasterSocket>,
    directory: &Path,
    instance: &Instance,
    situation: &ProxyNodeState,
) -> Duration {
    // A master that reloads does not answer. The file then stays, because the new worker reads it.
    let states =
        master.map_or(Ok(NO_STATES.to_owned()), |master| master.apply_drains(instance, situation));
    let path = directory.join(SERVER_STATES);
    if let Ok(states) = states
        && fs::read_to_string(&path).ok().as_ref() != Some(&states)
    {
        // Without the file, the next worker checks each server anew.
        let _ = replace(&path, states.as_bytes(), 0o644);
    }
    match master
        .filter(|_| !instance.exclusive.is_empty())
        .map(|master| master.disconnect_former_servers(instance))
    {
        Some(Ok(true) | Err(_)) => FAST_POLL_INTERVAL,
        Some(Ok(false)) | None => POLL_INTERVAL,
    }
}

#[cfg(test)]
mod tests;
