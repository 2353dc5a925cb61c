//! Incremental fetch sessions: a reader lists its partitions once, and then receives only changes.
//!
//! A session lives in the gateway of one shard, not in a connection. One that is not known (evicted, or made on another
//! shard) costs its reader one full fetch.
//!
//! A partition without news for a few fetches becomes *idle*. Fetches then omit it, until the reader names it or its
//! owner reports a change. So a fetch costs what has changed, however large its session is.
//!
//! Invariants, asserted by [`FetchSessions::check`]:
//! * Consumers have at most as many sessions as there are slots, and so have followers.
//! * The sessions of consumers fit their memory together.
//! * Each partition of a session is either idle or has one place in its order.
//!
//! Source: KIP-227, KIP-516 (topic ids in sessions).

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::ErrorCode;

use super::call::CallId;
use super::idle_partitions::IdlePartitions;
use super::topics::TopicRef;
use super::waiting::ROW_COPIES;
use crate::ids::{BrokerId, Offset, PartitionId, ShardId};
use crate::limits::FETCH_PARTITIONS_MAX;
use crate::message::{FetchTarget, IdleTarget, ReadOutcome, SessionUpdate};
use crate::planted::{self, Bug, refuses};
use crate::time::{Instant, WallMs};

/// A reader's fetch position and limits in one partition.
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
    /// Its latest fetch, which may have ended.
    call: CallId,
    idle: IdlePartitions,
    /// Whether the next fetch resumes all partitions. One that waits still relies on their owners.
    is_resume_due: bool,
    partitions: BTreeMap<PartitionKey, Entry>,
    /// Partitions in the order in which they are served: those that got records move to the end.
    order: BTreeMap<u64, PartitionKey>,
    next_place: u64,
    /// The memory of its partitions.
    bytes: usize,
}

#[derive(Debug)]
struct Entry {
    place: u64,
    wanted: Wanted,
    last_sent: Option<LastSent>,
    /// The responses without news since the last one with news, or since the reader has named the partition.
    quiet_fetches: u8,
    /// The partition's id, while it is idle.
    idle_as: Option<PartitionId>,
}

/// The sessions of one shard.
#[derive(Debug)]
pub(super) struct FetchSessions {
    shard: ShardId,
    shards: u16,
    slots: usize,
    /// The memory for all sessions of consumers.
    bytes_max: usize,
    sessions: BTreeMap<i32, Session>,
    next_id: i32,
    /// For the owners of idle partitions.
    updates: Vec<(ShardId, SessionUpdate)>,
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

impl SessionUse {
    pub(super) fn id(self) -> i32 {
        let (Self::Full { id } | Self::Incremental { id }) = self;
        id
    }
}

/// The fields of a Fetch request that concern its session.
pub(super) struct SessionRequest {
    pub(super) is_follower: bool,
    /// The follower and its wall clock time, if it says so.
    pub(super) clock: Option<(BrokerId, WallMs)>,
    pub(super) call: CallId,
    pub(super) id: i32,
    pub(super) epoch: i32,
    pub(super) by_topic_id: bool,
    pub(super) wanted: Vec<(PartitionKey, Wanted)>,
    pub(super) forgotten: Vec<PartitionKey>,
}

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// The responses without changes after which a partition becomes idle. Making it idle and waking it costs about as much
/// as including it in this many fetches.
const QUIET_FETCHES_MIN: u8 = 2;

/// A session that was used so recently is not evicted (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_AGE_MIN: Duration = Duration::from_secs(120);

impl FetchSessions {
    /// An empty cache with `slots` slots, and `bytes_max` of memory for consumers.
    pub(super) fn new(shard: ShardId, shards: u16, slots: usize, bytes_max: usize) -> Self {
        Self { shard, shards, slots, bytes_max, sessions: BTreeMap::new(), next_id: 0, updates: Vec::new() }
    }

    /// Applies a request to its session; returns the partitions that are not idle, in the order in which they are
    /// served.
    ///
    /// # Errors
    /// The session is not known, is at another epoch, names topics the other way, or has too many partitions.
    pub(super) fn begin(
        &mut self,
        request: SessionRequest,
        now: Instant,
    ) -> Result<(SessionUse, Vec<(PartitionKey, Wanted)>), ErrorCode> {
        if request.wanted.len() > FETCH_PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }

