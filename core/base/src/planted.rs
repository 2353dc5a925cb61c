//! Bugs that are planted on purpose, to see whether the simulator finds them.
//!
//! They exist only in a build with `--cfg planted`, which has a target folder of its own; there one is chosen at run
//! time. In every other build the guard is a constant, and nothing of this is left in the binary.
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
    /// Batches count when they are written: the sync before the answer is skipped.
    AckBeforeSync = "ack-before-sync",
    /// Records are written ahead although the name of their segment is not durable.
    AheadOfItsSegment = "ahead-of-its-segment",
    /// Rounds are overwritten although the segments that they speak for were not synced.
    RingFreedBeforeSync = "ring-freed-before-sync",
    /// A log is cut, or gives its place to another one, while the ring still holds it.
    CutWhileHeld = "cut-while-held",
    /// A start removes the rings without syncing the segments that they speak for.
    RingRemovedBeforeSync = "ring-removed-before-sync",
    /// A start puts back the end of a segment, but not what is torn before that.
    TornSegmentNotRestored = "torn-segment-not-restored",
    /// Recovery takes batches whose checksum is wrong.
    RecoveryWithoutChecksum = "recovery-without-checksum",
    /// Recovery leaves a torn tail in the file.
    TornTailKept = "torn-tail-kept",
    /// What recovery has read counts as synced, although it may be page cache only.
    RecoveredCountsAsSynced = "recovered-counts-as-synced",
    /// A group coordinator serves without having read its log.
    ServeBeforeLoaded = "serve-before-loaded",
    /// What a group coordinator has decided is answered before it is committed.
    CommitAnsweredBeforeDurable = "commit-answered-before-durable",
    /// Compaction takes the newest record of a key for one that a newer record supersedes.
    CompactionDropsNewest = "compaction-drops-newest",
    /// A member of a consumer group gets partitions that others have not given up.
    TwoOwners = "two-owners",
    /// A follower cuts its log to its own high watermark instead of to where it diverges (KIP-101).
    TruncateToHighWatermark = "truncate-to-high-watermark",
    /// A leader tells where an epoch ends, but not which epoch that is (KIP-279).
    EpochEndWithoutEpoch = "epoch-end-without-epoch",
    /// A leader serves readers of any leader epoch (KIP-320).
    FetchWithoutFencing = "fetch-without-fencing",
    /// A follower's fetch in another leader epoch counts towards the high watermark.
    FollowerAtOldEpochCounts = "follower-at-old-epoch-counts",
    /// The late answer of an earlier leader to a follower's fetch is applied.
    LateFetchApplied = "late-fetch-applied",
    /// The high watermark advances with fewer members than `min.insync.replicas` in the ISR.
    HighWatermarkBelowMinimum = "high-watermark-below-minimum",
    /// A follower does not look for divergence where its leader is the same broker as before.
    TruncationSkippedForSameLeader = "truncation-skipped-for-same-leader",
    /// A cut that was decided in an earlier leader epoch is carried out.
    TruncationAfterUnfollow = "truncation-after-unfollow",
    /// The high watermark is not looked at again when the ISR has shrunk.
    HighWatermarkStuckAfterShrink = "high-watermark-stuck-after-shrink",
    /// A follower fetches from what it has written, not from what it has synced.
    FetchBeforeSync = "fetch-before-sync",
    /// An answer that was parked in an old leader epoch is given in the new one.
    ParkedAcrossEpochs = "parked-across-epochs",
    /// `acks=all` is answered when the leader has appended.
    AckOnLocalAppend = "ack-on-local-append",
    /// Consumers read to the end of the log.
    FetchToLogEnd = "fetch-to-log-end",
    /// The controller takes an ISR that was proposed for an earlier state of the partition.
    StalePartitionEpoch = "stale-partition-epoch",
    /// The controller takes a member into an ISR that has started anew since it caught up (KIP-903).
    StaleBrokerEpoch = "stale-broker-epoch",
    /// A leader that starts anew leads on in its old epoch.
    EpochResumed = "epoch-resumed",
    /// The ELR stays when the ISR is no longer below its minimum.
    ElrKept = "elr-kept",
    /// A reassignment ends before its new replicas are in sync.
    ReassignmentCompletedEarly = "reassignment-completed-early",
    /// A replica that may lack records is elected where no complete one runs.
    UncleanElection = "unclean-election",
    /// The controller takes the registration of a second process with a living broker's id.
    RegistrationUnchecked = "registration-unchecked",
    /// A replica that may have lost its page cache stays where it was.
    UncleanReplicaKept = "unclean-replica-kept",
    /// A member of the quorum tells that it has something before that is synced.
    PersistedBeforeSync = "persisted-before-sync",
    /// Term and vote are not written down.
    VoteNotPersisted = "vote-not-persisted",
    /// A leader sends messages of a term that it may forget.
    MessagesBeforeTerm = "messages-before-term",
    /// A leader that nobody answers goes on leading.
    NoCheckQuorum = "no-check-quorum",
    /// A log is cut below the entry that contradicts the leader's.
    CutTooMuch = "cut-too-much",
    /// What a snapshot covers is let go of before the snapshot is durable.
    SnapshotCountsUnsynced = "snapshot-counts-unsynced",
    /// A new controller decides without what its predecessors have appended: two decisions at one partition epoch.
    DecideOnCommitted = "decide-on-committed",
    /// A sync that failed counts as one that succeeded.
    FailedSyncIgnored = "failed-sync-ignored",
    /// A replica that has lost its log stays where it was.
    LostReplicaKept = "lost-replica-kept",
    /// What is claimed of a log outlives it: a new one begins in its place before it is durable that nothing is claimed.
    PointOutlivesLog = "point-outlives-log",
    /// What is left of a partition that has left a broker while that was down stays there.
    OldDirectoryKept = "old-directory-kept",
    /// Producers are forgotten by the time of their records, not by when they wrote.
    ProducersExpireByTimestamp = "producers-expire-by-timestamp",
    /// A copy of a log takes leader epochs to begin at the first records that compaction has left of them.
    EpochStartsGuessed = "epoch-starts-guessed",
    /// Compaction drops tombstones that some replica has not seen, and nobody tells that replica to begin again.
    TombstonesWaitForNobody = "tombstones-wait-for-nobody",
    /// What is too old is decided by one broker's clock.
    RetentionByOneClock = "retention-by-one-clock",
    /// A follower joins the ISR without what earlier leaders may have shown.
    JoinsBeforeEpochStart = "joins-before-epoch-start",
    /// The high watermark does not wait for members whose addition is in flight.
    ProposedNotWaitedFor = "proposed-not-waited-for",
    /// A repeated batch is acknowledged before its original is committed.
    DuplicateAnsweredAtOnce = "duplicate-answered-at-once",
    /// A member of the ISR that does not catch up stays.
    LaggingMemberKept = "lagging-member-kept",
    /// A deletion of records is answered before the followers have carried it out.
    DeletionNotFollowed = "deletion-not-followed",
    /// A new leader tells where the log ends before it knows what was committed (KIP-207).
    EndToldTooEarly = "end-told-too-early",
    /// What a follower had before it started anew counts on.
    EarlierLifeCounts = "earlier-life-counts",
    /// A broker keeps a replica that the partition has elsewhere now.
    MovedReplicaKept = "moved-replica-kept",
    /// A leader that steps down remembers an epoch in which it has written nothing.
    EpochNotEnded = "epoch-not-ended",
    /// What is known of how far a log was synced outlives the log.
    RecoveryPointKept = "recovery-point-kept",
    /// A log that parts from its leader's before its own start is cut, not begun again.
    CutBelowStart = "cut-below-start",
    /// What members of the ISR get is throttled too.
    MembersThrottled = "members-throttled",
    /// Only the last batch of a producer is known when it is repeated.
    OneBatchRemembered = "one-batch-remembered",
    /// A log that was cut remembers the leader epochs of what is gone.
    EpochsKeptBehindCut = "epochs-kept-behind-cut",
    /// A log that was cut remembers the producers of what is gone.
    ProducersKeptBehindCut = "producers-kept-behind-cut",
    /// Retention by size takes the segment with which the log would be too small.
    RetentionTakesOneMore = "retention-takes-one-more",
    /// Retention takes what is not committed.
    RetentionPastWatermark = "retention-past-watermark",
    /// A segment is as old as its first record, not as its newest.
    AgeOfFirstRecord = "age-of-first-record",
    /// The files of segments that have left the log stay.
    SegmentFilesStay = "segment-files-stay",
    /// Where a log starts is not written down.
    StartNotWritten = "start-not-written",
    /// Compaction goes over what is not committed.
    CompactionPastWatermark = "compaction-past-watermark",
    /// Compaction drops a tombstone when it first meets it.
    TombstonesGoAtOnce = "tombstones-go-at-once",
    /// Compaction drops the batches that their producers may repeat.
    ProducersCompactedAway = "producers-compacted-away",
    /// A checkpoint is written before what it covers is durable.
    CheckpointAheadOfSync = "checkpoint-ahead-of-sync",
    /// A replica that was eligible before the ISR shrank again is so no more.
    FormerEligibleForgotten = "former-eligible-forgotten",
    /// A replica that has lost what counted may be elected.
    LostReplicaEligible = "lost-replica-eligible",
    /// A leader leads on in its epoch when a replica has left the partition.
    SameTermAfterMove = "same-term-after-move",
    /// While replicas move, those that come and those that go count towards the minimum.
    MinimumOfAllReplicas = "minimum-of-all-replicas",
    /// A reassignment that is called off keeps the replicas that it has added.
    CancelledMoveKeepsAll = "cancelled-move-keeps-all",
    /// A broker serves before it knows the metadata.
    UnfencedBeforeCaughtUp = "unfenced-before-caught-up",
    /// A broker stops before the others have heard who leads instead.
    GoesBeforeOthersKnow = "goes-before-others-know",
    /// A broker that was forgotten may be elected.
    ForgottenBrokerEligible = "forgotten-broker-eligible",
    /// A new controller does not miss brokers that it has never heard of.
    SilenceForgotten = "silence-forgotten",
    /// Two brokers hand out the same producer ids.
    ProducerIdsGivenTwice = "producer-ids-given-twice",
    /// A broker that has ever stopped cleanly is taken to have done so last time.
    CleanStopOfAnyStart = "clean-stop-of-any-start",
    /// Another minimum does not settle the partitions in the same decision.
    MinimumSettledLater = "minimum-settled-later",
    /// A change is answered before the broker's shards work by it.
    AnswersBeforeShardsKnow = "answers-before-shards-know",
    /// A heartbeat does not renew the session of a classic member.
    SessionNotRenewed = "session-not-renewed",
    /// A consumer group does not notice that a topic has more partitions.
    NewPartitionsUnassigned = "new-partitions-unassigned",
    /// A topic that is made again begins with the offsets of its namesake.
    OffsetsOfNamesake = "offsets-of-namesake",
    /// Offsets expire although the group reads on.
    ExpiresWhileUsed = "expires-while-used",
    /// A member that does not say what it owns is taken to own nothing.
    SilenceMeansGivenUp = "silence-means-given-up",
    /// A fetch session goes on with partitions that its reader has given up.
    ForgottenStillFetched = "forgotten-still-fetched",
    /// A fetch session tells of a failure once.
    FailureToldOnce = "failure-told-once",
    /// A fetch session does not tell a replica again what it has missed (KIP-1166).
    LackNotTold = "lack-not-told",
    /// A member of the quorum writes down a commit index beyond what it has synced.
    CommitWrittenAhead = "commit-written-ahead",
    /// A node that wants to join takes the place of a member that it was never told of.
    LateJoinTakesPlace = "late-join-takes-place",
    /// A broker that was killed counts as one whose machine has lost its page cache.
    KillCountsAsPowerLoss = "kill-counts-as-power-loss",
    /// That records were only in the page cache is forgotten when their topic is to be synced from now on.
    CachedRecordsForgotten = "cached-records-forgotten",
    /// A node that has lost its disk founds its cluster a second time, and goes on whoever calls it.
    SecondClusterFounded = "second-cluster-founded",
    /// A voter that is gone keeps its vote.
    SilentVoterKept = "silent-voter-kept",
    /// The client's member of a group commits one record more than its user is done with.
    CommitsOneMore = "commits-one-more",
    /// A broker whose disk does not answer goes on leading partitions and the quorum.
    HungDiskIgnored = "hung-disk-ignored",
    /// The disk syncs a small file's new contents in the thread of the shard that replaces it.
    ReplaceSyncsInline = "replace-syncs-inline",
    /// A time-out covers a whole answer, however steadily its bytes arrive.
    WholeAnswerTimed = "whole-answer-timed",
    /// A directory that was put aside is forgotten when its partition leaves, and the next one gets the same name.
    AsideDirectoryForgotten = "aside-directory-forgotten",
    /// A broker takes a late registration of its earlier start for a successor, and stops.
    LateRegistrationEvicts = "late-registration-evicts",
    /// A follower joins the ISR with records that were deleted while it was away.
    JoinsWithDeletedRecords = "joins-with-deleted-records",
    /// A log goes on after a write to it has failed.
    AppendAfterFailedAppend = "append-after-failed-append",
    /// A topic that is made again takes over the log of its deleted namesake.
    NamesakeTakesLog = "namesake-takes-log",
    /// A new leader knows no batch that a producer may repeat.
    ProducersForgottenByLeader = "producers-forgotten-by-leader",
    /// A gap in a producer's sequence is accepted.
    SequenceGapAccepted = "sequence-gap-accepted",
    /// A coordinator goes on answering when another broker leads its partition.
    DeposedCoordinatorAnswers = "deposed-coordinator-answers",
    /// A coordinator tells stable offsets without asking its followers whether it still leads.
    ReadWithoutRollCall = "read-without-roll-call",
    /// A rebalance waits for ever for a member that is gone.
    JoinNeverCompletes = "join-never-completes",
    /// A batch begins a transaction in its partition without the word of the coordinator (KIP-890).
    ProduceUnverified = "produce-unverified",
    /// The last stable offset lies one beyond the first record of an open transaction.
    StableOffsetOffByOne = "stable-offset-off-by-one",
    /// A marker that comes twice ends the next transaction too.
    CompletedTwice = "completed-twice",
    /// A transaction coordinator does not know from its log which transactions are open.
    TransactionsOnlyInMemory = "transactions-only-in-memory",
    /// An EndTxn that is repeated hears of an abort, although the transaction was committed.
    CommitToldAsAbort = "commit-told-as-abort",
    /// A marker that its partition has not taken is not sent again.
    MarkersNotRetried = "markers-not-retried",
    /// Markers are sent before the decision is committed.
    MarkersBeforeDecision = "markers-before-decision",
    /// Offsets of a transaction count before it commits.
    PendingOffsetsVisible = "pending-offsets-visible",
    /// Stable offsets are told while a transaction may still replace them (KIP-447).
    UnstableOffsetsTold = "unstable-offsets-told",
    /// A checkpoint does not hold the aborted transactions.
    AbortsForgotten = "aborts-forgotten",
    /// Compaction takes records of aborted transactions for committed ones.
    AbortedRecordsCompacted = "aborted-records-compacted",
    /// A voter that has lost its disk comes back as the same member.
    WipedVoterVotes = "wiped-voter-votes",
    /// Raft: an append that arrives twice cuts off what came behind it.
    DuplicateAppendTruncates = "duplicate-append-truncates",
    /// Raft: an entry of an older term is committed by counting its copies.
    OlderTermCounted = "older-term-counted",
    /// Raft: an entry is committed with one copy too few.
    QuorumOffByOne = "quorum-off-by-one",
    /// Raft: a snapshot is installed that is older than the log.
    OldSnapshotInstalled = "old-snapshot-installed",
    /// What compaction keeps of an encrypted topic is written as it was read.
    CompactionUnsealed = "compaction-unsealed",
    /// Retired keys count as erased when the snapshot has none, while the log's files still have them.
    ErasedWithSnapshot = "erased-with-snapshot",
    /// Harness: the core iterates a `HashMap`.
    HashMapIterated = "hash-map-iterated",
    /// Harness: the core reads a real clock.
    ClockRead = "clock-read",
    /// Harness: one acknowledged record is missing when everything is read back.
    RecordDroppedAfterRun = "record-dropped-after-run",
    /// Harness: two batches change places on one replica.
    OffsetsSwapped = "offsets-swapped",
    /// Harness: a committed send is reported as failed.
    SendReportedAsFailed = "send-reported-as-failed",
    /// Harness: the final heal is left out.
    HealLeftOut = "heal-left-out",
    /// Harness: one world in a hundred fails for no reason.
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
        static CHOSEN: Cell<Option<Bug>> = const { Cell::new(None) };
        static SWITCHED_OFF: Cell<Option<&'static str>> = const { Cell::new(None) };
        static MET: RefCell<[bool; Bug::ALL.len()]> = const { RefCell::new([false; _]) };
        static REFUSALS: RefCell<BTreeSet<&'static str>> = const { RefCell::new(BTreeSet::new()) };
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
