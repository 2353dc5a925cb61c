//! A request that fits a route, with what its handler needs.

use std::rc::Rc;

use highwater_http::{Arguments, Request, Resolved, Response};
use highwater_text::without_bom;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Proxy;
use crate::failure::Failure;
use crate::routes::Operation;
use crate::session::Lease;

/// The result of a handler.
pub(crate) type Outcome = Result<Response, Failure>;

/// A routed HTTP request, with what its handler needs.
pub(crate) struct Call {
    pub(crate) proxy: Rc<Proxy>,
    pub(crate) request: Request,
    pub(crate) arguments: Arguments,
    /// The media type of a successful response.
    pub(crate) media_type: &'static str,
    /// The scheme and authority by which the caller has reached this broker.
    pub(crate) base_url: String,
}

impl Call {
    pub(crate) fn new(proxy: Rc<Proxy>, request: Request, resolved: Resolved<Operation>, has_tls: bool) -> Self {
        let scheme = if has_tls { "https" } else { "http" };
        let base_url = format!("{scheme}://{}", request.headers.get("host").unwrap_or("localhost"));
        Self { proxy, request, arguments: resolved.arguments, media_type: resolved.media_type, base_url }
    }

    /// A text parameter of the path.
    pub(crate) fn path(&self, name: &str) -> &str {
        self.arguments.text(name).expect("the route's path has this parameter")
    }

    /// An integer parameter of the path.
    pub(crate) fn path_integer(&self, name: &str) -> i32 {
        self.arguments.integer(name).expect("the route's path has this parameter")
    }

    /// Fails unless a v3 path names this cluster.
    pub(crate) fn check_cluster(&self) -> Result<(), Failure> {
        let named = self.path("cluster_id");
        let is_own = named == self.proxy.host.image().cluster_id();
        is_own.then_some(()).ok_or_else(|| Failure::new(404, format_args!("Cluster {named} cannot be found.")))
    }

    /// The body as JSON, which may begin with a byte order mark.
    pub(crate) fn body<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let body = without_bom(&self.request.body[..]);
        serde_json::from_slice(body).map_err(|error| {
            Failure::new(if error.is_data() { 422 } else { 400 }, format_args!("The body is not valid: {error}"))
        })
    }

    /// A client that acts as the caller.
    pub(crate) fn session(&self) -> Result<Lease, Failure> {
        self.proxy.session(&self.request.caller)
    }

    pub(crate) fn ok(&self, body: &impl Serialize) -> Outcome {
        Ok(Response::json(200, self.media_type, body))
    }
}
