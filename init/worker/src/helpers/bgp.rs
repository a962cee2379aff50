//! The bgp helper: keeps BIRD running with the routes that PID 1 names, and reports its sessions.

mod bird;
#[cfg(test)]
mod tests;
mod text;
mod trial;

use std::net::IpAddr;
use std::time::Duration;

use kodo_api::Peering;
use kodo_channel::{Incoming, Link};
use kodo_config::cluster::Speaker;
use kodo_node::io::Preference;
use kodo_processes::bgp::{FromBgp, Sessions, ToBgp};
use kodo_sys::{Result, clock};

use self::bird::Bird;
use self::trial::Trial;

/// Interval at which the sessions are read, and the pause before BIRD is started again.
const TICK: Duration = Duration::from_millis(500);

fn established(peerings: &[Peering]) -> Vec<IpAddr> {
    peerings.iter().filter(|peering| peering.established).map(|peering| peering.peer).collect()
}

#[derive(Default)]
struct Helper {
    /// The settings of the active file.
    speaker: Option<Speaker>,
    routes: Vec<(IpAddr, Preference)>,
    trial: Option<Trial>,
    /// BIRD, and the configuration that it has.
    bird: Option<(Bird, String)>,
    reported: Sessions,
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let mut helper = Helper::default();
    loop {
        let mut is_asked = false;
        if pid1.is_readable_within(Some(TICK))? {
            match pid1.receive_one()? {
                Incoming::Message(ToBgp::Announce { speaker, routes }, _) => {
                    helper.announce(kodo_channel::decode(&speaker)?, routes);
                    is_asked = true;
                }
                Incoming::Message(ToBgp::Try { speaker, file }, _) => {
                    helper.try_out(kodo_channel::decode(&speaker)?, file);
                }
                Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
        let Some(sessions) = helper.turn() else { continue };
        if is_asked {
            pid1.send(&FromBgp::Done)?;
        }
        if sessions != helper.reported {
            pid1.send(&FromBgp::Sessions(sessions.clone()))?;
            helper.reported = sessions;
        }
    }
}

impl Helper {
    fn announce(&mut self, speaker: Speaker, routes: Vec<(IpAddr, Preference)>) {
        self.trial.take_if(|_| self.speaker.as_ref() != Some(&speaker));
        (self.speaker, self.routes) = (Some(speaker), routes);
    }

    fn try_out(&mut self, staged: Speaker, file: u64) {
        // A command stages its file several times.
        if let Some(active) = &self.speaker
            && !self.trial.as_ref().is_some_and(|trial| trial.is_in_force_for(file))
        {
            let mut had_session = established(&self.reported.peerings);
            // After an earlier trial was undone, its sessions take a moment to return.
            had_session
                .extend(self.trial.take().into_iter().flat_map(|earlier| earlier.had_session));
            self.trial = Some(Trial::new(clock::boottime(), file, staged, active, had_session));
        }
    }

    /// Brings BIRD up to date, and reads its sessions. `None` before the first settings.
    fn turn(&mut self) -> Option<Sessions> {
        let (now, active) = (clock::boottime(), self.speaker.as_ref()?);
        self.trial.take_if(|trial| trial.is_over(now));
        let speaker = self
            .trial
            .as_ref()
            .and_then(|trial| trial.speaker(active))
            .unwrap_or_else(|| active.clone());
        let peerings = self.serve(&speaker).unwrap_or_else(|why| {
            // The routers withdraw the routes of a BIRD that is killed.
            self.bird = None;
            let peerings = text::peerings(&speaker, "", "").into_iter();
            peerings
                .map(|peering| Peering { state: format!("BIRD is restarted: {why}"), ..peering })
                .collect()
        });
        let trial = self.trial.as_mut().map(|trial| trial.judge(now, &peerings));
        Some(Sessions { is_heard: speaker.is_heard_by(&established(&peerings)), peerings, trial })
    }

    fn serve(&mut self, speaker: &Speaker) -> Result<Vec<Peering>> {
        let wanted = kodo_config::bgp::bird::configuration(speaker, &self.routes);
        let (bird, present) = match &mut self.bird {
            Some(running) => running,
            none => none.insert((Bird::start(&wanted)?, wanted.clone())),
        };
        if *present != wanted {
            bird.configure(&wanted)?;
            *present = wanted;
        }
        Ok(text::peerings(speaker, &bird.ask("show protocols")?, &bird.ask("show bfd sessions")?))
    }
}
