//! A node's second program: SNMP, remote syslog, and alerts by webhook and mail.
//!
//! PID 1 starts it without privileges, sends a [`Setup`] on descriptor 3, and restarts it when that
//! changes. All that it knows of the cluster comes from the node's API. Each channel has a thread of
//! its own, so a server that hangs delays no other channel.

mod alert;
mod api;
mod body;
mod collect;
mod limits;
mod mail;
mod net;
mod outbox;
mod parent;
mod problems;
mod snmp;
mod syslog;
mod text;
mod watch;
mod webhook;

use std::process::ExitCode;
use std::sync::Arc;

use kodo_config::monitoring::{Setup, WebhookFormat};

use crate::api::Api;
use crate::outbox::Outbox;
use crate::parent::Parent;
use crate::watch::Channels;

fn main() -> ExitCode {
    // If only one thread ended, its channel would stay silent. PID 1 restarts the process.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("kodo-notify: {panic}");
        std::process::abort();
    }));
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("kodo-notify: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Runs until PID 1 closes the channel.
fn run() -> Result<(), String> {
    let (parent, setup) = Parent::inherit()?;
    let setup = Arc::new(setup);
    let api = Api::new(&setup);
    let channels = start_channels(&setup, &api, &parent)?;
    if !channels.is_empty() {
        std::thread::spawn(move || watch::run(&api, &setup, channels));
    }
    parent.wait();
    Ok(())
}

fn start_channels(setup: &Arc<Setup>, api: &Api, parent: &Parent) -> Result<Channels, String> {
    let mut channels = Channels::default();
    for hook in setup.monitoring.webhooks.clone() {
        let (reporter, format) = (parent.reporter(&hook.name), hook.format);
        let outbox = Outbox::start(Some(reporter), move |it| webhook::send(&hook, it));
        match format {
            WebhookFormat::PagerDuty => channels.problems.receivers.push((outbox, false)),
            WebhookFormat::Alertmanager => channels.problems.receivers.push((outbox, true)),
            _ => channels.alerts.push(outbox),
        }
    }
    for mail in setup.monitoring.mail.clone() {
        let reporter = parent.reporter(&mail.name);
        channels.alerts.push(Outbox::start(Some(reporter), move |it| mail::send(&mail, it)));
    }
    for server in &setup.monitoring.syslog {
        channels.syslog.push(syslog::start(server, setup, api, parent.reporter(&server.name)));
    }
    if let Some(config) = &setup.monitoring.snmp {
        snmp::start(config, setup, api, parent, &mut channels)?;
    }
    Ok(channels)
}
