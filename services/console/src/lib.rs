//! The web console: the pages in `web/`, and the requests that they send to `/console/api`.
//!
//! Invariants:
//! * Whatever is shown or changed passes a Kafka client that acts as the caller, or a service that checks the caller
//!   itself. The console has no permissions of its own.
//! * In read-only mode no request changes anything.
//! * The pages call only `/console/api`, which is private to them and may change with any version.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod activity;
mod assets;
mod audit;
mod brokers;
mod call;
mod cluster;
mod configs;
mod emptying;
mod forward;
mod groups;
mod offsets;
mod reader;
mod redrive;
mod routes;
mod search;
mod share_groups;
mod top;
mod topics;
mod transactions;
mod uncommitted;

use std::rc::Rc;
use std::sync::Arc;

use highwater_audit::Record;
use highwater_fair_pool::FairPool;
use highwater_http::{Api, Method, Request, Response, Stream};
use highwater_metadata::config::{BrokerConfig, CONSOLE_CLIENT_ID};
use highwater_rest::{Failure, Proxy};

use self::call::Call;
pub use self::forward::{Body, Reply, Upstream, UpstreamError};
use self::routes::{Effect, Handler, Operation};

/// What the paths of the pages' requests start with.
const API: &str = "/console/api/";
/// The most searches and queries of one user at once.
const STREAMS_MAX: usize = 32;

/// The console of one broker.
pub struct Console {
    proxy: Rc<Proxy>,
    settings: Settings,
    audit: Box<dyn Fn(Record)>,
    api: Api<Operation>,
    /// The searches and queries in progress.
    streams: FairPool,
}

/// What the operator has chosen.
pub struct Settings {
    /// The broker's configuration.
    pub broker: Arc<BrokerConfig>,
    /// Whether every change is refused.
    pub is_read_only: bool,
    /// The REST API of Connect.
    pub connect: Box<dyn Upstream>,
    /// The REST API of SQL.
    pub sql: Box<dyn Upstream>,
}

impl Console {
    /// A console that reaches the brokers and the registry through a proxy. `audit` takes its own denials.
    pub fn new(proxy: Rc<Proxy>, settings: Settings, audit: Box<dyn Fn(Record)>) -> Rc<Self> {
        let proxy = proxy.with_client_id(CONSOLE_CLIENT_ID);
        Rc::new(Self { proxy, settings, audit, api: routes::API, streams: FairPool::new(STREAMS_MAX) })
    }

    /// Whether a request is the console's. `GET /` is only if a browser asks, since registry clients expect `{}`.
    pub fn serves(request: &Request) -> bool {
        let wants_page = request.headers.get("sec-fetch-dest") == Some("document")
            // Browsers send no `Sec-Fetch-*` over plain HTTP, and Java's default `Accept` begins with `text/html` too.
            || request.headers.get("accept").is_some_and(|types| types.contains("application/xhtml+xml"));
        request.path.split('/').nth(1) == Some("console")
            || request.path == "/" && request.method == Method::Get && wants_page
    }

    /// Whether a GET needs no credentials: the files of the pages, and what the sign-in page must know.
    pub fn is_public(request: &Request) -> bool {
        Self::serves(request) && request.path.strip_prefix(API).is_none_or(|route| route == "about")
    }

    /// Whether a request needs its `Authorization` header, for Connect or SQL.
    pub fn forwards_credentials(path: &str) -> bool {
        matches!(path.strip_prefix(API), Some("connect" | "sql" | "query"))
    }

    /// Whether a request must go to [`stream`](Self::stream) rather than [`respond`](Self::respond).
    pub fn is_streamed(&self, request: &Request) -> bool {
        self.api.resolve(request).is_ok_and(|resolved| matches!(resolved.operation.handler, Handler::Streamed(_)))
    }

    /// Responds to a request with a complete body.
    pub async fn respond(self: &Rc<Self>, request: Request) -> Response {
        if !request.path.starts_with(API) {
            return assets::respond(&request);
        }
        let outcome = match self.accept(request) {
            Ok((Handler::Whole(handler), call)) => call.retrying(handler).await,
            Ok((Handler::Streamed(_), _)) => unreachable!("the server asks is_streamed first"),
            Err(failure) => Err(failure),
        };
        assets::as_data(outcome.unwrap_or_else(Failure::into_response))
    }

    /// Serves a request whose response is streamed.
    pub async fn stream(self: &Rc<Self>, request: Request, mut stream: Box<dyn Stream>) {
        let outcome = match self.accept(request) {
            Ok((Handler::Streamed(handler), call)) => call.streaming(handler, &mut *stream).await,
            Ok((Handler::Whole(_), _)) => unreachable!("the server asks is_streamed first"),
            Err(failure) => Err(failure),
        };
        if let Err(failure) = outcome {
            stream.begin(assets::as_data(failure.into_response()));
        }
    }

    fn accept(self: &Rc<Self>, request: Request) -> Result<(Handler, Call), Failure> {
        let resolved = self.api.resolve(&request).map_err(|error| Failure::new(error.status().into(), error))?;
        let proxy = self.proxy.for_caller(&request.caller);
        let call = Call {
            console: Rc::clone(self),
            proxy,
            request,
            arguments: resolved.arguments,
            silent: Default::default(),
        };
        if resolved.operation.effect == Effect::Changes {
            call.check_writable()?;
        }
        Ok((resolved.operation.handler, call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_browser_gets_the_console_at_the_root() {
        let serves = |accept| Console::serves(&Request::new(Method::Get, "/").with_header("accept", accept));
        assert!(serves("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"));
        assert!(!serves("text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"));
        assert!(!serves("*/*"));
    }

    #[test]
    fn every_route_but_one_needs_credentials() {
        let is_public = |path: &&str| Console::is_public(&Request::new(Method::Get, path));
        let public = routes::API.routes.iter().map(|route| route.path).filter(is_public);
        assert_eq!(public.collect::<Vec<_>>(), ["/console/api/about"]);
        assert!(!is_public(&"/subjects") && !is_public(&"/"));
    }
}
