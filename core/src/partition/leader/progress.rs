//! A leader's record of each follower's progress.
//!
//! Everything below a follower's fetch offset counts, unless the fetch names a lower synced offset, which sync
//! reports then raise. Only fetches in this leader epoch and from the follower's registered incarnation are recorded: an
//! earlier incarnation's data may have been lost.
//!
//! Sources: KIP-497, KIP-903 (broker epochs); Kafka's notion of being caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{BrokerId, Offset};
use crate::message::FetchingReplica;
use crate::metadata::Image;
use crate::planted::{self, Bug, refuses};
use crate::time::Instant;

/// The followers of one partition.
#[derive(Debug, Default)]
pub(super) struct Followers {
    by_id: BTreeMap<BrokerId, Progress>,
}

/// One follower.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// When tracking began.
    since: Instant,
    /// Its last fetch position. `None` if it has not fetched in this leader epoch.
    position: Option<Position>,
    /// When the leader's log last ended at an offset that the follower is known to have synced.
    caught_up_at: Option<Instant>,
    /// Whether it may join the ISR: the fetching incarnation is registered, not fenced, and not shutting down.
    is_eligible: bool,
    is_disk_full: bool,
    is_in_sync: bool,
}

#[derive(Clone, Copy, Debug)]
struct Position {
    broker_epoch: i64,
    /// The offset up to which its log counts.
    end: Offset,
    /// The offset of its last fetch, which is higher while a sync is outstanding.
    fetch_offset: Offset,
    log_start: Offset,
    /// The time of its last fetch.
    fetched_at: Instant,
    /// The leader's log end offset at that time.
    leader_end: Offset,
    /// For an ISR member, a log end offset of the leader that it has yet to reach, and when the log ended there. Behind
    /// a standing backlog it never reaches `leader_end` with one fetch, although it lags by only a moment.
    milestone: Option<(Offset, Instant)>,
    /// A fetch offset with which it had caught up, and as of when. That takes effect once `end` gets there: a follower
    /// whose disk hangs goes on fetching, and must leave the ISR all the same.
    unsynced_catch_up: Option<(Offset, Instant)>,
    /// Whether its log was empty when it began to fetch, so that all its records came from this leader.
    started_empty: bool,
}

impl Followers {
    /// Begins a leader epoch. Nothing is known about the followers, except that ISR members count as caught up.
    pub(super) fn reset(&mut self, now: Instant, replicas: impl Iterator<Item = (BrokerId, bool)>) {
        let fresh = |in_sync: bool| Progress {
            since: now,
            position: None,
            caught_up_at: in_sync.then_some(now),
            is_eligible: false,
            is_disk_full: false,
            is_in_sync: in_sync,
        };
        self.by_id = replicas.map(|(replica, in_sync)| (replica, fresh(in_sync))).collect();
    }

    /// Begins another epoch of the same leader. An ISR member that lags gets no more time by that: a series of epochs
    /// would keep it in the ISR, and no write would be acknowledged meanwhile.
    pub(super) fn begin_next_epoch(
        &mut self,
        now: Instant,
        replicas: impl Iterator<Item = (BrokerId, bool)>,
        leader_end: Offset,
    ) {
        let before = std::mem::take(&mut self.by_id);
        self.reset(now, replicas);
        for (replica, progress) in &mut self.by_id {
            if let Some(lagging) = before.get(replica).filter(|known| known.is_in_sync && !known.has_all(leader_end)) {
                progress.caught_up_at = progress.caught_up_at.min(lagging.caught_up_at);
            }
        }
    }

    /// Updates the followers within a leader epoch. One that has left the ISR must fetch again before it can rejoin.
    pub(super) fn update_within_epoch(&mut self, now: Instant, replicas: impl Iterator<Item = (BrokerId, bool)>) {
        let known = std::mem::take(&mut self.by_id);
        self.reset(now, replicas);
        for (replica, progress) in &mut self.by_id {
            let is_in_sync = progress.is_in_sync;
            if let Some(known) = known.get(replica).filter(|known| is_in_sync || !known.is_in_sync) {
                *progress = Progress { is_in_sync, ..*known };
            }
        }
    }

