//! The files of a service: a directory next to the cluster file, or those generated for proxies.
//! Also checks what only the operator's host can: certificates and regular expressions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use kodo_config::cluster::{Cluster, NicRole, Node, Proxy, Service};
use kodo_config::files::{File, Listing};
use kodo_generators::haproxy;
use kodo_transport::tls::Identity;

use crate::error::{Error, Result};
use crate::secrets::{Secrets, is_published};
use crate::selection::{self, HostFile, SelectedFiles};

/// The files of a service, in the order of their paths; `None` if it has none. `base` is the
/// cluster file's directory. Fails if a file has a secret that the service must not get or publish.
pub fn files(cluster: &Cluster, service: &Service, base: &Path) -> Result<Option<Vec<File>>> {
    if service.proxies_of.is_some() {
        return generate_proxy_files(cluster, service, base).map(Some);
    }
    let read = || {
        let Some(selection) = select(cluster, service, base)? else { return Ok(None) };
        let secrets = Secrets::of(cluster, service, base);
        selection.read(|found, content| refuse_secrets(&secrets, service, found, content)).map(Some)
    };
    read().map_err(|error: Error| error.within(&format!("service {}", service.name)))
}

/// Makes the checks of [`files`] with one file in memory at a time. Returns warnings.
pub fn check(cluster: &Cluster, service: &Service, base: &Path) -> Result<Vec<String>> {
    if service.proxies_of.is_some() {
        return generate_proxy_files(cluster, service, base).map(|_| Vec::new());
    }
    let check = || {
        let Some(selection) = select(cluster, service, base)? else { return Ok(Vec::new()) };
        let secrets = Secrets::of(cluster, service, base);
        for found in &selection.found {
            refuse_secrets(&secrets, service, found, &found.read()?.content)?;
        }
        let links = selection.outward_links.iter().map(|(link, target)| {
            format!("the link {link:?} leaves its directory: the service gets a copy of {target:?}")
        });
        let missing =
            selection.missing.iter().map(|why| format!("not searched for secrets: {why}"));
        Ok(links.chain(missing).collect())
    };
    check().map_err(|error: Error| error.within(&format!("service {}", service.name)))
}

/// Notes on what the services do not get of their `files`, and warnings of what they do get.
#[must_use]
pub fn remarks(cluster: &Cluster, base: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    for service in &cluster.services {
        let Ok(Some(selection)) = select(cluster, service, base) else { continue };
        let found = |is_meant: &dyn Fn(&str) -> bool| -> Vec<PathBuf> {
            let meant = selection.found.iter().filter(|found| is_meant(&found.path));
            meant.map(|found| found.source.clone()).collect()
        };
        // The built-in web server hides files whose names begin with a dot.
        let variables = found(&|path| {
            path.ends_with(".env") && service.kind.root().is_some() && is_published(service, path)
        });
        let archives = found(&|path| selection.has_cluster_file && is_archive(path));
        let next = "\n  try: move them elsewhere, or name them in .kodoignore";
        for (level, what, paths, next) in [
            ("note", "left out of its files", &selection.left_out, ""),
            ("warning", "clients may be able to download its variables", &variables, next),
            ("warning", "it gets archives, which may have secrets or data", &archives, next),
        ] {
            if !paths.is_empty() {
                lines.push(format!(
                    "{level}: service {}: {what}: {}{next}",
                    service.name,
                    list_paths(paths)
                ));
            }
        }
    }
    lines
}

/// Whether a name is that of a backup or an image, which cannot always be searched.
fn is_archive(path: &str) -> bool {
    let unpacked = [".gz", ".bz2", ".xz", ".zst"].iter().find_map(|end| path.strip_suffix(end));
    [".zip", ".7z", ".tgz", ".tar", ".img"]
        .iter()
        .any(|end| unpacked.unwrap_or(path).ends_with(end))
}

/// The first of these paths, for a message.
fn list_paths(paths: &[PathBuf]) -> String {
    const SHOWN: usize = 20;
    let name = |path: &PathBuf| {
        let slash = if path.is_dir() { "/" } else { "" };
        format!("{}{slash}", selection::shown(path).escape_debug())
    };
    let sorted: BTreeSet<&PathBuf> = paths.iter().collect();
    let more = (paths.len() > SHOWN).then(|| format!("and {} more", paths.len() - SHOWN));
    sorted.into_iter().take(SHOWN).map(name).chain(more).collect::<Vec<_>>().join(", ")
}

/// Lists the operator's files of a service; `None` if it has none.
pub(crate) fn select(
    cluster: &Cluster,
    service: &Service,
    base: &Path,
) -> Result<Option<SelectedFiles>> {
    let Some(directory) = service.files.as_ref().filter(|_| service.proxies_of.is_none()) else {
        return Ok(None);
    };
    let mut selection = SelectedFiles::default();
    match service.layout().filter(|layout| !layout.places.is_empty()) {
        None => selection.add(cluster, service, base, directory.get_ref(), "")?,
        Some(layout) => {
            for (place, source) in &layout.places {
                selection.add(cluster, service, base, source, &place[1..])?;
            }
            for found in &mut selection.found {
                found.path = layout.stored_at(&format!("/{}", found.path)).split_off(1);
            }
        }
    }
    Ok(Some(selection))
}

/// Fails if a file has a secret that the service must not get, or must not publish.
fn refuse_secrets(
    secrets: &Secrets,
    service: &Service,
    found: &HostFile,
    content: &[u8],
) -> Result<()> {
    let finding = if is_published(service, &found.path) {
        secrets.find_published(&found.path, content)
    } else {
        secrets.find(content)
    };
    let remedy = "move it out of the service's `files`, or name it in .kodoignore";
    finding.map_or(Ok(()), |finding| Err(finding.refusal(&selection::shown(&found.source), remedy)))
}

