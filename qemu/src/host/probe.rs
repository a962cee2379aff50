//! The client's probes: whether the service behind the VIP answers, and which node does.
//!
//! Owns a request every few milliseconds, each on a new connection, and the outages that these
//! requests show. Does not use the nodes' own status.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use smoltcp::iface::SocketHandle;
use smoltcp::socket::tcp::State;

use super::Host;
use crate::host::ArpPolicy;
use crate::journal::Event;
use crate::network::mac::Mac;
use crate::time::LabTime;

/// The response header with the node's name.
const NODE_HEADER: &str = "x-kodo-node";
/// Number of samples kept: more than an hour at one every 20 ms.
const SAMPLES: usize = 200_000;
/// Socket buffer sizes, for answers and requests.
const BUFFER_SIZES: [usize; 2] = [4096, 1024];
/// A neighbour that does not answer is resolved again after this long. Linux does the same after
/// five seconds of delay and three unanswered probes.
const NEIGHBOUR_TIMEOUT: Duration = Duration::from_secs(8);

/// The result of one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A complete answer. The node may have named itself in it.
    Answered { node: Option<Arc<str>>, status: u16 },
    /// The connection was refused, or reset before the answer was complete.
    Reset,
    /// No complete answer in time.
    Timeout,
    /// The answer was not HTTP.
    Garbage,
}

impl Outcome {
    /// Whether the status of the answer is a success.
    pub fn is_good(&self) -> bool {
        matches!(self, Self::Answered { status, .. } if (200..300).contains(status))
    }
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sample {
    pub started: LabTime,
    pub ended: LabTime,
    pub outcome: Outcome,
}

/// A time without a good answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Outage {
    /// The last good answer before the outage; the lab's start if there was none.
    pub from: LabTime,
    /// The first good answer after the outage; `None` while it lasts.
    pub until: Option<LabTime>,
    pub before: Option<Arc<str>>,
    pub after: Option<Arc<str>>,
}

impl Outage {
    /// How long the outage was, or has been by `now`.
    pub(crate) fn duration(&self, now: LabTime) -> Duration {
        self.until.unwrap_or(now).saturating_sub(self.from)
    }
}

/// Settings of the client's requests.
#[derive(Clone, Debug)]
pub struct ProbeOptions {
    /// Interval between two requests; zero for none.
    pub every: Duration,
    /// Timeout of a request.
    pub timeout: Duration,
    /// An outage begins after this long without a good answer.
    pub grace: Duration,
    /// The path in the requests.
    pub path: String,
    /// Whether the service speaks HTTP. Otherwise an accepted connection is its answer.
    pub http: bool,
    /// Whether the node passes requests on, so that an answer does not tell which node has the VIP.
    pub balanced: bool,
}

impl ProbeOptions {
    /// Only opens connections, and few: a database starts a process for each.
    pub fn connect_only(&mut self) {
        self.http = false;
        self.every = Duration::from_millis(250);
        self.grace = self.timeout;
    }
}

impl Default for ProbeOptions {
    fn default() -> Self {
        Self {
            every: Duration::from_millis(20),
            timeout: Duration::from_secs(1),
            grace: Duration::from_millis(300),
            path: "/".to_owned(),
            http: true,
            balanced: false,
        }
    }
}

struct PendingRequest {
    handle: SocketHandle,
    started: LabTime,
    is_sent: bool,
    answer: Vec<u8>,
}

/// Sends the requests and keeps their results.
pub(crate) struct Prober {
    target: SocketAddr,
    options: ProbeOptions,
    request: Vec<u8>,
    /// The nodes by their hardware addresses, for answers that name none.
    nodes: Vec<(Mac, Arc<str>)>,
    paused: bool,
    next: LabTime,
    pending: Vec<PendingRequest>,
    /// Closed connections whose last frame is not sent yet.
    closing: Vec<SocketHandle>,
    last_good: LabTime,
    node: Option<Arc<str>>,
    samples: VecDeque<Sample>,
    outages: Vec<Outage>,
}

