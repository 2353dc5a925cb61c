//! The REST proxy: Confluent's v2 and v3 APIs, and reads of a partition that need no consumer instance.
//!
//! A request is served by a Kafka client that acts as its caller, so the brokers apply the caller's own ACLs and
//! quotas, and nothing is authorized here. Clocks, connections and tasks come from a [`Host`].
//!
//! Unlike the registry, the proxy has no durable state and no invariant that spans requests. Its handlers are therefore
//! `async` functions over the client's machine, and not a machine themselves.
//!
//! Another service in the broker, such as the console, can act for its own callers within the proxy's limits:
//! * [`Proxy::for_caller`] makes all of the following count against that caller's shares.
//! * [`Proxy::session`] leases a client for any Kafka request.
//! * [`Cluster`] commits a group's offsets.
//! * [`reading`] fetches and decodes records within the memory budget.
//!
//! Each reports a [`Failure`], which is also an HTTP response.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod admin;
mod call;
mod consume;
mod failure;
mod host;
mod memory;
mod produce;
pub mod reading;
mod records;
mod rejections;
mod routes;
mod session;
mod workers;

use std::rc::Rc;

use highwater_client_machine::Target;
use highwater_client_session::Pool;
pub use highwater_client_session::{Runtime, Task, Transport};
use highwater_fair_pool::{FairPool, Holder, Share};
use highwater_http::{Api, Caller, Request, Response, Stream};

use self::call::Call;
pub use self::consume::Cluster;
pub use self::failure::Failure;
pub use self::host::Host;
use self::memory::{Memory, Reservation};
pub use self::rejections::Rejections;
use self::routes::{Handler, Operation};
pub use self::session::{Lease, client_config, open as open_session};
use self::workers::{Lane, Workers};

/// The REST proxy of one broker, as one user sees it.
pub struct Proxy {
    host: Rc<dyn Host>,
    /// Whose shares of the pools are used.
    holder: Holder,
    /// Tells the brokers which service acts for a caller.
    client_id: &'static str,
    api: Rc<Api<Operation>>,
    pool: Rc<Pool<session::Owner>>,
    instances: Rc<consume::Instances>,
    schemas: Rc<records::Schemas>,
    memory: Memory,
    workers: Workers,
}

impl Proxy {
    /// A proxy without connections. A process creates one: its route table is never freed.
    pub fn new(host: Rc<dyn Host>) -> Rc<Self> {
        let pool = session::pool(Rc::clone(&host));
        Rc::new(Self {
            memory: Memory::new(&host),
            workers: Workers::new(Rc::clone(&host)),
            host,
            holder: Holder::anonymous(),
            client_id: session::CLIENT_ID,
            api: Rc::new(routes::api()),
            pool,
            instances: Rc::default(),
            schemas: Rc::new(records::Schemas::new()),
        })
    }

    /// The same proxy, with a caller's shares of its pools.
    pub fn for_caller(&self, caller: &Caller) -> Rc<Self> {
        self.for_holder(Holder::new(&caller.principal, caller.address, self.host.image().authorizer()))
    }

    /// The same proxy, whose sessions have another service's client id.
    pub fn with_client_id(&self, client_id: &'static str) -> Rc<Self> {
        self.view(self.holder.clone(), client_id)
    }

    /// Whose shares are used.
    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    /// Takes one of a pool of `things`, such as "searches".
    ///
    /// # Errors
    /// The user has its share of them already.
    pub fn take_one(&self, pool: &FairPool, things: &str) -> Result<Share, Failure> {
        pool.try_take(&self.holder, 1).ok_or_else(|| {
            Failure::new(429, format_args!("This user's share of {} {things} is in progress already.", pool.limit()))
        })
    }

    /// Whether a path is the proxy's, rather than the registry's.
    pub fn serves(path: &str) -> bool {
        matches!(path.split('/').nth(1), Some("v3" | "topics" | "brokers" | "consumers"))
    }

    /// Whether a request must go to [`stream`](Self::stream) rather than [`respond`](Self::respond).
    pub fn is_streamed(&self, request: &Request) -> bool {
        self.api.resolve(request).is_ok_and(|resolved| matches!(resolved.operation.handler, Handler::Streamed(_)))
    }

    /// Responds to a request with a complete body. `has_tls` gives the scheme of the URLs in the response.
    pub async fn respond(self: &Rc<Self>, request: Request, has_tls: bool) -> Response {
        match self.accept(request, has_tls) {
            Ok((Handler::Whole(handler), call)) => handler(call).await.unwrap_or_else(Failure::into_response),
            Ok((Handler::Streamed(_), _)) => unreachable!("the server asks is_streamed first"),
            Err(response) => response,
        }
    }

    /// Serves a request whose bodies are streamed.
    pub async fn stream(self: &Rc<Self>, request: Request, has_tls: bool, mut stream: Box<dyn Stream>) {
        match self.accept(request, has_tls) {
            Ok((Handler::Streamed(handler), call)) => {
                if let Err(failure) = handler(call, &mut *stream).await {
                    stream.begin(failure.into_response());
                }
            }
            Ok((Handler::Whole(_), _)) => unreachable!("the server asks is_streamed first"),
            Err(response) => stream.begin(response),
        }
    }

    /// The proxy's clocks, tasks and connections.
    pub fn host(&self) -> &Rc<dyn Host> {
        &self.host
    }

    /// A client that acts as a caller.
    ///
    /// # Errors
    /// Too many requests are in progress.
    pub fn session(&self, caller: &Caller) -> Result<Lease, Failure> {
        Ok(self.pool.lease(&(caller.clone(), self.client_id), &self.holder)?)
    }

    /// Waits for the memory of a response with records.
    ///
    /// # Errors
    /// The response is too large, or other requests keep the memory for too long.
    pub async fn reserve_response(&self, bytes: usize) -> Result<Reservation, Failure> {
        self.memory.responses.reserve(bytes).await
    }

    /// Runs a job whose time is proportional to the `bytes` of its input, on a worker unless they are few.
    ///
    /// # Errors
    /// The broker is too busy.
    pub async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.workers.turn(Lane::for_linear(bytes)).await?.run(job).await
    }

    /// The target of a request that any broker can handle. This one is preferred, so that a caller reads its own
    /// changes.
    pub fn nearest_broker(&self) -> Target {
        let image = self.host.image();
        let own = image.broker_config().node_id;
        if image.is_unfenced(own) { Target::Broker(own) } else { Target::Any }
    }

    fn for_holder(&self, holder: Holder) -> Rc<Self> {
        self.view(holder, self.client_id)
    }

    fn view(&self, holder: Holder, client_id: &'static str) -> Rc<Self> {
        Rc::new(Self {
            client_id,
            host: Rc::clone(&self.host),
            api: Rc::clone(&self.api),
            pool: Rc::clone(&self.pool),
            instances: Rc::clone(&self.instances),
            schemas: Rc::clone(&self.schemas),
            memory: self.memory.for_holder(&holder),
            workers: self.workers.for_holder(&holder),
            holder,
        })
    }

    fn accept(self: &Rc<Self>, request: Request, has_tls: bool) -> Result<(Handler, Call), Response> {
        let error = |status: u16, message: &str| Failure::new(status.into(), message).into_response();
        let resolved = self.api.resolve(&request).map_err(|failure| failure.response(error))?;
        Ok((resolved.operation.handler, Call::new(self.for_caller(&request.caller), request, resolved, has_tls)))
    }
}