    /// Updates from the metadata which followers may join the ISR, and drops the positions of earlier incarnations.
    pub(super) fn refresh(&mut self, image: &Image) {
        for (&replica, progress) in &mut self.by_id {
            let broker = image.broker(replica);
            progress.position = progress.position.filter(|position| {
                broker.is_none_or(|broker| broker.epoch <= position.broker_epoch || planted::is(Bug::EarlierLifeCounts))
            });
            progress.is_eligible = progress.position.is_some() && image.is_active(replica);
            progress.is_disk_full = image.is_disk_full(replica);
            // When it returns, the high watermark must not wait while it fetches what it has missed.
            if (!progress.is_eligible || progress.is_disk_full) && !progress.is_in_sync {
                progress.forget_catch_up();
            }
        }
    }

    /// Records a fetch from `offset`. Returns false if it does not come from a follower's registered incarnation.
    pub(super) fn note_fetch(
        &mut self,
        now: Instant,
        image: &Image,
        replica: &FetchingReplica,
        offset: Offset,
        leader_end: Offset,
    ) -> bool {
        let broker = image.broker(replica.broker);
        let Some(progress) = self.by_id.get_mut(&replica.broker) else { return false };
        if refuses("Fetch with a wrong broker epoch", broker.is_none_or(|broker| broker.epoch != replica.broker_epoch))
        {
            return false;
        }
        progress.note_fetch(now, replica, offset, leader_end);
        progress.is_eligible = image.is_active(replica.broker);
        progress.is_disk_full = image.is_disk_full(replica.broker);
        true
    }

    /// Records that a fetch from `offset`, where the log ended, was repeated at a later time.
    pub(super) fn note_idle_fetch(&mut self, replica: &FetchingReplica, offset: Offset, at: Instant) {
        let Some(progress) = self.by_id.get_mut(&replica.broker) else { return };
        if let Some(position) = &mut progress.position
            && (position.broker_epoch, position.end, position.leader_end) == (replica.broker_epoch, offset, offset)
        {
            position.fetched_at = position.fetched_at.max(at);
            progress.caught_up_at = progress.caught_up_at.max(Some(at));
        }
    }

    /// Forgets what a follower had, until it fetches again.
    pub(super) fn forget_position(&mut self, replica: BrokerId) {
        if let Some(progress) = self.by_id.get_mut(&replica) {
            progress.position = None;
            progress.is_eligible = false;
            progress.forget_catch_up();
        }
    }

    /// Records a sync report for a fetch from `offset`. Returns false unless that is the last fetch that has counted.
    pub(super) fn note_report(&mut self, replica: &FetchingReplica, offset: Offset) -> bool {
        let Some(progress) = self.by_id.get_mut(&replica.broker) else { return false };
        let is_repeated = |last: Position| last.broker_epoch == replica.broker_epoch && last.fetch_offset == offset;
        let counts = progress.position.is_some_and(is_repeated);
        if counts {
            progress.note_synced(synced_offset(replica, offset));
        }
        counts
    }

    /// The lowest end offset of the followers, ignoring those that have not fetched within `timeout`.
    pub(super) fn lowest_end(&mut self, now: Instant, timeout: Duration) -> Offset {
        let mut lowest = Offset(i64::MAX);
        for progress in self.by_id.values_mut() {
            if progress.silence(now) <= timeout {
                lowest = lowest.min(progress.position.map_or(Offset(0), |position| position.end));
            } else if let Some(position) = &mut progress.position {
                position.started_empty = false;
            }
        }
        lowest
    }

    /// Whether a replica that fetches from `offset` got all its records from this leader, without timing out since.
    pub(super) fn is_bootstrapping(&self, replica: &FetchingReplica, offset: Offset) -> bool {
        let position = self.by_id.get(&replica.broker).and_then(|progress| progress.position);
        let started_empty =
            |position: Position| position.started_empty && position.broker_epoch == replica.broker_epoch;
        offset == replica.log_start_offset || position.is_some_and(started_empty)
    }

