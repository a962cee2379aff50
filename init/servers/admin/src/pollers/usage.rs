//! Collects the use of the node's limits, and logs when one is near, and when that is over.

use std::sync::Arc;

use kodo_api::{EventKind, Limit, LimitKind};
use kodo_engine::surface::Level;
use kodo_node::fact::LogClass;
use tokio::time::sleep;

use crate::app::App;
use crate::lock::lock;
use crate::{haproxy, limits};

/// Below this percentage a limit is no longer near. Use often hovers at the threshold.
const NORMAL_PERCENT: u64 = 75;

/// The use and the size of the kernel's neighbour table and connection tracking table.
fn kernel_table_limits() -> impl Iterator<Item = Limit> {
    let read = |path: &str| std::fs::read_to_string(format!("/proc/{path}")).ok();
    let setting = |name: &str| read(&format!("sys/net/{name}"))?.trim().parse::<u64>().ok();
    let entries = |table: &str| {
        let text = read(&format!("net/stat/{table}"))?;
        u64::from_str_radix(text.lines().nth(1)?.split(' ').next()?, 16).ok()
    };
    let neighbours = entries("arp_cache").max(entries("ndisc_cache"));
    let tracked = setting("netfilter/nf_conntrack_count");
    [
        (LimitKind::NeighbourTable, neighbours, setting("ipv4/neigh/default/gc_thresh3")),
        (LimitKind::ConntrackTable, tracked, setting("netfilter/nf_conntrack_max")),
    ]
    .into_iter()
    .filter_map(|(kind, used, limit)| Some(Limit::new(kind, "", used?, limit?)))
}

/// The use of local ports by the proxies' connections to their busiest server, summed over all
/// routes that have that server. `None` if no server is known.
fn local_ports(app: &App) -> Option<Limit> {
    let mut by_server = std::collections::BTreeMap::<String, u64>::new();
    for (server, (connections, _)) in lock(&app.used).values().flatten() {
        *by_server.entry(server.clone()).or_default() += connections;
    }
    let ports = kodo_settings::LOCAL_PORTS.len() as u64;
    Some(Limit::new(LimitKind::LocalPorts, "", by_server.into_values().max()?, ports))
}

/// Measures the use of all limits at regular intervals, and logs when one becomes near and when it
/// no longer is. Runs forever.
pub(crate) async fn watch(app: Arc<App>) {
    let mut near = Vec::new();
    while app.config().boot != 0 {
        sleep(limits::USAGE).await;
        let config = app.config();
        let mut all: Vec<Limit> = {
            let facts = app.node.facts();
            facts
                .limits
                .iter()
                .chain(&facts.balancing.entries)
                .cloned()
                .chain(kernel_table_limits())
                .collect()
        };
        for proxy in &config.proxies {
            let is_connection_limit = |limit: &&Limit| {
                limit.kind == LimitKind::Connections && limit.service == proxy.service
            };
            match haproxy::info(proxy).await {
                Some(info) => {
                    all.push(Limit::new(
                        LimitKind::Connections,
                        &proxy.service,
                        info.connections,
                        info.limit,
                    ));
                }
                // A busy proxy may be late. Only one that runs has other limits.
                None if all.iter().any(|limit| limit.service == proxy.service) => {
                    all.extend(lock(&app.limits).iter().find(is_connection_limit).cloned());
                }
                None => {}
            }
        }
        all.extend(local_ports(&app));
        lock(&app.limits).clone_from(&all);
        let subject = |kind: LimitKind, service: &str| match service {
            "" => kind.word().to_owned(),
            _ => format!("{}/{service}", kind.word()),
        };
        for limit in &all {
            let name = subject(limit.kind, &limit.service);
            if let Some(text) = limit.concern(&config.node).filter(|_| !near.contains(&name)) {
                near.push(name.clone());
                app.node
                    .note(LogClass::new(Level::Warn, EventKind::Overloaded, &name), &text)
                    .await;
            }
        }
        let is_high = |name: &String| {
            all.iter().any(|limit| {
                limit.reaches(NORMAL_PERCENT) && subject(limit.kind, &limit.service) == *name
            })
        };
        for name in near.extract_if(.., |name| !is_high(name)).collect::<Vec<_>>() {
            let text = format!("the limit {name} is no longer near");
            app.node.note(LogClass::new(Level::Info, EventKind::LoadNormal, &name), &text).await;
        }
    }
}
