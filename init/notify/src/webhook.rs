//! Alerts as an HTTP POST with a JSON body. Redirects are not followed: the URL is a secret.

use std::io;
use std::time::Instant;

use kodo_config::monitoring::{Webhook, WebhookFormat};

use crate::alert::Alert;
use crate::net::{self, Stream};
use crate::outbox::{Failure, Retry, Sent};
use crate::{body, limits};

pub(crate) fn send(hook: &Webhook, alert: &Alert) -> Result<Sent, Failure> {
    let status = post(hook, &body::of(hook, alert).to_string());
    let status = status.map_err(|error| Failure::temporary(net::describe(&hook.server, &error)))?;
    match (hook.format, status) {
        // These answers come before the message is posted.
        (WebhookFormat::Teams, 202) | (WebhookFormat::Discord, 204) => {
            Ok(Sent::Unconfirmed(hook.server.clone()))
        }
        (_, 200..300) => Ok(Sent::Accepted(hook.server.clone())),
        _ => Err(Failure {
            why: format!("{}: HTTP status {status}", hook.server),
            retry: if matches!(status, 408 | 429 | 500..) { Retry::InOrder } else { Retry::Never },
        }),
    }
}

/// Returns the status of the answer.
fn post(hook: &Webhook, body: &str) -> io::Result<u16> {
    let mut stream = Stream::connect(&hook.server, hook.tls.as_ref())?;
    let server = hook.server.to_string();
    let host = server.strip_suffix(if hook.tls.is_some() { ":443" } else { ":80" });
    let token = hook.token.as_ref().filter(|_| hook.format != WebhookFormat::PagerDuty);
    let token = token.map(|token| format!("Authorization: Bearer {}\r\n", token.0));
    let request = format!(
        "POST {} HTTP/1.1\r\nHost: {}\r\nUser-Agent: kodo\r\nConnection: close\r\n{}\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        hook.path.0,
        host.unwrap_or(&server),
        token.unwrap_or_default(),
        body.len(),
    );
    stream.send(request.as_bytes())?;
    status(&mut stream)
}

fn status(stream: &mut Stream) -> io::Result<u16> {
    let deadline = Instant::now() + limits::NETWORK_TIMEOUT;
    let (mut head, mut filled) = (vec![0; limits::HTTP_HEAD], 0);
    let not_http = || io::Error::other("the answer is not HTTP");
    while Instant::now() < deadline {
        let mut headers = [httparse::EMPTY_HEADER; 16];
        let mut response = httparse::Response::new(&mut headers);
        match (response.parse(&head[..filled]), response.code) {
            (_, Some(status @ 200..)) => return Ok(status),
            // An interim answer precedes the real one.
            (Ok(httparse::Status::Complete(length)), _) => {
                head.copy_within(length..filled, 0);
                filled -= length;
            }
            (Ok(httparse::Status::Partial), _) => match stream.read(&mut head[filled..])? {
                0 => return Err(not_http()),
                read => filled += read,
            },
            (Err(_), _) => return Err(not_http()),
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
