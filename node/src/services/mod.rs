//! The HTTP listeners with the REST proxy and the console on one thread, and the schema registry on its own.
//!
//! Schemas are foreign input for several large libraries. A panic on these threads therefore fails the requests in
//! progress and restarts the registry, and does not end the broker.

mod audit_attempts;
mod audit_topic;
mod authentication;
mod connections;
mod listeners;
mod oidc;
mod platform;
mod registry;
mod rest;
mod restore_administrator;
mod upstream;

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use highwater_audit::{Interface, Outcome, Record};
use highwater_audit_shared::SharedJournal;
use highwater_console::Console;
use highwater_container::{CONTAINER_HOSTS, Front};
use highwater_core::config::BrokerConfig;
use highwater_core::usage::UsageTable;
use highwater_http::{Caller, Method, Request, Response, Stream};
use highwater_http_server::{BrowserPolicy, Config, Credentials, Holder, Rejection, Service};
use highwater_registry::api;
use highwater_rest::{Proxy, Rejections};
use highwater_security::Principal;
use slog::{Logger, error, info, warn};

use self::authentication::{Authenticator, FailureLog};
use self::connections::Brokers;
pub use self::listeners::{HttpSocket, RELAY_REQUESTS, advertised, bind, own_names};
use self::oidc::SignIn;
use self::platform::{Directory, PlatformApi};
use self::registry::RegistryHandle;
use self::rest::ProxyHost;
use crate::administrator::Template;
use crate::audit::AuditLog;
use crate::broker::Setup;
use crate::disk::Descriptors;
use crate::host;
use crate::repeats::Repeats;
use crate::shard::{Dialer, Images, InboxSender, ValidationRequests};
use crate::signing_keys::Issuers;
use crate::tls::ListenerTls;
use crate::tls::cluster::Files;

/// The name of the thread.
pub const THREAD: &str = "http";

/// What the HTTP services count for the metrics.
#[derive(Clone, Default)]
pub struct Counters {
    /// The REST proxy's rejections.
    pub rest_rejections: Arc<Rejections>,
    /// The failed logins since the last sample.
    pub usage: Arc<Mutex<UsageTable>>,
}

const BROWSER_ADVICE: &str =
    "import the cluster's CA only into a separate browser profile: every node has its key, which can sign for any site";

