//! The bgp helper: keeps BIRD running with the routes that PID 1 names, and reports its sessions.

mod bird;
mod text;

use std::time::Duration;

use kodo_api::Peering;
use kodo_channel::{Incoming, Link};
use kodo_config::bgp::Speaker;
use kodo_processes::bgp::{FromBgp, ToBgp};
use kodo_sys::Result;

use self::bird::Bird;

/// Interval at which the sessions are read, and the pause before BIRD is started again.
const TICK: Duration = Duration::from_millis(500);

pub(crate) fn run(mut pid1: Link) -> Result<()> {
    let (mut wanted, _) = pid1.expect::<ToBgp>()?;
    let (mut bird, mut told, mut is_new) = (None, Vec::new(), true);
    loop {
        let speaker: Speaker = kodo_channel::decode(&wanted.speaker)?;
        let peerings = serve(&mut bird, &speaker, &wanted, is_new).unwrap_or_else(|why| {
            // The routers withdraw the routes of a BIRD that is killed.
            bird = None;
            text::peerings(&speaker, "", "")
                .into_iter()
                .map(|it| Peering { state: format!("BIRD is restarted: {why}"), ..it })
                .collect()
        });
        if std::mem::take(&mut is_new) {
            pid1.send(&FromBgp::Done)?;
        }
        if peerings != told {
            pid1.send(&FromBgp::Peerings(peerings.clone()))?;
            told = peerings;
        }
        if pid1.is_readable_within(Some(TICK))? {
            match pid1.receive_one()? {
                Incoming::Message(message, _) => (wanted, is_new) = (message, true),
                Incoming::Ping => {}
                Incoming::Closed => return Ok(()),
            }
        }
    }
}

fn serve(
    bird: &mut Option<Bird>,
    speaker: &Speaker,
    wanted: &ToBgp,
    is_new: bool,
) -> Result<Vec<Peering>> {
    let configuration = || kodo_config::bgp::bird::configuration(speaker, &wanted.routes);
    let bird = match bird {
        Some(bird) if is_new => bird.configure(&configuration()).map(|()| bird)?,
        Some(bird) => bird,
        None => bird.insert(Bird::start(&configuration())?),
    };
    Ok(text::peerings(speaker, &bird.ask("show protocols")?, &bird.ask("show bfd sessions")?))
}
