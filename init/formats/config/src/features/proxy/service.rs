//! Adds the service that runs a group's proxies to the file's resources, and to that group.

use core::time::Duration;
use std::collections::BTreeMap;

use kodo_settings::service::{ProbeKind, ResourceLimits, Signal};
use toml::Spanned;

use super::Tables;
use crate::cluster::service::BUSY_TIMEOUT;
use crate::cluster::{Member, Probe, Root, RootOrigin, Seccomp, Service, ServiceKind};
use crate::diagnostic::DiagnosticSink;
use crate::features::group;
use crate::features::service::bounds::DEFAULT_PIDS;
use crate::shared::entry::Entry;
use crate::shared::lists::refuse_too_many;
use crate::shared::resources::Resources;
use crate::shared::value::{NAME_MAX, Name, Parsed, Text};
use kodo_settings::haproxy::{CONFIGURATION, DIRECTORY};

/// The first such service is checked on this port, and shares its affinity on the next one. Each
/// further service has the next two.
const FIRST_PORT: u16 = 5600;
const SUFFIX: &str = "-proxy";

/// Adds one service for each group that has the VIP of a proxy.
pub(crate) fn add(
    sink: &mut DiagnosticSink<'_>,
    proxies: &[Tables],
    groups: &mut [Entry<group::Table>],
    all: &mut Resources,
) {
    let mut ports = (FIRST_PORT..).step_by(2);
    for Entry { value: group, .. } in groups {
        let members = group.members.get_ref();
        let is_member = |vip: &str| members.iter().any(|member| member.as_str() == Some(vip));
        let mut own_proxies =
            proxies.iter().filter(|(table, _)| table.value.vip.as_str().is_some_and(is_member));
        let (Some((first, _)), Some(group_name)) =
            (own_proxies.clone().next(), group.name.as_str())
        else {
            continue;
        };
        // Nodes of two releases need the same groups, so only this newer key gets a hot standby
        // beside a volume.
        let is_short = own_proxies.clone().any(|(table, _)| table.value.service.is_some());
        let secure = own_proxies
            .any(|(table, _)| table.value.certificates.iter().flatten().next().is_some());
        let kinds: Vec<_> = members.iter().map(|member| all.named(member.as_str()?)).collect();
        let has_volume = kinds.iter().flatten().any(|member| member.volume().is_some());
        let guarded = group.guarded.as_ref().is_some_and(|guarded| *guarded.get_ref());
        let everywhere = !guarded
            && (is_short || !has_volume)
            && group.promotes.is_none()
            && group.clones.is_none();
        let port = ports.next().unwrap_or(FIRST_PORT);
        let place = first.span.clone();
        let is_needed = |used: u16| [port, port + 1].contains(&used);
        for other in all.services.iter().filter(|service| service.ports().any(is_needed)) {
            let clash = format!("the proxy needs the ports {port} and {} for itself", port + 1);
            // Earlier releases accept such `other_ports`.
            let diagnostic = if is_needed(other.port) {
                sink.error(&place, clash)
            } else {
                sink.warning(&place, clash)
            };
            diagnostic.help(format!("give the service `{}` another port", other.name));
        }
        let stem = &group_name[..group_name.len().min(NAME_MAX - SUFFIX.len())];
        let service_name = Name(format!("{stem}{SUFFIX}"));
        let service = Service {
            environment_file: None,
            name: service_name.0.clone(),
            kind: ServiceKind::Root(Box::new(haproxy_root(Spanned::new(
                place.clone(),
                haproxy_origin(),
            )))),
            port,
            other_ports: Vec::new(),
            open_files: None,
            files: Some(Spanned::new(place.clone(), "generated".into())),
            promotable: false,
            everywhere,
            bounds: ResourceLimits { memory: None, pids: DEFAULT_PIDS, cpu: None },
            stop_signal: Signal::Term,
            reload_signal: Some(Signal::Usr2),
            probe: Probe {
                // With TLS, the health check sees the certificate that expires first.
                kind: ProbeKind::Http { secure, path: "/".into(), status: None, body: None },
                host: None,
                interval: Duration::from_secs(1),
                timeout: Duration::from_secs(3),
                rise: 1,
                fall: 3,
                busy_timeout: BUSY_TIMEOUT,
            },
            start_timeout: Duration::from_secs(30),
            stop_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(200),
            backoff_max: Duration::from_secs(30),
            jobs: Vec::new(),
            restart_for_files: false,
            start_early: false,
            request_log: false,
            private: false,
            proxies_of: Some(group_name.to_owned()),
            backup: None,
            hashed: None,
        };
        all.register(
            sink,
            &Spanned::new(place.clone(), service_name.clone()),
            Member::Service(all.services.len()),
        );
        all.services.push(service);
        refuse_too_many(
            sink,
            "services, with those of proxies",
            &vec![place.clone(); all.services.len()],
            kodo_node::limits::SERVICES,
        );
        let first_vip = kinds.iter().position(|member| matches!(member, Some(Member::Vip(_))));
        let at = first_vip.filter(|_| !everywhere).unwrap_or(0);
        group.members.get_mut().insert(at, Text::new(place, Parsed(Ok(service_name))));
    }
}

fn haproxy_origin() -> RootOrigin {
    RootOrigin::Debian(vec!["haproxy".into()])
}

/// The service's root file system, and the command that starts HAProxy in it.
fn haproxy_root(origin: Spanned<RootOrigin>) -> Root {
    let file = format!("{DIRECTORY}/{CONFIGURATION}");
    Root {
        origin,
        recipe: None,
        keep: Vec::new(),
        files_at: Some(DIRECTORY.into()),
        links: BTreeMap::new(),
        agent: None,
        command: Some("/usr/sbin/haproxy".into()),
        // The master process hands the sockets to a new worker at each reload.
        arguments: Some(["-W", "-db", "-f", &file].map(str::to_owned).into()),
        environment: BTreeMap::new(),
        directory: Some(DIRECTORY.into()),
        writable: Vec::new(),
        user: None,
        seccomp: Seccomp::Common,
        before_start: Vec::new(),
        before_stop: Vec::new(),
        notifies: false,
        shared_memory: None,
        check_arguments: Some(vec!["-c".into()]),
        check_lacks_hook: false,
        document_root: None,
        lacks_secrets: false,
        layout: Default::default(),
    }
}