/// Starts the services, and serves the HTTP listeners if the broker has any. `shards` are the data shards.
/// Returns the counters of the REST proxy.
///
/// # Errors
/// A thread cannot be spawned, or the console's settings are invalid.
pub fn serve(
    setup: &mut Setup,
    shards: &[InboxSender],
    images: Images,
    validations: ValidationRequests,
    issuers: &Issuers,
    audit: &AuditLog,
    dialer: Dialer,
) -> io::Result<Counters> {
    tokio::task::spawn_local(crate::administrator::follow_brokers(
        setup.root.clone(),
        images.clone(),
        setup.log.clone(),
    ));

    let sockets = std::mem::take(&mut setup.http);
    let directory = Directory::new(images.clone());
    let files = Files::of(&setup.root);
    let https = advertised(&setup.config, &sockets);
    let console = upstream::settings(&setup.config, &directory, &files).map_err(io::Error::other)?;
    for socket in sockets.iter().filter(|socket| socket.front.is_none()) {
        info!(setup.log, "schema registry on {}", socket.url; "http" => &socket.url);
        if console.is_some() {
            info!(setup.log, "console on {}/console/", socket.url_for_browsers(https.as_ref()));
        }
    }
    // `https` is set only if the certificate is from the cluster's CA.
    if console.is_some() && https.is_some() {
        info!(setup.log, "{}", BROWSER_ADVICE);
    }

    let config = Arc::clone(&setup.config);
    let log = setup.log.clone();
    let clock = setup.clock;
    let descriptors = Descriptors::of_broker(&config, setup.data_shards);
    let tls = setup.tls.listener(config.http.security_listener).cloned();
    let signing_keys = issuers.of_listener(&config.listeners[config.http.security_listener].name);

    let salt = highwater_os::seed()?;
    let brokers = Brokers { images: images.clone(), shards: shards.to_vec(), dialer, log: log.clone() };
    // The image may get its first sockets only when a relay asks.
    let is_served = !sockets.is_empty() || config.is_drop_in && config.http.is_default;
    let registry = RegistryHandle::start(brokers.clone(), validations, is_served, clock, audit.clone())?;
    let counters = Counters::default();
    let usage = Arc::clone(&counters.usage);
    let host =
        ProxyHost { brokers, registry: registry.clone(), clock, rejections: Arc::clone(&counters.rest_rejections) };

    let audit = audit.journal.clone();
    tokio::task::spawn_local(audit.clone().keep_summing());
    let authority = files.authority_certificate().map_err(io::Error::other)?;
    if let Some(template) = Template::new(&config, authority.as_deref(), https.clone()) {
        restore_administrator::start(host.clone(), template, setup.root.clone(), log.clone())?;
    }
    if config.has_audit_topic() {
        audit_topic::start(host.clone(), audit.clone())?;
    }

    // The proxy, the console and the authenticator are not `Send`, so they are created on their thread.
    host::start_thread(THREAD, move || async move {
        let host = Rc::new(host);
        let platform = Rc::new(PlatformApi::new(host.clone(), directory, files, https, audit.clone(), log.clone()));
        let sign_in = SignIn::new(&config, clock, audit.clone(), log.clone()).map(Rc::new);
        let proxy = config.http.has_rest_proxy.then(|| Proxy::new(host));
        let console = proxy.clone().zip(console).map(|(proxy, settings)| {
            let audit = audit.clone();
            Console::new(proxy, settings, Box::new(move |record| audit.record(record)))
        });

        let revocations = tls.as_ref().map(|tls| Arc::clone(&tls.revocations));
        let failures = FailureLog { audit: audit.clone(), usage };
        let authenticator =
            Authenticator::new(Arc::clone(&config), images, signing_keys, revocations, salt, clock, failures);
        let authenticator = Rc::new(authenticator);

        let start = |socket: HttpSocket| {
            let tls = tls.clone().filter(|_| socket.has_tls);
            let service = Services {
                tls,
                authenticator: Rc::clone(&authenticator),
                registry: registry.clone(),
                proxy: proxy.clone().filter(|_| socket.front != Some(Front::Registry)),
                console: console.clone().filter(|_| socket.front.is_none()),
                platform: socket.front.is_none().then(|| Rc::clone(&platform)),
                sign_in: sign_in.clone().filter(|_| socket.front.is_none()),
                audit: audit.clone(),
                descriptors,
                refusals: Repeats::default(),
                log: log.clone(),
            };

            let server_config = server_config(&config, &socket);
            let log = log.clone();
            tokio::task::spawn_local(async move {
                let Err(failure) = highwater_http_server::serve(socket.listener, server_config, service).await;
                error!(log, "cannot serve HTTP: {}", failure);
            });
        };

        let has_fronts = sockets.iter().any(|socket| socket.front.is_some());
        for socket in sockets {
            start(socket);
        }

        if !has_fronts {
            RELAY_REQUESTS.notified().await;
            for socket in listeners::bind_for_fronts(&config, &log) {
                start(socket);
            }
        }
        std::future::pending().await
    })?;
    Ok(counters)
}

fn server_config(config: &BrokerConfig, socket: &HttpSocket) -> Config {
    let mut hosts = config.http.allowed_hosts.clone();
    if socket.front.is_some() {
        hosts.extend(CONTAINER_HOSTS.map(str::to_owned));
    }

    let browsers_hosts = listeners::browsers_hosts(config, socket);
    let policy = BrowserPolicy { hosts, browsers_hosts, cors_origins: config.http.cors_origins.clone() };
    Config { browsers: Some(policy), ..Config::default() }
}

