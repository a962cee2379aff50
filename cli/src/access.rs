//! How to reach the nodes: their addresses, the token, and the authority of their certificates.

use std::env;
use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use kodo_config::cluster::TlsMode;

use crate::certificates::Certificates;
use crate::client::{Authority, Client, Login};
use crate::exit::Error;

/// The environment variable with the operator's token.
const TOKEN: &str = "KODO_TOKEN";

/// How to reach a node.
#[derive(Clone, Debug, Args)]
pub(crate) struct Access {
    /// Address of a node, such as 192.168.0.18; with a port if it is not 5580. Several addresses,
    /// separated by commas, are tried in turn.
    #[arg(
        long = "node",
        global = true,
        id = "address",
        env = "KODO_NODE",
        value_name = "ADDR",
        value_delimiter = ','
    )]
    pub(crate) node: Vec<String>,
    /// File with your token on its first line. Without it, the token is read from KODO_TOKEN. There
    /// is no option for the token itself, because other users can see the command line.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Use HTTPS, and trust this certificate authority: tls/authority.crt beside the cluster file.
    #[arg(long, global = true, env = "KODO_CA", value_name = "FILE", value_parser = clap::builder::OsStringValueParser::new())]
    ca: Option<std::ffi::OsString>,
    /// The cluster file that the command was given.
    #[arg(skip)]
    cluster_file: Option<PathBuf>,
}

impl Access {
    /// A client that asks the named nodes in turn.
    pub(crate) fn any(&self) -> Result<Client, Error> {
        Ok(Client::new(self.named()?, &self.login()?))
    }

    /// A client for each named node, with the name that the operator used.
    pub(crate) fn each(&self) -> Result<impl Iterator<Item = (Client, &String)>, Error> {
        let login = self.login()?;
        let nodes = self.named()?.into_iter().zip(&self.node);
        Ok(nodes.map(move |(node, named)| (Client::new(vec![node], &login), named)))
    }

    /// For orders that affect the node that is asked. The operator must name exactly one.
    pub(crate) fn one(&self) -> Result<Client, Error> {
        if self.node.len() > 1 {
            let why = "this command acts on the node that it is sent to: name exactly one with --node ADDR";
            return Err(Error::Usage(why.to_owned()));
        }
        self.any()
    }

    /// The nodes to ask, at least one.
    pub(crate) fn named(&self) -> Result<Vec<Authority>, Error> {
        if self.node.is_empty() {
            let why = "no node was named: --node ADDR, or KODO_NODE=ADDR,ADDR in the environment";
            return Err(Error::Usage(why.to_owned()));
        }
        self.addresses()
    }

    pub(crate) fn addresses(&self) -> Result<Vec<Authority>, Error> {
        let parse = |text: &String| Authority::parse(text.trim());
        self.node.iter().map(parse).collect::<Result<_, _>>().map_err(Error::Usage)
    }

    pub(crate) fn login(&self) -> Result<Login, Error> {
        self.login_or(self.required_authority().as_deref())
    }

    /// The same access, for a command that was given a cluster file.
    pub(crate) fn with_file(&self, file: Option<&Path>) -> Access {
        Access { cluster_file: file.map(Path::to_owned), ..self.clone() }
    }

    /// The authority of the cluster file at hand, if that file requires TLS and has a named node. A host
    /// that poses as the node would claim to accept HTTP, and so get the token.
    fn required_authority(&self) -> Option<PathBuf> {
        let file = self.cluster_file.as_deref().unwrap_or(Path::new("cluster.toml"));
        let (cluster, ..) = crate::offline::load_without_secrets(file).ok()?;
        let certificates =
            Certificates::of(&cluster, file).filter(|own| own.mode() == TlsMode::Required)?;
        let own = Vec::from_iter(
            cluster
                .nodes
                .iter()
                .flat_map(|node| &node.nics)
                .flat_map(|nic| &nic.addresses)
                .map(|cidr| cidr.address),
        );
        let mut named = self
            .addresses()
            .ok()?
            .into_iter()
            .flat_map(|node| node.to_string().to_socket_addrs())
            .flatten();
        named.any(|node| own.contains(&node.ip())).then(|| certificates.authority())
    }

    /// The same, with an authority for the case that the operator named none.
    pub(crate) fn login_or(&self, authority: Option<&Path>) -> Result<Login, Error> {
        let named = self.ca.as_deref().filter(|path| !path.is_empty()).map(Path::new);
        self.login_with(named.or(authority))
    }

    /// Builds a login that trusts the certificate authority in the file `authority`, even if the
    /// operator named another one.
    pub(crate) fn login_with(&self, authority: Option<&Path>) -> Result<Login, Error> {
        let trust = |file: &Path| {
            let refused = |why: &dyn std::fmt::Display| {
                Error::Usage(format!(
                    "cannot use the certificate authority {}: {why}\n  try: --ca FILE with the \
                     issuer of the nodes' certificates, such as tls/authority.crt",
                    file.display()
                ))
            };
            let pem = kodo_config::text::read(file).map_err(|why| refused(&why))?;
            let authority = kodo_tls::Authority::read(&pem);
            let authority =
                authority.ok_or_else(|| refused(&"it has no certificate in PEM format"))?;
            authority.client().map(Arc::new).map_err(|why| refused(&why))
        };
        Ok(Login::new(self.token()?, authority.map(trust).transpose()?))
    }

    pub(crate) fn token(&self) -> Result<String, Error> {
        let token = match (&self.token_file, env::var(TOKEN)) {
            (Some(file), _) => {
                let text = kodo_config::text::read(file).map_err(|error| {
                    let file = file.display();
                    Error::Usage(format!("cannot read the token in {file}: {error}"))
                })?;
                text.lines().next().unwrap_or_default().trim().to_owned()
            }
            (None, Ok(token)) => token.trim().to_owned(),
            (None, Err(_)) => {
                let why = "no token was given: --token-file FILE, or KODO_TOKEN in the environment";
                return Err(Error::Usage(why.to_owned()));
            }
        };
        let sound = !token.is_empty() && token.chars().all(|c| c.is_ascii_graphic() || c == ' ');
        let flaw = || Error::Usage("the token is empty or contains invalid characters".to_owned());
        sound.then_some(token).ok_or_else(flaw)
    }
}
