//! Keeps a task's late writes from following those of its successor.
//!
//! A standalone server has no transactions, so no write can depend on another document. It can depend on the server's
//! clock. Each partition has a document with its owner, and with the time until which writes for it may start.
//!
//! Invariants:
//! * Only the owner moves that time. A task that has lost a partition fails at its next renewal.
//! * Each update and delete carries the time, and the server rejects it afterwards.
//! * A new owner writes nothing until the time has passed, and the commands that carry it have ended.
//! * A task gives up the time early only if all its writes have a response.
//!
//! Deliberately absent: a limit for inserts, whose command has no variables. They replace no document.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use highwater_connect_api::{Context, Error, ErrorKind, Result, TopicIds, TopicPartition, WarningKind, Warnings};
use mongodb::bson::{DateTime, Document, Uuid, doc};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::id::ID;
use crate::namespace::Namespace;
use crate::primary::{Primary, first_document};
use crate::response::{self, Stop};
use crate::statement::Statement;

const COLLECTION: &str = "highwater_connect_leases";
/// How long a renewal lasts at first, and so how long a successor waits at most. It doubles if a request takes longer.
const TERM_MIN: Duration = Duration::from_secs(10);
const TERM_MAX: Duration = Duration::from_secs(640);
/// How often a new owner checks whether its wait is over.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a task that stops waits for a server, since the lease also ends by itself.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A task's permission to write for its partitions.
pub(crate) struct Lease {
    namespace: Namespace,
    /// The workers' group and the connector.
    connector: String,
    /// Differs for each run.
    owner: String,
    /// The id of each partition's document. There are none if the user may not write them.
    ids: BTreeMap<TopicPartition, String>,
    term: Duration,
    grant: Option<Grant>,
    /// Whether a write has got no response, and may still arrive.
    has_write_in_doubt: bool,
    warnings: Warnings,
}

/// The result of a renewal.
#[derive(Clone, Copy)]
struct Grant {
    /// By the server's clock.
    until: DateTime,
    renew_at: Instant,
}

impl Lease {
    pub(crate) fn new(database: &str, context: &Context) -> Self {
        Self {
            namespace: Namespace { database: database.to_owned(), collection: COLLECTION.to_owned() },
            connector: json!([context.group, context.connector]).to_string(),
            owner: Uuid::new().to_string(),
            ids: BTreeMap::new(),
            term: TERM_MIN,
            grant: None,
            has_write_in_doubt: false,
            warnings: context.warnings.clone(),
        }
    }

    /// Takes over partitions, and returns once no earlier owner can write for them.
    pub(crate) async fn open(
        &mut self,
        primary: &Primary,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
    ) -> Result<()> {
        // The topic's id keeps apart connectors of equal names in different clusters.
        let id_of = |TopicPartition { topic, index }: &TopicPartition| {
            format!("{} {topic} {} {}", self.connector, index.0, topic_ids.get(topic).map_or("", String::as_str))
        };
        let ids: Vec<_> = partitions.iter().map(id_of).collect();

        let earlier = match self.take_over(primary, &ids).await {
            Ok(earlier) => earlier,
            Err(error) if error.kind == ErrorKind::Config => {
                self.warn_of_denial();
                return Ok(());
            }
            Err(error) => return Err(error.about(&self.namespace)),
        };
        if let Some(until) = earlier {
            while primary.time().await? <= until || self.has_running_write(primary, until).await? {
                sleep(POLL_INTERVAL).await;
            }
        }

        self.ids.extend(partitions.iter().cloned().zip(ids));
        if let Some(grant) = &mut self.grant {
            grant.renew_at = Instant::now();
        }
        Ok(())
    }

    pub(crate) fn close(&mut self, partitions: &[TopicPartition]) {
        self.ids.retain(|partition, _| !partitions.contains(partition));
    }

    /// [`Primary::write`] under the lease.
    pub(crate) async fn write(
        &mut self,
        primary: &Primary,
        namespace: &Namespace,
        statements: &[Statement],
    ) -> Result<Option<Stop>> {
        let mut start = 0;
        loop {
            let until = self.maybe_renew(primary).await.map_err(|error| error.about(&self.namespace))?;
            let condition = until.map(|until| self.condition(until)).unwrap_or_default();

            self.has_write_in_doubt = true;
            let outcome = primary.write(namespace, &statements[start..], &condition).await?;
            self.has_write_in_doubt = false;

            let Some(stop) = outcome else { return Ok(None) };
            start += stop.index;
            if !stop.is_late || self.grant.take().is_none() {
                return Ok(Some(Stop { index: start, ..stop }));
            }
            if stop.index == 0 {
                self.term = TERM_MAX.min(self.term * 2);
            }
        }
    }