        match request.epoch {
            FINAL_EPOCH => {
                self.close(request.id);
                Ok((SessionUse::Full { id: 0 }, request.wanted))
            }
            INITIAL_EPOCH => {
                self.close(request.id);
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
        session.call = request.call;
        if std::mem::take(&mut session.is_resume_due) {
            session.resume_all();
        }
        let bytes_before = session.bytes;
        for (key, wanted) in &request.wanted {
            session.want(key.clone(), *wanted);
        }
        // Removals come last, as in Kafka: a partition that is both listed and forgotten is removed.
        for key in request.forgotten.iter().filter(|_| !planted::is(Bug::ForgottenStillFetched)) {
            session.forget(key);
        }
        if session.partitions.is_empty() {
            self.close(id);
            return Ok((SessionUse::Full { id: 0 }, request.wanted));
        }
        if session.partitions.len() > FETCH_PARTITIONS_MAX {
            self.close(id);
            return Err(ErrorCode::InvalidRequest);
        }

        if request.is_follower {
            session.idle.note_follower_fetch(request.clock);
        }
        let in_order = session.order.values().map(|key| (key.clone(), session.partitions[key].wanted)).collect();

        // The reader then sends a full fetch, which needs no session.
        if session.bytes > bytes_before && !session.is_follower && !self.make_memory(now, 0) {
            self.close(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok((SessionUse::Incremental { id }, in_order))
    }

    fn open(&mut self, request: &SessionRequest, now: Instant) -> i32 {
        let bytes = request.wanted.iter().map(|(key, _)| entry_bytes(key)).sum();
        let has_memory = request.is_follower || self.make_memory(now, bytes);
        if !has_memory || !self.make_space(now, request.is_follower) {
            return 0;
        }

        let mut session = Session {
            is_follower: request.is_follower,
            by_topic_id: request.by_topic_id,
            next_epoch: INITIAL_EPOCH + 1,
            last_used: now,
            call: request.call,
            idle: IdlePartitions::new(self.shards),
            is_resume_due: false,
            partitions: BTreeMap::new(),
            order: BTreeMap::new(),
            next_place: 0,
            bytes: 0,
        };
        for (key, wanted) in &request.wanted {
            session.want(key.clone(), *wanted);
        }

        let id = self.draw_id();
        self.sessions.insert(id, session);
        id
    }

    fn close(&mut self, id: i32) {
        if let Some(mut session) = self.sessions.remove(&id) {
            session.resume_all();
            self.updates.extend(session.idle.take_updates(id, session.last_used));
        }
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
    fn make_space(&mut self, now: Instant, is_follower: bool) -> bool {
        self.sessions.len() < self.slots
            || self.of_kind(is_follower).count() < self.slots
            || self.maybe_evict_oldest(now, is_follower)
    }

    /// Whether the sessions of consumers have `bytes` to spare, if need be after unused ones are evicted.
    fn make_memory(&mut self, now: Instant, bytes: usize) -> bool {
        while self.consumer_bytes() + bytes > self.bytes_max {
            if !self.maybe_evict_oldest(now, false) {
                return false;
            }
        }
        true
    }

    fn consumer_bytes(&self) -> usize {
        self.of_kind(false).map(|(_, session)| session.bytes).sum()
    }

    fn maybe_evict_oldest(&mut self, now: Instant, is_follower: bool) -> bool {
        let oldest = self.of_kind(is_follower).min_by_key(|(_, session)| session.last_used);
        let Some((&id, session)) = oldest else { return false };
        if now.since(session.last_used) < EVICTION_AGE_MIN {
            return false;
        }
        self.close(id);
        true
    }

    /// Whether an incremental response must include a partition with this outcome. Records it as sent.
    pub(super) fn note_outcome(&mut self, used: SessionUse, key: &PartitionKey, outcome: &ReadOutcome) -> bool {
        let is_full = matches!(used, SessionUse::Full { .. });
        // A reader whose session is closed or evicted has no use for its changes.
        let Some(session) = self.sessions.get_mut(&used.id()) else { return is_full };
        let Some(entry) = session.partitions.get_mut(key) else { return is_full };

        let last_sent = LastSent { high_watermark: outcome.high_watermark, log_start_offset: outcome.log_start_offset };
        let failed = outcome.code != ErrorCode::None;
        let records = !outcome.records.is_empty();
        // A divergence is repeated until the reader truncates, and a preferred replica until it fetches from there.
        let is_redirected = outcome.diverging_epoch.is_some() || outcome.preferred_replica.is_some();
        let news = records
            || failed
            || is_redirected
            || entry.last_sent != Some(last_sent)
            || entry.wanted.lacks(last_sent) && !planted::is(Bug::LackNotTold);

        // An error is repeated until it clears.
        entry.last_sent = (!failed || planted::is(Bug::FailureToldOnce)).then_some(last_sent);
        entry.quiet_fetches = if news { 0 } else { entry.quiet_fetches.saturating_add(1) };

        // A later fetch of the session may have overtaken this one.
        let is_idle = entry.idle_as.is_some();
        session.is_resume_due |= is_idle;

        // A partition that returned records goes last, so that it cannot starve the others of the byte budget. As in
        // Kafka, the response that opens a session does not change the order.
        if records && !is_full && !is_idle {
            session.move_to_end(key);
        }
        is_full || news
    }

    /// Makes a partition idle if it has had no news for long enough, up to the fetch `call`.
    pub(super) fn maybe_make_idle(&mut self, id: i32, call: CallId, key: &PartitionKey, target: FetchTarget) {
        let Some(session) = self.sessions.get_mut(&id).filter(|session| session.call == call) else { return };
        let entry = session.partitions.get_mut(key).expect("only a later fetch forgets a partition");
        let Some(sent) = entry.last_sent.filter(|sent| sent.high_watermark == target.offset) else { return };
        if entry.quiet_fetches < QUIET_FETCHES_MIN {
            return;
        }

        entry.idle_as = Some(target.partition);
        let key = session.order.remove(&entry.place).expect("a fetched partition has a place");
        session.idle.insert(key, IdleTarget { target, log_start_offset: sent.log_start_offset });
    }

    /// Resumes those of the partitions that are idle. Returns them with the session's latest fetch.
    pub(super) fn wake(
        &mut self,
        id: i32,
        partitions: &[PartitionId],
    ) -> Option<(CallId, Vec<(PartitionKey, Wanted)>)> {
        let session = self.sessions.get_mut(&id)?;
        Some((session.call, partitions.iter().filter_map(|partition| session.resume(*partition)).collect()))
    }

    /// Makes the next fetch of each consumer visit all its partitions, and so check its permissions again.
    pub(super) fn resume_consumers(&mut self) {
        for session in self.sessions.values_mut().filter(|session| !session.is_follower) {
            session.is_resume_due = true;
        }
    }

    /// The shards that own idle partitions of a session.
    pub(super) fn idle_owners(&self, id: i32) -> impl Iterator<Item = ShardId> {
        self.sessions.get(&id).into_iter().flat_map(|session| session.idle.owners())
    }

    /// What the owners must learn about a session, and about those that were closed.
    pub(super) fn take_updates(&mut self, id: i32) -> Vec<(ShardId, SessionUpdate)> {
        if let Some(session) = self.sessions.get_mut(&id) {
            self.updates.extend(session.idle.take_updates(id, session.last_used));
        }
        std::mem::take(&mut self.updates)
    }

    /// Asserts the invariants in the module's documentation.
    pub(super) fn check(&self) {
        for is_follower in [false, true] {
            assert!(self.of_kind(is_follower).count() <= self.slots, "sessions are evicted before new ones are made");
        }
        assert!(self.consumer_bytes() <= self.bytes_max, "the sessions of consumers fit their memory");
        for session in self.sessions.values() {
            let listed = session.order.len() + session.idle.len();
            assert_eq!(listed, session.partitions.len(), "each partition is idle or has one place");
        }
    }
}

impl Session {
    fn want(&mut self, key: PartitionKey, wanted: Wanted) {
        if let Some(entry) = self.partitions.get_mut(&key) {
            entry.wanted = wanted;
            entry.quiet_fetches = 0;
            if let Some(id) = entry.idle_as {
                self.resume(id);
            }
            return;
        }
        let place = self.next_place;
        self.next_place += 1;
        self.bytes += entry_bytes(&key);
        self.order.insert(place, key.clone());
        self.partitions.insert(key, Entry { place, wanted, last_sent: None, quiet_fetches: 0, idle_as: None });
    }

    fn forget(&mut self, key: &PartitionKey) {
        let Some(entry) = self.partitions.remove(key) else { return };
        self.bytes -= entry_bytes(key);
        match entry.idle_as {
            Some(id) => self.idle.remove(id),
            None => self.order.remove(&entry.place),
        };
    }

    /// Gives a partition its place back, if it is idle.
    fn resume(&mut self, id: PartitionId) -> Option<(PartitionKey, Wanted)> {
        let key = self.idle.remove(id)?;
        let entry = self.partitions.get_mut(&key).expect("a forgotten partition is not idle");
        entry.idle_as = None;
        entry.quiet_fetches = 0;
        self.order.insert(entry.place, key.clone());
        Some((key, entry.wanted))
    }

    fn resume_all(&mut self) {
        for id in self.idle.ids() {
            self.resume(id);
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

fn entry_bytes((topic, _): &PartitionKey) -> usize {
    ROW_COPIES * topic.row_bytes()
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
        SessionRequest {
            is_follower: false,
            clock: None,
            call: CallId(0),
            id,
            epoch,
            by_topic_id: false,
            wanted,
            forgotten: Vec::new(),
        }
    }

    fn opened(sessions: &mut FetchSessions) -> i32 {
        let wanted = vec![(key(0), wanted(0)), (key(1), wanted(0))];
        let (used, _) = sessions.begin(request(0, 0, wanted), NOW).unwrap();
        let SessionUse::Full { id } = used else { unreachable!("an initial request is full") };
        id
    }

    #[test]
    fn an_incremental_request_keeps_what_it_does_not_name() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let (used, all) = sessions.begin(request(id, 1, vec![(key(0), wanted(5))]), NOW).unwrap();
        assert_eq!(used, SessionUse::Incremental { id });
        assert_eq!(all, [(key(0), wanted(5)), (key(1), wanted(0))]);
        sessions.check();
    }

    #[test]
    fn only_news_is_told() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let used = SessionUse::Incremental { id };
        assert!(sessions.note_outcome(used, &key(0), &outcome(3)), "the first answer is news");
        assert!(!sessions.note_outcome(used, &key(0), &outcome(3)));
        assert!(sessions.note_outcome(used, &key(0), &outcome(4)), "the high watermark moved");
        assert!(sessions.note_outcome(used, &key(0), &with_records(4)), "records are news");
        for _ in 0..2 {
            let failed = ReadOutcome { code: ErrorCode::OffsetOutOfRange, ..outcome(4) };
            assert!(sessions.note_outcome(used, &key(0), &failed), "failures are repeated");
        }
        assert!(sessions.note_outcome(used, &key(0), &outcome(4)), "the end of a failure is news");
    }

    /// A reader whose log has diverged gets the divergence in every response.
    #[test]
    fn a_divergence_is_told_for_as_long_as_it_lasts() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let used = SessionUse::Incremental { id: opened(&mut sessions) };
        sessions.note_outcome(used, &key(0), &outcome(3));
        let diverging = ReadOutcome { diverging_epoch: Some((LeaderEpoch(0), Offset(2))), ..outcome(3) };
        for _ in 0..2 {
            assert!(sessions.note_outcome(used, &key(0), &diverging));
        }
        assert!(!sessions.note_outcome(used, &key(0), &outcome(3)), "and no longer");
    }

    /// A Java consumer closes its session while a fetch of it waits, and took all partitions in the response for an
    /// invalid one.
    #[test]
    fn a_session_that_was_closed_meanwhile_tells_nothing() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let (used, _) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        sessions.begin(request(id, FINAL_EPOCH, Vec::new()), NOW).unwrap();
        assert!(!sessions.note_outcome(used, &key(0), &with_records(3)));
        assert!(
            sessions.note_outcome(SessionUse::Full { id }, &key(0), &outcome(3)),
            "a full fetch is answered in full"
        );
    }

    /// A follower was told the high watermark together with a divergence, and took note of the divergence. It went on
    /// asking, was answered at once since there was news for it, and never told.
    #[test]
    fn a_replica_is_told_the_high_watermark_until_it_knows_it() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let used = SessionUse::Incremental { id };
        let knows = |high_watermark| Wanted { high_watermark: Offset(high_watermark), ..wanted(3) };
        sessions.begin(request(id, 1, vec![(key(0), knows(0))]), NOW).unwrap();
        for _ in 0..2 {
            assert!(sessions.note_outcome(used, &key(0), &outcome(3)));
        }
        let started = Wanted { log_start_offset: Offset(0), ..knows(3) };
        sessions.begin(request(id, 2, vec![(key(0), started)]), NOW).unwrap();
        assert!(!sessions.note_outcome(used, &key(0), &outcome(3)));
    }

    #[test]
    fn a_request_that_forgets_all_of_its_session_is_answered_without_one() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let wanted = vec![(key(0), wanted(5))];
        let forgets = SessionRequest { forgotten: vec![key(0), key(1)], ..request(id, 1, wanted.clone()) };
        assert_eq!(sessions.begin(forgets, NOW).unwrap(), (SessionUse::Full { id: 0 }, wanted));
    }

