//! How to reach the nodes: their addresses, the token, and the authority of their certificates.
//!
//! Order of precedence: options, environment variables, the cluster file and the files beside it.

mod authority;

use std::env;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once, OnceLock};

use clap::Args;
use itertools::Itertools as _;
use kodo_config::cluster::{Cluster, NicRole, Node};
use kodo_config::report::RequiredInputs;
use kodo_config::secrets::OPERATOR_TOKEN;
use kodo_host_tools::lab_token;

use crate::cluster::client::{ApiAddress, Client, Login};
use crate::error::Error;
use crate::local::cluster_file::{DEFAULT_FILE, load_without_secrets};
use crate::local::tools::LAB;

/// The environment variable with the operator's token.
const TOKEN: &str = "KODO_TOKEN";
/// The heading of the options that only commands for running nodes need.
pub(crate) const CONNECTION: &str = "Connection options";

/// What to do about a cluster file that cannot be read.
const WITHOUT_THE_FILE: &str = "correct the file. Until then, pass only --node ADDR, --token-file FILE and \
    --ca FILE; for nodes without TLS, pass --node and KODO_TOKEN outside the cluster's directory";

/// How to reach a node.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodeAccess {
    /// The cluster file [default: cluster.toml]
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) cluster: Option<PathBuf>,
    /// Names or addresses, with commas [default: all in the cluster file]
    #[arg(long = "node", global = true, id = "address", env = "KODO_NODE", value_name = "NODE", value_delimiter = ',', help_heading = CONNECTION)]
    pub(crate) node: Vec<String>,
    /// Your token [default: KODO_TOKEN, or operator.token beside the cluster file]
    #[arg(long, global = true, value_name = "FILE", help_heading = CONNECTION)]
    pub(crate) token_file: Option<PathBuf>,
    /// Use HTTPS with this authority [default: that of the cluster file]
    #[arg(long, global = true, env = "KODO_CA", value_name = "FILE", value_parser = clap::builder::OsStringValueParser::new(), help_heading = CONNECTION)]
    ca: Option<std::ffi::OsString>,
    /// Whether the command changes the cluster. Such a command prints and verifies the cluster's
    /// name.
    #[arg(skip)]
    pub(crate) is_changing: bool,
    /// The cluster file without its secrets, or the parser's report.
    #[arg(skip)]
    loaded: OnceLock<Result<Cluster, String>>,
    #[arg(skip)]
    targets: OnceLock<Vec<TargetNode>>,
    #[arg(skip)]
    is_verified: OnceLock<()>,
}

/// A node to which the command is sent.
#[derive(Clone, Debug)]
pub(crate) struct TargetNode {
    /// Its name, or the address that the operator has typed.
    label: String,
    /// The addresses of the node's API, in the order in which they are tried.
    pub(crate) addresses: Vec<ApiAddress>,
}

impl NodeAccess {
    /// The path of the cluster file, which may not exist.
    pub(crate) fn file(&self) -> &Path {
        self.cluster.as_deref().unwrap_or(Path::new(DEFAULT_FILE))
    }

    /// Returns a copy that uses `file` as the cluster file, for commands that take it as an
    /// argument.
    pub(crate) fn with_file(&self, file: &Path) -> NodeAccess {
        NodeAccess {
            cluster: Some(file.to_owned()),
            loaded: OnceLock::new(),
            targets: OnceLock::new(),
            ..self.clone()
        }
    }

    /// Loads the cluster file without its secrets, on first use. The error is the parser's report.
    fn loaded(&self) -> Result<&Cluster, &String> {
        let load = || {
            load_without_secrets(self.file(), RequiredInputs::Nothing)
                .map(|(cluster, ..)| cluster)
                .map_err(|error| error.cause)
        };
        self.loaded.get_or_init(load).as_ref()
    }

    /// A client that queries the nodes in turn.
    pub(crate) fn client_for_any_node(&self) -> Result<Client, Error> {
        Ok(Client::new(self.addresses()?, &self.login()?))
    }

