//! How far each partition has been written, as one document per partition in an index of the cluster.
//!
//! A version conflict alone does not prove a replay: offsets start again in a new or restored topic, and another
//! partition may have written the document. The position does.
//!
//! * Every record below `written` that the sink was given in this generation has been written or rejected.
//! * `sent` is stored before any record below it is sent.
//! * A position is stored only if nobody else has stored it since. That precedes every bulk request, and so fences a
//!   task that has lost its partition.
//! * A *link* names the position with which a partition was last written to a target. A connector that has written
//!   nothing continues from there, so it keeps the versions and generated ids of one that had another name.
//!
//! Deliberately absent: resuming at the position. The group's offsets decide, so any tool can reset them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use highwater_base::ids::LeaderEpoch;
use highwater_connect_api::{
    Context, Error, LeaderEpochs, Origin, Result, SinkOffsets, TopicIds, TopicPartition, WarningKind, Warnings, restore,
};
use highwater_connect_net::http::Method;
use highwater_http::percent::encode;
use ring::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::bulk::{self, Item, ItemReply, Version};
use crate::cluster::{Cluster, unexpected_response};
use crate::sent_ids::SentIds;
use crate::versions::Versions;
use crate::{incarnation, indices, listing};

/// The most indices that a position notes, and that a run links to it. A transform can make any number of them.
const INDICES_MAX: usize = 32;
/// The most records whose documents a task remembers during a reset. Its partitions share them equally.
const SENT_IDS_MAX: usize = 1_000_000;

pub(crate) struct Positions {
    index: String,
    group: String,
    connector: String,
    open: BTreeMap<TopicPartition, Entry>,
    /// Whether no other task has partitions.
    is_only_task: bool,
    /// Whether a partition was opened below the offset that its group has had.
    has_rewound: bool,
    warnings: Warnings,
}

struct Entry {
    id: String,
    /// The sequence number and the primary term of the stored document, if there is one.
    revision: Option<(i64, i64)>,
    position: Position,
    /// The topics, after the transforms, whose targets this run has linked.
    linked: BTreeSet<Arc<str>>,
    sent_ids: SentIds,
}

/// The stored document of a link.
#[derive(Deserialize, Serialize)]
struct Link {
    /// The id of the position.
    position_id: Option<String>,
}

/// The stored document.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Position {
    /// The workers' group, the connector and the partition, as a JSON array. The id is its hash.
    name: String,
    topic_id: Option<String>,
    leader_epoch: Option<i32>,
    /// How often the partition's offsets have started again.
    generation: u16,
    /// From the first offset that was sent in this generation to the end of those that may have been sent.
    sent: Range<i64>,
    written: i64,
    /// The highest offset that the group is known to have had. It is set while the partition is open.
    committed: Option<i64>,
    /// The latest timestamp of the records that may have been sent.
    timestamp_max: Option<i64>,
    /// The incarnations of the indices that have its records, by name.
    #[serde(default)]
    indices: BTreeMap<String, String>,
    /// Whether it has claimed a document in this generation, which another partition may have written.
    #[serde(default)]
    has_claims: bool,
    /// Whether a reset has met keys of several partitions, whose order the index does not have.
    #[serde(default)]
    has_lost_order: bool,
}

impl Positions {
    pub(crate) fn new(index: &str, context: &Context) -> Self {
        Self {
            index: index.to_owned(),
            group: context.group.clone(),
            connector: context.connector.clone(),
            open: BTreeMap::new(),
            is_only_task: context.config.properties().get("tasks.max").is_none_or(|count| count.trim() == "1"),
            has_rewound: false,
            warnings: context.warnings.clone(),
        }
    }

    /// Reads the positions of newly assigned partitions, and fences their previous owners.
    pub(crate) async fn open(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
        committed: &SinkOffsets,
        topic_ids: &TopicIds,
    ) -> Result<()> {
        let ids: Vec<_> = partitions.iter().map(|partition| hash(&self.name_of(partition))).collect();
        let addresses: Vec<_> = ids.iter().map(|id| (self.index.as_str(), id.as_str())).collect();
        let documents = bulk::fetch::<Position>(cluster, &addresses).await.map_err(|error| self.about_index(error))?;

        for ((partition, id), document) in partitions.iter().zip(ids).zip(documents) {
            let mut position = document.source.unwrap_or_default();
            position.note_topic_id(partition, topic_ids.get(&partition.topic).cloned(), &self.warnings);
            let start = committed.get(partition).copied().unwrap_or(0);
            if start <= position.sent.start {
                position.note_reset(cluster).await?;
            }
            position.name = self.name_of(partition);
            position.committed.get_or_insert(position.written);
            self.has_rewound |= position.is_rewound(start);

            let revision = document.seq_no.zip(document.primary_term);
            let entry = Entry { id, revision, position, linked: BTreeSet::new(), sent_ids: SentIds::new(start) };
            self.open.insert(partition.clone(), entry);
        }
        self.store(cluster, partitions.iter().collect()).await?;
        self.add_missing_links(cluster, partitions).await
    }

