//! The blocking client of the API.

use std::time::{Duration, Instant};

use highwater_base::config::TlsConfig;
use highwater_http::{Method, Response};
use highwater_http_client::{Endpoint, FetchError, NoResponse};
use highwater_security::sasl::Login;
use serde_json::Value;

use crate::messages::{Call, Describe, Kind, PREFIX};

/// How long a request to one broker may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The HTTP listeners of a cluster's brokers, with one user's credentials.
#[derive(Clone)]
pub struct Platform {
    endpoint: Endpoint,
    broker_count: usize,
}

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub enum PlatformError {
    /// A URL or the TLS settings are invalid.
    #[error("{key}: {0}", key = crate::URL_KEY)]
    Settings(#[from] FetchError),
    /// No broker has responded.
    #[error(transparent)]
    NoResponse(#[from] NoResponse),
    /// A broker has responded with an error.
    #[error("{message}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The broker's message.
        message: String,
    },
    /// The response is not one of this API.
    #[error("{0} is not the HTTP listener of a broker that services can join")]
    Foreign(String),
}

impl Platform {
    /// The brokers at these comma-separated URLs. It connects with its first call.
    ///
    /// # Errors
    /// A URL or the TLS settings are invalid, or a URL would expose the credentials.
    pub fn new(urls: &str, login: Option<&Login>, tls: Option<&TlsConfig>) -> Result<Self, PlatformError> {
        Ok(Self { endpoint: Endpoint::for_login(urls, login, tls, TIMEOUT)?, broker_count: urls.split(',').count() })
    }

    /// Sends a request to a broker that responds.
    ///
    /// # Errors
    /// There is none, or it rejects the request.
    pub fn call<C: Call>(&self, request: &C) -> Result<C::Response, PlatformError> {
        let body = serde_json::to_vec(request).expect("a request has texts and numbers");
        let response = self.post(C::ROUTE, &body)?;

        let foreign = || PlatformError::Foreign(self.endpoint.url().to_owned());
        if response.is_success() {
            return serde_json::from_slice(&response.body).map_err(|_| foreign());
        }

        let failure: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let message = failure["message"].as_str().ok_or_else(foreign)?.replace(char::is_control, " ");
        Err(PlatformError::Rejected { status: response.status, message })
    }

    /// The comma-separated URLs of Connect or of SQL, if a member of that kind has joined.
    ///
    /// # Errors
    /// As for [`call`](Self::call).
    pub fn locate(&self, kind: Kind) -> Result<Option<String>, PlatformError> {
        match self.call(&Describe {}) {
            Ok(description) => Ok(kind.urls_among(&description.members)),
            // The broker is of an earlier release, or its listener is not one that services can join.
            Err(PlatformError::Rejected { status: 404 | 501, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Only `Describe` is hedged, so that two brokers do not make a change at once. It chooses the broker for the rest.
    fn post(&self, route: &str, body: &[u8]) -> Result<Response, NoResponse> {
        if self.broker_count > 1 {
            let path = format!("{PREFIX}{}", Describe::ROUTE);
            let response = self.endpoint.call_hedged(Method::Post, &path, "application/json", Some(b"{}"))?;

            // A wrong password must count as one failed authentication.
            if route == Describe::ROUTE || response.status == 401 {
                return Ok(response);
            }
        }
        self.post_in_turn(&format!("{PREFIX}{route}"), body)
    }

    /// An endpoint moves on from a broker that hangs, but repeats no POST. Repeating a call of this API does no harm.
    fn post_in_turn(&self, path: &str, body: &[u8]) -> Result<Response, NoResponse> {
        let mut untried = self.broker_count;
        loop {
            let began = Instant::now();
            let outcome = self.endpoint.call(Method::Post, path, "application/json", Some(body));
            untried -= 1;

            // A quick failure is not that of a broker that hangs.
            if outcome.is_ok() || untried == 0 || began.elapsed() < TIMEOUT / 2 {
                return outcome;
            }
        }
    }
}

impl PlatformError {
    /// Whether the same call may succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::NoResponse(_) | Self::Rejected { status: 408 | 429 | 500 | 502..=504, .. })
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;
    use crate::messages::Announce;

    #[test]
    fn a_call_does_not_wait_for_a_broker_that_hangs() {
        let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
        let spare = TcpListener::bind("127.0.0.1:0").unwrap();
        let urls = format!("http://{},http://{}", hanging.local_addr().unwrap(), spare.local_addr().unwrap());
        std::thread::spawn(move || {
            for socket in spare.incoming() {
                let mut socket = socket.unwrap();
                BufReader::new(&socket).skip_until(b'}').unwrap();
                socket.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\nnull").unwrap();
            }
        });

        let began = Instant::now();
        Platform::new(&urls, None, None).unwrap().call(&Announce { port: 8083 }).unwrap();
        assert!(began.elapsed() < TIMEOUT / 2);
    }
}
