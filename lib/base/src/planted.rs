//! Bugs that are planted on purpose, to see whether the simulator finds them.
//!
//! They exist only in a build with `--cfg planted`, which has a target folder of its own; there one is chosen at run
//! time, by `plant` or by the environment variable `PLANTED_BUG`. In every other build the guard is a constant, and
//! nothing of this is left in the binary.
//!
//! A guard asks [`is`] last, when the answer would change something: a search runs a world with a bug only if the world has asked for it.

macro_rules! bugs {
    ($(#[doc = $says:literal] $bug:ident = $name:literal,)*) => {
        /// A guard that can be taken out.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $(#[doc = $says] $bug,)*
        }

        impl Bug {
            /// Every bug.
            pub const ALL: &[Self] = &[$(Self::$bug),*];

            /// The name that it is chosen by.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$bug => $name,)*
                }
            }

            /// What it is, in one sentence.
            pub const fn description(self) -> &'static str {
                match self {
                    $(Self::$bug => $says.trim_ascii(),)*
                }
            }
        }
    };
}

bugs! {
    /// Batches are acknowledged when they are written, without waiting for fsync.
    AckBeforeSync = "ack-before-sync",
    /// A sync whose deferred rename finds the disk full halts the broker.
    RenameNeedsNoSpace = "rename-needs-no-space",
    /// Checkpoints that free nothing use up the disk reserve.
    CheckpointsUseReserve = "checkpoints-use-reserve",
    /// A share consumer's acknowledgement is confirmed before the coordinator has stored it.
    ShareAckBeforeDurable = "share-ack-before-durable",
    /// A key's next record is delivered before the acknowledgement of the previous one is stored.
    ShareKeyFreedEarly = "share-key-freed-early",
    /// A new leader ignores the stored due times of released records.
    ShareBackoffForgotten = "share-backoff-forgotten",
    /// A record is finished although its dead letter could not be written.
    ShareLetterDropped = "share-letter-dropped",
    /// A member can acknowledge a record that another member has locked.
    ShareForeignAck = "share-foreign-ack",
    /// The coordinator treats the offsets below an acknowledgement as finished, if it has no state for them.
    ShareGapFinished = "share-gap-finished",
    /// A share group with `read_committed` gets aborted records.
    ShareAbortedDelivered = "share-aborted-delivered",
    /// A renewal is confirmed, but does not extend the lock.
    ShareRenewalIgnored = "share-renewal-ignored",
    /// A leader delivers to a share group without checking that it still leads.
    ShareDeposedDelivers = "share-deposed-delivers",
    /// A failed write of a share group's state is not retried.
    ShareWriteNotRetried = "share-write-not-retried",
    /// A clean close of a share consumer spends a delivery of its unfinished records.
    ShareCloseSpendsDelivery = "share-close-spends-delivery",
    /// A share fetch exceeds its limit of records to finish a batch.
    ShareFetchOvershoots = "share-fetch-overshoots",
    /// A change of a share group's settings frees the keys of locked records.
    ShareSettingsFreeKeys = "share-settings-free-keys",
    /// A new leader epoch of the same leader ends all locks.
    ShareEpochEndsLocks = "share-epoch-ends-locks",
    /// A share group keeps its position although an unclean election has truncated the log below it.
    ShareTruncationIgnored = "share-truncation-ignored",
    /// Size retention counts uploaded records that are still on the disk twice.
    TierBytesCountedTwice = "tier-bytes-counted-twice",
    /// Size retention counts the bytes of uploads that have failed.
    TierFailedUploadCounted = "tier-failed-upload-counted",
    /// Local retention deletes segments that are not uploaded.
    TierEvictedBeforeUpload = "tier-evicted-before-upload",
    /// The sweep deletes extents that only the manifest's pages name.
    TierReferencedDeleted = "tier-referenced-deleted",
    /// An extent's footer omits the aborted transactions whose markers lie after it.
    TierLaterAbortOmitted = "tier-later-abort-omitted",
    /// A new manifest resets the log start offset to its first extent.
    TierDeletionUndone = "tier-deletion-undone",
    /// The controller commits the pointer of a deposed leader.
    TierDeposedCommits = "tier-deposed-commits",
    /// A leader uploads records above the last stable offset.
    TierUploadsUnstable = "tier-uploads-unstable",
    /// A manifest is committed although one of its objects was not stored.
    TierFailedPutCommitted = "tier-failed-put-committed",
    /// A block from the store is served without a check of its checksum.
    TierBlockUnverified = "tier-block-unverified",
    /// A failed read from the store is reported as OFFSET_OUT_OF_RANGE.
    TierErrorOutOfRange = "tier-error-out-of-range",
    /// A new leader does not look for the objects that its predecessors have left.
    TierOrphansKept = "tier-orphans-kept",
    /// Transactions commit while the logs are cut for a restore point.
    RestoreCommitsNotHeld = "restore-commits-not-held",
    /// A restore point cuts the groups' offsets after the topics.
    RestoreOffsetsCutLast = "restore-offsets-cut-last",
    /// A restore point is stored although a leader was deposed during its cut.
    RestoreDeposedCounts = "restore-deposed-counts",
    /// A restore writes no markers for the transactions that are open at the cut.
    RestoreOpenNotAborted = "restore-open-not-aborted",
    /// Back-pressure also holds the requests that would relieve it, such as followers' fetches.
    BackPressureHoldsAll = "back-pressure-holds-all",
    /// Records go to the WAL before their segment's directory entry is durable.
    AheadOfItsSegment = "ahead-of-its-segment",
    /// WAL space is reused before the segments that it covers are synced.
    RingFreedBeforeSync = "ring-freed-before-sync",
    /// A log is truncated or replaced while the WAL still holds its records.
    CutWhileHeld = "cut-while-held",
    /// Startup removes the WAL without syncing the segments that it covers.
    RingRemovedBeforeSync = "ring-removed-before-sync",
    /// WAL replay restores the end of a segment, but not a torn range before it.
    TornSegmentNotRestored = "torn-segment-not-restored",
    /// An append goes to the WAL although its log writes directly or has an end file.
    WalBehindDirect = "wal-behind-direct",
    /// A WAL write is acknowledged while an earlier one is still in flight.
    WalAckedOutOfOrder = "wal-acked-out-of-order",
    /// WAL replay takes a gap among overlapping writes for damage.
    WalOverlapIgnored = "wal-overlap-ignored",
    /// A tail sync also acknowledges what was appended while it ran.
    TailSyncCoversLater = "tail-sync-covers-later",
    /// The removal of a segment's padding is not synced.
    TrimNotSynced = "trim-not-synced",
    /// A deleted segment's file is reused before its new name and the end file are durable.
    SpareNotSynced = "spare-not-synced",
    /// A sync of a recycled segment does not cover the end file.
    EndNotSynced = "end-not-synced",
    /// Recovery reads a recycled segment beyond the end that the end file records.
    EndFileIgnored = "end-file-ignored",
    /// Recovery trusts the end file's last entry without comparing its digest.
    EndDigestIgnored = "end-digest-ignored",
    /// The end file is removed before the removal of the stale bytes is durable.
    EndFileRemovedEarly = "end-file-removed-early",
    /// With flush=page-cache, direct appends count before they have left the process.
    DirectCountsAsWritten = "direct-counts-as-written",
    /// A leader counts the unsynced records of a follower that fetches ahead.
    FetchAheadCounts = "fetch-ahead-counts",
    /// A follower's sync report of an earlier leader epoch counts for the records that have replaced its own.
    StaleReportCounts = "stale-report-counts",
    /// A follower's sync report confirms a leadership check, although it may be older than the check.
    ReportConfirmsLeader = "report-confirms-leader",
    /// Recovery accepts batches with a wrong checksum.
    RecoveryWithoutChecksum = "recovery-without-checksum",
    /// Recovery leaves a torn tail in the file.
    TornTailKept = "torn-tail-kept",
    /// Recovered records count as synced, although they may be in the page cache only.
    RecoveredCountsAsSynced = "recovered-counts-as-synced",
    /// Recovery syncs the batches above the recovery point without writing them again.
    RecoveredNotRewritten = "recovered-not-rewritten",
    /// Startup does not notice that a WAL file is missing or truncated.
    MissingWalIgnored = "missing-wal-ignored",
    /// A replica that may have lost its last write is elected without a comparison with the others.
    UnverifiedReplicaLeads = "unverified-replica-leads",
    /// WAL replay writes to all segments before it syncs any, and so needs a file descriptor for each.
    ReplayKeepsSegmentsOpen = "replay-keeps-segments-open",
    /// No disk space is reserved for WAL replay.
    ReplayWithoutBallast = "replay-without-ballast",
    /// WAL writes stay needed until the WAL is half full, however long ago they were flushed.
    FlushedWalWritesNeeded = "flushed-wal-writes-needed",
    /// A deleted ACL stays in effect.
    DeletedAclKept = "deleted-acl-kept",
    /// A metadata snapshot omits the ACLs that deny.
    SnapshotWithoutDenyAcls = "snapshot-without-deny-acls",
    /// Permission to describe a topic is enough to read it.
    DescribeAllowsRead = "describe-allows-read",
    /// Any principal with the first administrator's name is a super user.
    AdministratorByName = "administrator-by-name",
    /// PLAIN verifies the SHA-256 credential, although the SHA-512 one is newer.
    PlainTakesOldPassword = "plain-takes-old-password",
    /// A new connection does not wait for what its quota account owes.
    QuotaEndsWithConnection = "quota-ends-with-connection",
    /// A group coordinator serves requests before it has loaded its log.
    ServeBeforeLoaded = "serve-before-loaded",
    /// A group coordinator responds before its records are committed.
    CommitAnsweredBeforeDurable = "commit-answered-before-durable",
    /// Compaction treats the newest record of a key as superseded.
    CompactionDropsNewest = "compaction-drops-newest",
    /// A member of a consumer group gets partitions that others have not revoked yet.
    TwoOwners = "two-owners",
    /// A follower truncates its log to its own high watermark instead of to the point of divergence (KIP-101).
    TruncateToHighWatermark = "truncate-to-high-watermark",
    /// A leader returns the end offset of an epoch without naming the epoch (KIP-279).
    EpochEndWithoutEpoch = "epoch-end-without-epoch",
    /// A leader serves fetches with any leader epoch (KIP-320).
    FetchWithoutFencing = "fetch-without-fencing",
    /// A follower's fetch with another leader epoch counts towards the high watermark.
    FollowerAtOldEpochCounts = "follower-at-old-epoch-counts",
    /// A follower applies a late fetch response from an earlier leader.
    LateFetchApplied = "late-fetch-applied",
    /// The high watermark advances while the ISR is smaller than `min.insync.replicas`.
    HighWatermarkBelowMinimum = "high-watermark-below-minimum",
    /// A follower skips the divergence check if its new leader is the same broker as before.
    TruncationSkippedForSameLeader = "truncation-skipped-for-same-leader",
    /// A truncation decided in an earlier leader epoch is still carried out.
    TruncationAfterUnfollow = "truncation-after-unfollow",
    /// The high watermark is not recomputed when the ISR shrinks.
    HighWatermarkStuckAfterShrink = "high-watermark-stuck-after-shrink",
    /// A follower fetches from its written offset instead of its synced offset.
    FetchBeforeSync = "fetch-before-sync",
    /// A response that was parked in an old leader epoch is sent in the new one.
    ParkedAcrossEpochs = "parked-across-epochs",
    /// A leader acknowledges `acks=all` after its own append, without waiting for the ISR.
    AckOnLocalAppend = "ack-on-local-append",
    /// Consumers read up to the log end offset instead of the high watermark.
    FetchToLogEnd = "fetch-to-log-end",
    /// The controller accepts an ISR change that was proposed at an earlier partition epoch.
    StalePartitionEpoch = "stale-partition-epoch",
    /// The controller adds a replica to the ISR that has restarted since it caught up (KIP-903).
    StaleBrokerEpoch = "stale-broker-epoch",
    /// A restarted leader resumes its old leader epoch.
    EpochResumed = "epoch-resumed",
    /// The ELR is not cleared when the ISR is back at its minimum size.
    ElrKept = "elr-kept",
    /// A reassignment completes before its new replicas are in sync.
    ReassignmentCompletedEarly = "reassignment-completed-early",
    /// An incomplete replica is elected when no complete one is running.
    UncleanElection = "unclean-election",
    /// The controller accepts the registration of a second process with a live broker's id.
    RegistrationUnchecked = "registration-unchecked",
    /// A replica that may have lost its page cache stays in the ISR or ELR.
    UncleanReplicaKept = "unclean-replica-kept",
    /// A quorum member acknowledges entries before they are synced.
    PersistedBeforeSync = "persisted-before-sync",
    /// The Raft term and vote are not persisted.
    VoteNotPersisted = "vote-not-persisted",
    /// A Raft leader sends messages before its term is durable.
    MessagesBeforeTerm = "messages-before-term",
    /// A Raft leader that gets no responses does not step down.
    NoCheckQuorum = "no-check-quorum",
    /// A Raft follower truncates one entry more than conflicts with the leader.
    CutTooMuch = "cut-too-much",
    /// Entries covered by a snapshot are deleted before the snapshot is durable.
    SnapshotCountsUnsynced = "snapshot-counts-unsynced",
    /// A new controller ignores its predecessors' uncommitted entries, and decides twice at one partition epoch.
    DecideOnCommitted = "decide-on-committed",
    /// A failed fsync is treated as successful.
    FailedSyncIgnored = "failed-sync-ignored",
    /// A replica that has lost its log stays in the ISR or ELR.
    LostReplicaKept = "lost-replica-kept",
    /// A new log replaces an old one before the old recovery point is durably cleared.
    PointOutlivesLog = "point-outlives-log",
    /// The directory of a partition that was reassigned while its broker was down is not removed.
    OldDirectoryKept = "old-directory-kept",
    /// Producer state expires by record timestamps instead of by the time of the last write.
    ProducersExpireByTimestamp = "producers-expire-by-timestamp",
    /// A replica infers the start of each leader epoch from the first record that compaction has left.
    EpochStartsGuessed = "epoch-starts-guessed",
    /// Compaction drops tombstones that a replica has not seen, and that replica does not start over.
    TombstonesWaitForNobody = "tombstones-wait-for-nobody",
    /// Retention by age trusts a single broker's clock.
    RetentionByOneClock = "retention-by-one-clock",
    /// A follower joins the ISR before it has reached the start of the current leader epoch.
    JoinsBeforeEpochStart = "joins-before-epoch-start",
    /// The high watermark does not wait for replicas whose addition to the ISR is in flight.
    ProposedNotWaitedFor = "proposed-not-waited-for",
    /// A retried batch is acknowledged before its original is committed.
    DuplicateAnsweredAtOnce = "duplicate-answered-at-once",
    /// A lagging replica is not removed from the ISR.
    LaggingMemberKept = "lagging-member-kept",
    /// `DeleteRecords` is acknowledged before the followers have applied it.
    DeletionNotFollowed = "deletion-not-followed",
    /// A new leader returns the latest offset before it knows what was committed (KIP-207).
    EndToldTooEarly = "end-told-too-early",
    /// A follower's progress from before its restart still counts.
    EarlierLifeCounts = "earlier-life-counts",
    /// A broker keeps a replica that has been reassigned away from it.
    MovedReplicaKept = "moved-replica-kept",
    /// A leader that steps down keeps an epoch in which it wrote nothing.
    EpochNotEnded = "epoch-not-ended",
    /// The cleared recovery point of a removed log stays in memory and in the journal.
    RecoveryPointKept = "recovery-point-kept",
    /// A log that diverges from the leader's before its own start is truncated instead of started over.
    CutBelowStart = "cut-below-start",
    /// The replication throttle also applies to in-sync replicas.
    MembersThrottled = "members-throttled",
    /// Only a producer's last batch is recognised as a duplicate.
    OneBatchRemembered = "one-batch-remembered",
    /// A truncated log keeps the leader epochs of the removed records.
    EpochsKeptBehindCut = "epochs-kept-behind-cut",
    /// A truncated log keeps the producer state of the removed records.
    ProducersKeptBehindCut = "producers-kept-behind-cut",
    /// Retention by size deletes one segment too many.
    RetentionTakesOneMore = "retention-takes-one-more",
    /// Retention deletes records above the high watermark.
    RetentionPastWatermark = "retention-past-watermark",
    /// A segment's age is taken from its first record instead of its newest.
    AgeOfFirstRecord = "age-of-first-record",
    /// The files of deleted segments are not removed.
    SegmentFilesStay = "segment-files-stay",
    /// The log start offset is not persisted.
    StartNotWritten = "start-not-written",
    /// Compaction processes records above the high watermark.
    CompactionPastWatermark = "compaction-past-watermark",
    /// Compaction drops a tombstone on its first pass.
    TombstonesGoAtOnce = "tombstones-go-at-once",
    /// Compaction drops batches that their producers may still retry.
    ProducersCompactedAway = "producers-compacted-away",
    /// A checkpoint is written before the data that it covers is durable.
    CheckpointAheadOfSync = "checkpoint-ahead-of-sync",
    /// The ELR loses its earlier members when the ISR shrinks again.
    FormerEligibleForgotten = "former-eligible-forgotten",
    /// A replica that has lost committed records is eligible for leadership.
    LostReplicaEligible = "lost-replica-eligible",
    /// The leader epoch is not bumped when a replica leaves the partition.
    SameTermAfterMove = "same-term-after-move",
    /// During a reassignment, both the added and the removed replicas count towards the minimum ISR size.
    MinimumOfAllReplicas = "minimum-of-all-replicas",
    /// A cancelled reassignment keeps the replicas that it added.
    CancelledMoveKeepsAll = "cancelled-move-keeps-all",
    /// A broker is unfenced before it has caught up with the metadata.
    UnfencedBeforeCaughtUp = "unfenced-before-caught-up",
    /// A broker completes its shutdown before the others know the new leaders.
    GoesBeforeOthersKnow = "goes-before-others-know",
    /// An unregistered broker stays eligible for leadership.
    ForgottenBrokerEligible = "forgotten-broker-eligible",
    /// A new controller does not fence brokers that never sent it a heartbeat.
    SilenceForgotten = "silence-forgotten",
    /// Two brokers allocate the same producer ids.
    ProducerIdsGivenTwice = "producer-ids-given-twice",
    /// Any earlier clean shutdown of a broker is taken for its latest one.
    CleanStopOfAnyStart = "clean-stop-of-any-start",
    /// A change of `min.insync.replicas` does not update the partitions in the same decision.
    MinimumSettledLater = "minimum-settled-later",
    /// A metadata change is acknowledged before the broker's shards have applied it.
    AnswersBeforeShardsKnow = "answers-before-shards-know",
    /// A heartbeat does not renew the session of a classic member.
    SessionNotRenewed = "session-not-renewed",
    /// A consumer group does not notice a topic's new partitions.
    NewPartitionsUnassigned = "new-partitions-unassigned",
    /// A recreated topic inherits the committed offsets of the deleted one.
    OffsetsOfNamesake = "offsets-of-namesake",
    /// Committed offsets expire although the group is still consuming.
    ExpiresWhileUsed = "expires-while-used",
    /// A heartbeat that omits the owned partitions is taken to release them all.
    SilenceMeansGivenUp = "silence-means-given-up",
    /// A fetch session keeps serving partitions that the client has removed from it.
    ForgottenStillFetched = "forgotten-still-fetched",
    /// A fetch session reports a partition's error only once.
    FailureToldOnce = "failure-told-once",
    /// A fetch session does not resend what a replica has missed (KIP-1166).
    LackNotTold = "lack-not-told",
    /// An append does not wake a partition that is idle in a fetch session.
    IdleMissesAppend = "idle-misses-append",
    /// A new log start offset does not wake a partition that is idle in a fetch session.
    IdleMissesDeletion = "idle-misses-deletion",
    /// A leadership check does not wake a partition that is idle in a follower's fetch session.
    IdleMissesCheck = "idle-misses-check",
    /// A follower's fetches do not count for the partitions that are idle in its session.
    IdleFetchesUncounted = "idle-fetches-uncounted",
    /// A quorum member persists a commit index beyond its synced entries.
    CommitWrittenAhead = "commit-written-ahead",
    /// A late join request replaces a quorum member that the joining node does not know of.
    LateJoinTakesPlace = "late-join-takes-place",
    /// A killed broker is treated as if its machine had lost the page cache.
    KillCountsAsPowerLoss = "kill-counts-as-power-loss",
    /// Records that are only in the page cache count as synced once their topic is switched to fsync.
    CachedRecordsForgotten = "cached-records-forgotten",
    /// A first node that has lost its disk bootstraps its cluster again, and ignores the existing one.
    SecondClusterFounded = "second-cluster-founded",
    /// A dead voter is not replaced.
    SilentVoterKept = "silent-voter-kept",
    /// The client's group member commits one record more than the application has processed.
    CommitsOneMore = "commits-one-more",
    /// A broker with a hung disk keeps leading its partitions and the quorum.
    HungDiskIgnored = "hung-disk-ignored",
    /// Replacing a small file syncs it on the shard's own thread.
    ReplaceSyncsInline = "replace-syncs-inline",
    /// A timeout covers a whole response, even while its bytes keep arriving.
    WholeAnswerTimed = "whole-answer-timed",
    /// A directory that was set aside is not tracked after its partition leaves, and its name is reused.
    AsideDirectoryForgotten = "aside-directory-forgotten",
    /// A broker mistakes a late registration of its earlier incarnation for a successor, and stops.
    LateRegistrationEvicts = "late-registration-evicts",
    /// A follower joins the ISR with records that were deleted while it was down.
    JoinsWithDeletedRecords = "joins-with-deleted-records",
    /// A log accepts appends after a failed write.
    AppendAfterFailedAppend = "append-after-failed-append",
    /// A recreated topic takes over the log of the deleted one.
    NamesakeTakesLog = "namesake-takes-log",
    /// A new leader recognises no retried batch as a duplicate.
    ProducersForgottenByLeader = "producers-forgotten-by-leader",
    /// A gap in a producer's sequence numbers is accepted.
    SequenceGapAccepted = "sequence-gap-accepted",
    /// A coordinator keeps serving after another broker has become its partition's leader.
    DeposedCoordinatorAnswers = "deposed-coordinator-answers",
    /// A coordinator returns stable offsets without a leadership check with its followers.
    ReadWithoutRollCall = "read-without-roll-call",
    /// A rebalance waits for ever for a dead member.
    JoinNeverCompletes = "join-never-completes",
    /// A batch opens a transaction in its partition without verification by the coordinator (KIP-890).
    ProduceUnverified = "produce-unverified",
    /// The last stable offset is one beyond the first record of an open transaction.
    StableOffsetOffByOne = "stable-offset-off-by-one",
    /// A duplicate transaction marker also ends the next transaction.
    CompletedTwice = "completed-twice",
    /// A transaction coordinator does not recover open transactions from its log.
    TransactionsOnlyInMemory = "transactions-only-in-memory",
    /// A retried `EndTxn` reports an abort although the transaction was committed.
    CommitToldAsAbort = "commit-told-as-abort",
    /// A transaction marker that its partition rejected is not retried.
    MarkersNotRetried = "markers-not-retried",
    /// Transaction markers are sent before the decision is committed.
    MarkersBeforeDecision = "markers-before-decision",
    /// A transaction marker is acknowledged before it is replicated.
    MarkerAckedUnreplicated = "marker-acked-unreplicated",
    /// A partition accepts a transaction marker from a coordinator that has been replaced.
    StaleCoordinatorAccepted = "stale-coordinator-accepted",
    /// A transaction's offsets are visible before it commits.
    PendingOffsetsVisible = "pending-offsets-visible",
    /// Offsets are returned as stable while a transaction may still replace them (KIP-447).
    UnstableOffsetsTold = "unstable-offsets-told",
    /// A checkpoint omits the aborted transactions.
    AbortsForgotten = "aborts-forgotten",
    /// Compaction treats records of aborted transactions as committed.
    AbortedRecordsCompacted = "aborted-records-compacted",
    /// Compaction discards a rewritten segment that has the size of the old one, although its contents differ.
    EqualSizeUnchanged = "equal-size-unchanged",
    /// A replica with an empty log keeps its producer state, although it resumes behind markers that are gone.
    EmptyLogCountsAsNew = "empty-log-counts-as-new",
    /// A voter that has lost its disk rejoins as the same member.
    WipedVoterVotes = "wiped-voter-votes",
    /// Raft: a duplicate append truncates the entries after it.
    DuplicateAppendTruncates = "duplicate-append-truncates",
    /// Raft: an entry of an older term is committed by counting its replicas.
    OlderTermCounted = "older-term-counted",
    /// Raft: an entry is committed with one replica too few.
    QuorumOffByOne = "quorum-off-by-one",
    /// Raft: a snapshot older than the log is installed.
    OldSnapshotInstalled = "old-snapshot-installed",
    /// Compaction writes the records of an encrypted topic back in plaintext.
    CompactionUnsealed = "compaction-unsealed",
    /// Retired keys count as erased once the snapshot has none, while the log's files still have them.
    ErasedWithSnapshot = "erased-with-snapshot",
    /// Recovery keeps a deleted segment that a power loss has restored, and so misses its deleted successor.
    RestoredSegmentKept = "restored-segment-kept",
    /// A killed process's truncation at the recovery point is never synced.
    InheritedTruncationUnsynced = "inherited-truncation-unsynced",
    /// A new log start offset counts as durable without a sync.
    MovedStartUnsynced = "moved-start-unsynced",
    /// With flush=page-cache, a new log's records count before its start offset is synced.
    InitialStartUnsynced = "initial-start-unsynced",
    /// A checkpoint relies on a truncated segment's new index before the old one is durably removed.
    StaleIndexRestored = "stale-index-restored",
    /// Recovery reads stale batches at the end of a recycled segment whose trim was lost.
    LostTrimIgnored = "lost-trim-ignored",
    /// Recovery truncates batches whose leader epoch is older than that of deleted records.
    OlderEpochTruncated = "older-epoch-truncated",
    /// A follower appends before its truncation is durable.
    AppendBeforeTruncationSync = "append-before-truncation-sync",
    /// A follower that diverges below the leader's log start offset keeps the producer state of those batches.
    DivergentProducersKept = "divergent-producers-kept",
    /// A member of the ELR is told to discard its log.
    EligibleStartsOver = "eligible-starts-over",
    /// `DeleteRecords` does not wait for an eligible replica that is offline.
    DeletionSkipsEligible = "deletion-skips-eligible",
    /// An ISR proposal is sent again while it is in flight.
    ProposalSentTwice = "proposal-sent-twice",
    /// A broker that receives its own fetch counts its clock as another broker's.
    OwnClockCountedTwice = "own-clock-counted-twice",
    /// A second reassignment drops the only complete replica while that is in the ELR.
    ReassignmentDropsEligible = "reassignment-drops-eligible",
    /// A reassignment to fewer replicas completes with fewer in sync than the old minimum.
    ReassignmentLowersMinimum = "reassignment-lowers-minimum",
    /// Key erasure deletes metadata entries whose snapshot a killed process left in the page cache.
    ErasedBeforeFirstSync = "erased-before-first-sync",
    /// A broker without metadata accepts forwarded requests, and names no image in its responses.
    EnvelopeBeforeMetadata = "envelope-before-metadata",
    /// A controller whose own broker is unregistered names an outdated image in its responses.
    EnvelopeNamesStaleImage = "envelope-names-stale-image",
    /// An unknown producer's batch is appended although an earlier one was rejected.
    FirstBatchOvertaken = "first-batch-overtaken",
    /// Voters are chosen without regard to their racks.
    VotersIgnoreRacks = "voters-ignore-racks",
    /// A drain moves a replica into a rack that has one already.
    DrainIgnoresRacks = "drain-ignores-racks",
    /// A leader that reaches neither the controller nor its followers goes on acknowledging.
    IsolatedLeaderServes = "isolated-leader-serves",
    /// A copy of a cluster overwrites a lease that the original has renewed since.
    BucketStaleCopyOwns = "bucket-stale-copy-owns",
    /// Garbage is deleted without a later renewal of the lease.
    BucketDeletionUnproven = "bucket-deletion-unproven",
    /// A cluster deletes the objects that a running drill reads.
    BucketDrillIgnored = "bucket-drill-ignored",
    /// The pieces of a kept restore point expire with those of other points.
    BucketKeptPiecesExpire = "bucket-kept-pieces-expire",
    /// The extents of a kept restore point are released for deletion.
    BucketKeptExtentsReleased = "bucket-kept-extents-released",
    /// `bucket prune` takes production for a cluster that is gone.
    BucketProductionPruned = "bucket-production-pruned",
    /// A planned change of leader does not wait until the successor has the acknowledged records.
    HandoverSkipped = "handover-skipped",
    /// A replica whose log does not reach the end of the bucket serves consumers.
    TierReadBehindBucket = "tier-read-behind-bucket",
    /// A new leader sets its high watermark to a log start offset inside a batch.
    TierWatermarkInsideBatch = "tier-watermark-inside-batch",
    /// A leader that starts again at the end of the bucket has no producer state.
    TierProducersForgotten = "tier-producers-forgotten",
    /// A follower that was told to discard its log joins the ISR by its earlier fetch.
    TierTailPositionKept = "tier-tail-position-kept",
    /// A new leader discards its log if it does not know the leader epoch at the end of the bucket.
    TierUnknownEpochDiverges = "tier-unknown-epoch-diverges",
    /// A manifest's pages share their cache with the roots.
    TierPagesEvictRoots = "tier-pages-evict-roots",
    /// Evictions that free little use up the disk reserve.
    TierEvictionsUseReserve = "tier-evictions-use-reserve",
    /// A broker is told to shut down before the decisions behind that are committed.
    ShutdownBeforeCommit = "shutdown-before-commit",
    /// A Raft leader keeps transferring its leadership to a voter that does not respond.
    TransferToStalledVoter = "transfer-to-stalled-voter",
    /// Corruption that a truncation of the metadata log finds is reported as a failed write.
    CorruptionWithoutRemedy = "corruption-without-remedy",
    /// Harness: the core iterates over a `HashMap`.
    HashMapIterated = "hash-map-iterated",
    /// Harness: the core reads a real clock.
    ClockRead = "clock-read",
    /// Harness: one acknowledged record is missing in the final audit.
    RecordDroppedAfterRun = "record-dropped-after-run",
    /// Harness: two batches are swapped on one replica.
    OffsetsSwapped = "offsets-swapped",
    /// Harness: a committed send is reported as failed.
    SendReportedAsFailed = "send-reported-as-failed",
    /// Harness: the final heal is skipped.
    HealLeftOut = "heal-left-out",
    /// Harness: one run in a hundred fails for no reason.
    Canary = "canary",
}

