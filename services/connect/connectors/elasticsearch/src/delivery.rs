//! Sends the items of one batch until each is written, obsolete or rejected.
//!
//! * A document ends as if its items had been applied in order, whichever of them were retried.
//! * An item with a version conflict is dropped only if a later item has replaced the document, if its position shows a
//!   replay, or if the user supplies the versions. Otherwise it is new, and is sent again with the stored version.

use std::collections::BTreeSet;

use highwater_connect_api::{Error, Origin, Result, WarningKind, Warnings};
use highwater_connect_net::http::{Method, StatusCode};
use serde_json::Value as Json;

use crate::bulk::{self, Action, Item, Outcome, Version};
use crate::cluster::Cluster;
use crate::positions::Positions;
use crate::settings::{Behavior, Settings};

/// The most documents that one request reads back for comparison.
const COMPARED_DOCUMENTS_MAX: usize = 64;

pub(crate) struct BatchDelivery<'a> {
    pub cluster: &'a mut Cluster,
    pub positions: &'a mut Positions,
    pub settings: &'a Settings,
    pub warnings: &'a Warnings,
    /// Receives the records that the server does not take.
    pub failures: &'a mut Vec<Failure>,
}

/// A record that cannot be written.
pub(crate) struct Failure {
    pub origin: Origin,
    pub error: Error,
    pub behavior: Behavior,
}

/// What remains to be done after every item was sent once.
#[derive(Default)]
struct Remainder {
    items: Vec<Item>,
    /// Why the next attempt has to wait, if it has to.
    cause: Option<Error>,
    /// The items whose ids a data stream has already, each with the backing index.
    existing: Vec<(String, Item)>,
}

