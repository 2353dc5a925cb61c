//! The routes below `/console/api`. Names travel in the query or the body, since browsers rewrite `..` in a path.

use highwater_http::Method::{Delete, Get, Post};
use highwater_http::{Api, Content, Parameter, ParameterType, Route, Stream};
use highwater_rest::{Failure, Task};

use self::Effect::{Changes, Reads, Varies};
use crate::call::{Call, JSON, Outcome};
use crate::{
    access, activity, audit, brokers, cluster, emptying, forward, groups, offsets, redrive, search, share_groups,
    topics, transactions, uncommitted,
};

/// A handler that returns a complete response.
pub(crate) type Whole = for<'a> fn(&'a Call) -> Task<'a, Outcome>;
/// A handler that streams its response. It returns a failure only if it has not begun the response.
pub(crate) type Streamed = for<'a> fn(&'a Call, &'a mut dyn Stream) -> Task<'a, Result<(), Failure>>;

#[derive(Clone, Copy)]
pub(crate) struct Operation {
    pub effect: Effect,
    pub handler: Handler,
}

/// Whether a route changes anything. Read-only mode rejects those that do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    Reads,
    Changes,
    /// It depends on the request that is passed on, so the handler enforces read-only mode.
    Varies,
}

#[derive(Clone, Copy)]
pub(crate) enum Handler {
    Whole(Whole),
    Streamed(Streamed),
}

macro_rules! route {
    ($method:ident $path:literal, $effect:ident, streamed $handler:path) => {
        route!($method, $path, $effect, Handler::Streamed(|call, stream| Box::pin($handler(call, stream))))
    };
    ($method:ident $path:literal, $effect:ident, $handler:path) => {
        route!($method, $path, $effect, Handler::Whole(|call| Box::pin($handler(call))))
    };
    ($method:ident, $path:literal, $effect:ident, $handler:expr) => {
        Route::new($method, concat!("/console/api/", $path), Operation { effect: $effect, handler: $handler }, "")
            .parameters(NAME)
    };
}

const NAME: &[Parameter] = &[Parameter::new("name", ParameterType::Text, "The topic, broker, group or user.")];

pub(crate) const API: Api<Operation> = Api {
    title: "Highwater console",
    version: env!("CARGO_PKG_VERSION"),
    routes: &[
        route!(Get "about", Reads, cluster::about),
        route!(Get "session", Reads, cluster::session),
        route!(Get "cluster", Reads, cluster::overview),
        route!(Get "broker/replicas", Reads, brokers::replicas),
        route!(Get "broker/configs", Reads, brokers::configs),
        route!(Get "lags", Reads, activity::lags),
        route!(Get "top", Reads, crate::top::busiest),
        route!(Get "topics", Reads, topics::list),
        route!(Get "topic", Reads, topics::describe),
        route!(Get "topic/configs", Reads, topics::configs),
        route!(Post "topic/empty", Changes, emptying::run),
        route!(Post "search", Reads, streamed search::run),
        route!(Post "search/uncommitted", Reads, streamed uncommitted::find),
        route!(Get "groups", Reads, groups::list),
        route!(Get "group", Reads, groups::describe),
        route!(Delete "group", Changes, groups::delete),
        route!(Post "group/preview", Reads, offsets::preview),
        route!(Post "group/offsets", Changes, offsets::commit),
        route!(Get "group/configs", Reads, share_groups::configs),
        route!(Post "group/config", Changes, share_groups::set_config),
        route!(Post "group/redrive/preview", Reads, streamed redrive::preview),
        route!(Post "group/redrive", Changes, streamed redrive::run),
        route!(Get "transactions", Reads, transactions::list),
        route!(Post "permissions", Reads, access::permissions),
        route!(Get "users", Reads, access::users),
        route!(Post "user", Changes, access::set_password),
        route!(Delete "user", Changes, access::delete_user),
        route!(Get "quotas", Reads, access::quotas),
        route!(Post "quota", Changes, access::set_quota),
        route!(Post "explain", Reads, access::explain),
        route!(Post "audit", Reads, audit::page),
        route!(Post "rest", Varies, forward::rest),
        route!(Post "registry", Varies, forward::registry),
        route!(Post "connect", Varies, forward::connect),
        route!(Post "sql", Varies, forward::statements),
        route!(Post "query", Reads, streamed forward::query),
    ],
    schemas: &[],
    error: Content { media_types: &[JSON], schema: "Error" },
};
