//! Blocking requests to a REST API.

mod hedging;

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_base::config::TlsConfig;
use highwater_http::{Method, Response};
use highwater_security::sasl::Login;
use http::{Request, Uri};
use ureq::Agent;

use crate::blocking::{agent_for, is_loopback};
use crate::{Credentials, FetchError};

/// Maximum size of a response that is not streamed.
const BODY_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// How long connecting may take if there is another server to try.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A server that the user has named, such as a schema registry. It may use plain `http:` on any host.
///
/// It connects with its first request. Clones share their connections.
///
/// Several equivalent servers are used one at a time, until that one fails. The failed request goes to the next server
/// only if it is a GET or was never sent. [`call_hedged`](Self::call_hedged) does not wait for the failure.
#[derive(Clone)]
pub struct Endpoint {
    servers: Arc<[Arc<Server>]>,
    /// The index of the server in use.
    current: Arc<AtomicUsize>,
    timeout: Duration,
    credentials: Option<Credentials>,
}

struct Server {
    url: String,
    agent: Agent,
    is_private: bool,
}

/// A request to an [`Endpoint`] has got no complete response.
#[derive(Debug, thiserror::Error)]
#[error("no response from {url}: {cause}")]
#[non_exhaustive]
pub struct NoResponse {
    /// The base URL.
    pub url: String,
    /// What has failed.
    pub cause: FetchError,
}

impl Endpoint {
    /// The servers at comma-separated base URLs. `tls` applies to `https:`, with the defaults if there is none.
    ///
    /// # Errors
    /// The URL or the TLS settings are invalid.
    pub fn new(url: &str, tls: Option<&TlsConfig>, timeout: Duration) -> Result<Self, FetchError> {
        // A single URL may have a comma in its path.
        let is_list = url.contains(',') && url.split(',').all(|item| item.contains("://"));
        let urls = if is_list { url.split(',').map(str::trim).collect() } else { vec![url] };

        let servers = urls.into_iter().map(|url| Server::new(url, tls, timeout, is_list.then_some(FAILOVER_TIMEOUT)));
        let servers = servers.map(|server| server.map(Arc::new)).collect::<Result<_, _>>()?;
        Ok(Self { servers, current: Arc::default(), timeout, credentials: None })
    }

    /// The server at a base URL, with the Kafka credentials and TLS settings of a `client.properties`.
    ///
    /// # Errors
    /// As for [`new`](Self::new), or the URL would expose credentials that are meant for TLS.
    pub fn for_login(
        url: &str,
        login: Option<&Login>,
        tls: Option<&TlsConfig>,
        timeout: Duration,
    ) -> Result<Self, FetchError> {
        let endpoint = Self::new(url, tls, timeout)?;

        // Credentials without TLS settings mean that the user has chosen SASL_PLAINTEXT.
        if login.is_some() && tls.is_some() && !endpoint.is_private() {
            return Err(FetchError::ExposedCredentials);
        }
        Ok(endpoint.with_credentials(login.map(Credentials::of)))
    }

    /// Replaces the credentials of all requests. The caller checks [`is_private`](Self::is_private) if they need it.
    #[must_use]
    pub fn with_credentials(self, credentials: Option<Credentials>) -> Self {
        Self { credentials, ..self }
    }

    /// The credentials of all requests.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// The base URL of the server in use.
    pub fn url(&self) -> &str {
        &self.servers[self.current.load(Ordering::Relaxed)].url
    }

    /// Whether requests are encrypted or stay on this machine.
    pub fn is_private(&self) -> bool {
        self.servers.iter().all(|server| server.is_private)
    }

    /// Sends a request whose body and response have `media_type`. Any status is a success.
    ///
    /// # Errors
    /// There is no complete response.
    pub fn call(
        &self,
        method: Method,
        target: &str,
        media_type: &str,
        body: Option<&[u8]>,
    ) -> Result<Response, NoResponse> {
        let mut headers = vec![("Accept", media_type)];
        if body.is_some() {
            headers.push(("Content-Type", media_type));
        }

        match self.send(method.name(), target, &headers, body) {
            Ok((status, body)) => Ok(Response::new(status, media_type, body)),
            Err(FetchError::Server(ureq::Error::Timeout(ureq::Timeout::Global))) => {
                Err(self.no_response(FetchError::Timeout(self.timeout)))
            }
            Err(cause) => Err(self.no_response(cause)),
        }
    }

    /// Sends a request for a path below the base URL, and returns the status and the body.
    ///
    /// # Errors
    /// There is no complete response.
    pub fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<(u16, Vec<u8>), FetchError> {
        let mut response = self.run(method, target, headers, body)?;
        let body = response.body_mut().with_config().limit(BODY_BYTES_MAX).read_to_vec()?;
        Ok((response.status().as_u16(), body))
    }

