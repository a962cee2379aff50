//! `kodo log`: the events of all nodes, a service's output, or the kernel's log.

use std::collections::{BTreeMap, HashMap};
use std::thread::sleep;
use std::time::Duration;

use clap::Args;
use kodo_api::{self as api, Level};

use crate::cluster::access::NodeAccess;
use crate::cluster::client::{Client, RequestError};
use crate::cluster::each::{ask_all, split_answers};
use crate::cluster::events::events;
use crate::error::Error;
use crate::output::terminal::print;
use crate::output::text::{format_timestamp, log_line, printable};

/// Pause between two requests with `--follow`.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);
/// Events that each of those requests asks for.
const NEWEST: &str = "?limit=500";

/// Arguments of `kodo log`.
#[derive(Debug, Args)]
pub(crate) struct Log {
    /// Show only this many of the newest lines.
    #[arg(short = 'n', long, value_name = "LINES")]
    lines: Option<usize>,
    /// Keep showing new lines until interrupted.
    #[arg(short, long)]
    follow: bool,
    /// Show only lines that contain this text, in any case.
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Show only the lines of the node with this name.
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Show only warnings and alerts.
    #[arg(long, conflicts_with_all = ["service", "kernel"])]
    warnings: bool,
    /// Show what this service wrote, instead of events.
    #[arg(long, value_name = "NAME", value_parser = parse_service_name)]
    service: Option<String>,
    /// Show the kernel's log (dmesg) of the nodes named by --node, instead of events.
    #[arg(long, conflicts_with = "service")]
    kernel: bool,
}

fn parse_service_name(text: &str) -> Result<String, &'static str> {
    let plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    plain.then(|| text.to_owned()).ok_or("a service's name has letters, digits, `-`, `_` and `.`")
}

struct Line {
    /// Empty if the node's release does not say.
    node: String,
    is_warning: bool,
    text: String,
}

/// Reads the lines that are new since its last call.
struct Reader<'a> {
    args: &'a Log,
    nodes: Vec<Client>,
    /// The next number, by node and boot.
    next: HashMap<(String, String), u64>,
}

