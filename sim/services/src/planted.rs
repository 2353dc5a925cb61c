//! Bugs that show whether the checks work.
//!
//! A registry's are planted by rewriting its requests or their responses. The others are guards in the services' own
//! code, which exist only in a build with `--cfg planted`.

use std::fmt;

use bytes::Bytes;
use clap::ValueEnum;
use highwater_connect_worker as worker;
use highwater_sql_cluster as sql;
use highwater_streams_engine as streams;
use highwater_wire::list_offsets::CONFIRMED_LATEST;
use highwater_wire::{AnyRequest, ApiKey, ProduceRequest, Records, decode_request, decode_response, encode_response};

use crate::Service;

/// A planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Bug {
    /// Records are appended wherever the log ends, although they were decided on an older state.
    UnconditionalAppend,
    /// The end of the log is taken from a leader that has not confirmed that it still leads.
    UnconfirmedEnd,
    /// An append that a deposed leader could not replicate counts as committed.
    UnreplicatedAppend,
    /// Connect: each run of a source task has a transactional id of its own, so it fences no predecessor.
    NoFencing,
    /// Connect: the tasks of an earlier configuration are not fenced before the new ones start.
    OldTasksNotFenced,
    /// Connect: a source is told that its records are committed before they are.
    ConfirmBeforeCommit,
    /// Connect: a source's offsets are committed in a transaction after that of its records.
    OffsetsAfterRecords,
    /// Connect: a source task starts from the offsets that its worker has read so far.
    StaleOffsets,
    /// Connect: a sink's offsets are committed when it has been given the records, durable or not.
    CommitBeforeFlush,
    /// Connect: a sink resumes at its group's offsets, whatever its target has stored.
    TargetOffsetsIgnored,
    /// Connect: a job is given to its new owner while the old one still runs it.
    AssignedBeforeRevoked,
    /// Streams: offsets are committed without the member's generation.
    NoGeneration,
    /// Streams: a task starts although a transaction with its offsets is pending.
    UnstableOffsets,
    /// Streams: a task starts from its local state, without the rest of its changelogs.
    NoTailRestored,
    /// Streams: the local disk gets changes that are not committed.
    FlushUncommitted,
    /// Streams: the changes of an aborted transaction stay in the state.
    KeepAborted,
    /// Streams: a task starts with the clocks of a new one.
    ClocksNotRestored,
    /// Streams: topics are read with the records of aborted transactions.
    ReadUncommitted,
    /// Streams: deletions are not written to changelogs.
    NoTombstones,
    /// Streams: blocks of the local state are read without their checksums.
    NoChecksums,
    /// Streams: a task gets its new owner while the old one still runs it.
    TwoOwners,
    /// Streams: a task does not wait for an input that has records on the way.
    NoIdling,
    /// Streams: an input that is created again is read from its old offset.
    OffsetsByName,
    /// Streams: a store is restored from whatever its changelog still has, under any configuration.
    NoChangelogChecks,
    /// Streams: offsets that a tool has set are taken as they are, with the clocks of a new task.
    NoCheckpointLog,
    /// Streams: a task takes the records of a repartition without waiting for its slower writers.
    NoProgress,
    /// Streams: a writer that has once caught up counts as idle, although its sources have grown.
    IdleUnverified,
    /// Streams: a slice is bounded only by its number of steps, and no heartbeat is sent during it.
    UnboundedSlice,
    /// Streams: a final result that fails undoes the record that has closed its window.
    SkipSwallows,
    /// Streams: a partial aggregate advances stream time to its last record, ahead of the records in between.
    PartialsOvertake,
    /// Streams: an outer join emits a record that is out of order without waiting for the grace period.
    UnmatchedAtOnce,
    /// Streams: a task that starts counts its dropped records from zero.
    CountsNotRestored,
    /// Streams: a record that is ahead of the wall clock advances stream time.
    FollowsFastClock,
    /// Streams: a record that a filter has removed advances stream time.
    FilteredMovesTime,
    /// Streams: a late record is counted, and gets no dead letter.
    LateDropped,
    /// Streams: a key in a second partition goes unnoticed.
    UncheckedKeys,
    /// SQL: a command takes effect although it was planned on an older catalog.
    UnconditionalCommand,
    /// SQL: a statement counts as done when it is sent.
    DecidedEarly,
    /// SQL: a server uses its catalog before it has read the command topic to its end.
    StaleCatalog,
    /// SQL: a query that is terminated keeps running.
    TerminatedRunsOn,
    /// SQL: `OVER` does not wait for its grace period.
    NoSortGrace,
    /// SQL: a query with `latest` starts where its topics end when its tasks first run.
    LatestAtFirstRun,
    /// SQL: a table's sink that is deleted and created again goes unnoticed.
    RecreatedSink,
    /// SQL: a query skips a record that fails, although nobody has asked for that.
    SkipsUnasked,
}

