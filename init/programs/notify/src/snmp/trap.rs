//! Sends notifications to one receiver, as traps or informs.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};

use async_snmp::{Auth, ClientBuilder, NotificationPdu, Oid, Retry, UsmConfig, VarBind, Version};
use kodo_settings::monitoring::{Trap, TrapSecurity};

use super::engine::Engine;
use super::objects::ticks;
use super::users::Users;
use crate::api::Api;
use crate::outbox::{DeliveryReceipt, Failure};
use crate::{limits, net};

#[derive(Clone)]
pub(crate) struct Notification {
    pub(super) oid: Oid,
    pub(super) variables: Vec<VarBind>,
}

pub(super) struct Sender {
    pub(super) target: Trap,
    pub(super) users: Users,
    pub(super) engine: Engine,
    pub(super) api: Api,
    pub(super) runtime: tokio::runtime::Handle,
}

impl Sender {
    pub(super) fn send(&self, notification: &Notification) -> Result<DeliveryReceipt, Failure> {
        let server = &self.target.server;
        let address = net::resolve(server)
            .map_err(|error| Failure::temporary(net::describe(server, &error)))?;
        let uptime = self.api.status().map_or(0, |status| ticks(status.uptime_ms));
        let sent = self.runtime.block_on(self.exchange(address[0], uptime, notification.clone()));
        sent.map_err(|error| Failure::temporary(format!("{server}: {error}")))
    }

    /// Sends one trap, or sends one inform and waits for its acknowledgement.
    async fn exchange(
        &self,
        address: SocketAddr,
        uptime: u32,
        Notification { oid, variables }: Notification,
    ) -> Result<DeliveryReceipt, Box<dyn Error>> {
        let engine = self.engine.borrow().clone();
        let client = ClientBuilder::new(self.credentials()?)
            .local_authoritative_engine(engine)
            .request_timeout(limits::INFORM_TIMEOUT)
            .retry(Retry::none())
            .target(address)
            .connect()
            .await?;
        if self.target.inform {
            client.send_inform(&oid, uptime, variables).await?;
            return Ok(DeliveryReceipt::Accepted(self.target.server.clone()));
        }
        match (&self.target.security, net::connect_udp(address)?.local_addr()?.ip()) {
            // The library would take the agent's address from its unbound socket.
            (TrapSecurity::V1(_), IpAddr::V4(own)) => {
                let trap = NotificationPdu::trap_v2(Version::V2c, 0, uptime, &oid, variables)?;
                client.send_v1_trap(trap.to_v1_trap(own.octets())?).await?;
            }
            _ => client.send_trap(&oid, uptime, variables).await?,
        }
        Ok(DeliveryReceipt::Unconfirmed(self.target.server.clone()))
    }

    fn credentials(&self) -> Result<Auth, Box<dyn Error>> {
        let user = match &self.target.security {
            TrapSecurity::V1(community) => return Ok(Auth::v1(community.expose())),
            TrapSecurity::V2c(community) => return Ok(Auth::v2c(community.expose())),
            TrapSecurity::V3(user) => user,
        };
        let keys = self.users.get(&user.name).ok_or("unknown user")?;
        Ok(UsmConfig::new(user.name.clone()).with_master_keys(keys.clone())?.into())
    }
}