    /// Sends a request whose response has no limit on its size, and returns the status and the body as it arrives.
    ///
    /// # Errors
    /// There is no response.
    pub fn stream(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<(u16, impl std::io::Read + use<>), FetchError> {
        let response = self.run(method, target, headers, body)?;
        Ok((response.status().as_u16(), response.into_body().into_reader()))
    }

    fn no_response(&self, cause: FetchError) -> NoResponse {
        let urls: Vec<_> = self.servers.iter().map(|server| server.url.as_str()).collect();
        NoResponse { url: urls.join(","), cause }
    }

    fn run(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<http::Response<ureq::Body>, FetchError> {
        let mut headers = headers.to_vec();
        headers.extend(self.credentials.as_ref().map(|credentials| ("Authorization", credentials.expose())));

        let first = self.current.load(Ordering::Relaxed);
        let mut index = first;
        loop {
            let error = match self.servers[index].run(method, target, &headers, body) {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            index = (index + 1) % self.servers.len();
            self.current.store(index, Ordering::Relaxed);
            if index == first || !(method == "GET" || is_unsent(&error)) {
                return Err(error.into());
            }
        }
    }
}

impl Server {
    fn new(
        url: &str,
        tls: Option<&TlsConfig>,
        timeout: Duration,
        connect_timeout: Option<Duration>,
    ) -> Result<Self, FetchError> {
        let uri: Uri = url.parse().map_err(|_| FetchError::NotHttp)?;
        // A slash in a password ends the authority early.
        if uri.authority().is_none() || url.contains('@') {
            return Err(FetchError::NotHttp);
        }

        let tls = match uri.scheme_str() {
            Some("https") => {
                let default = TlsConfig::of_jaas_options(&Default::default()).expect("the default settings are valid");
                Some(tls.cloned().unwrap_or(default))
            }
            Some("http") => None,
            _ => return Err(FetchError::NotHttp),
        };

        Ok(Self {
            url: url.trim_end_matches('/').to_owned(),
            agent: agent_for(&uri, tls.as_ref(), timeout, connect_timeout)?,
            is_private: tls.is_some() || is_loopback(&uri),
        })
    }

    fn run(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<http::Response<ureq::Body>, ureq::Error> {
        let mut request = Request::builder().method(method).uri(format!("{}{target}", self.url));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }

        match body {
            Some(body) => self.agent.run(request.body(body)?),
            None => self.agent.run(request.body(())?),
        }
    }
}

/// Whether the server cannot have received the request.
fn is_unsent(error: &ureq::Error) -> bool {
    match error {
        ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => true,
        ureq::Error::Timeout(stage) => matches!(stage, ureq::Timeout::Resolve | ureq::Timeout::Connect),
        ureq::Error::Io(error) => {
            let kinds = [ErrorKind::ConnectionRefused, ErrorKind::HostUnreachable, ErrorKind::NetworkUnreachable];
            let is_untrusted = matches!(highwater_tls::error_in(error), Some(rustls::Error::InvalidCertificate(_)));
            kinds.contains(&error.kind()) || is_untrusted
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use highwater_security::sasl::Mechanism;

    use super::*;

    #[test]
    fn a_call_has_its_media_type_and_the_credentials() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let lines = BufReader::new(&socket).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            socket.write_all(b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n").unwrap();
            head
        });

        let endpoint = Endpoint::new(&url, None, Duration::from_secs(60)).unwrap();
        let endpoint = endpoint.with_credentials(Some(Credentials::bearer("t")));
        assert_eq!(endpoint.call(Method::Get, "/a", "text/plain", None).unwrap().status, 404);

        let head = server.join().unwrap();
        for expected in ["GET /a HTTP/1.1", "accept: text/plain", "authorization: Bearer t"] {
            assert!(head.iter().any(|line| line == expected), "{head:?} lacks {expected}");
        }
    }

    #[test]
    fn credentials_travel_in_the_clear_only_to_loopback_or_by_choice() {
        let secret = "token".into();
        let login = Login { mechanism: Mechanism::OAuthBearer, user: String::new(), secret, is_token: false };
        let tls = TlsConfig::of_jaas_options(&Default::default()).unwrap();
        // Nothing is sent: a client connects with its first request.
        let is_allowed = |url, tls| Endpoint::for_login(url, Some(&login), tls, Duration::MAX).is_ok();
        assert!(is_allowed("http://127.0.0.1:1", Some(&tls)));
        assert!(is_allowed("http://registry.invalid", None));
        assert!(!is_allowed("http://registry.invalid", Some(&tls)));
        assert!(!is_allowed("http://user:password@localhost", None));
        assert!(!is_allowed("localhost:8081", None));
        assert!(!is_allowed("http://127.0.0.1:1,http://registry.invalid", Some(&tls)));
    }

    #[test]
    fn a_post_that_may_have_arrived_goes_to_no_second_server() {
        let [hanging_up, spare] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let urls = [&hanging_up, &spare].map(|listener| format!("http://{}", listener.local_addr().unwrap()));
        std::thread::spawn(move || drop(hanging_up.accept()));

        let endpoint = Endpoint::new(&urls.join(","), None, Duration::from_secs(10)).unwrap();
        assert!(endpoint.send("POST", "/", &[], Some(b"once")).is_err());

        spare.set_nonblocking(true).unwrap();
        assert!(spare.accept().is_err());
        assert_eq!(endpoint.url(), urls[1]);
    }
}
