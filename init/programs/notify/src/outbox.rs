//! The queue of one channel, and the thread that delivers from it in order, with retries.

use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kodo_api::EventKind;
use kodo_processes::notify::Outcome;
use kodo_settings::monitoring::Server;

use crate::alert::Alert;
use crate::limits;
use crate::parent::Reporter;

/// How a message was delivered.
pub(crate) enum DeliveryReceipt {
    /// This server confirmed it.
    Accepted(Server),
    /// The protocol has no answer.
    Unconfirmed(Server),
}

/// Why a message did not leave. The text holds no secret.
pub(crate) struct Failure {
    pub(crate) why: String,
    pub(crate) retry: Retry,
}

/// Whether and when a failed message is sent again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Another try would fail in the same way.
    Never,
    /// The server fails, so later messages wait.
    InOrder,
    /// Only some recipients fail, so later messages go first.
    AfterOthers,
}

impl Failure {
    pub(crate) fn temporary(why: impl Display) -> Failure {
        Failure { why: why.to_string(), retry: Retry::InOrder }
    }

    pub(crate) fn permanent(why: impl Display) -> Failure {
        Failure { why: why.to_string(), retry: Retry::Never }
    }
}

/// The name of a periodic message in reports. Its success is reported only after a failure.
const ALL_WELL: &str = "all-well message";

/// A message in the queue.
struct QueuedMessage<T> {
    /// Its name in reports. A repetition has none, and is tried once.
    what: Option<String>,
    message: T,
    queued_at: Instant,
    tries: u32,
    due_at: Instant,
    retry: Retry,
}

struct Queue<T> {
    waiting: VecDeque<QueuedMessage<T>>,
    test: Option<T>,
    /// Messages that were dropped since the last report of that.
    dropped: u64,
}

enum NextStep<T> {
    Send(QueuedMessage<T>),
    Wait(Duration),
}

impl<T> Queue<T> {
    /// Takes the next message, or returns the time until one is due.
    fn next(&mut self, now: Instant) -> NextStep<T> {
        // A message that must be sent in order blocks those behind it.
        let blocker = self.waiting.iter().position(|message| message.retry == Retry::InOrder);
        let candidates = self.waiting.iter().take(blocker.map_or(usize::MAX, |at| at + 1));
        let pauses = candidates.map(|message| message.due_at.saturating_duration_since(now));
        match pauses.enumerate().rev().min_by_key(|(_, pause)| *pause) {
            Some((position, Duration::ZERO)) => {
                self.waiting.remove(position).map_or(NextStep::Wait(Duration::ZERO), NextStep::Send)
            }
            Some((_, pause)) => NextStep::Wait(pause),
            None => NextStep::Wait(limits::GIVE_UP),
        }
    }
}

/// A handle to the queue of one channel.
pub(crate) struct Outbox<T>(Arc<(Mutex<Queue<T>>, Condvar)>);

impl<T> Clone for Outbox<T> {
    fn clone(&self) -> Self {
        Outbox(Arc::clone(&self.0))
    }
}

impl Outbox<Alert> {
    /// Queues a periodic message, unless other messages are still waiting.
    pub(crate) fn push_if_idle(&self, alert: Alert) {
        if self.lock().waiting.is_empty() {
            self.push(ALL_WELL, alert);
        }
    }

    /// Queues an alert. A test alert is sent ahead of the queue and only once, because an operator
    /// waits for the result.
    pub(crate) fn queue_alert(&self, alert: &Alert) {
        if alert.event.kind != EventKind::AlertTest {
            return self.push(&format!("{} alert", alert.kind()), alert.clone());
        }
        self.lock().test = Some(alert.clone());
        let (_, wake) = &*self.0;
        wake.notify_one();
    }
}