    fn addresses(&self) -> Result<Vec<ApiAddress>, Error> {
        Ok(self.targets()?.iter().flat_map(|target| target.addresses.clone()).collect())
    }

    /// A client for each node, with the name or address that the operator knows it by.
    pub(crate) fn client_for_each_node(
        &self,
    ) -> Result<impl Iterator<Item = (Client, &String)>, Error> {
        let targets = self.targets()?.iter();
        let login = self.login()?;
        Ok(targets
            .map(move |target| (Client::new(target.addresses.clone(), &login), &target.label)))
    }

    /// For commands that affect the node that receives them. The operator must name exactly one.
    pub(crate) fn client_for_single_node(&self) -> Result<Client, Error> {
        if self.node.len() != 1 {
            return Err(Error::usage("this command acts on a single node")
                .hint("name exactly one with --node"));
        }
        self.client_for_any_node()
    }

    /// The nodes to query: at least one, each with at least one address.
    pub(crate) fn targets(&self) -> Result<&[TargetNode], Error> {
        if let Some(targets) = self.targets.get() {
            return Ok(targets);
        }
        let targets = match self.loaded() {
            Ok(cluster) => self.targets_in(cluster)?,
            Err(_) if !self.node.is_empty() && self.cluster.is_none() => {
                self.targets_of_node_option(None)?
            }
            Err(_) if self.cluster.is_none() && !self.file().exists() => {
                return Err(Error::usage(format!("this directory has no {DEFAULT_FILE}, and no node was named")).hint("go to the cluster's directory, or pass --cluster FILE, --node ADDR or KODO_NODE"));
            }
            Err(report) => {
                return Err(Error::usage(format!(
                    "cannot read the nodes from {}:\n{report}",
                    self.file().display()
                ))
                .hint(WITHOUT_THE_FILE));
            }
        };
        if let Some(TargetNode { label, .. }) =
            targets.iter().find(|target| target.addresses.is_empty())
        {
            let why = format!(
                "{} has no [admin], or no static address of {label}",
                self.file().display()
            );
            return Err(Error::usage(why).hint("if the nodes have an API: --node ADDR,ADDR"));
        }
        Ok(self.targets.get_or_init(|| targets))
    }

    /// Each node's addresses, for a command that has loaded the cluster file itself.
    pub(crate) fn node_addresses(&self, cluster: &Cluster) -> Result<Vec<Vec<ApiAddress>>, Error> {
        if cluster.admin.is_none() {
            return Err(Error::refused(
                "the file has no [admin]: the nodes have no API to send it to",
            ));
        }
        Ok(self.targets_in(cluster)?.into_iter().map(|target| target.addresses).collect())
    }

    /// Whether the nodes' addresses come from the cluster file.
    fn finds_nodes_in(&self, cluster: &Cluster) -> bool {
        self.node.is_empty() || self.node.iter().any(|name| cluster.node_by_name(name).is_some())
    }

    /// Selects the nodes of `--node`, or else all nodes of `cluster`. If a command changes nodes
    /// found in the cluster file, also prints the cluster's name once.
    fn targets_in(&self, cluster: &Cluster) -> Result<Vec<TargetNode>, Error> {
        if self.is_changing && self.finds_nodes_in(cluster) {
            static NAMED: Once = Once::new();
            let lab = if self.node.is_empty() && Path::new(LAB).exists() {
                ": the real nodes, not the lab's"
            } else {
                ""
            };
            NAMED.call_once(|| {
                eprintln!("cluster {}, from {}{lab}", cluster.name, self.file().display());
            });
        }
        if !self.node.is_empty() {
            return self.targets_of_node_option(Some(cluster));
        }
        let target = |node: &Node| TargetNode {
            label: node.name.clone(),
            addresses: api_addresses(cluster, node),
        };
        Ok(cluster.nodes.iter().map(target).collect())
    }

