//! Every limit of the admin process.

use std::time::Duration;

/// Connections at once.
pub const CONNECTIONS: usize = 32;
/// Connections at once from one source. A browser with stuck connections closes only its own.
pub const CONNECTIONS_PER_SOURCE: usize = 12;
/// Longest life of a connection, unless a stream flows on it. It frees the place of a client that
/// reads nothing.
pub const CONNECTION_LIFE: Duration = Duration::from_secs(60);
/// Time to receive a request's head.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of a request's head.
pub const HEAD: usize = 8 * 1024;
/// Header lines of a request.
pub const HEADERS: usize = 32;
/// Time to receive the body and to answer. Some requests get [`kodo_api::extra_time`].
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// Bytes of a request's body: two names and some JSON.
pub const BODY: usize = 1024;
/// Bytes of a sealed update. The nodes' `reader` child accepts no more.
pub const FILE: usize = (4 << 20) + 128 * 1024;
/// Total bytes of the sealed request bodies in memory. Further requests wait.
pub const BODIES: usize = 2 * FILE;
/// Bytes of another node's request, which names the parts of files that it lacks.
pub const MEMBER_BODY: usize = 64 * 1024;
/// Time for PID 1 to answer a request that a helper carries out, without the extra time for its
/// data.
pub const FILE_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for the storage helper to answer. A disk may have to spin up first.
pub const DISK_TIMEOUT: Duration = kodo_api::MOST_EXTRA_TIME;
/// Time for PID 1 to answer an operator. It normally takes microseconds. A command without an
/// answer by then may never get one.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(2);
/// Requests to PID 1 without an answer.
pub const PENDING: usize = 8;
/// Time between two queries for the active configuration of the other nodes.
pub const PEER_POLL: Duration = Duration::from_secs(10);
/// The same while no other node answers, so that a node that boots learns of updates soon.
pub const FIRST_PEER_POLL: Duration = Duration::from_secs(1);
/// Time for another node to report its active configuration.
pub const OTHER_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for another node to send an update.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before PID 1 is offered such an update again.
pub const HAND_OVER: Duration = Duration::from_millis(250);
/// Time in which all nodes have switched to an update that an operator applies.
pub const SPREADING: Duration = Duration::from_secs(5);
/// Bytes of another node's report on its active configuration.
pub const ACTIVE: usize = 256 * 1024;
/// Pause before the next try to bind an address.
pub const BIND_RETRY: Duration = Duration::from_secs(1);
/// Failed tries before the log mentions the address. An address may appear some seconds after this
/// process starts.
pub const BIND_TRIES: u32 = 10;
/// Delay before a wrong token is refused. The right one never waits.
pub const WRONG_TOKEN: Duration = Duration::from_secs(1);
/// Time between two log lines about one kind of event that any client can cause.
pub const LOG_PAUSE: Duration = Duration::from_secs(10);

const _: () =
    assert!(CONNECTIONS_PER_SOURCE < CONNECTIONS, "one source must not take all connections");
const _: () = assert!(
    NODE_TIMEOUT.as_nanos() < REQUEST_TIMEOUT.as_nanos(),
    "the explanation that PID 1 is silent must still be sent"
);
const _: () = assert!(
    NODE_TIMEOUT.as_nanos() < FILE_TIMEOUT.as_nanos()
        && FILE_TIMEOUT.as_nanos() < REQUEST_TIMEOUT.as_nanos(),
    "the verdict on a file must be sent before the request times out"
);
const _: () = assert!(
    WRONG_TOKEN.as_nanos() < REQUEST_TIMEOUT.as_nanos(),
    "a wrong token must be refused before the request times out"
);
const _: () = assert!(
    REQUEST_TIMEOUT.as_nanos() < CONNECTION_LIFE.as_nanos(),
    "a connection outlives its first request"
);

/// Time between two requests for a node's report and events, in a pair. It grows with the cluster.
pub const REPORT: Duration = Duration::from_secs(2);
/// How long a report describes the present: longer than the largest cluster needs for the next.
pub const FRESH_MS: u64 = 20_000;
/// Bytes of a report with the events of two nodes.
pub const REPORT_BYTES: usize = 2 << 20;
/// Events that are kept of each node in a cluster of up to four, and in a larger one.
pub const EVENTS: [usize; 2] = [1024, 256];
/// The newest events that are kept on the state partition.
pub const STORED_EVENTS: usize = 400;

/// Bytes that the stored events leave for the services' output at least.
pub const STORED_OUTPUT: usize = 16 << 10;
/// Time between two writes of those.
pub const STORE: Duration = Duration::from_secs(6);
/// Lines that are kept of each service's output.
pub const OUTPUT: usize = 500;
/// Bytes of those lines.
pub const OUTPUT_BYTES: usize = 96 << 10;
/// Bytes that are kept of other nodes' output, and of earlier boots.
pub const KEPT_OUTPUT: usize = 256 << 10;
/// Bytes of output in one report.
pub const REPORT_OUTPUT: usize = 96 << 10;
/// Time between two writes to the state partition for output alone, which would wear out flash.
pub const STORE_OUTPUT: Duration = Duration::from_secs(60);
/// Lines of output in one answer.
pub const OUTPUT_PAGE: usize = 2_000;
/// Time between two samples of the load.
pub const SAMPLE: Duration = Duration::from_secs(30);
/// Samples that are kept: one hour.
pub const SAMPLES: usize = 120;
/// Real servers whose connections are sampled.
pub const SAMPLED_SERVERS: usize = 64;
/// Failovers in an overview.
pub const FAILOVERS: usize = 10;
/// How long a clock counts as synchronized after NTP servers have confirmed it.
pub const SYNCHRONIZED: Duration = Duration::from_secs(3600);
/// Time for HAProxy to list its servers.
pub const PROXY_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two checks of the states of a proxy's servers, for the log.
pub const PROXY_POLL: Duration = Duration::from_secs(3);
/// Time between two checks of how many log lines a proxy has dropped.
pub const PROXY_LOG_POLL: Duration = Duration::from_secs(60);
/// Time between two measurements of the limits that load can reach.
pub const USAGE: Duration = Duration::from_secs(3);
/// Time between two checks of the certificates' dates.
pub const EXPIRY: Duration = Duration::from_secs(15);
/// Time between two lists of problems for the console.
pub const CONSOLE: Duration = Duration::from_secs(10);
/// Kinds of dropped packets that are kept.
pub const DROPS: usize = 200;
/// Bytes of a request for a capture, with the longest filter.
pub const CAPTURE: usize = 96 << 10;
/// Time in which a process must begin a stream. On a flooded node, it takes seconds to start.
pub const STREAM_START: Duration = Duration::from_secs(30);
/// How long to keep offering a stream to its process, whose previous stream may still be ending.
pub const STREAM_OFFERS: Duration = Duration::from_secs(6);
/// Pause before a stream is offered to its process again.
pub const STREAM_RETRY: Duration = Duration::from_millis(200);
/// Entries up to which the kernel lists the balancers' table. Its time grows with their square, so
/// beyond that the balancer helper lists its copy.
pub const KERNEL_LIST: u64 = 30_000;