/// What one listener serves.
struct Services {
    tls: Option<ListenerTls>,
    authenticator: Rc<Authenticator>,
    registry: RegistryHandle,
    proxy: Option<Rc<Proxy>>,
    console: Option<Rc<Console>>,
    platform: Option<Rc<PlatformApi>>,
    sign_in: Option<Rc<SignIn>>,
    audit: SharedJournal,
    descriptors: Descriptors,
    refusals: Repeats,
    log: Logger,
}

impl Services {
    fn console_for(&self, request: &Request) -> Option<&Rc<Console>> {
        self.console.as_ref().filter(|_| Console::serves(request))
    }

    fn sign_in_for(&self, request: &Request) -> Option<&Rc<SignIn>> {
        self.sign_in.as_ref().filter(|_| SignIn::serves(request))
    }

    fn proxy_for(&self, request: &Request) -> Option<&Rc<Proxy>> {
        self.proxy.as_ref().filter(|_| Proxy::serves(&request.path))
    }
}

impl Service for Services {
    fn admits(&self, connection: &tokio::net::TcpStream) -> bool {
        let Err(reason) = self.descriptors.admit_connection(connection) else { return true };
        if let Some(left_out) = self.refusals.count(tokio::time::Instant::now(), reason.to_string()) {
            warn!(self.log, "HTTP connection refused"; "reason" => %reason, "refusals" => left_out + 1);
        }
        false
    }

    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.as_ref().map(|tls| tls.config.read())
    }

    async fn authenticate(&self, credentials: Credentials, address: IpAddr) -> Result<Principal, Rejection> {
        self.authenticator.authenticate(credentials, address).await
    }

    fn holder(&self, caller: &Caller) -> Holder {
        self.authenticator.holder(&caller.principal, caller.address)
    }

    fn note_throttled(&self, caller: &Caller, method: &str, path: &str) {
        let interface = if path.starts_with("/console/") {
            Interface::Console
        } else if Proxy::serves(path) {
            Interface::Rest
        } else if path.starts_with(highwater_platform::messages::PREFIX) {
            Interface::Http
        } else {
            Interface::Registry
        };
        let record = Record::new(interface, &caller.principal, caller.address, method, Outcome::Throttled);
        self.audit.record(record.on("Path", path));
    }

    fn is_public(&self, request: &Request) -> bool {
        self.console.is_some() && Console::is_public(request)
    }

    fn is_public_post(&self, request: &Request) -> bool {
        self.platform.is_some() && PlatformApi::is_public(request) || self.sign_in_for(request).is_some()
    }

    fn forwards_credentials(&self, path: &str) -> bool {
        self.console.is_some() && Console::forwards_credentials(path)
    }

    async fn respond(&self, request: Request) -> Response {
        if let Some(platform) = self.platform.as_ref().filter(|_| PlatformApi::serves(&request)) {
            return platform.respond(&request).await;
        }
        if let Some(sign_in) = self.sign_in_for(&request) {
            return sign_in.respond(&request).await;
        }
        if let Some(console) = self.console_for(&request) {
            return console.respond(request).await;
        }
        match self.proxy_for(&request) {
            Some(proxy) => proxy.respond(request, self.tls.is_some()).await,
            None => self.registry.respond(request).await,
        }
    }

    /// A change through the proxy or the console can take several requests to brokers, and must not stop halfway.
    fn is_cancellable(&self, request: &Request) -> bool {
        let is_for_registry =
            self.console_for(request).is_none() && self.proxy_for(request).is_none() && !PlatformApi::serves(request);
        is_for_registry || request.method == Method::Get
    }

    fn is_streamed(&self, request: &Request) -> bool {
        self.proxy_for(request).is_some_and(|proxy| proxy.is_streamed(request))
            || self.console_for(request).is_some_and(|console| console.is_streamed(request))
    }

    async fn stream(&self, request: Request, stream: Box<dyn Stream>) {
        if let Some(console) = self.console_for(&request) {
            return console.stream(request, stream).await;
        }
        let proxy = self.proxy_for(&request).expect("the registry does not stream");
        proxy.stream(request, self.tls.is_some(), stream).await;
    }

    fn error(&self, status: u16, message: &str) -> Response {
        api::error(status, status.into(), message)
    }
}
