//! ksqlDB's REST API, `/ready` and `/metrics`.

mod inserts;
mod metrics;
mod queries;
mod relay;
mod routes;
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

use highwater_audit::{Interface, Outcome, Record};
use highwater_http::{Request, Response, Stream};
use highwater_http_access::Listener;
use highwater_http_server::{Config, Credentials, Holder, Rejection, Service};
use highwater_security::Principal;
use highwater_sql_engine::{Action, Catalog, Error, Platform as _, Session};
use highwater_text::without_bom;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use slog::info;
use tokio::task::JoinHandle;

#[cfg(test)]
pub(crate) use self::metrics::METRICS;
pub(crate) use self::queries::PROGRESS_HEADER;
use self::routes::Route;
use crate::audit;
use crate::brokers::{Brokers, Identity};
use crate::dialect::Dialect;
use crate::server::{Admission, Server};

const JSON: &str = "application/json";
const DELIMITED: &str = "application/vnd.ksqlapi.delimited.v1";
/// How long a request waits for the catalog that it names, or for the server's first catalog.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(5);
/// How much of a failed statement its error response repeats.
const ECHO_BYTES_MAX: usize = 4096;

/// The API on one listener. Its handlers return an error response as `Err`, so that they can use `?`.
struct Rest {
    server: Arc<Server>,
    admission: Rc<Admission>,
    is_https: bool,
    body_bytes_max: usize,
    /// The running queries of all listeners, by id.
    queries: Rc<RefCell<BTreeMap<String, RunningQuery>>>,
}

/// A query whose response is being streamed.
struct RunningQuery {
    /// The caller who has started the query, and who alone may close it.
    owner: Principal,
    /// Set to end the query.
    is_closed: Arc<AtomicBool>,
}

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
    dialect: Option<Dialect>,
}

/// What the statements of a request run in.
enum Environment {
    Ksql(Session),
    /// The run-time parameters. The session is created on the statement's thread.
    Postgres(Vec<(String, String)>),
}

/// Serves the API on each listener, in a task on this thread.
pub(crate) fn serve(config: Config, listeners: Vec<Listener>, server: &Arc<Server>, admission: &Rc<Admission>) {
    let queries = Rc::default();
    for listener in listeners {
        info!(server.log, "REST API on {}", listener.url());
        let rest = Rest {
            server: Arc::clone(server),
            admission: Rc::clone(admission),
            is_https: listener.is_https,
            body_bytes_max: config.body_bytes_max as usize,
            queries: Rc::clone(&queries),
        };

        let log = server.log.clone();
        let serving = highwater_http_server::serve(listener.socket, config.clone(), rest);
        tokio::task::spawn_local(async move {
            let Err(error) = serving.await;
            slog::error!(log, "cannot serve HTTP: {}", error);
        });
    }
}

impl Rest {
    /// Handles a request whose response is not streamed.
    async fn dispatch(&self, request: &Request) -> Result<Response, Response> {
        match Route::of(request)? {
            Route::Statements => self.statements(request).await,
            Route::CloseQuery => self.close_query(request),
            Route::Info => self.run(request, status::info).await,
            Route::Health => Ok(status::health(&self.server)),
            Route::Status => {
                let path = request.path.clone();
                self.describe(request, move |_, catalog| status::command(catalog, &path)).await
            }
            Route::ClusterStatus => self.describe(request, status::cluster).await,
            Route::Ready => Ok(status::ready(&self.server, self.admission.is_open())),
            Route::Metrics => self.run(request, metrics::scrape).await,
            Route::Lookup => self.lookup(request).await,
            Route::Query | Route::QueryStream | Route::Inserts => unreachable!("it is streamed"),
        }
    }

    fn identity(&self, request: &Request) -> Result<Identity, Response> {
        let identity = self.admission.identity(&request.caller.principal, request.caller.address, &request.origins());
        identity.ok_or_else(|| error(503, "The authentication has expired; try again"))
    }

