//! The rules of iptables and nftables, in one form.

pub(crate) mod flatten;
pub(crate) mod packets;
pub(crate) mod ranges;
pub(crate) mod rule;

pub(crate) use self::rule::{InterfaceCondition, Rule, Verdict};
use crate::model::note::SourceLocation;

/// The netfilter hook of a base chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hook {
    Input,
    Forward,
    DestinationNat,
    SourceNat,
    Other,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Chain {
    pub(crate) place: SourceLocation,
    /// With its format and family.
    pub(crate) table: String,
    pub(crate) name: String,
    /// `None` for a chain that is only jumped to.
    pub(crate) hook: Option<Hook>,
    pub(crate) priority: i32,
    /// `None` if it is for both IP versions.
    pub(crate) is_ipv4: Option<bool>,
    /// Its policy is to drop.
    pub(crate) drops: bool,
    pub(crate) rules: Vec<Rule>,
}
