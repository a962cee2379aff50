//! Installs the programs that the tests of some parts start.

use std::process::Command;

use kodo_host_tools::{Need, Tools};

use super::{LAB, MODEL, Part, SIMULATION, Work, python};
use crate::{Result, workspace};

/// Unit tests start these: QEMU with a tiny guest, not with an image.
const OF_UNITS: &[Need] = &[
    Need::Git,
    Need::Sgdisk,
    Need::IpmiSim,
    Need::Pyghmi,
    Need::Venv,
    Need::Curl,
    Need::Ip,
    Need::Qemu,
    Need::Mkfs,
    Need::SqlClients,
    Need::Openssl,
    Need::Haproxy,
    Need::Monitors,
    Need::Umoci,
    Need::JsonSchema,
];
const OF_THE_PAGE: &[Need] = &[Need::Browser, Need::Npm];
const OF_MACHINES: &[Need] = &[Need::Ovmf, Need::Grub, Need::Sbsign];

fn needs(part: &Part) -> Vec<Need> {
    match part.work {
        Work::Cargo(_)
        | Work::Xtask(_)
        | Work::Image
        | Work::Random
        | Work::Program(SIMULATION | MODEL, _) => Vec::new(),
        Work::Release => vec![Need::ReleaseTests, Need::Qemu, Need::Grub, Need::Ip, Need::Curl],
        Work::Page => OF_THE_PAGE.to_vec(),
        Work::Units => OF_UNITS.to_vec(),
        Work::Program(LAB, _) if part.name == "lab-long" => {
            [OF_UNITS, OF_THE_PAGE, OF_MACHINES, &[Need::Iscsi]].concat()
        }
        Work::Program(..) => [OF_UNITS, OF_THE_PAGE, OF_MACHINES].concat(),
    }
}

pub(super) fn install(parts: &[&Part], tools: &Tools) -> Result {
    let mut needed = Vec::new();
    for need in parts.iter().flat_map(|part| needs(part)) {
        if !needed.contains(&need) {
            needed.push(need);
        }
    }
    tools.host.require(&needed)?;
    if parts.iter().any(|part| matches!(part.work, Work::Units)) {
        // Its test reports itself as skipped.
        python::install(python::SUSHY).unwrap_or_else(|error| println!("{error}"));
    }
    if parts.iter().any(|part| part.name == "lab-long") {
        python::install(python::SCHEMATHESIS)?;
    }
    if needed.contains(&Need::Npm) {
        install_page_tools()?;
    }
    Ok(())
}

pub(super) fn npm(words: &[&str]) -> Result<bool> {
    let directory = workspace().join("tests/page");
    Ok(Command::new("npm").args(words).current_dir(directory).status()?.success())
}

fn install_page_tools() -> Result {
    let is_installed =
        npm(&["ls", "--silent"])? || npm(&["ci", "--no-audit", "--no-fund", "--ignore-scripts"])?;
    is_installed.then_some(()).ok_or_else(|| "`npm ci` failed in tests/page".into())
}
