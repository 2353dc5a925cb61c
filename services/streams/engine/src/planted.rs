//! The bugs that the simulator plants, to see that its checks find them.

/// A guard that the simulator can take out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Offsets are committed without the member's generation.
    NoGeneration,
    /// A task starts although a transaction with its offsets is pending.
    UnstableOffsets,
    /// A task starts from its local state, without the rest of its changelogs.
    NoTailRestored,
    /// The local disk gets changes that are not committed.
    FlushUncommitted,
    /// The changes of an aborted transaction stay in the state.
    KeepAborted,
    /// A task starts with the clocks of a new one.
    ClocksNotRestored,
    /// Topics are read with the records of aborted transactions.
    ReadUncommitted,
    /// Deletions are not written to changelogs.
    NoTombstones,
    /// Blocks of the local state are read without their checksums.
    NoChecksums,
    /// A task gets its new owner while the old one still runs it.
    TwoOwners,
    /// A task does not wait for an input that has records on the way.
    NoIdling,
    /// A slice is bounded only by its number of steps, and no heartbeat is sent during it.
    UnboundedSlice,
    /// A final result that fails undoes the record that has closed its window.
    SkipSwallows,
    /// An input that is created again is read from its old offset.
    OffsetsByName,
    /// A table's output that is created again gets only the later updates.
    OutputsByName,
    /// A store is restored from whatever its changelog still has, under any configuration.
    NoChangelogChecks,
    /// Offsets that a tool has set are taken as they are, with the clocks of a new task.
    NoCheckpointLog,
    /// A task takes the records of a repartition without waiting for its slower writers.
    NoProgress,
    /// A writer that has once caught up counts as idle, although its sources have grown.
    IdleUnverified,
    /// A partial aggregate advances stream time to its last record, ahead of the records in between.
    PartialsOvertake,
    /// Records that are sorted by time do not wait for the grace period.
    NoSortGrace,
    /// An outer join emits a record that is out of order without waiting for the grace period.
    UnmatchedAtOnce,
    /// A task that starts counts its dropped records from zero.
    CountsNotRestored,
    /// A record that is ahead of the wall clock advances stream time.
    FollowsFastClock,
    /// A record that a filter has removed advances stream time.
    FilteredMovesTime,
    /// A late record is counted, and gets no dead letter.
    LateDropped,
    /// A key in a second partition goes unnoticed.
    UncheckedKeys,
}
