//! PID 1's side of the DHCP client: checks each lease, and has it bound.

use std::net::IpAddr;

use kodo_api::Reason;
use kodo_node::fact::LogClass;
use kodo_processes::Process;
use kodo_processes::net::{DhcpLease, FailedSetupStep, PrefixedAddress, Socket, ToNet};
use kodo_settings::network::Cidr;

use crate::pid1::Pid1;

impl Pid1 {
    /// Restarts the DHCP client when its port gets a carrier, because the network may be another
    /// one.
    pub(super) fn restart_dhcp_client(&mut self) {
        self.restart(Process::Dhcp);
    }

    /// Handles a message of the DHCP client.
    pub(crate) fn handle_dhcp_message(&mut self) {
        let Some((news, _)) = self.receive_from::<kodo_processes::dhcp::LeaseUpdate>(Process::Dhcp)
        else {
            return;
        };
        let (offered, end) = news.unzip();
        self.network.ports.lease_end = end.unwrap_or_default();
        let port = self.plan.ports().find(|port| port.sockets.contains(&Socket::Dhcp));
        let Some((port, name)) = port.map(|port| (port.port, port.name.clone())) else { return };
        let own = self.plan.ports().flat_map(|port| &port.addresses);
        let refusal = offered
            .and_then(|lease| refusal(lease, own.chain(self.plan.duties.vips.iter().flatten())));
        let lease = offered.filter(|_| refusal.is_none());
        let cause =
            offered.zip(refusal).map(|(DhcpLease { address: (address, prefix), .. }, why)| {
                format!("the DHCP lease {address}/{prefix} is refused: {why}")
            });
        self.set_fault(Reason::Setup, "DHCP", cause.as_deref());
        let (class, text) = match lease.map(|lease| lease.address) {
            _ if lease == self.network.ports.lease => return,
            Some((address, prefix)) => (LogClass::INFO, format!("{address}/{prefix} by DHCP")),
            None => (LogClass::WARN, "no DHCP lease any more; asking for a new one".to_owned()),
        };
        self.network.ports.lease = lease;
        self.set_net_fault(FailedSetupStep::Lease, None);
        // If the helper takes no requests it is stuck, and its overdue answers show that.
        let _ = self.processes.send(Process::Net, &ToNet::Lease(port, lease));
        self.log_event(&class, &format!("{name} port: {text}"));
        if let Some(DhcpLease { address: (address, _), .. }) = lease
            && self.network.ports.leased.replace(address) != Some(address)
        {
            self.restart(Process::Admin);
            self.restart(Process::Notify);
        }
    }
}

/// Why a lease must not be used. A DHCP server must not be able to divert the cluster's traffic.
fn refusal<'a>(
    lease: DhcpLease,
    mut own: impl Iterator<Item = &'a PrefixedAddress>,
) -> Option<&'static str> {
    let cidr = |&(address, prefix): &PrefixedAddress| Cidr { address, prefix };
    let leased = cidr(&lease.address);
    let is_host = matches!(leased.address, IpAddr::V4(ipv4) if !ipv4.is_loopback() && (1..224).contains(&ipv4.octets()[0]));
    if !is_host || !(8..=32).contains(&leased.prefix) || leased.is_network_or_broadcast() {
        Some("it is not the address of a host")
    } else if own.any(|own| cidr(own).overlaps(&leased)) {
        Some("it overlaps the network of another port")
    } else {
        let is_foreign = lease.router.is_some_and(|router| !leased.contains(router));
        is_foreign.then_some("its router is in another network")
    }
}

#[cfg(test)]
mod tests {
    use crate::pid1::network::dhcp::*;

    #[test]
    fn a_lease_cannot_divert_the_lan() {
        let lan = [("192.168.0.18".parse().unwrap(), 24)];
        let refused = |address: &str, prefix, router: &str| {
            let lease = DhcpLease {
                address: (address.parse().unwrap(), prefix),
                router: router.parse().ok(),
            };
            refusal(lease, lan.iter()).is_some()
        };
        assert!(!refused("10.0.0.7", 24, "10.0.0.1") && !refused("10.0.0.7", 24, ""));
        assert!(refused("192.168.0.130", 25, "") && refused("192.168.7.7", 16, ""));
        assert!(
            refused("10.0.0.7", 1, "") && refused("127.0.0.2", 8, "") && refused("::2", 24, "")
        );
        assert!(refused("10.0.0.7", 24, "192.168.0.1"));
    }
}
