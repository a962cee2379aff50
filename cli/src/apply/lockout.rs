//! Makes sure that this host still reaches each node under a new packet filter.
//!
//! A node that stages a file applies its rules to the API's port for a few seconds. Only a new connection
//! in that time counts. The node's kernel ends the trial, so an interrupted command locks nobody out.

use std::thread::sleep;
use std::time::Instant;

use kodo_api::{self as api, FILTER_TRIAL, FileRead};

use super::nodes::Node;
use super::{LOOK, patiently};
use crate::client::{Client, Failure, Login};
use crate::exit::Error;
use crate::terminal::say;

/// Starts a trial of the new packet filter on `node`, and fails unless this host can still connect
/// during the trial. `sealed` is the update, and `hash` identifies its cluster file.
pub(super) fn prevent(node: &Node, login: &Login, sealed: &[u8], hash: &str) -> Result<(), Error> {
    let name = &node.name;
    say(&format!("{name}: trying the packet filter\n"));
    patiently(|| node.client.post::<FileRead>(api::FILE, sealed))?;
    let (begun, mut has_begun, mut was_silent) = (Instant::now(), false, false);
    while begun.elapsed() < 5 * FILTER_TRIAL {
        let asked = Instant::now();
        match Client::new(vec![node.address.clone()], login)
            .status()
            .map(|status| status.filter.filter(|filter| filter.trial.as_deref() == Some(hash)))
        {
            Ok(Some(api::FilterSummary { refusal: Some(why), .. })) => {
                return Err(Error::Refused(format!("{name} refuses the new rules: {why}")));
            }
            // The first answer may be on a connection from before the trial.
            Ok(Some(_)) if has_begun => return Ok(()),
            Ok(Some(_)) => {
                has_begun = true;
                continue;
            }
            Ok(None) if has_begun || was_silent || asked.elapsed() > FILTER_TRIAL / 2 => {
                return Err(Error::Refused(format!(
                    "{name} did not answer this host under the new packet filter, so the change was undone\n  try: add this host's address, as the nodes see it, to `admin_from`"
                )));
            }
            Ok(None) => {}
            Err(Failure::Unreachable(_) | Failure::Uncertain(..)) => was_silent = true,
            Err(failure) => return Err(failure.into()),
        }
        sleep(LOOK);
    }
    Err(Error::Unknown(format!(
        "{name} has not confirmed the trial of the new packet filter\n  try: kodo log"
    )))
}
