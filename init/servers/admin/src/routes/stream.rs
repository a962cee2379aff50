//! Relays the [stream](kodo_processes::streams) of another process to a client, one part at a time.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use axum::extract::FromRequestParts;
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use hyper::body::Frame;
use kodo_api::ErrorCode;
use kodo_processes::Process;
use kodo_processes::admin::FromAdmin;
use kodo_processes::channel::{Channel, DATAGRAM};
use kodo_processes::streams::{PART, StreamReply};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::app::App;
use crate::http::access::AuthenticatedUser;
use crate::http::gate::RequestSender;
use crate::http::reply::Failure;
use crate::{Token, limits};

/// The client of a stream, with a valid token.
pub(crate) struct StreamClient {
    pub(crate) app: Arc<App>,
    pub(crate) token: Token,
    /// It goes to the process with the task.
    pub(crate) attached: Option<OwnedFd>,
    peer: RequestSender,
}

impl FromRequestParts<Arc<App>> for StreamClient {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        app: &Arc<App>,
    ) -> Result<StreamClient, Failure> {
        let AuthenticatedUser(token) = AuthenticatedUser::from_request_parts(parts, app).await?;
        let peer = parts
            .extensions
            .get::<RequestSender>()
            .cloned()
            .ok_or_else(Failure::unexpected_reply)?;
        Ok(StreamClient { app: Arc::clone(app), token, attached: None, peer })
    }
}

/// A response body that yields the parts of a stream as they arrive.
struct RelayedBody(mpsc::Receiver<Bytes>);

impl hyper::body::Body for RelayedBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.poll_recv(context).map(|part| part.map(|part| Ok(Frame::data(part))))
    }
}

impl StreamClient {
    /// Has a process carry out a task, and answers with its stream.
    pub(crate) async fn stream_from(
        self,
        process: Process,
        task: &impl Serialize,
        content_type: &'static str,
    ) -> Result<Response, Failure> {
        let began = Instant::now();
        let mut is_busy = false;
        while let Ok(offered) =
            timeout_at(began + limits::STREAM_START, self.offer(process, task)).await
        {
            match offered {
                Ok((StreamReply::Accepted, channel)) => {
                    let (parts, body) = mpsc::channel(1);
                    let limit = if process == Process::Run {
                        kodo_api::LONGEST_RUN
                    } else {
                        kodo_api::LONGEST_STREAM
                    };
                    tokio::spawn(timeout(limit, self.relay(channel, parts)));
                    return Ok((
                        [(header::CONTENT_TYPE, content_type)],
                        Body::new(RelayedBody(body)),
                    )
                        .into_response());
                }
                Ok((StreamReply::Refused(why), _)) => {
                    return Err(Failure::new(ErrorCode::Invalid, why, "see `kodo log --kernel`"));
                }
                Ok((StreamReply::WrongKey, _)) => {
                    let why = "the request is not sealed with this cluster's key";
                    return Err(Failure::new(
                        ErrorCode::Forbidden,
                        why,
                        "pass --cluster FILE with the same cluster key that the nodes use",
                    ));
                }
                Ok((StreamReply::Busy, _)) => is_busy = true,
                Err(_) => {}
            }
            if began.elapsed() >= limits::STREAM_OFFERS {
                break;
            }
            sleep(limits::STREAM_RETRY).await;
        }
        let name = process.name();
        let job = process.spec().job;
        Err(if is_busy {
            Failure::new(
                ErrorCode::Conflict,
                format!("the node cannot {job} now: earlier requests for that still run"),
                "end those, or wait for them; `kodo log` names the operator of a capture",
            )
        } else {
            Failure::new(
                ErrorCode::Unavailable,
                format!("the node cannot {job}: its {name} process has not started in time"),
                "the node may be overloaded: try again",
            )
        })
    }

    /// Sends `task` to `process` over a new channel. Returns the process's first reply, which says
    /// whether it accepts, and the channel. Fails if the process is just exiting.
    async fn offer(
        &self,
        process: Process,
        task: &impl Serialize,
    ) -> io::Result<(StreamReply, Channel)> {
        let (near, far) = kodo_sys::seqpacket::pair()?;
        let mut buffer = vec![0; DATAGRAM];
        let channel = Channel::new(near.into())?;
        let task = kodo_processes::channel::encode(task, &mut buffer)?;
        match &self.attached {
            Some(attached) => channel.send_with(task, attached).await?,
            None => channel.send(task).await?,
        }
        self.app.node.send_with_descriptor(&FromAdmin::Stream(process), far.into()).await?;
        let (begin, _) = channel.recv(&mut buffer).await?.ok_or(io::ErrorKind::BrokenPipe)?;
        Ok((kodo_processes::channel::decode(begin)?, channel))
    }

    /// Forwards each message from `channel` to `parts`, until the stream ends, the client
    /// disconnects or its token is revoked. Always returns `None`: the type only allows `?`.
    async fn relay(mut self, channel: Channel, parts: mpsc::Sender<Bytes>) -> Option<()> {
        self.attached = None;
        let mut buffer = vec![0; PART];
        while self.app.config().tokens.contains(&self.token) {
            let (part, _) = tokio::select! {
                received = channel.recv(&mut buffer) => received.ok()??,
                () = parts.closed() => break,
            };
            parts.send(Bytes::copy_from_slice(part)).await.ok()?;
            self.peer.is_streaming.store(true, Ordering::Relaxed);
        }
        None
    }
}
