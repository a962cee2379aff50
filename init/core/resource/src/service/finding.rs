//! What tells a busy service from a failed one, when its probe cannot.

use serde::{Deserialize, Serialize};

/// A failure of a probe that load can cause too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProbeSymptom {
    /// No answer in time, or the probe could not be run.
    Silent,
    /// The service closed the connection without an answer.
    Closed,
    /// It answered that it is unavailable: HTTP status 429 or 503.
    Unavailable,
}

/// What the processes and sockets of a service show after a [`ProbeSymptom`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceDiagnosis {
    /// It sends data to clients, or reads their uploads.
    Serving {
        /// The connections that it has accepted.
        connections: u32,
    },
    /// It could run, and gets too little processor time.
    Starved,
    /// It holds connections and takes no more. A hang can look the same.
    Full {
        /// The connections that it has accepted.
        connections: u32,
    },
    /// It waits for a disk or for memory. A dead disk looks the same.
    Stalled,
    /// A signal has stopped it.
    Stopped,
    /// It uses the processor, and sends nothing.
    Spinning,
    /// It does nothing, and no client holds it up.
    Stuck,
}

impl ServiceDiagnosis {
    /// Whether the service has failed, as opposed to being busy.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(
            self,
            ServiceDiagnosis::Stopped | ServiceDiagnosis::Spinning | ServiceDiagnosis::Stuck
        )
    }

    /// Whether this finding proves that the service is only busy: a failed service cannot look like
    /// this.
    #[must_use]
    pub fn is_certain(self) -> bool {
        matches!(self, ServiceDiagnosis::Serving { .. } | ServiceDiagnosis::Starved)
    }
}
