//! Tells a busy service from a failed one, by two samples of its cgroup and its sockets.
//!
//! Data that the program writes to a client proves that it works, and so does an upload that it
//! takes. Reading a request proves nothing: a deadlocked server may still read each one. Nor does
//! data on the wire: the kernel goes on sending and receiving for a stopped process.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use kodo_node::io::{ProbeSymptom, ServiceDiagnosis};
use kodo_sys::sockets::{self, Socket, State};
use kodo_sys::threads::{self, ThreadActivity};
use kodo_sys::{Result, clock};

use super::cgroup::read_number;

/// Limit for an answer of the kernel.
const TIMEOUT: Duration = Duration::from_secs(10);
/// With fewer connections, a service that turns a client away is not full.
const MANY_CONNECTIONS: u32 = 8;
/// If the service reads this many bytes from one client between two samples, they count as an
/// upload, and not just as request headers.
const UPLOAD: u64 = 64 * 1024;
/// Datagrams a second that show a busy UDP service, unless another process sends them.
const DATAGRAMS: u64 = 100;
/// Processor time without a byte for any client, after which even a starved service spins.
const SPIN_TIME: Duration = Duration::from_secs(2);
/// The same for many threads that share the processor, so that none is done soon.
const MANY_THREADS_SPIN_TIME: Duration = Duration::from_secs(10);

/// The counters of a service at one moment.
#[derive(Debug, Default)]
pub(super) struct CounterSample {
    pub(super) at: Duration,
    /// The processor time that it has had.
    pub(super) used: Duration,
    /// How long it has waited for a processor, and for disks or memory.
    starved: Duration,
    stalled: Duration,
    /// How long the process that runs the health checks has waited for a processor.
    checks_starved: Duration,
    pub(super) threads: Vec<ThreadActivity>,
    /// Its clients' connections, by their cookies.
    connections: Vec<Socket>,
    /// The node's count of sent datagrams, if the service has a UDP port. The kernel has none for a
    /// socket.
    datagrams: Option<u64>,
}

/// Returns how many UDP datagrams the whole node has sent, or `None` if `user` has no UDP socket.
fn sent_datagrams(user: u32) -> Option<u64> {
    let read = |name| std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let number = |line: &str, at| line.split_ascii_whitespace().nth(at)?.parse::<u64>().ok();
    // Column 7 is the socket's user, and column 4 of `Udp:` is `OutDatagrams`.
    (read("udp") + &read("udp6")).lines().find(|line| number(line, 7) == Some(user.into()))?;
    let sent = |name, key, at| {
        read(name).lines().filter(|line| line.starts_with(key)).find_map(|line| number(line, at))
    };
    Some(sent("snmp", "Udp:", 4)? + sent("snmp6", "Udp6OutDatagrams", 1).unwrap_or(0))
}

impl CounterSample {
    /// Samples the service with this cgroup and user. `checks` is the health checks' cgroup.
    pub(super) fn take(cgroup: &Path, checks: &Path, user: u32) -> Result<CounterSample> {
        let time =
            |cgroup, file, key| Duration::from_micros(read_number(cgroup, file, key).unwrap_or(0));
        let waited = |cgroup, file| time(cgroup, file, "full");
        Ok(CounterSample {
            connections: clients(|listener| listener.user == Some(user))?,
            datagrams: sent_datagrams(user),
            at: clock::boottime(),
            used: time(cgroup, "cpu.stat", "usage_usec"),
            starved: waited(cgroup, "cpu.pressure"),
            stalled: waited(cgroup, "io.pressure").max(waited(cgroup, "memory.pressure")),
            checks_starved: waited(checks, "cpu.pressure"),
            threads: threads::of(cgroup),
        })
    }

    /// The number of its connections, with those in TIME_WAIT.
    pub(super) fn sockets(&self) -> u32 {
        self.connections.len().try_into().unwrap_or(u32::MAX)
    }

    /// The number of connections that it has accepted, and not closed.
    pub(super) fn accepted_count(&self) -> u32 {
        self.connections.iter().map(|socket| u32::from(socket.user.is_some())).sum()
    }

