//! Checks the replicas of each partition against each other.
//!
//! Properties:
//! * **LogMatching**: below the high watermark all replicas have the same batches, byte for byte and without a gap, in
//!   every incarnation. The comparison is repeated periodically. Compacted replicas agree on the records that they
//!   have.
//! * **LatestValues**: a compacted replica has the newest record of each key; if that is a tombstone, it may have none.
//! * **LeaderCompleteness**: the leader of a new epoch has every record that was ever below a high watermark.
//! * **StrongIsr**: every ISR member in the newest image has every such record.
//! * **LeaderCandidateCompleteness**: so has every eligible leader replica (ELR).
//! * **ReplicationQuorumSuperset**: a leader waits for every replica that may be elected. Its maximal ISR contains the
//!   ISR and ELR of the newest image, while that ISR is large enough for the high watermark to advance.
//! * **JoinsAsItIs**: a leader proposes no incarnation of a follower that it knows to have ended.
//! * **WatermarkGrows**: within an incarnation and a leader epoch, the high watermark never decreases, unless the
//!   replica discards its log and starts over.
//! * **RetentionAsSet**: a replica's log start offset advances only by retention (size or age), by `DeleteRecords`, or
//!   to follow its leader. Age counts from the append, however old the timestamps are. Compacted replicas are not
//!   checked.
//! * **DeletedEverywhere**: once a deletion is acknowledged, no in-sync replica has those records, nor does one that
//!   joins the ISR.
//! * Those of [`committed_view`].
//!
//! Under `flush=page-cache`, committed records may be lost, but only if all complete replicas lose power before one of
//! them has caught up again. An unclean election loses records too. In both cases the partition starts a new era.

mod appends;
mod committed;
mod committed_view;
mod compacted;
mod flips;
mod terms;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use highwater_core::Now;
use highwater_core::config::Flush;
use highwater_core::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ShardId, TopicId};
use highwater_core::limits::CLOCK_TRUSTED_FOR;
use highwater_core::log::LogConfig;
use highwater_core::metadata::remote::RemoteLog;
use highwater_core::metadata::{Image, Partition, Topic};
use highwater_core::partition::{Partitions, ReplicaView, Scope};
use highwater_wire::records::{BatchHeader, Codecs};

use self::committed::Committed;
use self::flips::Flips;
use self::terms::Terms;
use super::Violation;
use super::decisions::Decisions;
use super::scopes::Scopes;
use crate::clock::SimTime;
use crate::disk::SimDisk;
use crate::faults::Trigger;

/// Everything that was ever below a high watermark, and the last state of every replica.
#[derive(Debug, Default)]
pub struct Replicas {
    committed: BTreeMap<PartitionId, Committed>,
    seen: BTreeMap<(usize, PartitionId), Seen>,
    terms: Terms,
    pub flips: Flips,
    pub scopes: Scopes,
    /// Triggers that brokers have reached and no event reports, until the simulation takes them.
    pub triggers: Vec<(Trigger, usize)>,
    clocks: Clocks,
    codecs: Codecs,
}

/// The last observed state of one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Seen {
    incarnation: u64,
    leads: bool,
    /// Since when it leads, or does not.
    role_since: SimTime,
    epoch: LeaderEpoch,
    high_watermark: Offset,
    log_start: Offset,
    log_end: Offset,
    /// The start of the pointer that its shard knows, if any. `log_start` is then only the local start.
    pointer_start: Option<Offset>,
    /// The bytes of its log.
    bytes: u64,
    /// Whether all its records are durably deleted, while a transaction is open.
    is_emptied: bool,
    /// Whether its broker has found corruption in it.
    is_damaged: bool,
    /// The leader epoch in which its pending truncation was decided.
    truncation_asked_in: Option<LeaderEpoch>,
    /// The replicas that its high watermark waits for, if it leads.
    maximal_isr: Brokers,
    /// Its retention settings.
    retention: Retention,
    /// Up to where its batches were compared, and in which era of the partition's history.
    compared: Offset,
    era: u32,
    /// Up to where it was read as a `read_committed` consumer would.
    stable_compared: Offset,
    /// Whether it is to be looked at, changed or not.
    is_due: bool,
}

