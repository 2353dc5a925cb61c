//! The task: converts each batch, prepares its targets, delivers it, and reports the records that have failed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_connect_api::repair::{self, Document, DocumentStore, Identity};
use highwater_connect_api::{
    Backlog, Context, Error, ErrorKind, Flush, LeaderEpochs, Origin, Pending, Record, Rejections, Result, Sink,
    SinkBatch, SinkOffsets, TopicIds, TopicPartition, WarningKind, Warnings,
};

use crate::bulk::{Action, Item, Version};
use crate::cluster::Cluster;
use crate::delivery::{BatchDelivery, Failure};
use crate::document::DocumentWriter;
use crate::indices::{self, Indices};
use crate::items;
use crate::listing::{self, Listing};
use crate::positions::Positions;
use crate::settings::{Behavior, Settings, Tombstones, TopicSet};

/// The longest wait for the rest of an interrupted batch, which a truncated log may no longer have.
const HOLD_MAX: Duration = Duration::from_secs(10);
/// The number of records that ends that wait.
const HELD_RECORDS_MAX: usize = 20_000;

pub(crate) struct SearchSink {
    settings: Settings,
    cluster: Cluster,
    positions: Positions,
    indices: Indices,
    documents: DocumentWriter,
    listing: Listing,
    warnings: Warnings,
    /// The records that wait for the rest of an interrupted batch.
    held: SinkBatch,
    held_since: Option<Instant>,
    /// The replayed items that wait for their partition's next records.
    deferred: Vec<Item>,
    /// The offsets that have become durable since the last flush.
    durable: SinkOffsets,
}

impl SearchSink {
    pub(crate) async fn start(settings: Settings, context: Context) -> Result<Self> {
        let mut cluster = Cluster::new(&context)?;
        let positions = Positions::new(&settings.positions_index, &context);
        let created = indices::ensure_positions_index(&mut cluster, &settings.positions_index).await;
        created.map_err(|error| positions.about_index(error))?;

        Ok(Self {
            documents: DocumentWriter::new(settings.has_compact_maps),
            listing: Listing::default(),
            settings,
            cluster,
            positions,
            indices: Indices::new(context.warnings.clone()),
            warnings: context.warnings,
            held: SinkBatch::default(),
            held_since: None,
            deferred: Vec::new(),
            durable: SinkOffsets::new(),
        })
    }

    /// The batch to write now, if any.
    ///
    /// The records of an interrupted batch count as new. If only some were sent again, they would replace the documents
    /// that the later ones have written already.
    fn complete_batch(&mut self, batch: SinkBatch) -> Option<SinkBatch> {
        self.held.records.extend(batch.records);
        self.held.ends.extend(batch.ends);

        let mut ends = self.held.ends.iter();
        let is_partial = ends.any(|(partition, end)| self.positions.of(partition).is_inside_interrupted_batch(*end));
        let waited = self.held_since.get_or_insert_with(Instant::now).elapsed();
        if is_partial && waited < HOLD_MAX && (1..HELD_RECORDS_MAX).contains(&self.held.records.len()) {
            return None;
        }

        self.held_since = None;
        Some(std::mem::take(&mut self.held))
    }

    /// Writes the records, and returns those that have failed.
    async fn write(&mut self, records: Vec<Record>, ends: &SinkOffsets) -> Result<Vec<Failure>> {
        let mut items = Vec::with_capacity(records.len());
        let mut failures = Vec::new();
        for record in records {
            let origin = origin_of(&record);
            if self.positions.note_topic(&origin.partition, &record.topic)
                && let Ok(target) = self.settings.target_of(&record.topic)
            {
                self.positions.link(&mut self.cluster, &origin.partition, &target).await?;
            }

            self.positions.note_sending(origin, record.timestamp);
            if record.value.is_null() && self.settings.tombstones == Tombstones::Reject {
                let error = Error::data("the record is a tombstone")
                    .with_remedy("Set behavior.on.null.values to delete or ignore.");
                failures.push(Failure { origin: origin.clone(), error, behavior: Behavior::Report });
                continue;
            }

            match self.prepare(&record).await {
                Ok(None) => {}
                Ok(Some(item)) => {
                    self.positions.note_item(&item);
                    items.push(item);
                }
                Err(error) if error.kind == ErrorKind::Data => {
                    failures.push(Failure { origin: origin.clone(), error, behavior: self.settings.on_invalid });
                }
                Err(error) => return Err(error),
            }
        }

        self.positions.check_order(&mut self.cluster, self.settings.accepts_conflicts).await?;

        // A new generation makes deferred items obsolete.
        let Self { cluster, positions, settings, warnings, deferred, .. } = self;
        deferred.retain(|item| positions.of(&item.origin.partition).is_replay(item.origin.offset));
        let resumed = deferred.extract_if(.., |item| ends.contains_key(&*item.origin.partition));
        let items = resumed.chain(items).collect();

        let delivery =
            BatchDelivery { cluster, positions, settings, warnings, failures: &mut failures, ends, deferred };
        delivery.run(items).await?;
        Ok(failures)
    }

