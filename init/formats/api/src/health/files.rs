//! The problems of applied files and of certificates.

use crate::expiry;
use crate::{API_CERTIFICATE, AcmeCertificate, Applied, Install, Problem, Reason, Status, Storage};

impl Applied {
    /// The problems with installing and storing the applied files, and with expiring certificates.
    /// `node` is the node's name for the messages.
    pub(crate) fn concerns(&self, node: &str) -> Vec<Problem> {
        let text = match self.install {
            Install::Done => None,
            Install::Working => Some(format!(
                "{node} is loading the applied `files` ({} MB so far); its services start afterwards",
                self.progress >> 20
            )),
            Install::Missing => Some(format!(
                "{node} has older `files` or versions than were applied, and is fetching them from another node \
                 ({} MB so far); if none has them, run `kodo apply` again",
                self.progress >> 20
            )),
            Install::Failed => {
                Some(format!("{node} cannot install the applied `files`: {}", self.install_error))
            }
        };
        let reason = if self.install == Install::Failed {
            Reason::FilesFailed
        } else {
            Reason::FilesLoading
        };
        let mut all: Vec<_> = text.map(|text| reason.of("", text)).into_iter().collect();
        if self.storage == Storage::Failed {
            let why = &self.storage_error;
            all.push(Reason::FilesFailed.of(
                "",
                format!("{node} does not keep the last `kodo apply` through a power loss: {why}"),
            ));
        }
        for (service, days) in &self.certificates {
            all.push(
                Reason::of_certificate(*days)
                    .of(service, certificate_concern(service, node, *days)),
            );
        }
        all
    }
}

/// The warning for a certificate that is due for renewal and has `days` left. `of` names its owner:
/// a service, or the API.
#[must_use]
pub fn certificate_concern(of: &str, node: &str, days: i64) -> String {
    let advice = match of {
        API_CERTIFICATE => "`kodo apply` renews it, or explains why it cannot",
        _ => "renew it, then `kodo apply`",
    };
    format!("the certificate of {of} on {node} {}: {advice}", expiry(days))
}

impl AcmeCertificate {
    /// Whether no certificate has been issued, or it expires within the critical number of days.
    /// `now` is in seconds since 1970.
    #[must_use]
    pub fn is_critical(&self, now: i64) -> bool {
        self.expires.is_none_or(|expires| (expires - now).div_euclid(86_400) < crate::CRITICAL_DAYS)
    }

    /// A sentence about the certificate's problem or pending work; `None` if it has neither.
    #[must_use]
    pub fn concern(&self) -> Option<String> {
        Some(format!(
            "certificate of {}: {}",
            self.proxy,
            self.problem.as_ref().or(self.pending.as_ref())?
        ))
    }
}

/// Adds the problems of the ACME certificates and of the API's certificate.
pub(super) fn check_certificates(status: &Status, concerns: &mut Vec<Problem>) {
    let now = status.clock.as_ref().map_or(0, |clock| (clock.time_ms / 1000).cast_signed());
    for certificate in &status.acme {
        let reason = if certificate.is_critical(now) {
            Reason::CertificateEnding
        } else {
            Reason::Certificate
        };
        concerns.extend(certificate.concern().map(|text| reason.of(&certificate.proxy, text)));
    }
    if let Some(days) = status.certificate_days.filter(|_| status.certificate_due) {
        let text = crate::certificate_concern(crate::API_CERTIFICATE, &status.node, days);
        concerns.push(Reason::of_certificate(days).of(crate::API_CERTIFICATE, text));
    }
}
