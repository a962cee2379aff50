//! Messages to PID 1.

use std::sync::{Arc, Mutex, PoisonError};

use kodo_processes::channel::Link;
use kodo_processes::notify::{Delivery, FromNotify, Outcome};

use crate::{limits, text};

/// The sending end that all threads share.
#[derive(Clone)]
pub(crate) struct Pid1Sender(Arc<Mutex<Link>>);

impl Pid1Sender {
    pub(crate) fn new(link: Link) -> Pid1Sender {
        Pid1Sender(Arc::new(Mutex::new(link)))
    }

    pub(crate) fn send(&self, message: &FromNotify) {
        // If PID 1 is gone, the main thread ends the process.
        let _ = self.0.lock().unwrap_or_else(PoisonError::into_inner).send(message);
    }

    pub(crate) fn reporter(&self, channel: &str) -> Reporter {
        Reporter { parent: self.clone(), channel: channel.to_owned() }
    }
}

/// Reports for one channel. They become the events `alert-sent` and `alert-failed`.
#[derive(Clone)]
pub(crate) struct Reporter {
    parent: Pid1Sender,
    channel: String,
}

impl Reporter {
    /// Reports the outcome of a delivery on this channel to PID 1. `what` is cut to one short line.
    pub(crate) fn report(&self, outcome: Outcome, what: &str) {
        let text = text::cut(&text::line(what), limits::REPORT).to_owned();
        self.parent.send(&FromNotify::Delivery(Delivery {
            channel: self.channel.clone(),
            outcome,
            text,
        }));
    }
}
