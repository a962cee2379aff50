//! Follows the node's events, and hands alerts and traps to the channels.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use kodo_api::EventKind;
use kodo_processes::notify::FromNotify;
use kodo_settings::monitoring::Setup;

use crate::alert::Alert;
use crate::all_well::AllWell;
use crate::api::Api;
use crate::collect::Collector;
use crate::outbox::Outbox;
use crate::parent::Parent;
use crate::problems::Problems;
use crate::snmp::{Notification, linux_ha};
use crate::standing::Standing;
use crate::{limits, text};

#[derive(Default)]
pub(crate) struct Channels {
    pub(crate) alerts: Vec<Outbox<Alert>>,
    pub(crate) problems: Problems,
    pub(crate) all_well: Vec<AllWell>,
    /// Receivers of LINUX-HA-MIB's traps.
    pub(crate) linux_ha: Vec<Outbox<Notification>>,
    /// Set to make the sender to a syslog server report its next try.
    pub(crate) syslog: Vec<Arc<AtomicBool>>,
}

impl Channels {
    pub(crate) fn is_empty(&self) -> bool {
        !self.takes_alerts() && self.syslog.is_empty()
    }

    /// Whether any channel receives alerts.
    fn takes_alerts(&self) -> bool {
        !self.alerts.is_empty() || !self.problems.receivers.is_empty()
    }

    fn trap(&self, trap: &Notification) {
        self.linux_ha.iter().for_each(|outbox| outbox.push("trap", trap.clone()));
    }

    /// Queues the alert, if there is one, on every channel that receives alerts.
    fn alert(&mut self, alert: Option<Alert>) {
        if let Some(alert) = alert {
            self.alerts.iter().for_each(|outbox| outbox.alert(&alert));
            self.problems.report(&alert);
        }
    }
}

pub(crate) fn run(api: &Api, setup: &Setup, parent: &Parent, mut channels: Channels) -> ! {
    let started = Instant::now();
    let (mut next, mut collector) = (0, Collector::default());
    let (mut standing, mut look_at) = (Standing::default(), started);
    // The API may need several pages for the events from before this process.
    let mut is_past = true;
    channels.trap(&linux_ha::agent_online(&setup.node));
    loop {
        for event in api.events(next).unwrap_or_default() {
            next = event.seq + 1;
            let age = Duration::from_millis(text::now_ms().saturating_sub(event.time_ms));
            is_past &= age > started.elapsed();
            if is_past {
                continue;
            }
            linux_ha::traps(&event).iter().for_each(|trap| channels.trap(trap));
            standing.observe(&event, Instant::now());
            match event.kind {
                // No incident may hide these.
                EventKind::AlertTest | EventKind::CertificateExpiry => {
                    channels.alert(Alert::new(
                        &setup.cluster,
                        &event,
                        std::slice::from_ref(&event),
                    ));
                    if event.kind == EventKind::AlertTest {
                        channels.syslog.iter().for_each(|test| test.store(true, Ordering::Relaxed));
                    } else {
                        collector.note_sent(&event);
                    }
                }
                _ if !channels.takes_alerts() => {}
                _ => collector.add(event, Instant::now()),
            }
        }
        let now = Instant::now();
        if now >= look_at
            && let Some(status) = api.status()
        {
            look_at = now + limits::STANDING_LOOK;
            for (level, fact, text) in standing.look(&status, now) {
                parent.send(&FromNotify::Log(level, fact, text));
            }
            channels.all_well.iter_mut().for_each(|channel| channel.send_if_due(&status, now));
        }
        channels.alert(due(&mut collector, api));
        channels.problems.follow(api);
        std::thread::sleep(limits::POLL);
    }
}

fn due(collector: &mut Collector, api: &Api) -> Option<Alert> {
    let status = collector.is_due(Instant::now()).then(|| api.status())??;
    let others = collector.needs_peer_events().then(|| api.cluster_events());
    collector.close(&status, &others.unwrap_or_default(), Instant::now())
}
