//! Compares the placements of a member's keys with those that the other tasks have committed.
//!
//! Every transaction writes its tasks' checkpoints to the checkpoint log before it commits, so that partition orders
//! them. One with a new key or [`Placement`](crate::task::Placement) commits only when it has read the log up to its own
//! first record, with `read_committed`. All earlier transactions have then ended, and it knows the keys and placements
//! of those that have committed.
//!
//! Invariants:
//! * Of two transactions with conflicting placements, at most one commits.
//! * The other one is rolled back. Its tasks then know the committed placements, so the record at fault fails.
//! * A transaction waits only for earlier ones, so there is no deadlock.
//!
//! Once a partitioner is proven, transactions read nothing.
//!
//! Deliberately absent: the group's offsets, which a deposed coordinator reports out of date, and the member's
//! consumer, which is suspended while uncommitted work fills the memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_base::ids::{CommandId, Offset};
use highwater_base::time::Instant;
use highwater_client_machine::admin::offsets::EARLIEST;
use highwater_client_machine::{Answer, Isolation, Target, admin, decode_fetched};
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::list_offsets::ListOffsetsRequest;
use highwater_wire::{ErrorCode, FetchRequest, Records, Uuid};

use super::damage::DamagedReads;
use super::writer::{Transaction, Writer};
use super::{REVIEW_INTERVAL, Requests, permanent};
use crate::Result;
use crate::checkpoint::{LoggedCommit, LoggedKeys};
use crate::context::{Output, Shared};
use crate::layout::{Layout, TaskId};
use crate::task::KeyHomes;
use crate::topology::TopicId;

const FETCH_BYTES: i32 = 1 << 20;
/// The member's other requests to that broker wait as long.
const FETCH_WAIT_MS: i32 = 20;

/// What a member has read of the checkpoint log. Each read continues the one before.
#[derive(Default)]
pub(super) struct PeerPlacements {
    /// The last commit of each task.
    latest: BTreeMap<Vec<u8>, Bytes>,
    /// The keys that it has read since the last comparison.
    keys: Vec<LoggedKeys>,
    /// The next offset to fetch. `None` until the log's start is known.
    position: Option<Offset>,
    request: Option<CommandId>,
    retry_at: Instant,
    damaged_reads: DamagedReads,
}

impl PeerPlacements {
    /// Reads on for a transaction with new placements, and clears that mark once they are compared. Returns whether one
    /// conflicts with a committed placement, so that the transaction must be rolled back.
    pub fn review(
        &mut self,
        now: Instant,
        shared: Shared<'_>,
        transaction: &mut Transaction,
        homes: &mut KeyHomes,
        requests: &mut Requests,
    ) -> Result<bool> {
        if !transaction.has_new_placements {
            return Ok(false);
        }
        let Some(own) = first_offset_in_log(shared, transaction) else { return Ok(false) };

        if self.position.is_some_and(|position| position >= own) {
            if self.add_keys(shared, homes) || self.compare(shared, homes).is_err() {
                homes.forget_placements(shared);
                self.compare(shared, homes)?;
                return Ok(true);
            }
            transaction.has_new_placements = false;
        } else if self.request.is_none() && self.retry_at <= now {
            self.request = Some(self.ask(log_of(shared), shared.layout, requests));
        }
        Ok(false)
    }

    pub fn waits_for(&self, id: CommandId) -> bool {
        self.request == Some(id)
    }

    pub fn handle_response(&mut self, now: Instant, answer: Option<&Answer>, shared: Shared<'_>) -> Result<()> {
        self.request = None;

        let name = &*shared.layout.names[log_of(shared)];
        let has_succeeded = match (answer, self.position) {
            (Some(answer), None) => self.handle_log_start(answer, name)?,
            (Some(answer), Some(position)) => self.handle_fetch(now, answer, position, name)?,
            (None, _) => false,
        };
        if !has_succeeded {
            self.retry_at = now + REVIEW_INTERVAL;
        }
        Ok(())
    }

