//! The parts of a plan as text, for stories.

use core::fmt;

use super::{Fault, HOST, On, Part, WITNESS, Way, Wire};

impl fmt::Display for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wire::Crossover => f.write_str("crossover"),
            Wire::Serial => f.write_str("serial"),
            Wire::Lan(machine) => write!(f, "LAN cable of {}", Machine(*machine)),
            Wire::Host => f.write_str("LAN cable of client and gateway"),
            Wire::Private(machine) => write!(f, "private cable of {}", Machine(*machine)),
            Wire::Line(node) => write!(f, "serial line from {} to the next", Machine(*node)),
            Wire::Witness => f.write_str("LAN cable of the witness"),
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, machine) in self.iter().enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{}", Machine(machine))?;
        }
        Ok(())
    }
}

/// A machine's name in stories. Second machines with the same identity have the numbers after the
/// nodes.
#[derive(Clone, Copy, Debug)]
pub struct Machine(pub usize);

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            HOST => f.write_str("client and gateway"),
            WITNESS => f.write_str("witness"),
            machine => write!(f, "node{}", machine + 1),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let m = |machine: &usize| Machine(*machine);
        match self {
            Fault::Cut(wire) => write!(f, "{wire} pulled"),
            Fault::Mute(wire, Way::Both) => write!(f, "nothing passes on {wire}"),
            Fault::Mute(wire, way) => write!(f, "nothing passes {way:?} on {wire}"),
            Fault::Rough(wire, q) => write!(
                f,
                "{wire} is rough (loss {}, dup {}, corrupt {}, reorder {} of 1000; {:?} + {:?})",
                q.loss, q.duplicate, q.corrupt, q.reorder, q.delay, q.jitter
            ),
            Fault::Flap(wire, period) => write!(f, "carrier of {wire} flaps every {period:?}"),
            Fault::EatHeartbeats => f.write_str("the switch eats heartbeats"),
            Fault::Apart { these, those, way, on } => {
                let arrow = match way {
                    Way::Out => "->",
                    Way::In => "<-",
                    Way::Both => "<->",
                };
                let (what, on) = match on {
                    On::Lan => ("nothing", " on the LAN"),
                    On::Private => ("nothing", " on the private network"),
                    On::All => ("nothing", ""),
                    On::Heartbeats => ("no heartbeat", ""),
                    On::Replication => ("no replication", ""),
                };
                write!(f, "{what} passes {these} {arrow} {those}{on}")
            }
            Fault::WitnessWiped => f.write_str("the witness is reinstalled"),
            Fault::WitnessWithoutState => f.write_str("the witness lacks its state directory"),
            Fault::WitnessSnapshot => f.write_str("the witness will be set back to this state"),
            Fault::StalledVolume(at) => write!(f, "the volume's disk of {} stalls", m(at)),
            Fault::FailedVolume(at) => write!(f, "the volume's disk of {} fails", m(at)),
            Fault::WitnessDark => f.write_str("power of the witness cut"),
            Fault::WitnessPause => f.write_str("the witness paused, its clock too"),
            Fault::WitnessStall => f.write_str("the witness stalled, its clock runs"),
            Fault::Noise { to, every } => {
                write!(f, "noise on serial towards {} every {every:?}", m(to))
            }
            Fault::PowerCut(machine) => write!(f, "power of {} cut", m(machine)),
            Fault::Crash(machine, wait) => {
                write!(f, "{} panics, resets after {wait:?}", m(machine))
            }
            Fault::Pause(machine) => write!(f, "{} paused, clocks too", m(machine)),
            Fault::Stall(machine) => write!(f, "{} stalled, clocks run", m(machine)),
            Fault::Stuck(machine) => write!(f, "PID 1 of {} stuck", m(machine)),
            Fault::Sluggish(machine, late) => {
                write!(f, "PID 1 of {} woken up to {late:?} late", m(machine))
            }
            Fault::Stranger => f.write_str("a stranger answers for the VIP"),
            Fault::Flood(loss, late) => {
                write!(f, "a flood at the VIP: {loss} of 1000 pings lost, the rest {late:?} late")
            }
            Fault::Mishap(machine, mishap) => write!(f, "on {}: {mishap:?}", m(machine)),
            Fault::ServiceCrash(machine) => write!(f, "service on {} crashes", m(machine)),
            Fault::CrashLoop(machine, period) => {
                write!(f, "service on {} crashes every {period:?}", m(machine))
            }
            Fault::ServiceHang(machine) => write!(f, "service on {} hangs", m(machine)),
            Fault::IgnoreTerm(machine) => write!(f, "service on {} ignores TERM", m(machine)),
            Fault::Unkillable(machine) => write!(f, "service on {} cannot be killed", m(machine)),
            Fault::HookHang(machine) => write!(f, "hooks on {} hang", m(machine)),
            Fault::NoExec(machine) => write!(f, "service on {} cannot be run", m(machine)),
            Fault::SlowNet(machine, late) => {
                write!(f, "net helper of {} is {late:?} slower", m(machine))
            }
            Fault::DeadNet(machine) => write!(f, "net helper of {} does not answer", m(machine)),
            Fault::RefusedNet(machine) => write!(f, "{} refuses to bind", m(machine)),
            Fault::HungDisk(machine) => write!(f, "the disk of {} hangs", m(machine)),
            Fault::NoServers(machine) => write!(f, "{} reaches no real server", m(machine)),
            Fault::NoSession(machine) => write!(f, "the router refuses {}", m(machine)),
            Fault::DeafSpeaker(machine) => {
                write!(f, "the BGP speaker of {} takes no changes", m(machine))
            }
            Fault::NoFence(machine) => {
                write!(f, "nobody reaches the controller of {}", m(machine))
            }
            Fault::Replay { to, what, every } => {
                write!(f, "replay of {what:?} frames towards {} every {every:?}", m(to))
            }
            Fault::Forge { to, every } => {
                write!(f, "forged frames towards {} every {every:?}", m(to))
            }
            Fault::Junk { to, every } => {
                write!(f, "junk frames towards {} every {every:?}", m(to))
            }
            Fault::Operator(machine, wish) => {
                write!(f, "operator at {}: {wish:?}", m(machine))
            }
        }
    }
}