    /// Finds the connection whose socket has this cookie.
    fn find(&self, cookie: u64) -> Option<&Socket> {
        let at =
            self.connections.binary_search_by_key(&cookie, |connection| connection.cookie).ok()?;
        Some(&self.connections[at])
    }
}

/// Returns the connections to the ports of the `selected` listeners, sorted by cookie. Those to a
/// proxy's command sockets, on IPv4 loopback addresses other than 127.0.0.1, are left out.
fn clients(selected: impl Fn(&Socket) -> bool) -> Result<Vec<Socket>> {
    let is_private = |address: IpAddr| {
        address.is_ipv4() && address.is_loopback() && address != Ipv4Addr::LOCALHOST
    };
    let mut ports = Vec::new();
    let mut all = Vec::new();
    sockets::listeners(TIMEOUT, |socket| {
        ports.extend(selected(&socket).then_some(socket.local.port()));
    })?;
    sockets::connections(TIMEOUT, |socket| {
        all.extend(
            (ports.contains(&socket.local.port()) && !is_private(socket.local.ip()))
                .then_some(socket),
        );
    })?;
    all.sort_unstable_by_key(|socket| socket.cookie);
    Ok(all)
}

/// Counts the accepted connections of the `selected` listeners that have unsent or unread data.
pub(super) fn open_requests(selected: impl Fn(&Socket) -> bool) -> Result<u64> {
    let all = clients(selected)?;
    let waits =
        |socket: &&Socket| socket.user.is_some() && (socket.unsent > 0 || socket.unread > 0);
    Ok(all.iter().filter(waits).count() as u64)
}

/// Numbers of connections, by what the service did with them between two samples.
#[derive(Debug, Default)]
struct ConnectionCounts {
    /// It wrote to them.
    written: u32,
    /// It read part of an upload from them.
    uploads: u32,
    /// It accepted and closed them.
    passed: u32,
    /// It closed them, and they were there before.
    closed: u32,
    /// Their clients do not take what it wrote.
    slow: u32,
    /// It has not accepted them, or not begun to read them.
    queued: u32,
    /// It waits for their clients, or owes them an answer.
    idle: u32,
    /// It answered them earlier, and now leaves their requests unread.
    ignored: u32,
    /// It read their requests, sent nothing, and has not noticed that their clients are gone.
    abandoned: u32,
}

/// Counts a service's connections by what it did with them between two samples.
fn traffic(before: &CounterSample, after: &CounterSample) -> ConnectionCounts {
    let mut count = ConnectionCounts::default();
    for new in &after.connections {
        let old = before.find(new.cookie);
        let was_gone = old.is_some_and(|old| old.state == State::PeerClosed);
        count.written += u32::from(new.written > old.map_or(0, |old| old.written));
        count.uploads +=
            u32::from(new.user.is_some() && new.read >= old.map_or(0, |old| old.read) + UPLOAD);
        *match (new.state, new.user) {
            (State::Closed, _) => match old {
                Some(Socket { state: State::Closed, .. }) => continue,
                Some(Socket { user: Some(_), .. }) => &mut count.closed,
                _ => &mut count.passed,
            },
            (_, None) => &mut count.queued,
            _ if new.unsent > 0 => &mut count.slow,
            _ if new.unread > 0 && new.written == 0 => &mut count.queued,
            _ if new.unread > 0 && old.is_some_and(|old| old.unread > 0) => &mut count.ignored,
            _ if was_gone && new.written == 0 => &mut count.abandoned,
            _ => &mut count.idle,
        } += 1;
    }
    // After both sides have closed a connection, nothing is left of it.
    let was_left = |socket: &&Socket| socket.state == State::PeerClosed;
    for old in before.connections.iter().filter(was_left) {
        count.closed += u32::from(after.find(old.cookie).is_none());
    }
    count
}

