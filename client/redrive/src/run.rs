//! One run: scans the dead-letter topic piece by piece, redrives each piece's letters, and stores the position.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::admin::share_groups;
use highwater_wire::metadata::MetadataResponseTopic;
use highwater_wire::redrive_records::{OFFSETS_MAX, RedriveOutcome};
use highwater_wire::{ErrorCode, Uuid};

use crate::cluster::{self, Backoff, Offsets};
use crate::letters::{Letter, Origin, Scan};
use crate::log::Log;
use crate::{Cause, Driver, Options, RedriveError, Report, kept};

/// A second letter for a record is recognized if it follows within at least so many letters.
const RECENT_RECORDS_MAX: usize = 20_000;

/// Redrives the letters from the stored position to the current end of the group's dead-letter topic, or those that the
/// brokers keep if it has none.
///
/// # Errors
/// A request fails for good, or there is no progress within the timeout. `report` then has what was done, and the next
/// run continues from there.
pub async fn run(driver: &mut impl Driver, options: Options<'_>, report: &mut Report) -> Result<(), RedriveError> {
    let mut run = Run {
        driver,
        options,
        report,
        position_group: format!("{}.redrive", options.group),
        started: Offsets::new(),
        topics: BTreeMap::new(),
        named: BTreeMap::new(),
        missing: BTreeMap::new(),
        recent: RecentRecords::default(),
    };
    let Some(topic) = run.find_dead_letter_topic().await? else { return kept::run(driver, options, report).await };
    for (partition, unread) in run.begin(topic).await? {
        run.redrive_partition(&partition, unread).await?;
    }

    if options.is_dry_run {
        return Ok(());
    }
    let action = format!("redrive every letter of group {}", options.group);
    run.retry(action, async |driver| check_all_are_written(driver, options.group).await).await
}

struct Run<'a, D> {
    driver: &'a mut D,
    options: Options<'a>,
    report: &'a mut Report,
    /// The share group whose start offsets are the position.
    position_group: String,
    /// The start offsets of the redriven group. Leaders reject its other partitions.
    started: Offsets,
    /// The topics that the current scan's letters name; `None` for one that does not exist.
    topics: BTreeMap<String, Option<Rc<MetadataResponseTopic>>>,
    /// The offsets that the current scan's letters name.
    named: BTreeMap<TopicPartition, BTreeSet<i64>>,
    /// Those whose records are gone, by topic id and partition, once that partition has been looked at.
    missing: BTreeMap<(Uuid, i32), BTreeSet<i64>>,
    recent: RecentRecords,
}

/// The offsets to read in each partition of the dead-letter topic.
type Plan = Vec<(TopicPartition, Range<i64>)>;

/// Letters without an outcome whose records are in one partition, each with its offset in the dead-letter topic.
type Pending<'a> = Vec<(i64, &'a Origin)>;

/// A topic's id, a partition's index and an offset.
type RecordId = (Uuid, i32, i64);

/// The latest records with an outcome, in two generations.
#[derive(Default)]
struct RecentRecords {
    newer: BTreeSet<RecordId>,
    older: BTreeSet<RecordId>,
}

