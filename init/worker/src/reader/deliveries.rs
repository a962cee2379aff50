//! Translates an update into the files helper's tasks for each service.

use kodo_config::Takes;
use kodo_config::cluster::{ProbeKind, Service};
use kodo_config::files::Digests;
use kodo_config::{Change, Cluster};
use kodo_node::io::ServiceId;
use kodo_processes::plan::Duties;
use kodo_processes::svc::ServiceSetup;
use kodo_sealed::manifest::AnyUpdate;

use crate::helpers::files::plan::Delivery;
use crate::setup::Starts;

/// One delivery for each service of the new file that has `files` or a check command.
pub(super) fn of(
    cluster: &Cluster,
    update: &AnyUpdate,
    changes: &[Change],
    duties: &Duties,
    starts: &Starts,
) -> Result<Vec<Delivery>, String> {
    let mut all = Vec::new();
    for (id, setup) in (0..).zip(&duties.services) {
        let Some(setup) = setup else { continue };
        let mut services = cluster
            .services
            .iter()
            .filter(|service| service.files.is_some() || service.has_check());
        let Some(service) = services.find(|service| service.name == setup.name) else { continue };
        let redefines = |Change { place, takes, .. }: &Change| {
            let key = place.keys.first().map(String::as_str);
            place.table == "service"
                && place.name == service.name
                && (matches!(key, None | Some("probe" | "reload_signal"))
                    || *takes != Takes::Nothing)
        };
        let at = service.kind.root().and_then(|root| root.files_at.as_deref()).unwrap_or_default();
        all.push(Delivery {
            service: service.name.clone(),
            id: ServiceId(id),
            at: at.trim_matches('/').to_owned(),
            listing: service.files.as_ref().and_then(|_| update.listing(&service.name)),
            check: check(service, setup, starts)?,
            probe_period: (!changes.iter().any(redefines)
                && service.probe.kind != ProbeKind::Process)
                .then_some(service.probe.interval + service.probe.timeout),
        });
    }
    Ok(all)
}

/// The check command of a service. A service with a volume has none here, because its files may refer
/// to the volume, which the check must not touch.
fn check(
    service: &Service,
    setup: &ServiceSetup,
    starts: &Starts,
) -> Result<Option<ServiceSetup>, String> {
    let has_volume = setup.root.as_ref().is_some_and(|root| root.volume.is_some());
    let Some(start) = starts.get(&service.name).filter(|_| !has_volume) else { return Ok(None) };
    let Some(launch) = service.check_command(start)? else { return Ok(None) };
    let (program, arguments) = (launch.command, launch.arguments);
    Ok(Some(ServiceSetup { program, arguments, notifies: false, ..setup.clone() }))
}

/// The digests of all services' files after the update, and a line for each that changes.
pub(super) fn digests(
    cluster: &Cluster,
    deliveries: &[Delivery],
    known: &Digests,
) -> Result<(Digests, Vec<String>), String> {
    let (mut digests, mut lines) = (Digests::new(), Vec::new());
    for Service { name, .. } in cluster.services.iter().filter(|service| service.files.is_some()) {
        let new = deliveries
            .iter()
            .find(|delivery| delivery.service == *name)
            .and_then(|delivery| delivery.listing.as_ref());
        let old = known.get(name).copied();
        if let Some(new) = new.filter(|new| Some(new.digest) != old) {
            lines.push(format!("service {name}: files differ ({} in all)", new.entries.len()));
        }
        let digest = new.map(|new| new.digest).or(old).ok_or_else(|| {
            format!(
                "service {name}: the image of this node has no files for it; build an image of \
                 the new file, and install it with `kodo update`"
            )
        })?;
        digests.insert(name.clone(), digest);
    }
    Ok((digests, lines))
}