impl std::str::FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|bug| bug.name() == name);
        found.copied().ok_or_else(|| "docs/contributing/planted-bugs.md names them all".to_owned())
    }
}

impl std::fmt::Display for Bug {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(planted)]
mod chosen {
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeSet;

    use super::Bug;

    thread_local! {
        static CHOSEN: Cell<Option<Bug>> = Cell::new(from_environment());
        static SWITCHED_OFF: Cell<Option<&'static str>> = const { Cell::new(None) };
        static MET: RefCell<[bool; Bug::ALL.len()]> = const { RefCell::new([false; _]) };
        static REFUSALS: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
    }

    /// The bug that every thread starts with, so that a broker or an ordinary test can run with it.
    #[allow(clippy::disallowed_methods, reason = "an ordinary build does not contain this")]
    fn from_environment() -> Option<Bug> {
        let name = std::env::var("PLANTED_BUG").ok()?;
        Some(name.parse().unwrap_or_else(|hint| panic!("PLANTED_BUG={name}: {hint}")))
    }

    /// Plants a bug in everything that this thread runs from now on.
    pub fn plant(bug: Option<Bug>) {
        CHOSEN.set(bug);
    }

    /// Lets a refusal refuse nothing in all that this thread runs from now on.
    pub fn switch_off(refusal: Option<&'static str>) {
        SWITCHED_OFF.set(refusal);
    }

