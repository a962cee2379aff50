//! Resource limits of a service, and the signals that it gets. The service's own settings replace
//! those of its recipe.

use toml::Spanned;

use crate::diagnostic::DiagnosticSink;
use crate::shared::check::take_parsed;
use crate::shared::size::{self, Size};
use crate::shared::value::{Choice, Text};

pub(crate) use kodo_settings::service::Signal;

/// The most open files of a service. The kernel allows no more.
pub const OPEN_FILES: u64 = 1 << 20;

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
pub(crate) const DEFAULT_PIDS: u32 = 512;
/// The kernel has no more process numbers than this (`PID_MAX_DEFAULT`).
const PIDS_MAX: u32 = 32_768;
/// The highest `cpu`, in percent of one processor: 64 processors.
const CPU_MAX: u32 = 6_400;

pub(crate) fn read_memory(sink: &mut DiagnosticSink<'_>, text: Option<Text<Size>>) -> Option<u64> {
    let memory = take_parsed(sink, text?)?;
    let bytes = memory.get_ref().0;
    if bytes < MEMORY_MIN {
        sink.error(
            &memory,
            format!("{} is too little memory for a program", size::format_size(bytes)),
        )
        .because(
            "`memory` limits all processes of the service together; the service is killed \
                 if it exceeds the limit",
        )
        .help(format!("write {} or more", size::format_size(MEMORY_MIN)));
    }
    Some(bytes)
}

pub(crate) fn read_pids(sink: &mut DiagnosticSink<'_>, value: Option<Spanned<u32>>) -> Option<u32> {
    read_limit(sink, value, "pids", "processes and threads", PIDS_MAX)
}

pub(crate) fn read_cpu(sink: &mut DiagnosticSink<'_>, value: Option<Spanned<u32>>) -> Option<u32> {
    read_limit(sink, value, "cpu", "percent of one processor", CPU_MAX)
}

/// Returns the value of the key `word`, and reports an error unless it is from 1 to `most`. `what`
/// is its unit.
fn read_limit(
    sink: &mut DiagnosticSink<'_>,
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