    /// The offset up to which a replica is known to have the log.
    pub(super) fn end_of(&self, replica: BrokerId) -> Option<Offset> {
        self.by_id.get(&replica)?.position.map(|position| position.end)
    }

    /// The time since a follower's last fetch.
    pub(super) fn silence_of(&self, replica: BrokerId, now: Instant) -> Option<Duration> {
        self.by_id.get(&replica).map(|progress| progress.silence(now))
    }

    /// A replica's log start offset, if it has reported one.
    pub(super) fn log_start_of(&self, replica: BrokerId) -> Option<Offset> {
        self.by_id.get(&replica)?.position.map(|position| position.log_start)
    }

    /// The broker epoch in which a replica has fetched, if it has.
    pub(super) fn broker_epoch_of(&self, replica: BrokerId) -> Option<i64> {
        self.by_id.get(&replica)?.position.map(|position| position.broker_epoch)
    }

    /// Whether a replica has had the whole log within the last `lag_max`.
    pub(super) fn is_caught_up(&self, replica: BrokerId, now: Instant, lag_max: Duration, leader_end: Offset) -> bool {
        let Some(progress) = self.by_id.get(&replica) else { return false };
        progress.has_all(leader_end) || progress.caught_up_at.is_some_and(|at| now.since(at) <= lag_max)
    }

    pub(super) fn is_disk_full(&self, replica: BrokerId) -> bool {
        self.by_id.get(&replica).is_some_and(|progress| progress.is_disk_full)
    }

    /// The replicas that may join the ISR once they have caught up, with their end offsets.
    pub(super) fn eligible(&self) -> impl Iterator<Item = (BrokerId, Offset)> {
        let eligible = self.by_id.iter().filter(|(_, progress)| progress.is_eligible);
        eligible.filter_map(|(replica, progress)| Some((*replica, progress.position?.end)))
    }

    /// The lowest log start offset of the followers that are online or electable. `None` if one has not reported it.
    pub(super) fn lowest_log_start(&self, image: &Image, electable: &[BrokerId]) -> Option<Offset> {
        let counts = |replica: BrokerId| {
            image.is_unfenced(replica) || electable.contains(&replica) && !planted::is(Bug::DeletionSkipsEligible)
        };
        let counted = self.by_id.iter().filter(|(replica, _)| counts(**replica));
        let mut starts = counted.map(|(_, progress)| progress.position.map(|position| position.log_start));
        starts.try_fold(Offset(i64::MAX), |lowest, start| Some(lowest.min(start?)))
    }
}

impl Progress {
    fn silence(&self, now: Instant) -> Duration {
        now.since(self.position.map_or(self.since, |position| position.fetched_at))
    }

    fn has_all(&self, leader_end: Offset) -> bool {
        self.position.is_some_and(|position| position.end >= leader_end)
    }

    fn note_fetch(&mut self, now: Instant, replica: &FetchingReplica, offset: Offset, leader_end: Offset) {
        let synced = synced_offset(replica, offset);
        self.note_synced(synced);
        let before = self.position;

        // The latest time at which the leader's log is known to have ended at or below the fetch offset.
        let mut milestone = before.and_then(|before| before.milestone);
        let passed_milestone = milestone.take_if(|(end, _)| offset >= *end);
        let ends =
            [Some((leader_end, now)), before.map(|before| (before.leader_end, before.fetched_at)), passed_milestone];
        let caught_up_at = ends.into_iter().flatten().filter(|(end, _)| offset >= *end).map(|(_, at)| at).max();

        // The oldest is kept, because under load the syncs never reach the newest.
        let mut unsynced_catch_up = before.and_then(|before| before.unsynced_catch_up);
        if synced == offset {
            self.caught_up_at = self.caught_up_at.max(caught_up_at);
        } else if let Some(at) = caught_up_at {
            unsynced_catch_up.get_or_insert((offset, at));
        }

        let continues = |before: Position| {
            before.started_empty && before.broker_epoch == replica.broker_epoch && before.end <= offset
        };
        self.position = Some(Position {
            broker_epoch: replica.broker_epoch,
            end: before.map_or(synced, |before| before.end),
            fetch_offset: offset,
            log_start: replica.log_start_offset,
            fetched_at: now,
            leader_end,
            milestone: milestone.or(self.is_in_sync.then_some((leader_end, now))),
            unsynced_catch_up,
            started_empty: offset == replica.log_start_offset || before.is_some_and(continues),
        });
    }

