//! ksqlDB's REST API, `/ready` and `/metrics`.

mod inserts;
mod metrics;
mod queries;
mod statements;
mod status;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_http::{Method, Request, Response, Stream};
use highwater_http_access::Listener;
use highwater_http_server::{Config, Credentials, Rejection, Service};
use highwater_security::Principal;
use highwater_sql_engine::{Error, Session};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use slog::info;
use tokio::task::JoinHandle;

#[cfg(test)]
pub(crate) use self::metrics::METRICS;
pub(crate) use self::queries::PROGRESS_HEADER;
use crate::brokers::Brokers;
use crate::cluster::LOOKUP_PATH;
use crate::server::{Admission, Server};

const JSON: &str = "application/json";
const DELIMITED: &str = "application/vnd.ksqlapi.delimited.v1";
/// How long a request waits for the catalog that it names, or for the first.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    Statements,
    Query,
    QueryStream,
    Inserts,
    CloseQuery,
    Info,
    Health,
    Status,
    ClusterStatus,
    Ready,
    Metrics,
    Lookup,
}

/// Clients send any media type, or none, so only method and path count. A path that ends in `/` takes any rest.
const ROUTES: [(Method, &str, Route); 12] = [
    (Method::Post, "/ksql", Route::Statements),
    (Method::Post, "/query", Route::Query),
    (Method::Post, "/query-stream", Route::QueryStream),
    (Method::Post, "/inserts-stream", Route::Inserts),
    (Method::Post, "/close-query", Route::CloseQuery),
    (Method::Get, "/info", Route::Info),
    (Method::Get, "/healthcheck", Route::Health),
    (Method::Get, "/status/", Route::Status),
    (Method::Get, "/clusterStatus", Route::ClusterStatus),
    (Method::Get, "/ready", Route::Ready),
    (Method::Get, "/metrics", Route::Metrics),
    (Method::Post, LOOKUP_PATH, Route::Lookup),
];

struct Rest {
    server: Arc<Server>,
    admission: Rc<Admission>,
    is_https: bool,
    body_bytes_max: usize,
    /// By their ids.
    queries: Rc<RefCell<BTreeMap<String, Running>>>,
}

/// Who has started a query, and what ends it.
type Running = (Principal, Arc<AtomicBool>);

/// The body of a request with statements.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Submitted {
    #[serde(alias = "sql")]
    ksql: String,
    #[serde(alias = "properties")]
    streams_properties: Option<BTreeMap<String, Value>>,
    session_variables: Option<BTreeMap<String, Value>>,
    command_sequence_number: Option<i64>,
}

pub(crate) fn serve(config: Config, listeners: Vec<Listener>, server: &Arc<Server>, admission: &Rc<Admission>) {
    let queries = Rc::default();
    for listener in listeners {
        info!(server.log, "REST API on {}", listener.url());
        let (is_https, body_bytes_max, log) = (listener.is_https, config.body_bytes_max as usize, server.log.clone());
        let rest = Rest {
            server: Arc::clone(server),
            admission: Rc::clone(admission),
            is_https,
            body_bytes_max,
            queries: Rc::clone(&queries),
        };
        let serving = highwater_http_server::serve(listener.socket, config.clone(), rest);
        tokio::task::spawn_local(async move {
            let Err(error) = serving.await;
            slog::error!(log, "cannot serve HTTP: {}", error);
        });
    }
}

impl Rest {
    /// Runs work on a thread of its own, with the caller's credentials.
    fn spawn<T: Send + 'static>(
        &self,
        request: &Request,
        work: impl FnOnce(&Server, &Brokers) -> T + Send + 'static,
    ) -> Result<JoinHandle<T>, Response> {
        let identity = self
            .admission
            .identity(&request.caller.principal)
            .ok_or_else(|| error(503, "The authentication has expired; try again"))?;
        let permit = Arc::clone(&self.server.permits)
            .try_acquire_owned()
            .map_err(|_| error(429, "Too many statements are running"))?;
        let server = Arc::clone(&self.server);
        Ok(tokio::task::spawn_blocking(move || (work(&server, &server.platform(identity)), permit).0))
    }

    async fn run(
        &self,
        request: &Request,
        work: impl FnOnce(&Server, &Brokers) -> Response + Send + 'static,
    ) -> Result<Response, Response> {
        self.spawn(request, work)?.await.map_err(|_| error(500, "The statement has met a bug; see the server's log"))
    }

    async fn wait_for_catalog(&self, sequence: i64) -> Result<(), Response> {
        let mut catalog = self.server.workers.catalog.clone();
        let reached = catalog.wait_for(|it| it.as_ref().is_some_and(|it| it.sequence.cast_signed() >= sequence));
        let is_reached = matches!(tokio::time::timeout(CATALOG_TIMEOUT, reached).await, Ok(Ok(_)));
        if is_reached { Ok(()) } else { Err(error(503, "The server has not read the command topic far enough yet")) }
    }

    /// The statements of a request, and its session.
    async fn session(&self, body: &[u8]) -> Result<(String, Session), Response> {
        let (submitted, mut session): (Submitted, _) = (parse(body)?, Session::new(self.server.settings.clone()));
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let invalid = |error: Error| self::error(400, &error.message);
        for (key, value) in submitted.streams_properties.iter().flatten().filter(|(_, value)| !value.is_null()) {
            session.set(key, Some(&text(value))).map_err(invalid)?;
        }
        submitted
            .session_variables
            .iter()
            .flatten()
            .try_for_each(|(name, value)| session.define(name, Some(text(value))))
            .map_err(invalid)?;
        self.wait_for_catalog(submitted.command_sequence_number.unwrap_or(0)).await.map(|()| (submitted.ksql, session))
    }

    fn close_query(&self, request: &Request) -> Result<Response, Response> {
        let (body, queries): (Value, _) = (parse(&request.body)?, self.queries.borrow());
        let found = body["queryId"]
            .as_str()
            .and_then(|id| queries.get(id))
            .filter(|(owner, _)| *owner == request.caller.principal);
        found.ok_or_else(|| error(400, "There is no such query"))?.1.store(true, Ordering::Relaxed);
        Ok(Response::empty(200))
    }

    async fn read_body(&self, stream: &mut dyn Stream) -> Result<Vec<u8>, Response> {
        let mut body = Vec::new();
        while let Some(chunk) = poll_fn(|context| stream.poll_read(context)).await.map_err(|it| error(400, &it.0))? {
            body.extend(chunk);
            if body.len() > self.body_bytes_max {
                return Err(error(413, "The request is too large"));
            }
        }
        Ok(body)
    }
}

