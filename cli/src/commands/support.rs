//! `kodo support`: one archive with everything that the nodes tell.
//!
//! The API reveals no key, token or password, so the archive has none. Services may print anything,
//! so their output is only added on request.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::time::SystemTime;

use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use kodo_api as api;

use crate::cluster::access::NodeAccess;
use crate::cluster::client::{Client, RequestError};
use crate::cluster::each::{ask_all, split_answers};
use crate::error::Error;
use crate::local::file::SECRET_MODE;
use crate::output::status::{DetailLevel, render_status};
use crate::output::terminal::print;

const PARTS: [(&str, &str); 9] = [
    ("overview.json", api::OVERVIEW),
    ("events.json", api::EVENTS),
    ("kernel.json", api::KERNEL_LOG),
    ("net.json", api::NET),
    ("filter.json", api::FILTER),
    ("processes.json", api::PROCESSES),
    ("machine.json", api::MACHINE),
    ("history.json", api::HISTORY),
    ("metrics.txt", api::METRICS),
];

/// The most connections of each kind.
const CONNECTIONS: u32 = 2_000;

/// Arguments of `kodo support`.
#[derive(Debug, Args)]
pub(crate) struct Support {
    /// The new archive, such as support.tar.gz.
    file: PathBuf,
    /// Add what the services printed. That can contain their secrets, and their users' data.
    #[arg(long)]
    with_output: bool,
}

/// A path in the archive, and its content.
type Entry = (String, Vec<u8>);

pub(crate) fn run(args: &Support, access: &NodeAccess) -> Result<(), Error> {
    let nodes: Vec<_> = access.client_for_each_node()?.map(|(node, _)| node).collect();
    let (all, silent) = split_answers(ask_all(&nodes, |node| collect(node, args.with_output)))?;
    let mut missing: Vec<String> = all.iter().flat_map(|(_, missing)| missing.clone()).collect();
    if let Some(RequestError::Unreachable(silent)) = silent {
        missing.extend(silent.iter().map(|(node, why)| format!("everything of {node}: {why}")));
    }
    let missing: String = missing.iter().map(|line| format!("missing: {line}\n")).collect();
    let about = format!("kodo {}\n{missing}", env!("KODO_RELEASE"));
    let count = all.len();
    let file = args.file.display();
    let entries = all.into_iter().flat_map(|(entries, _)| entries);
    let write_error = |error| Error::refused(format!("cannot write {file}: {error}"));
    let mut options = File::options();
    let new = options.write(true).create_new(true).mode(SECRET_MODE).open(&args.file);
    write(new.map_err(write_error)?, entries.chain([("about.txt".to_owned(), about.into())]))
        .inspect_err(|_| drop(fs::remove_file(&args.file)))
        .map_err(write_error)?;
    print(&format!("Wrote {file}, from {count} of {} nodes.\n{missing}", nodes.len()))
}

/// A node's entries, and the reason for each that is missing.
fn collect(node: &Client, with_output: bool) -> Result<(Vec<Entry>, Vec<String>), RequestError> {
    let status = node.status()?;
    let directory = status.node.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
    let mut entries = vec![(
        format!("{directory}/status.txt"),
        render_status(&status, &Default::default(), DetailLevel::Verbose).into(),
    )];
    let mut missing = Vec::new();
    for (name, path) in PARTS.into_iter().chain(with_output.then_some(("output.json", api::OUTPUT)))
    {
        match node.bytes("GET", path, b"") {
            Ok(content) if path == api::OVERVIEW && !with_output => {
                entries.push((format!("{directory}/{name}"), without_output(&content)));
            }
            Ok(content) => entries.push((format!("{directory}/{name}"), content)),
            Err(why) => missing.push(format!("{directory}/{name}: {why}").replace('\n', "")),
        }
    }
    let path = format!("{directory}/connections.jsonl");
    let mut content = Vec::new();
    let stream =
        node.stream("GET", &format!("{}?limit={CONNECTIONS}", api::CONNECTIONS), Vec::new());
    match stream
        .map_err(|why| why.to_string())
        .and_then(|mut stream| stream.read_to_end(&mut content).map_err(|why| why.to_string()))
    {
        Ok(_) => entries.push((path, content)),
        Err(why) => missing.push(format!("{path}: {why}").replace('\n', "")),
    }
    Ok((entries, missing))
}

/// Removes from an overview (JSON) the services' output that is quoted in its rollbacks.
fn without_output(overview: &[u8]) -> Vec<u8> {
    let mut overview: serde_json::Value = serde_json::from_slice(overview).unwrap_or_default();
    let rollbacks = overview
        .pointer_mut("/status/image/rollbacks")
        .and_then(|rollbacks| rollbacks.as_array_mut());
    for output in rollbacks.into_iter().flatten().filter_map(|rollback| rollback.get_mut("output"))
    {
        *output = "".into();
    }
    overview.to_string().into()
}

fn write(file: File, entries: impl Iterator<Item = Entry>) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (path, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        archive.append_data(&mut header, format!("kodo-support/{path}"), &content[..])?;
    }
    archive.into_inner()?.finish()?.sync_all()
}

#[cfg(test)]
mod tests {
    #[test]
    fn rollback_keeps_its_reason_and_loses_the_output() {
        let overview = br#"{"status":{"image":{"rollbacks":[{"reason":"why","output":"pw"}]}}}"#;
        let text = String::from_utf8(super::without_output(overview)).unwrap();
        assert!(text.contains("why") && !text.contains("pw"), "{text}");
    }
}
