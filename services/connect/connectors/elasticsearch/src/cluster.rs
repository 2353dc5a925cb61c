//! Requests to the nodes of a cluster: authentication, failover, backoff, and the server's errors.
//!
//! Only the configured URLs are used. Nodes are not discovered, and redirects are not followed.

use std::fmt::{self, Display};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_connect_api::{
    Access, Config, Context, Error, ErrorKind, Problem, Result, WarningKind, Warnings, with_prefix,
};
use highwater_connect_net::Authorization;
use highwater_connect_net::http::{self, Client, Limits, Method, Request, StatusCode, header};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use crate::settings::{Checked, given};

const BACKOFF_MAX: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// The most characters of a server's text in an error.
const REASON_CHARS_MAX: usize = 500;
/// The subject of the warning about retries.
const SUBJECT: &str = "cluster";
const CHECK_URL: &str = "Check that connection.url names Elasticsearch 7 or later, or OpenSearch.";

pub(crate) struct Cluster {
    client: Client,
    /// The nodes, without a final slash. The first is in use.
    urls: Vec<String>,
    authorization: Authorization,
    timeout: Duration,
    retries_max: usize,
    backoff: Duration,
    warnings: Warnings,
}

/// A response whose status is not transient.
pub(crate) struct Reply {
    pub status: StatusCode,
    body: Bytes,
}

/// The `error` of a response or of one of its items.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct ServerError {
    #[serde(default, rename = "type")]
    pub kind: String,
    pub reason: Option<String>,
}

/// The retries of one operation. The status has their cause until this is dropped.
pub(crate) struct Retries {
    remaining: usize,
    delay: Duration,
    warnings: Warnings,
    has_warned: bool,
}

impl Cluster {
    pub(crate) fn check(config: &Config, access: &Access) -> Checked<()> {
        urls(config, access)?;
        authorization(config).map(drop)
    }

    pub(crate) fn new(context: &Context) -> Result<Self> {
        let config = &context.config;
        let mut ssl_keys = with_prefix(config.properties(), "connection.");
        ssl_keys.extend(with_prefix(config.properties(), "elastic.https."));
        ssl_keys.retain(|key, _| key.starts_with("ssl."));

        // Tasks start at different nodes, and each tries all nodes before it fails.
        let mut urls = urls(config, &context.access)?;
        let first = context.task as usize % urls.len();
        urls.rotate_left(first);
        Ok(Self {
            client: Client::new(Arc::clone(&context.access), &ssl_keys)?,
            retries_max: config.integer::<usize>("max.retries").max(urls.len() - 1),
            urls,
            authorization: authorization(config)?,
            timeout: Duration::from_millis(config.integer("read.timeout.ms")),
            backoff: Duration::from_millis(config.integer("retry.backoff.ms")),
            warnings: context.warnings.clone(),
        })
    }

    pub(crate) fn retries(&self) -> Retries {
        Retries { remaining: self.retries_max, delay: self.backoff, warnings: self.warnings.clone(), has_warned: false }
    }

    /// Sends a request, and repeats it while the cluster is unavailable.
    pub(crate) async fn call(&mut self, method: Method, path: &str, body: Option<&Json>) -> Result<Reply> {
        let body = Bytes::from(body.map(Json::to_string).unwrap_or_default());
        let mut retries = self.retries();
        loop {
            match self.send(method.clone(), path, body.clone()).await {
                Ok(reply) => return Ok(reply),
                Err(error) => retries.wait(error).await?,
            }
        }
    }

    /// Sends a request once. After an error, the next request goes to another node.
    pub(crate) async fn send(&mut self, method: Method, path: &str, body: Bytes) -> Result<Reply> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}/{path}", self.urls[0]))
            .header(header::CONTENT_TYPE, "application/json")
            .body(body)
            .map_err(Error::config)?;
        self.authorization.apply(&self.client, request.headers_mut()).await?;

        let limits = Limits { timeout: self.timeout, response_bytes_max: RESPONSE_BYTES_MAX };
        let outcome = self.client.send(request, limits).await.and_then(|response| {
            let reply = Reply { status: response.status(), body: response.into_body() };
            if http::is_transient(reply.status) { Err(reply.error()) } else { Ok(reply) }
        });
        if outcome.is_err() {
            self.urls.rotate_left(1);
        }
        outcome
    }
}

impl Reply {
    /// Fails unless the status is a success.
    pub(crate) fn check(&self) -> Result<()> {
        if self.status.is_success() { Ok(()) } else { Err(self.error()) }
    }