    /// Runs work on a thread of its own, with the caller's credentials.
    fn spawn<T: Send + 'static>(
        &self,
        request: &Request,
        work: impl FnOnce(&Server, &Brokers) -> T + Send + 'static,
    ) -> Result<JoinHandle<T>, Response> {
        let identity = self.identity(request)?;
        let Some(share) = self.server.admit(&identity, Route::of(request)?.pool()) else {
            return Err(error(429, "Too many statements are running"));
        };

        let server = Arc::clone(&self.server);
        Ok(tokio::task::spawn_blocking(move || {
            let _share = share;
            work(&server, &server.platform(identity))
        }))
    }

    /// Runs work as [`spawn`](Self::spawn) does, and waits for its response.
    async fn run(
        &self,
        request: &Request,
        work: impl FnOnce(&Server, &Brokers) -> Response + Send + 'static,
    ) -> Result<Response, Response> {
        self.spawn(request, work)?.await.map_err(|_| error(500, "The statement has met a bug; see the server's log"))
    }

    /// Responds from the part of the catalog that the caller may see.
    async fn describe(
        &self,
        request: &Request,
        respond: impl FnOnce(&Server, &Catalog) -> Response + Send + 'static,
    ) -> Result<Response, Response> {
        let work = |server: &Server, caller: &Brokers| match caller.catalog().visible(caller) {
            Ok(catalog) => respond(server, &catalog),
            Err(why) => error(503, &why.message),
        };
        self.run(request, work).await
    }

    /// Waits until this server's catalog has the command with the number `sequence`.
    async fn wait_for_catalog(&self, sequence: i64) -> Result<(), Response> {
        let mut catalogs = self.server.workers.catalog.clone();
        let reached = catalogs
            .wait_for(|latest| latest.as_ref().is_some_and(|catalog| catalog.sequence.cast_signed() >= sequence));

        match tokio::time::timeout(CATALOG_TIMEOUT, reached).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(error(503, "The server has not read the command topic far enough yet")),
        }
    }

    /// The statements of a request, with what they run in.
    async fn session(&self, body: &[u8]) -> Result<(String, Environment), Response> {
        let submitted: Submitted = parse(body)?;
        let environment = match submitted.dialect.unwrap_or_default() {
            Dialect::Ksql => submitted.session(&self.server).map(Environment::Ksql),
            Dialect::Postgres => submitted.parameters().map(Environment::Postgres),
        };
        let environment = environment.map_err(|why| error(400, &why.message))?;

        self.wait_for_catalog(submitted.command_sequence_number.unwrap_or(0)).await?;
        Ok((submitted.ksql, environment))
    }

    fn close_query(&self, request: &Request) -> Result<Response, Response> {
        let body: Value = parse(&request.body)?;
        let queries = self.queries.borrow();

        let id = body["queryId"].as_str().unwrap_or_default();
        let unknown = || error(400, "There is no such query");
        let query = queries.get(id).ok_or_else(unknown)?;

        // Another caller's query looks like one that does not exist.
        if query.owner != request.caller.principal {
            let action = Action::access("Close", "query", id);
            let denial = Error::denied("the query belongs to another caller");
            self.server.audit.record(audit::of_action(&self.identity(request)?, &action, Some(&denial)));
            return Err(unknown());
        }

        query.is_closed.store(true, Ordering::Relaxed);
        Ok(Response::empty(200))
    }

    /// Reads this server's state for a query that runs on another server.
    async fn lookup(&self, request: &Request) -> Result<Response, Response> {
        let lookup = parse(&request.body)?;
        self.run(request, |server, caller| Response::json(200, JSON, &server.workers.answer(caller, lookup))).await
    }

    /// The whole body of a request whose response is streamed.
    async fn read_body(&self, stream: &mut dyn Stream) -> Result<Vec<u8>, Response> {
        let mut body = Vec::new();
        while let Some(chunk) = poll_fn(|context| stream.poll_read(context)).await.map_err(|why| error(400, &why.0))? {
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
        self.admission.listeners.certificate.as_ref().filter(|_| self.is_https).map(|certificate| certificate.current())
    }

    async fn authenticate(&self, credentials: Credentials, address: IpAddr) -> Result<Principal, Rejection> {
        self.admission.authenticate(credentials.authorization, address).await
    }

    fn holder(&self, caller: &highwater_http::Caller) -> Holder {
        let callers = self.admission.listeners.callers.as_ref();
        callers.and_then(|callers| callers.holder(&caller.principal)).unwrap_or_else(Holder::anonymous)
    }

    fn note_throttled(&self, caller: &highwater_http::Caller, method: &str, path: &str) {
        let principal = self.holder(caller).principal;
        let record = Record::new(Interface::Sql, &principal, caller.address, method, Outcome::Throttled);
        self.server.audit.record(record.on("Path", path));
    }

    fn is_public(&self, request: &Request) -> bool {
        matches!(&*request.path, "/ready" | "/healthcheck")
    }

    async fn respond(&self, request: Request) -> Response {
        self.dispatch(&request).await.unwrap_or_else(|rejection| rejection)
    }

    fn is_streamed(&self, request: &Request) -> bool {
        matches!(Route::of(request), Ok(Route::Query | Route::QueryStream | Route::Inserts))
    }

    async fn stream(&self, request: Request, mut stream: Box<dyn Stream>) {
        let outcome = match Route::of(&request) {
            Ok(Route::Inserts) => self.inserts(&request, &mut *stream).await,
            route => self.query(&request, route == Ok(Route::Query), &mut *stream).await,
        };
        if let Err(rejection) = outcome {
            stream.begin(rejection);
        }
    }

    fn error(&self, status: u16, message: &str) -> Response {
        error(status, message)
    }
}

