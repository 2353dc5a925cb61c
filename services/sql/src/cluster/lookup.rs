//! Looks up a key in a persistent query's table, on the thread or the server that has its partition.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_http_client as http;
use highwater_sql_engine::{Access, Action, Error, Platform as _, Result};
use highwater_sql_syntax::fail;
use highwater_streams_engine::{Endpoint, Error as StreamsError, ErrorKind, Query, Rows};
use serde::{Deserialize, Serialize};

use super::{Cluster as _, RETRY_PAUSE, Workers, lock, unavailable};
use crate::brokers::Brokers;

/// The route at which one server asks another for a key.
pub(crate) const LOOKUP_PATH: &str = "/lookup";
/// How long a lookup waits for a task that is moving.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a lookup waits for one server.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const PEERS_MAX: usize = 256;

/// The body of a request to [`LOOKUP_PATH`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Lookup {
    query: String,
    lookup: Query,
    partition: i32,
    owner: Endpoint,
}

impl Workers {
    /// Reads a key that one of this server's threads has, if the caller may read its table.
    pub fn answer(&self, caller: &Brokers, request: Lookup) -> Result<Rows, StreamsError> {
        let Lookup { query, lookup, partition, owner } = request;
        if let Err(mut error) = self.authorize(caller, &query) {
            if error.is_denial() {
                caller.audit(&Action::access("Read", "query", &query), Some(&error));
                error = Error::denied("the lookup needs the permission Read on the topic of its table");
            }
            return Err(StreamsError::new(ErrorKind::Config, error));
        }

        // A request for an earlier process at this address reaches no thread, and fails as unavailable.
        let thread = if owner.instance == self.instance { owner.thread } else { usize::MAX };
        self.ask(thread, move |node| node.look_up(&query, &lookup, partition))?
    }

    /// Fails unless the caller may read the topic to which a query writes.
    pub(super) fn authorize(&self, caller: &Brokers, query: &str) -> Result<()> {
        let catalog = self.catalog();
        let Some(sink) = catalog.queries.get(query).and_then(|query| catalog.sources.get(&query.sink)) else {
            fail!("there is no query {query}")
        };
        caller.authorize_lately(&sink.topic, Access::Read)
    }

    /// Repeats a lookup while its partition is unavailable, until the timeout, or until this server or the query stops.
    pub(super) fn look_up_with_retries(
        &self,
        caller: &Brokers,
        query: &str,
        lookup: &Query,
    ) -> Result<Rows, StreamsError> {
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        loop {
            let outcome = self.attempt(caller, query, lookup);
            let is_unavailable = outcome.as_ref().is_err_and(|error| error.kind() == ErrorKind::Unavailable);
            if !is_unavailable || Instant::now() >= deadline || self.threads[0].is_closed() {
                return outcome;
            }
            if self.status(query).culprit.is_some() {
                return outcome;
            }
            std::thread::sleep(RETRY_PAUSE);
        }
    }

    /// Looks for a key where Java's partitioner puts it, and then in all partitions, since librdkafka has another
    /// partitioner by default.
    fn attempt(&self, caller: &Brokers, query: &str, lookup: &Query) -> Result<Rows, StreamsError> {
        let mut anywhere = lookup.clone();
        anywhere.key = None;

        for routed in [lookup.clone(), anywhere] {
            let id = query.to_owned();
            let owners = self.ask(0, move |node| node.route(&id, &routed))??;

            for (partition, owner) in owners {
                let request = Lookup { query: query.to_owned(), lookup: lookup.clone(), partition, owner };
                let rows = self.forward(caller, request)?;
                if !rows.is_empty() {
                    return Ok(rows);
                }
            }
        }
        Ok(Rows::default())
    }

    /// Sends a lookup to the partition's owner, which may be this server.
    fn forward(&self, caller: &Brokers, request: Lookup) -> Result<Rows, StreamsError> {
        if request.owner.instance == self.instance {
            return self.answer(caller, request);
        }

        let peer = self.peer(&request.owner.server).map_err(|error| StreamsError::new(ErrorKind::Config, error))?;
        let body = serde_json::to_vec(&request).ok();
        let (status, response) = caller.identity.send(&peer, "POST", LOOKUP_PATH, body).map_err(unavailable)?;

        // The response is the serialized result of the peer's `answer`.
        serde_json::from_slice(&response)
            .map_err(|_| unavailable(format_args!("{} has responded with status {status}", peer.url())))?
    }

    /// The cached HTTP client for another server.
    fn peer(&self, url: &str) -> Result<Arc<http::Endpoint>, http::FetchError> {
        let mut peers = lock(&self.peers);
        if let Some(peer) = peers.get(url) {
            return Ok(Arc::clone(peer));
        }

        if peers.len() == PEERS_MAX {
            peers.clear();
        }
        let peer = Arc::new(http::Endpoint::new(url, self.context.tls.as_ref(), ATTEMPT_TIMEOUT)?);
        peers.insert(url.to_owned(), Arc::clone(&peer));
        Ok(peer)
    }
}
