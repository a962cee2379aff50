//! The orders that operators can give to a node.

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer as _, MapAccess};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// An order, answered with [`Done`](crate::Done). The path is `/v1/` and the order's name, and the
/// body holds its fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
#[allow(missing_docs, reason = "fields are named after what they hold")]
pub enum Order {
    /// On: the node gives up all its groups and takes none. Off: it may run groups again.
    Standby { node: String, on: bool },
    /// Run the group on the node, and prefer that node from now on, unless `once` is set.
    Move {
        group: String,
        node: String,
        /// Left out of the JSON when false, because older nodes do not know it.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        once: bool,
    },
    /// On: the cluster starts, stops and moves nothing, and counts no failure. Off: normal
    /// operation.
    Maintenance { on: bool },
    /// On: the cluster manages the group again. Off: it only watches the group.
    Manage { group: String, on: bool },
    /// Forget the group's failures.
    Cleanup { group: String },
    /// Send the reload signal to the group's services, if they run on the node that answers.
    Reload { group: String },
    /// Stop the service on the node that answers, and start it again there.
    Restart {
        #[cfg_attr(feature = "schema", schemars(with = "String"))]
        service: kodo_node::status::Name,
    },
    /// Take over the groups of silent nodes. The operator confirms that these nodes are dead.
    TakeoverAnyway,
    /// Break the node that answers, on purpose.
    Drill { kind: DrillKind },
    /// The node that answers shuts down gracefully, and then powers off or reboots.
    Halt { kind: HaltKind },
    /// On: the real server with this address, with or without a port, gets no new clients.
    Drain { server: String, on: bool },
    /// All members switch to the cluster file with this hash. Each of them has staged it.
    #[serde(rename = "file/adopt")]
    Adopt { hash: String },
}

impl Order {
    /// Names of all orders that have a body.
    pub const NAMES: [&str; 11] = [
        "standby",
        "move",
        "maintenance",
        "manage",
        "cleanup",
        "reload",
        "restart",
        "drill",
        "halt",
        "drain",
        "file/adopt",
    ];

    /// The name of an order, and its body.
    #[must_use]
    pub fn request(&self) -> (String, String) {
        match serde_json::to_value(self) {
            Ok(Value::Object(order)) => {
                let mut named = order.into_iter();
                named.next().map(|(name, body)| (name, body.to_string()))
            }
            Ok(Value::String(name)) => Some((name, Value::Null.to_string())),
            _ => None,
        }
        .unwrap_or_default()
    }

    /// Parses the order with this name and body.
    ///
    /// # Errors
    /// The mistake in the body, and its position.
    pub fn read(name: &str, body: &[u8]) -> serde_json::Result<Order> {
        let mut body = serde_json::Deserializer::from_slice(body);
        let order = Named(name, Some(&mut body));
        let order = Order::deserialize(MapAccessDeserializer::new(order))?;
        body.end()?;
        Ok(order)
    }
}

/// A name with a separate body, in the form in which serde reads an enum: a map with one entry.
struct Named<'n, D>(&'n str, Option<D>);

impl<'de, D: Deserializer<'de>> MapAccess<'de> for Named<'_, D> {
    type Error = D::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, D::Error> {
        seed.deserialize(self.0.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, D::Error> {
        let body = self.1.take();
        seed.deserialize(body.ok_or_else(|| serde::de::Error::custom("it has one body"))?)
    }
}

/// Ways to break a node on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum DrillKind {
    /// KILL the main process of every service. The node restarts them in place.
    ServiceKill,
    /// Panic the kernel. The node resets itself, and another node takes over.
    KernelPanic,
    /// Make PID 1 spin forever. The hardware watchdog resets the node.
    Pid1Stuck,
    /// Abort PID 1. The kernel panics and resets the node.
    Pid1Dies,
}

/// The step that follows an orderly leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum HaltKind {
    /// Power off.
    PowerOff,
    /// Reboot.
    Reboot,
}
