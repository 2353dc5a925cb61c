//! The task: buffers the records of each topic partition in objects, and commits those when they are complete.
//!
//! An object is *open* while it takes records, and then *complete* until it is committed. The *ledger* commits objects
//! atomically with the partition's offset. To *claim* a partition there fences its earlier owners.
//!
//! Invariants:
//! * A partition has one open object for each folder and schema, so records that alternate between them cut nothing
//!   short.
//! * All open objects of a partition are completed together. So the complete ones have exactly the records below one
//!   offset, which is what a commit needs.
//! * An object is named after its first record's topic, partition and offset, which no other object has. If an earlier
//!   topic had the same name, the topic id is added, and after a restore of the cluster its number.

mod partition;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use highwater_calendar_zoned::wall_clock_ms;
use highwater_connect_api::{
    Config, Error, ErrorKind, Flush, LeaderEpochs, Origin, Pending, Problem, Record, Rejections, Result, Sink,
    SinkBatch, SinkOffsets, TopicIds, TopicPartition, WarningKind, Warnings,
};
use jiff::tz::TimeZone;

use self::partition::Partition;
use crate::budget::Share;
use crate::commit::{Ledger, Resumption, concurrently};
use crate::format::Format;
use crate::names;
use crate::partitioner::{Extractor, Partitioner, zone};
use crate::row::Rows;

/// The most open objects of a partition. A commit has fewer than twice as many.
const OBJECTS_MAX: usize = 1000;

/// What the configuration says about objects.
pub(crate) struct Settings {
    root: String,
    format: Format,
    rows: Rows,
    partitioner: Partitioner,
    extractor: Extractor,
    tombstones: Tombstones,
    delimiter: String,
    offset_digits: usize,
    flush_size: usize,
    rotate_interval_ms: Option<i64>,
    schedule_interval_ms: Option<i64>,
    zone: TimeZone,
}

/// `behavior.on.null.values`.
enum Tombstones {
    Fail,
    Ignore,
    WriteTo(String),
}

impl Settings {
    pub(crate) fn new(config: &Config) -> std::result::Result<Self, Problem> {
        let format = Format::new(config)?;
        let rows = Rows::new(config, format.needs())?;

        let tombstones = match config.string("behavior.on.null.values") {
            "write" if !rows.has_columns() => return Err(Problem::new("kafka.columns", "is required for tombstones")),
            "write" => Tombstones::WriteTo(names::segment(config.string("tombstone.encoded.partition"))),
            "ignore" => Tombstones::Ignore,
            _ => Tombstones::Fail,
        };

        let delimiter = config.string("file.delim").to_owned();
        if !(1..=4).contains(&delimiter.len()) || delimiter.contains(|character| !"+-_.=@,#~".contains(character)) {
            return Err(Problem::new("file.delim", "must be one to four of the characters +-_.=@,#~"));
        }

        let interval = |key| Some(config.integer(key)).filter(|&ms: &i64| ms > 0);
        Ok(Self {
            root: names::root(config)?,
            format,
            rows,
            partitioner: Partitioner::new(config)?,
            extractor: Extractor::new(config),
            tombstones,
            delimiter,
            offset_digits: config.integer("filename.offset.zero.pad.width"),
            flush_size: config.integer("flush.size"),
            rotate_interval_ms: interval("rotate.interval.ms"),
            schedule_interval_ms: interval("rotate.schedule.interval.ms"),
            zone: zone(config)?,
        })
    }

    /// The folder and the time of a record, or `None` if it is not stored.
    fn place(&self, record: &Record, origin: &Origin, now_ms: i64) -> Result<Option<(String, Option<i64>)>> {
        let mut folder = self.root.clone();
        names::push_segment(&record.topic, &mut folder);
        folder.push('/');

        if record.value.is_null() {
            return match &self.tombstones {
                Tombstones::Ignore => Ok(None),
                Tombstones::WriteTo(name) => Ok(Some((folder + name, None))),
                Tombstones::Fail => Err(Error::data("the record is a tombstone")
                    .with_remedy("Set behavior.on.null.values to ignore or write.")),
            };
        }

        let needs_time = self.partitioner.needs_time() || self.rotate_interval_ms.is_some();
        let time_ms = needs_time.then(|| self.extractor.time_ms(record, now_ms)).transpose()?;
        self.partitioner.push_folder(&record.value, origin, time_ms.unwrap_or(now_ms), &mut folder)?;
        Ok(Some((folder, time_ms)))
    }

