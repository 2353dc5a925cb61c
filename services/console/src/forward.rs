//! Passes the pages' requests on to the REST proxy, the registry, Connect and SQL.
//!
//! Connect and SQL get the caller's own credentials. If one of them asks for none, it would act with its own
//! permissions for anybody, so on a cluster with an authorizer only super users reach it.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use highwater_fair_pool::Holder;
use highwater_http::{Method, Request, Response, Stream};
use highwater_rest::{Failure, Proxy, Task};
use serde::Deserialize;
use serde_json::json;

use crate::call::{Call, JSON, Outcome, lines_head};

/// The largest response of Connect or SQL that is not streamed.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// The statements that change nothing on the server.
const INSPECTIONS: [&str; 8] = ["SHOW", "LIST", "DESCRIBE", "EXPLAIN", "SET", "UNSET", "DEFINE", "UNDEFINE"];

/// The status and the body of a response.
pub type Reply = (u16, Box<dyn Body>);

/// The REST API of another program.
pub trait Upstream: Send {
    /// Whether the program is configured, or has joined the cluster.
    fn exists(&self) -> bool;

    /// Sends a request, which counts against a user's share. Fails if there is no response.
    fn send(&self, request: Request, holder: &Holder) -> Task<'static, Result<Reply, UpstreamError>>;
}

/// Why an [`Upstream`] has no response.
#[derive(Debug, thiserror::Error)]
pub enum UpstreamError {
    /// The user has its share of this many concurrent requests.
    #[error("this user's share of {0} requests is in progress")]
    Busy(usize),
    /// The head of the response has not arrived in time.
    #[error("the request has timed out")]
    TimedOut,
    /// The request cannot be sent, or its connection has failed.
    #[error(transparent)]
    Transport(#[from] io::Error),
}

/// The body of a response. Dropping it ends the request.
pub trait Body {
    /// The next chunk, or `None` at the end.
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Option<Bytes>>>;
}

/// A request to pass on.
#[derive(Deserialize)]
struct Envelope {
    method: String,
    /// A path with its query.
    target: String,
    /// JSON as text, so that a page can send numbers that it cannot represent.
    body: Option<String>,
}

#[derive(Deserialize)]
struct Statement {
    sql: String,
    /// The server keeps no session, so the page sends what `SET` and `DEFINE` have assigned.
    #[serde(default)]
    properties: BTreeMap<String, String>,
    #[serde(default)]
    variables: BTreeMap<String, String>,
    /// The number of the script's last change of the catalog. Another server waits until it has that change.
    sequence: Option<i64>,
    /// `None` is ksqlDB's.
    dialect: Option<String>,
}

/// Connect or SQL.
struct Service<'a> {
    name: &'static str,
    upstream: &'a dyn Upstream,
    /// A path that is requested without credentials. A 401 shows that the service authenticates its callers.
    probe: &'static str,
}

pub(crate) async fn rest(call: &Call) -> Outcome {
    let request = enclosed_request(call, |_| false)?;
    let proxy = &call.proxy;
    if !Proxy::serves(&request.path) || proxy.is_streamed(&request) {
        return Err(Failure::new(404, "The console does not use this route of the REST proxy."));
    }
    Ok(proxy.respond(request, false).await)
}

pub(crate) async fn registry(call: &Call) -> Outcome {
    let is_check = |request: &Request| request.method == Method::Post && request.path.starts_with("/compatibility/");
    Ok(call.host().registry(enclosed_request(call, is_check)?).await)
}

pub(crate) async fn connect(call: &Call) -> Outcome {
    let service = Service { name: "Connect", upstream: &*call.console.settings.connect, probe: "/connectors" };
    service.collect(call, enclosed_request(call, |_| false)?).await
}

pub(crate) async fn statements(call: &Call) -> Outcome {
    let statement: Statement = call.body()?;
    if !is_inspection(&statement.sql) {
        call.check_writable()?;
    }
    Service::sql(call).collect(call, statement.request("/ksql")).await
}

/// Streams the result of a query. Read-only mode allows it, since the SQL server runs only SELECT and PRINT on this
/// route. Writing the server's progress reports detects a browser that has disconnected.
pub(crate) async fn query(call: &Call, stream: &mut dyn Stream) -> Result<(), Failure> {
    let request = call.body::<Statement>()?.request("/query-stream").with_header("highwater-progress", "true");
    let (status, mut body) = Service::sql(call).send(call, request).await?;
    if status != 200 {
        stream.begin(Response { body: read_all(&mut *body).await?, ..lines_head(status) });
        return Ok(());
    }

    stream.begin(lines_head(status));
    poll_fn(|context| {
        while ready!(stream.poll_writable(context)).is_ok() {
            match ready!(body.poll_chunk(context)) {
                Ok(Some(chunk)) => stream.write(chunk),
                Ok(None) => break,
                Err(error) => {
                    let last_line = json!({"error_code": 502, "message": error.to_string()});
                    stream.write(format!("\n{last_line}\n").into());
                    break;
                }
            }
        }
        Poll::Ready(Ok(()))
    })
    .await
}