impl<T: Send + 'static> Outbox<T> {
    /// Starts a thread that passes each queued message to `send`, and reports the results.
    pub(crate) fn start(
        reporter: Option<Reporter>,
        send: impl Fn(&mut T) -> Result<DeliveryReceipt, Failure> + Send + 'static,
    ) -> Outbox<T> {
        let queue = Queue { waiting: VecDeque::new(), test: None, dropped: 0 };
        let shared = Arc::new((Mutex::new(queue), Condvar::new()));
        let worker = Outbox(shared.clone());
        let report = move |outcome, text: String| {
            reporter.iter().for_each(|reporter| reporter.report(outcome, &text));
        };
        std::thread::spawn(move || worker.deliver(send, report));
        Outbox(shared)
    }

    /// Queues a message. `what` names it in delivery reports.
    pub(crate) fn push(&self, what: &str, message: T) {
        self.add(Some(what.into()), message);
    }

    /// Queues a repetition of a message, whose delivery is not reported. Does nothing if the queue
    /// is half full, so that repetitions displace no other message.
    pub(crate) fn repeat(&self, message: T) {
        if self.lock().waiting.len() < limits::QUEUE / 2 {
            self.add(None, message);
        }
    }

    /// Queues a message and wakes the delivery thread. A full queue drops its oldest message.
    /// `what` names the message in delivery reports; with `None` there is no report and no retry.
    fn add(&self, what: Option<String>, message: T) {
        let mut queue = self.lock();
        let now = Instant::now();
        if queue.waiting.len() >= limits::QUEUE {
            queue.waiting.pop_front();
            queue.dropped += 1;
        }
        let retry = Retry::InOrder;
        queue.waiting.push_back(QueuedMessage {
            what,
            message,
            queued_at: now,
            tries: 0,
            due_at: now,
            retry,
        });
        let (_, wake) = &*self.0;
        wake.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, Queue<T>> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends the queued messages forever, and retries failed ones with a growing pause.
    fn deliver(
        &self,
        send: impl Fn(&mut T) -> Result<DeliveryReceipt, Failure>,
        report: impl Fn(Outcome, String),
    ) {
        // PID 1 may know of a failure from before this process.
        let last = Cell::new(Outcome::Lost);
        let report = |outcome, text: String| {
            last.set(outcome);
            report(outcome, text);
        };
        loop {
            let mut queue = self.lock();
            if let Some(mut test) = queue.test.take() {
                drop(queue);
                match send(&mut test) {
                    Ok(sent) => report(Outcome::Sent, sent.describe("test alert")),
                    Err(failure) => {
                        report(Outcome::Lost, format!("test alert failed: {}", failure.why));
                    }
                }
                continue;
            }
            let mut waiting = match queue.next(Instant::now()) {
                NextStep::Send(waiting) => waiting,
                NextStep::Wait(pause) => {
                    drop(self.0.1.wait_timeout(queue, pause));
                    continue;
                }
            };
            let dropped = std::mem::take(&mut queue.dropped);
            drop(queue);
            if dropped > 0 {
                report(
                    Outcome::Retried,
                    format!("dropped {dropped} alerts: {} were waiting", limits::QUEUE),
                );
            }
            let result = send(&mut waiting.message);
            let Some(what) = &waiting.what else { continue };
            match result {
                Ok(_) if what == ALL_WELL && last.get() == Outcome::Sent => {}
                Ok(sent) => report(Outcome::Sent, sent.describe(what)),
                Err(failure)
                    if failure.retry == Retry::Never
                        || waiting.queued_at.elapsed() > limits::GIVE_UP =>
                {
                    report(Outcome::Lost, format!("{what} failed, giving up: {}", failure.why));
                }
                Err(failure) => {
                    if waiting.tries == 0 {
                        report(
                            Outcome::Retried,
                            format!("{what} failed, will retry: {}", failure.why),
                        );
                    }
                    let pause =
                        limits::FIRST_RETRY.saturating_mul(2u32.saturating_pow(waiting.tries));
                    waiting.tries += 1;
                    waiting.due_at = Instant::now() + pause.min(limits::LAST_RETRY);
                    waiting.retry = failure.retry;
                    self.lock().waiting.push_front(waiting);
                }
            }
        }
    }
}

impl DeliveryReceipt {
    pub(crate) fn describe(&self, what: &str) -> String {
        match self {
            DeliveryReceipt::Accepted(server) => format!("{what} was accepted by {server}"),
            DeliveryReceipt::Unconfirmed(server) => {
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
            let send = |number: &mut usize| {
                note(number.to_string());
                Ok(DeliveryReceipt::Accepted(Server { host: "::1".into(), port: 1 }))
            };
            outbox.deliver(send, |_, text| note(text));
        });
        let first: Vec<String> = seen.iter().take(2).collect();
        assert_eq!(first, ["dropped 3 alerts: 64 were waiting", "3"]);
    }
}
