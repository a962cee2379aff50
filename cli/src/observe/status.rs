//! `kodo status`, for a person, for a program, or as a Nagios plugin.

use std::io::{self, IsTerminal as _};
use std::thread::sleep;
use std::time::Duration;

use clap::Args;
use kodo_api::{ClusterRole, Group, Health, Status};

use crate::access::Access;
use crate::client::Failure;
use crate::exit::{DONE, Error, REFUSED};
use crate::terminal::{print, say};
use crate::{balancer, show, volume};

/// Pause between two pictures of `--watch`.
const WATCH: Duration = Duration::from_secs(1);

/// Arguments of `kodo status`.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(crate) struct Asked {
    /// Print the API's JSON instead.
    #[arg(long)]
    json: bool,
    /// Show the status every second, until interrupted.
    #[arg(short, long)]
    watch: bool,
    /// Print one line, and exit as a Nagios plugin: 0 healthy, 1 degraded, 2 a group runs nowhere, a
    /// balancer has no server or no node answers, 3 unknown.
    #[arg(long)]
    nagios: bool,
}

pub(crate) fn run(asked: &Asked, access: &Access) -> Result<u8, Error> {
    if asked.nagios {
        let (code, line) = nagios(read(access));
        say(&format!(
            "KODO {}: {line}\n",
            ["OK", "WARNING", "CRITICAL", "UNKNOWN"][usize::from(code)]
        ));
        return Ok(code);
    }
    if asked.watch {
        return watch(access);
    }
    // A refusal says nothing about the cluster's health.
    let status = read(access)?.map_err(|failure| Error::Unknown(failure.to_string()))?;
    print(&match asked.json {
        true => serde_json::to_string_pretty(&status).unwrap_or_default() + "\n",
        false => show::status(&status),
    })?;
    Ok(match status.health {
        Health::Healthy => DONE,
        Health::Degraded => REFUSED,
    })
}

fn read(access: &Access) -> Result<Result<Status, Failure>, Error> {
    let (first, each) = (access.any()?.status(), access.each()?);
    Ok(first.map(|mut status| {
        volume::add_concerns_of_active_nodes(&mut status, each);
        status
    }))
}

fn watch(access: &Access) -> Result<u8, Error> {
    let clear = if io::stdout().is_terminal() { "\x1b[H\x1b[2J" } else { "\n" };
    loop {
        let picture = match read(access)? {
            Ok(status) => show::status(&status),
            Err(failure @ Failure::Unreachable(_)) => format!("UNKNOWN: {failure}\n"),
            Err(failure) => return Err(failure.into()),
        };
        print(&format!("{clear}{picture}"))?;
        sleep(WATCH);
    }
}

/// The exit code, and the text with its performance data.
fn nagios(read: Result<Result<Status, Failure>, Error>) -> (u8, String) {
    // A bar would begin the performance data, and only the first line counts.
    let line = |text: &str| text.replace('|', "/").split_whitespace().collect::<Vec<_>>().join(" ");
    let status = match read {
        Ok(Ok(status)) => status,
        Ok(Err(failure @ Failure::Unreachable(_))) if !failure.is_wrong_authority() => {
            return (2, line(&failure.to_string()));
        }
        Ok(Err(failure)) => return (3, line(&failure.to_string())),
        Err(error) => return (3, line(error.text())),
    };
    let runs = |group: &&Group| group.holder.is_some() || !group.nodes.is_empty();
    let (groups, running) = (status.groups.len(), status.groups.iter().filter(runs).count());
    let is_member = |role| matches!(role, ClusterRole::Active | ClusterRole::Standby);
    let nodes = status.nodes.len();
    let up = status.nodes.iter().filter(|node| is_member(node.role)).count();
    let is_outage = running < groups || status.balancers.iter().any(balancer::serves_nobody);
    let (code, text) = match status.health {
        Health::Healthy => (0, "healthy".to_owned()),
        Health::Degraded => (1 + u8::from(is_outage), status.concerns.join("; ")),
    };
    let text = line(&format!("{}: {text}", status.cluster));
    (code, format!("{text} | nodes={up};;;0;{nodes} groups={running};;;0;{groups}"))
}