    #[test]
    fn a_partition_that_got_records_is_served_last_next_time() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        sessions.note_outcome(SessionUse::Incremental { id }, &key(0), &with_records(3));
        let (_, order) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        assert_eq!(order.iter().map(|((_, index), _)| *index).collect::<Vec<_>>(), [1, 0]);
    }

    /// The response that opens a session keeps the requested order.
    #[test]
    fn a_partition_that_got_records_when_its_session_was_opened_keeps_its_place() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        sessions.note_outcome(SessionUse::Full { id }, &key(0), &with_records(3));
        let (_, order) = sessions.begin(request(id, 1, Vec::new()), NOW).unwrap();
        assert_eq!(order.iter().map(|((_, index), _)| *index).collect::<Vec<_>>(), [0, 1]);
    }

    #[test]
    fn wrong_ids_and_epochs_are_refused() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, usize::MAX);
        let id = opened(&mut sessions);
        let mut rejection = |id, epoch| sessions.begin(request(id, epoch, Vec::new()), NOW).unwrap_err();
        assert_eq!(rejection(id + 1, 1), ErrorCode::FetchSessionIdNotFound);
        assert_eq!(rejection(id, 2), ErrorCode::InvalidFetchSessionEpoch);
        let by_id = SessionRequest { by_topic_id: true, ..request(id, 1, Vec::new()) };
        assert_eq!(sessions.begin(by_id, NOW).unwrap_err(), ErrorCode::FetchSessionTopicIdError);
    }

    #[test]
    fn followers_have_slots_of_their_own() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 1, usize::MAX);
        opened(&mut sessions);
        let of_follower = || SessionRequest { is_follower: true, ..request(0, 0, vec![(key(0), wanted(0))]) };
        assert_ne!(sessions.begin(of_follower(), NOW).unwrap().0, SessionUse::Full { id: 0 });
        assert_eq!(sessions.begin(of_follower(), NOW).unwrap().0, SessionUse::Full { id: 0 });
        sessions.check();
    }

    #[test]
    fn a_session_that_is_in_use_is_not_evicted() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 1, usize::MAX);
        let first = opened(&mut sessions);
        assert_ne!(first, 0);
        assert_eq!(opened(&mut sessions), 0, "no slot is free");
        let later = NOW + EVICTION_AGE_MIN;
        let (used, _) = sessions.begin(request(0, 0, vec![(key(0), wanted(0))]), later).unwrap();
        assert!(matches!(used, SessionUse::Full { id } if id != 0 && id != first));
        sessions.check();
    }

    #[test]
    fn consumers_fetch_without_a_session_once_sessions_fill_their_memory() {
        let mut sessions = FetchSessions::new(ShardId(1), 1, 10, 3 * entry_bytes(&key(0)));
        let mut fetch_at = |now: Instant, id: i32, epoch: i32, indexes: &[i32]| {
            let partitions = indexes.iter().map(|index| (key(*index), wanted(0))).collect();
            let begun = sessions.begin(request(id, epoch, partitions), now);
            sessions.check();
            begun.map(|(used, _)| used.id())
        };

        let first = fetch_at(NOW, 0, 0, &[0, 1]).unwrap();
        assert_eq!(fetch_at(NOW, 0, 0, &[0, 1]), Ok(0));
        assert_eq!(fetch_at(NOW, first, 1, &[2]), Ok(first));
        assert_eq!(fetch_at(NOW, first, 2, &[3]), Err(ErrorCode::FetchSessionIdNotFound));

        assert_ne!(fetch_at(NOW, 0, 0, &[0, 1]), Ok(0));
        assert_ne!(fetch_at(NOW + EVICTION_AGE_MIN, 0, 0, &[0, 1]), Ok(0), "an unused session gives way");
    }
}
