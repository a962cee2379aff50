//! Talks to the certificate authority: instant-acme, over the node's own HTTP client.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, Key, NewOrder, OrderStatus, RetryPolicy,
};
use kodo_http::{Bytes, End, Request, header};
use kodo_settings::monitoring::Trust;
use kodo_tls::Identity;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::state::{PEM, WEEK};
use crate::{Result, now};

/// Bytes of an answer, and the time for it.
const ANSWER: usize = 256 << 10;
const PATIENCE: Duration = Duration::from_secs(30);
/// The time for the authority to verify the names, and again to issue the certificate.
const POLLING: RetryPolicy =
    RetryPolicy::new().initial_delay(Duration::from_secs(2)).timeout(Duration::from_secs(180));

#[derive(Clone)]
pub(crate) struct Client {
    tls: TlsConnector,
    /// The time before which the authority wants no new attempt.
    pub(crate) retry_at: Arc<AtomicI64>,
}

/// A new private key for an account.
pub(crate) fn new_key() -> Result<Vec<u8>> {
    Ok(Key::generate_pkcs8()?.1.secret_pkcs8_der().to_vec())
}

/// The seconds that a `Retry-After` asks for.
fn wait(value: &str) -> Option<i64> {
    let date = || {
        httpdate::parse_http_date(value)
            .ok()?
            .duration_since(SystemTime::now())
            .ok()?
            .as_secs()
            .try_into()
            .ok()
    };
    Some(value.parse::<i64>().ok().or_else(date)?.clamp(0, WEEK))
}

impl Client {
    pub(crate) fn new(trust: &Trust) -> Result<Client> {
        let mut roots = RootCertStore::empty();
        match trust {
            Trust::Public => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
            Trust::Only(pem) => {
                _ = roots.add_parsable_certificates(
                    CertificateDer::pem_slice_iter(pem.as_bytes()).flatten(),
                );
            }
        }
        Ok(Client { tls: Arc::new(kodo_tls::verified(roots)?).into(), retry_at: Arc::default() })
    }

    /// Finds the account with this key, or creates it.
    pub(crate) async fn account(&self, directory: &str, key: Vec<u8>) -> Result<Account> {
        let key = PrivatePkcs8KeyDer::from(key);
        let key = (Key::from_pkcs8_der(key.clone_key())?, key.into());
        Ok(Account::builder_with_http(Box::new(self.clone()))
            .create_from_key(key, directory.to_owned())
            .await?
            .0)
    }

    async fn send(self, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse> {
        let (mut head, body) = request.into_parts();
        let server = head.uri.authority().ok_or("a URL has no host")?.clone();
        head.uri = head.uri.path_and_query().map_or("/", |it| it.as_str()).parse()?;
        head.headers.insert(header::HOST, server.as_str().parse()?);
        head.headers.insert(header::USER_AGENT, "kodo".parse()?);
        let host = server.host().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, server.port_u16().unwrap_or(443))).await?;
        let stream = self.tls.connect(host.to_owned().try_into()?, stream).await?;
        let request = Request::from_parts(head, body.collect().await?.to_bytes());
        let answer = kodo_http::send(stream, request, ANSWER).await?;
        let asked =
            answer.head.headers.get(header::RETRY_AFTER).and_then(|it| wait(it.to_str().ok()?));
        if let Some(seconds) = asked.filter(|_| !answer.head.status.is_success()) {
            self.retry_at.store(now() + seconds, Ordering::Relaxed);
        }
        if answer.end != End::Complete {
            return Err("its answer is incomplete, or too long".into());
        }
        Ok(BytesResponse { parts: answer.head, body: Box::new(Bytes::from(answer.body)) })
    }
}

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = std::result::Result<BytesResponse, instant_acme::Error>> + Send>>
    {
        let host = request.uri().host().unwrap_or_default().to_owned();
        let sent = tokio::time::timeout(PATIENCE, self.clone().send(request));
        Box::pin(async move {
            sent.await
                .unwrap_or(Err("no answer in time".into()))
                .map_err(|why| instant_acme::Error::Other(format!("{host}: {why}").into()))
        })
    }
}

/// Orders a certificate with a new key. The proxy must answer challenges for this account.
pub(crate) async fn order(account: &Account, names: &[String]) -> Result<Identity> {
    let names = Vec::from_iter(names.iter().cloned().map(Identifier::Dns));
    let mut order = account.new_order(&NewOrder::new(&names)).await?;
    let mut all = order.authorizations();
    while let Some(mut one) = all.next().await.transpose()? {
        if one.status == AuthorizationStatus::Pending {
            one.challenge(ChallengeType::Http01)
                .ok_or("the authority does not offer HTTP-01")?
                .set_ready()
                .await?;
        }
    }
    if order.poll_ready(&POLLING).await? != OrderStatus::Ready {
        let mut all = order.authorizations();
        while let Some(mut one) = all.next().await.transpose()? {
            if let Some(problem) =
                one.refresh().await?.challenges.iter().find_map(|it| it.error.clone())
            {
                return Err(problem.into());
            }
        }
        return Err("the authority gives no reason".into());
    }
    let key = order.finalize().await?;
    let identity = Identity::read(&format!("{}\n{key}", order.poll_certificate(&POLLING).await?))?;
    if identity.pem().len() > PEM {
        return Err(format!("the chain is longer than {PEM} bytes").into());
    }
    Ok(identity)
}
