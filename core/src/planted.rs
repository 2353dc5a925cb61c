//! Bugs that are planted on purpose, to see whether the simulator finds them.
//!
//! They exist only in a build with `--cfg planted`, which has a target folder of its own; there one is chosen at run
//! time. In every other build the guard is a constant, and nothing of this is left in the binary.

/// A guard that can be taken out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A follower joins the ISR without what earlier leaders may have shown.
    JoinsBeforeEpochStart,
    /// The high watermark does not wait for members whose addition is in flight.
    ProposedNotWaitedFor,
    /// A repeated batch is acknowledged before its original is committed.
    DuplicateAnsweredAtOnce,
    /// A member of the ISR that does not catch up stays.
    LaggingMemberKept,
    /// A deletion of records is answered before the followers have carried it out.
    DeletionNotFollowed,
    /// A new leader tells where the log ends before it knows what was committed (KIP-207).
    EndToldTooEarly,
    /// What a follower had before it started anew counts on.
    EarlierLifeCounts,
    /// A broker keeps a replica that the partition has elsewhere now.
    MovedReplicaKept,
    /// A leader that steps down remembers an epoch in which it has written nothing.
    EpochNotEnded,
    /// What is known of how far a log was synced outlives the log.
    RecoveryPointKept,
    /// A log that parts from its leader's before its own start is cut, not begun again.
    CutBelowStart,
    /// What members of the ISR get is throttled too.
    MembersThrottled,
    /// Only the last batch of a producer is known when it is repeated.
    OneBatchRemembered,
    /// A log that was cut remembers the leader epochs of what is gone.
    EpochsKeptBehindCut,
    /// A log that was cut remembers the producers of what is gone.
    ProducersKeptBehindCut,
    /// Retention by size takes the segment with which the log would be too small.
    RetentionTakesOneMore,
    /// Retention takes what is not committed.
    RetentionPastWatermark,
    /// A segment is as old as its first record, not as its newest.
    AgeOfFirstRecord,
    /// The files of segments that have left the log stay.
    SegmentFilesStay,
    /// Where a log starts is not written down.
    StartNotWritten,
    /// Compaction goes over what is not committed.
    CompactionPastWatermark,
    /// Compaction drops a tombstone when it first meets it.
    TombstonesGoAtOnce,
    /// Compaction drops the batches that their producers may repeat.
    ProducersCompactedAway,
    /// A checkpoint is written before what it covers is durable.
    CheckpointAheadOfSync,
    /// Who was eligible before the ISR shrank again is so no more.
    FormerEligibleForgotten,
    /// A replica that has lost what counted may be elected.
    LostReplicaEligible,
    /// A leader leads on in its epoch when a replica has left the partition.
    SameTermAfterMove,
    /// While replicas move, those that come and those that go count towards the minimum.
    MinimumOfAllReplicas,
    /// A reassignment that is called off keeps the replicas that it has added.
    CancelledMoveKeepsAll,
    /// A broker serves before it knows the metadata.
    UnfencedBeforeCaughtUp,
    /// A broker stops before the others have heard who leads instead.
    GoesBeforeOthersKnow,
    /// A broker that was forgotten may be elected.
    ForgottenBrokerEligible,
    /// A new controller does not miss brokers that it has never heard of.
    SilenceForgotten,
    /// Two brokers hand out the same producer ids.
    ProducerIdsGivenTwice,
    /// A broker that has ever stopped cleanly is taken to have done so last time.
    CleanStopOfAnyStart,
    /// Another minimum does not settle the partitions in the same decision.
    MinimumSettledLater,
    /// A change is answered before the broker's shards work by it.
    AnswersBeforeShardsKnow,
    /// A heartbeat does not renew the session of a classic member.
    SessionNotRenewed,
    /// A consumer group does not notice that a topic has more partitions.
    NewPartitionsUnassigned,
    /// A topic that is made again begins with the offsets of its namesake.
    OffsetsOfNamesake,
    /// Offsets expire although the group reads on.
    ExpiresWhileUsed,
    /// A member that does not say what it owns is taken to own nothing.
    SilenceMeansGivenUp,
    /// A fetch session goes on with partitions that its reader has given up.
    ForgottenStillFetched,
    /// A fetch session tells of a failure once.
    FailureToldOnce,
    /// A fetch session does not tell a replica again what it has missed (KIP-1166).
    LackNotTold,
    /// A member of the quorum writes down a commit index beyond what it has synced.
    CommitWrittenAhead,
    /// Batches count when they are written: the sync before the answer is skipped.
    AckBeforeSync,
    /// Recovery takes batches whose checksum is wrong.
    RecoveryWithoutChecksum,
    /// Recovery leaves a torn tail in the file.
    TornTailKept,
    /// What recovery has read counts as synced, although it may be page cache only.
    RecoveredCountsAsSynced,
    /// A group coordinator serves without having read its log.
    ServeBeforeLoaded,
    /// What a group coordinator has decided is answered before it is committed.
    CommitAnsweredBeforeDurable,
    /// Compaction takes the newest record of a key for one that a newer record supersedes.
    CompactionDropsNewest,
    /// A member of a consumer group gets partitions that others have not given up.
    TwoOwners,
    /// A follower cuts its log to its own high watermark instead of to where it diverges (KIP-101).
    TruncateToHighWatermark,
    /// A leader tells where an epoch ends, but not which epoch that is (KIP-279).
    EpochEndWithoutEpoch,
    /// A leader serves readers of any leader epoch (KIP-320).
    FetchWithoutFencing,
    /// A follower's fetch in another leader epoch counts towards the high watermark.
    FollowerAtOldEpochCounts,
    /// The answer to an earlier fetch, or of an earlier leader epoch, is applied.
    LateFetchApplied,
    /// The high watermark advances with fewer members than `min.insync.replicas` in the ISR.
    HighWatermarkBelowMinimum,
    /// A follower does not look for divergence where its leader is the same broker as before.
    TruncationSkippedForSameLeader,
    /// A cut that was decided in an earlier leader epoch is carried out.
    TruncationAfterUnfollow,
    /// The high watermark is not looked at again when the ISR has shrunk.
    HighWatermarkStuckAfterShrink,
    /// A follower fetches from what it has written, not from what it has synced.
    FetchBeforeSync,
    /// An answer that was parked in an old leader epoch is given in the new one.
    ParkedAcrossEpochs,
    /// `acks=all` is answered when the leader has appended.
    AckOnLocalAppend,
    /// Consumers read to the end of the log.
    FetchToLogEnd,
    /// A member of the quorum tells that it has something before that is synced.
    PersistedBeforeSync,
    /// Term and vote are not written down.
    VoteNotPersisted,
    /// A leader sends messages of a term that it may forget.
    MessagesBeforeTerm,
    /// A leader that nobody answers goes on leading.
    NoCheckQuorum,
    /// A log is cut below the entry that contradicts the leader's.
    CutTooMuch,
    /// What a snapshot covers is let go of before the snapshot is durable.
    SnapshotCountsUnsynced,
    /// A new controller decides without what its predecessors have appended.
    DecideOnCommitted,
    /// A sync that failed counts as one that succeeded.
    FailedSyncIgnored,
    /// The controller takes an ISR that was proposed for an earlier state of the partition.
    StalePartitionEpoch,
    /// The controller takes a member into an ISR that has started anew since it caught up.
    StaleBrokerEpoch,
    /// A leader that starts anew leads on in its old epoch.
    EpochResumed,
    /// The ELR stays when the ISR is no longer below its minimum.
    ElrKept,
    /// A reassignment ends before its new replicas are in sync.
    ReassignmentCompletedEarly,
    /// Anybody is elected where nobody who has everything lives.
    UncleanElection,
    /// The controller takes the registration of a second process with a living broker's id.
    RegistrationUnchecked,
    /// A replica that may have lost its page cache stays where it was.
    UncleanReplicaKept,
    /// A replica that has lost its log stays where it was.
    LostReplicaKept,
    /// What is claimed of a log outlives it: a new one begins in its place before it is durable that nothing is claimed.
    PointOutlivesLog,
    /// What is left of a partition that has left a broker while that was down stays there.
    OldDirectoryKept,
    /// Producers are forgotten by the time of their records, not by when they wrote.
    ProducersExpireByTimestamp,
    /// Who copies a log takes leader epochs to begin where their first records are that compaction has left.
    EpochStartsGuessed,
    /// Compaction drops tombstones that some replica has not seen, and nobody tells that replica to begin again.
    TombstonesWaitForNobody,
    /// What is too old is decided by one broker's clock.
    RetentionByOneClock,
    /// A node that wants to join takes the place of a member that it was never told of.
    LateJoinTakesPlace,
    /// A broker that was killed counts as one whose machine has lost its page cache.
    KillCountsAsPowerLoss,
    /// That records were only in the page cache is forgotten when their topic is to be synced from now on.
    CachedRecordsForgotten,
    /// A node that has lost its disk founds its cluster a second time, and goes on whoever calls it.
    SecondClusterFounded,
    /// A voter that is gone keeps its vote.
    SilentVoterKept,
    /// The client's member of a group commits one record more than its user is done with.
    CommitsOneMore,
    /// A broker whose disk does not answer goes on leading partitions and the quorum.
    HungDiskIgnored,
    /// The disk syncs a small file's new contents in the thread of the shard that replaces it.
    ReplaceSyncsInline,
    /// A time-out covers a whole answer, however steadily its bytes arrive.
    WholeAnswerTimed,
    /// A directory that was put aside is forgotten when its partition leaves, and the next one gets the same name.
    AsideDirectoryForgotten,
    /// A broker takes a late registration of its earlier start for a successor, and stops.
    LateRegistrationEvicts,
}

