//! PID 1's side of the proxy helper.

use kodo_api::Reason;
use kodo_node::io::{ServiceId, Token};
use kodo_node::status::{DiskStatus, GroupState, NodeRole, Status};
use kodo_processes::Process;
use kodo_processes::proxy::{FromProxy, ProxyNodeState, ToProxy};

use crate::pid1::Pid1;

impl Pid1 {
    /// Sends the proxy settings of the active cluster file to the proxy helper.
    pub(crate) fn set_up_proxies(&self) {
        let settings = self.plan.duties.settings.get(&Process::Proxy).cloned();
        self.processes.try_send(Process::Proxy, &ToProxy::Setup(settings.unwrap_or_default()));
    }

    /// Sets up a restarted proxy helper. Also restarts the acme process, which exited with the
    /// previous helper.
    pub(crate) fn resume_proxies(&mut self) {
        self.network.published_proxies = None;
        self.set_up_proxies();
        self.connect_observer(Process::Admin, Process::Proxy);
        self.restart(Process::Acme);
    }

    /// Passes on an operator's command to replace a certificate.
    pub(crate) fn renew_certificate(&self, token: Token, proxy: String) {
        let is_sent = self.processes.runs(Process::Acme)
            && self.processes.try_send(Process::Proxy, &ToProxy::Renew(proxy));
        let result = if is_sent {
            Ok(())
        } else {
            Err("the acme process does not run on this node".to_owned())
        };
        self.answer_done(token, result);
    }

    /// Sends the running groups, the live peers and the state partition to the proxy helper, if
    /// they have changed. Called regularly.
    pub(crate) fn watch_proxies(&mut self, status: &Status) {
        if !self.processes.runs(Process::Proxy) {
            return;
        }
        let mut situation =
            ProxyNodeState { marks: status.marks.clone(), ..ProxyNodeState::default() };
        let mut is_own = false;
        for group in status.groups.iter().filter(|group| group.state == GroupState::Started) {
            situation.groups.push(group.name.as_str().to_owned());
        }
        for node in &status.nodes {
            if node.name == status.node {
                is_own = node.disk == DiskStatus::Kept;
            } else if node.role != NodeRole::Dead {
                situation.peers.push(node.name.as_str().to_owned());
            }
        }
        situation.deferred = self.node.deferred().flat_map(|id| self.ports_of(id)).collect();
        situation.partition = self.storage.partition.device().map(|device| (device, is_own));
        if self.network.published_proxies.as_ref() != Some(&situation)
            && self.processes.try_send(Process::Proxy, &ToProxy::Cluster(situation.clone()))
        {
            self.network.published_proxies = Some(situation);
        }
    }

    /// Receives and handles one message from the proxy helper.
    pub(crate) fn handle_proxy_message(&mut self) {
        match self.receive_from(Process::Proxy) {
            Some((FromProxy::Reload(name), _)) => {
                let mut services = (0..).map(ServiceId).zip(&self.plan.duties.services);
                if let Some((id, _)) = services
                    .find(|(_, service)| service.as_ref().is_some_and(|setup| setup.name == name))
                {
                    self.changes.files.request_reload(id);
                }
            }
            Some((FromProxy::Servers(report), _)) => {
                self.handle_server_report(Process::Proxy, report);
            }
            Some((FromProxy::Log(class, text), _)) => self.log_event(&class, &text),
            Some((FromProxy::Fault(cause), _)) => {
                self.set_fault(Reason::Proxy, "", cause.as_deref());
            }
            None => {}
        }
    }
}
