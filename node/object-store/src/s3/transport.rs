//! Sends the requests of `object_store`, without copying their bodies.
//!
//! A response that is not a success becomes a [`StoreError`] here, because `object_store` keeps its status private.

use std::error::Error;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use highwater_http_client::{Origin, Pool, SendError, in_origin_form};
use highwater_metadata::config::{Configs, TlsConfig};
use highwater_remote::store::{StoreError, WHOLE_OBJECT_BYTES_MAX};
use http::header::PROXY_AUTHORIZATION;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::errors;
use super::proxy::Proxy;
use super::socket::Socket;
use crate::OpenError;

const CA_FILE: &str = "remote.storage.s3.ca.file";

/// Enough for the read-ahead of a full cache, so that it needs no new handshakes.
const IDLE_CONNECTIONS_MAX: usize = 128;

const CHECKSUM: &str = "x-amz-checksum-crc64nvme";

/// How connections are made.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub silence_max: Duration,
    pub https_proxy: Option<Proxy>,
    pub http_proxy: Option<Proxy>,
}

/// Marks a response in which the store has confirmed the request's checksum.
#[derive(Clone, Copy)]
pub(super) struct ChecksumConfirmed;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    route: Route,
    pool: Arc<Pool<Origin, HttpRequestBody>>,
    /// The system's CAs are loaded for the first HTTPS request, since a machine may have none.
    tls: OnceLock<Result<Arc<ClientConfig>, String>>,
}

impl Transport {
    /// Without a file, it trusts the system's CAs.
    pub(super) fn new(ca_file: Option<String>, route: Route) -> Result<Self, OpenError> {
        let tls = match ca_file {
            Some(_) => Ok(load_tls(ca_file).map_err(|reason| OpenError::invalid(CA_FILE, reason))?).into(),
            None => OnceLock::new(),
        };
        Ok(Self { route, pool: Arc::new(Pool::new(IDLE_CONNECTIONS_MAX)), tls })
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, StoreError> {
        let server = Origin::of(request.uri()).map_err(rejected)?;
        let method = request.method().as_str().to_lowercase();
        let checksum = request.headers().get(CHECKSUM).cloned();
        let request = self.address(request, &server).map_err(rejected)?;

        let bytes_max = WHOLE_OBJECT_BYTES_MAX as usize;
        let outcome = match server.is_https {
            true => self.pool.send(&server, self.connect_tls(&server), request, bytes_max).await,
            false => self.pool.send(&server, self.connect(&server), request, bytes_max).await,
        };
        match outcome {
            Ok(mut response) if response.status().is_success() => {
                if checksum.is_some() && response.headers().get(CHECKSUM) == checksum.as_ref() {
                    response.extensions_mut().insert(ChecksumConfirmed);
                }
                Ok(response.map(Into::into))
            }
            Ok(response) => Err(errors::of_response(&server.to_string(), response.status(), response.body())),
            Err(SendError::Connect(error)) => Err(error),
            Err(error) if is_timeout(&error) => Err(StoreError::Unavailable(format!(
                "the store did not complete a {method} request: no byte has moved for {:?}",
                self.route.silence_max
            ))),
            Err(error) => Err(StoreError::Unavailable(format!("the request to {server} failed: {error}"))),
        }
    }

    /// Gives a request the form that the next hop expects.
    fn address(&self, request: HttpRequest, server: &Origin) -> http::Result<HttpRequest> {
        let absolute = request.uri().clone();
        let mut request = in_origin_form(request)?;
        if let Some(proxy) = self.route.http_proxy.as_ref().filter(|_| !server.is_https) {
            *request.uri_mut() = absolute;
            request.headers_mut().extend(proxy.authorization.clone().map(|value| (PROXY_AUTHORIZATION, value)));
        }
        Ok(request)
    }

    async fn connect(&self, server: &Origin) -> Result<Socket, StoreError> {
        let proxy = if server.is_https { &self.route.https_proxy } else { &self.route.http_proxy };
        let Some(proxy) = proxy else { return Socket::connect(server, self.route.silence_max).await };

        let mut socket = Socket::connect(&proxy.server, self.route.silence_max).await?;
        if server.is_https {
            proxy.open_tunnel(&mut socket, server).await?;
        }
        Ok(socket)
    }

    async fn connect_tls(&self, server: &Origin) -> Result<TlsStream<Socket>, StoreError> {
        let config = self.tls.get_or_init(|| load_tls(None)).clone().map_err(rejected)?;
        let name = ServerName::try_from(server.host.trim_matches(['[', ']']).to_owned()).map_err(rejected)?;

        TlsConnector::from(config).connect(name, self.connect(server).await?).await.map_err(|error| {
            let cause = format!("the TLS handshake with {server} failed: {error}");
            match highwater_tls::error_in(&error) {
                Some(_) => StoreError::Rejected(format!("{cause}; check the endpoint and {CA_FILE}")),
                None => StoreError::Unavailable(cause),
            }
        })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

fn is_timeout(error: &SendError<StoreError>) -> bool {
    let first: &(dyn Error + 'static) = match error {
        SendError::Connect(error) => error,
        SendError::Handshake(error) | SendError::Request(error) => error,
        SendError::Body(error) => error.as_ref(),
    };
    let mut causes = std::iter::successors(Some(first), |&error| error.source());
    causes.any(|cause| cause.downcast_ref::<io::Error>().is_some_and(|cause| cause.kind() == io::ErrorKind::TimedOut))
}

fn load_tls(ca_file: Option<String>) -> Result<Arc<ClientConfig>, String> {
    let mut keys = Configs::from([("security.protocol".to_owned(), "SSL".to_owned())]);
    keys.extend(ca_file.map(|path| ("ssl.ca.location".to_owned(), path)));
    let config = TlsConfig::of_client(&keys).map_err(|error| error.to_string())?.expect("the protocol has TLS");
    highwater_tls::client_config(&config).map(Arc::new).map_err(|error| error.to_string())
}

fn rejected(cause: impl ToString) -> StoreError {
    StoreError::Rejected(cause.to_string())
}
