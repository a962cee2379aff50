//! The bgp helper: keeps BIRD running with the routes that PID 1 names, and reports its sessions.

mod bird;
#[cfg(test)]
mod tests;
mod text;
mod trial;

use std::net::IpAddr;
use std::time::Duration;

use kodo_api::Peering;
use kodo_node::io::RoutePreference;
use kodo_processes::bgp::{FromBgp, Sessions, ToBgp};
use kodo_processes::channel::{Incoming, Link};
use kodo_settings::bgp::Speaker;
use kodo_sys::Result;

use self::bird::Bird;
use self::trial::Trial;

/// Interval at which the sessions are read, and the pause before BIRD is started again.
const TICK: Duration = Duration::from_millis(500);

fn established_peers(peerings: &[Peering]) -> Vec<IpAddr> {
    peerings.iter().filter(|peering| peering.established).map(|peering| peering.peer).collect()
}

#[derive(Default)]
struct Helper {
    /// The settings of the active file.
    speaker: Option<Speaker>,
    routes: Vec<(IpAddr, RoutePreference)>,
    trial: Option<Trial>,
    /// The routers whose sessions have yet to return after a trial.
    returning: Vec<IpAddr>,
    /// BIRD, and the configuration that it has.
    bird: Option<(Bird, String)>,
    reported: Sessions,
}

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let mut helper = Helper::default();
    loop {
        let mut must_confirm = false;
        if pid1.is_readable_within(Some(TICK))? {
            match pid1.receive_one()? {
                Incoming::Message(ToBgp::Announce { speaker, routes }, _) => {
                    helper.set_routes(kodo_processes::channel::decode(&speaker)?, routes);
                    must_confirm = true;
                }
                Incoming::Message(ToBgp::Try(staged), _) => {
                    helper.set_trial(
                        staged.as_deref().map(kodo_processes::channel::decode).transpose()?,
                    );
                }
                Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
        let Some(sessions) = helper.poll_sessions() else { continue };
        if must_confirm {
            pid1.send(&FromBgp::Done)?;
        }
        if sessions != helper.reported {
            pid1.send(&FromBgp::Sessions(sessions.clone()))?;
            helper.reported = sessions;
        }
    }
}

impl Helper {
    /// Sets the settings and routes for BIRD. New settings end a trial.
    fn set_routes(&mut self, speaker: Speaker, routes: Vec<(IpAddr, RoutePreference)>) {
        self.trial.take_if(|_| self.speaker.as_ref() != Some(&speaker));
        self.speaker = Some(speaker);
        self.routes = routes;
    }

    /// Begins the trial of `staged` settings, or with `None` ends the trial.
    fn set_trial(&mut self, staged: Option<Speaker>) {
        let mut had_session = established_peers(&self.reported.peerings);
        had_session.append(&mut self.returning);
        if let Some(earlier) = self.trial.take() {
            had_session = earlier.had_session;
        }
        match staged {
            Some(staged) => self.trial = Some(Trial { staged, had_session }),
            None => self.returning = had_session,
        }
        // The node awaits a report on each trial.
        self.reported.trial = None;
    }

    /// Brings BIRD up to date, and reads its sessions. `None` before the first settings.
    fn poll_sessions(&mut self) -> Option<Sessions> {
        let active = self.speaker.clone()?;
        let speaker = self.trial.as_ref().map_or(active.clone(), |trial| trial.speaker(&active));
        let peerings = self.update_bird(&speaker).unwrap_or_else(|why| {
            // The routers withdraw the routes of a BIRD that is killed.
            self.bird = None;
            let peerings = text::peerings(&speaker, "", "").into_iter();
            peerings
                .map(|peering| Peering { state: format!("BIRD is restarted: {why}"), ..peering })
                .collect()
        });
        let trial = self.trial.as_ref().map(|trial| trial.evaluate(&active, &peerings));
        let up = established_peers(&peerings);
        self.returning.retain(|router| !up.contains(router));
        Some(Sessions { is_heard: speaker.is_fully_announced_to(&up), peerings, trial })
    }

    /// Starts or reconfigures BIRD if necessary, and returns its sessions.
    fn update_bird(&mut self, speaker: &Speaker) -> Result<Vec<Peering>> {
        let wanted = kodo_generators::bird::configuration(speaker, &self.routes);
        let (bird, present) = match &mut self.bird {
            Some(running) => running,
            none => none.insert((Bird::start(&wanted)?, wanted.clone())),
        };
        if *present != wanted {
            bird.configure(&wanted)?;
            *present = wanted;
        }
        Ok(text::peerings(
            speaker,
            &bird.command("show protocols")?,
            &bird.command("show bfd sessions")?,
        ))
    }
}
