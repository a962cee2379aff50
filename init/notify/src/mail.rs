//! Alerts as plain-text mail, by SMTP.

use std::error::Error;

use kodo_config::monitoring::{Mail, MailTls, Trust};
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::{Message, SmtpTransport, Transport as _};

use crate::alert::Alert;
use crate::outbox::{Failure, Sent};
use crate::{limits, text};

pub(crate) fn send(mail: &Mail, alert: &Alert) -> Result<Sent, Failure> {
    let message = message(mail, alert).map_err(Failure::permanent)?;
    let transport = transport(mail, &alert.event.node).map_err(Failure::permanent)?;
    transport.send(&message).map(|_| Sent::Accepted(mail.server.clone())).map_err(|error| Failure {
        why: format!("{}: {error}", mail.server),
        permanent: error.is_permanent(),
    })
}

fn domain(mail: &Mail) -> &str {
    mail.from.rsplit('@').next().unwrap_or_default()
}

fn message(mail: &Mail, alert: &Alert) -> Result<Message, Box<dyn Error>> {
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

fn transport(mail: &Mail, node: &str) -> Result<SmtpTransport, Box<dyn Error>> {
    let parameters = TlsParameters::builder(mail.server.host.clone());
    let parameters = match &mail.trust {
        Trust::Public => parameters,
        Trust::Only(pem) => parameters
            .certificate_store(CertificateStore::None)
            .add_root_certificate(Certificate::from_pem(pem.as_bytes())?),
    };
    let tls = match mail.tls {
        MailTls::None => Tls::None,
        MailTls::StartTls => Tls::Required(parameters.build()?),
        MailTls::Implicit => Tls::Wrapper(parameters.build()?),
    };
    // This builder is "dangerous" only until `tls` is set.
    let mut builder = SmtpTransport::builder_dangerous(&mail.server.host)
        .port(mail.server.port)
        .tls(tls)
        .hello_name(ClientId::Domain(format!("{}.{}", node.replace('_', "-"), domain(mail))))
        .timeout(Some(limits::SMTP_TIMEOUT));
    if let Some((user, password)) = &mail.login {
        builder = builder.credentials(Credentials::new(user.clone(), password.0.clone()));
    }
    Ok(builder.build())
}
