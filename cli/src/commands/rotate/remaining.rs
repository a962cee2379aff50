//! The secrets on an old disk that only the operator can change.

use itertools::Itertools as _;
use kodo_config::{Cluster, FileKind};

/// Lists the secrets that the operator must change by hand. `has_new_authority` is true if the
/// rotation has replaced the API's certificates.
pub(super) fn describe(cluster: &Cluster, has_new_authority: bool) -> String {
    let files = |kind| {
        cluster.secret_files.iter().filter(move |file| file.kind == kind).map(|file| &file.path)
    };
    let is_of_api = |path: &&String| {
        let mut all = cluster.admin.iter().cartesian_product(&cluster.nodes);
        all.any(|(admin, node)| admin.tls.path(&node.name) == **path)
    };
    let services = cluster.services.iter().filter(|service| service.proxies_of.is_none());
    let services =
        services.filter(|service| service.files.is_some() || service.kind.root().is_some());
    let tokens = cluster.admin.iter().flat_map(|admin| &admin.tokens);
    let rows: [(&str, Vec<&String>); 7] = [
        (
            "the API's certificates",
            files(FileKind::Sealed).filter(|file| is_of_api(file) && !has_new_authority).collect(),
        ),
        ("BMC passwords", files(FileKind::Password).collect()),
        (
            "passwords, communities and URLs for monitoring, keys for BGP and ACME, and environment files",
            files(FileKind::Sealed).filter(|file| !is_of_api(file)).collect(),
        ),
        (
            "the proxies' TLS keys",
            cluster.proxies.iter().flat_map(|proxy| &proxy.certificates).collect(),
        ),
        (
            "keys and passwords in the files and settings of services",
            services.map(|service| &service.name).collect(),
        ),
        ("secrets on volumes", cluster.volumes.iter().map(|volume| &volume.name).collect()),
        (
            "tokens, if a host may have posed as a node until now",
            tokens.map(|token| &token.name).collect(),
        ),
    ];
    let rows = rows.iter().filter(|(_, names)| !names.is_empty());
    let rows =
        rows.map(|(what, names)| format!("  {what}: {}\n", names.iter().unique().join(", ")));
    let enrol = if cluster.enrolled { "Run `kodo enrol` again.\n" } else { "" };
    format!(
        "{enrol}Only you can change these; run `kodo apply` afterwards:\n{}",
        rows.collect::<String>()
    )
}

/// Lists the certificates from ACME that the nodes are about to replace.
pub(super) fn exposed_certificates<'c>(
    all: impl Iterator<Item = &'c kodo_api::AcmeCertificate>,
) -> String {
    let line = |certificate: &kodo_api::AcmeCertificate| {
        Some(format!(
            "The old certificate for {} (serial {}) stays valid until it expires. If a disk was lost, have it revoked.\n",
            certificate.names.join(", "),
            certificate.serial.as_ref()?
        ))
    };
    all.filter_map(line).unique().collect()
}
