//! The parts of a plan as text, for stories.

use core::fmt;

use super::{CutScope, Direction, Fault, HOST, MachineSet, WITNESS, Wire};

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

impl fmt::Display for MachineSet {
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
        let name = |machine: &usize| Machine(*machine);
        match self {
            Fault::Cut(wire) => write!(f, "{wire} pulled"),
            Fault::Mute(wire, Direction::Both) => write!(f, "nothing passes on {wire}"),
            Fault::Mute(wire, way) => write!(f, "nothing passes {way:?} on {wire}"),
            Fault::Rough(wire, quality) => write!(
                f,
                "{wire} is rough (loss {}, dup {}, corrupt {}, reorder {} of 1000; {:?} + {:?})",
                quality.loss,
                quality.duplicate,
                quality.corrupt,
                quality.reorder,
                quality.delay,
                quality.jitter
            ),
            Fault::Flap(wire, period) => write!(f, "carrier of {wire} flaps every {period:?}"),
            Fault::EatHeartbeats => f.write_str("the switch eats heartbeats"),
            Fault::Apart { these, those, way, on } => {
                let arrow = match way {
                    Direction::Out => "->",
                    Direction::In => "<-",
                    Direction::Both => "<->",
                };
                let (what, on) = match on {
                    CutScope::Lan => ("nothing", " on the LAN"),
                    CutScope::Private => ("nothing", " on the private network"),
                    CutScope::All => ("nothing", ""),
                    CutScope::Heartbeats => ("no heartbeat", ""),
                    CutScope::Replication => ("no replication", ""),
                };
                write!(f, "{what} passes {these} {arrow} {those}{on}")
            }
            Fault::WitnessWiped => f.write_str("the witness is reinstalled"),
            Fault::WitnessWithoutState => f.write_str("the witness lacks its state directory"),
            Fault::WitnessSnapshot => f.write_str("the witness will be set back to this state"),
            Fault::StalledVolume(at) => write!(f, "the volume's disk of {} stalls", name(at)),
            Fault::FailedVolume(at) => write!(f, "the volume's disk of {} fails", name(at)),
            Fault::WitnessDark => f.write_str("power of the witness cut"),
            Fault::WitnessPause => f.write_str("the witness paused, its clock too"),
            Fault::WitnessStall => f.write_str("the witness stalled, its clock runs"),
            Fault::Noise { to, every } => {
                write!(f, "noise on serial towards {} every {every:?}", name(to))
            }
            Fault::PowerCut(machine) => write!(f, "power of {} cut", name(machine)),
            Fault::Crash(machine, wait) => {
                write!(f, "{} panics, resets after {wait:?}", name(machine))
            }
            Fault::Pause(machine) => write!(f, "{} paused, clocks too", name(machine)),
            Fault::Stall(machine) => write!(f, "{} stalled, clocks run", name(machine)),
            Fault::Stuck(machine) => write!(f, "PID 1 of {} stuck", name(machine)),
            Fault::Sluggish(machine, late) => {
                write!(f, "PID 1 of {} woken up to {late:?} late", name(machine))
            }
            Fault::Stranger => f.write_str("a stranger answers for the VIP"),
            Fault::Flood(loss, late) => {
                write!(f, "a flood at the VIP: {loss} of 1000 pings lost, the rest {late:?} late")
            }
            Fault::Mishap(machine, mishap) => write!(f, "on {}: {mishap:?}", name(machine)),
            Fault::ServiceCrash(machine) => write!(f, "service on {} crashes", name(machine)),
            Fault::CrashLoop(machine, period) => {
                write!(f, "service on {} crashes every {period:?}", name(machine))
            }
            Fault::ServiceHang(machine) => write!(f, "service on {} hangs", name(machine)),
            Fault::IgnoreTerm(machine) => write!(f, "service on {} ignores TERM", name(machine)),
            Fault::Unkillable(machine) => {
                write!(f, "service on {} cannot be killed", name(machine))
            }
            Fault::HookHang(machine) => write!(f, "hooks on {} hang", name(machine)),
            Fault::NoExec(machine) => write!(f, "service on {} cannot be run", name(machine)),
            Fault::SlowNet(machine, late) => {
                write!(f, "net helper of {} is {late:?} slower", name(machine))
            }
            Fault::DeadNet(machine) => write!(f, "net helper of {} does not answer", name(machine)),
            Fault::RefusedNet(machine) => write!(f, "{} refuses to bind", name(machine)),
            Fault::HungDisk(machine) => write!(f, "the disk of {} hangs", name(machine)),
            Fault::NoServers(machine) => write!(f, "{} reaches no real server", name(machine)),
            Fault::NoSession(machine) => write!(f, "the router refuses {}", name(machine)),
            Fault::DeafSpeaker(machine) => {
                write!(f, "the BGP speaker of {} takes no changes", name(machine))
            }
            Fault::NoFence(machine) => {
                write!(f, "nobody reaches the controller of {}", name(machine))
            }
            Fault::Replay { to, what, every } => {
                write!(f, "replay of {what:?} frames towards {} every {every:?}", name(to))
            }
            Fault::Forge { to, every } => {
                write!(f, "forged frames towards {} every {every:?}", name(to))
            }
            Fault::Junk { to, every } => {
                write!(f, "junk frames towards {} every {every:?}", name(to))
            }
            Fault::Operator(machine, wish) => {
                write!(f, "operator at {}: {wish:?}", name(machine))
            }
        }
    }
}
