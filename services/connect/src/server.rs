//! The HTTP listeners in front of the REST API, `/ready` and `/metrics`.

pub(crate) mod metrics;
mod permissions;

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_audit::{Outcome, Record};
use highwater_connect_api::{Config, Properties};
use highwater_connect_rest::{AllowAll, BODY_BYTES_MAX, Caller, DisabledRoutes, Permission, Rest, error};
use highwater_connect_worker::Worker;
use highwater_fair_pool::FairPool;
use highwater_http::{Method, Request, Response};
use highwater_http_access::{Callers, Certificate, Interface, Listener, Listeners, Reporter, UNAUTHENTICATED};
use highwater_http_server::{BrowserPolicy, Credentials, Holder, Rejection, Service};
use highwater_security::Principal;
use slog::{Logger, info};

use self::permissions::BrokerPermissions;
use crate::config::{WorkerConfig, host_name};
use highwater_program::failure::Failure;

/// The bodies of one user's requests that are in progress or wait for their turn.
const REQUEST_BYTES_MAX: usize = 64 << 20;
/// What a request counts for at least.
const REQUEST_BYTES_MIN: usize = 64 << 10;
/// The wait before the brokers are asked again whether connectors can have owners.
const PROBE_DELAY: Duration = Duration::from_secs(1);

/// The bound listeners.
pub(crate) struct Server {
    pub audit: Reporter,
    listeners: Vec<Listener>,
    certificate: Option<Rc<Certificate>>,
    /// Set if callers need Kafka credentials.
    callers: Option<Rc<Callers>>,
    client_keys: Properties,
    browsers: BrowserPolicy,
    log: Logger,
}

/// What one listener serves.
#[derive(Clone)]
struct Routes {
    worker: Worker,
    rest: Rc<Rest>,
    audit: Reporter,
    requests: FairPool,
    certificate: Option<Rc<Certificate>>,
    /// Set if callers need Kafka credentials.
    callers: Option<Rc<Callers>>,
    client_keys: Properties,
    /// `access.control.allow.methods`.
    cors_methods: Vec<String>,
}

impl Server {
    /// Binds `listeners`. It fails if one of them would be open to callers that it must not be open to.
    pub fn bind(config: &WorkerConfig, log: &Logger) -> Result<Self, Failure> {
        let keys = &config.keys;
        let urls = keys.list("listeners");
        let allows_anybody = keys.boolean(UNAUTHENTICATED);
        let Listeners { bound, certificate, callers, audit } =
            Listeners::bind(Interface::Connect, &urls, keys.properties(), config.client_keys(), allows_anybody, log)?;
        let listeners: Vec<_> = bound.into_iter().flatten().collect();

        let list = |key| keys.list(key).into_iter().map(str::to_owned);
        let hosts = list("http.allowed.hosts").chain(list("rest.advertised.host.name"));
        let hosts = hosts.chain(listeners.iter().map(|listener| listener.host.clone())).collect();
        let cors_origins = list("access.control.allow.origin").collect();
        let browsers = BrowserPolicy { hosts, cors_origins, browsers_hosts: None };
        Ok(Self {
            audit,
            listeners,
            certificate,
            callers,
            client_keys: config.client_keys(),
            browsers,
            log: log.clone(),
        })
    }

    /// The advertised host and port. They tell the workers of a group apart, so the default listener's is not used.
    pub fn worker_id(&self, keys: &Config) -> String {
        let first = self.listeners.first();
        let named = first.filter(|listener| keys.is_set("listeners") && !listener.address.ip().is_unspecified());
        let host = keys.optional("rest.advertised.host.name").filter(|host| !host.is_empty());
        let host = host.or(named.map(|listener| listener.host.as_str())).map_or_else(host_name, str::to_owned);
        let port =
            keys.optional_integer("rest.advertised.port").or(first.map(|listener| listener.address.port().into()));
        format!("{host}:{}", port.unwrap_or_else(std::process::id))
    }

    /// The advertised port of its first HTTPS listener.
    pub fn https_port(&self, keys: &Config) -> Option<u16> {
        let listener = self.listeners.iter().find(|listener| listener.is_https)?;
        Some(keys.optional_integer("rest.advertised.port").unwrap_or(listener.address.port()))
    }

    /// Serves in the background of this thread.
    pub fn serve(self, worker: &Worker, keys: &Config) {
        let disabled = DisabledRoutes {
            admin: keys.is_set("admin.listeners"),
            topics: !keys.boolean("topic.tracking.enable"),
            topics_reset: !keys.boolean("topic.tracking.allow.reset"),
        };
        let rest = Rc::new(Rest::new(worker.clone(), disabled));
        let config = highwater_http_server::Config {
            body_bytes_max: BODY_BYTES_MAX as u32,
            browsers: Some(self.browsers),
            ..Default::default()
        };

        if let Some(callers) = &self.callers {
            tokio::task::spawn_local(Rc::clone(callers).keep_forgetting());
            tokio::task::spawn_local(probe_owners(worker.clone()));
        }

        let requests = FairPool::new(REQUEST_BYTES_MAX);
        for listener in self.listeners {
            info!(self.log, "REST API on {}", listener.url());
            let certificate = self.certificate.clone().filter(|_| listener.is_https);
            let routes = Routes {
                worker: worker.clone(),
                rest: Rc::clone(&rest),
                audit: self.audit.clone(),
                requests: requests.clone(),
                certificate,
                callers: self.callers.clone(),
                client_keys: self.client_keys.clone(),
                cors_methods: keys.list("access.control.allow.methods").into_iter().map(str::to_owned).collect(),
            };

            let serving = highwater_http_server::serve(listener.socket, config.clone(), routes);
            let log = self.log.clone();
            tokio::task::spawn_local(async move {
                let Err(error) = serving.await;
                slog::error!(log, "cannot serve HTTP: {}", error);
            });
        }
    }
}