impl Bug {
    /// Every bug, with the name that it is chosen by.
    pub const ALL: [(&str, Self); 8] = [
        ("ack-before-sync", Self::AckBeforeSync),
        ("recovery-without-checksum", Self::RecoveryWithoutChecksum),
        ("torn-tail-kept", Self::TornTailKept),
        ("recovered-counts-as-synced", Self::RecoveredCountsAsSynced),
        ("serve-before-loaded", Self::ServeBeforeLoaded),
        ("commit-answered-before-durable", Self::CommitAnsweredBeforeDurable),
        ("compaction-drops-newest", Self::CompactionDropsNewest),
        ("two-owners", Self::TwoOwners),
    ];

    /// The bugs that show in the replication of a partition, whose own tests must find them.
    pub const REPLICATION: [(&str, Self); 13] = [
        ("truncate-to-high-watermark", Self::TruncateToHighWatermark),
        ("epoch-end-without-epoch", Self::EpochEndWithoutEpoch),
        ("fetch-without-fencing", Self::FetchWithoutFencing),
        ("follower-at-old-epoch-counts", Self::FollowerAtOldEpochCounts),
        ("late-fetch-applied", Self::LateFetchApplied),
        ("high-watermark-below-minimum", Self::HighWatermarkBelowMinimum),
        ("truncation-skipped-for-same-leader", Self::TruncationSkippedForSameLeader),
        ("truncation-after-unfollow", Self::TruncationAfterUnfollow),
        ("high-watermark-stuck-after-shrink", Self::HighWatermarkStuckAfterShrink),
        ("fetch-before-sync", Self::FetchBeforeSync),
        ("parked-across-epochs", Self::ParkedAcrossEpochs),
        ("ack-on-local-append", Self::AckOnLocalAppend),
        ("fetch-to-log-end", Self::FetchToLogEnd),
    ];