/// A log's retention settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Retention {
    /// Older batches go.
    ms: Option<i64>,
    /// The minimum number of bytes to keep.
    bytes: Option<u64>,
}

/// How wrong the brokers' clocks have been, in milliseconds.
#[derive(Debug, Default)]
struct Clocks {
    /// The most that each has been ahead. A single clock that is ahead of all others must not cause deletions.
    ahead: BTreeMap<usize, i64>,
    /// The most that any has been behind.
    behind: i64,
}

/// The drift between two exchanges of clock readings.
const DRIFT_MS: i64 = 20;

impl Clocks {
    fn record(&mut self, broker: usize, at: SimTime, now: Now) {
        let ahead = now.wall.0 - at.wall_ms();
        let most = self.ahead.entry(broker).or_insert(ahead);
        *most = ahead.max(*most);
        self.behind = self.behind.max(-ahead);
    }

    /// The earliest time that a broker's clock may show.
    fn earliest_ms(&self, at: SimTime) -> i64 {
        at.wall_ms() - self.behind - DRIFT_MS
    }

    /// The earliest time at which a broker may date an append. It may go by the delayed reports of others.
    fn earliest_append_ms(&self, at: SimTime) -> i64 {
        let delay_ms = if self.ahead.len() > 1 { CLOCK_TRUSTED_FOR.as_millis() as i64 } else { 0 };
        self.earliest_ms(at) - delay_ms
    }

    /// The latest time that brokers may agree on.
    fn latest_ms(&self, at: SimTime, is_alone: bool) -> i64 {
        /// Before this time, a broker may not know of the others.
        const ALONE_UNTIL: SimTime = SimTime(2_000_000_000);
        let mut all: Vec<i64> = self.ahead.values().copied().collect();
        all.sort_unstable();
        let second = all.len().checked_sub(2).filter(|_| at > ALONE_UNTIL && !is_alone);
        at.wall_ms() + second.map_or(all[all.len() - 1], |second| all[second]) + DRIFT_MS
    }
}

impl Retention {
    fn of(config: &LogConfig) -> Self {
        match config.delete {
            true => Self { ms: config.retention_ms, bytes: config.retention_bytes },
            false => Self::default(),
        }
    }

    /// Whether retention may delete a batch of this age that is followed by `kept_bytes`.
    fn takes(&self, now_ms: i64, timestamp: i64, kept_bytes: u64) -> bool {
        self.ms.is_some_and(|limit| now_ms.saturating_sub(timestamp) > limit)
            || self.bytes.is_some_and(|limit| kept_bytes >= limit)
    }
}

/// A set of brokers, by their indexes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Brokers(u64);

impl Replicas {
    /// Records a reading of a broker's clocks.
    pub fn note_clock(&mut self, broker: usize, at: SimTime, now: Now) {
        self.clocks.record(broker, at, now);
    }

    /// Which replicas of a shard must be checked now.
    pub fn take_scope(&mut self, broker: usize, shard: ShardId) -> Scope {
        let scope = self.scopes.take(broker, shard);
        // Flipped bits are a state of the disk, which changes without the replica.
        if self.flips.awaits_any_scrub(broker) { Scope::All } else { scope }
    }