    /// Spares the next owner its wait. After an error the task must not write, since the request may still arrive.
    pub(crate) async fn release(&mut self, primary: &Primary) -> Result<()> {
        let Some(grant) = self.grant.take() else { return Ok(()) };
        if self.has_write_in_doubt || grant.renew_at.elapsed() > self.term {
            return Ok(());
        }

        let release = self.update_own(primary, doc! { "$unset": { "until": 1 } });
        let outcome = timeout(RELEASE_TIMEOUT, release).await;
        outcome.unwrap_or_else(|_| Err(Error::unavailable("MongoDB has not confirmed the end of a lease"))).map(drop)
    }

    /// Returns the time until which earlier owners may write, if any.
    async fn take_over(&self, primary: &Primary, ids: &[String]) -> Result<Option<DateTime>> {
        let claim = |id| doc! { "q": { ID: id }, "u": { "$set": { "owner": &self.owner } }, "upsert": true };
        self.update(primary, ids.iter().map(claim).collect()).await?;

        let latest = doc! { "find": COLLECTION, "filter": { ID: { "$in": ids } }, "sort": { "until": -1 }, "limit": 1 };
        let response = primary.query(&self.namespace.database, &latest).await?;
        Ok(first_document(&response).and_then(|lease| lease.get_datetime("until").ok()).copied())
    }

    /// Whether a statement that has started in time still runs, as when it waits for a lock.
    async fn has_running_write(&self, primary: &Primary, until: DateTime) -> Result<bool> {
        let is_earlier =
            doc! { "command.comment.connector": &self.connector, "command.comment.until": { "$lte": until } };
        let stages = [doc! { "$currentOp": {} }, doc! { "$match": is_earlier }, doc! { "$limit": 1 }];
        match primary.query("admin", &doc! { "aggregate": 1, "pipeline": &stages[..], "cursor": {} }).await {
            Ok(response) => Ok(first_document(&response).is_some()),
            Err(error) if error.kind == ErrorKind::Unavailable => Err(error),
            // A `mongos` demands a privilege, and the strict API lacks the stage.
            Err(_) => Ok(false),
        }
    }

    /// Returns the time until which writes may start, unless the task has no lease.
    async fn maybe_renew(&mut self, primary: &Primary) -> Result<Option<DateTime>> {
        if self.ids.is_empty() {
            return Ok(None);
        }
        if let Some(grant) = self.grant.filter(|grant| Instant::now() < grant.renew_at) {
            return Ok(Some(grant.until));
        }

        let renew_at = Instant::now() + self.term / 2;
        let until = primary.time().await?.saturating_add_duration(self.term);
        if self.update_own(primary, doc! { "$set": { "until": until } }).await? < self.ids.len() {
            return Err(Error::failed("another task has taken over a partition, or its lease was deleted")
                .with_remedy("Let the task restart."));
        }
        self.grant = Some(Grant { until, renew_at });
        Ok(Some(until))
    }

    /// The fields of a command that make it fail after `until`. No operator raises an error, but a conversion can.
    fn condition(&self, until: DateTime) -> Document {
        let text = doc! { "$cond": [{ "$lte": ["$$NOW", until] }, "0", "the lease has expired"] };
        doc! { "let": { "lease": { "$toInt": text } }, "comment": { "connector": &self.connector, "until": until } }
    }

    /// Changes the documents that the task still owns, and counts them.
    async fn update_own(&self, primary: &Primary, change: Document) -> Result<usize> {
        let own = doc! { ID: { "$in": self.ids.values().collect::<Vec<_>>() }, "owner": &self.owner };
        self.update(primary, vec![doc! { "q": own, "u": change, "multi": true }]).await
    }

    async fn update(&self, primary: &Primary, updates: Vec<Document>) -> Result<usize> {
        let count = updates.len();
        let command = (&doc! { "update": COLLECTION, "updates": updates }).try_into().map_err(Error::failed)?;
        let response = primary.execute(&self.namespace.database, command).await?;
        match response::read(&response, count)? {
            Some(Stop { error, .. }) => Err(Error::failed(error.cause)),
            None => usize::try_from(response.get_i32("n").map_err(Error::failed)?).map_err(Error::failed),
        }
    }

    fn warn_of_denial(&self) {
        let message = format_args!(
            "The user may not use {}, so a task that has lost its partition can overwrite newer documents. Grant it \
             find, insert and update on that collection, and restart the tasks.",
            self.namespace
        );
        self.warnings.raise(WarningKind::WeakDelivery, COLLECTION, message);
    }
}
