//! Resource limits of a service, and the signals that it gets. The service's own settings replace
//! those of its recipe.

use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::size::{self, Size};
use crate::check::take;
use crate::diagnostic::Sink;
use crate::value::{Choice, Text};

/// The limits for all processes of a service together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// Memory in bytes, files in memory included. By default all services share the node's.
    pub memory: Option<u64>,
    /// The number of processes and threads. It stops a fork bomb.
    pub pids: u32,
    /// Percent of one processor. By default the service may use all that is free.
    pub cpu: Option<u32>,
}

/// A signal to a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// SIGTERM: most programs end.
    #[default]
    Term,
    /// SIGINT
    Int,
    /// SIGQUIT: nginx and PHP-FPM finish their open requests and end.
    Quit,
    /// SIGHUP: most servers read their files again.
    Hup,
    /// SIGUSR1: HAProxy finishes its open requests and ends; Apache httpd reads its files again.
    Usr1,
    /// SIGUSR2: HAProxy and PHP-FPM read their files again.
    Usr2,
    /// SIGWINCH: Apache httpd finishes its open requests and ends.
    Winch,
}

impl Signal {
    /// The signal's name in the cluster file.
    #[must_use]
    pub fn word(self) -> &'static str {
        Choice::word(self)
    }
}

impl Choice for Signal {
    const WHAT: &'static str = "the name of a signal";
    const WORDS: &'static [(&'static str, Self)] = &[
        ("SIGTERM", Self::Term),
        ("SIGINT", Self::Int),
        ("SIGQUIT", Self::Quit),
        ("SIGHUP", Self::Hup),
        ("SIGUSR1", Self::Usr1),
        ("SIGUSR2", Self::Usr2),
        ("SIGWINCH", Self::Winch),
    ];
}

/// The least memory. Less holds no program with its stack and libraries.
const MEMORY_MIN: u64 = 4 << 20;
/// The default number of processes and threads.
pub(crate) const PIDS: u32 = 512;
/// The kernel has no more process numbers than this (`PID_MAX_DEFAULT`).
const PIDS_MAX: u32 = 32_768;
/// The highest `cpu`, in percent of one processor: 64 processors.
const CPU_MAX: u32 = 6_400;

pub(crate) fn memory(sink: &mut Sink<'_>, text: Option<Text<Size>>) -> Option<u64> {
    let memory = take(sink, text?)?;
    let bytes = memory.get_ref().0;
    if bytes < MEMORY_MIN {
        sink.error(&memory, format!("{} is too little memory for a program", size::show(bytes)))
            .because(
                "`memory` limits all processes of the service together; the service is killed \
                 if it exceeds the limit",
            )
            .help(format!("write {} or more", size::show(MEMORY_MIN)));
    }
    Some(bytes)
}

pub(crate) fn pids(sink: &mut Sink<'_>, value: Option<Spanned<u32>>) -> Option<u32> {
    number(sink, value, "pids", "processes and threads", PIDS_MAX)
}

pub(crate) fn cpu(sink: &mut Sink<'_>, value: Option<Spanned<u32>>) -> Option<u32> {
    number(sink, value, "cpu", "percent of one processor", CPU_MAX)
}

fn number(
    sink: &mut Sink<'_>,
    value: Option<Spanned<u32>>,
    word: &str,
    what: &str,
    most: u32,
) -> Option<u32> {
    let value = value?;
    if !(1..=most).contains(value.get_ref()) {
        let wrong = format!("`{word}` cannot be {}", value.get_ref());
        sink.error(&value, wrong).help(format!("write how many {what} it may use, 1 to {most}"));
    }
    Some(value.into_inner())
}