    /// Converts a record, unless it is skipped, and creates its target.
    async fn prepare(&mut self, record: &Record) -> Result<Option<Item>> {
        if let Some(reason) = items::reason_to_skip(record, &self.settings) {
            self.warnings.skip(1, reason);
            return Ok(None);
        }
        if items::is_truncation(record, &self.settings) {
            return self.skip_truncation(record).map(|()| None);
        }

        let origin = origin_of(record).clone();
        if record.value.is_null() && self.settings.tombstones == Tombstones::Undecided {
            let cause = format!("offset {} of {} is a tombstone", origin.offset, origin.partition);
            return Err(Error::config(cause).with_remedy("Set behavior.on.null.values to delete or ignore."));
        }

        let destination = self.indices.prepare(&mut self.cluster, &self.settings, record).await?;
        let document = items::document(record, &mut self.documents, &self.settings, destination.has_dates)?;
        let target = Rc::clone(&destination.name);
        if let Some(incarnation) = &destination.incarnation {
            if self.positions.of(&origin.partition).has_lost(&target, incarnation) {
                self.handle_deletion(record, &target)?;
            }
            self.positions.note_index(&origin, &target, incarnation);
        }

        let position = self.positions.of(&origin.partition);
        let action = items::action(record, &self.settings);
        if destination.is_time_series {
            if matches!(action, Action::Upsert | Action::Delete) {
                return Err(Error::data(format_args!("the time series index {target} has no documents by key"))
                    .with_remedy("Set write.method=insert and behavior.on.null.values=ignore."));
            }
            let id = position.generated_id(&origin);
            return Ok(Some(Item { origin, target, id, action: Action::Sample, version: Version::Internal, document }));
        }

        let id = items::id(record, &origin, position, &self.settings)?;
        let version = items::version(record, &origin, position, &self.settings)?;
        Ok(Some(Item { origin, target, id, action, version, document }))
    }

    /// Fails at a target that was deleted, unless that may be the retention of events that are routed by their day.
    fn handle_deletion(&self, record: &Record, target: &str) -> Result<()> {
        if self.settings.ignores_deletions {
            return Ok(());
        }

        let cause = format!("the index {target} was deleted, and lacks the earlier records");
        let remedy = "To write them again, stop the connector, reset its offsets, and resume it. To do without them, \
                      set behavior.on.deleted.index=ignore.";
        let is_routed = *record.topic != *origin_of(record).partition.topic;
        if self.settings.has_rows(&record.topic) || !is_routed {
            return Err(Error::config(cause).with_remedy(remedy));
        }
        self.warnings.raise_lasting(WarningKind::SnapshotNeeded, target, format!("{cause}. {remedy}"));
        Ok(())
    }

    /// Only a repair applies a truncation: an index may hold several tables, and other partitions may be ahead.
    fn skip_truncation(&self, record: &Record) -> Result<()> {
        if self.follows_repairs() && !repair::is_announced(record) {
            let Origin { partition, offset } = origin_of(record);
            return Err(Error::config(format_args!("offset {offset} of {partition} is a truncation without a repair"))
                .with_remedy("Delete the table's documents yourself, and set repair.delete.enabled=false."));
        }
        self.warnings.skip(1, "truncate events");
        Ok(())
    }

    async fn report(&self, mut failures: Vec<Failure>, rejections: &mut dyn Rejections) -> Result<()> {
        failures.sort_by_key(|failure| failure.origin.offset);
        for Failure { origin, error, behavior } in failures {
            match behavior {
                Behavior::Report => rejections.reject(&origin, error).await?,
                Behavior::Ignore => self.warnings.skip(1, "rejected documents, by behavior.on.*"),
                Behavior::Warn => {
                    let message = format!(
                        "offset {} of {} is skipped; to write it, remove the cause and reset the offsets: {error}",
                        origin.offset, origin.partition
                    );
                    self.warnings.raise_lasting(WarningKind::Other, &origin.partition.topic, message);
                    self.warnings.skip(1, "invalid records, by behavior.on.* or drop.invalid.message");
                }
            }
        }
        Ok(())
    }
}

