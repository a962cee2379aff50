//! Adapts a changed cluster file to the nodes of `kodo lab`, as the lab has adapted the first one.

use std::path::Path;

use kodo_host_tools::lab;

use super::Apply;
use crate::cluster::access::NodeAccess;
use crate::error::Error;

pub(super) struct LabSettings {
    /// `None` if the lab has booted an existing image.
    token: Option<String>,
    is_slowed: bool,
}

impl LabSettings {
    /// `None` for real nodes.
    pub(super) fn of(args: &Apply, access: &NodeAccess) -> Result<Option<LabSettings>, Error> {
        let token = access.lab_token();
        if args.lab && token.is_none() && (access.node.is_empty() || access.authority()?.is_some())
        {
            return Err(Error::usage(
                "--lab turns TLS off, and these nodes are not those of a running lab",
            )
            .hint("export KODO_NODE=$(kodo lab nodes)"));
        }
        if !args.lab && token.is_some() && lab::slowed(&args.file).is_some() {
            eprintln!("note: add --lab, unless the lab was started with --real-times");
        }
        Ok((args.lab || token.is_some()).then_some(LabSettings { token, is_slowed: args.lab }))
    }

    /// The cluster file's text with the lab's timing and token, and without TLS.
    pub(super) fn adapted(&self, path: &Path, text: String) -> String {
        let text = lab::slowed(path).filter(|_| self.is_slowed).unwrap_or(text);
        match &self.token {
            Some(token) => lab::with_access(path, &text, token),
            None => kodo_config::lab::plain(&text),
        }
    }
}