    /// The bugs that show in the controller of several brokers, whose own tests must find them.
    pub const CONTROLLER: [(&str, Self); 8] = [
        ("stale-partition-epoch", Self::StalePartitionEpoch),
        ("stale-broker-epoch", Self::StaleBrokerEpoch),
        ("epoch-resumed", Self::EpochResumed),
        ("elr-kept", Self::ElrKept),
        ("reassignment-completed-early", Self::ReassignmentCompletedEarly),
        ("unclean-election", Self::UncleanElection),
        ("registration-unchecked", Self::RegistrationUnchecked),
        ("unclean-replica-kept", Self::UncleanReplicaKept),
    ];

    /// The bugs that show in a quorum of several members, whose own tests must find them.
    pub const QUORUM: [(&str, Self); 8] = [
        ("persisted-before-sync", Self::PersistedBeforeSync),
        ("vote-not-persisted", Self::VoteNotPersisted),
        ("messages-before-term", Self::MessagesBeforeTerm),
        ("no-check-quorum", Self::NoCheckQuorum),
        ("cut-too-much", Self::CutTooMuch),
        ("snapshot-counts-unsynced", Self::SnapshotCountsUnsynced),
        ("decide-on-committed", Self::DecideOnCommitted),
        ("failed-sync-ignored", Self::FailedSyncIgnored),
    ];