    /// The nodes of `--node`. With an explicit token, a node's name is also tried as a host name,
    /// after its addresses.
    fn targets_of_node_option(&self, cluster: Option<&Cluster>) -> Result<Vec<TargetNode>, Error> {
        let target = |label: &String| {
            let name = label.trim();
            let known = cluster.and_then(|cluster| {
                Some(api_addresses(cluster, &cluster.nodes[cluster.node_by_name(name)?]))
            });
            let mut addresses = known.unwrap_or_default();
            match ApiAddress::parse(name) {
                Err(why) if addresses.is_empty() => return Err(Error::usage(why)),
                Ok(host)
                    if addresses.is_empty()
                        || self.token_file.is_some()
                        || env::var_os(TOKEN).is_some() =>
                {
                    addresses.push(host);
                }
                _ => {}
            }
            Ok(TargetNode { label: label.clone(), addresses })
        };
        self.node.iter().map(target).collect()
    }

    /// Builds the login. For a command that changes the cluster, the first call also checks that
    /// the nodes belong to the expected cluster.
    pub(crate) fn login(&self) -> Result<Login, Error> {
        let login = self.login_with_default_ca(None)?;
        if self.is_changing && self.is_verified.set(()).is_ok() {
            self.verify_cluster(&login)?;
        }
        Ok(login)
    }

    /// Fails if a node of another cluster answers. Any other failure is left to the command.
    fn verify_cluster(&self, login: &Login) -> Result<(), Error> {
        let Some(cluster) = self
            .loaded()
            .ok()
            .filter(|cluster| self.cluster.is_some() || self.finds_nodes_in(cluster))
        else {
            return Ok(());
        };
        match Client::new(self.addresses()?, login).locate() {
            Ok((address, status)) if status.cluster != cluster.name => {
                let why = format!(
                    "{address} is a node of cluster {}, not of {}; nothing was changed",
                    status.cluster, cluster.name
                );
                Err(Error::refused(why).hint("check --cluster, --node and KODO_NODE"))
            }
            _ => Ok(()),
        }
    }

    /// The token of the running lab whose nodes `--node` names.
    pub(crate) fn lab_token(&self) -> Option<String> {
        let mut tokens = self.node.iter().map(|name| lab_token::at(name.trim().parse().ok()?));
        tokens.all_equal_value().ok()?
    }

    /// Builds a login without checking the cluster's name. `authority` is the certificate authority
    /// to trust if the operator named none.
    pub(crate) fn login_with_default_ca(&self, authority: Option<&Path>) -> Result<Login, Error> {
        if let Some(token) = self.lab_token() {
            // A named token is used to try its role, where it may travel in clear text.
            let is_named = self.token_file.is_some() || env::var_os(TOKEN).is_some();
            if is_named && matches!(self.authority(), Ok(None)) {
                return self.login_with(None);
            } else if is_named {
                static NOTED: Once = Once::new();
                NOTED.call_once(|| eprintln!("note: the lab has no TLS, so its own token is used"));
            }
            return Ok(Login::new(token, None));
        }
        match self.named_authority().or(authority) {
            Some(authority) => self.login_with(Some(authority)),
            None => self.login_with(self.authority()?.as_deref()),
        }
    }

    /// Builds a login that trusts the certificate authority in the file `authority`, even if the
    /// operator named another one.
    pub(crate) fn login_trusting(&self, authority: &Path) -> Result<Login, Error> {
        self.login_with(Some(authority))
    }

    /// Builds a login that uses HTTPS with the certificate authority in this file, or HTTP for
    /// `None`.
    fn login_with(&self, authority: Option<&Path>) -> Result<Login, Error> {
        let trust = |file: &Path| {
            let refused = |why: &dyn std::fmt::Display| {
                Error::usage(format!(
                    "cannot use the certificate authority {}: {why}",
                    file.display()
                ))
                .hint(
                    "--ca FILE with the \
                     issuer of the nodes' certificates, such as tls/authority.crt",
                )
            };
            let pem = kodo_config::text::read(file).map_err(|why| refused(&why))?;
            let authority = kodo_transport::tls::TrustAnchors::read(&pem);
            let authority =
                authority.ok_or_else(|| refused(&"it has no certificate in PEM format"))?;
            authority.client().map(Arc::new).map_err(|why| refused(&why))
        };
        Ok(Login::new(self.token()?, authority.map(trust).transpose()?))
    }

