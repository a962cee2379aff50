//! What the generated files of HAProxy have in common with the processes that query it.

use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};

/// The address of the read-only command socket. Its port is the service's.
pub const STATISTICS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The address of the master's read-only command socket, with the same port.
pub const MASTER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);

/// The highest `max_connections`.
pub const MAX_CONNECTIONS: u32 = 500_000;

/// The directory in the service's root with the files that the node writes itself.
pub const LOCAL: &str = "/var/lib/haproxy";
/// The configuration there, which HAProxy reads first. It sets the variables below.
pub const LOCAL_CONFIGURATION: &str = "local.cfg";
/// The file there with the servers' states, which a new worker takes over.
pub const SERVER_STATES: &str = "servers.state";
/// Its content without servers: the version of its format.
pub const NO_STATES: &str = "1\n";
/// The master's command socket for changes. Outside the service's root, only root can reach it.
pub const CONTROL: &str = "/dev/shm/master";
/// The variable with the thumbprint of the ACME account's key.
pub const THUMBPRINT: &str = "KODO_ACME_THUMBPRINT";

/// The beginning of each [`drain_variable`] and [`choice_variable`].
pub const LIVE: &str = "KODO_SERVER_";

/// The name of the environment variable that is set to `disabled` while a server is drained.
#[must_use]
pub fn drain_variable(server: crate::balancer::Endpoint) -> String {
    format!("{LIVE}{:08x}", server.mark())
}

/// The name of the environment variable that holds the server on which a route stays after a
/// failover.
#[must_use]
pub fn choice_variable(route: &str) -> String {
    format!("{LIVE}OF_{:08x}", kodo_engine::operator::tag(route))
}

/// The names of the two environment variables that hold the path of a proxy's ACME certificate. The
/// first is derived from the proxy's name, and is the only one that release 0.3.0 knows. The second
/// is derived from the host names, so it stays the same when the proxy is renamed.
#[must_use]
pub fn certificate_variables(proxy: &str, names: &[String]) -> [String; 2] {
    [proxy, &format!(" {}", names.join(" "))]
        .map(|key| format!("KODO_CERTIFICATE_{:08x}", kodo_engine::operator::tag(key)))
}

/// What a node adds to the generated files of one HAProxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalState {
    /// The values of the variables that only a reload changes.
    pub variables: BTreeMap<String, String>,
    /// The values of those that only a new worker needs. One that runs knows them in another way.
    pub live: BTreeMap<String, String>,
    /// The certificates, by their file names in [`LOCAL`].
    pub files: BTreeMap<String, String>,
}

impl LocalState {
    /// Takes a server out of service.
    pub fn drain(&mut self, server: crate::balancer::Endpoint) {
        self.live.insert(drain_variable(server), "disabled".to_owned());
    }

    /// Notes the server on which a route stays. Ignores text that is not a server's name.
    pub fn choose(&mut self, route: &str, server: &str) {
        if !server.is_empty()
            && server.bytes().all(|byte| byte.is_ascii_hexdigit() || b".:".contains(&byte))
        {
            self.live.insert(choice_variable(route), server.to_owned());
        }
    }

    /// Lets HAProxy answer the challenges of an ACME account. Ignores text that is not a
    /// thumbprint: it comes from a less trusted process, which must not write HAProxy's
    /// configuration.
    pub fn set_account(&mut self, thumbprint: &str) {
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        if thumbprint.len() == 43 && thumbprint.bytes().all(is_base64) {
            self.variables.insert(THUMBPRINT.to_owned(), thumbprint.to_owned());
        }
    }

    /// Gives a proxy its certificate from ACME.
    pub fn set_certificate(&mut self, proxy: &str, names: &[String], pem: &str) {
        let path = format!("{LOCAL}/{proxy}.pem");
        self.variables.extend(certificate_variables(proxy, names).map(|name| (name, path.clone())));
        self.files.insert(format!("{proxy}.pem"), pem.to_owned());
    }

    /// The text of [`LOCAL_CONFIGURATION`]. It sets `digest` as the node name, which a worker
    /// reports. Variables in `earlier` that no longer apply are unset, because the master process
    /// keeps its environment through a reload.
    #[must_use]
    pub fn configuration(&self, digest: &str, earlier: &BTreeSet<String>) -> String {
        let gone = earlier
            .iter()
            .filter(|name| !self.variables.contains_key(*name) && !self.live.contains_key(*name));
        let mut text = format!("global\n  node {digest}\n");
        text.extend(gone.map(|name| format!("  unsetenv {name}\n")));
        text.extend(
            self.variables
                .iter()
                .chain(&self.live)
                .map(|(name, value)| format!("  setenv {name} {value}\n")),
        );
        text
    }
}

/// The directory of the generated files in the service's root, and its working directory.
pub const DIRECTORY: &str = "/etc/haproxy";

/// The name of the configuration.
pub const CONFIGURATION: &str = "haproxy.cfg";

/// The port of HTTP-01 challenges (RFC 8555, 8.3).
pub const CHALLENGES: u16 = 80;
