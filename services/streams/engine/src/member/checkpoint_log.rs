//! Reads the checkpoint log, for tasks whose offsets lack their checkpoint.
//!
//! A *checkpoint* is the metadata committed with a task's offsets, such as its stream time and changelog ends. The
//! *checkpoint log* is a compacted topic with a copy of each task's last commit.
//!
//! A read serves only the tasks that were waiting when it began, and ends at a high watermark from after that. So it
//! has every commit of their former owners, even behind the open transaction of another member.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_base::time::Instant;
use highwater_client_machine::{Client, ConsumeError, Event, Operation, Position, TopicPartition};

use super::damage::DamagedReads;
use super::replicas::Replicas;
use super::{RETRY_PAUSE, Requests, permanent};
use crate::Result;
use crate::checkpoint::LoggedCommit;
use crate::context::Shared;
use crate::error::fail;

/// Reads the checkpoint log for the replicas that want it, one read at a time.
#[derive(Default)]
pub(super) struct CheckpointLog {
    reader: Option<LogReader>,
    damaged_reads: DamagedReads,
}

/// What a task has of the log.
#[derive(Default)]
pub(super) enum LogState {
    #[default]
    Unread,
    Wanted,
    Reading,
    /// The commits with its partition number, the newest first.
    Read(Vec<LoggedCommit>),
}

/// One read of the log.
struct LogReader {
    partition: TopicPartition,
    /// The last offset and value of each key.
    latest: BTreeMap<Vec<u8>, (i64, Bytes)>,
    /// The offset to read up to, once it is known.
    end: Option<i64>,
}

impl CheckpointLog {
    pub fn reads(&self, partition: &TopicPartition) -> bool {
        self.reader.as_ref().is_some_and(|reader| reader.partition == *partition)
    }

    pub fn maybe_read(&mut self, shared: Shared<'_>, replicas: &mut Replicas, requests: &mut Requests) {
        let Some(log) = shared.graph.checkpoint_log.filter(|_| self.reader.is_none()) else { return };
        let mut is_wanted = false;
        for replica in replicas.values_mut().filter(|replica| matches!(replica.lookup.log, LogState::Wanted)) {
            replica.lookup.log = LogState::Reading;
            is_wanted = true;
        }

        if is_wanted {
            let partition = shared.layout.partition(log, 0);
            requests.operations.push(Operation::Assign { partition: partition.clone(), from: Position::Earliest });
            self.reader = Some(LogReader { partition, latest: BTreeMap::new(), end: None });
        }
    }

    pub fn handle_fetch(
        &mut self,
        now: Instant,
        event: Event,
        replicas: &mut Replicas,
        client: &Client,
        requests: &mut Requests,
    ) -> Result<()> {
        let reader = self.reader.as_mut().expect("the partition is its reader's");
        match event {
            Event::Fetched { records, .. } => {
                let commits =
                    records.into_iter().filter(|record| record.key.as_deref().is_some_and(LoggedCommit::is_key));
                for record in commits {
                    // Copies, since a slice would keep its whole response in memory.
                    let value = Bytes::copy_from_slice(&record.value.unwrap_or_default());
                    reader.latest.insert(record.key.unwrap_or_default().to_vec(), (record.offset, value));
                }
            }
            Event::ReachedEnd { partition, offset } => {
                let high_watermark = offset.0.saturating_add_unsigned(client.lag(&partition).unwrap_or(0));
                if offset.0 >= *reader.end.get_or_insert(high_watermark) {
                    requests.operations.push(Operation::Unassign(partition));
                    self.finish_read(now, replicas);
                }
            }
            Event::ConsumeFailed { partition, error } => {
                self.reader = None;
                for replica in replicas.values_mut().filter(|replica| replica.lookup.log.is_awaited()) {
                    replica.lookup.log = LogState::Unread;
                    replica.retry_at = now + RETRY_PAUSE;
                }
                if matches!(error, ConsumeError::Damaged { .. }) {
                    self.damaged_reads.note(now, format_args!("cannot read {partition}: {error}"))?;
                } else {
                    check_retriable(&partition, &error)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn finish_read(&mut self, now: Instant, replicas: &mut Replicas) {
        let commits = self.reader.take().expect("it has reached the end").into_commits();
        for (task, replica) in replicas.iter_mut() {
            if matches!(replica.lookup.log, LogState::Reading) {
                let own = commits.iter().filter(|commit| commit.partition == task.partition);
                replica.lookup.log = LogState::Read(own.cloned().collect());
                replica.retry_at = now;
            }
        }
    }
}

impl LogState {
    pub fn is_awaited(&self) -> bool {
        matches!(self, Self::Wanted | Self::Reading)
    }

    pub fn commits(&self) -> Option<&[LoggedCommit]> {
        if let Self::Read(commits) = self { Some(commits) } else { None }
    }
}

impl LogReader {
    fn into_commits(self) -> Vec<LoggedCommit> {
        let mut records: Vec<_> = self.latest.into_values().collect();
        records.sort_by_key(|(offset, _)| Reverse(*offset));
        records.iter().filter_map(|(_, value)| LoggedCommit::parse(value)).collect()
    }
}

/// Fails unless another read of the partition from its start may succeed.
pub(super) fn check_retriable(partition: &TopicPartition, error: &ConsumeError) -> Result<()> {
    match error {
        ConsumeError::Refused(code) => permanent(code.code(), format_args!("cannot read {partition}")),
        ConsumeError::OutOfRange(_) => Ok(()),
        ConsumeError::Damaged { .. } | ConsumeError::Unsupported(_) => fail!(Topic, "cannot read {partition}: {error}"),
    }
}