    /// The body of a success.
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        self.check()?;
        serde_json::from_slice(&self.body).map_err(|_| unexpected_response())
    }

    /// The error in the body. It is empty if the body has another form, as a proxy's has.
    pub(crate) fn server_error(&self) -> ServerError {
        #[derive(Deserialize)]
        struct Body {
            error: ServerError,
        }
        serde_json::from_slice::<Body>(&self.body).map(|body| body.error).unwrap_or_default()
    }

    fn error(&self) -> Error {
        self.server_error().with_status(self.status.as_u16())
    }
}

impl ServerError {
    /// The task's error, for a failure that no record has caused.
    pub(crate) fn with_status(&self, status: u16) -> Error {
        let mut cause = format!("the server responded with status {status}");
        // The text of a failed authentication may repeat credentials.
        if !self.kind.is_empty() && status != 401 {
            cause = format!("{cause}: {self}");
        }

        if StatusCode::from_u16(status).is_ok_and(http::is_transient) {
            return Error::unavailable(cause).with_remedy("Check the cluster's health, load and free disk space.");
        }
        Error::config(cause).with_remedy(match (status, self.kind.as_str()) {
            (401, _) => "Check connection.username and connection.password, or connection.api.key.",
            (_, "index_closed_exception") => "Open the index.",
            (_, "cluster_block_exception") => "Remove the block from the index.",
            (403, _) => "Grant the user create_index, read, write and view_index_metadata on the index.",
            (_, "") => CHECK_URL,
            _ => "Check the settings of the index and of its template.",
        })
    }
}

/// Leaves out the field's value, which the server appends to a mapping error.
impl Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = self.reason.as_deref().unwrap_or_default();
        let reason = reason.split_once(" Preview of field").map_or(reason, |(head, _)| head);
        write!(f, "{:.REASON_CHARS_MAX$}: {reason:.REASON_CHARS_MAX$}", self.kind)
    }
}

impl Retries {
    /// Waits before the next attempt, or returns `error` if it is permanent or no retry remains.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<()> {
        if error.kind != ErrorKind::Unavailable || self.remaining == 0 {
            return Err(error);
        }

        let delay = self.delay.min(BACKOFF_MAX);
        self.remaining -= 1;
        self.delay = delay * 2;
        self.has_warned = true;
        self.warnings.raise(WarningKind::StalledInput, SUBJECT, format!("{}; retrying in {delay:?}", error.cause));
        tokio::time::sleep(delay).await;
        Ok(())
    }
}

impl Drop for Retries {
    fn drop(&mut self) {
        if self.has_warned {
            self.warnings.clear(WarningKind::StalledInput, SUBJECT);
        }
    }
}

pub(crate) fn unexpected_response() -> Error {
    Error::failed("the server's response does not match the request").with_remedy(CHECK_URL)
}

/// At least one URL.
fn urls(config: &Config, access: &Access) -> Checked<Vec<String>> {
    let key = "connection.url";
    let mut urls = Vec::new();
    for url in config.list(key) {
        if url.contains(['@', '?', '#']) {
            let message = "must have no credentials or query; use connection.username and connection.password";
            return Err(Problem::new(key, message));
        }

        let uri = http::parse_url(access, url).map_err(|error| Problem::new(key, error))?;
        if config.optional("elastic.security.protocol") == Some("SSL") && uri.scheme_str() != Some("https") {
            return Err(Problem::new(key, "must start with https://, because elastic.security.protocol is SSL"));
        }
        urls.push(url.trim_end_matches('/').to_owned());
    }

    if urls.is_empty() { Err(Problem::new(key, "is required")) } else { Ok(urls) }
}

fn authorization(config: &Config) -> Checked<Authorization> {
    let key = "connection.api.key";
    match (given(config, "connection.username"), given(config, "connection.password"), given(config, key)) {
        (None, None, None) => Ok(Authorization::default()),
        (Some(user), Some(password), None) => Ok(Authorization::basic(&format!("{user}:{password}"))),
        (None, None, Some(api_key)) => {
            Authorization::fixed(&format!("ApiKey {api_key}")).map_err(|error| Problem::new(key, error))
        }
        (_, _, Some(_)) => Err(Problem::new(key, "cannot be combined with a user or a password")),
        (_, _, None) => Err(Problem::new("connection.password", "must be set together with connection.username")),
    }
}
