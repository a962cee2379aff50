//! Reports of deliveries to PID 1.

use std::sync::{Arc, Mutex, PoisonError};

use kodo_channel::Link;
use kodo_settings::monitoring::Delivery;

use crate::{limits, text};

/// The sending end that all threads share.
#[derive(Clone)]
pub(crate) struct Parent(Arc<Mutex<Link>>);

impl Parent {
    pub(crate) fn new(link: Link) -> Parent {
        Parent(Arc::new(Mutex::new(link)))
    }

    pub(crate) fn reporter(&self, channel: &str) -> Reporter {
        Reporter { parent: self.clone(), channel: channel.to_owned() }
    }
}

/// Reports for one channel. They become the events `alert-sent` and `alert-failed`.
#[derive(Clone)]
pub(crate) struct Reporter {
    parent: Parent,
    channel: String,
}

impl Reporter {
    pub(crate) fn report(&self, sent: bool, what: &str) {
        let text = text::cut(&text::line(what), limits::REPORT).to_owned();
        let delivery = Delivery { channel: self.channel.clone(), sent, text };
        // If PID 1 is gone, the main thread ends the process.
        let _ = self.parent.0.lock().unwrap_or_else(PoisonError::into_inner).send(&delivery);
    }
}
