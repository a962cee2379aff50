//! PID 1's side of the bgp helper. The node decides which routes it announces.

use kodo_api::Peering;
use kodo_node::fact::{EventKind, LogClass};
use kodo_node::io::{Input, SpeakerEvent, VipIndex};
use kodo_processes::Process;
use kodo_processes::admin::FromNode;
use kodo_processes::bgp::{FromBgp, ToBgp};

use crate::pid1::Pid1;
use kodo_engine::surface::Level;

impl Pid1 {
    /// Sends the routes that the node should announce to the bgp helper.
    pub(crate) fn announce_routes(&self) {
        let Some(speaker) = self.plan.duties.settings.get(&Process::Bgp) else { return };
        let routes = self.node.routes().flat_map(|(vip, preference)| {
            self.addresses(vip).map(move |address| (address, preference))
        });
        // A helper that takes no requests does not answer, and is restarted.
        self.processes.try_send(
            Process::Bgp,
            &ToBgp::Announce { speaker: speaker.clone(), routes: routes.collect() },
        );
    }

    /// The IP addresses of a VIP.
    pub(crate) fn addresses(&self, vip: VipIndex) -> impl Iterator<Item = std::net::IpAddr> {
        self.plan
            .duties
            .vips
            .get(usize::from(vip.0))
            .into_iter()
            .flatten()
            .map(|(address, _)| *address)
    }

    /// Sends the state of the BGP sessions to the admin process, if there are any.
    pub(crate) fn publish_peerings(&self) {
        if !self.network.bgp.peerings.is_empty() {
            self.processes.try_send(
                Process::Admin,
                &FromNode::Peerings(self.network.bgp.peerings.clone(), self.changes.peers_trial()),
            );
        }
    }

    /// Logs each of these BGP sessions that has come up or gone down since the last report.
    fn log_peerings(&mut self, peerings: &[Peering]) {
        for new in peerings {
            let was_up = self
                .network
                .bgp
                .peerings
                .iter()
                .any(|peering| peering.peer == new.peer && peering.problem().is_none());
            let (level, kind, text) = match (was_up, new.problem()) {
                (true, Some(text)) => (Level::Warn, EventKind::PeeringDown, text),
                (false, None) => (
                    Level::Info,
                    EventKind::PeeringUp,
                    if new.bfd_off {
                        format!("BGP with {} is up", new.peer)
                    } else {
                        format!("BGP and BFD with {} are up", new.peer)
                    },
                ),
                _ => continue,
            };
            self.log_event(&LogClass::new(level, kind, &new.peer.to_string()), &text);
        }
    }

    /// Receives and handles one message from the bgp helper.
    pub(crate) fn handle_bgp_message(&mut self) {
        match self.receive_from(Process::Bgp) {
            Some((FromBgp::Done, _)) => self.handle_input(Input::Speaker(SpeakerEvent::Done)),
            Some((FromBgp::Sessions(sessions), _)) => {
                self.log_peerings(&sessions.peerings);
                self.handle_input(Input::Speaker(SpeakerEvent::Heard(sessions.is_heard)));
                if let Some((evidence, down)) = sessions.trial.clone() {
                    self.judge_peers(evidence, down);
                }
                self.network.bgp = sessions;
                self.publish_peerings();
            }
            None => {}
        }
    }
}