    fn note_synced(&mut self, synced: Offset) {
        let Some(position) = &mut self.position else { return };
        // A request that arrives out of order must not lower the position.
        position.end = position.end.max(synced);

        if let Some((_, at)) = position.unsynced_catch_up.take_if(|(offset, _)| synced >= *offset) {
            self.caught_up_at = self.caught_up_at.max(Some(at));
        }
        if synced >= position.leader_end {
            self.caught_up_at = self.caught_up_at.max(Some(position.fetched_at));
        }
    }

    fn forget_catch_up(&mut self) {
        self.caught_up_at = None;
        if let Some(position) = &mut self.position {
            position.unsynced_catch_up = None;
        }
    }
}

/// The offset up to which a replica that fetches from `offset` counts.
fn synced_offset(replica: &FetchingReplica, offset: Offset) -> Offset {
    let synced = replica.synced_offset.filter(|_| !planted::is(Bug::FetchAheadCounts));
    synced.map_or(offset, |synced| synced.min(offset))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::config::BrokerConfig;
    use crate::metadata::record::{BrokerRecord, Record};

    const TWO: BrokerId = BrokerId(2);

    /// Metadata in which broker 2 was registered at offset 7.
    fn image(is_fenced: bool) -> Image {
        let mut image = Image::new(Arc::new(BrokerConfig::default()));
        let broker = BrokerRecord { broker_id: TWO.0, is_fenced, ..Default::default() };
        image.apply(Offset(7), &Record::Broker(broker));
        image
    }

    fn replica() -> FetchingReplica {
        let (log_start_offset, high_watermark) = (Offset(0), Offset(0));
        FetchingReplica {
            broker: TWO,
            broker_epoch: 7,
            log_start_offset,
            high_watermark,
            wall: None,
            damaged_in: None,
            synced_offset: None,
        }
    }

    #[test]
    fn nobody_waits_for_a_follower_that_was_silent_for_too_long() {
        let (mut followers, timeout) = (Followers::default(), Duration::from_secs(10));
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        followers.reset(at(0), [(TWO, false)].into_iter());
        assert_eq!(followers.lowest_end(at(10), timeout), Offset(0), "it has not told what it has");
        assert_eq!(followers.lowest_end(at(11), timeout), Offset(i64::MAX));
        // Its log was empty, and grows.
        for (seconds, end) in [(20, 0), (25, 3)] {
            followers.note_fetch(at(seconds), &image(false), &replica(), Offset(end), Offset(9));
        }
        assert_eq!(followers.lowest_end(at(35), timeout), Offset(3));
        assert!(followers.is_bootstrapping(&replica(), Offset(3)), "all that it has is from here");
        assert_eq!(followers.lowest_end(at(36), timeout), Offset(i64::MAX));
        assert!(!followers.is_bootstrapping(&replica(), Offset(3)), "what has gone meanwhile it will not learn");
        assert!(followers.is_bootstrapping(&replica(), Offset(0)), "it has begun again");
    }

    #[test]
    fn another_epoch_of_the_leader_gives_more_time_only_to_a_follower_that_has_all() {
        let at = |seconds| Instant::default() + Duration::from_secs(seconds);
        for (fetched, expected) in [(8, false), (9, true)] {
            let mut followers = Followers::default();
            followers.reset(at(0), [(TWO, true)].into_iter());
            followers.note_fetch(at(0), &image(false), &replica(), Offset(fetched), Offset(9));
            followers.begin_next_epoch(at(20), [(TWO, true)].into_iter(), Offset(9));
            assert_eq!(followers.is_caught_up(TWO, at(31), Duration::from_secs(30), Offset(9)), expected);
        }
    }

    /// Regression: producers kept more in flight than one fetch returns, so no follower ever counted as caught up.
    #[test]
    fn an_isr_member_behind_a_standing_backlog_is_judged_by_its_lag_in_time() {
        let at = |seconds: i64| Instant::default() + Duration::from_secs(seconds.unsigned_abs());
        for (is_in_sync, backlog_seconds, expected) in [(true, 3, true), (true, 31, false), (false, 3, false)] {
            let mut followers = Followers::default();
            followers.reset(at(0), [(TWO, is_in_sync)].into_iter());
            for second in 0..100 {
                let leader_end = Offset(second + backlog_seconds);
                followers.note_fetch(at(second), &image(false), &replica(), Offset(second), leader_end);
                let is_caught_up = followers.is_caught_up(TWO, at(second), Duration::from_secs(30), leader_end);
                assert!(second <= 30 || is_caught_up == expected, "{backlog_seconds} s behind at {second} s");
            }
        }
    }

    #[test]
    fn a_follower_that_is_always_ahead_of_its_syncs_is_caught_up_while_they_advance() {
        let at = |seconds: i64| Instant::default() + Duration::from_secs(seconds.unsigned_abs());
        let mut followers = Followers::default();
        followers.reset(at(0), [(TWO, false)].into_iter());
        for second in 3..100 {
            // Its syncs take three seconds, and hang from offset 60 on.
            let ahead = FetchingReplica { synced_offset: Some(Offset(60.min(second - 3))), ..replica() };
            followers.note_fetch(at(second), &image(false), &ahead, Offset(second), Offset(second));
            let is_caught_up = followers.is_caught_up(TWO, at(second), Duration::from_secs(30), Offset(second));
            assert_eq!(is_caught_up, (6..=90).contains(&second), "at {second} s");
        }
    }

    /// Regression: the high watermark waited `replica.lag.time.max.ms` for a killed follower that was already fenced.
    /// It had caught up so recently that it seemed about to join the ISR.
    #[test]
    fn a_fenced_follower_is_not_about_to_join() {
        let mut followers = Followers::default();
        followers.reset(Instant::default(), [(TWO, true)].into_iter());
        assert!(followers.note_fetch(Instant::default(), &image(false), &replica(), Offset(3), Offset(3)));
        assert_eq!(followers.eligible().collect::<Vec<_>>(), [(TWO, Offset(3))]);
        followers.refresh(&image(true));
        assert_eq!(followers.eligible().count(), 0);
    }

    /// Regression: a stopping broker left the ISR and kept fetching. After its restart it seemed about to join, so
    /// writes stalled until it had caught up.
    #[test]
    fn a_follower_that_was_away_is_not_about_to_join() {
        let (mut followers, now, lag_max) = (Followers::default(), Instant::default(), Duration::from_secs(30));
        followers.reset(now, [(TWO, false)].into_iter());
        followers.note_fetch(now, &image(false), &replica(), Offset(3), Offset(3));
        followers.refresh(&image(true));
        followers.note_fetch(now, &image(false), &replica(), Offset(2), Offset(900));
        assert!(!followers.is_caught_up(TWO, now, lag_max, Offset(900)));
        followers.note_fetch(now, &image(false), &replica(), Offset(900), Offset(901));
        assert!(followers.is_caught_up(TWO, now, lag_max, Offset(901)));
    }

    /// Regression: an eligible replica was offline while records were deleted, was elected, and exposed them again.
    #[test]
    fn a_fenced_follower_that_may_be_elected_must_have_deleted_too() {
        let mut followers = Followers::default();
        followers.reset(Instant::default(), [(TWO, true)].into_iter());
        assert_eq!(followers.lowest_log_start(&image(false), &[]), None, "it has not told");
        assert_eq!(followers.lowest_log_start(&image(true), &[TWO]), None, "nor has it here");
        assert_eq!(followers.lowest_log_start(&image(true), &[]), Some(Offset(i64::MAX)), "nobody waits for it");
    }
}