    fn ask(&self, log: TopicId, layout: &Layout, requests: &mut Requests) -> CommandId {
        let name = &*layout.names[log];
        let leader = Target::Leader(layout.partition(log, 0));
        let Some(Offset(fetch_offset)) = self.position else {
            let topics = [(name, vec![admin::offsets::at(0, EARLIEST)])];
            return requests.call(leader, admin::offsets::list(topics, Isolation::ReadUncommitted));
        };

        let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: FETCH_BYTES, ..Default::default() }];
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            isolation_level: Isolation::ReadCommitted.code(),
            topics: vec![FetchTopic { topic: name.to_owned(), topic_id: Uuid(layout.ids[log]), partitions }],
            ..Default::default()
        };
        requests.call(leader, request)
    }

    /// Returns whether the request has succeeded.
    fn handle_log_start(&mut self, answer: &Answer, name: &str) -> Result<bool> {
        let Ok(response) = answer.decode::<ListOffsetsRequest>() else { return Ok(false) };
        let Some((_, row)) = admin::offsets::rows(&response).next() else { return Ok(false) };
        permanent(row.error_code, format_args!("cannot read {name}"))?;

        self.position = (row.error_code == 0).then_some(Offset(row.offset));
        Ok(self.position.is_some())
    }

    /// Returns whether the request has succeeded.
    fn handle_fetch(&mut self, now: Instant, answer: &Answer, position: Offset, name: &str) -> Result<bool> {
        let Ok(response) = answer.decode::<FetchRequest>() else { return Ok(false) };
        let Some(row) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
            return Ok(false);
        };
        if row.error_code == ErrorCode::OffsetOutOfRange.code() {
            self.position = None;
            return Ok(false);
        }
        permanent(row.error_code, format_args!("cannot read {name}"))?;
        let Records::Inline(bytes) = row.records else { return Ok(row.error_code == 0) };

        let aborted = row.aborted_transactions.as_deref().unwrap_or_default();
        let decoded = match decode_fetched(bytes, position, Isolation::ReadCommitted, aborted) {
            Ok(decoded) => decoded,
            Err(error) => {
                return self.damaged_reads.note(now, format_args!("cannot read {name}: {error}")).map(|()| false);
            }
        };
        for record in decoded.records {
            let key = record.key.unwrap_or_default();
            let value = record.value.unwrap_or_default();
            if LoggedCommit::is_key(&key) {
                // Copies, since a slice would keep its whole response in memory.
                self.latest.insert(key.to_vec(), Bytes::copy_from_slice(&value));
            } else {
                self.keys.extend(LoggedKeys::parse(&value));
            }
        }
        self.position = Some(decoded.next_offset);
        Ok(row.error_code == 0)
    }

    /// Moves the keys that it has read to `homes`. Returns whether one was in another partition there.
    fn add_keys(&mut self, shared: Shared<'_>, homes: &mut KeyHomes) -> bool {
        let layout = shared.layout;
        let mut has_conflict = false;
        for keys in std::mem::take(&mut self.keys).into_iter().filter(|keys| !keys.is_reset(layout)) {
            if let Some(topic) = topic_named(layout, &keys.topic) {
                has_conflict |= homes.add_logged(shared, (topic, keys.partition), &keys.hashes);
            }
        }
        has_conflict
    }

    /// Adds the placements that it has read to `homes`.
    fn compare(&self, shared: Shared<'_>, homes: &mut KeyHomes) -> Result<()> {
        let layout = shared.layout;
        let commits = self.latest.values().filter_map(|value| LoggedCommit::parse(value));

        // After a reset by hand, the log still has the keys of state that is gone.
        for commit in commits.filter(|commit| !commit.is_reset(layout)) {
            for (name, placement) in &commit.checkpoint.placements {
                if let Some(topic) = topic_named(layout, name) {
                    homes.add(shared, (topic, commit.partition), *placement)?;
                }
            }
        }
        Ok(())
    }
}

/// Adds the records for a task's new keys to its transaction.
pub(super) fn log_new_keys(shared: Shared<'_>, task: TaskId, output: &mut Output) {
    for topic in shared.layout.inputs(shared.graph, task) {
        let hashes = output.key_homes.take_unlogged((topic, task.partition));
        for page in hashes.chunks(LoggedKeys::HASHES_MAX) {
            output.push(LoggedKeys::record(shared, task, topic, page));
        }
    }
}

/// Whether a transaction's placements can no longer be compared in time: the brokers have not acknowledged its record in
/// the log, or have aborted it by now. Only the timeout ends a wait at a deposed leader.
pub(super) fn waits_in_vain(now: Instant, shared: Shared<'_>, writer: &Writer) -> bool {
    let transaction = &writer.transaction;
    if !transaction.has_new_placements {
        return false;
    }

    let has_no_record = transaction.in_flight.is_empty() && first_offset_in_log(shared, transaction).is_none();
    has_no_record || writer.sealed_at + shared.settings.transaction_timeout <= now
}

fn first_offset_in_log(shared: Shared<'_>, transaction: &Transaction) -> Option<Offset> {
    transaction.ledger.first_offset(&shared.layout.partition(log_of(shared), 0))
}

fn topic_named(layout: &Layout, name: &str) -> Option<TopicId> {
    layout.names.iter().position(|known| **known == *name)
}

fn log_of(shared: Shared<'_>) -> TopicId {
    shared.graph.checkpoint_log.expect("placements are compared only in a topology with a log")
}
