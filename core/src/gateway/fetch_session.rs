//! Incremental fetch sessions: a reader lists its partitions once, and then receives only changes.
//!
//! A session lives in the gateway of one shard, not in a connection. One that is not known (evicted, or made on another
//! shard) costs its reader one full fetch.
//!
//! Invariants, asserted by [`FetchSessions::check`]:
//! * Consumers have at most as many sessions as there are slots, and so have followers.
//! * A session's order holds each of its partitions once.
//!
//! Source: KIP-227, KIP-516 (topic ids in sessions).

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::topics::TopicRef;
use crate::ids::{Offset, ShardId};
use crate::message::ReadOutcome;
use crate::planted::{self, Bug, refuses};
use crate::time::Instant;

/// What a reader wants of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) offset: Offset,
    pub(super) bytes_max: u64,
    pub(super) current_leader_epoch: i32,
    pub(super) last_fetched_epoch: i32,
    pub(super) log_start_offset: Offset,
    pub(super) high_watermark: Offset,
    pub(super) damaged_in_epoch: i32,
    pub(super) synced_offset: Option<Offset>,
}

impl Wanted {
    /// Whether a replica's reported high watermark is behind this one. It may have received it with a divergence, or
    /// before it truncated its log (KIP-1166).
    fn lacks(&self, last_sent: LastSent) -> bool {
        const NOT_SAID: Offset = Offset(i64::MAX);
        let is_behind = self.log_start_offset < last_sent.log_start_offset.min(self.high_watermark);
        self.high_watermark < last_sent.high_watermark || self.high_watermark != NOT_SAID && is_behind
    }
}

/// The state of one partition that was last sent to the reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LastSent {
    high_watermark: Offset,
    log_start_offset: Offset,
}

/// A partition as Fetch names it.
pub(super) type PartitionKey = (TopicRef, i32);

/// One reader's partitions.
#[derive(Debug)]
struct Session {
    is_follower: bool,
    by_topic_id: bool,
    next_epoch: i32,
    last_used: Instant,
    partitions: BTreeMap<PartitionKey, Entry>,
    /// Partitions in the order in which they are served: those that got records move to the end.
    order: BTreeMap<u64, PartitionKey>,
    next_place: u64,
}

#[derive(Debug)]
struct Entry {
    place: u64,
    wanted: Wanted,
    last_sent: Option<LastSent>,
}

/// The sessions of one shard.
#[derive(Debug)]
pub(super) struct FetchSessions {
    shard: ShardId,
    slots: usize,
    sessions: BTreeMap<i32, Session>,
    next_id: i32,
}

/// A request's role in its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SessionUse {
    /// Every partition is named and answered.
    Full {
        /// The session that the response opens, or 0.
        id: i32,
    },
    /// Only changes are named and answered.
    Incremental {
        /// The session.
        id: i32,
    },
}

/// What a request says of its session.
pub(super) struct SessionRequest {
    pub(super) is_follower: bool,
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) by_topic_id: bool,
    pub(super) wanted: Vec<(PartitionKey, Wanted)>,
    pub(super) forgotten: Vec<PartitionKey>,
}

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// A session that was used so recently is not evicted (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE_MIN: Duration = Duration::from_secs(120);

impl FetchSessions {
    /// An empty cache with `slots` slots.
    pub(super) fn new(shard: ShardId, slots: usize) -> Self {
        Self { shard, slots, sessions: BTreeMap::new(), next_id: 0 }
    }

    /// Applies a request to its session; returns what it wants now, in the order in which that is served.
    ///
    /// # Errors
    /// The session is not known, is at another epoch, or names topics the other way.
    pub(super) fn begin(
        &mut self,
        request: SessionRequest,
        now: Instant,
    ) -> Result<(SessionUse, Vec<(PartitionKey, Wanted)>), ErrorCode> {
        match request.epoch {
            FINAL_EPOCH => {
                self.sessions.remove(&request.id);
                Ok((SessionUse::Full { id: 0 }, request.wanted))
            }
            INITIAL_EPOCH => {
                self.sessions.remove(&request.id);
                let id = self.open(&request, now);
                Ok((SessionUse::Full { id }, request.wanted))
            }
            _ => self.resume(request, now),
        }
    }

