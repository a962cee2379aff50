//! The list of all events in the lab, on which threads can wait.
//!
//! Owns the events, in their order of arrival. An event may have an earlier time than the one
//! before it: an outage, for example, is known only some time after its beginning. Does not judge
//! events.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use serde::Serialize;

use crate::console::{Level, LogLine, log_line};
use crate::time::{LabTime, seconds};

/// Interval at which waiting threads check conditions that cause no event.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One event.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[allow(missing_docs, reason = "most fields are what their names say")]
pub enum Event {
    /// A command or a method of the lab was used.
    Action {
        text: String,
    },
    PowerOn {
        node: Arc<str>,
    },
    PowerOff {
        node: Arc<str>,
        why: String,
    },
    /// A machine restarted, for the reason that QEMU gives: `guest-reset`, `host-qmp-system-reset`,
    /// ….
    Reset {
        node: Arc<str>,
        why: String,
    },
    /// A machine's hardware watchdog fired, with the action that follows.
    Watchdog {
        node: Arc<str>,
        action: String,
    },
    /// A machine's processor was stopped or resumed. `pause` stops the machine's clocks too,
    /// `stall` does not.
    Running {
        node: Arc<str>,
        running: bool,
        how: &'static str,
    },
    /// Carrier came or went at one end of a cable.
    Carrier {
        cable: Arc<str>,
        end: Arc<str>,
        up: bool,
    },
    /// A node logged a line.
    Log {
        node: Arc<str>,
        level: Level,
        /// The node's time since boot.
        uptime: Duration,
        text: String,
    },
    /// Any other line on a machine's console.
    Console {
        node: Arc<str>,
        text: String,
    },
    /// The client gets no answers any more. The time of the event is that of the last answer.
    ClientLost {
        node: Option<Arc<str>>,
    },
    /// The client gets answers again, or gets them from another node.
    ClientAnswered {
        node: Option<Arc<str>>,
        before: Option<Arc<str>>,
        /// Time since the last good answer.
        #[serde(rename = "silent_ms", serialize_with = "millis")]
        silent: Duration,
    },
    /// The set of nodes that answer for a VIP changed.
    Owners {
        vip: std::net::IpAddr,
        owners: Vec<Arc<str>>,
    },
}

/// One event and its time.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Entry {
    /// Time since the lab started, in milliseconds when serialised.
    #[serde(rename = "ms", serialize_with = "millis")]
    pub at: LabTime,
    /// The event.
    #[serde(flatten)]
    pub event: Event,
}

fn millis<S: serde::Serializer>(at: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64((at.as_secs_f64() * 1e6).round() / 1e3)
}

impl Event {
    /// The event for a line on a node's console.
    pub(crate) fn from_console_line(node: Arc<str>, line: &str) -> Self {
        match log_line(line) {
            Some(LogLine { level, uptime, text }) => {
                Self::Log { node, level, uptime, text: text.to_owned() }
            }
            None => Self::Console { node, text: line.to_owned() },
        }
    }

    /// Whether timelines show the event. Of the console lines that are not log lines, they show
    /// only those that report a panic.
    pub fn is_in_timeline(&self) -> bool {
        let Self::Console { text, .. } = self else { return true };
        text.contains("Kernel panic") || text.contains("panicked at")
    }

    /// The text, if the event is a console line of this node.
    pub fn console_line(&self, of: &str) -> Option<String> {
        match self {
            Self::Console { node, text } if **node == *of => Some(text.clone()),
            Self::Log { node, level, uptime, text } if **node == *of => {
                let seconds = uptime.as_secs();
                let micros = uptime.subsec_micros();
                Some(format!(
                    "kodo[{seconds:5}.{micros:06}] {} {text}",
                    level.to_string().trim_end()
                ))
            }
            _ => None,
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let who =
            |node: &Option<Arc<str>>| node.as_deref().unwrap_or("a nameless server").to_owned();
        match self {
            Self::Action { text } => write!(f, "lab       {text}"),
            Self::PowerOn { node } => write!(f, "{node:<9} powered on"),
            Self::PowerOff { node, why } => write!(f, "{node:<9} off: {why}"),
            Self::Reset { node, why } => write!(f, "{node:<9} reset ({why})"),
            Self::Watchdog { node, action } => {
                write!(f, "{node:<9} hardware watchdog fired: {action}")
            }
            Self::Running { node, running, how } => {
                if *running {
                    write!(f, "{node:<9} runs on after {how}")
                } else {
                    write!(f, "{node:<9} stopped ({how})")
                }
            }
            Self::Carrier { cable, end, up } => {
                let state = if *up { "up" } else { "down" };
                write!(f, "{cable:<9} carrier {state} at {end}")
            }
            Self::Log { node, level, uptime, text } => {
                write!(f, "{node:<9} {level} {text} [{}]", seconds(*uptime))
            }
            Self::Console { node, text } => write!(f, "{node:<9} | {text}"),
            Self::ClientLost { node: None } => write!(f, "client    no answer any more"),
            Self::ClientLost { node: Some(node) } => {
                write!(f, "client    no answer any more; {node}'s was the last")
            }
            Self::ClientAnswered { node, before, silent } => {
                let by = who(node);
                let ms = silent.as_millis();
                write!(f, "client    answered by {by} after {ms} ms")?;
                match before {
                    Some(before) if before != node.as_ref().unwrap_or(before) => {
                        write!(f, ", before by {before}")
                    }
                    _ => Ok(()),
                }
            }
            Self::Owners { vip, owners } => match owners.as_slice() {
                [] => write!(f, "wire      no node answers for {vip} any more"),
                [one] => write!(f, "wire      {one} answers for {vip}"),
                several => {
                    let all = several.join(" and ");
                    write!(f, "wire      {all} answer for {vip} AT ONCE")
                }
            },
        }
    }
}

/// All events, in their order of arrival.
#[derive(Debug, Default)]
pub struct Journal {
    entries: Mutex<Vec<Entry>>,
    grown: Condvar,
}

impl Journal {
    pub(crate) fn add(&self, at: LabTime, event: Event) {
        self.entries.lock().push(Entry { at, event });
        self.grown.notify_all();
    }

    /// Wakes all waiting threads, to check a condition that caused no event.
    pub(crate) fn wake_waiters(&self) {
        self.grown.notify_all();
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.lock().len()
    }

    /// The events from this index on.
    pub fn from(&self, index: usize) -> Vec<Entry> {
        self.entries.lock()[index..].to_vec()
    }

    /// The first event from this index on for which `check` returns something. The list is locked
    /// meanwhile, so `check` must not add events, as most methods of a lab do.
    pub fn find<T>(&self, index: usize, check: impl FnMut(&Entry) -> Option<T>) -> Option<T> {
        self.entries.lock()[index..].iter().find_map(check)
    }

    /// Waits for more than `seen` events, a nudge, or the deadline. The caller must check which it
    /// was.
    pub(crate) fn wait(&self, seen: usize, deadline: Instant) {
        let mut entries = self.entries.lock();
        if entries.len() <= seen {
            self.grown.wait_until(&mut entries, deadline);
        }
    }

    /// Calls `check` after each event, and at intervals, until it returns something or the deadline
    /// is over.
    pub(crate) fn wait_until_some<T>(
        &self,
        deadline: Instant,
        mut check: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        loop {
            let seen = self.len();
            if let Some(found) = check() {
                return Some(found);
            }
            let now = Instant::now();
            if now >= deadline {
                return None;
            }
            self.wait(seen, deadline.min(now + POLL_INTERVAL));
        }
    }
}
