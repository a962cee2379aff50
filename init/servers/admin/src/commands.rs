//! Translates operators' commands into requests to PID 1.

use kodo_api as api;
use kodo_api::{ErrorCode, OperatorCommand};
use kodo_engine::surface::{Command, Refusal};
use kodo_engine::{GroupId, NodeId};
use kodo_node::io::{Reply, Request as Ask, RequestRefusal};
use kodo_processes::admin::FromAdmin;
use kodo_settings::balancer::Endpoint;

use crate::Name;
use crate::app::App;
use crate::http::reply::{Answer, Failure, Json, done};

impl App {
    /// Translates an operator's command into a request to PID 1, and returns the result.
    pub(crate) async fn execute_command(
        &self,
        operator_command: OperatorCommand,
        operator: Name,
    ) -> Answer<api::Done> {
        let command = match operator_command {
            OperatorCommand::Standby { node, on } => Command::Standby(self.node_id(&node)?, on),
            OperatorCommand::Move { group, node, once } => {
                Command::Move(self.group_id(&group)?, self.node_id(&node)?, once)
            }
            OperatorCommand::Maintenance { on } => Command::Maintenance(on),
            OperatorCommand::Manage { group, on } => Command::Manage(self.group_id(&group)?, on),
            OperatorCommand::Cleanup { group } => Command::Cleanup(self.group_id(&group)?),
            OperatorCommand::Drain { server, on } => {
                let command = Command::Mark(self.real_server(&server, on)?.mark(), on);
                // The engine and its log know only the mark.
                let verb = if on { "drain" } else { "enable" };
                self.log_command(&operator, &format!("{verb} the real server {server}")).await;
                command
            }
            OperatorCommand::TakeoverAnyway => Command::TakeoverAnyway,
            OperatorCommand::Shrink {} => Command::Shrink,
            OperatorCommand::Adopt { hash } => Command::Adopt(file_hash(&hash)?),
            OperatorCommand::Reload { group } => {
                let group = self.group_id(&group)?;
                return self.ask(Ask::Reload { group, operator }, "").await;
            }
            OperatorCommand::Restart { service } => {
                return self.ask(Ask::Restart { service, operator }, "").await;
            }
            OperatorCommand::Renew { proxy } => return self.renew(proxy, &operator).await,
            OperatorCommand::Drill { kind } => {
                let drill = kind.into();
                return self.ask(Ask::Drill { drill, operator }, "").await;
            }
            OperatorCommand::Halt { kind } => {
                let halt = kind.into();
                return self.ask(Ask::Halt { halt, operator }, "").await;
            }
        };
        // A command that ends a setting leaves nothing to forget.
        let is_setting = match command {
            Command::Standby(_, on) | Command::Maintenance(on) | Command::Mark(_, on) => on,
            Command::Manage(_, on) => !on,
            Command::Move(..) | Command::Adopt(_) => true,
            Command::TakeoverAnyway | Command::Shrink | Command::Cleanup(_) | Command::Leave => {
                false
            }
        };
        let forgotten_by = if is_setting { "a power loss of all nodes at once" } else { "" };
        self.ask(Ask::Command { command, operator }, forgotten_by).await
    }

    /// Logs an operator's command to renew a proxy's ACME certificate, and passes it to PID 1. Does
    /// not wait for the new certificate.
    async fn renew(&self, proxy: Name, operator: &str) -> Answer<api::Done> {
        if self.node.facts().acme.iter().all(|certificate| certificate.proxy != *proxy) {
            let text = format!("no proxy {proxy:?} has `acme` on this node");
            return Err(Failure::new(ErrorCode::NotFound, text, "`kodo certificate` lists them"));
        }
        self.log_command(operator, &format!("renew the certificate of {proxy}")).await;
        let Json(()) = done(
            self.node.execute(|token| FromAdmin::Renew { token, proxy }, None).await?,
            "see `kodo log --warnings`",
        )?;
        let of = u8::try_from(self.config().nodes.len()).unwrap_or(u8::MAX);
        Ok(Json(api::Done {
            nodes: 1,
            of,
            forgotten_by: String::new(),
            warning: String::new(),
            kept_on: Vec::new(),
        }))
    }

    /// Sends a request to PID 1, and translates its reply. `forgotten_by` names what would erase
    /// the setting, unless a disk has stored it.
    async fn ask(&self, request: Ask, forgotten_by: &str) -> Answer<api::Done> {
        let (nodes, disks, warning) = match self.node.ask(request).await? {
            Reply::Ok { nodes, disks } => (nodes, disks, String::new()),
            Reply::Open { nodes, disks, why } => (nodes, disks, why.as_str().to_owned()),
            Reply::Refused(RequestRefusal::Engine(Refusal::NotStaged(node)))
                if let Some(name) = self.config().nodes.get(node.index()) =>
            {
                return Err(Failure(api::Error::not_staged(name)));
            }
            other => return Err(other.into()),
        };
        let names = &self.config().nodes;
        let disks = disks.iter().filter_map(|node| names.get(node.index()));
        let kept_on: Vec<String> = disks.cloned().collect();
        Ok(Json(api::Done {
            nodes,
            of: u8::try_from(names.len()).unwrap_or(u8::MAX),
            forgotten_by: if kept_on.is_empty() { forgotten_by.to_owned() } else { String::new() },
            warning,
            kept_on,
        }))
    }

    /// The real server with this address. One that the file no longer has can still be enabled.
    fn real_server(&self, text: &str, must_exist: bool) -> Result<Endpoint, Failure> {
        let facts = self.node.facts();
        let config = self.config();
        let servers = facts
            .balancing
            .balancers
            .iter()
            .chain(config.proxies.iter().flat_map(|proxy| &proxy.routes))
            .flat_map(|balancer| &balancer.servers);
        let mut known = servers
            .filter(|server| !server.emergency)
            .filter_map(|server| Endpoint::read(&server.address));
        let exists = |endpoint: &Endpoint| {
            !must_exist
                || known.any(|known| {
                    known == *endpoint
                        || (endpoint.port.is_none() && known.address == endpoint.address)
                })
        };
        Endpoint::read(text).filter(exists).ok_or_else(|| {
            Failure::new(
                ErrorCode::NotFound,
                format!("no balancer or proxy has the real server {text:?}"),
                "`kodo balancer` lists them",
            )
        })
    }

    fn node_id(&self, name: &str) -> Result<NodeId, Failure> {
        position("node", &self.config().nodes, name).map(NodeId)
    }

    fn group_id(&self, name: &str) -> Result<GroupId, Failure> {
        position("group", &self.config().groups, name).map(GroupId)
    }
}

fn file_hash(text: &str) -> Result<u64, Failure> {
    u64::from_str_radix(text, 16).map_err(|_| {
        Failure::new(
            ErrorCode::BadRequest,
            format!("{text:?} is not the hash of a file"),
            "POST /v1/file answers with it",
        )
    })
}

/// The position of a name in the cluster file.
fn position(kind: &str, names: &[String], name: &str) -> Result<u8, Failure> {
    let at = names.iter().position(|known| known == name);
    at.and_then(|at| u8::try_from(at).ok()).ok_or_else(|| {
        Failure::new(
            ErrorCode::NotFound,
            format!("the cluster file has no {kind} {name:?}"),
            format!("it has {}", names.join(", ")),
        )
    })
}
