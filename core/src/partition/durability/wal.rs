//! Which appends a shard writes ahead ([`crate::wal`]), and how its ring gets free again.
//!
//! Rounds and syncs are under way independently of each other, so an acknowledgement waits for no checkpoint, and for no other log's
//! new segment. An append that cannot be written ahead is synced in its own file (`sync`): a large one, the first in a segment, one
//! that finds the ring full.
//!
//! When half of the ring is needed, the shard *settles* the logs that it holds:
//! 1. Syncs cover their files.
//! 2. The next one covers their recovery points, so that damage in what has left the ring is not taken for a torn tail.
//! 3. The next round says that those before step 1 are not needed.
//!
//! A round ends only when the medium has written all that it was given before, so segments reach it in small portions: each sync of
//! step 1 covers a few logs, and a log that has gathered much is synced without waiting for the others.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::{Partitions, Readiness, halt_of};
use crate::disk::Disk;
use crate::disk::is_refusal;
use crate::event::Event;
use crate::ids::{PartitionId, SyncToken};
use crate::limits::{SETTLED_FILE_BYTES, SETTLED_LOG_BYTES, SETTLED_PORTION_BYTES, WRITE_AHEAD_TAIL_BYTES_MAX};
use crate::measure::Histogram;
use crate::outbox::{Outbox, SyncRequest};
use crate::planted::{self, Bug};
use crate::time::{Instant, Now, Reason};
use crate::wal::{DIRECTORY, Place, Ring, Unfilled};

/// A shard's ring, and what waits for it.
#[derive(Default)]
pub(super) struct Ahead {
    /// There until the ring is, unless nothing is to be written ahead.
    unfilled: Option<Unfilled>,
    /// Whether the ring would have spared the next sync something.
    is_missed: bool,
    ring: Option<Ring>,
    /// The logs that wait for the next round.
    appended: BTreeSet<PartitionId>,
    /// How many bytes each log has written ahead since it was last given to a sync for that.
    gathered: BTreeMap<PartitionId, u64>,
    settling: Option<Settling>,
    /// When the last round was asked for.
    asked_at: Instant,
    /// How long rounds have taken.
    pub(super) times: Histogram,
}

struct Settling {
    /// What lies before becomes free.
    place: Place,
    /// The logs that no sync was asked for yet.
    unsynced: Vec<PartitionId>,
    /// Those that the awaited sync covers; none if it is only for the last recovery points.
    synced: Vec<PartitionId>,
    awaited: SyncToken,
}

impl Ahead {
    pub(super) fn new(unfilled: Option<Unfilled>) -> Self {
        Self { unfilled, ..Self::default() }
    }

    /// Whether a log may only grow.
    pub(super) fn holds(&self, id: PartitionId) -> bool {
        self.ring.as_ref().is_some_and(|ring| ring.holds(id))
    }

    /// Has the next round release a log whose files are synced, or that is gone for good.
    pub(super) fn release(&mut self, id: PartitionId) {
        self.ring.iter_mut().for_each(|ring| ring.release(id));
    }

    /// Whether a log is to be released, and that is not durable yet.
    pub(super) fn awaits_release(&self, id: PartitionId) -> bool {
        self.ring.as_ref().is_some_and(|ring| ring.is_releasing(id))
    }

    /// A round is due at once, if one is: it shares its write with whatever has come while the last one ran.
    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let is_due = |ring: &Ring| !ring.is_writing() && (!self.appended.is_empty() || ring.has_news());
        self.ring.as_ref().is_some_and(is_due).then_some((Instant(0), "round"))
    }

    /// Whether no round is due or under way.
    pub(super) fn is_idle(&self) -> bool {
        self.poll_timeout().is_none() && !self.ring.as_ref().is_some_and(Ring::is_writing)
    }

    pub(super) fn check(&self) {
        self.ring.iter().for_each(Ring::check);
    }
}

impl Partitions {
    /// Takes the end of a round.
    pub fn handle_overwritten(&mut self, now: Now, result: io::Result<()>, out: &mut Outbox) {
        if let Err(error) = result {
            return self.halt_unsure("cannot write to", DIRECTORY, error, out);
        }
        self.ahead.times.note(now.mono - self.ahead.asked_at);
        let ring = self.ahead.ring.as_mut().expect("a round ends in its ring");
        for (id, tail) in ring.end_round() {
            let Some(replica) = self.replicas.get_mut(id) else { continue };
            replica.log.mark_written_ahead(&tail);
            let gathered = self.ahead.gathered.entry(id).or_default();
            *gathered += u64::from(tail.len);
            if *gathered >= SETTLED_LOG_BYTES {
                self.ahead.gathered.remove(&id);
                self.replicas.lane.mark_dirty(id);
            }
            if self.replicas.leaders.contains_key(&id) {
                self.note_progress(now, id, out);
            }
        }
        self.make_cuts(now, out);
        self.answer_deletions(now, out);
        self.maybe_finish_stop(now, out);
        self.answer_changed_watches(now, out);
    }

