//! The channel to the proxy helper, which stores, installs and reports for this process.

use std::sync::Arc;
use std::time::Duration;

use kodo_api::AcmeCertificate;
use kodo_processes::channel::{Channel, DATAGRAM, memory};
use kodo_processes::proxy::{DesiredState, ToAcme};
use kodo_settings::acme::WantedCertificate;
use kodo_transport::tls::Validity;
use x509_parser::pem::parse_x509_pem;

use crate::state::State;
use crate::{AcmeContext, Result, SharedState, now};

/// Interval at which the report follows the clock.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Handles the helper's messages, and sends it a new [`DesiredState`] whenever that changes. Runs
/// until the channel fails. Nothing is sent before the helper's first message, which has the state
/// of the previous ACME process.
pub(crate) async fn exchange_messages(node: Arc<AcmeContext>, helper: Channel) -> Result<()> {
    let mut buffer = vec![0; DATAGRAM];
    let mut changes = node.known.subscribe();
    let mut sent = None;
    loop {
        tokio::select! {
            received = helper.recv(&mut buffer) => {
                handle_message(&node, kodo_processes::channel::decode(received?.ok_or("the proxy helper is gone")?.0).ok());
            }
            _ = tokio::time::timeout(REPORT_INTERVAL, changes.changed()), if sent.is_some() => {}
        }
        let known = changes.borrow_and_update().clone();
        let desired = desired_state(&node, &known);
        if sent.as_ref() != Some(&desired) {
            helper.send_with(&[0], &memory::encode(&desired)?).await?;
            node.change(|known| known.revision += 1);
            sent = Some(desired);
        }
    }
}

/// Applies a message from the helper. `None` is a message that could not be decoded.
fn handle_message(node: &AcmeContext, message: Option<ToAcme>) {
    if let Some(ToAcme::Renew(proxy)) = &message {
        node.force_renewal(proxy);
    }
    node.change(|known| match message {
        Some(ToAcme::State(sealed)) => {
            known.state.merge(State::open(&node.setup.keys, &sealed).unwrap_or_default());
        }
        Some(ToAcme::Facts(facts)) => {
            known.theirs.retain(|peer, _| facts.peers.contains(peer));
            known.facts = facts;
        }
        Some(ToAcme::Renew(_)) | None => {}
    });
}

/// What the helper is to store, install in HAProxy and report, given the current state.
fn desired_state(node: &AcmeContext, known: &SharedState) -> DesiredState {
    let issued = known
        .state
        .records
        .iter()
        .filter_map(|(proxy, record)| Some((proxy.clone(), record.issued.clone()?.pem)));
    DesiredState {
        // An empty state must not replace a stored one whose key comes with a later cluster file.
        state: if known.state == State::default() {
            Vec::new()
        } else {
            known.state.seal(&node.setup.keys[0])
        },
        thumbprint: known.thumbprint.clone(),
        certificates: issued.collect(),
        report: node
            .setup
            .wanted
            .iter()
            .map(|wanted| certificate_status(node, known, wanted))
            .collect(),
    }
}

/// The status of one proxy's certificate, as the API shows it.
fn certificate_status(
    node: &AcmeContext,
    known: &SharedState,
    wanted: &WantedCertificate,
) -> AcmeCertificate {
    let record = known.state.record(&wanted.proxy);
    let subject = node.subject(wanted);
    let issued = record.issued.as_ref();
    let is_due = node.due_at(known, wanted) <= now();
    let pem =
        issued.and_then(|issued| parse_x509_pem(issued.pem.as_bytes()).ok()).map(|(_, pem)| pem);
    let certificate = pem.as_ref().and_then(|pem| pem.parse_x509().ok());
    let expiry = issued
        .and_then(|issued| Validity { from: issued.from, until: issued.until }.due())
        .map(|days| format!("it {}", kodo_api::expiry(days)));
    let failure = record
        .attempt
        .error
        .as_ref()
        .filter(|_| is_due)
        .map(|why| format!("its order failed: {why}"));
    let problems: Vec<_> =
        [expiry, failure, known.facts.trouble.clone()].into_iter().flatten().collect();
    let lacks_certificate = |peer: &&String| {
        known
            .theirs
            .get(*peer)
            .is_none_or(|theirs| theirs.record(&wanted.proxy).issued != record.issued)
    };
    AcmeCertificate {
        proxy: wanted.proxy.clone(),
        names: wanted.names.clone(),
        issuer: certificate
            .as_ref()
            .map(|certificate| format!("{:.200}", certificate.issuer().to_string())),
        serial: certificate
            .as_ref()
            .map(|certificate| format!("{:.64}", certificate.serial.to_str_radix(16))),
        next_order: Some(node.next_order(known, wanted)),
        expires: issued.map(|issued| issued.until),
        failed_orders: record.attempt.failures,
        problem: (!problems.is_empty()).then(|| problems.join("; ")),
        pending: match issued {
            Some(issued) if issued.subject == subject && node.due_at(known, wanted) == i64::MIN => Some(
                "it is being replaced, after a command, a key rotation or the authority's advice"
                    .to_owned(),
            ),
            Some(issued) if issued.subject == subject => node.live_peers(known).find(lacks_certificate).map(|peer| {
                format!(
                    "{peer} lacks it; if that lasts, open TCP port {} between the nodes",
                    kodo_settings::acme::PORT
                )
            }),
            _ => Some("none has been issued for its names yet".to_owned()),
        },
    }
}
