//! SNMP v1, v2c and v3: a read-only agent, and notifications.

mod agent;
mod engine;
mod kodo_mib;
pub(crate) mod linux_ha;
mod objects;
mod standard;
mod trap;
mod users;

use std::sync::Arc;

use kodo_settings::monitoring::{NotifySetup, Snmp};

pub(crate) use trap::Notification;

use crate::api::Api;
use crate::outbox::Outbox;
use crate::parent::Pid1Sender;
use crate::watch::Channels;

/// Starts the agent, and adds a channel for each receiver of notifications.
pub(crate) fn start(
    config: &Snmp,
    setup: &Arc<NotifySetup>,
    api: &Api,
    parent: &Pid1Sender,
    channels: &mut Channels,
) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start SNMP: {error}"))?;
    let (renew, engine) = engine::start(setup).map_err(|error| format!("SNMP engine: {error}"))?;
    let users = users::derive(&config.users).map_err(|error| format!("SNMP users: {error}"))?;
    for target in &config.traps {
        let sender = Arc::new(trap::Sender {
            target: target.clone(),
            users: users.clone(),
            engine: engine.clone(),
            api: api.clone(),
            runtime: runtime.handle().clone(),
        });
        if target.linux_ha {
            let sender = sender.clone();
            channels.linux_ha.push(Outbox::start(None, move |trap| sender.send(trap)));
        }
        let send = move |alert: &mut _| sender.send(&kodo_mib::notification(alert));
        channels.alerts.push(Outbox::start(Some(parent.reporter(&target.name)), send));
    }
    if config.community.is_some() || !config.users.is_empty() {
        let objects = Arc::new(objects::ObjectCache::new(config, api));
        for address in agent::addresses(setup, config.port) {
            let reporter = parent.reporter("snmp");
            runtime.spawn(agent::serve(
                address,
                config.clone(),
                users.clone(),
                engine.clone(),
                objects.clone(),
                reporter,
            ));
        }
    }
    std::thread::spawn(move || runtime.block_on(renew));
    Ok(())
}