impl Routes {
    /// The worker serves no pages, so a request with an `Origin` comes from a page of another server.
    fn allows_method(&self, request: &Request) -> bool {
        let covers = |listed: &String| listed == "*" || listed.eq_ignore_ascii_case(request.method.name());
        request.headers.get("origin").is_none() || self.cors_methods.is_empty() || self.cors_methods.iter().any(covers)
    }

    /// Identifies the caller, and responds within its share of the requests.
    async fn admit(self, request: Request) -> Response {
        let address = request.caller.address;
        let origins = &request.origins();
        let holder = self.holder(&request.caller);
        let principal = &holder.principal;
        let anybody = Caller { principal, is_identified: false, address, origins, permissions: &AllowAll };
        if request.method == Method::Get && self.is_public(&request) {
            return self.respond_to(request, anybody).await;
        }

        let Some(_share) = self.requests.try_take(&holder, request.body.len().max(REQUEST_BYTES_MIN)) else {
            return error(429, "This user has too many requests in progress").with_header("retry-after", "1");
        };

        let Some(callers) = &self.callers else { return self.respond_to(request, anybody).await };
        let Some(known) = callers.find(&request.caller.principal) else {
            return error(503, "The authentication has expired during the request; try again");
        };
        let is_identified = known.has_check_access;
        let permissions = &BrokerPermissions::new(callers, known, origins, &self.client_keys);
        self.respond_to(request, Caller { principal, is_identified, address, origins, permissions }).await
    }

    async fn respond_to(&self, request: Request, caller: Caller<'_>) -> Response {
        match (request.method, request.path.as_str()) {
            (Method::Get, "/ready") => match self.worker.readiness() {
                Ok(()) => Response::new(200, "text/plain", "ready\n"),
                Err(why) => Response::new(503, "text/plain", format!("{why}\n")),
            },
            (Method::Get, "/metrics") => self.metrics(caller).await,
            _ => self.respond_with_audit(request, caller).await,
        }
    }

    async fn respond_with_audit(&self, request: Request, caller: Caller<'_>) -> Response {
        let change = match self.rest.attempt(&request, caller) {
            Some(attempt) => self.audit.begin_change(attempt).await,
            None => None,
        };

        let (response, record) = self.rest.respond(request, caller).await;
        if let Some(record) = record {
            self.audit.record(record);
        }
        if let Some(id) = change {
            self.audit.end_change(id);
        }
        response
    }

    async fn metrics(&self, Caller { principal, address, permissions, .. }: Caller<'_>) -> Response {
        match permissions.allows(&Permission::DescribeClusterConfigs).await {
            Ok(true) => {
                Response::new(200, highwater_http::prometheus::MEDIA_TYPE, metrics::render(&self.worker, &self.audit))
            }
            Ok(false) => {
                let message = format!("Metrics need the permission {}", Permission::DescribeClusterConfigs);
                let record = Record::new(Interface::Connect, principal, address, "ReadMetrics", Outcome::Denied);
                self.audit.record(record.on("Workers", &self.worker.settings().group).with_detail(&message));
                error(403, &message)
            }
            Err(why) => error(503, &format!("The permissions could not be checked: {why}")),
        }
    }
}

impl Service for Routes {
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.certificate.as_ref().map(|certificate| certificate.current())
    }

    async fn authenticate(&self, credentials: Credentials, address: IpAddr) -> Result<Principal, Rejection> {
        match &self.callers {
            Some(callers) => callers.authenticate(credentials.authorization, address).await,
            None => Ok(Principal::anonymous()),
        }
    }

    fn holder(&self, caller: &highwater_http::Caller) -> Holder {
        let callers = self.callers.as_ref();
        callers.and_then(|callers| callers.holder(&caller.principal)).unwrap_or_else(Holder::anonymous)
    }

    fn note_throttled(&self, caller: &highwater_http::Caller, method: &str, path: &str) {
        let principal = self.holder(caller).principal;
        let record = Record::new(Interface::Connect, &principal, caller.address, method, Outcome::Throttled);
        self.audit.record(record.on("Path", path));
    }

    fn is_public(&self, request: &Request) -> bool {
        matches!(&*request.path, "/ready" | "/health")
    }

    async fn respond(&self, request: Request) -> Response {
        if !self.allows_method(&request) {
            return error(403, "The worker's access.control.allow.methods does not list this method");
        }

        // A caller that hangs up must not leave a change without its audit record, or work beyond its share.
        tokio::task::spawn_local(self.clone().admit(request)).await.expect("a panic on this thread aborts")
    }

    fn error(&self, status: u16, message: &str) -> Response {
        error(status, message)
    }
}

/// Has the worker warn at its start, and not only at the first request, if connectors cannot have owners.
async fn probe_owners(worker: Worker) {
    while worker.obstacle_to_owners().await.is_err() {
        tokio::time::sleep(PROBE_DELAY).await;
    }
}
