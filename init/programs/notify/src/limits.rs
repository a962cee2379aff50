//! Every bound and interval of this program.

use std::time::Duration;

/// Between two requests for new events.
pub(crate) const POLL: Duration = Duration::from_millis(500);
/// For one request to the node's API.
pub(crate) const API_TIMEOUT: Duration = Duration::from_secs(3);
/// Bytes of its answer.
pub(crate) const API_BODY: usize = 10 << 20;
/// For a connection to a server, and for each of its answers.
pub(crate) const NETWORK_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before a keepalive probe, which also keeps the connection known to firewalls.
pub(crate) const KEEPALIVE: Duration = Duration::from_secs(60);
/// Between two checks whether the server has acknowledged what was sent.
pub(crate) const ACKNOWLEDGEMENT_POLL: Duration = Duration::from_millis(20);

/// A problem stays open for this long at least. By default, Alertmanager notifies nobody of an
/// alert that ends within 30 s.
pub(crate) const SHORTEST_PROBLEM_MS: u64 = 45_000;
/// Between two repetitions of an open problem. Alertmanager forgets it after 5 minutes.
pub(crate) const REPEAT: Duration = Duration::from_secs(60);

/// Between two checks of the status for problems that no event has reported.
pub(crate) const STATUS_POLL: Duration = Duration::from_secs(5);
/// Such a problem causes an alert after this time.
pub(crate) const SOON: Duration = Duration::from_secs(60);
/// The same for a problem that planned work causes too.
pub(crate) const LATER: Duration = Duration::from_secs(15 * 60);

/// An alert is sent when no event has joined it for this long.
pub(crate) const QUIET: Duration = Duration::from_secs(2);
/// Events that keep coming delay an alert by this at most.
pub(crate) const BUSY_WAIT: Duration = Duration::from_secs(10);
/// A peer that is silent for this long may be about to be declared dead.
pub(crate) const SILENT_MS: u64 = 1_500;
/// The longest wait for the verdict on such a peer.
pub(crate) const VERDICT_WAIT: Duration = Duration::from_secs(30);
/// Events that are collected for one alert: 32 nodes with four paths each fit.
pub(crate) const BATCH: usize = 256;
/// Events that one alert lists.
pub(crate) const LISTED: usize = 32;
/// The longest wait for the events of the other node in a failover. Nodes exchange them every 2 s.
pub(crate) const OTHER_SIDE_WAIT: Duration = Duration::from_secs(6);
/// The time in which all balancers and proxies notice the loss of one machine, each by its own
/// checks.
pub(crate) const SERVER_WAIT: Duration = Duration::from_secs(10);
/// Events of two nodes within this time can belong to one incident.
pub(crate) const SAME_INCIDENT_MS: u64 = 30_000;
/// The newest events of all nodes that are searched for the other report.
pub(crate) const SEARCHED: usize = 100;

/// Messages that wait for one channel. The oldest is dropped for a new one.
pub(crate) const QUEUE: usize = 64;
/// The pause after a first failed try. It doubles with each further one.
pub(crate) const FIRST_RETRY: Duration = Duration::from_secs(1);
/// The longest pause between two tries.
pub(crate) const LAST_RETRY: Duration = Duration::from_secs(60);
/// An older message is not tried again.
pub(crate) const GIVE_UP: Duration = Duration::from_secs(3600);
/// Bytes of a report to PID 1, which makes one log line of it.
pub(crate) const REPORT: usize = 200;

/// Bytes of the text in a chat or at PagerDuty, which takes 1,024.
pub(crate) const CHAT: usize = 1000;
/// For each answer of a mail server, and twice that after the message: an earlier timeout causes
/// duplicates (RFC 5321, 4.5.3.2).
pub(crate) const SMTP_TIMEOUT: Duration = Duration::from_secs(300);
/// The same while an operator waits for a test. Some servers delay their greeting on purpose.
pub(crate) const SMTP_TEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Bytes of a mail's subject.
pub(crate) const SUBJECT: usize = 160;

/// Bytes of a syslog message: what every receiver should accept (RFC 5424, section 6.1).
pub(crate) const SYSLOG_MESSAGE: usize = 2048;
/// Syslog messages without an acknowledgement. After a broken connection they are sent again.
pub(crate) const UNCONFIRMED: usize = 64;
/// The same for batches of requests.
pub(crate) const UNCONFIRMED_BATCHES: usize = 8;
/// Bytes of requests that wait for one server.
pub(crate) const REQUEST_BACKLOG: usize = 2 << 20;
/// Between two reports of lost requests.
pub(crate) const LOSS_REPORT: Duration = Duration::from_secs(60);
/// Between two syslog datagrams, so that a backlog does not overflow the receiver's socket.
pub(crate) const DATAGRAM_PACE: Duration = Duration::from_millis(1);
/// Between two reports of a syslog server's failure. Each is an event, whose sending fails again.
pub(crate) const SYSLOG_REPORT: Duration = Duration::from_secs(600);
/// Between two connections to a syslog server that fails.
pub(crate) const RECONNECT: Duration = Duration::from_secs(2);

/// SNMP values are fetched again after this time, so a walk costs one request to the API.
pub(crate) const SNMP_CACHE: Duration = Duration::from_secs(2);
/// SNMP requests in progress. Each holds a datagram.
pub(crate) const SNMP_REQUESTS: usize = 16;
/// Bytes of a DisplayString (RFC 2579).
pub(crate) const SNMP_STRING: usize = 255;
/// The wait for an inform's acknowledgement. A retry can arrive as a duplicate, so it is long.
pub(crate) const INFORM_TIMEOUT: Duration = Duration::from_secs(3);
/// The processors' load is the average since a sample of at least this age (RFC 2790).
pub(crate) const LOAD_PERIOD: Duration = Duration::from_secs(60);
/// A forward step of the clock by more seconds than this renews the SNMP engine.
pub(crate) const CLOCK_STEP: u32 = 5;
/// Between two tries to listen on an address that the node does not have yet.
pub(crate) const REBIND: Duration = Duration::from_secs(1);
/// Failed tries to listen before that is reported. An IPv6 address is unusable for its first
/// seconds.
pub(crate) const SILENT_BINDS: u32 = 5;
