//! Alerts as plain-text mail, by SMTP. Each recipient is accepted, refused or retried by itself.

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use kodo_api::EventKind;
use kodo_settings::monitoring::{Mail, MailTls, TrustedAuthorities};
use lettre::Message;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{
    Certificate, CertificateStore, SmtpConnection, TlsParameters,
};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{self, commands};

use crate::alert::Alert;
use crate::outbox::{DeliveryReceipt, Failure, Retry};
use crate::{limits, net, text};

/// Mails the alert to the recipients that are not in `alert.settled`. If the server refuses some,
/// sets `settled` to all but the deferred recipients, so that a retry goes only to those.
pub(crate) fn send(mail: &Mail, alert: &mut Alert) -> Result<DeliveryReceipt, Failure> {
    let message = build_message(mail, alert).map_err(Failure::permanent)?;
    let tls = tls_parameters(mail).map_err(Failure::permanent)?;
    let timeout = if alert.event.kind == EventKind::AlertTest {
        limits::SMTP_TEST_TIMEOUT
    } else {
        limits::SMTP_TIMEOUT
    };
    let failed = |error: smtp::Error| Failure {
        why: format!("{}: {error}", mail.server),
        retry: if error.is_permanent() { Retry::Never } else { Retry::InOrder },
    };
    // The long timeout also applies to the connection.
    let address = net::reachable_address(&mail.server)
        .map_err(|why| Failure::temporary(net::describe(&mail.server, &why)))?;
    let mut connection =
        connect(mail, address, &alert.event.node, &tls, timeout).map_err(failed)?;
    let result = transfer(&mut connection, &message, &alert.settled, timeout);
    // Nothing depends on the answer to QUIT.
    let _ = connection.set_timeout(Some(limits::NETWORK_TIMEOUT));
    connection.abort();
    let refused = result.map_err(failed)?;
    let Some((_, first)) = refused.first() else {
        return Ok(DeliveryReceipt::Accepted(mail.server.clone()));
    };
    let is_deferred =
        |to: &String| refused.iter().any(|(recipient, why)| recipient == to && why.is_transient());
    alert.settled = mail.to.iter().filter(|to| !is_deferred(to)).cloned().collect();
    let names: Vec<&str> = refused.iter().map(|(to, _)| to.as_str()).collect();
    let only = if names.len() < mail.to.len() { "only " } else { "" };
    Err(Failure {
        why: format!("{} refused {only}{}: {first}", mail.server, names.join(", ")),
        retry: if mail.to.iter().any(is_deferred) { Retry::AfterOthers } else { Retry::Never },
    })
}

/// Runs one mail transaction for the recipients that are not in `settled`. Returns those that the
/// server refused, each with its error.
fn transfer(
    connection: &mut SmtpConnection,
    message: &Message,
    settled: &[String],
    timeout: Duration,
) -> Result<Vec<(String, smtp::Error)>, smtp::Error> {
    let envelope = message.envelope();
    let mut refused = Vec::new();
    let mut has_recipient = false;
    connection.command(commands::Mail::new(envelope.from().cloned(), Vec::new()))?;
    for to in envelope.to().iter().filter(|to| !settled.contains(&to.to_string())) {
        match connection.command(commands::Rcpt::new(to.clone(), Vec::new())) {
            Ok(_) => has_recipient = true,
            Err(error) if error.status().is_some() => refused.push((to.to_string(), error)),
            Err(error) => return Err(error),
        }
    }
    if has_recipient {
        connection.command(commands::Data)?;
        // If this fails, the shorter time stays.
        let _ = connection.set_timeout(Some(2 * timeout));
        connection.message(&message.formatted())?;
    }
    Ok(refused)
}

/// The domain of the sender's address.
fn domain(mail: &Mail) -> &str {
    mail.from.rsplit('@').next().unwrap_or_default()
}

fn build_message(mail: &Mail, alert: &Alert) -> Result<Message, Box<dyn Error>> {
    let mut builder = Message::builder()
        .from(mail.from.parse()?)
        .subject(text::cut(&alert.summary(), limits::SUBJECT))
        .message_id(Some(format!("<{}.{}@{}>", alert.id(), mail.name, domain(mail))))
        .header(ContentType::TEXT_PLAIN);
    for to in &mail.to {
        builder = builder.to(to.parse()?);
    }
    let mut body = format!(
        "{}\n\nCluster:  {}\nNode:     {}\nKind:     {}\nSeverity: {}\n\n",
        text::line(&alert.event.text),
        alert.cluster,
        alert.event.node,
        alert.kind(),
        alert.severity.word(),
    );
    for event in &alert.events {
        body += &format!("{}  {}\n", text::timestamp(event.time_ms), text::line(&event.text));
    }
    Ok(builder.body(body)?)
}

/// The TLS settings for the mail server: its name, and the authorities to trust.
fn tls_parameters(mail: &Mail) -> Result<TlsParameters, smtp::Error> {
    let parameters = TlsParameters::builder(mail.server.host.clone());
    match &mail.trust {
        TrustedAuthorities::Public => parameters,
        TrustedAuthorities::Only(pem) => parameters
            .certificate_store(CertificateStore::None)
            .add_root_certificate(Certificate::from_pem(pem.as_bytes())?),
    }
    .build()
}

/// Connects to the mail server, starts TLS and logs in, as far as that is configured.
fn connect(
    mail: &Mail,
    server: SocketAddr,
    node: &str,
    tls: &TlsParameters,
    timeout: Duration,
) -> Result<SmtpConnection, smtp::Error> {
    let hello = ClientId::Domain(format!("{}.{}", node.replace('_', "-"), domain(mail)));
    let wrapper = (mail.tls == MailTls::Implicit).then_some(tls);
    let mut connection = SmtpConnection::connect(server, Some(timeout), &hello, wrapper, None)?;
    if mail.tls == MailTls::StartTls {
        connection.starttls(tls, &hello)?;
    }
    if let Some((user, password)) = &mail.login {
        connection.auth(
            DEFAULT_MECHANISMS,
            &Credentials::new(user.clone(), password.expose().to_owned()),
        )?;
    }
    Ok(connection)
}