impl Sink for SearchSink {
    fn open<'a>(
        &'a mut self,
        partitions: &'a [TopicPartition],
        committed: &'a SinkOffsets,
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            self.indices.clear();
            self.positions.open(&mut self.cluster, partitions, committed, topic_ids).await?;
            self.positions.check_order(&mut self.cluster, self.settings.accepts_conflicts).await?;
            Ok(SinkOffsets::new())
        })
    }

    fn set_positions<'a>(&'a mut self, epochs: &'a LeaderEpochs, _rewound: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        self.positions.note_epochs(epochs);
        Box::pin(async { Ok(()) })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let Some(batch) = self.complete_batch(batch) else { return Ok(()) };
            let failures = self.write(batch.records, &batch.ends).await?;
            self.report(failures, rejections).await?;

            for (partition, end) in batch.ends {
                self.positions.note_written(&partition, end);
                let deferred = self.deferred.iter().filter(|item| *item.origin.partition == partition);
                let durable = deferred.map(|item| item.origin.offset).min().unwrap_or(end);
                self.durable.insert(partition, durable);
            }
            Ok(())
        })
    }

    /// Held and deferred records stay uncommitted, so the partition's next owner reads them again.
    fn flush(&mut self, _flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            self.positions.store(&mut self.cluster, self.durable.keys().collect()).await?;
            Ok(std::mem::take(&mut self.durable))
        })
    }

    fn handle_committed<'a>(&'a mut self, offsets: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        Box::pin(self.positions.store_committed(&mut self.cluster, offsets))
    }

    fn backlogs(&self) -> Vec<Backlog> {
        let mut firsts = BTreeMap::new();
        let deferred = self.deferred.iter().map(|item| &item.origin);
        for origin in deferred.chain(self.held.records.iter().map(origin_of)) {
            let first = firsts.entry(&*origin.partition).or_insert(origin.offset);
            *first = origin.offset.min(*first);
        }
        firsts
            .into_iter()
            .map(|(partition, offset)| Backlog { partition: partition.clone(), offset, is_full: false })
            .collect()
    }

    fn follows_repairs(&self) -> bool {
        let Settings { repair_deletes, data_stream, ignored_keys, .. } = &self.settings;
        *repair_deletes != Some(false) && data_stream.is_none() && !matches!(ignored_keys, TopicSet::All)
    }

    fn documents(&mut self) -> Option<&mut dyn DocumentStore> {
        Some(self)
    }

    fn close(&mut self, partitions: &[TopicPartition]) {
        self.held.records.retain(|record| !partitions.contains(&origin_of(record).partition));
        self.held.ends.retain(|partition, _| !partitions.contains(partition));
        self.held_since = None;
        self.deferred.retain(|item| !partitions.contains(&item.origin.partition));
        self.durable.retain(|partition, _| !partitions.contains(partition));
        self.positions.close(partitions);
    }
}

impl DocumentStore for SearchSink {
    fn target(&self, topic: &str) -> Result<Option<String>> {
        self.settings.has_rows(topic).then(|| self.settings.target_of(topic)).transpose()
    }

    fn may_delete(&self, _topic: &str) -> bool {
        self.settings.repair_deletes == Some(true)
    }

    fn identify(&self, record: &Record, target: &str) -> Identity {
        match items::key_id(record) {
            Ok(_) if record.value.is_null() => Identity::Nothing,
            Ok(id) if self.settings.target_of(&record.topic).is_ok_and(|own| own == target) => Identity::Id(id.into()),
            Ok(_) => Identity::Unknown,
            Err(_) => Identity::Nothing,
        }
    }

    fn list<'a>(&'a mut self, topic: &'a str, after: Option<&'a Document>) -> Pending<'a, Result<Vec<Document>>> {
        Box::pin(async move {
            let target = self.settings.target_of(topic)?;
            self.listing.next(&mut self.cluster, &target, after.is_some()).await
        })
    }

    fn delete<'a>(&'a mut self, _topic: &'a str, documents: &'a [Document]) -> Pending<'a, Result<()>> {
        Box::pin(listing::delete(&mut self.cluster, documents))
    }
}

fn origin_of(record: &Record) -> &Origin {
    record.origin.as_ref().expect("a sink's record has an origin")
}
