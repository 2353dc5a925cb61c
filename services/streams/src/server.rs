//! `application.server`: the queries of other instances, `/metrics` and `/ready`.

use std::net::{IpAddr, TcpListener, ToSocketAddrs as _};

use highwater_http::prometheus::MEDIA_TYPE;
use highwater_http::{Method, Request, Response};
use highwater_http_server::{Authorization, Credentials, Rejection, Service};
use highwater_security::Principal;
use highwater_streams_engine::Settings;
use ring::digest::{SHA256, digest};
use tokio::sync::watch;

use crate::instance::unavailable;
use crate::queries::QUERY_PATH;
use crate::{Error, ErrorKind, Queries, Result};

struct Server(Queries);

pub(crate) fn listen(settings: &Settings) -> Result<Option<TcpListener>> {
    if settings.server.is_empty() {
        return Ok(None);
    }
    let invalid = |reason: &dyn std::fmt::Display| {
        Error::new(ErrorKind::Config, format_args!("application.server {}: {reason}", settings.server))
    };
    let addresses: Vec<_> = settings.server.to_socket_addrs().map_err(|error| invalid(&error))?.collect();
    if addresses.iter().any(|address| address.ip().is_unspecified()) {
        return Err(invalid(&"other instances connect to it, so it must be this machine's own address"));
    }
    if settings.secret.is_empty() && !addresses.iter().all(|address| address.ip().is_loopback()) {
        return Err(invalid(&"an address beyond loopback needs application.server.secret"));
    }
    TcpListener::bind(&addresses[..]).map(Some).map_err(|error| invalid(&error))
}

pub(crate) async fn serve(listener: TcpListener, queries: Queries, mut stop: watch::Receiver<bool>) -> Result<()> {
    tokio::select! {
        Err(error) = highwater_http_server::serve(listener, highwater_http_server::Config::default(), Server(queries)) => Err(unavailable(error)),
        _ = stop.wait_for(|stop| *stop) => Ok(()),
    }
}

impl Server {
    /// The first line has the verdict, and each further one a task without progress.
    async fn readiness(&self) -> Response {
        let threads = self.0.0.stats().await;
        let stalls: Vec<_> = threads.iter().flat_map(|stats| &stats.stalled).collect();
        let (status, verdict) = if threads.iter().all(|stats| stats.is_ready) {
            (200, "ready")
        } else if stalls.iter().all(|stall| stall.is_external) {
            (503, "it is joining its group or restoring state")
        } else {
            (503, "it is stalled")
        };

        let details: String = stalls.iter().map(|stall| format!("{stall}\n")).collect();
        Response::new(status, MEDIA_TYPE, format!("{verdict}\n{details}"))
    }
}

impl Service for Server {
    async fn authenticate(&self, credentials: Credentials, _: IpAddr) -> Result<Principal, Rejection> {
        // The time of comparing hashes tells nothing about the secret.
        let hash = |text: &str| digest(&SHA256, text.as_bytes());
        let secret = &self.0.0.secret;
        match credentials.authorization {
            _ if secret.is_empty() => Ok(Principal::anonymous()),
            Authorization::Bearer(token) if hash(token.expose()).as_ref() == hash(secret).as_ref() => {
                Ok(Principal::anonymous())
            }
            _ => Err(Rejection::Unauthenticated("the bearer token must be application.server.secret".to_owned())),
        }
    }

    fn is_public(&self, request: &Request) -> bool {
        matches!(&*request.path, "/metrics" | "/ready")
    }

    async fn respond(&self, request: Request) -> Response {
        match (request.method, request.path.as_str()) {
            (Method::Get, "/metrics") => Response::new(200, MEDIA_TYPE, self.0.metrics().await),
            (Method::Get, "/ready") => self.readiness().await,
            (Method::Post, QUERY_PATH) => match serde_json::from_slice(&request.body) {
                Ok(forwarded) => Response::json(200, "application/json", &self.0.0.answer(forwarded).await),
                Err(error) => self.error(400, &error.to_string()),
            },
            _ => self.error(404, "there are /metrics and /ready"),
        }
    }

    fn error(&self, status: u16, message: &str) -> Response {
        Response::new(status, MEDIA_TYPE, format!("{message}\n"))
    }
}
