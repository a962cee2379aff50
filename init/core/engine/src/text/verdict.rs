//! Formats the reasons for and against nodes.
//!
//! There are two forms of a verdict: a short one after the node's name, for lists; and a sentence
//! for an operator whose command it blocks.

use core::fmt::{Result, Write};

use super::TextWriter;
use crate::config::Config;
use crate::engine::{Engine, MoveBlocker};
use crate::placement::{Reasons, Verdict};

impl Verdict {
    /// Writes the short form, with the file's names.
    ///
    /// # Errors
    /// Only errors of `out`.
    pub fn text(self, config: &Config, out: &mut impl Write) -> Result {
        let mut text = TextWriter { config, out };
        match self {
            Verdict::NotMember => text.put("not a member"),
            Verdict::OtherFile => text.put("its file does not have the group"),
            Verdict::Never => text.put("the file does not let it run there"),
            Verdict::Leaving => text.put("shutting down"),
            Verdict::Standby => text.put("on standby"),
            Verdict::Banned => text.put("it failed there"),
            Verdict::Unhealthy => text.put("unhealthy"),
            Verdict::CutOff => text.put("it does not reach the servers"),
            Verdict::Unfit => text.put("no instance or data is ready there"),
            Verdict::Without(with) => {
                text.group(with)?;
                text.put(" is not there")
            }
            Verdict::Apart(other) => {
                text.group(other)?;
                text.put(" is there")
            }
            Verdict::Full { weight, free } => {
                write!(text.out, "no room: takes {weight} of {free}")
            }
            Verdict::Open { score, serves } => {
                let serves = if serves { "" } else { ", unreachable for clients" };
                write!(text.out, "open, worth {score}{serves}")
            }
        }
    }
}

impl Reasons {
    /// Writes them in one line, with the file's names: `worth 1 there; node1: not a member; node3,
    /// node4: on standby`.
    ///
    /// # Errors
    /// Only errors of `out`.
    pub fn text(&self, config: &Config, out: &mut impl Write) -> Result {
        let mut text = TextWriter { config, out };
        let mut separator = "";
        if let Some(worth) = self.worth {
            write!(text.out, "worth {worth} there")?;
            separator = "; ";
        }
        for (verdict, nodes) in self.others.iter().flatten() {
            text.put(separator)?;
            separator = "; ";
            text.nodes(*nodes)?;
            text.put(": ")?;
            verdict.text(config, text.out)?;
        }
        if !self.more.is_empty() {
            text.put("; and ")?;
            text.nodes(self.more)?;
        }
        Ok(())
    }
}

impl Engine {
    /// Writes why a move is blocked and what happens meanwhile, with the file's names.
    ///
    /// # Errors
    /// Only errors of `out`.
    pub fn move_blocker_text(&self, blocker: &MoveBlocker, out: &mut impl Write) -> Result {
        let config = self.config();
        let mut text = TextWriter { config, out };
        text.move_blocker(blocker, self.in_quarantine(blocker.node))?;
        text.put("; until that ends ")?;
        text.group(blocker.group)?;
        match blocker.runs.lowest() {
            Some(runs) => {
                text.put(" stays on ")?;
                text.node(runs)
            }
            None => text.put(" is down"),
        }
    }
}

impl<W: Write> TextWriter<'_, W> {
    fn move_blocker(&mut self, blocker: &MoveBlocker, quarantined: bool) -> Result {
        let group = blocker.group;
        let node = blocker.node;
        match blocker.why {
            Verdict::NotMember => self.node_name_then(blocker, " is not a member of the view"),
            Verdict::OtherFile => {
                self.node_name_then(blocker, " runs a cluster file without ")?;
                self.group(group)
            }
            Verdict::Never => {
                self.put("the file does not let ")?;
                self.group(group)?;
                self.put(" run on ")?;
                self.node(node)
            }
            Verdict::Leaving => self.node_name_then(blocker, " is shutting down"),
            Verdict::Standby if quarantined => {
                self.node_name_then(blocker, " is in quarantine until `kodo online`")
            }
            Verdict::Standby => self.node_name_then(blocker, " is on standby"),
            Verdict::Banned => {
                self.group(group)?;
                self.put(" failed on ")?;
                self.node(node)
            }
            Verdict::Unhealthy => {
                self.node_name_then(blocker, " is too unhealthy for ")?;
                self.group(group)
            }
            Verdict::CutOff => {
                self.node_name_then(blocker, " does not reach the servers of ")?;
                self.group(group)
            }
            Verdict::Unfit => {
                self.node_name_then(blocker, " has no instance or data ready for ")?;
                self.group(group)
            }
            Verdict::Without(with) => {
                self.group(group)?;
                self.put(" must be with ")?;
                self.group(with)?;
                self.put(", which stays elsewhere")
            }
            Verdict::Apart(other) => {
                self.group(group)?;
                self.put(" must not be with ")?;
                self.group(other)?;
                self.put(", which is on ")?;
                self.node(node)
            }
            Verdict::Full { weight, free } => {
                self.node_name_then(blocker, " has no room for ")?;
                self.group(group)?;
                write!(self.out, ": it takes {weight} of {free}")
            }
            Verdict::Open { serves: false, .. } => {
                self.node_name_then(blocker, " is unreachable for clients")
            }
            Verdict::Open { .. } => self.node_name_then(
                blocker,
                " has just recovered, or other groups would have to leave it",
            ),
        }
    }

    fn node_name_then(&mut self, blocker: &MoveBlocker, text: &str) -> Result {
        self.node(blocker.node)?;
        self.put(text)
    }
}
