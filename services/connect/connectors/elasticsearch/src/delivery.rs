//! Sends the items of one batch until each is written, obsolete or rejected.
//!
//! * A document ends as if its items had been applied in order, whichever of them were retried.
//! * A new item with a version conflict claims its document, unless a later item has replaced that or the user supplies
//!   the versions.
//! * A replayed item with a conflict is dropped if the version is that of a later record. Each edit by another client,
//!   such as `_update_by_query`, also raises the version by one. Only the records up to that offset tell the two apart.
//! * Only a reset of the offsets overwrites edits. The write of another partition can look like one, so the record is
//!   an error unless that is ruled out.

use std::collections::BTreeSet;

use highwater_connect_api::{Error, Origin, Result, SinkOffsets, WarningKind, Warnings};
use highwater_connect_net::http::{Method, StatusCode};
use serde_json::Value as Json;

use crate::bulk::{self, Action, Address, Item, Outcome, Version};
use crate::cluster::Cluster;
use crate::positions::Positions;
use crate::samples;
use crate::settings::{Behavior, Settings};

/// The most documents that one request reads back for comparison.
const COMPARED_DOCUMENTS_MAX: usize = 64;
/// The most edits by other clients that a replay overwrites. It also bounds the deferred items of a partition.
const EDITS_MAX: i64 = 64;
const REPLAYED: &str = "replayed records, which were written before";

