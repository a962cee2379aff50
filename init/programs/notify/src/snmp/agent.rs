//! The agent on one address: who may read, and the socket's life.

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_snmp::{Agent, AuthoritativeEngine, SecurityLevel, SecurityModel, VacmBuilder, oid};
use kodo_settings::monitoring::{NotifySetup, Snmp};

use super::engine::Engine;
use super::objects::ObjectCache;
use super::users::Users;
use crate::limits;
use crate::parent::Reporter;

/// The addresses to listen on: the node's own, or all IPv4 addresses if it has none.
pub(super) fn addresses(setup: &NotifySetup, port: u16) -> Vec<SocketAddr> {
    match &setup.addresses[..] {
        [] => vec![(Ipv4Addr::UNSPECIFIED, port).into()],
        addresses => addresses.iter().map(|address| (*address, port).into()).collect(),
    }
}

/// Runs the agent on `address` forever. Binds again after an error or a change of the engine.
pub(super) async fn serve(
    address: SocketAddr,
    config: Snmp,
    users: Users,
    mut engine: Engine,
    objects: Arc<ObjectCache>,
    reporter: Reporter,
) {
    let mut failures = 0u32;
    loop {
        let current = engine.borrow_and_update().clone();
        let result = match build(address, &config, &users, current, objects.clone()).await {
            Ok(agent) => tokio::select! {
                result = agent.run() => result.map_err(|error| error.to_string()),
                _ = engine.changed() => Ok(()),
            },
            Err(error) => Err(error.to_string()),
        };
        if let Err(why) = result {
            failures = failures.saturating_add(1);
            if failures == limits::SILENT_BINDS {
                reporter.report(
                    kodo_processes::notify::Outcome::Retried,
                    &format!("cannot listen on {address}, will retry: {why}"),
                );
            }
            tokio::time::sleep(limits::REBIND).await;
        }
    }
}

async fn build(
    address: SocketAddr,
    config: &Snmp,
    users: &Users,
    engine: AuthoritativeEngine,
    objects: Arc<ObjectCache>,
) -> Result<Agent, Box<dyn Error + Send + Sync>> {
    let mut builder = Agent::builder()
        .bind(address.to_string())
        .authoritative_engine(engine)
        .max_concurrent_requests(Some(limits::SNMP_REQUESTS))
        .recv_buffer_size(None)
        .handler(oid!(1, 3, 6, 1), objects)
        .vacm(|rules| add_access_rules(rules, config));
    if let Some(community) = &config.community {
        builder = builder.community(community.expose());
    }
    for (name, keys) in users {
        builder = builder.usm_user(name.clone(), |user| user.with_master_keys(keys.clone()))?;
    }
    Ok(builder.build().await?)
}

/// Adds the access rules. Nobody may write. A user must use all the protection that the cluster
/// file gives it.
fn add_access_rules(mut rules: VacmBuilder, config: &Snmp) -> VacmBuilder {
    let groups = [
        ("v1", SecurityModel::V1, SecurityLevel::NoAuthNoPriv),
        ("v2c", SecurityModel::V2c, SecurityLevel::NoAuthNoPriv),
        ("signed", SecurityModel::Usm, SecurityLevel::AuthNoPriv),
        ("encrypted", SecurityModel::Usm, SecurityLevel::AuthPriv),
    ];
    for (group, model, level) in groups {
        rules = rules.access(group, model, level, |entry| entry.read_view("all"));
    }
    if let Some(community) = &config.community {
        rules = rules.group(community.expose().to_owned(), SecurityModel::V1, "v1");
        rules = rules.group(community.expose().to_owned(), SecurityModel::V2c, "v2c");
    }
    for user in &config.users {
        let group = if user.privacy.is_some() { "encrypted" } else { "signed" };
        rules = rules.group(user.name.clone(), SecurityModel::Usm, group);
    }
    rules.view("all", |view| view.include(oid!(1, 3, 6, 1)))
}