const IN_WORKERS: &[(Bug, worker::Bug)] = &[
    (Bug::NoFencing, worker::Bug::NoFencing),
    (Bug::OldTasksNotFenced, worker::Bug::OldTasksNotFenced),
    (Bug::ConfirmBeforeCommit, worker::Bug::ConfirmBeforeCommit),
    (Bug::OffsetsAfterRecords, worker::Bug::OffsetsAfterRecords),
    (Bug::StaleOffsets, worker::Bug::StaleOffsets),
    (Bug::CommitBeforeFlush, worker::Bug::CommitBeforeFlush),
    (Bug::TargetOffsetsIgnored, worker::Bug::TargetOffsetsIgnored),
    (Bug::AssignedBeforeRevoked, worker::Bug::AssignedBeforeRevoked),
];
const IN_STREAMS: &[(Bug, streams::Bug)] = &[
    (Bug::NoGeneration, streams::Bug::NoGeneration),
    (Bug::UnstableOffsets, streams::Bug::UnstableOffsets),
    (Bug::NoTailRestored, streams::Bug::NoTailRestored),
    (Bug::FlushUncommitted, streams::Bug::FlushUncommitted),
    (Bug::KeepAborted, streams::Bug::KeepAborted),
    (Bug::ClocksNotRestored, streams::Bug::ClocksNotRestored),
    (Bug::ReadUncommitted, streams::Bug::ReadUncommitted),
    (Bug::NoTombstones, streams::Bug::NoTombstones),
    (Bug::NoChecksums, streams::Bug::NoChecksums),
    (Bug::TwoOwners, streams::Bug::TwoOwners),
    (Bug::NoIdling, streams::Bug::NoIdling),
    (Bug::OffsetsByName, streams::Bug::OffsetsByName),
    (Bug::NoChangelogChecks, streams::Bug::NoChangelogChecks),
    (Bug::NoCheckpointLog, streams::Bug::NoCheckpointLog),
    (Bug::NoProgress, streams::Bug::NoProgress),
    (Bug::IdleUnverified, streams::Bug::IdleUnverified),
    (Bug::UnboundedSlice, streams::Bug::UnboundedSlice),
    (Bug::SkipSwallows, streams::Bug::SkipSwallows),
    (Bug::PartialsOvertake, streams::Bug::PartialsOvertake),
    (Bug::UnmatchedAtOnce, streams::Bug::UnmatchedAtOnce),
    (Bug::CountsNotRestored, streams::Bug::CountsNotRestored),
    (Bug::FollowsFastClock, streams::Bug::FollowsFastClock),
    (Bug::FilteredMovesTime, streams::Bug::FilteredMovesTime),
    (Bug::LateDropped, streams::Bug::LateDropped),
    (Bug::UncheckedKeys, streams::Bug::UncheckedKeys),
];
const IN_SQL: &[(Bug, sql::Bug)] = &[
    (Bug::UnconditionalCommand, sql::Bug::UnconditionalCommand),
    (Bug::DecidedEarly, sql::Bug::DecidedEarly),
    (Bug::StaleCatalog, sql::Bug::StaleCatalog),
    (Bug::TerminatedRunsOn, sql::Bug::TerminatedRunsOn),
    (Bug::NoSortGrace, sql::Bug::NoSortGrace),
    (Bug::LatestAtFirstRun, sql::Bug::LatestAtFirstRun),
    (Bug::RecreatedSink, sql::Bug::RecreatedSink),
    (Bug::SkipsUnasked, sql::Bug::SkipsUnasked),
];

