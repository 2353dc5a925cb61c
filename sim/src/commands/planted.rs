//! `sim planted`: the first seed that exposes each planted bug.

use std::collections::BTreeSet;
use std::process::ExitCode;

use highwater_sim::case::FaultClass;
use highwater_sim::options::{Kind, Stress, Variation};
use highwater_sim::plant::Bug;

use super::flaws::{Flaw, Search, search};
use super::sources::{in_project, quoted_in};

/// Plants each known bug in turn and searches for the first seed that exposes it.
#[derive(Debug, clap::Args)]
pub struct Planted {
    /// The number of seeds after which a search gives up.
    #[arg(long, default_value_t = 500)]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Search only for these bugs.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Bug>,
}

impl Planted {
    pub fn run(&self) -> ExitCode {
        let wanted = Bug::ALL.iter().copied().filter(|plant| self.only.is_empty() || self.only.contains(plant));
        let mut searches = Vec::new();
        for (variation, plants) in by_variation(wanted) {
            let begun = plants.into_iter().map(|plant| Search::new(Flaw::Planted(plant), self.seeds)).collect();
            searches.extend(search(begun, self.from, &variation, None));
        }
        println!("{:<36} {:>8}  property", "planted bug", "seeds");
        searches.iter().for_each(|search| self.print(search));
        if self.only.is_empty() {
            let tripped: BTreeSet<&str> = searches.iter().filter_map(|search| Some(search.found?.1)).collect();
            let idle: Vec<String> = properties().into_iter().filter(|name| !tripped.contains(name.as_str())).collect();
            println!("properties that no planted bug violates first: {}", idle.join(", "));
        }
        if searches.iter().all(|search| search.found.is_some()) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    fn print(&self, Search { flaw, met, found, .. }: &Search) {
        let name = flaw.name();
        match found {
            Some((seed, property)) => {
                println!("{name:<36} {:>8}  {property}, reached in {met} runs", seed - self.from + 1)
            }
            None => {
                let sought = format!("> {}", self.seeds);
                println!("{name:<36} {sought:>8}  not found: reached in {met} runs");
            }
        }
    }
}

/// Groups bugs by the variation in which they are searched for.
pub fn by_variation(bugs: impl Iterator<Item = Bug>) -> Vec<(Variation, Vec<Bug>)> {
    let mut sets: Vec<(Variation, Vec<Bug>)> = Vec::new();
    for bug in bugs {
        match sets.iter_mut().find(|(variation, _)| *variation == variation_of(bug)) {
            Some((_, set)) => set.push(bug),
            None => sets.push((variation_of(bug), vec![bug])),
        }
    }
    sets
}

/// The variation in which a bug is searched for. Seeds draw all of these by themselves; forcing one only saves time.
pub fn variation_of(bug: Bug) -> Variation {
    let with_transactions = |brokers, kind| Variation {
        brokers: Some(brokers),
        kind: Some(kind),
        transactions: true,
        ..Variation::default()
    };
    let with_share_groups = |brokers| Variation {
        brokers: Some(brokers),
        kind: Some(Kind::Plain),
        only_share_groups: true,
        ..Variation::default()
    };
    let tiered = |brokers, kind| Variation {
        brokers: Some(brokers),
        kind: Some(kind),
        only_tiered: true,
        ..Variation::default()
    };
    let stressed = |stress| Variation { stress: Some(stress), ..Variation::default() };
    let (brokers, kind) = match bug {
        Bug::VotersIgnoreRacks | Bug::DrainIgnoresRacks | Bug::IsolatedLeaderServes => return stressed(Stress::Racks),
        Bug::HandoverSkipped => return stressed(Stress::Handovers),
        Bug::TierBytesCountedTwice
        | Bug::TierFailedUploadCounted
        | Bug::TierEvictedBeforeUpload
        | Bug::TierReferencedDeleted
        | Bug::TierDeletionUndone
        | Bug::TierFailedPutCommitted
        | Bug::TierBlockUnverified
        | Bug::TierErrorOutOfRange
        | Bug::BucketStaleCopyOwns
        | Bug::BucketDeletionUnproven
        | Bug::BucketDrillIgnored
        | Bug::BucketKeptPiecesExpire
        | Bug::BucketKeptExtentsReleased
        | Bug::BucketProductionPruned
        | Bug::TierOrphansKept => return tiered(1, Kind::Plain),
        Bug::TierLaterAbortOmitted | Bug::TierUploadsUnstable | Bug::RestoreOpenNotAborted => {
            return Variation { transactions: true, ..tiered(1, Kind::Plain) };
        }
        Bug::RestoreCommitsNotHeld | Bug::RestoreOffsetsCutLast => {
            return Variation { transactions: true, ..tiered(3, Kind::Plain) };
        }
        Bug::TierDeposedCommits | Bug::RestoreDeposedCounts => {
            return tiered(3, Kind::Ambushed);
        }
        Bug::ShareAckBeforeDurable
        | Bug::ShareKeyFreedEarly
        | Bug::ShareBackoffForgotten
        | Bug::ShareForeignAck
        | Bug::ShareGapFinished
        | Bug::ShareAbortedDelivered
        | Bug::ShareCloseSpendsDelivery
        | Bug::ShareFetchOvershoots
        | Bug::ShareSettingsFreeKeys
        | Bug::ShareRenewalIgnored => return with_share_groups(1),
        Bug::ShareLetterDropped
        | Bug::ShareDeposedDelivers
        | Bug::ShareWriteNotRetried
        | Bug::ShareEpochEndsLocks
        | Bug::ShareTruncationIgnored => {
            return with_share_groups(3);
        }
        Bug::ProduceUnverified
        | Bug::StableOffsetOffByOne
        | Bug::TransactionsOnlyInMemory
        | Bug::CommitToldAsAbort
        | Bug::PendingOffsetsVisible
        | Bug::UnstableOffsetsTold
        | Bug::AbortsForgotten
        | Bug::AbortedRecordsCompacted => return with_transactions(1, Kind::Plain),
        Bug::CompactionUnsealed | Bug::ErasedWithSnapshot => {
            return Variation { encrypted: Some(true), ..of_three() };
        }
        Bug::AheadOfItsSegment
        | Bug::RingFreedBeforeSync
        | Bug::RingRemovedBeforeSync
        | Bug::MissingWalIgnored
        | Bug::ReplayKeepsSegmentsOpen
        | Bug::ReplayWithoutBallast
        | Bug::WalAckedOutOfOrder
        | Bug::WalOverlapIgnored
        | Bug::TornSegmentNotRestored => {
            return Variation { brokers: Some(1), write_ahead: Some(true), ..Variation::default() };
        }
        Bug::WalBehindDirect
        | Bug::TailSyncCoversLater
        | Bug::TrimNotSynced
        | Bug::SpareNotSynced
        | Bug::EndNotSynced
        | Bug::EndFileIgnored
        | Bug::EndDigestIgnored
        | Bug::EndFileRemovedEarly
        | Bug::DirectCountsAsWritten => {
            return Variation { brokers: Some(1), direct_io: Some(true), ..Variation::default() };
        }
        Bug::FetchAheadCounts => return Variation { direct_io: Some(true), ..of_three() },
        Bug::FlushedWalWritesNeeded => {
            return Variation { brokers: Some(1), ageing: true, write_ahead: Some(true), ..Variation::default() };
        }
        Bug::UnverifiedReplicaLeads => {
            return Variation { kind: Some(Kind::Decaying), write_ahead: Some(true), ..of_three() };
        }
        Bug::CutWhileHeld => return Variation { kind: Some(Kind::Ambushed), write_ahead: Some(true), ..of_three() },
        Bug::CompletedTwice => {
            return Variation { with: vec![FaultClass::Repeat], ..with_transactions(3, Kind::Plain) };
        }
        Bug::MarkerAckedUnreplicated | Bug::StaleCoordinatorAccepted => {
            return Variation { with: vec![FaultClass::Repeat], ..with_transactions(3, Kind::Plain) };
        }
        Bug::MarkersNotRetried | Bug::MarkersBeforeDecision => {
            return with_transactions(3, Kind::Ambushed);
        }
        Bug::AckBeforeSync
        | Bug::RecoveryWithoutChecksum
        | Bug::TornTailKept
        | Bug::RecoveredCountsAsSynced
        | Bug::RecoveredNotRewritten
        | Bug::DeletedAclKept
        | Bug::DescribeAllowsRead
        | Bug::AdministratorByName
        | Bug::PlainTakesOldPassword
        | Bug::QuotaEndsWithConnection
        | Bug::ServeBeforeLoaded
        | Bug::CommitAnsweredBeforeDurable
        | Bug::CompactionDropsNewest
        | Bug::TwoOwners
        | Bug::FailedSyncIgnored
        | Bug::NewPartitionsUnassigned
        | Bug::AppendAfterFailedAppend
        | Bug::JoinNeverCompletes
        | Bug::SilenceMeansGivenUp
        | Bug::AgeOfFirstRecord
        | Bug::AnswersBeforeShardsKnow
        | Bug::Canary
        | Bug::HashMapIterated => (1, None),
        Bug::EpochEndWithoutEpoch
        | Bug::TruncationSkippedForSameLeader
        | Bug::TruncationAfterUnfollow
        | Bug::StalePartitionEpoch
        | Bug::StaleBrokerEpoch
        | Bug::JoinsBeforeEpochStart
        | Bug::ProposedNotWaitedFor
        | Bug::CutBelowStart
        | Bug::EpochsKeptBehindCut
        | Bug::ProducersCompactedAway
        | Bug::EarlierLifeCounts
        | Bug::SecondClusterFounded
        | Bug::CheckpointAheadOfSync
        | Bug::JoinsWithDeletedRecords
        | Bug::WipedVoterVotes
        | Bug::ReadWithoutRollCall
        | Bug::OldSnapshotInstalled
        | Bug::DuplicateAppendTruncates => (3, Some(Kind::Ambushed)),
        Bug::EpochStartsGuessed | Bug::TombstonesWaitForNobody => (3, Some(Kind::Forgetting)),
        Bug::LateJoinTakesPlace
        | Bug::CommitWrittenAhead
        | Bug::LateRegistrationEvicts
        | Bug::RegistrationUnchecked => (3, Some(Kind::Replaced)),
        Bug::EqualSizeUnchanged => (1, Some(Kind::Trimmed)),
        Bug::EmptyLogCountsAsNew => (3, Some(Kind::Trimmed)),
        Bug::HungDiskIgnored => (3, Some(Kind::Lasting)),
        Bug::SilentVoterKept => (5, Some(Kind::Lasting)),
        _ => (3, None),
    };
    let with = Vec::from_iter((bug == Bug::RegistrationUnchecked).then_some(FaultClass::LostDirectory));
    Variation { brokers: Some(brokers), kind, with, ..Variation::default() }
}

/// Runs with three brokers.
pub fn of_three() -> Variation {
    Variation { brokers: Some(3), ..Variation::default() }
}

/// The names of all properties, as the module heads define them.
pub fn properties() -> Vec<String> {
    let mut names = quoted_in(&in_project("src"), |source| {
        let heads = source.lines().filter_map(|line| line.strip_prefix("//! * **"));
        heads.flat_map(|head| head.split("**").step_by(2).take(2).map(str::to_owned).collect::<Vec<_>>()).collect()
    });
    names.retain(|name| name.chars().all(char::is_alphanumeric));
    names.sort_unstable();
    names
}
