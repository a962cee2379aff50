//! Makes sure that this host still reaches each node under a new packet filter.
//!
//! A node that stages a file applies its rules to the API's port for a few seconds. Only a new
//! connection in that time counts. The node's kernel ends the trial, so an interrupted command
//! locks nobody out.

use std::time::Instant;

use kodo_api::{self as api, FILTER_TRIAL, FileRead};

use crate::cluster::client::{Client, Login, RequestError};
use crate::cluster::nodes::ReachableNode;
use crate::commands::apply::requests::retry;
use crate::error::Error;
use crate::output::terminal::say;
use crate::wait;

/// Starts a trial of the new packet filter on `node`, and fails unless this host can still connect
/// during the trial. `sealed` is the change, and `hash` identifies its cluster file.
pub(super) fn check_still_reachable(
    node: &ReachableNode,
    login: &Login,
    sealed: &[u8],
    hash: &str,
) -> Result<(), Error> {
    let name = &node.name;
    say(&format!("{name}: trying the packet filter\n"));
    retry(|| node.client.post::<FileRead>(api::FILE, sealed))?;
    let mut was_silent = false;
    let query = || {
        let status = Client::new(vec![node.address.clone()], login).status()?;
        Ok(status.filter.filter(|filter| filter.trial.as_deref() == Some(hash)))
    };
    let mut has_begun = false;
    let ended = wait::until(5 * FILTER_TRIAL, || {
        let asked_at = Instant::now();
        let mut trial = query();
        // The first answer may be on a connection from before the trial.
        if !has_begun && matches!(trial, Ok(Some(api::FilterSummary { refusal: None, .. }))) {
            has_begun = true;
            trial = query();
        }
        match trial {
            Ok(Some(api::FilterSummary { refusal: Some(why), .. })) => {
                return Ok(Err(Error::refused(format!("{name} refuses the new rules: {why}"))));
            }
            Ok(Some(_)) => return Ok(Ok(())),
            Ok(None) if has_begun || was_silent || asked_at.elapsed() > FILTER_TRIAL / 2 => {
                let why = format!(
                    "{name} did not answer this host under the new packet filter, so the change was undone"
                );
                return Ok(Err(Error::refused(why)
                    .hint("add this host's address, as the nodes see it, to `admin_from`")));
            }
            Ok(None) => {}
            Err(RequestError::Unreachable(_) | RequestError::Uncertain(..)) => was_silent = true,
            Err(failure) => return Ok(Err(failure.into())),
        }
        Err(wait::QUIETLY)
    });
    ended.map_err(|_| {
        Error::unknown(format!("{name} has not confirmed the trial of the new packet filter"))
            .hint("kodo log")
    })?
}
