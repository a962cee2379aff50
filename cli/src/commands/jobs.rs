//! `kodo jobs`: the last result and the next time of each scheduled job.

use kodo_api::Job;

use crate::cluster::access::NodeAccess;
use crate::error::Error;
use crate::output::table::table;
use crate::output::terminal::print;
use crate::output::text::{format_minute, printable};

pub(crate) fn run(json: bool, access: &NodeAccess) -> Result<(), Error> {
    let mut jobs = Vec::new();
    let mut silent = None;
    for (client, _) in access.client_for_each_node()? {
        match client.status() {
            Ok(status) => {
                jobs.extend(status.jobs.into_iter().map(|job| (status.node.clone(), job)));
            }
            Err(failure) => silent = Some(failure),
        }
    }
    if json {
        let with_node = |(node, job): &(String, Job)| {
            let mut value = serde_json::json!(job);
            value["node"] = node.as_str().into();
            value
        };
        print(&format!("{:#}\n", jobs.iter().map(with_node).collect::<serde_json::Value>()))?;
    } else if !jobs.is_empty() {
        let head = ["JOB", "NODE", "NEXT", "LAST RESULT"].map(str::to_owned).into();
        print(&table([head].into_iter().chain(jobs.iter().map(|(node, job)| row(node, job)))))?;
    } else if silent.is_none() {
        print("No running service has a job.\n")?;
    }
    silent.map_or(Ok(()), |failure| Err(failure.into()))
}

fn row(node: &str, job: &Job) -> Vec<String> {
    let result = match (&job.failure, job.last_success) {
        (Some(why), _) => format!("FAILED: {}", printable(why)),
        (None, Some(time)) => format!("succeeded at {}", format_minute(time)),
        (None, None) => "none is known".to_owned(),
    };
    let next = match job.next {
        _ if job.is_running => "runs now".to_owned(),
        Some(time) => format_minute(time),
        None => "unknown".to_owned(),
    };
    vec![format!("{}/{}", job.service, job.name), node.to_owned(), next, result]
}
