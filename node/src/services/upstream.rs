//! The console's requests to Connect and SQL. Each blocks a thread of its own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use highwater_console::{Body, Reply, Settings, Upstream, UpstreamError};
use highwater_core::config::{BrokerConfig, Refusal, TlsConfig};
use highwater_fair_pool::{FairPool, Holder};
use highwater_http::Request;
use highwater_http_client::{Endpoint, FetchError};
use highwater_platform::{Kind, trust};
use highwater_rest::Task;
use tokio::sync::{mpsc, oneshot};

use super::platform::Directory;
use crate::tls::cluster::{Files, ManagedCertError};

/// The most requests of one user in progress to one program.
const REQUESTS_MAX: usize = 64;
/// How long a request to Connect may take.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long one to SQL may take, which ends a push query in a page that was forgotten.
const SQL_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long the head of a response may take.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
const CHUNK_BYTES: usize = 16 << 10;

/// Connect or SQL.
struct Program {
    location: Location,
    permits: FairPool,
}

enum Location {
    /// The operator's URLs.
    Configured(Endpoint),
    Joined(Members),
}

/// The members of one kind. Only the cluster's CA is trusted for them.
struct Members {
    kind: Kind,
    directory: Directory,
    files: Files,
    timeout: Duration,
    /// The client, after the URLs and the CA that it was made for.
    known: RefCell<Option<([String; 2], Endpoint)>>,
}

/// The body of a response, as the request's thread reads it.
struct Chunks(mpsc::Receiver<io::Result<Bytes>>);

