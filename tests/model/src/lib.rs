//! The real engine under an explicit-state model checker.
//!
//! Small clusters, short timing, and an environment that may cut links, crash, pause and reboot
//! machines and silence the arbiter, each a few times. The checker searches every history that this
//! allows, and judges the promises from outside after every event.
//!
//! | module | owns |
//! |---|---|
//! | `setting` | the cluster file, the clocks, the budgets |
//! | `state` | one state of the search |
//! | `moves` | what the environment may do |
//! | `world` | one tick: frames, timers, answers, stops |
//! | `copies` | a mirrored disk |
//! | `fence` | management controllers |
//! | `service` | a service in a planned move |
//! | `resize` | an operator who adds or removes a node |
//! | `judge` | the promises |
//! | `search` | the bridge to the checker |
//! | `story` | a counterexample, shrunk and told |
//! | `suite` | the models, quick and deep |

mod fence;
mod judge;
mod moves;
mod replicas;
mod resize;
mod search;
mod service;
mod setting;
mod state;
mod story;
mod suite;
mod world;

pub use judge::{BrokenPromise, CoverageMark};
pub use moves::Transition;
pub use resize::Resize;
pub use search::{Outcome, Violation, search};
pub use setting::{
    Clocks, FaultBudget, InitialState, LeaseLength, LinkSet, ModelConfig, Policy, shapes,
};
pub use state::State;
pub use story::{narrate, shrink};
pub use suite::{deep, quick};