impl Bug {
    /// The service that it is planted in.
    pub fn service(self) -> Service {
        match (self.of_worker(), self.of_streams(), self.of_sql()) {
            (Some(_), ..) => Service::Connect,
            (_, Some(_), _) => Service::Streams,
            (.., Some(sql::Bug::NoSortGrace)) => Service::SqlOperators,
            (.., Some(_)) => Service::Sql,
            (None, None, None) => Service::Registry,
        }
    }

    /// Whether this build can plant it.
    pub fn is_compiled_in(self) -> bool {
        cfg!(planted) || self.service() == Service::Registry
    }

    pub(crate) fn of_worker(self) -> Option<worker::Bug> {
        IN_WORKERS.iter().find(|(bug, _)| *bug == self).map(|(_, own)| *own)
    }

    pub(crate) fn of_sql(self) -> Option<sql::Bug> {
        IN_SQL.iter().find(|(bug, _)| *bug == self).map(|(_, own)| *own)
    }

    pub(crate) fn of_streams(self) -> Option<streams::Bug> {
        IN_STREAMS.iter().find(|(bug, _)| *bug == self).map(|(_, own)| *own)
    }
}

/// As on the command line.
impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no bug is hidden").get_name())
    }
}

/// Rewrites the frames of one registry, which has one request in flight at a time.
pub struct Saboteur {
    bug: Bug,
    /// The version of the request in flight, if that is a produce request.
    produce_version: Option<i16>,
}

impl Saboteur {
    pub fn new(bug: Bug) -> Self {
        Self { bug, produce_version: None }
    }

    /// Takes and returns a frame with its length prefix.
    pub fn request(&mut self, frame: Bytes) -> Bytes {
        let (header, mut request) = decode_request(&frame.slice(4..)).expect("a registry sends valid requests");
        self.produce_version = Some(header.version).filter(|_| header.api == ApiKey::Produce);
        match (self.bug, &mut request) {
            (Bug::UnconditionalAppend, AnyRequest::Produce(produce)) => {
                let records = &mut produce.topic_data[0].partition_data[0].records;
                let Records::Inline(batch) = records else { unreachable!("an append has a batch") };
                *batch = [&[0; 8], &batch[8..]].concat().into();
                produce.acks = -1;
            }
            (Bug::UnconfirmedEnd, AnyRequest::ListOffsets(list)) => {
                let timestamp = &mut list.topics[0].partitions[0].timestamp;
                *timestamp = if *timestamp == CONFIRMED_LATEST { -1 } else { *timestamp };
            }
            _ => return frame,
        }
        let encoded = request.encode_frame(header.version, header.correlation_id, header.client_id.as_deref());
        encoded.expect("it was encoded in this version before").bytes
    }

    /// Takes and returns a frame without its length prefix.
    pub fn response(&mut self, frame: Bytes) -> Bytes {
        use highwater_wire::ErrorCode::{NotLeaderOrFollower, RequestTimedOut};
        let Some(version) = self.produce_version.take().filter(|_| self.bug == Bug::UnreplicatedAppend) else {
            return frame;
        };
        let Ok((correlation_id, mut response)) = decode_response::<ProduceRequest>(&frame, version) else {
            return frame;
        };
        let code = &mut response.responses[0].partition_responses[0].error_code;
        if [NotLeaderOrFollower.code(), RequestTimedOut.code()].contains(code) {
            *code = 0;
        }
        encode_response(&response, version, correlation_id).expect("it was decoded in this version").bytes.slice(4..)
    }
}