impl Service for Rest {
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.admission.listeners.certificate.as_ref().filter(|_| self.is_https).map(|it| it.current())
    }

    async fn authenticate(&self, credentials: Credentials, address: IpAddr) -> Result<Principal, Rejection> {
        self.admission.authenticate(credentials.authorization, address).await
    }

    fn is_public(&self, request: &Request) -> bool {
        matches!(&*request.path, "/ready" | "/healthcheck")
    }

    async fn respond(&self, request: Request) -> Response {
        let response = match route(&request) {
            Ok(Route::Statements) => self.statements(&request).await,
            Ok(Route::CloseQuery) => self.close_query(&request),
            Ok(Route::Info) => self.run(&request, status::info).await,
            Ok(Route::Health) => Ok(status::health(&self.server)),
            Ok(Route::Status) => Ok(status::command(&self.server, &request.path)),
            Ok(Route::ClusterStatus) => self.run(&request, |server, _| status::cluster(server)).await,
            Ok(Route::Ready) => Ok(status::ready(&self.server, self.admission.is_open())),
            Ok(Route::Metrics) => self.run(&request, |server, _| metrics::scrape(server)).await,
            Ok(Route::Lookup) => match parse(&request.body) {
                Ok(lookup) => {
                    self.run(&request, |server, caller| {
                        Response::json(200, JSON, &server.workers.answer(caller, lookup))
                    })
                    .await
                }
                Err(response) => Err(response),
            },
            Ok(Route::Query | Route::QueryStream | Route::Inserts) => unreachable!("it is streamed"),
            Err(response) => Err(response),
        };
        response.unwrap_or_else(|response| response)
    }

    fn is_streamed(&self, request: &Request) -> bool {
        matches!(route(request), Ok(Route::Query | Route::QueryStream | Route::Inserts))
    }

    async fn stream(&self, request: Request, mut stream: Box<dyn Stream>) {
        let outcome = match route(&request) {
            Ok(Route::Inserts) => self.inserts(&request, &mut *stream).await,
            route => self.query(&request, route == Ok(Route::Query), &mut *stream).await,
        };
        outcome.unwrap_or_else(|response| stream.begin(response));
    }

    fn error(&self, status: u16, message: &str) -> Response {
        error(status, message)
    }
}

fn route(request: &Request) -> Result<Route, Response> {
    let matches = |path: &str| {
        if path.ends_with('/') { request.path.starts_with(path) } else { request.path.trim_end_matches('/') == path }
    };
    match ROUTES.iter().find(|(_, path, _)| matches(path)) {
        Some((method, _, route)) if *method == request.method => Ok(*route),
        Some((method, ..)) => Err(error(405, "HTTP 405 Method Not Allowed").with_header("allow", method.name())),
        None => Err(error(404, "HTTP 404 Not Found")),
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Response> {
    let body = body.strip_prefix(highwater_text::text_file::UTF8_MARK).unwrap_or(body);
    serde_json::from_slice(body).map_err(|why| error(400, &format!("The request is invalid: {why}")))
}

/// Whether the elements of a streamed response are in one array, and not each in a line.
fn wants_array(request: &Request) -> bool {
    request.headers.get("accept").is_some_and(|it| it.contains(JSON) && !it.contains(DELIMITED) && !it.contains("*/*"))
}

fn error(status: u16, message: &str) -> Response {
    Response::json(status, JSON, &error_body(status, message))
}

fn error_body(status: u16, message: &str) -> Value {
    json!({"@type": "generic_error", "error_code": u32::from(status) * 100, "message": message})
}

/// `entities` are the results of the statements before it.
fn statement_error(error: &Error, statement: &str, entities: &[Value]) -> Response {
    let statement = &statement[..statement.floor_char_boundary(4096)];
    let body = json!({"@type": "statement_error", "error_code": 40001, "message": error.message, "statementText": statement, "entities": entities});
    Response::json(400, JSON, &body)
}
