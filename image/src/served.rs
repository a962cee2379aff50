//! The files of a service: a directory next to the cluster file, or those generated for proxies.
//! Also checks what only the operator's host can: certificates and regular expressions.

use std::collections::BTreeMap;
use std::path::Path;

use kodo_config::cluster::{Cluster, NicRole, Node, Proxy, Service};
use kodo_config::files::{File, Listing};
use kodo_config::haproxy;
use kodo_tls::Identity;

use crate::error::{Error, Result};

/// The files of a service, in the order of their paths; `None` if it has none. `base` is the
/// cluster file's directory.
pub fn files(cluster: &Cluster, service: &Service, base: &Path) -> Result<Option<Vec<File>>> {
    if let Some(layout) = service.layout().filter(|layout| !layout.places.is_empty()) {
        let mut all = BTreeMap::new();
        for (place, source) in &layout.places {
            for file in crate::file::served(&base.join(source), &place[1..])? {
                let path = layout.stored_at(&format!("/{}", file.path)).split_off(1);
                all.insert(path.clone(), File { path, ..file });
            }
        }
        return Ok(Some(all.into_values().collect()));
    }
    match &service.files {
        Some(_) if service.proxies_of.is_some() => generated(cluster, service, base).map(Some),
        Some(directory) => crate::file::served(&base.join(directory.get_ref()), "").map(Some),
        None => Ok(None),
    }
}

fn generated(cluster: &Cluster, service: &Service, base: &Path) -> Result<Vec<File>> {
    let file = |path: String, text: String| File { path, mode: 0o644, content: text.into_bytes() };
    let configuration = haproxy::configuration(cluster, service);
    let mut files = vec![file(haproxy::CONFIGURATION.into(), configuration.clone())];
    let mut expiries = Vec::new();
    for proxy in cluster.proxies_of(service) {
        let of_proxy = |error: Error| error.within(&format!("proxy {}", proxy.name));
        regexes(proxy).map_err(of_proxy)?;
        for (path, _) in
            proxy.routes.iter().flat_map(|route| &route.servers).flat_map(|server| &server.verified)
        {
            let name = haproxy::authority(path);
            if files.iter().all(|file| file.path != name) {
                files.push(file(name, authorities(&base.join(path)).map_err(of_proxy)?));
            }
        }
        let mut list = String::new();
        for (n, path) in proxy.certificates.iter().enumerate() {
            let (identity, name) =
                (certificate(&base.join(path)).map_err(of_proxy)?, haproxy::certificate(proxy, n));
            list += &format!("{name}\n");
            expiries.push((identity.validity().until, identity.pem()));
            files.push(file(name, identity.pem()));
        }
        files.extend((!list.is_empty()).then(|| file(format!("{}.list", proxy.name), list)));
    }
    files.extend(
        expiries.into_iter().min().map(|(_, pem)| file(haproxy::EXPIRES_FIRST.into(), pem)),
    );
    let text = haproxy::described(&configuration, Listing::of(&files).digest);
    files[0].content = text.into_bytes();
    files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    Ok(files)
}

/// Reads a certificate chain and its private key, from one PEM file or from a certbot directory.
/// Fails if the certificate has expired.
pub(crate) fn certificate(path: &Path) -> Result<Identity> {
    let parts = match path.is_dir() {
        true => vec![path.join("fullchain.pem"), path.join("privkey.pem")],
        false => vec![path.to_owned()],
    };
    let mut text = String::new();
    for part in parts {
        text += &kodo_config::text::read(&part).map_err(|why| Error::file("read", &part, &why))?;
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

/// A wrong regular expression would keep HAProxy from starting.
fn regexes(proxy: &Proxy) -> Result<()> {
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
fn authorities(path: &Path) -> Result<String> {
    let text = kodo_config::text::read(path).map_err(|why| Error::file("read", path, &why))?;
    let refusal = || {
        Error::file("use", path, &"it has no certificate in PEM format").next("correct `ca_file`")
    };
    Some(kodo_tls::certificates_as_pem(&text)).filter(|pem| !pem.is_empty()).ok_or_else(refusal)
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