    /// Links the indices that have records of these partitions, since no further record may go there.
    async fn add_missing_links(&self, cluster: &mut Cluster, partitions: &[TopicPartition]) -> Result<()> {
        let mut body = String::new();
        for partition in partitions {
            let Entry { id, position, .. } = &self.open[partition];
            for target in position.indices.keys() {
                let action = json!({"create": {"_index": self.index, "_id": link_id(partition, target)}});
                body += &format!("{action}\n{}\n", json!(Link { position_id: Some(id.clone()) }));
            }
        }

        // A link that exists names the last writer, and the next run adds one that the server has not taken.
        let mut retries = cluster.retries();
        while !body.is_empty()
            && let Err(error) = cluster.send(Method::POST, "_bulk", body.clone().into()).await
        {
            retries.wait(self.about_index(error)).await?;
        }
        Ok(())
    }

    /// Fails if a replay would have to order the records of one key in several partitions, unless that `is_accepted`.
    pub(crate) async fn check_order(&mut self, cluster: &mut Cluster, is_accepted: bool) -> Result<()> {
        for entry in self.open.values_mut().filter(|_| is_accepted) {
            entry.position.has_lost_order = false;
        }
        let Some((partition, _)) = self.open.iter().find(|(_, entry)| entry.position.has_lost_order) else {
            return Ok(());
        };

        // The next run may not see the cause again.
        let partition = partition.clone();
        self.store(cluster, [&partition].into()).await?;
        let cause = format!("{partition} shares keys with another partition, and the index does not have their order");
        Err(Error::config(cause).with_remedy(
            "Set behavior.on.version.conflict=ignore, and then produce the newest records of these keys again, as a \
             snapshot does.",
        ))
    }

    pub(crate) fn close(&mut self, partitions: &[TopicPartition]) {
        self.open.retain(|partition, _| !partitions.contains(partition));
    }

    /// Starts a generation for each partition that was restored since its position was stored.
    pub(crate) fn note_epochs(&mut self, epochs: &LeaderEpochs) {
        for (partition, &current) in epochs {
            if let Some(Entry { position, .. }) = self.open.get_mut(partition) {
                position.note_epoch(partition, current, &self.warnings);
            }
        }
    }

    /// Notes the topic that a record has after the transforms. Returns whether its target has to be linked.
    pub(crate) fn note_topic(&mut self, partition: &TopicPartition, topic: &Arc<str>) -> bool {
        let Some(Entry { linked, .. }) = self.open.get_mut(partition) else { return false };
        linked.len() < INDICES_MAX && !linked.contains(topic) && linked.insert(Arc::clone(topic))
    }

    /// Makes this connector the last writer of a partition to `target`, before a run's first record for that.
    pub(crate) async fn link(&mut self, cluster: &mut Cluster, partition: &TopicPartition, target: &str) -> Result<()> {
        let link_id = link_id(partition, target);
        let own = self.of(partition);
        if own.generation == 0
            && own.sent.is_empty()
            && let Some(earlier) = self.find_predecessor(cluster, &link_id, target).await?
            && let Some(Entry { position, .. }) = self.open.get_mut(partition)
        {
            position.continue_from(earlier, partition, &self.warnings);
            self.store(cluster, [partition].into()).await?;
        }

        let Some(entry) = self.open.get(partition) else { return Ok(()) };
        let link = json!(Link { position_id: Some(entry.id.clone()) });
        let reply = cluster.call(Method::PUT, &format!("{}/_doc/{link_id}", encode(&self.index)), Some(&link)).await?;
        reply.check().map_err(|error| self.about_index(error))
    }