impl Prober {
    pub(crate) fn new(
        target: SocketAddr,
        options: ProbeOptions,
        nodes: Vec<(Mac, Arc<str>)>,
    ) -> Self {
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: kodo-lab\r\nConnection: close\r\n\r\n",
            options.path,
            target.ip()
        );
        Self {
            target,
            options,
            request: request.into_bytes(),
            nodes,
            paused: false,
            next: LabTime::ZERO,
            pending: Vec::new(),
            closing: Vec::new(),
            last_good: LabTime::ZERO,
            node: None,
            samples: VecDeque::new(),
            // The service is down until its first answer.
            outages: vec![Outage { from: LabTime::ZERO, until: None, before: None, after: None }],
        }
    }

    /// The node that answered last, if the service is reachable now.
    pub(crate) fn answering(&self) -> Option<&Arc<str>> {
        self.node.as_ref().filter(|_| !self.is_down())
    }

    pub(crate) fn outages(&self, from: LabTime) -> Vec<Outage> {
        let mut outages = self.outages.clone();
        outages.retain(|outage| outage.until.is_none_or(|until| until >= from));
        outages
    }

    pub(crate) fn samples(&self, from: LabTime) -> Vec<Sample> {
        // Samples are sorted by their end, which is also the time that "since" refers to.
        let start = self.samples.partition_point(|sample| sample.ended < from);
        self.samples.range(start..).cloned().collect()
    }

    /// Pauses new requests, or resumes them.
    pub(crate) fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.closing.is_empty()
    }

    /// Advances all requests. Returns the changes, each with its time.
    pub(crate) fn poll(&mut self, now: LabTime, client: &mut Host) -> Vec<(LabTime, Event)> {
        let mut events = Vec::new();
        for handle in self.closing.drain(..) {
            client.remove(handle);
        }
        let mut at = 0;
        while at < self.pending.len() {
            match self.advance(now, at, client) {
                None => at += 1,
                Some(outcome) => {
                    let request = self.pending.swap_remove(at);
                    let socket = client.socket(request.handle);
                    if outcome.is_good() {
                        socket.close();
                    } else {
                        socket.abort();
                    }
                    self.closing.push(request.handle);
                    self.record_outcome(now, request.started, outcome, &mut events);
                }
            }
        }
        if self.is_active() && now >= self.next {
            let late = now > self.next + self.options.timeout;
            self.next = if late { now } else { self.next } + self.options.every;
            let silent = now.saturating_sub(self.last_good);
            client.resolve(
                now,
                self.target.ip(),
                if silent > NEIGHBOUR_TIMEOUT { ArpPolicy::Again } else { ArpPolicy::IfUnknown },
            );
            if let Some(handle) =
                client.connect(self.target, BUFFER_SIZES, self.options.timeout * 2)
            {
                self.pending.push(PendingRequest {
                    handle,
                    started: now,
                    is_sent: false,
                    answer: Vec::new(),
                });
            }
        }
        if !self.is_down() && now.saturating_sub(self.last_good) > self.options.grace {
            let node = self.node.clone();
            events.push((self.last_good, Event::ClientLost { node }));
            self.outages.push(Outage {
                from: self.last_good,
                until: None,
                before: self.node.clone(),
                after: None,
            });
        }
        events
    }

    pub(crate) fn deadline(&self) -> Option<LabTime> {
        let pending = self.pending.iter();
        let timeouts = pending.map(|request| request.started + self.options.timeout);
        let next = self.is_active().then_some(self.next);
        let grace = self.last_good + self.options.grace + Duration::from_millis(1);
        let grace = (!self.is_down()).then_some(grace);
        timeouts.chain(next).chain(grace).min()
    }

    fn is_active(&self) -> bool {
        !self.paused && !self.options.every.is_zero()
    }

    fn is_down(&self) -> bool {
        let last = self.outages.last();
        last.is_some_and(|outage| outage.until.is_none())
    }

    /// Sends the request at index `at` and reads its answer. Returns the outcome once it has one.
    fn advance(&mut self, now: LabTime, at: usize, client: &mut Host) -> Option<Outcome> {
        let mac = client.neighbours.get(&self.target.ip());
        let owner =
            self.nodes.iter().find(|(own, _)| Some(own) == mac).map(|(_, name)| name.clone());
        let request = &mut self.pending[at];
        let socket = client.socket(request.handle);
        if !self.options.http && socket.may_send() {
            return Some(Outcome::Answered { node: owner, status: 200 });
        }
        if !request.is_sent && socket.may_send() {
            // The socket's buffer is larger than the request.
            request.is_sent = socket.send_slice(&self.request).is_ok();
        }
        if socket.can_recv() {
            let taken = socket.recv(|bytes| {
                request.answer.extend_from_slice(bytes);
                (bytes.len(), ())
            });
            if taken.is_err() {
                return Some(Outcome::Reset);
            }
        }
        let is_closed = !socket.is_open()
            || (request.is_sent && !socket.may_recv() && socket.state() != State::SynSent);
        let late = now.saturating_sub(request.started) >= self.options.timeout;
        match read_answer(&request.answer, is_closed) {
            Ok(None) if late => Some(Outcome::Timeout),
            Ok(None) if is_closed => Some(Outcome::Reset),
            Ok(Some(Outcome::Answered { status, .. })) if self.options.balanced => {
                Some(Outcome::Answered { node: owner, status })
            }
            Ok(outcome) => outcome,
            Err(()) => Some(Outcome::Garbage),
        }
    }

    /// Stores the sample of a finished request. A good answer ends an outage, and adds an event if
    /// it does so or comes from another node.
    fn record_outcome(
        &mut self,
        now: LabTime,
        started: LabTime,
        outcome: Outcome,
        events: &mut Vec<(LabTime, Event)>,
    ) {
        if let Outcome::Answered { node, .. } = &outcome
            && outcome.is_good()
        {
            let silent = now.saturating_sub(self.last_good);
            // A late answer of the old node changes nothing once the new node has answered.
            let mut last = self.samples.iter().rev().take(64);
            let newest = last.all(|s| !s.outcome.is_good() || s.started <= started);
            let was_down = self.is_down();
            if was_down && let Some(outage) = self.outages.last_mut() {
                outage.until = Some(now);
                outage.after.clone_from(node);
            }
            if was_down || (newest && self.node != *node) {
                let answered =
                    Event::ClientAnswered { node: node.clone(), before: self.node.clone(), silent };
                events.push((now, answered));
            }
            if was_down || newest {
                self.node.clone_from(node);
            }
            self.last_good = now;
        }
        if self.samples.len() == SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back(Sample { started, ended: now, outcome });
    }
}

