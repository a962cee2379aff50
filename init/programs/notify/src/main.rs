//! The program for SNMP, remote syslog, and alerts by webhook and mail.
//!
//! PID 1 starts it without privileges, sends a [`NotifySetup`] on descriptor 3, and restarts it
//! when that changes. All that it knows of the cluster comes from the node's API. Each channel has
//! a thread of its own, so a server that hangs delays no other channel.

mod alert;
mod all_well;
mod api;
mod body;
mod collect;
mod http;
mod limits;
mod mail;
mod net;
mod open;
mod outbox;
mod parent;
mod reasons;
mod snmp;
mod syslog;
mod text;
mod watch;
mod webhook;

use std::cell::LazyCell;
use std::net::IpAddr;
use std::process::ExitCode;
use std::sync::Arc;

use kodo_processes::{Process, spawn};
use kodo_settings::monitoring::{NotifySetup, WebhookFormat};

use crate::all_well::AllWell;
use crate::api::Api;
use crate::outbox::Outbox;
use crate::parent::Pid1Sender;
use crate::syslog::requests::Queue;
use crate::watch::Channels;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            spawn::report(Process::Notify.name(), &why);
            ExitCode::FAILURE
        }
    }
}

/// Runs until PID 1 closes the channel.
fn run() -> Result<(), Box<dyn std::error::Error>> {
    let mut pid1 = spawn::enter(Process::Notify)
        .map_err(|error| format!("only a node's PID 1 can start this program: {error}"))?;
    let (mut setup, _) = pid1.expect::<NotifySetup>()?;
    let ((leased, set_back), _) = pid1.expect::<(Option<IpAddr>, _)>()?;
    setup.addresses.extend(leased);
    setup.clock_set_back = set_back;
    let setup = Arc::new(setup);
    let parent = Pid1Sender::new(pid1.try_clone()?);
    let api = Api::new(&setup);
    let channels = start_channels(&setup, &api, &parent)?;
    if !channels.is_empty() {
        let setup = setup.clone();
        let parent = parent.clone();
        std::thread::spawn(move || watch::run(&api, &setup, &parent, channels));
    }
    let servers = setup.monitoring.syslog.iter();
    let queues = LazyCell::new(|| {
        servers.map(|server| Queue::start(server, &setup.node, &parent)).collect::<Vec<_>>()
    });
    while let Some((requests, _)) = pid1.receive()? {
        let batch = Arc::new((requests, text::now_ms()));
        queues.iter().for_each(|queue| queue.push(&batch));
    }
    Ok(())
}

/// Starts a sender for each configured webhook, mail server, syslog server and SNMP receiver.
fn start_channels(
    setup: &Arc<NotifySetup>,
    api: &Api,
    parent: &Pid1Sender,
) -> Result<Channels, String> {
    let mut channels = Channels::default();
    let all_well = |name: &str, outbox: &Outbox<_>| {
        let (_, interval) = setup.all_well.iter().find(|(channel, _)| channel == name)?;
        Some(AllWell::new(name, outbox.clone(), *interval))
    };
    for hook in setup.monitoring.webhooks.clone() {
        let name = hook.name.clone();
        let format = hook.format;
        let outbox =
            Outbox::start(Some(parent.reporter(&name)), move |batch| webhook::send(&hook, batch));
        channels.all_well.extend(all_well(&name, &outbox));
        match format {
            WebhookFormat::PagerDuty => {
                channels.pagers.push(watch::Pager { outbox, needs_repeats: false });
            }
            WebhookFormat::Alertmanager => {
                channels.pagers.push(watch::Pager { outbox, needs_repeats: true });
            }
            _ => channels.alerts.push(outbox),
        }
    }
    for mail in setup.monitoring.mail.clone() {
        let name = mail.name.clone();
        let outbox =
            Outbox::start(Some(parent.reporter(&name)), move |batch| mail::send(&mail, batch));
        channels.all_well.extend(all_well(&name, &outbox));
        channels.alerts.push(outbox);
    }
    for server in &setup.monitoring.syslog {
        channels.syslog.push(syslog::start(server, setup, api, parent.reporter(&server.name)));
    }
    if let Some(config) = &setup.monitoring.snmp {
        snmp::start(config, setup, api, parent, &mut channels)?;
    }
    Ok(channels)
}
