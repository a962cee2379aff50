//! The judge of promise 1: finds times at which two nodes answered for one VIP.
//!
//! Owns the conversion of recorded [`VipClaim`]s into tenures and overlaps. It uses only frames,
//! not the nodes' logs. A tenure is a sequence of one node's frames for a VIP. If the tenures of
//! two nodes interleave, the VIP had two owners at once.
//!
//! A sequence ends where another node sent frames in between and the first node was silent: for
//! [`SILENCE`], or for [`HANDOVER`] if it then came back with an announcement (within [`BINDING`]),
//! as a node does that binds the address again. The lab asks the LAN for each VIP ten times a
//! second (see [`crate::Options::census`]), so an owner is never silent for that long. Without
//! these requests, only other traffic can be judged.
//!
//! A planned move can be reversed in less than [`HANDOVER`]. Silence proves nothing then, so the
//! sequence ends only if the node was seen to give the VIP up: see [`VipClaim::released`].

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::sighting::{ClaimKind, VipClaim};
use crate::time::{LabTime, seconds};

/// An owner that was silent for this long while another node answered had given the VIP up.
pub(crate) const SILENCE: Duration = Duration::from_secs(1);
/// An owner that was silent for this long, and then announces the VIP, had given it up.
pub const HANDOVER: Duration = Duration::from_millis(250);
/// A node that is asked just as it binds an address answers before it announces the address.
pub(crate) const BINDING: Duration = Duration::from_millis(100);
/// In a planned move, the new owner's gate sends connections back until it opens. The old owner may
/// accept the last of them this much later.
pub const ON_ITS_WAY: Duration = Duration::from_millis(50);
/// Maximum number of frames that are evidence of one overlap.
const EVIDENCE_MAX: usize = 16;

/// The time of one node as the owner of a VIP, by its frames.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct VipTenure {
    pub vip: IpAddr,
    pub node: Arc<str>,
    /// Time of its first frame.
    pub from: LabTime,
    /// Time of its last frame.
    pub until: LabTime,
}

/// A time at which two nodes answered for one VIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct OwnerOverlap {
    pub vip: IpAddr,
    /// The node whose tenure began first.
    pub old: Arc<str>,
    /// The node that took over.
    pub new: Arc<str>,
    /// The start of the overlap.
    pub from: LabTime,
    /// The end of the overlap; equal to `from` if a single frame is the evidence.
    pub until: LabTime,
    /// Frames around and within the overlap, oldest first, at most sixteen.
    pub evidence: Vec<VipClaim>,
}

impl OwnerOverlap {
    /// How long the overlap lasted.
    pub fn duration(&self) -> Duration {
        self.until.saturating_sub(self.from)
    }
}

impl fmt::Display for OwnerOverlap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { vip, old, new, from, .. } = self;
        let ms = self.duration().as_millis();
        write!(f, "{vip}: {old} and {new} both answered for {ms} ms from {}", seconds(*from))?;
        for frame in &self.evidence {
            write!(
                f,
                "\n    {:>10} {} {} ({})",
                seconds(frame.at),
                frame.node,
                frame.kind,
                frame.mac
            )?;
        }
        Ok(())
    }
}

/// The tenures of one VIP, by their start. `frames` are all frames for that VIP, oldest first.
pub(crate) fn tenures<'a>(frames: impl IntoIterator<Item = &'a VipClaim>) -> Vec<VipTenure> {
    let frames: Vec<&VipClaim> = frames.into_iter().collect();
    let announces = |at: usize| {
        let first = frames[at];
        let soon = frames[at..].iter().take_while(|frame| frame.at <= first.at + BINDING);
        let mut own = soon.filter(|frame| frame.node == first.node);
        own.any(|frame| frame.kind == ClaimKind::Announcement)
    };
    // Otherwise this frame may accept the last connection of the previous tenure.
    let claims_next = |at: usize| {
        let next = frames[at..].iter().find(|frame| frame.kind != ClaimKind::Ip);
        next.is_some_and(|next| next.node == frames[at].node)
    };
    let mut tenures: Vec<VipTenure> = Vec::new();
    let mut last_sender: Option<Arc<str>> = None;
    for (at, frame) in frames.iter().enumerate() {
        let other_sent_last = last_sender.as_ref().is_some_and(|last| *last != frame.node);
        let succeeded = tenures.last().is_some_and(|last| last.node != frame.node);
        let reversed = succeeded && frame.released && claims_next(at) && announces(at);
        let open = tenures.iter_mut().rev().find(|tenure| tenure.node == frame.node);
        let silent = open.as_ref().map(|tenure| frame.at.saturating_sub(tenure.until));
        let came_back = other_sent_last
            && silent
                .is_some_and(|silent| silent >= SILENCE || (silent >= HANDOVER && announces(at)));
        match open {
            Some(tenure) if !came_back && !reversed => tenure.until = frame.at,
            _ => tenures.push(VipTenure {
                vip: frame.vip,
                node: Arc::clone(&frame.node),
                from: frame.at,
                until: frame.at,
            }),
        }
        last_sender = Some(Arc::clone(&frame.node));
    }
    tenures
}

