//! The channel to a main process that runs an OCF agent.
//!
//! Owns the pending requests. That process runs as the service's user and may be compromised. So an
//! answer without a request, or one that does not decode, closes the channel. From then on probes
//! and changes of the role fail.

use std::os::fd::{AsFd, BorrowedFd};

use kodo_node::io::{ActError, ProbeError, Token};
use kodo_processes::svc::FromSvc;
use kodo_sys::seqpacket::Channel;

use crate::agent::messages::{FromAgent, ToAgent};

/// Bytes of a message, more than it needs.
const DATAGRAM: usize = 64;

const EBUSY: i32 = 16;

/// The other end is closed, or sent an answer that nobody asked for.
#[derive(Debug)]
pub(super) struct Closed;

/// The channel to one run of the service.
#[derive(Debug)]
pub(super) struct AgentChannel {
    channel: Channel,
    probe: Option<Token>,
    /// Number of replaced probes that may still be answered. Those answers are dropped.
    replaced_probes: u32,
    /// The pending change of its role.
    role_change: Option<Token>,
}

impl AgentChannel {
    pub(super) fn new(channel: Channel) -> AgentChannel {
        AgentChannel { channel, probe: None, replaced_probes: 0, role_change: None }
    }

    pub(super) fn probe(&mut self, token: Token) -> Result<(), ProbeError> {
        if self.probe.replace(token).is_some() {
            self.replaced_probes = self.replaced_probes.saturating_add(1);
        }
        self.send(ToAgent::Probe(token)).map_err(|_| ProbeError::Refused)
    }

    /// Asks the agent to promote or demote the service. Its answer will carry `token`. Fails with
    /// `EBUSY` while an earlier change of role is unanswered.
    pub(super) fn send_role(&mut self, token: Token, promoted: bool) -> Result<(), ActError> {
        if self.role_change.is_some() {
            return Err(ActError::Errno(EBUSY));
        }
        self.role_change = Some(token);
        let request = if promoted { ToAgent::Promote(token) } else { ToAgent::Demote(token) };
        self.send(request).map_err(|error| ActError::Errno(kodo_sys::errno(&error)))
    }

    pub(super) fn stop(&mut self) -> kodo_sys::Result<()> {
        self.send(ToAgent::Stop)
    }

    fn send(&self, request: ToAgent) -> kodo_sys::Result<()> {
        let mut buffer = [0; DATAGRAM];
        let bytes = kodo_processes::channel::encode(&request, &mut buffer)?;
        self.channel.send(bytes, None)
    }

    /// Receives a message. `None` if nobody waits for that answer, `Err` if the channel must be
    /// closed.
    pub(super) fn receive(&mut self) -> Result<Option<FromSvc>, Closed> {
        let mut buffer = [0; DATAGRAM];
        let received = self.channel.receive(&mut buffer).map_err(|_| Closed)?;
        match kodo_processes::channel::decode(&buffer[..received.len]).map_err(|_| Closed)? {
            FromAgent::Probed(token, _) if self.probe != Some(token) => {
                self.replaced_probes = self.replaced_probes.checked_sub(1).ok_or(Closed)?;
                Ok(None)
            }
            FromAgent::Probed(token, result) => {
                self.probe = None;
                Ok(Some(FromSvc::Probed(token, result)))
            }
            FromAgent::Told(token, _) if self.role_change != Some(token) => Err(Closed),
            FromAgent::Told(token, result) => {
                self.role_change = None;
                Ok(Some(FromSvc::Done(token, result.map_err(ActError::Ended))))
            }
        }
    }

    /// The pending change of the role, which must be answered. A probe without an answer fails by
    /// itself.
    pub(super) fn take_pending_role_change(&mut self) -> Option<Token> {
        self.role_change.take()
    }
}

impl AsFd for AgentChannel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}