    /// The position that a link names, unless the documents that it has written were deleted with their index.
    async fn find_predecessor(&self, cluster: &mut Cluster, link_id: &str, target: &str) -> Result<Option<Position>> {
        let link: Option<Link> = self.fetch(cluster, link_id).await?;
        let Some(id) = link.and_then(|link| link.position_id) else { return Ok(None) };
        let Some(earlier) = self.fetch::<Position>(cluster, &id).await? else { return Ok(None) };

        let destination = indices::describe(cluster, &target.into()).await?;
        Ok(destination.incarnation.is_some_and(|current| !earlier.has_lost(target, &current)).then_some(earlier))
    }

    async fn fetch<T: DeserializeOwned>(&self, cluster: &mut Cluster, id: &str) -> Result<Option<T>> {
        let documents = bulk::fetch(cluster, &[(&self.index, id)]).await.map_err(|error| self.about_index(error))?;
        Ok(documents.into_iter().find_map(|document| document.source))
    }

    /// Notes a record that is about to be sent.
    pub(crate) fn note_sending(&mut self, origin: &Origin, timestamp: Option<i64>) {
        let Some(Entry { position, .. }) = self.open.get_mut(&origin.partition) else { return };

        // A log that was truncated, or restored from a copy of its disk, keeps its topic id and its epochs.
        if position.sent.contains(&origin.offset) && timestamp > position.timestamp_max {
            position.start_generation(&origin.partition, "an old offset has a new record", &self.warnings);
        }

        if position.sent.is_empty() {
            position.sent.start = origin.offset;
        }
        position.sent.end = position.sent.end.max(origin.offset + 1);
        position.timestamp_max = position.timestamp_max.max(timestamp);
    }

    /// Notes the document that a record names.
    pub(crate) fn note_item(&mut self, item: &Item) {
        let Origin { partition, offset } = &item.origin;
        let is_rewound = self.of(partition).is_rewound(*offset);
        let mut others = self.open.iter().filter(|(other, _)| **other != **partition);
        // Equal versions have met no conflict, so neither partition has claimed the document.
        let is_tied = is_rewound && others.any(|(_, entry)| entry.sent_ids.has(*offset..=*offset, item) == Some(true));

        let capacity = if self.has_rewound { SENT_IDS_MAX / self.open.len() } else { 0 };
        if let Some(Entry { position, sent_ids, .. }) = self.open.get_mut(partition) {
            sent_ids.insert(item, capacity);
            position.has_lost_order |= is_tied && matches!(item.version, Version::Offset(_));
        }
    }

    /// Whether a later record of another partition has written the item's document, if that is known. Edits may have
    /// raised its version to `stored`.
    ///
    /// A record that is yet to be replayed does not count, since it will write the document again.
    pub(crate) fn is_from_other_partition(&self, item: &Item, stored: i64) -> Option<bool> {
        let own = &*item.origin.partition;
        let mut is_known = self.is_only_task || self.of(own).versions(own).is_own_claim(stored);
        for (entry, last) in self.other_writers(own, stored) {
            let sent = &entry.position.sent;
            let offsets = sent.start.max(item.origin.offset + 1)..=last.min(sent.end - 1);
            if offsets.is_empty() {
                continue;
            }
            match entry.sent_ids.has(offsets, item) {
                Some(true) => return Some(true),
                Some(false) => {}
                None => is_known = false,
            }
        }
        is_known.then_some(false)
    }

    /// Whether another open partition has sent a record with the version `stored`.
    pub(crate) fn has_other_writer(&self, own: &TopicPartition, stored: i64) -> bool {
        self.other_writers(own, stored).any(|(entry, offset)| entry.position.sent.contains(&offset))
    }

    /// The other open partitions whose versions look like `stored`, each with the offset in it.
    fn other_writers(&self, own: &TopicPartition, stored: i64) -> impl Iterator<Item = (&Entry, i64)> {
        let others = self.open.iter().filter(move |(partition, _)| *partition != own);
        others
            .filter_map(move |(partition, entry)| Some((entry, entry.position.versions(partition).offset_in(stored)?)))
    }

    /// Notes the index that a record goes to.
    pub(crate) fn note_index(&mut self, origin: &Origin, name: &str, incarnation: &str) {
        let Some(Entry { position, .. }) = self.open.get_mut(&origin.partition) else { return };
        if position.indices.get(name).is_some_and(|known| known == incarnation) {
            return;
        }

        let is_new = position.indices.insert(name.to_owned(), incarnation.to_owned()).is_none();
        position.has_lost_order |= is_new && position.has_claims && position.is_rewound(origin.offset);
        if position.indices.len() > INDICES_MAX {
            position.indices.pop_first();
        }
    }

