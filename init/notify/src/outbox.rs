//! The queue of one channel, and the thread that delivers from it in order, with retries.

use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kodo_config::monitoring::Server;

use crate::limits;
use crate::parent::Reporter;

/// What a channel knows of a message that has left.
pub(crate) enum Sent {
    /// This server confirmed it.
    Accepted(Server),
    /// The protocol has no answer.
    Unconfirmed(Server),
}

/// Why a message did not leave. The text holds no secret.
pub(crate) struct Failure {
    pub(crate) why: String,
    /// Whether another try would fail in the same way.
    pub(crate) permanent: bool,
}

impl Failure {
    pub(crate) fn temporary(why: impl Display) -> Failure {
        Failure { why: why.to_string(), permanent: false }
    }

    pub(crate) fn permanent(why: impl Display) -> Failure {
        Failure { why: why.to_string(), permanent: true }
    }
}

struct Waiting<T> {
    /// Its name in reports.
    what: String,
    message: T,
    queued_at: Instant,
    tries: u32,
}

struct Queue<T> {
    waiting: VecDeque<Waiting<T>>,
    test: Option<T>,
    /// Messages that were dropped since the last report of that.
    dropped: u64,
}

pub(crate) struct Outbox<T>(Arc<(Mutex<Queue<T>>, Condvar)>);

impl<T: Send + 'static> Outbox<T> {
    pub(crate) fn start(
        reporter: Option<Reporter>,
        send: impl Fn(&T) -> Result<Sent, Failure> + Send + 'static,
    ) -> Outbox<T> {
        let queue = Queue { waiting: VecDeque::new(), test: None, dropped: 0 };
        let shared = Arc::new((Mutex::new(queue), Condvar::new()));
        let worker = Outbox(shared.clone());
        let report =
            move |sent, text: String| reporter.iter().for_each(|it| it.report(sent, &text));
        std::thread::spawn(move || worker.deliver(send, report));
        Outbox(shared)
    }

    pub(crate) fn push(&self, what: &str, message: T) {
        let mut queue = self.lock();
        if queue.waiting.len() == limits::QUEUE {
            queue.waiting.pop_front();
            queue.dropped += 1;
        }
        let waiting = Waiting { what: what.into(), message, queued_at: Instant::now(), tries: 0 };
        queue.waiting.push_back(waiting);
        self.0.1.notify_one();
    }

    /// Sends a message ahead of the queue, once: an operator waits for the result.
    pub(crate) fn test(&self, message: T) {
        self.lock().test = Some(message);
        self.0.1.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Queue<T>> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn deliver(&self, send: impl Fn(&T) -> Result<Sent, Failure>, report: impl Fn(bool, String)) {
        let mut retry: Option<(Waiting<T>, Instant)> = None;
        loop {
            let mut queue = self.lock();
            if let Some(test) = queue.test.take() {
                drop(queue);
                match send(&test) {
                    Ok(sent) => report(true, sent.describe("test alert")),
                    Err(failure) => report(false, format!("test alert failed: {}", failure.why)),
                }
                continue;
            }
            let pause = retry.as_ref().map(|(_, at)| at.saturating_duration_since(Instant::now()));
            let next = match pause {
                None => queue.waiting.pop_front(),
                Some(Duration::ZERO) => retry.take().map(|(waiting, _)| waiting),
                Some(_) => None,
            };
            let Some(mut waiting) = next else {
                drop(self.0.1.wait_timeout(queue, pause.unwrap_or(limits::GIVE_UP)));
                continue;
            };
            let dropped = std::mem::take(&mut queue.dropped);
            drop(queue);
            if dropped > 0 {
                report(false, format!("dropped {dropped} alerts: {} were waiting", limits::QUEUE));
            }
            let what = &waiting.what;
            match send(&waiting.message) {
                Ok(sent) => report(true, sent.describe(what)),
                Err(failure)
                    if failure.permanent || waiting.queued_at.elapsed() > limits::GIVE_UP =>
                {
                    report(false, format!("{what} failed, giving up: {}", failure.why));
                }
                Err(failure) => {
                    if waiting.tries == 0 {
                        report(false, format!("{what} failed, will retry: {}", failure.why));
                    }
                    let pause =
                        limits::FIRST_RETRY.saturating_mul(2u32.saturating_pow(waiting.tries));
                    waiting.tries += 1;
                    retry = Some((waiting, Instant::now() + pause.min(limits::LAST_RETRY)));
                }
            }
        }
    }
}

impl Sent {
    pub(crate) fn describe(&self, what: &str) -> String {
        match self {
            Sent::Accepted(server) => format!("{what} was accepted by {server}"),
            Sent::Unconfirmed(server) => {
                format!("{what} was sent to {server}, without acknowledgement")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn full_queue_drops_the_oldest_and_counts_them() {
        let queue = Queue { waiting: VecDeque::new(), test: None, dropped: 0 };
        let outbox = Outbox(Arc::new((Mutex::new(queue), Condvar::new())));
        (0..limits::QUEUE + 3).for_each(|number| outbox.push("alert", number));
        let (sender, seen) = mpsc::channel();
        std::thread::spawn(move || {
            let note = |text| drop(sender.send(text));
            let send = |number: &usize| {
                note(number.to_string());
                Ok(Sent::Accepted(Server { host: "::1".into(), port: 1 }))
            };
            outbox.deliver(send, |_, text| note(text));
        });
        let first: Vec<String> = seen.iter().take(2).collect();
        assert_eq!(first, ["dropped 3 alerts: 64 were waiting", "3"]);
    }
}