    /// Checks the changes in the replicas of one shard.
    ///
    /// # Errors
    /// The first violated property.
    pub fn look(
        &mut self,
        at: SimTime,
        (broker, incarnation): (usize, u64),
        (partitions, scope): (&Partitions, Scope),
        newest: Option<&Arc<Image>>,
        decisions: &mut Decisions,
    ) -> Result<(), Violation> {
        // A shard without followers may get no report of the time, and then trusts its own clock after a while.
        let has_followers = || partitions.copies().any(|view| view.leads && view.state.replicas.len() > 1);
        let is_alone = || {
            newest.is_none_or(|image| image.brokers().nth(1).is_none())
                || at.since(SimTime(0)) >= CLOCK_TRUSTED_FOR && !has_followers()
        };
        let latest_ms = || self.clocks.latest_ms(at, is_alone());
        let Some(adopted) = partitions.adopted() else { return Ok(()) };
        for view in partitions.copies_within(scope) {
            for member in decisions.look(&view) {
                self.triggers.extend([(Trigger::Proposes, broker), (Trigger::IsProposed, member)]);
                self.judge_joining((broker, member), &view, adopted)
                    .map_err(|failure| violation(member, view.partition, failure))?;
            }
            self.flips.look(broker, &view, partitions).map_err(|failure| violation(broker, view.partition, failure))?;
            let seen = self.seen.entry((broker, view.partition)).or_default();
            let before = seen.turn_to(&view, adopted, incarnation, at);
            if *seen == before {
                continue;
            }
            if before.truncation_asked_in.is_none() && view.awaits_truncation {
                self.triggers.push((Trigger::PreparesCut, broker));
            }
            if !view.leads && before.incarnation == incarnation {
                self.triggers.extend((before.log_start < seen.log_start).then_some((Trigger::MovesLogStart, broker)));
                self.triggers.extend((seen.is_emptied && !before.is_emptied).then_some((Trigger::EmptiesLog, broker)));
            }
            self.terms
                .look(&view, adopted, &before, seen)
                .map_err(|failure| violation(broker, view.partition, failure))?;
            let committed = self.committed.entry(view.partition).or_default();
            let has_led = before.leads && (before.incarnation, before.epoch) == (incarnation, seen.epoch);
            if has_led && view.leads && before.log_end < seen.log_end {
                let earliest_ms = self.clocks.earliest_append_ms(at);
                committed.appends.record(seen.epoch, before.log_end..seen.log_end, earliest_ms);
            }
            let row = newest.and_then(|image| image.partition(view.partition));
            if !committed.binds(broker, &view, row) {
                seen.compared = Offset(0);
                continue;
            }
            let disk: &SimDisk = (partitions.disk() as &dyn Any).downcast_ref().expect("brokers get simulated disks");
            let looked = committed.look(latest_ms, &view, &before, seen, (disk, &mut self.codecs));
            let looked = looked.and_then(|()| row.map_or(Ok(()), |row| committed.judge(broker, seen, row)));
            looked.map_err(|failure| violation(broker, view.partition, failure))?;
            if row.is_some_and(|row| !Brokers::of(&row.replicas).contains(broker)) {
                // The replica is being removed; if the partition returns, it starts a new one.
                self.seen.remove(&(broker, view.partition));
                self.scopes.widen_all();
            }
        }
        Ok(())
    }

    /// Checks that a leader may propose a member for the ISR. `adopted` is the leader's metadata image.
    fn judge_joining(
        &self,
        (leader, member): (usize, usize),
        view: &ReplicaView<'_>,
        adopted: &Image,
    ) -> Result<(), Failure> {
        let id = BrokerId(member as i32 + 1);
        if view.proposed.map(|isr| isr[&id]) < adopted.broker(id).map(|broker| broker.epoch) {
            return Err((
                "JoinsAsItIs",
                "it is proposed for the ISR with the broker epoch of an earlier incarnation".to_owned(),
            ));
        }
        let seen = |broker| self.seen.get(&(broker, view.partition));
        let start = seen(leader).map_or(Offset(0), |seen| {
            seen.pointer_start.map_or(seen.log_start, |start| start.min(seen.high_watermark))
        });
        match seen(member).filter(|seen| seen.log_start < start && start <= seen.log_end) {
            Some(seen) => Err((
                "DeletedEverywhere",
                format!("it is proposed for the ISR, but still has the deleted records before {start}: {seen:?}"),
            )),
            None => Ok(()),
        }
    }

