//! Cluster administration and metadata: the v3 API without its records, and the GET routes of v2's topics and brokers.
//!
//! Responses come from Kafka requests that are sent as the caller. The broker's image is not filtered by ACLs, so it
//! is used only to route those requests and for the brokers' client addresses.
//!
//! A GET is repeated as a whole while it fails with a retriable error. A change is sent once: its outcome may be
//! unknown, and only the caller knows whether repeating it is safe.

mod acls;
mod brokers;
mod clusters;
mod configs;
mod groups;
mod lags;
mod metadata;
mod partitions;
mod resource;
mod routes;
mod schemas;
mod topics;
mod v2;

use std::time::Duration;

use highwater_client_session::Retry;
use highwater_http::{Method, Response};
use highwater_wire::{AnyRequest, RequestMessage};
use serde_json::Value;

use self::resource::{List, Resource};
pub(crate) use self::routes::ROUTES;
pub(crate) use self::schemas::SCHEMAS;
use crate::call::{Call, Outcome};
use crate::failure::Failure;
use crate::session::Lease;

/// How long a GET is retried, which covers an election or the loading of a coordinator.
const RETRY: Retry = Retry::within(Duration::from_secs(10), Duration::from_millis(100));
/// The timeout in requests that have one. It is below the session's, so that the broker's error arrives.
const TIMEOUT_MS: i32 = 10_000;
/// The most topics or groups that one request describes.
const DESCRIBED_MAX: usize = 100;

/// A call with its session.
struct Admin {
    call: Call,
    session: Lease,
    cluster: Resource,
}

impl Admin {
    async fn serve(call: Call, handler: impl AsyncFn(&mut Self) -> Outcome) -> Outcome {
        if call.arguments.text("cluster_id").is_some() {
            call.check_cluster()?;
        }

        let host = call.proxy.host.clone();
        let cluster = Resource::cluster(&call.base_url, host.image().cluster_id());
        let mut admin = Self { session: call.session()?, call, cluster };

        let is_get = admin.call.request.method == Method::Get;
        let is_transient = |outcome: &Outcome| is_get && outcome.as_ref().is_err_and(|failure| failure.status == 503);
        RETRY.run(&*host, async || handler(&mut admin).await, is_transient).await
    }

    /// Sends a request that any broker can handle.
    async fn send<R: RequestMessage + Into<AnyRequest>>(&mut self, request: R) -> Result<R::Response, Failure> {
        Ok(self.session.call(self.call.proxy.nearest_broker(), request).await?)
    }

    /// An empty list, at the URL of the request.
    fn list(&self, kind: &'static str) -> List {
        let request = &self.call.request;
        let separator = if request.query.is_empty() { "" } else { "?" };
        List::new(kind, format!("{}{}{separator}{}", self.call.base_url, request.path, request.query))
    }

    fn respond_with_list(&self, kind: &'static str, items: impl IntoIterator<Item = Value>) -> Outcome {
        let mut list = self.list(kind);
        list.extend(items)?;
        self.call.ok(&list)
    }
}

fn no_content() -> Outcome {
    Ok(Response::empty(204))
}

/// The result for the one item that a request has named.
fn only<T>(results: Vec<T>) -> Result<T, Failure> {
    results.into_iter().next().ok_or_else(|| Failure::new(500, "A broker's response lacks the requested item"))
}

/// A v3 resource that does not exist, such as `Broker 7`.
fn not_found(resource: impl std::fmt::Display) -> Failure {
    Failure::new(404, format_args!("{resource} cannot be found."))
}

/// A name as the API spells its constants: `PreparingRebalance` becomes `PREPARING_REBALANCE`.
fn constant_name(name: impl ToString) -> String {
    let mut constant = String::new();
    for letter in name.to_string().chars() {
        if letter.is_ascii_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}
