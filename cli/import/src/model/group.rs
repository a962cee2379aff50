//! A group and its members.

use std::collections::BTreeMap;

use crate::model::network::Vip;
use crate::model::note::SourceLocation;
use crate::model::section::TomlKeys;
use crate::model::storage::Volume;
use crate::model::time::NonZeroMillis;

/// A service and its settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    pub(crate) name: String,
    /// The agent or script in the old cluster, such as `ocf:heartbeat:apache`.
    pub(crate) label: String,
    pub(crate) recipe: &'static str,
    pub(crate) port: Option<u16>,
    /// Whether it runs the site's own configuration.
    pub(crate) is_carried: bool,
    pub(crate) keys: TomlKeys,
    /// Keys of `[service.probe]`.
    pub(crate) probe: TomlKeys,
    /// Keys of `[service.parameters]`. Names and values need no escapes.
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) place: SourceLocation,
}

#[derive(Clone, Debug)]
pub(crate) enum Member {
    Vip(Vip),
    Service(Service),
    Volume(Volume),
}

impl Member {
    pub(crate) fn vip(&self) -> Option<&Vip> {
        match self {
            Self::Vip(vip) => Some(vip),
            _ => None,
        }
    }

    pub(crate) fn vip_mut(&mut self) -> Option<&mut Vip> {
        match self {
            Self::Vip(vip) => Some(vip),
            _ => None,
        }
    }

    pub(crate) fn volume(&self) -> Option<&Volume> {
        match self {
            Self::Volume(volume) => Some(volume),
            _ => None,
        }
    }

    /// Whether both are addresses of the same `[[vip]]`.
    pub(crate) fn is_listed_with(&self, other: &Self) -> bool {
        self.vip().zip(other.vip()).is_some_and(|(one, two)| one.name == two.name)
    }

    pub(crate) fn place(&self) -> &SourceLocation {
        match self {
            Self::Vip(Vip { place, .. })
            | Self::Service(Service { place, .. })
            | Self::Volume(Volume { place, .. }) => place,
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Vip(Vip { name, .. })
            | Self::Service(Service { name, .. })
            | Self::Volume(Volume { name, .. }) => name,
        }
    }
}

/// When a group returns to its preferred node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Failback {
    #[default]
    Auto,
    Manual,
    Delayed(NonZeroMillis),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) place: SourceLocation,
    pub(crate) members: Vec<Member>,
    /// The preferred nodes, best first. Other nodes come after them, or may not run the group if
    /// `only` is set.
    pub(crate) prefer: Vec<String>,
    pub(crate) only: bool,
    /// Why that order is uncertain.
    pub(crate) review_hint: Option<&'static str>,
    /// Nodes that may run it with their scores. They become `prefer`.
    pub(crate) scored: Vec<(i64, String)>,
    pub(crate) failback: Option<Failback>,
    pub(crate) stickiness: Option<u32>,
    /// `"all"` or a number.
    pub(crate) clones: Option<String>,
    /// The clone whose instance it promotes.
    pub(crate) promotes: Option<String>,
    /// All other keys. The checker may refuse each of them on its own.
    pub(crate) keys: TomlKeys,
}

impl Group {
    pub(crate) fn volume(&self) -> Option<&Volume> {
        self.members.iter().find_map(Member::volume)
    }

    /// Sets a key, in place of an earlier value.
    pub(crate) fn set_key(&mut self, key: &'static str, value: String) {
        self.keys.retain(|(known, _)| *known != key);
        self.keys.push((key, value));
    }
}