    /// Checks all replicas against a new image. The topics in `unclean` allowed unclean elections in the previous one.
    ///
    /// # Errors
    /// The first violated property.
    pub fn image_changed(&mut self, newest: &Image, unclean: &BTreeSet<TopicId>) -> Result<(), Violation> {
        for (topic, index, row) in newest.partitions() {
            let partition = PartitionId { topic: topic.id, index };
            let Some(committed) = self.committed.get_mut(&partition) else { continue };
            let allows = topic.config.unclean_leader_election_enable || unclean.contains(&topic.id);
            let is_unclean = row.is_recovering && allows;
            if is_unclean && !committed.has_begun_with(row.leader_epoch) {
                committed.forget_before(row.leader_epoch);
            }
            committed.lossy.retain(|broker, epoch| newest.broker(*broker).is_some_and(|known| known.epoch == *epoch));
            let replicas = Brokers::of(&row.replicas);
            let highest = self.seen.last_key_value().map_or(0, |((broker, _), _)| *broker);
            for broker in (0..=highest).filter(|broker| !replicas.contains(*broker)) {
                if self.seen.remove(&(broker, partition)).is_some() {
                    self.scopes.widen_all();
                }
            }
            for broker in replicas.iter() {
                let Some(seen) = self.seen.get(&(broker, partition)) else { continue };
                committed.judge(broker, seen, row).map_err(|failure| violation(broker, partition, failure))?;
            }
        }
        Ok(())
    }

    /// A broker has lost its page cache. Returns the partitions that relied on it and have no complete replica left.
    pub fn power_lost(&mut self, broker: usize, newest: &Image) -> Vec<PartitionId> {
        let id = BrokerId(broker as i32 + 1);
        let Some(epoch) = newest.broker(id).map(|known| known.epoch) else { return Vec::new() };
        let mut lost = Vec::new();
        let is_cached = |topic: &Topic, row: &Partition| topic.config.flush == Flush::PageCache || row.is_cached;
        for (topic, index, row) in newest.partitions().filter(|(topic, _, row)| is_cached(topic, row)) {
            let partition = PartitionId { topic: topic.id, index };
            let mut complete = row.isr.iter().chain(&row.elr);
            let committed = self.committed.entry(partition).or_default();
            // A replica outside of the ISR may have been proposed for it already.
            if row.replicas.contains(&id) {
                committed.lossy.insert(id, epoch);
            }
            if complete.clone().any(|member| *member == id)
                && complete.all(|member| committed.lossy.contains_key(member))
            {
                lost.push(partition);
                committed.forget_before(LeaderEpoch(row.leader_epoch.0 + 1));
            }
        }
        lost
    }

    /// A broker's replicas may silently have lost committed records.
    pub fn last_write_damaged(&mut self, broker: usize) {
        self.committed.values_mut().for_each(|committed| _ = committed.shortened.insert(broker));
    }

    /// The partitions that were reduced to one replica whose loss of its page cache was not known yet.
    pub fn left_to_lossy(&mut self, newest: &Image) -> Vec<PartitionId> {
        let mut lost = Vec::new();
        for (partition, committed) in self.committed.iter_mut().filter(|(_, committed)| !committed.lossy.is_empty()) {
            let Some(row) = newest.partition(*partition) else { continue };
            if matches!(&row.replicas[..], [only] if committed.lossy.contains_key(only)) {
                lost.push(*partition);
                committed.forget_before(LeaderEpoch(row.leader_epoch.0 + 1));
            }
        }
        lost
    }

    /// A client requests the deletion of records before an offset.
    pub fn delete_asked(&mut self, partition: PartitionId, offset: Offset) {
        let committed = self.committed.entry(partition).or_default();
        committed.delete_asked = committed.delete_asked.max(offset);
    }