impl<D: Driver> Run<'_, D> {
    async fn find_dead_letter_topic(&mut self) -> Result<Option<String>, RedriveError> {
        let group = self.options.group;
        let action = format!("find share group {group}");
        self.retry(action, async |driver| cluster::require_group(driver, group).await).await?;

        let action = format!("find the dead-letter topic of group {group}");
        self.retry(action, async |driver| cluster::dead_letter_topic(driver, group).await).await
    }

    async fn begin(&mut self, topic: String) -> Result<Plan, RedriveError> {
        let stored = if self.options.from_beginning {
            Offsets::new()
        } else {
            self.start_offsets(&self.position_group.clone()).await?
        };
        let action = format!("read dead-letter topic {topic}");
        let plan = self.retry(action.clone(), async |driver| plan(driver, &topic, &stored).await).await?;
        self.check_none_is_deleted(&plan, &stored).map_err(|cause| cause.during(action))?;

        // After the ends are fixed, so that it has the partition of every letter before them.
        self.started = self.start_offsets(self.options.group).await?;

        // A caller who may not store the position must fail before anything is redriven.
        self.store(plan.iter().map(|(partition, unread)| (key(partition), unread.start)).collect()).await?;
        Ok(plan)
    }

    /// Fails if the plan passes letters that no run has read, unless the options accept that.
    fn check_none_is_deleted(&self, plan: &Plan, stored: &Offsets) -> Result<(), Cause> {
        if self.options.from_beginning || self.options.skips_deleted || self.options.is_dry_run {
            return Ok(());
        }

        for (partition, unread) in plan {
            let position = stored.get(&key(partition)).map_or(0, |offset| (*offset).max(0));
            if position < unread.start {
                return Err(Cause::LettersDeleted(partition.clone(), unread.start));
            }
        }
        Ok(())
    }

    async fn redrive_partition(
        &mut self,
        partition: &TopicPartition,
        mut unread: Range<i64>,
    ) -> Result<(), RedriveError> {
        let place = format!("{}:{}", partition.topic, partition.index);
        while !unread.is_empty() {
            let unreadable = |cause: Cause| cause.during(format!("read {place}"));
            let mut scan = Scan::new(self.options.group, unread.clone());
            self.show_progress().await.map_err(unreadable)?;
            self.driver.read(partition, &mut scan).await.map_err(unreadable)?;
            assert!(scan.is_complete(), "a driver reads until the scan is complete");

            let outcome = self.redrive_letters(partition, &scan.letters).await;
            unread.start = outcome.as_ref().err().map_or(scan.position().0, |(offset, _)| *offset);
            self.store([(key(partition), unread.start)].into()).await?;
            outcome
                .map_err(|(offset, cause)| cause.during(format!("redrive the letter at offset {offset} of {place}")))?;
        }
        Ok(())
    }

    /// Sends consecutive letters of one partition together. An error has the offset of the first letter without an
    /// outcome.
    async fn redrive_letters(&mut self, source: &TopicPartition, letters: &[Letter]) -> Result<(), (i64, Cause)> {
        self.topics.clear();
        self.missing.clear();
        self.named.clear();
        for origin in letters.iter().filter_map(|letter| letter.origin.as_ref()) {
            self.named.entry(origin.partition.clone()).or_default().insert(origin.offset);
        }

        let sequences = letters.chunk_by(|left, right| left.partition() == right.partition());
        for batch in sequences.flat_map(|sequence| sequence.chunks(OFFSETS_MAX)) {
            let valid = batch.iter().filter_map(|letter| Some((letter.offset, letter.origin.as_ref()?)));
            let mut pending: Vec<_> = valid.collect();
            self.report.invalid += (batch.len() - pending.len()) as u64;
            self.redrive_batch(source, &mut pending).await.map_err(|cause| (pending[0].0, cause))?;
        }
        Ok(())
    }

    /// Retries while there is progress. After an error, `pending` has the letters without an outcome.
    async fn redrive_batch(&mut self, source: &TopicPartition, pending: &mut Pending<'_>) -> Result<(), Cause> {
        let mut backoff = Backoff::new(self.options.timeout);
        while !pending.is_empty() {
            self.show_progress().await?;
            let count_before = pending.len();
            let Err(cause) = self.attempt(source, pending).await else { break };

            if pending.len() < count_before {
                backoff = Backoff::new(self.options.timeout);
            }
            // The leader may have moved, or the topic may be gone.
            self.topics.clear();
            backoff.wait(self.driver, cause).await?;
        }
        Ok(())
    }

    /// Counts and removes the letters that get an outcome. It fails if any is left.
    async fn attempt(&mut self, source: &TopicPartition, pending: &mut Pending<'_>) -> Result<(), Cause> {
        let partition = &pending[0].1.partition;
        let Some(topic) = self.topic(&partition.topic).await? else {
            return self.give_up(pending, pending.len(), Cause::NoCopy("so has its topic"));
        };
        let log = Log { topic: &topic, index: partition.index.0 };
        self.remove_unsendable(topic.topic_id, partition, pending);

        let is_current = |origin: &Origin| origin.topic_id.is_none_or(|id| id == topic.topic_id);
        let id = (topic.topic_id, log.index);
        if !self.missing.contains_key(&id) && pending.iter().any(|(_, origin)| is_current(origin)) {
            let missing = log.missing(self.driver, self.named[partition].clone()).await?;
            self.missing.insert(id, missing);
        }

        while let Some(&(_, first)) = pending.first() {
            let exists = |origin: &Origin| is_current(origin) && !self.missing[&id].contains(&origin.offset);
            let is_alike = |origin: &Origin| exists(origin) == exists(first) && origin.has_copy == first.has_copy;
            let count = pending.iter().take_while(|(_, origin)| is_alike(origin)).count();
            if exists(first) {
                self.redrive_records(log, pending, count).await?;
            } else {
                self.redrive_copies(source, &topic, pending, count).await?;
            }
        }
        Ok(())
    }

    /// Counts and removes the letters whose outcome needs no leader.
    fn remove_unsendable(&mut self, topic_id: Uuid, partition: &TopicPartition, pending: &mut Pending<'_>) {
        let is_started = self.started.contains_key(&key(partition));
        let mut in_batch = BTreeSet::new();
        for (offset, origin) in std::mem::take(pending) {
            let record = record_id(origin, topic_id);
            if record.0 == topic_id && !is_started {
                self.report.invalid += 1;
            } else if self.recent.contains(&record) || !in_batch.insert(record) {
                self.report.duplicates += 1;
            } else {
                pending.push((offset, origin));
            }
        }
    }

    /// Makes the records of the first `count` letters available again.
    async fn redrive_records(&mut self, log: Log<'_>, pending: &mut Pending<'_>, count: usize) -> Result<(), Cause> {
        let outcomes = if self.options.is_dry_run {
            vec![RedriveOutcome::Redriven; count]
        } else {
            let offsets = pending[..count].iter().map(|(_, origin)| origin.offset).collect();
            cluster::redrive(self.driver, self.options.group, log.topic, log.index, offsets).await?
        };

        let mut left = Pending::new();
        for ((offset, origin), outcome) in pending.drain(..count).zip(outcomes) {
            match outcome {
                RedriveOutcome::Redriven => self.report.redriven += 1,
                RedriveOutcome::Unfinished => self.report.unfinished += 1,
                RedriveOutcome::Busy | RedriveOutcome::Deleted => {
                    let missing = self.missing.entry((log.topic.topic_id, log.index)).or_default();
                    missing.extend((outcome == RedriveOutcome::Deleted).then_some(origin.offset));
                    left.push((offset, origin));
                    continue;
                }
            }
            self.recent.insert(record_id(origin, log.topic.topic_id));
        }

        let outcome = if left.is_empty() { Ok(()) } else { Err(Cause::Busy) };
        pending.splice(..0, left);
        outcome
    }

    /// Produces the copies in some of the first `count` letters, whose records are gone.
    async fn redrive_copies(
        &mut self,
        source: &TopicPartition,
        topic: &MetadataResponseTopic,
        pending: &mut Pending<'_>,
        mut count: usize,
    ) -> Result<(), Cause> {
        let Origin { partition, has_copy, .. } = pending[0].1;
        if !has_copy {
            return self.give_up(pending, count, Cause::NoCopy("the letter has no copy"));
        }
        let Some(timestamp) = self.options.copies_at else { return self.give_up(pending, count, Cause::Deleted) };

        // A topic that was created again may have fewer partitions.
        let index = partition.index.0 % topic.partitions.len().max(1) as i32;
        // Otherwise a forged letter could make the caller write to any topic.
        if !self.started.contains_key(&(partition.topic.clone(), index)) {
            return Err(Cause::UnreadTopic(partition.topic.clone()));
        }
        if cluster::is_compacted(self.driver, &partition.topic).await? {
            return self.give_up(
                pending,
                count,
                Cause::NoCopy("its copy would replace the newer value of its key in a compacted topic"),
            );
        }

        if !self.options.is_dry_run {
            let letters = self.topic(&source.topic).await?.ok_or(Cause::NoCopy("so has the dead-letter topic"))?;
            let offsets: Vec<_> = pending[..count].iter().map(|(offset, _)| *offset).collect();
            let copies =
                Log { topic: &letters, index: source.index.0 }.copies(self.driver, &offsets, timestamp).await?;
            let log = Log { topic, index };
            count = match log.produce(self.driver, &copies).await {
                Err(Cause::Rejected(ErrorCode::MessageTooLarge)) => {
                    log.produce(self.driver, &copies[..1]).await.map(|()| 1)?
                }
                outcome => outcome.map(|()| copies.len())?,
            };
        }
        for (_, origin) in pending.drain(..count) {
            self.report.redriven += 1;
            self.recent.insert(record_id(origin, topic.topic_id));
        }
        Ok(())
    }

    /// Counts the first `count` letters as deleted if the caller allows that, and otherwise fails.
    fn give_up(&mut self, pending: &mut Pending<'_>, count: usize, cause: Cause) -> Result<(), Cause> {
        if !self.options.skips_deleted && !self.options.is_dry_run {
            return Err(cause);
        }
        self.report.deleted += pending.drain(..count).count() as u64;
        Ok(())
    }

    async fn topic(&mut self, name: &str) -> Result<Option<Rc<MetadataResponseTopic>>, Cause> {
        if !self.topics.contains_key(name) {
            let topic = cluster::topic(self.driver, name).await?;
            self.topics.insert(name.to_owned(), topic.map(Rc::new));
        }
        Ok(self.topics[name].clone())
    }

    async fn start_offsets(&mut self, group: &str) -> Result<Offsets, RedriveError> {
        let action = format!("read the offsets of group {group}");
        self.retry(action, async |driver| cluster::start_offsets(driver, group).await).await
    }

    async fn store(&mut self, position: Offsets) -> Result<(), RedriveError> {
        if self.options.is_dry_run {
            return Ok(());
        }
        let group = self.position_group.clone();
        let action = format!("store the position in share group {group}");
        self.retry(action, async |driver| cluster::alter_offsets(driver, &group, &position).await).await
    }

    async fn show_progress(&mut self) -> Result<(), Cause> {
        if self.driver.report(self.report).await { Ok(()) } else { Err(Cause::Stopped) }
    }

    async fn retry<T>(
        &mut self,
        action: String,
        attempt: impl AsyncFn(&mut D) -> Result<T, Cause>,
    ) -> Result<T, RedriveError> {
        cluster::retry(self.driver, self.options.timeout, action, attempt).await
    }
}