    /// The path of an object. It names the consumed topic, since a transform may route several into one folder.
    fn path(&self, folder: &str, first: &Origin, suffix: &str) -> Result<String> {
        let Self { delimiter, offset_digits, .. } = self;
        let topic = names::segment(&first.partition.topic);
        let index = first.partition.index;
        let offset = first.offset;
        let extension = self.format.extension();
        let path = format!("{folder}/{topic}{delimiter}{index}{delimiter}{offset:0offset_digits$}{suffix}{extension}");
        names::check(&path)?;
        Ok(path)
    }

    /// Whether `time_ms` ends objects whose first record had `first_ms`.
    fn is_rotated(&self, first_ms: Option<i64>, time_ms: Option<i64>) -> bool {
        let elapsed_ms = time_ms.zip(first_ms).map(|(time_ms, first_ms)| time_ms.saturating_sub(first_ms));
        elapsed_ms.zip(self.rotate_interval_ms).is_some_and(|(elapsed_ms, interval_ms)| elapsed_ms >= interval_ms)
    }

    /// Whether the clock ends the open objects of a partition.
    fn is_due(&self, partition: &Partition, now_ms: i64) -> bool {
        let period = |time_ms| Some(wall_clock_ms(time_ms, &self.zone).div_euclid(self.schedule_interval_ms?));
        let wallclock_ms = matches!(self.extractor, Extractor::Wallclock).then_some(now_ms);
        partition.opened_ms.is_some_and(|opened_ms| period(opened_ms) != period(now_ms))
            || self.is_rotated(partition.first_time_ms, wallclock_ms)
    }
}

/// A sink task that writes the records of its partitions to objects.
pub(crate) struct ObjectSink {
    settings: Settings,
    ledger: Ledger,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The task's part of the memory budget that all these sinks in the process share.
    share: Share,
    /// Milliseconds since the epoch.
    clock: Box<dyn Fn() -> i64>,
    warnings: Warnings,
}

impl ObjectSink {
    pub(crate) fn new(
        settings: Settings,
        ledger: Ledger,
        share: Share,
        clock: Box<dyn Fn() -> i64>,
        warnings: Warnings,
    ) -> Self {
        Self { settings, ledger, partitions: BTreeMap::new(), share, clock, warnings }
    }

    async fn open_partition(
        &self,
        name: &TopicPartition,
        topic_id: Option<&String>,
        has_group_offset: bool,
    ) -> Result<Partition> {
        let path = names::first_topic_id(&self.settings.root, &name.topic);
        let name_suffix = match topic_id {
            Some(id) if !self.ledger.register_topic(&path, id).await? => format!("{}{id}", self.settings.delimiter),
            _ => String::new(),
        };

        let report = async |resumption| self.report_resumption(name, resumption, has_group_offset).await;
        let claim = self.ledger.claim(name, topic_id, report).await?;
        Ok(Partition::new(claim, name_suffix))
    }

    /// Stores a lasting warning if records may be missing.
    async fn report_resumption(&self, name: &TopicPartition, resumption: Resumption, has_group_offset: bool) {
        let message = match resumption {
            Resumption::Restarted(offset) => Some(format!(
                "{name} was deleted and created again, and is stored from its start. The deleted topic is stored only \
                 below offset {offset}."
            )),
            // Brokers delete a group's offsets with the topic, but also when they expire.
            Resumption::Adopted(offset @ 1..) if !has_group_offset => Some(format!(
                "{name} resumes at offset {offset}, which has no topic id and is unknown to the consumer group. If the \
                 topic was created again, reset the offsets and choose another topics.dir."
            )),
            Resumption::Adopted(_) | Resumption::Continued => None,
        };
        if let Some(message) = message {
            self.warnings.raise(WarningKind::LostInput, &name.to_string(), message);
            self.warnings.stored().await;
        }
    }

