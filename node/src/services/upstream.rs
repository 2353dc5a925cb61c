//! The console's requests to Connect and SQL. Each blocks a thread of its own.

use std::collections::BTreeMap;
use std::io::{self, Read as _};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use highwater_console::{Body, Reply, Settings, Upstream, UpstreamError};
use highwater_core::config::{BrokerConfig, Refusal, TlsConfig};
use highwater_http::Request;
use highwater_http_client::{Endpoint, FetchError};
use highwater_rest::Task;
use highwater_shares::{Holder, Shares};
use tokio::sync::{mpsc, oneshot};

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
    endpoint: Arc<Endpoint>,
    permits: Shares,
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
}

/// The console's settings, or `None` if it is disabled.
///
/// The console presents no certificate, which would give its callers the broker's identity.
///
/// # Errors
/// A URL or the truststore is invalid, or a URL would carry passwords over the network in the clear.
pub(super) fn settings(broker: &Arc<BrokerConfig>) -> Result<Option<Settings>, SettingsError> {
    let Some(config) = &broker.http.console else { return Ok(None) };
    let options = config.truststore.iter().map(|path| ("ssl.truststore.location".to_owned(), path.as_str().into()));
    let tls = TlsConfig::of_jaas_options(&options.collect::<BTreeMap<_, _>>()).map_err(SettingsError::Truststore)?;
    let protocol = broker.listeners[broker.http.security_listener].protocol;

    let program = |key, url: &Option<String>, timeout| -> Result<Option<Box<dyn Upstream>>, SettingsError> {
        let Some(url) = url else { return Ok(None) };
        let endpoint = Endpoint::new(url, Some(&tls), timeout).map_err(|error| SettingsError::Url { key, error })?;
        if protocol.has_sasl() && protocol.is_encrypted() && !endpoint.is_private() {
            return Err(SettingsError::Url { key, error: FetchError::ExposedCredentials });
        }
        Ok(Some(Box::new(Program { endpoint: Arc::new(endpoint), permits: Shares::new(REQUESTS_MAX) })))
    };

    Ok(Some(Settings {
        broker: Arc::clone(broker),
        is_read_only: config.is_read_only,
        connect: program("http.console.connect.url", &config.connect_url, CONNECT_TIMEOUT)?,
        sql: program("http.console.sql.url", &config.sql_url, SQL_TIMEOUT)?,
    }))
}

impl Upstream for Program {
    fn send(&self, request: Request, holder: &Holder) -> Task<'static, Result<Reply, UpstreamError>> {
        let endpoint = Arc::clone(&self.endpoint);
        let permit = self.permits.try_take(holder, 1);
        Box::pin(async move {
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
