//! The readers for whose fetch sessions a partition of this shard is [idle](SessionUpdate).
//!
//! Every mutable access to a replica with such readers is recorded (see `tracked_map`). After each input, those
//! replicas are compared with what their readers know, so no change has to remember to wake them.
//!
//! A follower's fetches count for its idle partitions too. Their leaders learn the time of the last one only when they
//! need it: when they change, and while the broker has no lease.

use std::collections::{BTreeMap, BTreeSet};

use super::Reader;
use crate::ids::{PartitionId, ShardId};
use crate::message::{IdleTarget, SessionUpdate, ShardMessage};
use crate::outbox::Outbox;
use crate::partition::replicas::Replicas;
use crate::planted::{self, Bug};
use crate::time::{Instant, Now};

/// The shard of a session's gateway, and the session's id there.
type SessionKey = (ShardId, i32);

#[derive(Default)]
pub(in crate::partition) struct IdleReaders {
    /// No list is empty.
    readers: BTreeMap<PartitionId, Vec<Readers>>,
    sessions: BTreeMap<SessionKey, Session>,
    /// The partitions with new readers. They may have changed since the readers' last responses.
    unreviewed: BTreeSet<PartitionId>,
}

/// Sessions at the same position. They are compared once, so that abandoned ones make no access more expensive.
struct Readers {
    idle: IdleTarget,
    /// Never empty.
    sessions: BTreeSet<SessionKey>,
}

#[derive(Default)]
struct Session {
    fetched_at: Instant,
    /// Never 0.
    partitions: usize,
}

impl IdleReaders {
    pub fn handle_update(&mut self, from: ShardId, update: SessionUpdate, replicas: &mut Replicas) {
        let key = (from, update.session);
        for id in update.resumed {
            self.remove(id, key, replicas);
        }

        for idle in update.idle {
            self.insert(key, idle);
        }
        if let Some(session) = self.sessions.get_mut(&key) {
            session.fetched_at = update.fetched_at;
        }
    }

    /// Wakes the sessions that are no longer up to date with a replica that was accessed.
    pub fn wake_changed(&mut self, now: Now, reader: &mut Reader<'_>, out: &mut Outbox) {
        self.unreviewed.extend(reader.replicas.take_accessed());
        if self.unreviewed.is_empty() {
            return;
        }

        let mut woken: BTreeMap<SessionKey, Vec<PartitionId>> = BTreeMap::new();
        while let Some(id) = self.unreviewed.pop_first() {
            let outdated =
                self.readers.get(&id).into_iter().flatten().filter(|same| !reader.is_up_to_date(now, &same.idle));
            for key in outdated.flat_map(|same| &same.sessions).copied().collect::<Vec<_>>() {
                self.remove(id, key, reader.replicas);
                woken.entry(key).or_default().push(id);
            }
            if self.readers.contains_key(&id) {
                reader.replicas.report_next_access(id);
            }
        }

        for ((shard, session), partitions) in woken {
            out.shards.push((shard, ShardMessage::SessionWoken { session, partitions }));
        }
    }

    /// Records in all leaders when their followers have last fetched.
    pub fn count_fetches(&self, replicas: &mut Replicas) {
        for same in self.readers.values().flatten().filter(|same| same.idle.target.replica.is_some()) {
            for key in &same.sessions {
                count_fetch(&same.idle, self.sessions[key].fetched_at, replicas);
            }
        }
    }

    fn insert(&mut self, key: SessionKey, mut idle: IdleTarget) {
        // These fields do not decide whether a reader is up to date.
        idle.target.bytes_max = 0;
        if let Some(follower) = &mut idle.target.replica {
            follower.wall = None;
        }

        let id = idle.target.partition;
        let readers = self.readers.entry(id).or_default();
        if let Some(same) = readers.iter_mut().find(|same| same.idle == idle) {
            let is_new = same.sessions.insert(key);
            assert!(is_new, "a partition is resumed before it is idle again");
        } else {
            readers.reserve_exact(1);
            readers.push(Readers { idle, sessions: BTreeSet::from([key]) });
            self.unreviewed.insert(id);
        }
        self.sessions.entry(key).or_default().partitions += 1;
    }

    fn remove(&mut self, id: PartitionId, key: SessionKey, replicas: &mut Replicas) {
        let Some(readers) = self.readers.get_mut(&id) else { return };
        let Some(same) = readers.iter_mut().find(|same| same.sessions.contains(&key)) else { return };
        let session = self.sessions.get_mut(&key).expect("a session lasts as long as its readers");
        count_fetch(&same.idle, session.fetched_at, replicas);

        same.sessions.remove(&key);
        readers.retain(|same| !same.sessions.is_empty());
        if readers.is_empty() {
            self.readers.remove(&id);
        }
        session.partitions -= 1;
        if session.partitions == 0 {
            self.sessions.remove(&key);
        }
    }
}

fn count_fetch(IdleTarget { target, .. }: &IdleTarget, fetched_at: Instant, replicas: &mut Replicas) {
    if let Some(follower) = &target.replica
        && let Some(leader) = replicas.leaders.get_mut(&target.partition)
        && target.current_leader_epoch == Some(leader.state().leader_epoch)
        && !planted::is(Bug::IdleFetchesUncounted)
    {
        leader.note_idle_fetch(follower, target.offset, fetched_at);
    }
}