    /// Notes that a partition claims a document, unless only other clients can have given that the version `stored`.
    pub(crate) fn note_claim(&mut self, partition: &TopicPartition, stored: i64) {
        let is_own = self.of(partition).versions(partition).is_own_claim(stored);
        let is_shared = !is_own && (!self.is_only_task || self.other_writers(partition, stored).next().is_some());
        if let Some(Entry { position, .. }) = self.open.get_mut(partition) {
            position.has_claims |= is_shared;
        }
    }

    /// Notes that all records below `end` are written or rejected.
    pub(crate) fn note_written(&mut self, partition: &TopicPartition, end: i64) {
        if let Some(Entry { position, .. }) = self.open.get_mut(partition) {
            position.written = position.written.max(end.min(position.sent.end));
        }
    }

    /// Stores the group's new offsets.
    pub(crate) async fn store_committed(&mut self, cluster: &mut Cluster, offsets: &SinkOffsets) -> Result<()> {
        let mut changed = BTreeSet::new();
        for (partition, offset) in offsets {
            let Some(Entry { position, .. }) = self.open.get_mut(partition) else { continue };
            let committed = Some(position.written.min(*offset));
            if committed > position.committed {
                position.committed = committed;
                changed.insert(partition);
            }
        }
        self.store(cluster, changed).await
    }

    pub(crate) fn of(&self, partition: &TopicPartition) -> &Position {
        &self.open.get(partition).expect("a sink gets records only of open partitions").position
    }

    /// Stores the positions of open partitions.
    ///
    /// # Errors
    /// Another task has opened one of them, or the cluster stays unavailable.
    pub(crate) async fn store(&mut self, cluster: &mut Cluster, mut pending: BTreeSet<&TopicPartition>) -> Result<()> {
        // The next run cannot notice an event that the position already reflects.
        self.warnings.stored().await;

        let mut retries = cluster.retries();
        while !pending.is_empty() {
            if let Err(error) = self.try_store(cluster, &mut pending).await {
                retries.wait(self.about_index(error)).await?;
            }
        }
        Ok(())
    }

    /// Sends one request, and removes what it has stored from `pending`.
    async fn try_store(&mut self, cluster: &mut Cluster, pending: &mut BTreeSet<&TopicPartition>) -> Result<()> {
        let body: String = pending.iter().map(|partition| self.open[*partition].bulk_lines(&self.index)).collect();
        let reply = cluster.send(Method::POST, "_bulk", body.into()).await?;
        let replies = bulk::item_replies(&reply, pending.len())?;

        let mut outcome = Ok(());
        for (partition, reply) in std::mem::take(pending).into_iter().zip(replies) {
            let entry = self.open.get_mut(partition).expect("the request was made of open partitions");
            if let Err(error) = entry.handle_stored(partition, reply) {
                pending.insert(partition);
                outcome = Err(error);
            }
        }
        outcome
    }

    pub(crate) fn about_index(&self, error: Error) -> Error {
        error.about(format_args!("the index {} (positions.index)", self.index))
    }

    fn name_of(&self, partition: &TopicPartition) -> String {
        json!([self.group, self.connector, partition.topic, partition.index.0]).to_string()
    }
}

impl Entry {
    fn bulk_lines(&self, index: &str) -> String {
        let action = match self.revision {
            Some((seq_no, term)) => {
                json!({"index": {"_index": index, "_id": self.id, "if_seq_no": seq_no, "if_primary_term": term}})
            }
            None => json!({"create": {"_index": index, "_id": self.id}}),
        };
        format!("{action}\n{}\n", json!(self.position))
    }

    fn handle_stored(&mut self, partition: &TopicPartition, reply: ItemReply) -> Result<()> {
        match reply.status {
            200..=299 => {
                self.revision = Some(reply.seq_no.zip(reply.primary_term).ok_or_else(unexpected_response)?);
                Ok(())
            }
            409 => Err(Error::failed(format_args!(
                "another task has taken over {partition}, a response was lost, or this index was deleted"
            ))
            .with_remedy("If this recurs, give connectors of equal names in different clusters their own indices.")),
            status => Err(reply.error.unwrap_or_default().with_status(status)),
        }
    }
}

