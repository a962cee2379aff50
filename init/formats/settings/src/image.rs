//! What the image builder and a node agree on.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The program of all processes but PID 1, notify and acme.
pub const WORKER: &str = "/lib/worker";
/// The program for SNMP, syslog and alerts. Only images that use them have it.
pub const NOTIFY: &str = "/lib/notify";
/// The program that orders certificates.
pub const ACME: &str = "/lib/acme";
/// An empty file in images whose machines may have the keys in their firmware.
pub const ENROLLED: &str = "/etc/kodo/enrolled";
/// The seccomp filter of all other services, and of the node's own children.
pub const COMMON_FILTER: &str = "/etc/kodo/seccomp.common";

/// The directory of an image that has the files for starting other machines. It exists if the
/// cluster file has a `boot_range`.
pub const BOOT: &str = "/boot";

/// The parameter on a node's kernel command line that has the name of its image.
pub const PARAMETER: &str = "kodo.image";

/// The file from which a node that booted over the network reads its image's name. It exists only
/// in `kodo.img` and in the files for network boot.
pub const NAME: &str = "/etc/kodo/image";

/// The kernel parameter on which heartbeats depend, and which a running node cannot set.
pub const PREEMPTION: &str = "preempt=full";

/// The TCP port on which a node serves the boot files by HTTP. Its port 80 belongs to services.
pub const BOOT_HTTP_PORT: u16 = 69;

/// The key that signs images for a cluster. It is derived from the cluster key.
pub type Signer = [u8; 32];

/// The uploads that a node accepts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploads {
    /// One for each accepted cluster key.
    pub signers: Vec<Signer>,
    /// The node's upload id. The `kodo` of release 0.2.0 does not bind parts to it.
    pub id: String,
    /// Whether parts may be unsealed, as the `kodo` of release 0.1.0 sends them.
    pub plain: bool,
}

/// The digest of each service's files, by the service's name.
pub type Digests = BTreeMap<String, u64>;

/// BIRD's seccomp filter.
pub const BIRD_FILTER: &str = "/etc/kodo/seccomp.bird";