/// All overlaps of one VIP. `frames` are all frames for that VIP, oldest first.
pub(crate) fn overlaps(frames: &[VipClaim]) -> Vec<OwnerOverlap> {
    let tenures = tenures(frames);
    let mut found = Vec::new();
    for (at, new) in tenures.iter().enumerate() {
        for old in &tenures[..at] {
            let mut late = frames.iter().filter(|frame| {
                frame.node == old.node && frame.at >= new.from && frame.at <= old.until
            });
            let claims =
                |frame: &VipClaim| frame.kind != ClaimKind::Ip || frame.at >= new.from + ON_ITS_WAY;
            if old.node != new.node && late.any(claims) {
                add_overlaps(frames, old, new, &mut found);
            }
        }
    }
    found.sort_by_key(|overlap| (overlap.from, overlap.until));
    found
}

/// Adds the times at which frames of both tenures interleave, without a long silence.
fn add_overlaps(
    frames: &[VipClaim],
    old: &VipTenure,
    new: &VipTenure,
    found: &mut Vec<OwnerOverlap>,
) {
    let theirs = spans(frames, new);
    for (old_from, old_until) in spans(frames, old) {
        for &(new_from, new_until) in &theirs {
            let from = old_from.max(new_from);
            let until = old_until.min(new_until);
            if from <= until {
                let evidence = evidence(frames, old, new, from, until);
                let old = Arc::clone(&old.node);
                let new = Arc::clone(&new.node);
                found.push(OwnerOverlap { vip: frames[0].vip, old, new, from, until, evidence });
            }
        }
    }
}

/// Splits a tenure where its node was silent for [`SILENCE`].
fn spans(frames: &[VipClaim], tenure: &VipTenure) -> Vec<(LabTime, LabTime)> {
    let mut spans: Vec<(LabTime, LabTime)> = Vec::new();
    for at in frames.iter().filter(|frame| frame.node == tenure.node).map(|frame| frame.at) {
        if at < tenure.from || at > tenure.until {
            continue;
        }
        match spans.last_mut() {
            Some((_, until)) if at.saturating_sub(*until) < SILENCE => *until = at,
            _ => spans.push((at, at)),
        }
    }
    spans
}

/// Each node's last frame before the overlap, the frames within it, and each node's next one.
fn evidence(
    frames: &[VipClaim],
    old: &VipTenure,
    new: &VipTenure,
    from: LabTime,
    until: LabTime,
) -> Vec<VipClaim> {
    let of_both = || frames.iter().filter(|frame| frame.node == old.node || frame.node == new.node);
    let edge = |node: &Arc<str>, after: bool| {
        let mut of_node = of_both().filter(|frame| frame.node == *node);
        if after {
            of_node.find(|frame| frame.at > until)
        } else {
            of_node.rfind(|frame| frame.at < from)
        }
    };
    let within: Vec<&VipClaim> =
        of_both().filter(|frame| frame.at >= from && frame.at <= until).collect();
    // Of a long overlap, only the first and last frames are shown. The record has the rest.
    // Four places are for each node's frame before and after.
    let room = EVIDENCE_MAX - 4;
    let within = if within.len() > room {
        [&within[..room / 2], &within[within.len() - room / 2..]].concat()
    } else {
        within
    };
    let before = [&old.node, &new.node].map(|node| edge(node, false));
    let after = [&old.node, &new.node].map(|node| edge(node, true));
    let mut all: Vec<VipClaim> = before
        .into_iter()
        .flatten()
        .chain(within)
        .chain(after.into_iter().flatten())
        .cloned()
        .collect();
    all.sort_by_key(|frame| frame.at);
    all
}

#[cfg(test)]
mod tests;
