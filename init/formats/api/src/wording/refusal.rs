//! Reasons why a node refuses a request, each with one text and the next step for the operator.

use kodo_engine::NodeId;
use kodo_engine::surface::Refusal;
use kodo_node::io::RequestRefusal;

use crate::{Error, ErrorCode, FileRefused};

impl Error {
    /// An answer with these texts.
    pub fn new(code: ErrorCode, error: impl Into<String>, hint: impl Into<String>) -> Error {
        Error { code: Some(code), error: error.into(), hint: hint.into() }
    }

    /// The refusal to switch to a file that a member has not staged yet.
    #[must_use]
    pub fn not_staged(node: &str) -> Error {
        Error::refused(RequestRefusal::Engine(Refusal::NotStaged(NodeId(0))), node)
    }

    fn refused(refused: RequestRefusal, member: &str) -> Error {
        let code = match refused {
            RequestRefusal::DrillsForbidden => ErrorCode::Forbidden,
            RequestRefusal::Engine(Refusal::Unknown) => ErrorCode::NotFound,
            RequestRefusal::Engine(Refusal::NotMember) => ErrorCode::NotMember,
            RequestRefusal::Engine(Refusal::NotEligible) => ErrorCode::NotEligible,
            RequestRefusal::Engine(Refusal::Untouched) => ErrorCode::Unmanaged,
            RequestRefusal::Engine(Refusal::NotStaged(_)) => ErrorCode::NotStaged,
            RequestRefusal::Engine(Refusal::Frozen) => ErrorCode::FilesDiffer,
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

impl From<RequestRefusal> for Error {
    fn from(refused: RequestRefusal) -> Error {
        Error::refused(refused, "a member")
    }
}

/// The next step after a refusal. The node's log has the same reason, without this.
fn hint(refused: RequestRefusal) -> &'static str {
    match refused {
        RequestRefusal::NothingToReload => {
            "wait until `kodo status` shows the service as started, and send it to that node; if the \
             `[[service]]` has no `reload_signal`, add one"
        }
        RequestRefusal::NothingToRestart => {
            "`kodo status` shows the services of each group, and their node"
        }
        RequestRefusal::Promoted => "`kodo move` its group to another node, then restart it here",
        RequestRefusal::DrillsForbidden => {
            "set drills = true under [cluster] in the cluster file and `kodo apply` it"
        }
        RequestRefusal::Engine(Refusal::Unknown) => "check the names in `kodo status`",
        RequestRefusal::Engine(Refusal::NotMember) => {
            "wait until the status shows it as standby or active, or choose another node"
        }
        RequestRefusal::Engine(Refusal::NotEligible) => {
            "run `kodo online NODE` or `kodo cleanup GROUP`, or wait until the status shows the \
             instance or replica as ready; then try again"
        }
        RequestRefusal::Engine(Refusal::PeerAlive) => {
            "use move or standby; takeover-anyway is for a peer that you know to be dead"
        }
        RequestRefusal::Engine(Refusal::Untouched) => {
            "run `kodo maintenance off` or `kodo manage GROUP`, then try again"
        }
        RequestRefusal::Engine(Refusal::Blocked) => {
            "fix what could not be stopped there, then run `kodo cleanup GROUP`"
        }
        RequestRefusal::Engine(Refusal::Full) => {
            "enable a drained server, or apply `weight = 0` instead"
        }
        RequestRefusal::Engine(Refusal::NotNow) => "send it to another node",
        RequestRefusal::Engine(Refusal::NotStaged(_)) => {
            "POST it to /v1/file of every node first, as `kodo apply` does"
        }
        RequestRefusal::Engine(Refusal::Frozen) => {
            "finish an interrupted `kodo update` by running it again; otherwise run `kodo apply` \
             with the right file"
        }
    }
}