/// Whether a service whose workers were all taken has since let clients go, accepted others in
/// their place, and begun to read a request. That may be the only trace of its answers, because a
/// proxy resets each connection that it has finished with. Accepting alone proves nothing: a hung
/// server may still do that, while its clients give up.
pub(super) fn has_replaced_clients(before: &CounterSample, after: &CounterSample) -> bool {
    let has_queue = |sample: &CounterSample| {
        sample
            .connections
            .iter()
            .any(|socket| socket.user.is_none() && socket.state != State::Closed)
    };
    let any_became = |is: fn(&Socket) -> bool| {
        after.connections.iter().any(|new| is(new) && !before.find(new.cookie).is_some_and(is))
    };
    has_queue(before)
        && has_queue(after)
        && after.accepted_count() <= before.accepted_count()
        && any_became(|socket| socket.user.is_some())
        && any_became(|socket| socket.read > 0)
}

/// Decides from two samples why a service has failed its health check with this symptom.
/// `cpu_since_served` is the processor time that it has used since it last served a client. The
/// first matching rule decides.
pub(super) fn diagnose(
    symptom: ProbeSymptom,
    before: &CounterSample,
    after: &CounterSample,
    cpu_since_served: Duration,
) -> ServiceDiagnosis {
    let count = traffic(before, after);
    let window = after.at.saturating_sub(before.at);
    let grown = |time: fn(&CounterSample) -> Duration| time(after).saturating_sub(time(before));
    let any = |activity| after.threads.contains(&activity);
    let running =
        after.threads.iter().filter(|activity| **activity == ThreadActivity::Runs).count();
    let started = after.threads.len().saturating_sub(before.threads.len());
    let is_busy = grown(|sample| sample.used) * 10 >= window * 3 || cpu_since_served >= SPIN_TIME;
    let sent =
        after.datagrams.zip(before.datagrams).map_or(0, |(new, old)| new.saturating_sub(old));
    let answers_udp = !grown(|sample| sample.used).is_zero()
        && u128::from(sent) * 1000 > u128::from(DATAGRAMS) * window.as_millis();
    let connections = after.accepted_count();
    let serving = ServiceDiagnosis::Serving { connections };
    let full = ServiceDiagnosis::Full { connections };
    match symptom {
        ProbeSymptom::Closed | ProbeSymptom::Unavailable if connections < MANY_CONNECTIONS => {
            ServiceDiagnosis::Stuck
        }
        ProbeSymptom::Closed if count.written > 0 => serving,
        // A broken server writes its error pages too, so data proves nothing here.
        ProbeSymptom::Closed | ProbeSymptom::Unavailable => full,
        ProbeSymptom::Silent if count.written + count.passed > 0 => serving,
        _ if any(ThreadActivity::Stopped) => ServiceDiagnosis::Stopped,
        _ if count.uploads > 0 && count.abandoned == 0 => serving,
        // The service may read uploads without ever answering, so `busy_timeout` must apply.
        _ if count.uploads > 0 => full,
        // Other processes may have sent these datagrams, so `busy_timeout` must apply.
        _ if answers_udp => full,
        // Closing thousands of connections takes seconds.
        _ if count.closed >= MANY_CONNECTIONS => full,
        _ if running.max(started) >= MANY_CONNECTIONS as usize
            && cpu_since_served < MANY_THREADS_SPIN_TIME =>
        {
            ServiceDiagnosis::Starved
        }
        // What it writes to a client that has given up leaves no trace, but the end of the
        // connection does.
        _ if is_busy && count.closed > 0 => full,
        _ if is_busy && has_replaced_clients(before, after) => serving,
        _ if is_busy => ServiceDiagnosis::Spinning,
        _ if grown(|sample| sample.starved) * 2 >= window => ServiceDiagnosis::Starved,
        _ if grown(|sample| sample.stalled) * 2 >= window => ServiceDiagnosis::Stalled,
        _ if after.threads.iter().all(|activity| *activity == ThreadActivity::Locked) => {
            ServiceDiagnosis::Stuck
        }
        _ if count.slow > 0 => full,
        _ if count.abandoned > 0 || (count.ignored > 0 && !any(ThreadActivity::Polls)) => {
            ServiceDiagnosis::Stuck
        }
        _ if count.idle > 0 && count.queued + count.ignored > 0 => full,
        _ if grown(|sample| sample.checks_starved) * 2 >= window => ServiceDiagnosis::Starved,
        _ => ServiceDiagnosis::Stuck,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const FULL: ServiceDiagnosis = ServiceDiagnosis::Full { connections: 10 };

    /// A server on real sockets, with ten accepted connections and one that waits.
    struct Server {
        listener: TcpListener,
        clients: Vec<TcpStream>,
        accepted: Vec<TcpStream>,
    }

    impl Server {
        fn new() -> Server {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let connect = |_| TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let clients = (0..11).map(connect).collect();
            let accepted = listener.incoming().take(10).map(Result::unwrap).collect();
            Server { listener, clients, accepted }
        }

        fn sample(&self, thread: ThreadActivity) -> CounterSample {
            let own = self.listener.local_addr().unwrap();
            let connections = clients(|socket| socket.local == own).unwrap();
            CounterSample { connections, threads: vec![thread], ..CounterSample::default() }
        }

        /// The finding for a silent health check, if the server does this between two samples.
        fn finding(
            &mut self,
            thread: ThreadActivity,
            act: impl FnOnce(&mut Server),
        ) -> ServiceDiagnosis {
            let before = self.sample(thread);
            act(self);
            let after = CounterSample { at: SECOND, ..self.sample(thread) };
            diagnose(ProbeSymptom::Silent, &before, &after, Duration::ZERO)
        }

        fn exchange(&mut self) {
            self.accepted[0].write_all(b"!").unwrap();
            self.clients[0].read_exact(&mut [0]).unwrap();
        }
    }

    #[test]
    fn idle_server_counts_as_full_and_a_writing_one_as_serving() {
        let mut server = Server::new();
        assert_eq!(server.finding(ThreadActivity::Polls, |_| {}), FULL);
        let serving = ServiceDiagnosis::Serving { connections: 10 };
        assert_eq!(server.finding(ThreadActivity::Polls, Server::exchange), serving);
    }

    #[test]
    fn idle_connections_are_not_open_requests() {
        let mut server = Server::new();
        server.clients[0].write_all(b"?").unwrap();
        server.accepted[0].peek(&mut [0]).unwrap();
        server.accepted[1].set_nonblocking(true).unwrap();
        while server.accepted[1].write(&[0; 8192]).is_ok() {}
        let own = server.listener.local_addr().unwrap();
        assert_eq!(open_requests(|listener| listener.local == own).unwrap(), 2);
    }

    #[test]
    fn clients_do_not_protect_a_stopped_or_deadlocked_server() {
        let mut server = Server::new();
        assert_eq!(server.finding(ThreadActivity::Stopped, |_| {}), ServiceDiagnosis::Stopped);
        assert_eq!(server.finding(ThreadActivity::Locked, |_| {}), ServiceDiagnosis::Stuck);
        server.exchange();
        server.clients[0].write_all(b"?").unwrap();
        server.accepted[0].peek(&mut [0]).unwrap();
        assert_eq!(
            server.finding(ThreadActivity::Sleeps, |_| {}),
            ServiceDiagnosis::Stuck,
            "a request is ignored"
        );
    }

    #[test]
    fn server_that_took_a_request_and_forgot_it_is_stuck() {
        let mut server = Server::new();
        server.clients.remove(0).write_all(b"?").unwrap();
        server.accepted[0].read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(server.finding(ThreadActivity::Polls, |_| {}), ServiceDiagnosis::Stuck);
    }

    #[test]
    fn processor_time_tells_spinning_from_starving() {
        let server = Server::new();
        let finding = |used, starved, cpu_since_served| {
            let [used, starved, cpu_since_served] =
                [used, starved, cpu_since_served].map(Duration::from_millis);
            let after =
                CounterSample { at: SECOND, used, starved, ..server.sample(ThreadActivity::Runs) };
            diagnose(
                ProbeSymptom::Silent,
                &server.sample(ThreadActivity::Runs),
                &after,
                cpu_since_served,
            )
        };
        assert_eq!(finding(990, 10, 990), ServiceDiagnosis::Spinning);
        assert_eq!(finding(500, 500, 500), ServiceDiagnosis::Spinning, "with `cpu = 50`");
        assert_eq!(finding(50, 950, 50), ServiceDiagnosis::Starved);
        assert_eq!(finding(50, 950, 2000), ServiceDiagnosis::Spinning);
    }

    #[test]
    fn server_that_works_off_clients_that_gave_up_does_not_spin() {
        let mut server = Server::new();
        server.clients.remove(0);
        server.accepted[0].read_to_end(&mut Vec::new()).unwrap();
        let before = server.sample(ThreadActivity::Runs);
        server.accepted.remove(0);
        let after =
            CounterSample { at: SECOND, used: SECOND, ..server.sample(ThreadActivity::Runs) };
        let finding = diagnose(ProbeSymptom::Silent, &before, &after, SPIN_TIME);
        assert_eq!(finding, ServiceDiagnosis::Full { connections: 9 });
    }

    #[test]
    fn full_server_that_replaces_a_client_does_not_spin() {
        for (lets_go, reads, expected) in [
            (false, true, ServiceDiagnosis::Spinning),
            (true, false, ServiceDiagnosis::Spinning),
            (true, true, ServiceDiagnosis::Serving { connections: 10 }),
        ] {
            let mut server = Server::new();
            server.clients.push(TcpStream::connect(server.listener.local_addr().unwrap()).unwrap());
            let before = server.sample(ThreadActivity::Runs);
            if lets_go {
                // A client that closes with unread data sends a reset.
                server.accepted[0].write_all(b"!").unwrap();
                server.clients.remove(0).peek(&mut [0]).unwrap();
                server.accepted.remove(0).read(&mut [0]).unwrap_err();
            }
            let (mut next, _) = server.listener.accept().unwrap();
            if reads {
                server.clients.iter_mut().for_each(|client| client.write_all(b"?").unwrap());
                next.read_exact(&mut [0]).unwrap();
            }
            let after =
                CounterSample { at: SECOND, used: SECOND, ..server.sample(ThreadActivity::Runs) };
            assert_eq!(diagnose(ProbeSymptom::Silent, &before, &after, SPIN_TIME), expected);
        }
    }

    #[test]
    fn server_that_takes_an_upload_does_not_spin() {
        for (blocks, expected) in
            [(1, ServiceDiagnosis::Spinning), (16, ServiceDiagnosis::Serving { connections: 10 })]
        {
            let mut server = Server::new();
            let before = server.sample(ThreadActivity::Runs);
            for _ in 0..blocks {
                server.clients[0].write_all(&[0; 4096]).unwrap();
                server.accepted[0].read_exact(&mut [0; 4096]).unwrap();
            }
            let after =
                CounterSample { at: SECOND, used: SECOND, ..server.sample(ThreadActivity::Runs) };
            assert_eq!(diagnose(ProbeSymptom::Silent, &before, &after, SPIN_TIME), expected);
        }
    }

    #[test]
    fn crowd_of_workers_gets_longer_for_its_first_answer() {
        let server = Server::new();
        let finding = |worker, cpu_since_served| {
            let threads = vec![worker; 25];
            let before = server.sample(ThreadActivity::Runs);
            let after = CounterSample {
                at: SECOND,
                used: SECOND,
                threads,
                ..server.sample(ThreadActivity::Runs)
            };
            diagnose(ProbeSymptom::Silent, &before, &after, cpu_since_served * SECOND)
        };
        assert_eq!(
            [finding(ThreadActivity::Runs, 3), finding(ThreadActivity::Locked, 3)],
            [ServiceDiagnosis::Starved; 2]
        );
        assert_eq!(finding(ThreadActivity::Runs, 10), ServiceDiagnosis::Spinning);
    }

    #[test]
    fn only_a_crowded_server_may_turn_the_health_check_away() {
        let mut server = Server::new();
        let finding = |server: &Server, symptom| {
            let before = server.sample(ThreadActivity::Polls);
            diagnose(symptom, &before, &server.sample(ThreadActivity::Polls), Duration::ZERO)
        };
        assert_eq!(finding(&server, ProbeSymptom::Closed), FULL);
        server.accepted.truncate(2);
        assert_eq!(finding(&server, ProbeSymptom::Unavailable), ServiceDiagnosis::Stuck);
    }
}