    /// Checks an acknowledged deletion of the records before an offset.
    ///
    /// # Errors
    /// An in-sync replica still has them.
    pub fn judge_deletion(&self, id: PartitionId, offset: Offset, newest: &Image) -> Result<(), Violation> {
        let Some(row) = newest.partition(id) else { return Ok(()) };
        if let Some(pointer) = newest.remote_log(id).filter(|pointer| pointer.start < offset.0) {
            let witness = format!("partition {id}: the records before {offset} were deleted: {pointer:?}");
            return Err(Violation { property: "LogStart", witness });
        }
        for broker in Brokers::of(&row.isr).iter() {
            let Some(seen) = self.seen.get(&(broker, id)).filter(|seen| seen.log_start < offset) else { continue };
            let what = format!("the records before {offset} were deleted, but the replica still has them: {seen:?}");
            return Err(violation(broker, id, ("DeletedEverywhere", what)));
        }
        Ok(())
    }

    /// The first offset that any leader of a partition has begun with last.
    pub fn start_of(&self, partition: PartitionId) -> Offset {
        self.committed.get(&partition).map_or(Offset(0), |committed| committed.start)
    }

    /// The offset up to which a partition's start may move without retention.
    pub fn start_explained(&self, partition: PartitionId) -> Offset {
        self.committed.get(&partition).map_or(Offset(0), |committed| committed.start.max(committed.delete_asked))
    }

    /// Whether a partition may legitimately have lost committed records.
    pub fn has_lost_records(&self, partition: PartitionId) -> bool {
        self.committed.get(&partition).is_some_and(|committed| committed.era > 0)
    }

    /// The controller has committed a pointer.
    pub fn pointer_changed(&mut self, pointer: &RemoteLog) {
        let committed = self.committed.entry(pointer.id.partition()).or_default();
        committed.start = committed.start.max(Offset(pointer.start));
        committed.uploaded_end = committed.uploaded_end.max(pointer.end());
        committed.is_pointer_retired = false;
    }

    /// The controller has dropped a partition's pointer.
    pub fn pointer_retired(&mut self, partition: PartitionId) {
        if let Some(committed) = self.committed.get_mut(&partition) {
            committed.is_pointer_retired = true;
        }
    }

    /// The latest time that brokers may agree on.
    pub fn latest_ms(&self, at: SimTime, is_alone: bool) -> i64 {
        self.clocks.latest_ms(at, is_alone)
    }

    /// The earliest time that a broker's clock may show.
    pub fn earliest_ms(&self, at: SimTime) -> i64 {
        self.clocks.earliest_ms(at)
    }

    /// The earliest time from which a broker may count the age of a batch.
    pub fn newest_ms(&self, partition: PartitionId, header: &BatchHeader) -> i64 {
        self.committed.get(&partition).map_or(header.max_timestamp, |committed| committed.appends.newest_ms(header))
    }

    /// The highest high watermark that a partition has had.
    pub fn end_of(&self, partition: PartitionId) -> Offset {
        self.committed.get(&partition).map_or(Offset(0), |committed| committed.end)
    }

    /// The leader epoch of a broker's replica.
    pub fn epoch_at(&self, broker: usize, partition: PartitionId) -> Option<LeaderEpoch> {
        self.seen.get(&(broker, partition)).map(|seen| seen.epoch)
    }

    /// Whether a broker has done nothing but follow in a partition since before a time.
    pub fn has_followed_since(&self, broker: usize, partition: PartitionId, at: SimTime) -> bool {
        self.seen.get(&(broker, partition)).is_some_and(|seen| !seen.leads && seen.role_since < at)
    }

    /// Whether both have the same record of every replica.
    #[cfg(test)]
    pub fn has_seen_the_same(&self, other: &Self) -> bool {
        self.seen == other.seen
    }

    /// Marks all replicas to be compared again at their next check.
    pub fn compare_again(&mut self) {
        self.seen.values_mut().for_each(|seen| (seen.compared, seen.is_due) = (Offset(0), true));
        self.scopes.widen_all();
    }

