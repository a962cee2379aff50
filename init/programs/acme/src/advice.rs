//! Asks the authority when it wants each certificate replaced (ARI, RFC 9773). That is how it
//! announces a revocation.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::authority::Client;
use crate::state::{FIRST_WAIT, IssuedCertificate};
use crate::{AcmeContext, CHECK_INTERVAL, Result, now};

/// The longest time between two queries.
const MAX_QUERY_INTERVAL: i64 = 6 * 3600;

/// When to query the authority again, and when to replace the certificate.
#[derive(Clone, Copy)]
struct RenewalAdvice {
    ask_at: i64,
    replace_at: i64,
}

/// Queries the authority for the time at which to replace `issued`, and sets the time of the next
/// query. If the query fails, the replacement time of `last` is kept.
async fn fetch_advice(
    node: &AcmeContext,
    client: &Client,
    issued: &IssuedCertificate,
    last: RenewalAdvice,
) -> RenewalAdvice {
    // Without an answer, the certificate is renewed at its usual time.
    let Ok((window, pause)) = client.renewal_window(&node.setup, &issued.pem).await else {
        return RenewalAdvice { ask_at: now() + MAX_QUERY_INTERVAL, ..last };
    };
    // The time of issue spreads the clients over the window, and is the same on all nodes.
    let replace_at = window.start + issued.from.rem_euclid((window.end - window.start).max(1));
    RenewalAdvice {
        ask_at: now() + pause.as_secs().cast_signed().clamp(FIRST_WAIT, MAX_QUERY_INTERVAL),
        replace_at,
    }
}

/// Polls the authority for the certificates of the groups that are active on this node, and retires
/// each certificate at the advised time. Runs forever.
pub(crate) async fn follow(node: Arc<AcmeContext>) -> Result<()> {
    let client = Client::new(&node.setup.authority.trust)?;
    let mut known = BTreeMap::<&str, (String, RenewalAdvice)>::new();
    loop {
        for wanted in &node.setup.wanted {
            let record = node.known.borrow().state.record(&wanted.proxy);
            let is_here = node.known.borrow().facts.groups.contains(&wanted.group);
            let Some(issued) = record.issued_for(node.subject(wanted)).filter(|_| is_here) else {
                continue;
            };
            let mut advice = match known.get(&*wanted.proxy) {
                Some((pem, advice)) if *pem == issued.pem => *advice,
                // An authority that rejects each new certificate must not cause a flood of orders.
                Some(_) => {
                    RenewalAdvice { ask_at: now() + MAX_QUERY_INTERVAL, replace_at: i64::MAX }
                }
                None => RenewalAdvice { ask_at: 0, replace_at: i64::MAX },
            };
            if !(1..=MAX_QUERY_INTERVAL).contains(&(advice.ask_at - now())) {
                advice = fetch_advice(&node, &client, issued, advice).await;
            }
            if now() >= advice.replace_at {
                node.change(|known| known.state.origins.retire(issued.pem.as_bytes()));
            }
            known.insert(&wanted.proxy, (issued.pem.clone(), advice));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
