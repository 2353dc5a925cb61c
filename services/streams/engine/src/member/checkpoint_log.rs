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
use highwater_client_machine::{Command, Completion, ConsumeError, Position, TopicPartition};

use super::{Member, RETRY_PAUSE, permanent};
use crate::Result;
use crate::checkpoint::LoggedCommit;
use crate::error::fail;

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
pub(super) struct LogReader {
    partition: TopicPartition,
    /// The last offset and value of each key.
    latest: BTreeMap<Vec<u8>, (i64, Bytes)>,
    /// The offset to read up to, once it is known.
    end: Option<i64>,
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
    pub fn reads(&self, partition: &TopicPartition) -> bool {
        self.partition == *partition
    }

    fn into_commits(self) -> Vec<LoggedCommit> {
        let mut records: Vec<_> = self.latest.into_values().collect();
        records.sort_by_key(|(offset, _)| Reverse(*offset));
        records.iter().filter_map(|(_, value)| LoggedCommit::parse(value)).collect()
    }
}

impl Member {
    pub(super) fn maybe_read_checkpoint_log(&mut self) {
        let Some(log) = self.topology.0.checkpoint_log.filter(|_| self.log_reader.is_none()) else { return };
        let mut is_wanted = false;
        for replica in self.replicas.values_mut().filter(|replica| matches!(replica.lookup.log, LogState::Wanted)) {
            replica.lookup.log = LogState::Reading;
            is_wanted = true;
        }

        if is_wanted {
            let partition = self.layout.as_ref().expect("it has tasks").partition(log, 0);
            self.requests.command(Command::Assign { partition: partition.clone(), from: Position::Earliest });
            self.log_reader = Some(LogReader { partition, latest: BTreeMap::new(), end: None });
        }
    }

    pub(super) fn handle_log_fetch(&mut self, now: Instant, completion: Completion) -> Result<()> {
        let reader = self.log_reader.as_mut().expect("the partition is its reader's");
        match completion {
            Completion::Fetched { records, .. } => {
                for record in records {
                    // Copies, since a slice would keep its whole response in memory.
                    let value = Bytes::copy_from_slice(&record.value.unwrap_or_default());
                    reader.latest.insert(record.key.unwrap_or_default().to_vec(), (record.offset, value));
                }
            }
            Completion::ReachedEnd { partition, offset } => {
                let high_watermark = offset.0.saturating_add_unsigned(self.client.lag(&partition).unwrap_or(0));
                if offset.0 >= *reader.end.get_or_insert(high_watermark) {
                    self.requests.command(Command::Unassign(partition));
                    self.finish_log_read(now);
                }
            }
            Completion::ConsumeFailed { partition, error } => {
                self.log_reader = None;
                for replica in self.replicas.values_mut().filter(|replica| replica.lookup.log.is_awaited()) {
                    replica.lookup.log = LogState::Unread;
                    replica.retry_at = now + RETRY_PAUSE;
                }
                check_retriable(&partition, &error)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn finish_log_read(&mut self, now: Instant) {
        let commits = self.log_reader.take().expect("it has reached the end").into_commits();
        for (task, replica) in &mut self.replicas {
            if matches!(replica.lookup.log, LogState::Reading) {
                let own = commits.iter().filter(|commit| commit.partition == task.partition);
                replica.lookup.log = LogState::Read(own.cloned().collect());
                replica.retry_at = now;
            }
        }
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
