//! `kodo processes`: processor, memory and state of each service and process.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools as _;
use kodo_api::{self as api, Bytes, LimitKind, Machine, Process, Processes, Status};

use crate::cluster::access::NodeAccess;
use crate::cluster::each::on_each;
use crate::error::Error;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::printable;
use kodo_settings::time::span;

/// The time over which the use of the processors is measured.
const SAMPLE: Duration = Duration::from_secs(1);

pub(crate) fn run(json: bool, access: &NodeAccess) -> Result<(), Error> {
    on_each(access, |client, _| {
        if json {
            return print(&format!("{:#}\n", client.get::<serde_json::Value>(api::PROCESSES)?));
        }
        let before = client.get(api::PROCESSES)?;
        std::thread::sleep(SAMPLE);
        print(&show(
            &before,
            &client.get(api::PROCESSES)?,
            &client.status()?,
            &client.get(api::MACHINE)?,
        ))
    })
}

/// Formats a node's load, and its tables of services and processes. CPU usage is measured between
/// the samples `before` and `now`.
fn show(before: &Processes, now: &Processes, status: &Status, machine: &Machine) -> String {
    let percent = |process: &Process| {
        let earlier = before
            .processes
            .iter()
            .find(|earlier| earlier.pid == process.pid)
            .map_or(0, |earlier| earlier.processor_ms);
        process.processor_ms.saturating_sub(earlier) * 100
            / now.uptime_ms.saturating_sub(before.uptime_ms).max(1)
    };
    let limit = |service: &str| {
        status
            .limits
            .iter()
            .find(|limit| limit.kind == LimitKind::Memory && limit.service == service)
    };
    // The limit without a service name is that of all services together.
    let of_services = limit("")
        .map(|limit| format!("; services use {} of {}", Bytes(limit.used), Bytes(limit.limit)));
    let mut text = format!(
        "{}: {} processors, load {:.2}; {} of {} available{}\n",
        status.node,
        machine.cpus.len(),
        f64::from(machine.load[0]) / 100.0,
        Bytes(machine.memory_available),
        Bytes(machine.memory_total),
        of_services.unwrap_or_default()
    );
    let cells = |names: &str| names.split(' ').map(str::to_owned).collect();
    let services = now
        .processes
        .iter()
        .filter_map(|process| Some((process.service.as_ref()?, process)))
        .into_group_map();
    let services: Vec<_> = services
        .iter()
        .sorted_by_key(|(name, _)| **name)
        .map(|(name, processes)| {
            let member = status
                .groups
                .iter()
                .flat_map(|group| &group.members)
                .find(|member| member.name == **name);
            vec![
                (*name).clone(),
                member.map_or_else(String::new, |member| {
                    member.busy.clone().unwrap_or_else(|| member.state.word().to_owned())
                }),
                format!("{} %", processes.iter().map(|process| percent(process)).sum::<u64>()),
                match limit(name) {
                    Some(limit) => format!("{} of {}", Bytes(limit.used), Bytes(limit.limit)),
                    None => Bytes(processes.iter().map(|process| process.memory).sum()).to_string(),
                },
                processes.len().to_string(),
            ]
        })
        .collect();
    if !services.is_empty() {
        text += &table([cells("SERVICE STATE CPU MEMORY PROCESSES")].into_iter().chain(services));
        text += "\n";
    }
    let shown = now
        .processes
        .iter()
        .filter(|process| !process.kernel || percent(process) > 0 || process.state == "blocked");
    let rows =
        shown.sorted_by_key(|process| Reverse((percent(process), process.memory))).map(|process| {
            let name = printable(&process.name);
            vec![
                process.pid.to_string(),
                if process.kernel { format!("[{name}]") } else { name },
                process.service.clone().unwrap_or_default(),
                process.state.clone(),
                format!("{} %", percent(process)),
                Bytes(process.memory).to_string(),
                process.threads.to_string(),
                span(process.age_ms),
            ]
        });
    text + &table(
        [cells("PID PROCESS SERVICE STATE CPU MEMORY THREADS AGE")].into_iter().chain(rows),
    ) + "\n"
}
