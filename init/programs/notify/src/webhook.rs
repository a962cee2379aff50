//! Alerts as an HTTP POST with a JSON body. Redirects are not followed: the URL is a secret.

use std::io;

use kodo_settings::monitoring::{Webhook, WebhookFormat};
use kodo_transport::http::{Request, header};
use tokio_rustls::TlsConnector;

use crate::alert::Alert;
use crate::outbox::{DeliveryReceipt, Failure, Retry};
use crate::{body, http, limits, net};

pub(crate) fn send(hook: &Webhook, alert: &Alert) -> Result<DeliveryReceipt, Failure> {
    let status = post(hook, &body::build(hook, alert).to_string());
    let status = status.map_err(|error| Failure::temporary(net::describe(&hook.server, &error)))?;
    match (hook.format, status) {
        // These answers come before the message is posted.
        (WebhookFormat::Teams, 202) | (WebhookFormat::Discord, 204) => {
            Ok(DeliveryReceipt::Unconfirmed(hook.server.clone()))
        }
        (_, 200..300) => Ok(DeliveryReceipt::Accepted(hook.server.clone())),
        _ => Err(Failure {
            why: format!("{}: HTTP status {status}", hook.server),
            retry: if matches!(status, 408 | 429 | 500..) { Retry::InOrder } else { Retry::Never },
        }),
    }
}

/// Returns the status of the answer.
fn post(hook: &Webhook, body: &str) -> io::Result<u16> {
    let socket = net::connect(&hook.server)?;
    socket.set_nonblocking(true)?;
    let server = hook.server.to_string();
    let host = server.strip_suffix(if hook.tls.is_some() { ":443" } else { ":80" });
    let token = hook.token.as_ref().filter(|_| hook.format != WebhookFormat::PagerDuty);
    // A URL must not have these characters, but the cluster file may.
    let path = hook
        .path
        .expose()
        .replace('"', "%22")
        .replace('<', "%3C")
        .replace('>', "%3E")
        .replace('`', "%60");
    let mut request = Request::post(path)
        .header(header::HOST, host.unwrap_or(&server))
        .header(header::USER_AGENT, "kodo")
        .header(header::CONNECTION, "close")
        .header(header::CONTENT_TYPE, "application/json");
    if let Some(token) = token {
        let scheme = if token.expose().starts_with("Basic ") { "" } else { "Bearer " };
        request = request.header(header::AUTHORIZATION, format!("{scheme}{}", token.expose()));
    }
    let request = request.body(body.to_owned()).map_err(io::Error::other)?;
    let answer = http::block_on_with_timeout(limits::NETWORK_TIMEOUT, async {
        let stream = tokio::net::TcpStream::from_std(socket)?;
        let Some(trust) = &hook.tls else {
            return Ok(kodo_transport::http::send(stream, request, 0).await);
        };
        let name = hook.server.host.clone().try_into().map_err(io::Error::other)?;
        let stream = TlsConnector::from(net::tls_config(trust)?).connect(name, stream).await?;
        Ok(kodo_transport::http::send(stream, request, 0).await)
    })?;
    match answer {
        Ok(answer) => Ok(answer.head.status.as_u16()),
        Err(error) if error.is_parse() => Err(io::Error::other("the answer is not HTTP")),
        Err(error) => Err(io::Error::other(error)),
    }
}