pub(crate) fn run(args: &Log, access: &NodeAccess) -> Result<(), Error> {
    let nodes = access.client_for_each_node()?.map(|(node, _)| node).collect();
    if let Some(name) = &args.from {
        let all: Vec<_> = access
            .client_for_any_node()?
            .status()?
            .nodes
            .into_iter()
            .map(|node| node.name)
            .collect();
        if !all.contains(name) {
            let all = all.join(", ");
            return Err(Error::usage(format!("the cluster has no node {name:?}; it has {all}")));
        }
    }
    let mut reader = Reader { args, nodes, next: HashMap::new() };
    let all = reader.read()?;
    let skipped = args.lines.map_or(0, |lines| all.len().saturating_sub(lines));
    print(&all[skipped..].concat())?;
    if !args.follow {
        return Ok(());
    }
    loop {
        sleep(FOLLOW_INTERVAL);
        match reader.read() {
            Ok(lines) => print(&lines.concat())?,
            // The nodes may be rebooting. Wait for them, to show their first lines after the boot.
            Err(RequestError::Unreachable(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
}

impl Reader<'_> {
    fn read(&mut self) -> Result<Vec<String>, RequestError> {
        let Log { grep, from, warnings, service, kernel, .. } = self.args;
        let lines = match service {
            Some(name) => self.output(&format!("{}?service={name}&", api::OUTPUT))?,
            None if *kernel => self.output(&format!("{}?", api::KERNEL_LOG))?,
            None => self.events()?,
        };
        let pattern = grep.as_deref().unwrap_or_default().to_lowercase();
        let is_wanted = |line: &Line| {
            (line.is_warning || !warnings)
                && from.as_ref().is_none_or(|name| line.node.is_empty() || *name == line.node)
                && line.text.to_lowercase().contains(&pattern)
        };
        Ok(lines.into_iter().filter(is_wanted).map(|line| printable(&line.text) + "\n").collect())
    }

    /// Fetches the events that have not been shown yet.
    fn events(&mut self) -> Result<Vec<Line>, RequestError> {
        let query = if self.next.is_empty() { "" } else { NEWEST };
        let Some(mut all) = events(&self.nodes, query)? else { return self.legacy_log() };
        let width = all.iter().map(|event| event.node.len()).max().unwrap_or(0);
        let boot_of = |event: &api::Event| (event.node.clone(), event.boot.clone());
        all.retain(|event| self.next.get(&boot_of(event)).is_none_or(|next| event.seq >= *next));
        let line = |event: api::Event| {
            let next = self.next.entry(boot_of(&event)).or_default();
            *next = (event.seq + 1).max(*next);
            let time = format_timestamp(event.time_ms);
            let level = event.level.word();
            let text = format!("{time} {:<width$} {level:<5} {}", event.node, event.text);
            Line { node: event.node, is_warning: event.level != Level::Info, text }
        };
        Ok(all.into_iter().map(line).collect())
    }

    /// The log of the first node that answers, in a release without events.
    fn legacy_log(&mut self) -> Result<Vec<Line>, RequestError> {
        let from = self.next.entry(Default::default()).or_default();
        let mut all = Vec::new();
        loop {
            let path = format!("{}?from={from}", api::LOG);
            let (mut pages, _) =
                split_answers(ask_all(&self.nodes, |node| node.get::<api::Log>(&path)))?;
            let page = pages.swap_remove(0);
            // After a reboot the log begins again.
            let has_rebooted = page.next < *from;
            *from = if has_rebooted { 0 } else { page.next };
            if page.lines.is_empty() && !has_rebooted {
                return Ok(all);
            }
            all.extend(page.lines.iter().map(|line| Line {
                node: String::new(),
                is_warning: line.level != Level::Info,
                text: log_line(line),
            }));
        }
    }

    /// Fetches the new lines of a service or the kernel from all nodes, sorted by time. `path` ends
    /// in `?` or `&`.
    fn output(&mut self, path: &str) -> Result<Vec<Line>, RequestError> {
        let ask = |client: &Client| {
            let status = client.status()?;
            let own = status.nodes.into_iter().find(|node| node.name == status.node);
            let run = (status.node, own.and_then(|node| node.boot).unwrap_or_default());
            let after = self.next.get(&run).copied().unwrap_or(0);
            let kept = self.next.is_empty();
            let page: api::Output = client.get(&format!("{path}after={after}&kept={kept}"))?;
            // The numbers begin again when the node's API restarts.
            Ok((run, if page.next < after { 0 } else { page.next }, page))
        };
        let (pages, silent) = split_answers(ask_all(&self.nodes, ask))?;
        if let (Some(RequestError::Unreachable(silent)), true) = (silent, self.next.is_empty()) {
            silent.iter().for_each(|(node, why)| {
                eprintln!("kodo: the newest lines of {node} may be missing: {why}");
            });
        }
        // A node's own line replaces the copies that others keep.
        let mut all = BTreeMap::new();
        for (run, next, page) in pages {
            all.extend(
                page.lines.into_iter().map(|line| ((run.0.clone(), page.run, line.seq), line)),
            );
            for api::KeptLine { node, run, line } in page.kept {
                all.entry((node, run, line.seq)).or_insert(line);
            }
            self.next.insert(run, next);
        }
        let mut all: Vec<_> = all.into_iter().map(|((node, ..), line)| (node, line)).collect();
        all.sort_by_key(|(_, line)| line.time_ms);
        let line = |(node, line): (String, api::OutputLine)| {
            let text = format!("{} {node} {}", format_timestamp(line.time_ms), line.text);
            Line { node, is_warning: false, text }
        };
        Ok(all.into_iter().map(line).collect())
    }
}
