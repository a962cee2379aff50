//! Logs once a day each certificate that is due for renewal. That event becomes an alert.

use std::collections::BTreeMap;
use std::sync::Arc;

use kodo_api::{API_CERTIFICATE, EventKind, certificate_concern};
use kodo_engine::surface::Level;
use kodo_node::fact::LogClass;
use tokio::time::sleep;

use crate::app::App;
use crate::limits;

/// Logs each certificate that is due for renewal whenever its days left change: the API's own, and
/// those that health checks have seen. Runs forever.
pub(crate) async fn watch(app: Arc<App>) {
    let mut logged = BTreeMap::new();
    while app.config().boot != 0 {
        sleep(limits::EXPIRY).await;
        let applied = app.node.facts().active.as_ref().and_then(|active| active.applied.clone());
        let mut due = applied.unwrap_or_default().certificates;
        let own = app.tls().and_then(|tls| tls.validity.due());
        due.extend(own.map(|days| (API_CERTIFICATE.to_owned(), days)));
        for (name, days) in due.iter().filter(|(name, days)| logged.get(*name) != Some(*days)) {
            let text = certificate_concern(name, &app.config().node, *days);
            let level = if *days < kodo_api::CRITICAL_DAYS { Level::Alert } else { Level::Warn };
            app.node.note(LogClass::new(level, EventKind::CertificateExpiry, name), &text).await;
        }
        logged = due;
    }
}