impl Submitted {
    /// A session with the request's properties and variables.
    fn session(&self, server: &Server) -> Result<Session, Error> {
        let mut session = Session::new(server.settings.clone());
        for (key, value) in self.properties() {
            session.set(&key, Some(&value))?;
        }
        for (name, value) in self.session_variables.iter().flatten() {
            session.define(name, Some(text_of(value)))?;
        }
        Ok(session)
    }

    fn parameters(&self) -> Result<Vec<(String, String)>, Error> {
        if self.session_variables.as_ref().is_some_and(|variables| !variables.is_empty()) {
            return Err(Error::new("PostgreSQL's dialect has no variables"));
        }
        Ok(self.properties())
    }

    fn properties(&self) -> Vec<(String, String)> {
        let given = self.streams_properties.iter().flatten().filter(|(_, value)| !value.is_null());
        given.map(|(key, value)| (key.clone(), text_of(value))).collect()
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Response> {
    let body = without_bom(body);
    serde_json::from_slice(body).map_err(|why| error(400, &format!("The request is invalid: {why}")))
}

/// Whether the elements of a streamed response are in one array, and not each in a line.
fn wants_array(request: &Request) -> bool {
    let Some(accept) = request.headers.get("accept") else { return false };
    accept.contains(JSON) && !accept.contains(DELIMITED) && !accept.contains("*/*")
}

fn error(status: u16, message: &str) -> Response {
    Response::json(status, JSON, &error_body(status, message))
}

fn error_body(status: u16, message: &str) -> Value {
    json!({"@type": "generic_error", "error_code": u32::from(status) * 100, "message": message})
}

/// The response for a statement that has failed. `entities` are the results of the statements before it.
fn statement_error(error: &Error, statement: &str, entities: &[Value]) -> Response {
    Response::json(400, JSON, &statement_error_body(error, statement, entities))
}

fn statement_error_body(error: &Error, statement: &str, entities: &[Value]) -> Value {
    let statement = &statement[..statement.floor_char_boundary(ECHO_BYTES_MAX)];
    json!({
        "@type": "statement_error",
        "error_code": 40001,
        "message": error.message,
        "statementText": statement,
        "entities": entities,
    })
}
