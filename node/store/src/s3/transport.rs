//! Sends the requests of `object_store`, without copying their bodies.
//!
//! A response that is not a success becomes a [`StoreError`] here, because `object_store` keeps its status private.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use highwater_http_client::{Origin, Pool, SendError, in_origin_form};
use highwater_metadata::config::{Configs, TlsConfig};
use highwater_remote::store::{StoreError, WHOLE_OBJECT_BYTES_MAX};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::errors;
use crate::OpenError;

const CA_FILE: &str = "remote.storage.s3.ca.file";

/// Enough for the read-ahead of a full cache, so that it needs no new handshakes.
const IDLE_CONNECTIONS_MAX: usize = 128;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    pool: Arc<Pool<Origin, HttpRequestBody>>,
    /// The system's CAs are loaded for the first HTTPS request, since a machine may have none.
    tls: OnceLock<Result<Arc<ClientConfig>, String>>,
}

impl Transport {
    /// Without a file, it trusts the system's CAs.
    pub(super) fn new(ca_file: Option<String>) -> Result<Self, OpenError> {
        let tls = match ca_file {
            Some(_) => Ok(load_tls(ca_file).map_err(|reason| OpenError::invalid(CA_FILE, reason))?).into(),
            None => OnceLock::new(),
        };
        Ok(Self { pool: Arc::new(Pool::new(IDLE_CONNECTIONS_MAX)), tls })
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, StoreError> {
        let server = Origin::of(request.uri()).map_err(rejected)?;
        let request = in_origin_form(request).map_err(rejected)?;

        let bytes_max = WHOLE_OBJECT_BYTES_MAX as usize;
        let outcome = match server.is_https {
            true => self.pool.send(&server, self.connect_tls(&server), request, bytes_max).await,
            false => self.pool.send(&server, connect(&server), request, bytes_max).await,
        };
        match outcome {
            Ok(response) if response.status().is_success() => Ok(response.map(Into::into)),
            Ok(response) => Err(errors::of_response(&server.to_string(), response.status(), response.body())),
            Err(SendError::Connect(error)) => Err(error),
            Err(error) => Err(StoreError::Unavailable(format!("the request to {server} failed: {error}"))),
        }
    }

    async fn connect_tls(&self, server: &Origin) -> Result<TlsStream<TcpStream>, StoreError> {
        let config = self.tls.get_or_init(|| load_tls(None)).clone().map_err(rejected)?;
        let name = ServerName::try_from(server.host.trim_matches(['[', ']']).to_owned()).map_err(rejected)?;

        TlsConnector::from(config).connect(name, connect(server).await?).await.map_err(|error| {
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

async fn connect(server: &Origin) -> Result<TcpStream, StoreError> {
    let unavailable = |error| StoreError::Unavailable(format!("cannot connect to {server}: {error}"));
    let socket = TcpStream::connect(server.to_string()).await.map_err(unavailable)?;
    socket.set_nodelay(true).map_err(unavailable)?;
    Ok(socket)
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
