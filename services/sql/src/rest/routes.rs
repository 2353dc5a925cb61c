//! The table of the REST API's routes.

use highwater_http::{Method, Request, Response};

use super::error;
use crate::cluster::LOOKUP_PATH;
use crate::server::Pool;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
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

impl Route {
    /// The route of a request, or else the response 404 or 405.
    pub(super) fn of(request: &Request) -> Result<Self, Response> {
        match ROUTES.iter().find(|(_, pattern, _)| matches(pattern, &request.path)) {
            Some((method, _, route)) if *method == request.method => Ok(*route),
            Some((method, ..)) => Err(error(405, "HTTP 405 Method Not Allowed").with_header("allow", method.name())),
            None => Err(error(404, "HTTP 404 Not Found")),
        }
    }

    pub(super) fn pool(self) -> Pool {
        match self {
            Self::Statements | Self::Query | Self::QueryStream | Self::Inserts | Self::CloseQuery | Self::Lookup => {
                Pool::Statements
            }
            Self::Info | Self::Health | Self::Status | Self::ClusterStatus | Self::Ready | Self::Metrics => {
                Pool::Probes
            }
        }
    }
}

fn matches(pattern: &str, path: &str) -> bool {
    if pattern.ends_with('/') { path.starts_with(pattern) } else { path.trim_end_matches('/') == pattern }
}
