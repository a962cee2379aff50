//! Follows the node's events, and hands alerts and traps to the channels.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kodo_api::EventKind;
use kodo_processes::notify::FromNotify;
use kodo_settings::monitoring::NotifySetup;

use crate::alert::{Alert, Severity};
use crate::all_well::AllWell;
use crate::api::Api;
use crate::collect::Collector;
use crate::open::{OpenProblems, ProblemKey};
use crate::outbox::Outbox;
use crate::parent::Pid1Sender;
use crate::snmp::{Notification, linux_ha};
use crate::{limits, text};

/// The outboxes of all configured channels.
#[derive(Default)]
pub(crate) struct Channels {
    pub(crate) alerts: Vec<Outbox<Alert>>,
    pub(crate) pagers: Vec<Pager>,
    pub(crate) all_well: Vec<AllWell>,
    /// Receivers of LINUX-HA-MIB's traps.
    pub(crate) linux_ha: Vec<Outbox<Notification>>,
    /// Set to make the sender to a syslog server report its next try.
    pub(crate) syslog: Vec<Arc<AtomicBool>>,
}

/// A receiver that tracks when a problem ends.
pub(crate) struct Pager {
    pub(crate) outbox: Outbox<Alert>,
    /// The receiver expires an alert unless it is repeated.
    pub(crate) needs_repeats: bool,
}

impl Channels {
    pub(crate) fn is_empty(&self) -> bool {
        !self.takes_alerts() && self.syslog.is_empty()
    }

    /// Whether any channel receives alerts.
    fn takes_alerts(&self) -> bool {
        !self.alerts.is_empty() || !self.pagers.is_empty()
    }

    fn queue_trap(&self, trap: &Notification) {
        self.linux_ha.iter().for_each(|outbox| outbox.push("trap", trap.clone()));
    }

    /// Queues the alert, if there is one. Pagers get no alerts of severity `Info`, except tests.
    fn queue_alert(&self, open: &mut OpenProblems, alert: Option<Alert>) {
        let Some(alert) = alert else { return };
        self.alerts.iter().for_each(|outbox| outbox.queue_alert(&alert));
        if alert.severity != Severity::Info || alert.event.kind == EventKind::AlertTest {
            self.pagers.iter().for_each(|pager| pager.outbox.queue_alert(&alert));
            open.mark_paged(&alert, Instant::now());
        }
    }

    /// Queues the end or a repetition of an alert.
    fn page_again(&self, alert: &Alert) {
        for Pager { outbox, needs_repeats } in &self.pagers {
            if alert.ended_ms.is_some() {
                outbox.push(&format!("end of the {} alert", alert.kind()), alert.clone());
            } else if *needs_repeats {
                outbox.repeat(alert.clone());
            }
        }
    }
}

/// Polls the node's events and status forever, and queues the resulting alerts and traps.
pub(crate) fn run(
    api: &Api,
    setup: &NotifySetup,
    parent: &Pid1Sender,
    mut channels: Channels,
) -> ! {
    let started = Instant::now();
    let mut next = 0;
    let mut collector = Collector::default();
    let mut open = OpenProblems::default();
    let mut status_due_at = started;
    // The API may need several pages for the events from before this process.
    let mut is_past = true;
    channels.queue_trap(&linux_ha::agent_online(&setup.node));
    loop {
        for event in api.events(next).unwrap_or_default() {
            next = event.seq + 1;
            let age = Duration::from_millis(text::now_ms().saturating_sub(event.time_ms));
            is_past &= age > started.elapsed();
            if is_past {
                continue;
            }
            linux_ha::traps(&event).iter().for_each(|trap| channels.queue_trap(trap));
            open.mark_logged(&event, Instant::now());
            match event.kind {
                // No incident may hide these.
                EventKind::AlertTest | EventKind::CertificateExpiry => {
                    let alert = Alert::new(&setup.cluster, &event, std::slice::from_ref(&event));
                    channels.queue_alert(&mut open, alert);
                    if event.kind == EventKind::AlertTest {
                        channels.syslog.iter().for_each(|test| test.store(true, Ordering::Relaxed));
                    } else {
                        open.mark_sent(ProblemKey::of(&event), true);
                    }
                }
                _ if !channels.takes_alerts() => {}
                _ => collector.add(event, Instant::now()),
            }
        }
        let now = Instant::now();
        if now >= status_due_at {
            status_due_at = now + limits::STATUS_POLL;
            let status = api.status();
            if let Some(status) = &status {
                for (class, text) in open.update_from_status(status, now) {
                    parent.send(&FromNotify::Log(class, text));
                }
                channels.all_well.iter_mut().for_each(|channel| channel.send_if_due(status, now));
            }
            open.due_pages(status.as_ref(), now, text::now_ms())
                .iter()
                .for_each(|alert| channels.page_again(alert));
        }
        let alert = take_due_alert(&mut collector, &mut open, api);
        channels.queue_alert(&mut open, alert);
        std::thread::sleep(limits::POLL);
    }
}

/// Closes the collector's batch if that is due, and returns its alert.
fn take_due_alert(collector: &mut Collector, open: &mut OpenProblems, api: &Api) -> Option<Alert> {
    if !collector.is_due(Instant::now()) {
        return None;
    }
    let status = api.status()?;
    let others = collector.needs_peer_events().then(|| api.cluster_events());
    collector.close(open, &status, &others.unwrap_or_default(), Instant::now())
}