/// Why the console's settings are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum SettingsError {
    #[error("{0}")]
    Truststore(Refusal),
    #[error("{key}: {error}")]
    Url { key: &'static str, error: FetchError },
    #[error(transparent)]
    Authority(#[from] ManagedCertError),
    #[error("http.console.oidc.client.id needs a SASL listener with OAUTHBEARER in sasl.enabled.mechanisms")]
    NoBearerTokens,
}

/// The console's settings, or `None` if it is disabled.
///
/// The console presents no certificate, which would give its callers the broker's identity.
///
/// # Errors
/// A URL or the truststore is invalid, or a URL would carry passwords over the network in the clear.
pub(super) fn settings(
    broker: &Arc<BrokerConfig>,
    directory: &Directory,
    files: &Files,
) -> Result<Option<Settings>, SettingsError> {
    let Some(config) = &broker.http.console else { return Ok(None) };
    if config.oidc.is_some() && !broker.http.listeners.is_empty() && broker.http_bearer().is_none() {
        return Err(SettingsError::NoBearerTokens);
    }

    let protocol = broker.listeners[broker.http.security_listener].protocol;
    let configured = |key, url, timeout| {
        let tls = trust_for_urls(config.truststore.as_deref(), files)?;
        let endpoint = Endpoint::new(url, Some(&tls), timeout).map_err(|error| SettingsError::Url { key, error })?;
        if protocol.has_sasl() && protocol.is_encrypted() && !endpoint.is_private() {
            return Err(SettingsError::Url { key, error: FetchError::ExposedCredentials });
        }
        Ok(Location::Configured(endpoint))
    };
    let program = |kind, key, url, timeout| -> Result<Box<dyn Upstream>, SettingsError> {
        let location = match url {
            Some(url) => configured(key, url, timeout)?,
            None => Location::Joined(Members {
                kind,
                directory: directory.clone(),
                files: files.clone(),
                timeout,
                known: RefCell::default(),
            }),
        };
        Ok(Box::new(Program { location, permits: FairPool::new(REQUESTS_MAX) }))
    };

    Ok(Some(Settings {
        broker: Arc::clone(broker),
        is_read_only: config.is_read_only,
        connect: program(Kind::Connect, "http.console.connect.url", config.connect_url.as_deref(), CONNECT_TIMEOUT)?,
        sql: program(Kind::Sql, "http.console.sql.url", config.sql_url.as_deref(), SQL_TIMEOUT)?,
    }))
}

/// The operator's truststore, or else the system's CAs and the cluster's.
fn trust_for_urls(truststore: Option<&str>, files: &Files) -> Result<TlsConfig, SettingsError> {
    let options = truststore.map(|path| ("ssl.truststore.location".to_owned(), path.into()));
    let tls = TlsConfig::of_jaas_options(&BTreeMap::from_iter(options)).map_err(SettingsError::Truststore)?;

    Ok(match files.authority_certificate()?.filter(|_| truststore.is_none()) {
        // A system may have no CAs.
        Some(authority) => trust::only(&(trust::certificates_of(&tls).unwrap_or_default() + &authority)),
        None => tls,
    })
}

impl Members {
    fn urls(&self) -> Option<String> {
        self.kind.urls_among(&self.directory.members())
    }

    /// The CA is read each time, since an operator may replace it.
    fn endpoint(&self) -> io::Result<Endpoint> {
        let urls = self.urls().ok_or(io::ErrorKind::NotFound)?;
        let authority = self.files.authority_certificate().map_err(io::Error::other)?.unwrap_or_default();
        let wanted = [urls, authority];
        if let Some((_, endpoint)) = self.known.borrow().as_ref().filter(|(made_for, _)| *made_for == wanted) {
            return Ok(endpoint.clone());
        }

        let [urls, authority] = &wanted;
        let endpoint = Endpoint::new(urls, Some(&trust::only(authority)), self.timeout).map_err(io::Error::other)?;
        self.known.replace(Some((wanted, endpoint.clone())));
        Ok(endpoint)
    }
}

impl Upstream for Program {
    fn exists(&self) -> bool {
        match &self.location {
            Location::Configured(_) => true,
            Location::Joined(members) => members.urls().is_some(),
        }
    }

    fn send(&self, request: Request, holder: &Holder) -> Task<'static, Result<Reply, UpstreamError>> {
        let endpoint = match &self.location {
            Location::Configured(endpoint) => Ok(endpoint.clone()),
            Location::Joined(members) => members.endpoint(),
        };
        let permit = self.permits.try_take(holder, 1);
        Box::pin(async move {
            let endpoint = endpoint?;
            let permit = permit.ok_or(UpstreamError::Busy(REQUESTS_MAX))?;

            let (head, status) = oneshot::channel();
            let (chunks, body) = mpsc::channel(4);
            let work = move || {
                exchange(&endpoint, &request, head, &chunks);
                drop(permit);
            };
            std::thread::Builder::new().name("console".to_owned()).spawn(work)?;

            let Ok(Ok(status)) = tokio::time::timeout(HEAD_TIMEOUT, status).await else {
                return Err(UpstreamError::TimedOut);
            };
            Ok((status?, Box::new(Chunks(body)) as _))
        })
    }
}

impl Body for Chunks {
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>> {
        self.0.poll_recv(context).map(Option::transpose)
    }
}

/// Sends a request and passes its response on. Ends when the response does, or when nobody takes its chunks.
fn exchange(
    endpoint: &Endpoint,
    request: &Request,
    head: oneshot::Sender<io::Result<u16>>,
    chunks: &mpsc::Sender<io::Result<Bytes>>,
) {
    let target =
        if request.query.is_empty() { request.path.clone() } else { format!("{}?{}", request.path, request.query) };
    let headers: Vec<_> = request.headers.iter().collect();
    let body = Some(&request.body[..]).filter(|body| !body.is_empty());

    let (status, mut reader) = match endpoint.stream(request.method.name(), &target, &headers, body) {
        Ok(response) => response,
        Err(error) => {
            _ = head.send(Err(io::Error::other(error)));
            return;
        }
    };
    _ = head.send(Ok(status));

    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => return,
            Ok(count) if chunks.blocking_send(Ok(Bytes::copy_from_slice(&buffer[..count]))).is_ok() => {}
            Ok(_) => return,
            Err(error) => {
                _ = chunks.blocking_send(Err(error));
                return;
            }
        }
    }
}
