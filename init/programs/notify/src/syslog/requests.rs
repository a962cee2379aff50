//! Sends the services' request logs to a syslog server, on a connection of their own: events never
//! wait behind them.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, mpsc};
use std::time::Instant;

use kodo_processes::notify::{FromNotify, LogClass, RequestLogBatch};
use kodo_settings::monitoring::Syslog;

use super::INFORMATIONAL;
use super::connection::{Connection, Record};
use crate::parent::Pid1Sender;
use crate::{limits, text};

/// Requests, with the time at which they have arrived here.
pub(crate) type Batch = Arc<(RequestLogBatch, u64)>;

/// The batches that wait for one syslog server.
pub(crate) struct Queue {
    batches: mpsc::Sender<Batch>,
    counts: Arc<Counts>,
}

#[derive(Default)]
struct Counts {
    /// Bytes that the server has not acknowledged.
    waiting: AtomicUsize,
    /// Lines that were lost since the last report.
    lost: AtomicU64,
}

/// The memory that a batch takes, roughly.
fn size(batch: &Batch) -> usize {
    batch.0.text.len() + 128
}

impl Queue {
    pub(crate) fn start(config: &Syslog, node: &str, parent: &Pid1Sender) -> Queue {
        let (batches, queue) = mpsc::channel();
        let counts = Arc::<Counts>::default();
        let sender = Sender {
            connection: Connection::new(config, node),
            counts: counts.clone(),
            parent: parent.clone(),
            reported_at: None,
            seq: 0,
        };
        std::thread::spawn(move || sender.run(&queue));
        Queue { batches, counts }
    }

    /// Queues a batch, or counts its lines as lost if the backlog is full.
    pub(crate) fn push(&self, batch: &Batch) {
        let mut lost = batch.0.lost;
        if self.counts.waiting.load(Relaxed) < limits::REQUEST_BACKLOG {
            self.counts.waiting.fetch_add(size(batch), Relaxed);
            // The thread ends only with this process.
            let _ = self.batches.send(batch.clone());
        } else {
            lost += batch.0.text.lines().count() as u64;
        }
        self.counts.lost.fetch_add(lost, Relaxed);
    }
}

struct Sender {
    connection: Connection,
    counts: Arc<Counts>,
    parent: Pid1Sender,
    reported_at: Option<Instant>,
    seq: u64,
}

impl Sender {
    fn run(mut self, queue: &mpsc::Receiver<Batch>) {
        loop {
            let first = queue.recv_timeout(limits::RECONNECT);
            let batches: Vec<_> = first
                .into_iter()
                .chain(queue.try_iter().take(limits::UNCONFIRMED_BATCHES))
                .collect();
            while !batches.is_empty() && self.send(&batches).is_err() {
                self.connection.close();
                self.report_losses();
                std::thread::sleep(limits::RECONNECT);
            }
            self.counts.waiting.fetch_sub(batches.iter().map(size).sum(), Relaxed);
            self.report_losses();
        }
    }

    /// Sends the batches, and confirms their delivery. After an error, a retry uses the same
    /// sequence numbers.
    fn send(&mut self, batches: &[Batch]) -> io::Result<()> {
        self.connection.connect()?;
        let mut numbers = self.seq..;
        for (RequestLogBatch { service, text, .. }, time_ms) in batches.iter().map(Arc::as_ref) {
            let record = |(text, seq)| Record {
                severity: INFORMATIONAL,
                time_ms: *time_ms,
                app: service,
                kind: "request",
                seq,
                text,
            };
            self.connection
                .send(&text.lines().zip(&mut numbers).map(record).collect::<Vec<_>>(), None)?;
        }
        self.connection.confirm()?;
        self.seq = numbers.start;
        Ok(())
    }

    /// Logs how many lines were lost, at most once in each `LOSS_REPORT`. The syslog server gets
    /// this warning like any other event.
    fn report_losses(&mut self) {
        if self.reported_at.is_none_or(|at| at.elapsed() >= limits::LOSS_REPORT)
            && let lost @ 1.. = self.counts.lost.swap(0, Relaxed)
        {
            self.reported_at = Some(Instant::now());
            let server = &self.connection.config.server;
            let line = format!(
                "{lost} lines of the request log were lost: they could not be sent to {server} in time"
            );
            self.parent.send(&FromNotify::Log(LogClass::WARN, text::line(&line)));
        }
    }
}