pub(crate) struct BatchDelivery<'a> {
    pub cluster: &'a mut Cluster,
    pub positions: &'a mut Positions,
    pub settings: &'a Settings,
    pub warnings: &'a Warnings,
    /// Receives the records that the server does not take.
    pub failures: &'a mut Vec<Failure>,
    /// The offsets after this batch.
    pub ends: &'a SinkOffsets,
    /// Receives the replayed items that must be sent again with their partition's next records.
    pub deferred: &'a mut Vec<Item>,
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
    /// The items whose ids exist already, each with the stored document.
    existing: Vec<(Address, Item)>,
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
        let superseded = superseded_items(&items, &outcomes);
        for (number, (item, outcome)) in items.into_iter().zip(outcomes).enumerate() {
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
                Outcome::Behind(_) if is_replay && superseded.contains(&number) => self.warnings.skip(1, REPLAYED),
                Outcome::Behind(stored) if is_replay => remainder.items.extend(self.handle_replayed(item, stored)),
                Outcome::Behind(stored) => remainder.items.push(self.claim(item, stored)),
                Outcome::Exists(_) if is_replay => self.warnings.skip(1, REPLAYED),
                Outcome::Exists(address) => remainder.existing.push((address, item)),
            }
        }
        remainder
    }

    /// Returns the item to send again, if it is its key's last record although the document has a higher version.
    fn handle_replayed(&mut self, item: Item, stored: i64) -> Option<Item> {
        let partition = &*item.origin.partition;
        let position = self.positions.of(partition);
        let Some(stored_offset) = position.versions(partition).offset_in(stored) else {
            self.warnings.skip(1, REPLAYED);
            return None;
        };

        let distance = stored_offset - item.origin.offset;
        if distance > 0 && !position.is_rewound(item.origin.offset) {
            self.warnings.skip(1, REPLAYED);
            return None;
        }
        if distance > EDITS_MAX {
            if stored_offset < position.sent_end() || self.positions.has_other_writer(partition, stored) {
                self.warnings.skip(1, REPLAYED);
            } else {
                self.reject_replayed(item, "its document has many edits, or a later record of another partition");
            }
            return None;
        }

        let needed_end = position.sent_end().min(stored_offset + 1);
        if self.ends.get(partition).is_none_or(|end| *end < needed_end) {
            self.deferred.push(item);
            return None;
        }

        if distance > 0 {
            return self.overwrite_edits(item, stored);
        }
        // The distance is negative if the record was filtered or rejected at first, and the document is claimed.
        Some(Item { version: Version::Offset(stored.saturating_sub(distance)), ..item })
    }

    /// Returns the item to send again, unless the version `stored` is that of a record in another partition, or may be.
    fn overwrite_edits(&mut self, item: Item, stored: i64) -> Option<Item> {
        match self.positions.is_from_other_partition(&item, stored) {
            Some(true) => self.warnings.skip(1, REPLAYED),
            None => self.reject_replayed(item, "its document may have a later record of another partition, or edits"),
            Some(false) => {
                let Item { origin, target, .. } = &item;
                let message = format_args!(
                    "a replay of {} has replaced documents of {target} that another writer had changed.",
                    origin.partition
                );
                self.warnings.raise_lasting(WarningKind::WeakDelivery, &format!("replay into {target}"), message);
                return Some(Item { version: Version::Offset(stored), ..item });
            }
        }
        None
    }

    fn reject_replayed(&mut self, item: Item, cause: &str) {
        let error = Error::data(format_args!("the record is replayed into {}, where {cause}", item.target)).with_remedy(
            "To keep such documents, set behavior.on.version.conflict=ignore. To replace them, delete the index and \
             reset the offsets.",
        );
        self.failures.push(Failure { origin: item.origin, error, behavior: self.settings.on_conflict });
    }

    /// Gives a new item a version with which it replaces its document.
    fn claim(&mut self, item: Item, stored: i64) -> Item {
        let partition = &*item.origin.partition;
        let versions = self.positions.of(partition).versions(partition);
        if !versions.is_own_claim(stored) {
            let message = format_args!(
                "records of {partition} replace documents of {} that have higher versions from another partition, \
                 topic or connector. Offsets cannot order these writes, so the last to arrive wins. If the sink was \
                 lagging, produce the newest records of these keys again, as a snapshot does.",
                item.target
            );
            self.warnings.raise_lasting(WarningKind::WeakDelivery, &item.target, message);
        }

        self.positions.note_claim(partition, stored);
        let version = Version::Offset(versions.claim(item.origin.offset, stored));
        Item { version, ..item }
    }

    /// Rejects the items that differ from the stored documents. The others were written by an earlier attempt.
    async fn compare_existing(&mut self, existing: &[(Address, Item)]) -> Result<()> {
        let addresses: Vec<_> =
            existing.iter().map(|(stored, _)| (stored.index.as_str(), stored.id.as_str())).collect();
        let documents = bulk::fetch::<Json>(self.cluster, &addresses).await?;

        for ((_, item), stored) in existing.iter().zip(documents) {
            let Err(error) = check_repetition(item, &stored.source.unwrap_or_default()) else { continue };
            self.failures.push(Failure { origin: item.origin.clone(), error, behavior: self.settings.on_conflict });
        }
        Ok(())
    }
}

fn check_repetition(item: &Item, stored: &Json) -> Result<()> {
    let sent: Json = serde_json::from_str(&item.document).map_err(Error::data)?;
    let target = &item.target;
    if item.action == Action::Sample {
        if samples::contains(stored, &sent) {
            return Ok(());
        }
        return Err(Error::data(format_args!(
            "{target} has another document with these dimensions and this timestamp"
        ))
        .with_remedy("Add a dimension. To keep the first, set behavior.on.version.conflict."));
    }

    if *stored == sent {
        return Ok(());
    }
    Err(Error::data(format_args!("the data stream {target} has another document with this id"))
        .with_remedy("If keys repeat, set key.ignore=true. To keep the first, set behavior.on.version.conflict."))
}

/// The numbers of the pending items that precede another one of their partition and document.
fn superseded_items(items: &[Item], outcomes: &[Outcome]) -> BTreeSet<usize> {
    let mut pending = BTreeSet::new();
    let mut superseded = BTreeSet::new();
    for (number, (item, outcome)) in items.iter().zip(outcomes).enumerate().rev() {
        let is_pending = matches!(outcome, Outcome::Behind(_) | Outcome::Retriable(_));
        if is_pending && !pending.insert((&item.origin.partition, item.address())) {
            superseded.insert(number);
        }
    }
    superseded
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
