//! Reasons why a node refuses a request, each with one text and the next step for the operator.

use kodo_engine::NodeId;
use kodo_engine::surface::Refusal;
use kodo_node::io::Refused;

use crate::{Error, ErrorCode, FileRefused};

impl Error {
    /// An answer with these texts.
    pub fn new(code: ErrorCode, error: impl Into<String>, hint: impl Into<String>) -> Error {
        Error { code: Some(code), error: error.into(), hint: hint.into() }
    }

    /// The refusal to switch to a file that a member has not staged yet.
    #[must_use]
    pub fn not_staged(node: &str) -> Error {
        Error::refused(Refused::Engine(Refusal::NotStaged(NodeId(0))), node)
    }

    fn refused(refused: Refused, member: &str) -> Error {
        let code = match refused {
            Refused::DrillsForbidden => ErrorCode::Forbidden,
            Refused::Engine(Refusal::Unknown) => ErrorCode::NotFound,
            Refused::Engine(Refusal::NotMember) => ErrorCode::NotMember,
            Refused::Engine(Refusal::NotEligible) => ErrorCode::NotEligible,
            Refused::Engine(Refusal::Untouched) => ErrorCode::Unmanaged,
            Refused::Engine(Refusal::NotStaged(_)) => ErrorCode::NotStaged,
            Refused::Engine(Refusal::Frozen) => ErrorCode::FilesDiffer,
            _ => ErrorCode::Conflict,
        };
        Error::new(code, refused.reason(member).to_string(), hint(refused))
    }
}

impl From<FileRefused> for Error {
    fn from(refused: FileRefused) -> Error {
        match refused {
            // Commands before 0.5.0 retry only after exactly this sentence.
            FileRefused::Busy => Error::new(
                ErrorCode::Busy,
                "another cluster file is being read at this moment",
                "nothing was done; try again in a few seconds",
            ),
            FileRefused::Unread => Error::new(
                ErrorCode::Invalid,
                "the process that reads cluster files exited without an answer, or timed out",
                "nothing was done; check the node's log, then try again",
            ),
            FileRefused::Wrong(why) => Error::new(
                ErrorCode::Invalid,
                why,
                "the running file stays active; correct this one and apply it again",
            ),
        }
    }
}

impl From<Refused> for Error {
    fn from(refused: Refused) -> Error {
        Error::refused(refused, "a member")
    }
}

/// The next step after a refusal. The node's log has the same reason, without this.
fn hint(refused: Refused) -> &'static str {
    match refused {
        Refused::NothingToReload => {
            "wait until `kodo status` shows the service as started, and send it to that node; if the \
             `[[service]]` has no `reload_signal`, add one"
        }
        Refused::NothingToRestart => {
            "`kodo status` shows the services of each group, and their node"
        }
        Refused::Promoted => "`kodo move` its group to another node, then restart it here",
        Refused::DrillsForbidden => {
            "set drills = true under [cluster] in the cluster file and `kodo apply` it"
        }
        Refused::Engine(Refusal::Unknown) => "check the names in `kodo status`",
        Refused::Engine(Refusal::NotMember) => {
            "wait until the status shows it as standby or active, or choose another node"
        }
        Refused::Engine(Refusal::NotEligible) => {
            "run `kodo online NODE` or `kodo cleanup GROUP`, or wait until the status shows the \
             instance or replica as ready; then try again"
        }
        Refused::Engine(Refusal::PeerAlive) => {
            "use move or standby; takeover-anyway is for a peer that you know to be dead"
        }
        Refused::Engine(Refusal::Untouched) => {
            "run `kodo maintenance off` or `kodo manage GROUP`, then try again"
        }
        Refused::Engine(Refusal::Blocked) => {
            "fix what could not be stopped there, then run `kodo cleanup GROUP`"
        }
        Refused::Engine(Refusal::Full) => "enable a drained server, or apply `weight = 0` instead",
        Refused::Engine(Refusal::NotNow) => "send it to another node",
        Refused::Engine(Refusal::NotStaged(_)) => {
            "POST it to /v1/file of every node first, as `kodo apply` does"
        }
        Refused::Engine(Refusal::Frozen) => {
            "finish an interrupted `kodo update` by running it again; otherwise run `kodo apply` \
             with the right file"
        }
    }
}
