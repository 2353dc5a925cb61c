//! Interactive queries: finds the owner of each partition, and asks it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use highwater_streams_engine::{Endpoint, Query, Routes, Rows, Stats};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::instance::unavailable;
use crate::status::MemberHandle;
use crate::{Data, Error, ErrorKind, Result, Session, Topology, Windowed, metrics};

pub(crate) const QUERY_PATH: &str = "/query";
/// How long a query waits for a task that is moving, and for one instance.
const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A partition's result has 4 MiB at most, and JSON takes up to four times that.
const RESPONSE_BYTES_MAX: usize = 20 << 20;
const IDLE_CONNECTIONS_MAX: usize = 8;

/// Reads the committed state of an application's stores, on whichever instance has it. It needs a Tokio runtime.
///
/// A query waits up to 20 s for a task that is moving, and then fails as [`ErrorKind::Unavailable`]. It fails as
/// [`ErrorKind::Config`] if there is no such store, if the store is of another kind or type, or if one partition's result
/// exceeds 4 MiB.
#[derive(Clone)]
pub struct Queries(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    topology: Topology,
    instance: u64,
    threads: Vec<MemberHandle>,
    routes: watch::Receiver<Arc<Routes>>,
    pub secret: String,
    /// By address.
    idle: Mutex<BTreeMap<String, Vec<SendRequest<Full<Bytes>>>>>,
}

/// What one instance sends to another.
#[derive(Serialize, Deserialize)]
pub(crate) struct Forwarded {
    query: Query,
    partition: i32,
    endpoint: Endpoint,
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl Queries {
    /// A key's value in a table.
    pub async fn get<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Option<V>> {
        Ok(self.0.run(&Query::key(store, key)?).await?.pairs::<K, V>()?.pop().map(|(_, value)| value))
    }

    /// A table's rows from `first` to `last`, in the order of their keys' bytes. `None` is no bound. Each partition is read at
    /// its own moment.
    pub async fn range<K: Data, V: Data>(
        &self,
        store: &str,
        first: Option<&K>,
        last: Option<&K>,
    ) -> Result<Vec<(K, V)>> {
        self.0.run(&Query::range(store, first, last)?).await?.pairs()
    }

    /// A key's windows that start from `first` to `last`. Closed ones are there only within their
    /// [retention](crate::Windows::retention).
    pub async fn windows<K: Data, V: Data>(
        &self,
        store: &str,
        key: &K,
        first: i64,
        last: i64,
    ) -> Result<Vec<(Windowed<K>, V)>> {
        self.0.run(&Query::times(store, key, first, last)?).await?.windows()
    }

    /// A key's sessions that have not closed.
    pub async fn sessions<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Vec<(Session<K>, V)>> {
        self.0.run(&Query::times(store, key, 0, i64::MAX)?).await?.sessions()
    }

    /// This instance's metrics, in Prometheus's text format. `application.server` serves the same at `/metrics`.
    pub async fn metrics(&self) -> String {
        metrics::print(&self.0.stats().await)
    }

    /// Whether this instance runs all tasks that it owns, and none is stalled by a cause in this instance.
    /// `application.server` serves the same at `/ready`.
    pub async fn is_ready(&self) -> bool {
        self.0.stats().await.iter().all(|stats| stats.is_ready)
    }
}

impl Inner {
    pub fn new(
        topology: &Topology,
        instance: u64,
        threads: Vec<MemberHandle>,
        routes: watch::Receiver<Arc<Routes>>,
        secret: &str,
    ) -> Self {
        Self {
            topology: topology.clone(),
            instance,
            threads,
            routes,
            secret: secret.to_owned(),
            idle: Mutex::default(),
        }
    }

    /// Answers for one of this instance's threads.
    pub async fn answer(&self, Forwarded { query, partition, endpoint }: Forwarded) -> Result<Rows> {
        let thread = self.threads.get(endpoint.thread).filter(|_| endpoint.instance == self.instance);
        let thread = thread.ok_or_else(|| unavailable("the store's owner has ended"))?;

        let (reply, rows) = oneshot::channel();
        _ = thread.requests.send(Box::new(move |member| _ = reply.send(member.query(&query, partition)))).await;
        rows.await.unwrap_or_else(|_| Err(unavailable("the instance has stopped")))
    }

    pub async fn stats(&self) -> Vec<Stats> {
        let mut all = Vec::new();
        for thread in &self.threads {
            all.push(thread.stats().await);
        }
        all
    }

    async fn run(&self, query: &Query) -> Result<Rows> {
        let deadline = Instant::now() + QUERY_TIMEOUT;
        loop {
            match self.attempt(query).await {
                Err(error)
                    if error.kind() == ErrorKind::Unavailable
                        && Instant::now() < deadline
                        && !self.threads[0].requests.is_closed() => {}
                outcome => return outcome,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn attempt(&self, query: &Query) -> Result<Rows> {
        let routes = Arc::clone(&self.routes.borrow());
        let mut rows = Rows::default();
        for (partition, owner) in routes.find(&self.topology, query)? {
            let endpoint = owner.cloned().unwrap_or(Endpoint { instance: self.instance, ..Endpoint::default() });
            let request = Forwarded { query: query.clone(), partition, endpoint };
            let found = async {
                if request.endpoint.instance == self.instance {
                    self.answer(request).await
                } else {
                    self.forward(&request).await
                }
            };
            rows.merge(
                timeout(ATTEMPT_TIMEOUT, found)
                    .await
                    .unwrap_or_else(|_| Err(unavailable("the store's owner does not respond")))?,
            );
        }
        Ok(rows)
    }

    async fn forward(&self, request: &Forwarded) -> Result<Rows> {
        let address = &request.endpoint.server;
        if address.is_empty() {
            return Err(Error::new(
                ErrorKind::Config,
                "the store's owner is another instance, which has no application.server",
            ));
        }
        let failed = |error: &dyn std::fmt::Display| unavailable(format_args!("cannot query {address}: {error}"));
        let body = Full::from(serde_json::to_vec(request).expect("it has no map"));
        let post = hyper::Request::post(QUERY_PATH).header("host", address).header("content-type", "application/json");
        let post =
            if self.secret.is_empty() { post } else { post.header("authorization", format!("Bearer {}", self.secret)) };

        let mut connection = self.connect(address).await.map_err(|error| failed(&error))?;
        let response = connection
            .send_request(post.body(body).map_err(|error| failed(&error))?)
            .await
            .map_err(|error| failed(&error))?;
        if response.status() == 401 {
            return Err(Error::new(ErrorKind::Config, format_args!("{address} has another application.server.secret")));
        }
        let body =
            Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.map_err(|error| failed(&error))?;

        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.retain(|_, connections| connections.iter().any(|connection| !connection.is_closed()));
        let connections = idle.entry(address.clone()).or_default();
        connections.extend((connections.len() < IDLE_CONNECTIONS_MAX).then_some(connection));
        serde_json::from_slice(&body.to_bytes()).map_err(|error| failed(&error))?
    }

    async fn connect(&self, address: &str) -> std::io::Result<SendRequest<Full<Bytes>>> {
        let take = || self.idle.lock().unwrap_or_else(PoisonError::into_inner).get_mut(address)?.pop();
        while let Some(mut connection) = take() {
            if connection.ready().await.is_ok() {
                return Ok(connection);
            }
        }
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (connection, driver) = http1::handshake(TokioIo::new(socket)).await.map_err(std::io::Error::other)?;
        tokio::spawn(driver);
        Ok(connection)
    }
}