/// Parses the answer as far as it has arrived: incomplete, a result, or not HTTP.
fn read_answer(bytes: &[u8], is_closed: bool) -> Result<Option<Outcome>, ()> {
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(head) = response.parse(bytes).map_err(|_| ())? else {
        return Ok(None);
    };
    let header = |name: &str| {
        let mut headers = response.headers.iter();
        let found = headers.find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(found.value).ok()
    };
    let length = header("content-length").and_then(|value| value.trim().parse::<usize>().ok());
    let whole = length.map_or(is_closed, |length| bytes.len() >= head + length);
    let node = header(NODE_HEADER).map(Arc::from);
    Ok(whole.then(|| Outcome::Answered { node, status: response.code.unwrap_or(0) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_is_parsed_only_when_complete() {
        let text = b"HTTP/1.1 200 OK\r\nX-Kodo-Node: node2\r\nContent-Length: 2\r\n\r\nhi";
        for cut in 0..text.len() {
            assert_eq!(read_answer(&text[..cut], false), Ok(None), "{cut}");
        }
        let answer = Outcome::Answered { node: Some("node2".into()), status: 200 };
        assert!(answer.is_good());
        assert_eq!(read_answer(text, false), Ok(Some(answer)));
        assert_eq!(read_answer(b"SSH-2.0-x\r\n", false), Err(()));
        let open = b"HTTP/1.0 503 No\r\n\r\nx";
        assert_eq!(read_answer(open, false), Ok(None));
        assert_eq!(
            read_answer(open, true),
            Ok(Some(Outcome::Answered { node: None, status: 503 }))
        );
    }
}