/// The request in the body. In read-only mode it must be a GET, or pass `is_harmless`.
fn enclosed_request(call: &Call, is_harmless: fn(&Request) -> bool) -> Result<Request, Failure> {
    let Envelope { method, target, body } = call.body()?;
    if !target.starts_with('/') || !target.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
        return Err(Failure::new(400, "The target is not a percent-encoded path."));
    }

    let request = Request { caller: call.request.caller.clone(), ..Request::new(Method::parse(&method), &target) };
    if request.method != Method::Get && !is_harmless(&request) {
        call.check_writable()?;
    }
    Ok(match body {
        Some(body) => request.with_body(JSON, body),
        None => request,
    })
}

/// Whether `sql` is a single statement that changes nothing. A semicolon in a string literal counts as a separator,
/// which only errs on the side of rejecting.
fn is_inspection(sql: &str) -> bool {
    let statement = sql.trim().trim_end_matches(';');
    let first = statement.split_whitespace().next().unwrap_or_default();
    !statement.contains(';') && INSPECTIONS.iter().any(|word| word.eq_ignore_ascii_case(first))
}

impl Statement {
    fn request(&self, path: &str) -> Request {
        let body = json!({
            "sql": self.sql,
            "dialect": self.dialect,
            "properties": self.properties,
            "sessionVariables": self.variables,
            "commandSequenceNumber": self.sequence,
        });
        Request::new(Method::Post, path).with_body(JSON, body.to_string())
    }
}

impl<'a> Service<'a> {
    fn sql(call: &'a Call) -> Self {
        Self { name: "SQL", upstream: &*call.console.settings.sql, probe: "/info" }
    }

    async fn send(&self, call: &Call, mut request: Request) -> Result<Reply, Failure> {
        let name = self.name;
        let upstream = self.upstream;
        if !upstream.exists() {
            return Err(Failure::new(404, format_args!("{name} is not configured.")));
        }
        let unreachable = |reason| Failure::new(502, format_args!("{name} does not respond: {reason}"));

        let principal = &call.request.caller.principal;
        let is_subject_to_acls =
            call.host().image().authorizer().is_some_and(|authorizer| !authorizer.is_super_user(principal));
        if is_subject_to_acls && !self.needs_credentials(call, upstream).await.map_err(unreachable)? {
            let reason = "does not authenticate its callers, so the console opens it only to super users";
            return Err(call.deny(&format!("{name} {reason}.")));
        }

        if let Some(credentials) = call.request.headers.get("authorization") {
            request = request.with_header("authorization", credentials);
        }
        let (header, origins) = highwater_http::forwarded_for(&call.request.origins());
        match upstream.send(request.with_header(header, origins), call.proxy.holder()).await.map_err(unreachable)? {
            // The page would take a 401 for the end of its own session.
            (401, _) => Err(Failure::new(403, format_args!("{name} does not accept these credentials."))),
            response => Ok(response),
        }
    }

    async fn needs_credentials(&self, call: &Call, upstream: &dyn Upstream) -> Result<bool, UpstreamError> {
        let (status, _body) = upstream.send(Request::new(Method::Get, self.probe), call.proxy.holder()).await?;
        Ok(status == 401)
    }

    async fn collect(&self, call: &Call, request: Request) -> Outcome {
        let (status, mut body) = self.send(call, request).await?;
        Ok(Response::new(status, JSON, read_all(&mut *body).await?))
    }
}

async fn read_all(body: &mut dyn Body) -> Result<Bytes, Failure> {
    let mut all = Vec::new();
    while let Some(chunk) =
        poll_fn(|context| body.poll_chunk(context)).await.map_err(|reason| Failure::new(502, reason))?
    {
        all.extend(chunk);
        if all.len() > RESPONSE_BYTES_MAX {
            return Err(Failure::new(502, format_args!("The response is larger than {RESPONSE_BYTES_MAX} bytes.")));
        }
    }
    Ok(all.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_statement_that_inspects_passes_read_only_mode() {
        for sql in ["SHOW QUERIES;", " describe a ", "EXPLAIN ANALYZE q;;"] {
            assert!(is_inspection(sql), "{sql}");
        }
        for sql in ["", "DROP STREAM a;", "SHOW QUERIES; TERMINATE ALL;", "/* SHOW */ TERMINATE ALL", "SHOWN"] {
            assert!(!is_inspection(sql), "{sql}");
        }
    }
}