    fn resume(
        &mut self,
        request: SessionRequest,
        now: Instant,
    ) -> Result<(SessionUse, Vec<(PartitionKey, Wanted)>), ErrorCode> {
        let id = request.id;
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if refuses("Fetch with a wrong session epoch", request.epoch != session.next_epoch) {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if refuses("Fetch session mixing topic names and ids", request.by_topic_id != session.by_topic_id) {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.next_epoch = if session.next_epoch == i32::MAX { 1 } else { session.next_epoch + 1 };
        session.last_used = now;
        for (key, wanted) in &request.wanted {
            session.want(key.clone(), *wanted);
        }
        // Last, as Kafka does it: what is both wanted and forgotten is forgotten.
        for key in request.forgotten.iter().filter(|_| !planted::is(Bug::ForgottenStillFetched)) {
            session.forget(key);
        }
        if session.partitions.is_empty() {
            self.sessions.remove(&id);
            return Ok((SessionUse::Full { id: 0 }, request.wanted));
        }
        let in_order = session.order.values().map(|key| (key.clone(), session.partitions[key].wanted)).collect();
        Ok((SessionUse::Incremental { id }, in_order))
    }

    fn open(&mut self, request: &SessionRequest, now: Instant) -> i32 {
        if !self.make_room(now, request.is_follower) {
            return 0;
        }
        let mut session = Session {
            is_follower: request.is_follower,
            by_topic_id: request.by_topic_id,
            next_epoch: INITIAL_EPOCH + 1,
            last_used: now,
            partitions: BTreeMap::new(),
            order: BTreeMap::new(),
            next_place: 0,
        };
        for (key, wanted) in &request.wanted {
            session.want(key.clone(), *wanted);
        }
        let id = self.draw_id();
        self.sessions.insert(id, session);
        id
    }

    /// Ids of different shards differ, so that a session is never taken for another shard's.
    fn draw_id(&mut self) -> i32 {
        loop {
            self.next_id = (self.next_id + 1) & 0x003f_ffff;
            let id = i32::from(self.shard.0 & 0xff) << 22 | self.next_id;
            if id != 0 && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }

    fn of_kind(&self, is_follower: bool) -> impl Iterator<Item = (&i32, &Session)> {
        self.sessions.iter().filter(move |(_, session)| session.is_follower == is_follower)
    }

    /// Followers have their own slots. Without a session their partitions are served in a fixed order, and under load
    /// the last ones would never be replicated.
    fn make_room(&mut self, now: Instant, is_follower: bool) -> bool {
        if self.sessions.len() < self.slots || self.of_kind(is_follower).count() < self.slots {
            return true;
        }
        let oldest = self.of_kind(is_follower).min_by_key(|(_, session)| session.last_used);
        let Some((&id, session)) = oldest else { return false };
        if now.since(session.last_used) < EVICTION_AGE_MIN {
            return false;
        }
        self.sessions.remove(&id);
        true
    }

    /// Whether an incremental response must include a partition with this outcome. Records it as sent.
    pub(super) fn tell(&mut self, used: SessionUse, key: &PartitionKey, outcome: &ReadOutcome) -> bool {
        let (SessionUse::Full { id } | SessionUse::Incremental { id }) = used;
        let is_full = matches!(used, SessionUse::Full { .. });
        // A reader whose session is closed or evicted has no use for its changes.
        let Some(session) = self.sessions.get_mut(&id) else { return is_full };
        let Some(entry) = session.partitions.get_mut(key) else { return is_full };
        let last_sent = LastSent { high_watermark: outcome.high_watermark, log_start_offset: outcome.log_start_offset };
        let (failed, records) = (outcome.code != ErrorCode::None, !outcome.records.is_empty());
        // A divergence is repeated until the reader truncates, and a preferred replica until it fetches from there.
        let is_sent_away = outcome.diverging_epoch.is_some() || outcome.preferred_replica.is_some();
        let news = records
            || failed
            || is_sent_away
            || entry.last_sent != Some(last_sent)
            || entry.wanted.lacks(last_sent) && !planted::is(Bug::LackNotTold);
        // An error is repeated until it clears.
        entry.last_sent = (!failed || planted::is(Bug::FailureToldOnce)).then_some(last_sent);
        // As in Kafka, where the response that opens a session moves nothing.
        if records && !is_full {
            session.move_to_end(key);
        }
        is_full || news
    }

    /// Asserts the invariants in the module's documentation.
    pub(super) fn check(&self) {
        for is_follower in [false, true] {
            assert!(self.of_kind(is_follower).count() <= self.slots, "sessions are evicted before new ones are made");
        }
        for session in self.sessions.values() {
            assert_eq!(session.order.len(), session.partitions.len(), "each partition has one place");
        }
    }
}

impl Session {
    fn want(&mut self, key: PartitionKey, wanted: Wanted) {
        if let Some(entry) = self.partitions.get_mut(&key) {
            entry.wanted = wanted;
            return;
        }
        let place = self.next_place;
        self.next_place += 1;
        self.order.insert(place, key.clone());
        self.partitions.insert(key, Entry { place, wanted, last_sent: None });
    }

    fn forget(&mut self, key: &PartitionKey) {
        if let Some(entry) = self.partitions.remove(key) {
            self.order.remove(&entry.place);
        }
    }

    fn move_to_end(&mut self, key: &PartitionKey) {
        let entry = self.partitions.get_mut(key).expect("the caller looked it up");
        let key = self.order.remove(&entry.place).expect("each partition has one place");
        entry.place = self.next_place;
        self.order.insert(self.next_place, key);
        self.next_place += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::memory::MemoryDisk;
    use crate::disk::{Disk, FileSlice, LogPath, OpenMode};
    use crate::ids::LeaderEpoch;

    const NOW: Instant = Instant(0);

    fn key(index: i32) -> PartitionKey {
        (TopicRef::Name("t".to_owned()), index)
    }

    fn wanted(offset: i64) -> Wanted {
        Wanted {
            damaged_in_epoch: -1,
            synced_offset: None,
            offset: Offset(offset),
            bytes_max: 1,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: Offset(-1),
            high_watermark: Offset(i64::MAX),
        }
    }

    fn outcome(high_watermark: i64) -> ReadOutcome {
        let high_watermark = Offset(high_watermark);
        ReadOutcome {
            code: ErrorCode::None,
            high_watermark,
            log_start_offset: Offset(0),
            ..ReadOutcome::refused(ErrorCode::None)
        }
    }

    fn with_records(high_watermark: i64) -> ReadOutcome {
        let mut disk = MemoryDisk::new();
        let file = disk.open(&LogPath::root().join("records"), OpenMode::New).unwrap();
        ReadOutcome { records: vec![FileSlice::new(disk.pin(file), 0, 1)], ..outcome(high_watermark) }
    }

    fn request(id: i32, epoch: i32, wanted: Vec<(PartitionKey, Wanted)>) -> SessionRequest {
        SessionRequest { is_follower: false, id, epoch, by_topic_id: false, wanted, forgotten: Vec::new() }
    }

    fn opened(sessions: &mut FetchSessions) -> i32 {
        let wanted = vec![(key(0), wanted(0)), (key(1), wanted(0))];
        let (used, _) = sessions.begin(request(0, 0, wanted), NOW).unwrap();
        let SessionUse::Full { id } = used else { unreachable!("an initial request is full") };
        id
    }

    #[test]
    fn an_incremental_request_keeps_what_it_does_not_name() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let (used, all) = sessions.begin(request(id, 1, vec![(key(0), wanted(5))]), NOW).unwrap();
        assert_eq!(used, SessionUse::Incremental { id });
        assert_eq!(all, [(key(0), wanted(5)), (key(1), wanted(0))]);
        sessions.check();
    }

    #[test]
    fn only_news_is_told() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let used = SessionUse::Incremental { id };
        assert!(sessions.tell(used, &key(0), &outcome(3)), "the first answer is news");
        assert!(!sessions.tell(used, &key(0), &outcome(3)));
        assert!(sessions.tell(used, &key(0), &outcome(4)), "the high watermark moved");
        assert!(sessions.tell(used, &key(0), &with_records(4)), "records are news");
        for _ in 0..2 {
            let failed = ReadOutcome { code: ErrorCode::OffsetOutOfRange, ..outcome(4) };
            assert!(sessions.tell(used, &key(0), &failed), "failures are repeated");
        }
        assert!(sessions.tell(used, &key(0), &outcome(4)), "the end of a failure is news");
    }

    /// A reader whose log has diverged gets the divergence in every response.
    #[test]
    fn a_divergence_is_told_for_as_long_as_it_lasts() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let used = SessionUse::Incremental { id: opened(&mut sessions) };
        sessions.tell(used, &key(0), &outcome(3));
        let diverging = ReadOutcome { diverging_epoch: Some((LeaderEpoch(0), Offset(2))), ..outcome(3) };
        for _ in 0..2 {
            assert!(sessions.tell(used, &key(0), &diverging));
        }
        assert!(!sessions.tell(used, &key(0), &outcome(3)), "and no longer");
    }

    /// A Java consumer closes its session while a fetch of it waits, and took all partitions in the response for an
    /// invalid one.
    #[test]
    fn a_session_that_was_closed_meanwhile_tells_nothing() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let (used, _) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        sessions.begin(request(id, FINAL_EPOCH, Vec::new()), NOW).unwrap();
        assert!(!sessions.tell(used, &key(0), &with_records(3)));
        assert!(sessions.tell(SessionUse::Full { id }, &key(0), &outcome(3)), "a full fetch is answered in full");
    }