impl RecentRecords {
    fn contains(&self, record: &RecordId) -> bool {
        self.newer.contains(record) || self.older.contains(record)
    }

    fn insert(&mut self, record: RecordId) {
        if self.newer.len() == RECENT_RECORDS_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(record);
    }
}

async fn plan(driver: &mut impl Driver, name: &str, stored: &Offsets) -> Result<Plan, Cause> {
    let topic = cluster::topic(driver, name).await?.ok_or_else(|| Cause::Other("it does not exist".to_owned()))?;
    let mut plan = Plan::new();
    for index in topic.partitions.iter().map(|row| row.partition_index) {
        let partition = TopicPartition::new(name, PartitionIndex(index));
        let log_start = cluster::offset(driver, &topic, index, EARLIEST).await?;
        let end = cluster::offset(driver, &topic, index, LATEST).await?;
        let start = stored.get(&key(&partition)).map_or(log_start, |offset| log_start.max(*offset));
        plan.push((partition, start.min(end)..end));
    }
    Ok(plan)
}

async fn check_all_are_written(driver: &mut impl Driver, group: &str) -> Result<(), Cause> {
    let described = cluster::describe_offsets(driver, group).await?;
    match share_groups::rows(&described).map(|(_, row)| row.pending_dead_letters.max(0)).sum() {
        0 => Ok(()),
        pending => Err(Cause::Unwritten(pending)),
    }
}

fn record_id(origin: &Origin, current_topic: Uuid) -> RecordId {
    (origin.topic_id.unwrap_or(current_topic), origin.partition.index.0, origin.offset)
}

fn key(partition: &TopicPartition) -> (String, i32) {
    (partition.topic.clone(), partition.index.0)
}
