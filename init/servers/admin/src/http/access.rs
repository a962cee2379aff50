//! Who may use a route: the extractors that check a request's token and its role.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Method, header};
use kodo_api::ErrorCode;
use kodo_settings::admin::{TlsMode, TokenRole};
use sha2::{Digest as _, Sha256};
use tokio::time::sleep;

use crate::app::App;
use crate::events::ClientFault;
use crate::http::gate::{RequestSender, Transport};
use crate::http::reply::Failure;
use crate::http::{auth, content_length, members};
use crate::lock::lock;
use crate::{Name, Token, limits};

/// A person or program with a valid token. A viewer passes only with `GET`, so no route can forget
/// to check the role. The token is checked before the body is read.
pub(crate) struct Operator(pub(crate) Name);

/// The same, with the token's role.
pub(crate) struct AuthenticatedUser(pub(crate) Token);

/// Another node of this cluster.
pub(crate) struct AuthenticatedNode;

/// An operator, or another node of this cluster.
pub(crate) struct OperatorOrMember;

impl FromRequestParts<Arc<App>> for AuthenticatedUser {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        app: &Arc<App>,
    ) -> Result<AuthenticatedUser, Failure> {
        let config = app.config();
        let is_local = parts.extensions.get() == Some(&Transport::Local);
        let tokens = if is_local { config.local_token.as_slice() } else { &config.tokens };
        identify(app, parts, tokens).await.map(AuthenticatedUser)
    }
}

impl FromRequestParts<Arc<App>> for Operator {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Operator, Failure> {
        AuthenticatedUser::from_request_parts(parts, app)
            .await
            .map(|AuthenticatedUser(token)| Operator(token.name))
    }
}

impl FromRequestParts<Arc<App>> for AuthenticatedNode {
    type Rejection = Failure;

    async fn from_request_parts(
        parts: &mut Parts,
        app: &Arc<App>,
    ) -> Result<AuthenticatedNode, Failure> {
        admit_member(app, parts, &[]).await.map(|()| AuthenticatedNode)
    }
}

impl FromRequestParts<Arc<App>> for OperatorOrMember {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Failure> {
        let config = app.config();
        // The route is open to plain HTTP only for the nodes.
        let is_exposed =
            config.tls == TlsMode::Required && parts.extensions.get() == Some(&Transport::Plain);
        admit_member(app, parts, if is_exposed { &[] } else { &config.tokens })
            .await
            .map(|()| OperatorOrMember)
    }
}

/// Admits another node, or the holder of one of the `tokens`.
async fn admit_member(app: &App, parts: &Parts, tokens: &[Token]) -> Result<(), Failure> {
    let config = app.config();
    let reads = parts.method == Method::GET;
    let is_small =
        reads || content_length(&parts.headers).is_some_and(|length| length <= limits::MEMBER_BODY);
    if is_small && members::is_signed(&config, parts) {
        parts.extensions.get().into_iter().for_each(RequestSender::mark_as_operator);
        return Ok(());
    }
    // Releases before 0.5.0 send a fixed token in clear text, so others may know it. It may always
    // read, because the answers are sealed or not secret. It may write only until all other nodes
    // are known to sign their requests.
    let is_needed = reads
        || !config.others.nodes.iter().all(|(name, _)| lock(&app.reports).signs_requests(name));
    let fixed = config.others.tokens.iter().filter(|_| is_small && is_needed).map(|secret| Token {
        name: Name::new(),
        sha256: Sha256::digest(secret.expose()).into(),
        role: TokenRole::Operator,
    });
    identify(app, parts, &fixed.chain(tokens.iter().cloned()).collect::<Vec<_>>()).await.map(drop)
}

/// The token of a request, if it is one of these and its role allows the method.
async fn identify(app: &App, parts: &Parts, tokens: &[Token]) -> Result<Token, Failure> {
    // The code that accepts connections puts it there.
    let peer = parts.extensions.get::<RequestSender>().ok_or_else(Failure::unexpected_reply)?;
    let presented = parts.headers.get(header::AUTHORIZATION);
    let Some(presented) = presented.and_then(|header| auth::bearer(header.to_str().ok()?)) else {
        return Err(Failure::new(
            ErrorCode::Unauthorized,
            "no token was presented",
            "send Authorization: Bearer TOKEN; `kodo --token-file FILE` or KODO_TOKEN does it",
        ));
    };
    let Some(token) = auth::identify(tokens, presented) else {
        app.events.record(ClientFault::WrongToken, peer.address);
        sleep(limits::WRONG_TOKEN).await;
        return Err(Failure::new(
            ErrorCode::Unauthorized,
            "this token is not known to this node",
            "a node accepts the tokens of the cluster file that it runs",
        ));
    };
    peer.mark_as_operator();
    if token.role == TokenRole::Viewer && !matches!(parts.method, Method::GET | Method::HEAD) {
        return Err(Failure::new(
            ErrorCode::Forbidden,
            format!("the token of {} is a viewer's, which can change nothing", token.name),
            "use an operator's token",
        ));
    }
    Ok(token.clone())
}