    /// A follower was told the high watermark together with a divergence, and took note of the divergence. It went on
    /// asking, was answered at once since there was news for it, and never told.
    #[test]
    fn a_replica_is_told_the_high_watermark_until_it_knows_it() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let used = SessionUse::Incremental { id };
        let knows = |high_watermark| Wanted { high_watermark: Offset(high_watermark), ..wanted(3) };
        sessions.begin(request(id, 1, vec![(key(0), knows(0))]), NOW).unwrap();
        for _ in 0..2 {
            assert!(sessions.tell(used, &key(0), &outcome(3)));
        }
        let started = Wanted { log_start_offset: Offset(0), ..knows(3) };
        sessions.begin(request(id, 2, vec![(key(0), started)]), NOW).unwrap();
        assert!(!sessions.tell(used, &key(0), &outcome(3)));
    }

    #[test]
    fn a_request_that_forgets_all_of_its_session_is_answered_without_one() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let wanted = vec![(key(0), wanted(5))];
        let forgets = SessionRequest { forgotten: vec![key(0), key(1)], ..request(id, 1, wanted.clone()) };
        assert_eq!(sessions.begin(forgets, NOW).unwrap(), (SessionUse::Full { id: 0 }, wanted));
    }

    #[test]
    fn a_partition_that_got_records_is_served_last_next_time() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        sessions.tell(SessionUse::Incremental { id }, &key(0), &with_records(3));
        let (_, order) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        assert_eq!(order.iter().map(|((_, index), _)| *index).collect::<Vec<_>>(), [1, 0]);
    }

    /// The response that opens a session keeps the requested order.
    #[test]
    fn a_partition_that_got_records_when_its_session_was_opened_keeps_its_place() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        sessions.tell(SessionUse::Full { id }, &key(0), &with_records(3));
        let (_, order) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        assert_eq!(order.iter().map(|((_, index), _)| *index).collect::<Vec<_>>(), [0, 1]);
    }

    #[test]
    fn wrong_ids_and_epochs_are_refused() {
        let mut sessions = FetchSessions::new(ShardId(1), 10);
        let id = opened(&mut sessions);
        let mut rejection = |id, epoch| sessions.begin(request(id, epoch, Vec::new()), NOW).unwrap_err();
        assert_eq!(rejection(id + 1, 1), ErrorCode::FetchSessionIdNotFound);
        assert_eq!(rejection(id, 2), ErrorCode::InvalidFetchSessionEpoch);
        let by_id = SessionRequest { by_topic_id: true, ..request(id, 1, Vec::new()) };
        assert_eq!(sessions.begin(by_id, NOW).unwrap_err(), ErrorCode::FetchSessionTopicIdError);
    }

    #[test]
    fn followers_have_slots_of_their_own() {
        let mut sessions = FetchSessions::new(ShardId(1), 1);
        opened(&mut sessions);
        let of_follower = || SessionRequest { is_follower: true, ..request(0, 0, vec![(key(0), wanted(0))]) };
        assert_ne!(sessions.begin(of_follower(), NOW).unwrap().0, SessionUse::Full { id: 0 });
        assert_eq!(sessions.begin(of_follower(), NOW).unwrap().0, SessionUse::Full { id: 0 });
        sessions.check();
    }

    #[test]
    fn a_session_that_is_in_use_is_not_evicted() {
        let mut sessions = FetchSessions::new(ShardId(1), 1);
        let first = opened(&mut sessions);
        assert_ne!(first, 0);
        assert_eq!(opened(&mut sessions), 0, "no slot is free");
        let later = NOW + EVICTION_AGE_MIN;
        let (used, _) = sessions.begin(request(0, 0, vec![(key(0), wanted(0))]), later).unwrap();
        assert!(matches!(used, SessionUse::Full { id } if id != 0 && id != first));
        sessions.check();
    }
}