impl BatchDelivery<'_> {
    pub(crate) async fn run(mut self, mut items: Vec<Item>) -> Result<()> {
        let mut retries = self.cluster.retries();
        let mut is_first_attempt = true;
        while !items.is_empty() {
            let mut outcomes = self.send_all(&items).await?;
            preserve_order(&items, &mut outcomes);

            let count = items.len();
            let remainder = self.handle_outcomes(items, outcomes);
            for existing in remainder.existing.chunks(COMPARED_DOCUMENTS_MAX) {
                self.compare_existing(existing).await?;
            }
            items = remainder.items;

            let has_progress = items.len() < count;
            if has_progress {
                retries = self.cluster.retries();
            }
            if let Some(cause) = remainder.cause {
                retries.wait(cause).await?;
            } else if !has_progress && !is_first_attempt {
                retries.wait(Error::unavailable("another writer keeps changing the same documents")).await?;
            }
            is_first_attempt = false;
        }
        Ok(())
    }

    /// Sends the items in order, in as many requests as the limits require, and returns an outcome for each.
    async fn send_all(&mut self, items: &[Item]) -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::with_capacity(items.len());
        let mut items_max = self.settings.request_items_max;
        while outcomes.len() < items.len() {
            let request = self.next_request(&items[outcomes.len()..], items_max);
            let received = self.send_prefix(request).await?;

            let is_complete = received.len() == request.len();
            items_max = if is_complete { items_max.saturating_mul(2) } else { received.len() };
            outcomes.extend(received);
        }
        Ok(outcomes)
    }

    fn next_request<'i>(&self, items: &'i [Item], items_max: usize) -> &'i [Item] {
        let items_max = items_max.min(self.settings.request_items_max);
        let mut bytes = 0;
        for (count, item) in items.iter().enumerate() {
            if count == items_max || bytes >= self.settings.request_bytes {
                return &items[..count];
            }
            bytes += item.id.len() + item.document.len();
        }
        items
    }

    /// Returns the outcomes of at least the first item.
    ///
    /// Every failure halves the request, since too large a one can also cause a 429, a timeout or a closed connection.
    async fn send_prefix(&mut self, mut items: &[Item]) -> Result<Vec<Outcome>> {
        let mut retries = self.cluster.retries();
        loop {
            let mut body = Vec::new();
            for item in items {
                item.write(&mut body);
            }
            self.positions.store(self.cluster, items.iter().map(|item| &*item.origin.partition).collect()).await?;

            match self.cluster.send(Method::POST, "_bulk", body.into()).await {
                Ok(reply) if reply.status == StatusCode::PAYLOAD_TOO_LARGE => {
                    if let [item] = items {
                        return Ok(vec![Outcome::Malformed(too_large(item))]);
                    }
                }
                Ok(reply) => {
                    let replies = bulk::item_replies(&reply, items.len())?;
                    return items.iter().zip(replies).map(|(item, reply)| item.outcome(reply)).collect();
                }
                Err(error) => retries.wait(error).await?,
            }
            items = &items[..items.len().div_ceil(2)];
        }
    }

    fn handle_outcomes(&mut self, items: Vec<Item>, outcomes: Vec<Outcome>) -> Remainder {
        let mut remainder = Remainder::default();
        for (item, outcome) in items.into_iter().zip(outcomes) {
            let is_replay = self.positions.of(&item.origin.partition).is_replay(item.origin.offset);
            match outcome {
                Outcome::Written => {}
                Outcome::Retriable(error) => {
                    remainder.cause.get_or_insert(error);
                    remainder.items.push(item);
                }
                Outcome::Malformed(error) => {
                    self.failures.push(Failure { origin: item.origin, error, behavior: self.settings.on_malformed });
                }
                Outcome::Stale => self.warnings.skip(1, "old versions, by external.version.header"),
                Outcome::Behind(_) | Outcome::Exists(_) if is_replay => {
                    self.warnings.skip(1, "replayed records, which were written before");
                }
                Outcome::Behind(stored) => {
                    self.warn_of_other_writer(&item);
                    remainder.items.push(Item { version: Version::Offset(stored), ..item });
                }
                Outcome::Exists(index) => remainder.existing.push((index, item)),
            }
        }
        remainder
    }

    fn warn_of_other_writer(&self, item: &Item) {
        let message = format_args!(
            "records of {} replace documents of {} that have higher versions from another partition, topic or \
             connector. Offsets cannot order these writes, so the last to arrive wins.",
            item.origin.partition, item.target
        );
        self.warnings.raise(WarningKind::WeakDelivery, &item.target, message);
    }

    /// Rejects the items that differ from the stored documents. The others were written by an earlier attempt.
    async fn compare_existing(&mut self, existing: &[(String, Item)]) -> Result<()> {
        let addresses: Vec<_> = existing.iter().map(|(index, item)| (index.as_str(), item.id.as_str())).collect();
        let documents = bulk::fetch::<Json>(self.cluster, &addresses).await?;

        for ((_, item), stored) in existing.iter().zip(documents) {
            if serde_json::from_str(&item.document).is_ok_and(|sent: Json| stored.source == Some(sent)) {
                continue;
            }
            let error = Error::data(format_args!("the data stream {} has another document with this id", item.target))
                .with_remedy(
                    "If keys repeat, set key.ignore=true. To keep the first, set behavior.on.version.conflict.",
                );
            self.failures.push(Failure { origin: item.origin.clone(), error, behavior: self.settings.on_conflict });
        }
        Ok(())
    }
}

/// Changes outcomes so that no retry undoes a later item of the same document.
fn preserve_order(items: &[Item], outcomes: &mut [Outcome]) {
    if outcomes.iter().all(|outcome| matches!(outcome, Outcome::Written)) {
        return;
    }

    // An item is obsolete once a later one has replaced the whole document. Versions from headers have their own order.
    let mut replaced = BTreeSet::new();
    for (item, outcome) in items.iter().zip(outcomes.iter_mut()).rev() {
        let replaces = matches!(item.action, Action::Index | Action::Delete);
        if matches!(outcome, Outcome::Written) && replaces && !matches!(item.version, Version::Header(_)) {
            replaced.insert(item.address());
        } else if matches!(outcome, Outcome::Retriable(_) | Outcome::Behind(_)) && replaced.contains(&item.address()) {
            *outcome = Outcome::Written;
        }
    }

    // An upsert that has overtaken an earlier item is applied again after it.
    let mut delayed = BTreeSet::new();
    for (item, outcome) in items.iter().zip(outcomes) {
        let is_merged = item.action == Action::Upsert && matches!(outcome, Outcome::Written);
        if matches!(outcome, Outcome::Retriable(_)) {
            delayed.insert(item.address());
        } else if is_merged && delayed.contains(&item.address()) {
            *outcome = Outcome::Retriable(Error::unavailable("an earlier write of the document is delayed"));
        }
    }
}

fn too_large(item: &Item) -> Error {
    Error::data(format_args!("a document of {} bytes is too large for the server (status 413)", item.document.len()))
        .with_remedy("Raise http.max_content_length or the proxy's limit, or drop fields with ReplaceField.")
}