impl Position {
    pub(crate) fn versions<'a>(&self, partition: &'a TopicPartition) -> Versions<'a> {
        Versions { partition, generation: self.generation }
    }

    /// The end of the offsets that may have been sent.
    pub(crate) fn sent_end(&self) -> i64 {
        self.sent.end
    }

    /// The id for a record whose key is ignored. It has the consumed topic, since a transform may merge topics.
    pub(crate) fn generated_id(&self, origin: &Origin) -> String {
        let id = format!("{}+{}+{}", origin.partition.topic, origin.partition.index.0, origin.offset);
        if self.generation == 0 { id } else { format!("{id}+{}", self.generation) }
    }

    /// Whether earlier records have gone to an index of this name that was deleted since.
    pub(crate) fn has_lost(&self, name: &str, current: &str) -> bool {
        self.indices.get(name).is_some_and(|known| incarnation::is_deleted(known, current))
    }

    pub(crate) fn is_replay(&self, offset: i64) -> bool {
        offset < self.written
    }

    /// Whether a record is replayed at an operator's request, and not after a crash or a rebalance.
    pub(crate) fn is_rewound(&self, offset: i64) -> bool {
        Some(offset) < self.committed
    }

    /// Whether `end` is inside a batch that an earlier run has sent without recording its outcome.
    pub(crate) fn is_inside_interrupted_batch(&self, end: i64) -> bool {
        self.written < end && end < self.sent.end
    }

    /// Takes the progress of another connector's position, but not its indices: this one has its own offsets.
    fn continue_from(&mut self, earlier: Self, partition: &TopicPartition, warnings: &Warnings) {
        let own = std::mem::replace(self, earlier);
        self.name = own.name;
        self.indices = own.indices;
        self.committed.get_or_insert(self.written);
        self.note_topic_id(partition, own.topic_id, warnings);
        if let Some(epoch) = own.leader_epoch {
            self.note_epoch(partition, epoch, warnings);
        }
    }

    fn note_topic_id(&mut self, partition: &TopicPartition, current: Option<String>, warnings: &Warnings) {
        if self.topic_id.as_ref().zip(current.as_ref()).is_some_and(|(stored, current)| stored != current) {
            self.start_generation(partition, "the topic was created again", warnings);
            self.leader_epoch = None;
        }
        self.topic_id = current;
    }

    fn note_epoch(&mut self, partition: &TopicPartition, current: i32, warnings: &Warnings) {
        let Some(stored) = self.leader_epoch.replace(current) else { return };
        if restore::is_between(LeaderEpoch(stored.min(current)), LeaderEpoch(stored.max(current))) {
            self.start_generation(partition, "the cluster was restored", warnings);
        }
    }

    /// Notes that all records are read again, so a new index will lack none.
    ///
    /// With claims the indices stay noted, since no other has them.
    async fn note_reset(&mut self, cluster: &mut Cluster) -> Result<()> {
        let mut is_lost = false;
        for (name, known) in self.indices.iter().filter(|_| self.has_claims) {
            let current = indices::describe(cluster, &name.as_str().into()).await?.incarnation;
            let is_deleted = current.is_none_or(|current| incarnation::is_deleted(known, &current));
            is_lost |= is_deleted || listing::is_empty(cluster, name).await?;
        }

        self.has_lost_order |= is_lost;
        self.has_claims &= !is_lost;
        if !self.has_claims {
            self.indices.clear();
        }
        Ok(())
    }

    fn start_generation(&mut self, partition: &TopicPartition, cause: &str, warnings: &Warnings) {
        self.generation = self.generation.wrapping_add(1);
        self.sent = 0..0;
        self.written = 0;
        self.committed = Some(0);
        self.timestamp_max = None;
        self.has_claims = false;
        self.has_lost_order = false;

        let message = format_args!(
            "the offsets of {partition} are used again, because {cause}. Its records get higher versions and new \
             generated ids. The documents of the records that it has lost remain. To remove them, stop the \
             connector, delete the index, reset the offsets and resume."
        );
        warnings.raise_lasting(WarningKind::Other, &partition.to_string(), message);
    }
}

fn link_id(partition: &TopicPartition, target: &str) -> String {
    hash(&json!([target, partition.topic, partition.index.0]).to_string())
}

/// Names can be longer than an id may be.
fn hash(name: &str) -> String {
    hex::encode(digest(&SHA256, name.as_bytes()))
}