    /// The bugs that the simulator must find without a story told for them.
    pub const SIMULATED: &[(&'static str, Self)] = &[
        // In the order of their planting.
        ("lost-replica-kept", Self::LostReplicaKept),
        ("point-outlives-log", Self::PointOutlivesLog),
        ("old-directory-kept", Self::OldDirectoryKept),
        ("producers-expire-by-timestamp", Self::ProducersExpireByTimestamp),
        ("epoch-starts-guessed", Self::EpochStartsGuessed),
        ("tombstones-wait-for-nobody", Self::TombstonesWaitForNobody),
        ("retention-by-one-clock", Self::RetentionByOneClock),
        ("joins-before-epoch-start", Self::JoinsBeforeEpochStart),
        ("proposed-not-waited-for", Self::ProposedNotWaitedFor),
        ("duplicate-answered-at-once", Self::DuplicateAnsweredAtOnce),
        ("lagging-member-kept", Self::LaggingMemberKept),
        ("deletion-not-followed", Self::DeletionNotFollowed),
        ("end-told-too-early", Self::EndToldTooEarly),
        ("earlier-life-counts", Self::EarlierLifeCounts),
        ("moved-replica-kept", Self::MovedReplicaKept),
        ("epoch-not-ended", Self::EpochNotEnded),
        ("recovery-point-kept", Self::RecoveryPointKept),
        ("cut-below-start", Self::CutBelowStart),
        ("members-throttled", Self::MembersThrottled),
        ("one-batch-remembered", Self::OneBatchRemembered),
        ("epochs-kept-behind-cut", Self::EpochsKeptBehindCut),
        ("producers-kept-behind-cut", Self::ProducersKeptBehindCut),
        ("retention-takes-one-more", Self::RetentionTakesOneMore),
        ("retention-past-watermark", Self::RetentionPastWatermark),
        ("age-of-first-record", Self::AgeOfFirstRecord),
        ("segment-files-stay", Self::SegmentFilesStay),
        ("start-not-written", Self::StartNotWritten),
        ("compaction-past-watermark", Self::CompactionPastWatermark),
        ("tombstones-go-at-once", Self::TombstonesGoAtOnce),
        ("producers-compacted-away", Self::ProducersCompactedAway),
        ("checkpoint-ahead-of-sync", Self::CheckpointAheadOfSync),
        ("former-eligible-forgotten", Self::FormerEligibleForgotten),
        ("lost-replica-eligible", Self::LostReplicaEligible),
        ("same-term-after-move", Self::SameTermAfterMove),
        ("minimum-of-all-replicas", Self::MinimumOfAllReplicas),
        ("cancelled-move-keeps-all", Self::CancelledMoveKeepsAll),
        ("unfenced-before-caught-up", Self::UnfencedBeforeCaughtUp),
        ("goes-before-others-know", Self::GoesBeforeOthersKnow),
        ("forgotten-broker-eligible", Self::ForgottenBrokerEligible),
        ("silence-forgotten", Self::SilenceForgotten),
        ("producer-ids-given-twice", Self::ProducerIdsGivenTwice),
        ("clean-stop-of-any-start", Self::CleanStopOfAnyStart),
        ("minimum-settled-later", Self::MinimumSettledLater),
        ("answers-before-shards-know", Self::AnswersBeforeShardsKnow),
        ("session-not-renewed", Self::SessionNotRenewed),
        ("new-partitions-unassigned", Self::NewPartitionsUnassigned),
        ("offsets-of-namesake", Self::OffsetsOfNamesake),
        ("expires-while-used", Self::ExpiresWhileUsed),
        ("silence-means-given-up", Self::SilenceMeansGivenUp),
        ("forgotten-still-fetched", Self::ForgottenStillFetched),
        ("failure-told-once", Self::FailureToldOnce),
        ("lack-not-told", Self::LackNotTold),
        ("commit-written-ahead", Self::CommitWrittenAhead),
        ("late-join-takes-place", Self::LateJoinTakesPlace),
        ("kill-counts-as-power-loss", Self::KillCountsAsPowerLoss),
        ("cached-records-forgotten", Self::CachedRecordsForgotten),
        ("second-cluster-founded", Self::SecondClusterFounded),
        ("silent-voter-kept", Self::SilentVoterKept),
        ("commits-one-more", Self::CommitsOneMore),
        ("hung-disk-ignored", Self::HungDiskIgnored),
        ("replace-syncs-inline", Self::ReplaceSyncsInline),
        ("whole-answer-timed", Self::WholeAnswerTimed),
        ("aside-directory-forgotten", Self::AsideDirectoryForgotten),
        ("late-registration-evicts", Self::LateRegistrationEvicts),
    ];

    /// All of them, by name, in the order of their planting.
    pub fn known() -> impl Iterator<Item = (&'static str, Self)> {
        let known = [&Self::ALL[..], &Self::REPLICATION, &Self::CONTROLLER, &Self::QUORUM, Self::SIMULATED];
        known.into_iter().flatten().copied()
    }

    /// The bug of this name, and the name.
    ///
    /// # Errors
    /// There is none: where to look.
    pub fn named(name: &str) -> Result<(&'static str, Self), String> {
        let found = Self::known().find(|(known, _)| *known == name);
        found.ok_or_else(|| "docs/planted-bugs.md names them all".to_owned())
    }
}

#[cfg(planted)]
#[allow(clippy::disallowed_macros, reason = "no build that people run holds this")]
mod chosen {
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeSet;

