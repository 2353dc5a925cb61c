//! The HTTP listeners and the schema registry behind them, on one thread of their own.
//!
//! Schemas are foreign input for several large libraries. A panic on this thread therefore fails the requests in
//! progress and restarts the registry, and does not end the broker.

mod authentication;
mod listeners;
mod registry;

use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;

use highwater_http::{Request, Response};
use highwater_http_server::{BrowserPolicy, Config, Credentials, Rejection, Service};
use highwater_registry::api;
use highwater_security::Principal;
use slog::{error, info};
use tokio::task::JoinSet;

use self::authentication::Authenticator;
pub use self::listeners::{HttpSocket, bind};
use self::registry::RegistryHandle;
use crate::broker::Setup;
use crate::host;
use crate::shard::{Images, InboxSender};
use crate::signing_keys::Issuers;
use crate::tls::ListenerTls;

/// The name of the thread.
pub const THREAD: &str = "http";

/// Starts serving the HTTP listeners, if the broker has any. `shard` is a data shard.
///
/// # Errors
/// A thread cannot be spawned.
pub fn serve(setup: &mut Setup, shard: &InboxSender, images: Images, issuers: &Issuers) -> io::Result<()> {
    let sockets = std::mem::take(&mut setup.http);
    if sockets.is_empty() {
        return Ok(());
    }
    for socket in &sockets {
        info!(setup.log, "schema registry on {}", socket.url; "http" => &socket.url);
    }
    let (config, log, clock) = (Arc::clone(&setup.config), setup.log.clone(), setup.clock);
    let tls = setup.tls.listener(config.http.security_listener).cloned();
    let signing_keys = issuers.of_listener(&config.listeners[config.http.security_listener].name);
    let (shard, connector, salt) =
        (shard.clone(), setup.tls.connector().clone(), highwater_environment::entropy::seed()?);
    let policy =
        BrowserPolicy { hosts: config.http.allowed_hosts.clone(), cors_origins: config.http.cors_origins.clone() };
    let server_config = Config { browsers: Some(policy), ..Config::default() };
    host::start_thread(THREAD, move || async move {
        let registry = RegistryHandle::start(images.clone(), shard, connector, clock, log.clone());
        let revocations = tls.as_ref().map(|tls| Arc::clone(&tls.revocations));
        let authenticator = Authenticator::new(config, images, signing_keys, revocations, salt, clock, log.clone());
        let authenticator = Rc::new(authenticator);
        let mut listeners = JoinSet::new();
        for socket in sockets {
            let tls = tls.clone().filter(|_| socket.has_tls);
            let service = Services { tls, authenticator: Rc::clone(&authenticator), registry: registry.clone() };
            listeners.spawn_local(highwater_http_server::serve(socket.listener, server_config.clone(), service));
        }
        while let Some(ended) = listeners.join_next().await {
            let Err(failure) = ended.map_err(io::Error::other).flatten();
            error!(log, "cannot serve HTTP: {}", failure);
        }
    })
}

/// What one listener serves.
struct Services {
    tls: Option<ListenerTls>,
    authenticator: Rc<Authenticator>,
    registry: RegistryHandle,
}

impl Service for Services {
    fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.as_ref().map(|tls| tls.config.read())
    }

    async fn authenticate(&self, credentials: Credentials, address: IpAddr) -> Result<Principal, Rejection> {
        self.authenticator.authenticate(credentials, address).await
    }

    async fn respond(&self, request: Request) -> Response {
        self.registry.respond(request).await
    }

    fn error(&self, status: u16, message: &str) -> Response {
        api::error(status, status.into(), message)
    }
}