    /// Forgets what this thread has met.
    pub fn forget_met() {
        MET.set([false; _]);
        REFUSALS.with_borrow_mut(BTreeSet::clear);
    }

    /// Whether this thread has come to where the bug would show since it forgot.
    pub fn has_met(bug: Bug) -> bool {
        MET.with_borrow(|met| met[bug as usize])
    }

    /// The refusals that have turned something away on this thread since it forgot.
    pub fn refusals_met() -> BTreeSet<&'static str> {
        REFUSALS.with_borrow(BTreeSet::clone)
    }

    /// Whether this bug is planted.
    pub fn is(bug: Bug) -> bool {
        MET.with_borrow_mut(|met| met[bug as usize] = true);
        is_chosen(bug)
    }

    /// The same, for the second half of a bug that does nothing without its first: asking does not count as meeting it.
    pub fn is_chosen(bug: Bug) -> bool {
        CHOSEN.get() == Some(bug)
    }

    /// Whether something is turned away, for a reason that has a name.
    pub fn refuses(name: &'static str, holds: bool) -> bool {
        if holds {
            REFUSALS.with_borrow_mut(|met| met.insert(name));
        }
        holds && SWITCHED_OFF.get() != Some(name)
    }
}

/// What a test that should find the planted bug fails with; none if it does not fail.
#[cfg(planted)]
pub fn failure(test: impl FnOnce()) -> Option<String> {
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(test)).err()?;
    let text = panic.downcast_ref::<String>().cloned().or_else(|| Some((*panic.downcast_ref::<&str>()?).to_owned()));
    text.unwrap_or_default().lines().next().map(str::to_owned).or_else(|| Some(String::new()))
}

#[cfg(planted)]
pub use chosen::{forget_met, has_met, is, plant, refusals_met, switch_off};
#[cfg(planted)]
pub use chosen::{is_chosen, refuses};

/// Whether this bug is planted: never, in a build that people run.
#[cfg(not(planted))]
pub const fn is(_: Bug) -> bool {
    false
}

/// Whether something is turned away. The name is for the simulator, which looks where it matters that this is so; in a build that
/// people run it is not there.
#[cfg(not(planted))]
pub const fn refuses(_: &'static str, holds: bool) -> bool {
    holds
}