    use super::Bug;

    thread_local! {
        static CHOSEN: Cell<Option<Bug>> = const { Cell::new(None) };
        static SWITCHED_OFF: Cell<Option<&'static str>> = const { Cell::new(None) };
        static MET: Cell<u128> = const { Cell::new(0) };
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
        MET.set(0);
        REFUSALS.with_borrow_mut(BTreeSet::clear);
    }

    /// Whether this thread has come to where the bug would show since it forgot.
    pub fn has_met(bug: Bug) -> bool {
        MET.get() & 1 << bug as u32 != 0
    }

    /// The refusals that have turned something away on this thread since it forgot.
    pub fn refusals_met() -> BTreeSet<&'static str> {
        REFUSALS.with_borrow(BTreeSet::clone)
    }

    /// Whether this bug is planted.
    pub fn is(bug: Bug) -> bool {
        MET.set(MET.get() | 1 << bug as u32);
        CHOSEN.get() == Some(bug)
    }

    /// Whether something is turned away, for a reason that has a name.
    pub(crate) fn refuses(name: &'static str, holds: bool) -> bool {
        if holds {
            REFUSALS.with_borrow_mut(|met| met.insert(name));
        }
        holds && SWITCHED_OFF.get() != Some(name)
    }
}

/// What a test that should find the planted bug fails with; none if it does not fail.
#[cfg(all(planted, test))]
pub(crate) fn failure(test: impl FnOnce()) -> Option<String> {
    let panic = std::panic::catch_unwind(std::panic::AssertUnwindSafe(test)).err()?;
    let text = panic.downcast_ref::<String>().cloned().or_else(|| Some((*panic.downcast_ref::<&str>()?).to_owned()));
    text.unwrap_or_default().lines().next().map(str::to_owned).or_else(|| Some(String::new()))
}

#[cfg(planted)]
pub(crate) use chosen::refuses;
#[cfg(planted)]
pub use chosen::{forget_met, has_met, is, plant, refusals_met, switch_off};

/// Whether this bug is planted: never, in a build that people run.
#[cfg(not(planted))]
pub const fn is(_: Bug) -> bool {
    false
}

/// Whether something is turned away. The name is for the simulator, which looks where it matters that this is so; in a build that
/// people run it is not there.
#[cfg(not(planted))]
pub(crate) const fn refuses(_: &'static str, holds: bool) -> bool {
    holds
}