/// Generates HAProxy's configuration and certificate files for a service's proxies.
fn generate_proxy_files(cluster: &Cluster, service: &Service, base: &Path) -> Result<Vec<File>> {
    let file = |path: String, text: String| File { path, mode: 0o644, content: text.into_bytes() };
    let configuration = haproxy::configuration(
        &cluster.proxies_of(service).collect::<Vec<_>>(),
        service.port,
        &cluster.proxy_peers(),
    );
    let mut files = vec![file(haproxy::CONFIGURATION.into(), configuration.clone())];
    let mut expiries = Vec::new();
    for proxy in cluster.proxies_of(service) {
        let of_proxy = |error: Error| error.within(&format!("proxy {}", proxy.name));
        check_regexes(proxy).map_err(of_proxy)?;
        for (path, _) in
            proxy.routes.iter().flat_map(|route| &route.servers).flat_map(|server| &server.verified)
        {
            let name = haproxy::authority(path);
            if files.iter().all(|file| file.path != name) {
                files.push(file(name, read_authorities(&base.join(path)).map_err(of_proxy)?));
            }
        }
        let mut list = String::new();
        for (n, path) in proxy.certificates.iter().enumerate() {
            let identity = certificate(&base.join(path)).map_err(of_proxy)?;
            let name = haproxy::certificate(proxy, n);
            list += &format!("{name}\n");
            expiries.push((identity.validity().until, identity.pem()));
            files.push(file(name, identity.pem()));
        }
        files.extend((!list.is_empty()).then(|| file(format!("{}.list", proxy.name), list)));
    }
    files.extend(
        expiries.into_iter().min().map(|(_, pem)| file(haproxy::EXPIRES_FIRST.into(), pem)),
    );
    let text = haproxy::with_description(&configuration, Listing::of(&files).digest);
    files[0].content = text.into_bytes();
    files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    Ok(files)
}

/// Reads a certificate chain and its private key, from one PEM file or from a certbot directory.
/// Fails if the certificate has expired.
pub(crate) fn certificate(path: &Path) -> Result<Identity> {
    let parts = if path.is_dir() {
        vec![path.join("fullchain.pem"), path.join("privkey.pem")]
    } else {
        vec![path.to_owned()]
    };
    let mut text = String::new();
    for part in parts {
        text += &kodo_config::text::read(&part).map_err(|why| {
            Error::file("read", &part, &why)
                .next("correct `certificates`; its paths are relative to the cluster file")
        })?;
        text.push('\n');
    }
    let refused = |why: &dyn std::fmt::Display| Error::file("use the certificate", path, why);
    let identity = Identity::read(&text).map_err(|why| {
        refused(&why)
            .next("put the chain and its own private key, without a passphrase, into one PEM file")
    })?;
    match identity.validity().days_left() {
        ..0 => Err(refused(&"it has expired").next("renew it")),
        _ => Ok(identity),
    }
}

/// Checks a proxy's regular expressions. A wrong one would keep HAProxy from starting.
fn check_regexes(proxy: &Proxy) -> Result<()> {
    for regex in proxy.routes.iter().flat_map(kodo_config::cluster::ProxyRoute::regexes) {
        regex_lite::Regex::new(regex).map_err(|why| {
            Error::new(format!("cannot use the regular expression {regex:?}"))
                .because(why)
                .next("correct it; look-around and back references are not supported")
        })?;
    }
    Ok(())
}

/// Reads a server's `ca_file`.
fn read_authorities(path: &Path) -> Result<String> {
    let text = kodo_config::text::read(path).map_err(|why| Error::file("read", path, &why))?;
    let refusal = || {
        Error::file("use", path, &"it has no certificate in PEM format").next("correct `ca_file`")
    };
    Some(kodo_transport::tls::certificates_as_pem(&text))
        .filter(|pem| !pem.is_empty())
        .ok_or_else(refusal)
}

/// The initial versions of the HAProxy files that the node's proxy helper rewrites at run time.
pub(crate) fn local() -> [crate::file::File; 2] {
    use kodo_settings::haproxy::{LOCAL, LOCAL_CONFIGURATION, NO_STATES, SERVER_STATES};
    [(LOCAL_CONFIGURATION, "global\n"), (SERVER_STATES, NO_STATES)].map(|(name, content)| {
        crate::file::File {
            path: format!("{LOCAL}/{name}"),
            mode: 0o644,
            content: content.into(),
            origin: "proxies".into(),
        }
    })
}

/// `/etc/resolv.conf`, if the cluster has name servers.
pub(crate) fn resolver(cluster: &Cluster) -> Option<crate::file::File> {
    let lines: String = cluster.dns.iter().map(|server| format!("nameserver {server}\n")).collect();
    (!lines.is_empty()).then(|| crate::file::File {
        path: "etc/resolv.conf".into(),
        mode: 0o644,
        content: (lines + "options timeout:2\n").into_bytes(),
        origin: "dns".into(),
    })
}

/// The lines of `/etc/hosts` for the nodes, because programs look up the name of their host.
pub(crate) fn hosts(cluster: &Cluster) -> String {
    let line = |node: &Node| {
        let mut addresses = Cluster::ports(node, NicRole::Lan).flat_map(|(_, nic)| &nic.addresses);
        let address = addresses.next().map_or([127, 0, 1, 1].into(), |cidr| cidr.address);
        format!("{address} {}\n", node.name)
    };
    cluster.nodes.iter().map(line).collect()
}
