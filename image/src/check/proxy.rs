//! The states into which a node brings the HAProxy of a group's proxies while it runs.

use std::collections::BTreeSet;

use kodo_config::cluster::{Cluster, Proxy, Service};
use kodo_settings::haproxy::{LOCAL, LOCAL_CONFIGURATION, LocalState};

use super::Failure;
use crate::archive::Tree;

/// Any thumbprint of an ACME account has this form.
const THUMBPRINT: &str = "-_0123456789abcdefghijklmnopqrstuvwxyzABCDE";

/// The states that a service's HAProxy reaches after the boot. Each is a description for messages,
/// and the root file system in that state. Empty if the service runs no proxies.
pub(super) fn states(
    cluster: &Cluster,
    service: &Service,
    root: &Tree,
) -> Result<Vec<(String, Tree)>, Failure> {
    let proxies: Vec<_> = cluster.proxies_of(service).collect();
    if proxies.is_empty() {
        return Ok(Vec::new());
    }
    let mut states = Vec::new();
    let mut state = LocalState::default();
    let mut add_state = |description: String, state: &LocalState| {
        states.push((description, root_in_state(root, state)));
    };
    let ordering: Vec<_> = proxies.iter().filter(|proxy| !proxy.acme.is_empty()).collect();
    if !ordering.is_empty() {
        state.set_account(THUMBPRINT);
        add_state("before its first certificate".into(), &state);
    }
    for proxy in ordering {
        state.set_certificate(&proxy.name, &proxy.acme, &certificate(proxy)?);
        add_state(format!("with the certificate of {}", proxy.name), &state);
    }
    let servers = proxies.iter().flat_map(|proxy| &proxy.routes).flat_map(|route| &route.servers);
    servers.for_each(|server| state.drain(server.address.into()));
    add_state("with drained servers".into(), &state);
    Ok(states)
}

/// A copy of `root` with the files that a node writes in this state.
fn root_in_state(root: &Tree, state: &LocalState) -> Tree {
    let mut root = root.clone();
    let configuration = state.configuration("0123456789abcdef", &BTreeSet::new());
    for (name, text) in state.files.iter().chain([(&LOCAL_CONFIGURATION.into(), &configuration)]) {
        let path = format!("{}/{name}", LOCAL.trim_start_matches('/'));
        root.file(&path, 0o644, text.clone().into_bytes(), "the node");
    }
    root
}

/// A self-signed certificate and its key as PEM, standing in for the one that a node would order.
fn certificate(proxy: &Proxy) -> Result<String, Failure> {
    let made = rcgen::generate_simple_self_signed(proxy.acme.clone())
        .map_err(|error| Failure::Untested(format!("cannot make a certificate: {error}")))?;
    Ok(made.cert.pem() + &made.signing_key.serialize_pem())
}
