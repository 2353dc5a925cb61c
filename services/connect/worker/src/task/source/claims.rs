//! Finds the connectors that write captured records to a topic, in all groups of workers.
//!
//! A *claim* is a record beside the notices of [repairs](highwater_connect_api::repair). A task writes it before its
//! first captured record for a topic, outside its transaction. It stays until an operator deletes it, as the rows do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_client_machine::OutgoingRecord;
use highwater_client_machine::admin::offsets::LATEST;
use highwater_connect_api::{Error, ErrorKind, Result, WarningKind, repair};
use highwater_wire::{Isolation, Uuid, records};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::oneshot;

use super::Writer;
use crate::recipe::Role;
use crate::task::notice::{self, DENIED_INTERVAL};
use crate::task::rewritten::Cursor;
use crate::task::{REPORTED_TOPICS_MAX, Request};

/// Follows the topic in a claim's key. No topic has a space in its name, so this is no key of a notice.
const SEPARATOR: &str = " written by ";
/// The subject of the warning about claims that are rejected.
const SUBJECT: &str = "claims";
/// How often a task checks that the topic with its claims has not been deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The claims that a task has written and read.
#[derive(Default)]
pub(super) struct Claims {
    claimed: BTreeSet<Arc<str>>,
    unsent: Vec<Arc<str>>,
    /// `None` before the first claims are sent, and while all are sent again.
    check: Option<Check>,
    log: Option<Log>,
}

/// The next look at whether a task's claims are still stored.
struct Check {
    /// The incarnation of [`repair::TOPIC`] that has all of them; `None` after a rejection.
    topic_id: Option<Uuid>,
    due: Instant,
}

/// What has been read of one incarnation of [`repair::TOPIC`].
struct Log {
    topic_id: Uuid,
    cursor: Cursor,
    /// By topic.
    claimants: BTreeMap<String, BTreeSet<Claimant>>,
}

/// The rest of a claim's key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Claimant {
    connector: String,
    group: String,
}

impl Claims {
    /// Takes the first of some records for one topic.
    pub fn note(&mut self, record: &OutgoingRecord) {
        let is_captured = |key: &str| key == repair::COLUMNS_HEADER || key == repair::ANNOUNCED_HEADER;
        if !record.headers.iter().any(|(key, _)| is_captured(key)) || self.claimed.contains(&record.topic) {
            return;
        }

        if self.claimed.len() >= REPORTED_TOPICS_MAX {
            self.claimed.clear();
        }
        self.claimed.insert(Arc::clone(&record.topic));
        self.unsent.push(Arc::clone(&record.topic));
    }
}

impl Log {
    fn add(&mut self, record: &records::Record) {
        let key = record.key.as_ref().and_then(|key| str::from_utf8(key).ok()).unwrap_or_default();
        let Some((topic, claimant)) = key.split_once(SEPARATOR) else { return };
        let Ok(claimant) = serde_json::from_str(claimant) else { return };

        let claimants = self.claimants.entry(topic.to_owned()).or_default();
        if record.value.is_some() {
            claimants.insert(claimant);
        } else {
            claimants.remove(&claimant);
        }
    }
}

impl Writer<'_> {
    /// Writes all claims again if their topic was deleted, or if some were rejected.
    pub(super) async fn maybe_renew_claims(&mut self) -> Result<()> {
        let now = self.run.host.now().mono;
        let Some(Check { topic_id, .. }) = self.claims.check.take_if(|check| now >= check.due) else { return Ok(()) };

        match self.admin()?.layout(repair::TOPIC).await {
            Ok(Some(layout)) if topic_id == Some(layout.id) => {
                self.claims.check = Some(Check { topic_id, due: now + CHECK_INTERVAL });
            }
            Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
            Ok(_) | Err(_) => self.claims.unsent = self.claims.claimed.iter().cloned().collect(),
        }
        self.maybe_send_claims().await
    }

    pub(super) async fn maybe_send_claims(&mut self) -> Result<()> {
        if self.claims.unsent.is_empty() {
            return Ok(());
        }

        let outcome = self.send_claims().await;
        let now = self.run.host.now().mono;
        let warnings = &self.run.recipe.context.warnings;
        match outcome {
            // These were only some of the claims, so they prove nothing about the others.
            Ok(_) if self.claims.check.is_some() => {}
            Ok(topic_id) => {
                warnings.clear(WarningKind::Other, SUBJECT);
                self.claims.check = Some(Check { topic_id: Some(topic_id), due: now + CHECK_INTERVAL });
            }
            Err(error) if error.kind == ErrorKind::Unavailable => return Err(error),
            // A worker that is denied the topic can capture until its first repair.
            Err(error) => {
                let message = format_args!("other groups of workers cannot learn of this connector's topics: {error}");
                warnings.raise(WarningKind::Other, SUBJECT, message);
                self.claims.check = Some(Check { topic_id: None, due: now + DENIED_INTERVAL });
            }
        }
        Ok(())
    }

    /// Returns the id of the topic that has them.
    async fn send_claims(&mut self) -> Result<Uuid> {
        let run = self.run;
        let claimant = json!(self.claimant());
        let claim = |topic| notice::record(format!("{topic}{SEPARATOR}{claimant}"), Some("true".to_owned()));
        let claims = std::mem::take(&mut self.claims.unsent).into_iter().map(claim).collect();

        let topic_id = notice::ensure_topic(self.admin()?, &run.recipe.settings).await?;
        let producer = run.recipe.session(&run.host, Role::Producer, &[])?.producer(None);
        producer.produce(claims).await.map_err(|error| error.about(repair::TOPIC))?;
        Ok(topic_id)
    }

    /// Says that another connector has claimed a topic, or that another source of this group has used it.
    pub(super) async fn find_other_writer(&mut self, topic: &Arc<str>) -> Result<Option<String>> {
        let claimants = self.read_claimants(topic).await.map_err(|error| error.about("cannot announce a repair"))?;
        let own = self.claimant();
        if let Some(Claimant { connector, group }) = claimants.iter().find(|claimant| **claimant != own) {
            return Ok(Some(format!("the connector {connector} of group {group} has written to the topic too")));
        }

        let (reply, answer) = oneshot::channel();
        self.run.request(Request::HasOtherWriter(Arc::clone(topic), reply)).await;
        Ok(answer.await.map_err(Error::failed)?.then(|| "another connector writes to the topic".to_owned()))
    }

    async fn read_claimants(&mut self, topic: &str) -> Result<BTreeSet<Claimant>> {
        let admin = self.admin()?;
        let Some(layout) = admin.layout(repair::TOPIC).await? else { return Ok(BTreeSet::new()) };
        let ends = admin.list_offsets(repair::TOPIC, layout, LATEST, Isolation::ReadUncommitted).await?;

        let mut log = match self.claims.log.take() {
            Some(log) if log.topic_id == layout.id => log,
            _ => Log { topic_id: layout.id, cursor: Cursor::uncommitted(self.run)?, claimants: BTreeMap::new() },
        };
        while let Some((_, records)) = log.cursor.next(self.run, &ends).await? {
            for record in &records {
                log.add(record);
            }
        }
        Ok(self.claims.log.insert(log).claimants.get(topic).cloned().unwrap_or_default())
    }

    fn claimant(&self) -> Claimant {
        let recipe = &self.run.recipe;
        Claimant { connector: recipe.name().to_owned(), group: recipe.context.group.clone() }
    }
}
