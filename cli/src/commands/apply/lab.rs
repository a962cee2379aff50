//! Adapts a changed cluster file to the nodes of `kodo lab`, as the lab has adapted the first one.

use std::path::Path;

use kodo_host_tools::lab;

use super::Apply;
use crate::cluster::access::Access;
use crate::error::Error;

pub(super) struct Lab {
    /// `None` if the lab has booted an existing image.
    token: Option<String>,
    is_slowed: bool,
}

impl Lab {
    /// `None` for real nodes.
    pub(super) fn of(asked: &Apply, access: &Access) -> Result<Option<Lab>, Error> {
        let token = access.lab_token();
        if asked.lab && token.is_none() && (access.node.is_empty() || access.authority()?.is_some())
        {
            return Err(Error::usage(
                "--lab turns TLS off, and these nodes are not those of a running lab",
            )
            .hint("export KODO_NODE=$(kodo lab nodes)"));
        }
        Ok((asked.lab || token.is_some()).then_some(Lab { token, is_slowed: asked.lab }))
    }

    pub(super) fn adapted(&self, path: &Path, text: String) -> String {
        let text = lab::slowed(path).filter(|_| self.is_slowed).unwrap_or(text);
        match &self.token {
            Some(token) => lab::with_access(path, &text, token),
            None => kodo_config::lab::plain(&text),
        }
    }
}