    /// Reads the token from `--token-file`, `KODO_TOKEN`, or the file beside the cluster file.
    pub(crate) fn token(&self) -> Result<String, Error> {
        let token = match (&self.token_file, env::var(TOKEN)) {
            (Some(file), _) => read_token(file)?,
            (None, Ok(token)) => token.trim().to_owned(),
            (None, Err(_)) => read_token(&self.default_token_file()?)?,
        };
        let is_valid = !token.is_empty() && token.chars().all(|c| c.is_ascii_graphic() || c == ' ');
        if !is_valid {
            return Err(Error::usage("the token is empty or contains invalid characters"));
        }
        Ok(token)
    }

    /// The path of the token file beside the cluster file. Fails unless every target is a node of
    /// that cluster, or a loopback address at which TLS verifies the far end of a tunnel.
    fn default_token_file(&self) -> Result<PathBuf, Error> {
        let file = self.file().with_file_name(OPERATOR_TOKEN);
        let hint = "--token-file FILE, or KODO_TOKEN in the environment";
        if !file.exists() {
            return Err(Error::usage(format!(
                "no token was given, and there is no {}",
                file.display()
            ))
            .hint(hint));
        }
        let trusts_loopback = self.authority()?.is_some();
        let is_trusted = |name: &str| {
            self.loaded().is_ok_and(|cluster| {
                matches_node(cluster, name).into_iter().all_equal_value() == Ok(true)
            }) || (trusts_loopback
                && resolve(name).map(|address| address.is_loopback()).all_equal_value() == Ok(true))
        };
        match self.node.iter().find(|name| !is_trusted(name.trim())) {
            None => Ok(file),
            Some(name) => {
                let path = self.file().display();
                let why = match self.loaded() {
                    Ok(cluster) => format!(
                        "{path} has no node {name}; it has {}",
                        cluster.nodes.iter().map(|node| &node.name).join(", ")
                    ),
                    Err(_) => format!(
                        "cannot check that {name} is a node of this cluster: {path} is unreadable or invalid"
                    ),
                };
                Err(Error::usage(why)
                    .hint(format!("another host does not get {OPERATOR_TOKEN}, and needs {hint}")))
            }
        }
    }
}

/// The static addresses of a node's API, those of its management ports first.
fn api_addresses(cluster: &Cluster, node: &Node) -> Vec<ApiAddress> {
    let Some(admin) = &cluster.admin else { return Vec::new() };
    let ports = Cluster::ports(node, NicRole::Management).chain(Cluster::ports(node, NicRole::Lan));
    ports
        .flat_map(|(_, nic)| &nic.addresses)
        .map(|cidr| ApiAddress::at(SocketAddr::new(cidr.address, admin.port)))
        .collect()
}

/// Whether a value of `--node` is the name or an address of a node in this cluster. A host name
/// gives one result for each of its addresses.
fn matches_node(cluster: &Cluster, name: &str) -> Vec<bool> {
    if cluster.node_by_name(name).is_some() {
        return vec![true];
    }
    let node_addresses =
        cluster.nodes.iter().flat_map(|node| &node.nics).flat_map(|nic| &nic.addresses);
    resolve(name)
        .map(|address| node_addresses.clone().any(|cidr| cidr.address == address))
        .collect()
}

fn resolve(name: &str) -> impl Iterator<Item = IpAddr> {
    let sockets =
        ApiAddress::parse(name).ok().and_then(|node| node.to_string().to_socket_addrs().ok());
    sockets.into_iter().flatten().map(|socket| socket.ip())
}

fn read_token(file: &Path) -> Result<String, Error> {
    let text = kodo_config::text::read(file).map_err(|error| {
        Error::usage(format!("cannot read the token in {}: {error}", file.display()))
    })?;
    Ok(text.lines().next().unwrap_or_default().trim().to_owned())
}