    /// Buffers a record. Returns whether its partition has so many complete objects that they must be committed now.
    fn add(&mut self, record: Record, origin: &Origin, now_ms: i64) -> Result<bool> {
        let Self { settings, partitions, share, warnings, .. } = self;
        let partition = partitions.get_mut(&origin.partition).expect("records come only from open partitions");
        partition.advance(origin.offset, now_ms)?;
        let Some((folder, time_ms)) = settings.place(&record, origin, now_ms)? else {
            warnings.skip(1, "tombstones, by behavior.on.null.values");
            return Ok(false);
        };
        if settings.is_rotated(partition.first_time_ms, time_ms) {
            partition.complete();
        }

        let row = settings.rows.row(record, origin)?;
        let added_bytes = partition.add(settings, folder, &row, origin)?;
        share.grow(added_bytes);
        partition.advance(origin.offset + 1, now_ms)?;
        partition.first_time_ms = partition.first_time_ms.or(time_ms);

        if partition.open_records >= settings.flush_size || partition.open_objects() >= OBJECTS_MAX {
            partition.complete();
        }
        Ok(partition.complete_objects() >= OBJECTS_MAX)
    }

    /// Commits the complete objects, and then the largest partitions until the rest fits the budget.
    async fn commit(&mut self) -> Result<()> {
        loop {
            let ready = self.partitions.values_mut().filter(|partition| partition.has_commit());
            let freed = concurrently(ready.map(|partition| partition.commit(&self.ledger))).await?;
            self.share.shrink(freed.iter().sum());

            match self.partitions.values_mut().max_by_key(|partition| partition.bytes()) {
                Some(largest) if self.share.is_exceeded() => largest.complete(),
                _ => return Ok(()),
            }
        }
    }

    fn offsets(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        self.partitions.iter().filter_map(|(name, partition)| Some((name.clone(), partition.committed()?)))
    }
}

impl Sink for ObjectSink {
    fn open<'a>(
        &'a mut self,
        names: &'a [TopicPartition],
        committed: &'a SinkOffsets,
        topic_ids: &'a TopicIds,
    ) -> Pending<'a, Result<SinkOffsets>> {
        Box::pin(async move {
            self.close(names);
            let opening = names
                .iter()
                .map(|name| self.open_partition(name, topic_ids.get(&name.topic), committed.contains_key(name)));
            let opened = concurrently(opening).await?;
            self.partitions.extend(names.iter().cloned().zip(opened));
            Ok(self.offsets().filter(|(name, _)| names.contains(name)).collect())
        })
    }

    fn leader_epochs(&self) -> LeaderEpochs {
        self.partitions.iter().filter_map(|(name, partition)| Some((name.clone(), partition.leader_epoch()?))).collect()
    }

    fn set_positions<'a>(&'a mut self, epochs: &'a LeaderEpochs, rewound: &'a SinkOffsets) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let Self { partitions, ledger, settings, .. } = self;
            let moves = partitions.iter_mut().filter_map(|(name, partition)| {
                Some(partition.set_position(ledger, settings, *epochs.get(name)?, rewound.get(name).copied()))
            });
            concurrently(moves).await.map(drop)
        })
    }

    fn put<'a>(&'a mut self, batch: SinkBatch, rejections: &'a mut dyn Rejections) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let now_ms = (self.clock)();
            for mut record in batch.records {
                let origin = record.origin.take().expect("a sink's record has an origin");
                match self.add(record, &origin, now_ms) {
                    Ok(is_full) if is_full || self.share.is_exceeded() => self.commit().await?,
                    Ok(_) => {}
                    Err(error) if error.kind == ErrorKind::Data => rejections.reject(&origin, error).await?,
                    Err(error) => return Err(error.about(names::of_partition(&origin.partition))),
                }
            }

            for (name, end) in batch.ends {
                let Some(partition) = self.partitions.get_mut(&name) else { continue };
                partition.advance(end, now_ms).map_err(|error| error.about(names::of_partition(&name)))?;
            }
            self.commit().await
        })
    }

    fn flush(&mut self, flush: Flush) -> Pending<'_, Result<SinkOffsets>> {
        Box::pin(async move {
            let now_ms = (self.clock)();
            for partition in self.partitions.values_mut() {
                if flush == Flush::All || self.settings.is_due(partition, now_ms) {
                    partition.complete();
                }
            }
            self.commit().await?;
            Ok(self.offsets().collect())
        })
    }

    fn close(&mut self, names: &[TopicPartition]) {
        let mut freed = 0;
        for name in names {
            if let Some(partition) = self.partitions.remove(name) {
                freed += partition.bytes();
            }
        }
        self.share.shrink(freed);
    }
}
