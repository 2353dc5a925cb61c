//! Interactive queries: finds the owner of each partition, and asks it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_http_client::{Credentials, Pool};
use highwater_streams_engine::{Endpoint, Query, Routes, Rows, Stats, StoredKey};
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

/// Reads the committed state of an application's stores, on whichever instance has it. It needs a Tokio runtime.
///
/// A query waits up to 20 s for a task that is moving, and then fails as [`ErrorKind::Unavailable`]. It fails as
/// [`ErrorKind::Config`] if there is no such store, if the store is of another kind or type, or if one partition's result
/// exceeds 4 MiB.
///
/// # Examples
/// ```no_run
/// # use highwater_streams::Streams;
/// # async fn example(streams: Streams) -> Result<(), Box<dyn std::error::Error>> {
/// let queries = streams.queries();
/// let count: Option<i64> = queries.get("counts", &"water".to_owned()).await?;
/// let all: Vec<(String, i64)> = queries.range("counts", None, None).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Queries(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    topology: Topology,
    instance: u64,
    threads: Vec<MemberHandle>,
    routes: watch::Receiver<Arc<Routes>>,
    pub secret: String,
    /// The connections to other instances, by address.
    pool: Pool<String>,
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
        Ok(self
            .0
            .run(&Query::key(store, &self.stored(key).await)?)
            .await?
            .pairs::<K, V>()?
            .pop()
            .map(|(_, value)| value))
    }

    /// A table's rows from `first` to `last`, in the order of their keys' bytes. `None` is no bound. Each partition is read at
    /// its own moment.
    pub async fn range<K: Data, V: Data>(
        &self,
        store: &str,
        first: Option<&K>,
        last: Option<&K>,
    ) -> Result<Vec<(K, V)>> {
        let is_legacy = self.has_legacy_keys(first.into_iter().chain(last).any(StoredKey::depends_on_version)).await;
        let [first, last] = [first, last].map(|bound| Some(StoredKey::new(bound?, is_legacy)));
        self.0.run(&Query::range(store, first.as_ref(), last.as_ref())?).await?.pairs()
    }

    /// A key's windows that start from `first` to `last`. Closed ones are there only within their
    /// [retention](crate::Windows::retention).
    ///
    /// # Examples
    /// ```no_run
    /// # use highwater_streams::Queries;
    /// # async fn example(queries: Queries, now_ms: i64) -> Result<(), Box<dyn std::error::Error>> {
    /// let customer = "ann".to_owned();
    /// let last_hour = queries.windows::<String, i64>("per-minute", &customer, now_ms - 3_600_000, now_ms).await?;
    /// for (window, count) in last_hour {
    ///     println!("{}: {count}", window.start);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn windows<K: Data, V: Data>(
        &self,
        store: &str,
        key: &K,
        first: i64,
        last: i64,
    ) -> Result<Vec<(Windowed<K>, V)>> {
        self.0.run(&Query::times(store, &self.stored(key).await, first, last)?).await?.windows()
    }

    /// A key's sessions that have not closed.
    pub async fn sessions<K: Data, V: Data>(&self, store: &str, key: &K) -> Result<Vec<(Session<K>, V)>> {
        self.0.run(&Query::times(store, &self.stored(key).await, 0, i64::MAX)?).await?.sessions()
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

    async fn stored<K: Data>(&self, key: &K) -> StoredKey<K> {
        StoredKey::new(key, self.has_legacy_keys(StoredKey::depends_on_version(key)).await)
    }

    /// Asks the threads only if it `matters`.
    async fn has_legacy_keys(&self, matters: bool) -> bool {
        matters && self.0.stats().await.iter().any(|stats| stats.has_legacy_keys)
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
        Self { topology: topology.clone(), instance, threads, routes, secret: secret.to_owned(), pool: Pool::default() }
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
        let rows = self.ask_owners(query).await?;
        if rows.is_empty()
            && let Some(everywhere) = query.in_all_partitions(&self.topology)
        {
            return self.ask_owners(&everywhere).await;
        }
        Ok(rows)
    }

    async fn ask_owners(&self, query: &Query) -> Result<Rows> {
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

            let Ok(found) = timeout(ATTEMPT_TIMEOUT, found).await else {
                return Err(unavailable("the store's owner does not respond"));
            };
            rows.merge(found?);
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

        let post = self.http_request(request).map_err(|error| failed(&error))?;
        let response = self.pool.send(address, connect(address), post, RESPONSE_BYTES_MAX).await;
        let response = response.map_err(|error| failed(&error))?;

        if response.status() == 401 {
            return Err(Error::new(ErrorKind::Config, format_args!("{address} has another application.server.secret")));
        }
        serde_json::from_slice(response.body()).map_err(|error| failed(&error))?
    }

    fn http_request(&self, request: &Forwarded) -> http::Result<http::Request<Bytes>> {
        let mut post = http::Request::post(QUERY_PATH)
            .header("host", &request.endpoint.server)
            .header("content-type", "application/json");
        if !self.secret.is_empty() {
            post = post.header("authorization", Credentials::bearer(&self.secret).expose());
        }
        post.body(serde_json::to_vec(request).expect("it has no map").into())
    }
}

async fn connect(address: &str) -> std::io::Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}