    /// The first partition whose replicas differ in log end offset, or whose high watermarks have not reached it, or
    /// which has a damaged replica that the brokers have yet to replace.
    pub fn differing(&self, newest: &Image) -> Option<impl fmt::Display> {
        newest.partitions().find_map(|(topic, index, row)| {
            let partition = PartitionId { topic: topic.id, index };
            let seen = |broker: &BrokerId| self.seen.get(&(usize::try_from(broker.0 - 1).ok()?, partition));
            let known: Vec<&Seen> = row.replicas.iter().filter_map(seen).collect();
            let end = known.iter().map(|copy| copy.log_end).max()?;
            let is_equal = |copy: &&Seen| copy.log_end == end && copy.high_watermark == end && !copy.is_damaged;
            let corrupt = Brokers::of(&row.replicas).iter().find(|at| self.flips.awaits_scrub((*at, partition)));
            if corrupt.is_none() && known.iter().all(is_equal) {
                return None;
            }
            // The last audit asks after every turn, and only its timeout needs the text.
            Some(fmt::from_fn(move |f| match corrupt {
                Some(broker) => write!(f, "broker {} has a corrupt batch in {}/{index}", broker + 1, topic.name),
                None => write!(f, "the replicas of {}/{index} are {known:?}", topic.name),
            }))
        })
    }
}

fn violation(broker: usize, partition: PartitionId, (property, what): Failure) -> Violation {
    Violation { property, witness: format!("broker {}, partition {partition}: {what}", broker + 1) }
}

impl Brokers {
    fn of<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> Self {
        Self(brokers.into_iter().fold(0, |bits, broker| bits | 1 << (broker.0 - 1)))
    }

    fn iter(self) -> impl Iterator<Item = usize> {
        (0..(u64::BITS - self.0.leading_zeros()) as usize).filter(move |index| self.contains(*index))
    }

    fn contains(self, index: usize) -> bool {
        self.0 & 1 << index != 0
    }

    fn and(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    fn has_all_of(self, other: Self) -> bool {
        other.0 & !self.0 == 0
    }
}

impl fmt::Debug for Brokers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(|index| index + 1)).finish()
    }
}

impl Seen {
    /// Updates the observed state and returns the previous one. A new incarnation is compared from the start.
    fn turn_to(&mut self, view: &ReplicaView<'_>, adopted: &Image, incarnation: u64, at: SimTime) -> Self {
        let before = *self;
        let is_same = before.incarnation == incarnation && before.leads == view.leads;
        let (compared, role_since) = if is_same { (before.compared, before.role_since) } else { (Offset(0), at) };
        let (epoch, high_watermark) = (view.state.leader_epoch, view.high_watermark);
        let (log_start, log_end) = (view.log.start_offset(), view.log.end_offset());
        let maximal_isr = match view.leads {
            true => Brokers::of(view.state.isr.iter().chain(view.proposed.into_iter().flat_map(|isr| isr.keys()))),
            false => Brokers::default(),
        };
        let pointer_start = adopted.remote_log(view.partition).map(|pointer| Offset(pointer.start));
        *self = Self {
            pointer_start,
            incarnation,
            leads: view.leads,
            role_since,
            epoch,
            high_watermark,
            log_start,
            log_end,
            bytes: view.log.size_bytes(),
            is_emptied: log_start == log_end
                && (view.log.is_start_synced() || before.is_emptied)
                && view.log.describe_producers().iter().any(|producer| producer.current_txn_start_offset >= 0),
            is_damaged: view.is_damaged,
            truncation_asked_in: view
                .awaits_truncation
                .then(|| before.truncation_asked_in.filter(|_| before.incarnation == incarnation).unwrap_or(epoch)),
            maximal_isr,
            retention: if pointer_start.is_some() { Retention::default() } else { Retention::of(view.log.config()) },
            compared,
            era: before.era,
            stable_compared: before.stable_compared,
            is_due: false,
        };
        before
    }
}

/// A violated property, and the evidence.
pub type Failure = (&'static str, String);