    /// Has the next round make durable what a log has appended. False if a sync must do that.
    pub(super) fn maybe_write_ahead(&mut self, id: PartitionId) -> bool {
        let len = self.replicas.get_mut(id).and_then(|replica| replica.log.tail_len());
        if self.readiness != Readiness::Ready || len.is_none_or(|len| len > WRITE_AHEAD_TAIL_BYTES_MAX) {
            return false;
        }
        self.ahead.is_missed = self.ahead.ring.is_none();
        if !self.ahead.is_missed {
            self.ahead.appended.insert(id);
        }
        !self.ahead.is_missed
    }

    /// Asks for a round, if one is due, and leaves to the next sync what does not fit.
    pub(super) fn maybe_submit_round(&mut self, now: Instant, out: &mut Outbox) {
        let is_due = self.ahead.poll_timeout().is_some() && out.halt.is_none();
        let Some(ring) = self.ahead.ring.as_mut().filter(|_| is_due) else { return };
        self.ahead.asked_at = now;
        let mut tails = Vec::new();
        for id in std::mem::take(&mut self.ahead.appended) {
            match self.replicas.get_mut(id).and_then(|replica| replica.log.tail()) {
                Some(tail) => tails.extend((tail.len > 0).then_some((id, tail))),
                None => self.replicas.lane.mark_awaited(id),
            }
        }
        match ring.begin_round(&self.replicas.disk, &mut tails) {
            Ok(round) => out.overwrites.extend(round),
            Err(error) if is_refusal(&error) => {}
            Err(error) => return out.halt(halt_of("cannot read what is to go to", DIRECTORY, error)),
        }
        tails.into_iter().for_each(|(id, _)| self.replicas.lane.mark_awaited(id));
        if ring.is_filling_up() {
            self.maybe_settle();
        }
    }

    /// Begins to settle the logs that are held, unless that is under way.
    pub(super) fn maybe_settle(&mut self) {
        let Some(ring) = self.ahead.ring.as_ref().filter(|_| self.ahead.settling.is_none()) else { return };
        let unsynced = ring.held().filter(|_| !planted::is(Bug::RingFreedBeforeSync)).collect();
        self.ahead.gathered.retain(|id, _| ring.holds(*id));
        self.settle_portion(ring.head(), unsynced);
    }

    /// Has the next sync cover some more of the logs that are being settled, and the recovery points of those before.
    fn settle_portion(&mut self, place: Place, mut unsynced: Vec<PartitionId>) {
        let (mut synced, mut bytes) = (Vec::new(), 0);
        while let Some(id) = unsynced.pop_if(|_| bytes < SETTLED_PORTION_BYTES) {
            bytes += SETTLED_FILE_BYTES + self.ahead.gathered.remove(&id).unwrap_or(0);
            self.replicas.lane.mark_dirty(id);
            synced.push(id);
        }
        self.ahead.settling = Some(Settling { place, unsynced, synced, awaited: self.replicas.lane.await_next() });
    }

    /// Has a sync cover another piece of the ring's file, if the ring was missed.
    pub(super) fn maybe_fill_ring(&mut self, sync: &mut SyncRequest, out: &mut Outbox) {
        let is_missed = std::mem::take(&mut self.ahead.is_missed);
        let Some(unfilled) = self.ahead.unfilled.as_mut().filter(|_| is_missed) else { return };
        match self.replicas.disk.growing(|disk| unfilled.fill(disk, sync)) {
            Err(error) if !is_refusal(&error) => out.halt(halt_of("cannot write to", DIRECTORY, error)),
            Ok(()) | Err(_) => {}
        }
    }

    /// Takes the steps that have waited for this sync.
    pub(super) fn advance_ring(&mut self, token: SyncToken, out: &mut Outbox) {
        if let Some(filled) = self.ahead.unfilled.take_if(|unfilled| unfilled.is_whole()) {
            self.ahead.ring = Some(filled.into_ring(&mut self.replicas.disk));
            out.events.push(Event::WritesAhead);
        }
        let Some(settling) = self.ahead.settling.take_if(|settling| settling.awaited == token) else { return };
        let Settling { place, unsynced, mut synced, .. } = settling;
        if synced.is_empty() {
            return self.ahead.ring.iter_mut().for_each(|ring| ring.free_before(place));
        }
        synced.retain(|id| !self.cuts.contains(*id));
        let point = |id| Some((id, self.replicas.get_mut(id)?.log.settled_offset()));
        let points: Vec<_> = synced.into_iter().filter_map(point).collect();
        self.record_points(&points, out);
        self.settle_portion(place, unsynced);
    }

    /// Removes the ring's file, once the logs' own files hold everything.
    pub(super) fn remove_ring(&mut self, out: &mut Outbox) {
        let Ahead { unfilled, ring, .. } = std::mem::take(&mut self.ahead);
        let path = ring.as_ref().map(Ring::path).or_else(|| unfilled.as_ref()?.path());
        if let Some(Err(error)) = path.map(|path| self.replicas.disk.remove(path)) {
            out.halt(halt_of("cannot remove from", DIRECTORY, error));
        }
    }
}
