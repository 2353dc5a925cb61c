//! The metrics listener on the HTTP server: one GET per connection, with a text response.

use std::net::{IpAddr, TcpListener};
use std::time::Duration;

use highwater_http::prometheus::MEDIA_TYPE;
use highwater_http::{Method, Request, Response};
use highwater_http_server::{BrowserPolicy, Config, Credentials, Rejection, Service};
use highwater_security::Principal;
use slog::Logger;

use super::Observed;

/// Connections that are served at once.
const CONNECTIONS_MAX: usize = 16;
/// How long a request may take to arrive.
const REQUEST_WAIT_MAX: Duration = Duration::from_secs(2);

/// The paths of the listener.
pub(super) struct Endpoints(pub(super) Observed);

impl Endpoints {
    pub(super) async fn serve(self, listener: TcpListener, own_names: Vec<String>, log: Logger) {
        let config = Config {
            connections_max: CONNECTIONS_MAX,
            streams_max: 1,
            keep_alive: false,
            body_bytes_max: 0,
            head_timeout: REQUEST_WAIT_MAX,
            // Scrapers and probes reach it under any name.
            browsers: Some(BrowserPolicy { browsers_hosts: Some(own_names), ..BrowserPolicy::default() }),
            ..Config::default()
        };
        let Err(failure) = highwater_http_server::serve(listener, config, self).await;
        slog::error!(log, "cannot serve metrics: {}", failure);
    }
}

impl Service for Endpoints {
    async fn authenticate(&self, _: Credentials, _: IpAddr) -> Result<Principal, Rejection> {
        Ok(Principal::anonymous())
    }

    async fn respond(&self, request: Request) -> Response {
        if request.method != Method::Get {
            return error(501, "only GET is supported");
        }
        self.0.respond(&request.path, &request.query).await
    }

    fn error(&self, status: u16, message: &str) -> Response {
        error(status, message)
    }
}

pub(super) fn text(status: u16, body: String) -> Response {
    Response::new(status, MEDIA_TYPE, body)
}

pub(super) fn error(status: u16, reason: &str) -> Response {
    text(status, format!("{reason}\n"))
}
