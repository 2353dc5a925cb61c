//! Keeps the records of a new [key epoch](repair::KEY_EPOCH_HEADER) from overtaking older ones in other partitions.
//!
//! A partition is held at its first record of an epoch, until no partition has an older record that the sink's group has
//! not committed.
//!
//! * The partition with the lowest epoch waits for none that is held, so there is no deadlock.
//! * All progress is in the group's offsets, so it does not matter which task has a partition, or whether one crashes.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_client_machine::TopicPartition;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_connect_api::{Result, SinkOffsets, WarningKind, repair};
use highwater_wire::{Isolation, records};

use super::Run;
use super::rewritten::Cursor;
use crate::admin::Admin;
use crate::waiting::timeout;

/// How long a task looks at the other partitions, one of which may end in an open transaction.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// After this many checks, a wait is reported.
const SILENT_CHECKS_MAX: u32 = 10;

/// The key epochs of one sink task.
pub(super) struct KeyEpochs<'a> {
    run: &'a Run,
    admin: Admin,
    /// By topic, the highest epoch whose older records are all committed.
    reached: BTreeMap<String, i64>,
    /// By topic, the epoch that is awaited.
    waits: BTreeMap<String, Wait>,
    held: BTreeMap<TopicPartition, Held>,
}

/// What was fetched of a partition that waits.
#[derive(Default)]
pub(super) struct Held {
    /// Never empty.
    pub records: Vec<records::Record>,
    /// The partition's end, if the fetches have reached it.
    pub end: Option<i64>,
}

struct Wait {
    epoch: i64,
    /// The ends of the partitions that may still have older records. No older record can follow these ends.
    ends: SinkOffsets,
    checks: u32,
}

impl<'a> KeyEpochs<'a> {
    pub fn new(run: &'a Run, admin: Admin) -> Self {
        Self { run, admin, reached: BTreeMap::new(), waits: BTreeMap::new(), held: BTreeMap::new() }
    }

    /// Takes those of a partition's next records that have to wait. Returns whether the partition is held.
    pub fn hold(&mut self, partition: &TopicPartition, records: &mut Vec<records::Record>) -> bool {
        if let Some(held) = self.held.get_mut(partition) {
            held.records.append(records);
            held.end = None;
            return true;
        }

        let reached = self.reached.get(&partition.topic).copied().unwrap_or(0);
        let Some(first) = records.iter().position(|record| repair::key_epoch(&record.headers) > reached) else {
            return false;
        };
        self.held.insert(partition.clone(), Held { records: records.split_off(first), end: None });
        true
    }

    /// What is held of a partition.
    pub fn held(&mut self, partition: &TopicPartition) -> Option<&mut Held> {
        self.held.get_mut(partition)
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        self.held.retain(|partition, _| !partitions.contains(partition));
    }

    /// Returns the partitions that need not wait any longer.
    pub async fn release(&mut self) -> Result<Vec<(TopicPartition, Held)>> {
        let mut lowest: BTreeMap<String, i64> = BTreeMap::new();
        for (partition, held) in &self.held {
            let epoch = lowest.entry(partition.topic.clone()).or_insert(i64::MAX);
            *epoch = held.epoch().min(*epoch);
        }
        self.waits.retain(|topic, wait| lowest.get(topic) == Some(&wait.epoch));

        for (topic, epoch) in lowest {
            if let Some(outcome) = timeout(&*self.run.host, CHECK_TIMEOUT, self.is_reached(&topic, epoch)).await
                && outcome?
            {
                self.waits.remove(&topic);
                self.reached.insert(topic, epoch);
            }
        }

        self.report_waits();
        let reached = &self.reached;
        Ok(self.held.extract_if(.., |partition, held| reached.get(&partition.topic) >= Some(&held.epoch())).collect())
    }

    /// Whether each partition's next record for the group is of this epoch or a later one.
    async fn is_reached(&mut self, topic: &str, epoch: i64) -> Result<bool> {
        let layout = self.admin.existing_layout(topic).await?;
        if layout.partitions == 1 {
            return Ok(true);
        }

        let list = async |time| self.admin.list_offsets(topic, layout, time, Isolation::ReadUncommitted).await;
        if !self.waits.contains_key(topic) {
            self.waits.insert(topic.to_owned(), Wait { epoch, ends: list(LATEST).await?, checks: 0 });
        }
        let wait = self.waits.get_mut(topic).expect("it was just inserted");
        wait.checks += 1;

        let committed = self.admin.group_offsets(&self.run.recipe.group().group).await?;
        let mut next = list(EARLIEST).await?;
        for (partition, start) in &mut next {
            *start = committed.get(partition).map_or(*start, |offset| *offset.max(start));
        }
        wait.ends.retain(|partition, end| next.get(partition).is_some_and(|next| next < end));

        let mut cursor = Cursor::new(next.into_values().collect(), false);
        while let Some((partition, records)) = cursor.next(self.run, &wait.ends).await? {
            if records.first().is_some_and(|record| repair::key_epoch(&record.headers) < epoch) {
                return Ok(false);
            }
            wait.ends.remove(&partition);
        }
        Ok(true)
    }

    fn report_waits(&self) {
        let warnings = &self.run.recipe.context.warnings;
        let subject = |topic: &str| format!("new key of {topic}");
        for topic in self.reached.keys().filter(|topic| !self.waits.contains_key(*topic)) {
            warnings.clear(WarningKind::StalledInput, &subject(topic));
        }
        for (topic, _) in self.waits.iter().filter(|(_, wait)| wait.checks > SILENT_CHECKS_MAX) {
            let message = format!("{topic} has a new key, and waits until all its partitions are written up to that");
            warnings.raise(WarningKind::StalledInput, &subject(topic), message);
        }
    }
}

impl Held {
    /// The offset of its first record.
    pub fn offset(&self) -> i64 {
        self.records[0].offset
    }

    fn epoch(&self) -> i64 {
        repair::key_epoch(&self.records[0].headers)
    }
}
