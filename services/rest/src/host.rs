//! What the proxy needs from the process that it runs in.

use std::sync::Arc;

use highwater_base::Address;
use highwater_client_session::{Runtime, Task, Transport};
use highwater_http::{Request, Response};
use highwater_metadata::Image;

use crate::Rejections;

/// A runtime, with the broker's metadata, connections and registry. All of it is used from one thread.
pub trait Host: Runtime {
    /// The broker's newest metadata. It is not filtered by any caller's ACLs.
    fn image(&self) -> Arc<Image>;

    /// Runs a job on another thread. If it panics, the process continues.
    fn offload(&self, job: Box<dyn FnOnce() + Send>);

    /// The counters behind the broker's metric of rejected requests.
    fn rejections(&self) -> &Rejections;

    /// The address at which a [`Transport`] reaches this broker.
    fn own_address(&self) -> Address;

    /// The connections for a new client, which authenticate as a node of the cluster.
    fn transport(&self) -> Box<dyn Transport>;

    /// Sends a request to this broker's schema registry.
    fn registry(&self, request: Request) -> Task<'static, Response>;
}
