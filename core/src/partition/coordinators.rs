//! The coordinators of this shard: one for each partition of an internal topic that it leads.
//!
//! A coordinator is a [machine](Coordinator) over its partition's log. It begins with the partition's leadership: what the
//! log says is read in jobs, a slice at a time, and until that is done every request is told to come back. A new epoch,
//! or the end of the leadership, ends the coordinator and refuses all that waits in it.
//!
//! A read is answered at once from what is committed, unless it must be [`confirmed`]. A change waits for the replicas, but not for ever.
//!
//! Invariants, asserted by [`Partitions::check`]:
//! * Only partitions that are led have a coordinator.
//! * A request is answered once: until then its coordinator keeps it.
//!
//! Source: Kafka's coordinator runtime, KIP-848.

mod confirmed;
#[cfg(planted)]
mod deposed;
mod groups;
mod machine;
pub(super) mod markers;
mod transactions;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::ErrorCode;
use machine::Coordinator;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::Partitions;
use super::leader::{AppendRefusal, Leader};
use crate::config::{GroupConfig, TransactionConfig};
use crate::disk::reserve::DiskWithReserve;
use crate::event::Event;
use crate::group::GroupCoordinator;
use crate::ids::{JobId, Offset, PartitionId};
use crate::limits::{COORDINATOR_REQUESTS_MAX, COORDINATOR_RETRY, LOAD_BYTES};
use crate::log::ReadError;
use crate::metadata::Image;
use crate::outbox::{Halt, Outbox};
use crate::planted::{self, Bug, refuses};
use crate::replicated::{Asker, Hosted, MachineLog, Origin, Refusal, Replay, ReplayError, Unwritten};
use crate::time::{Instant, Now, Reason, Wakefulness};
use crate::txn::TxnCoordinator;

/// How long a coordinator that was asleep listens to its clients before it finds any of them silent: what they have said is there.
const LISTENS_FOR: Duration = Duration::from_millis(100);

/// The coordinators of one shard, of every kind.
pub(super) struct AllCoordinators {
    random: ChaCha12Rng,
    image: Option<Arc<Image>>,
    groups: Coordinators<GroupCoordinator>,
    transactions: Coordinators<TxnCoordinator>,
    deliveries: markers::Deliveries,
    early: transactions::EarlyCalls,
}

/// Those of one kind.
pub(super) struct Coordinators<M: Coordinator> {
    config: Arc<M::Config>,
    by_partition: BTreeMap<PartitionId, Hosting<M>>,
    loads: BTreeMap<JobId, PartitionId>,
    #[cfg(planted)]
    deposed: BTreeMap<PartitionId, deposed::Deposed<M>>,
}

/// One coordinator, and what it has not answered.
struct Hosting<M: Coordinator> {
    hosted: Hosted<M>,
    phase: Phase,
    /// Requests without an answer so far.
    unanswered: BTreeMap<Origin, M::Request>,
    unconfirmed: VecDeque<confirmed::Unconfirmed<M>>,
    /// Whether the machine has to be told of the newest image.
    image_is_new: bool,
    /// When it is told again, if it had no time for that.
    image_retry_at: Instant,
    /// Its time has not come before: what could not be written is tried again then, or it has to listen first.
    retry_at: Instant,
    wakefulness: Wakefulness,
}

/// Why a coordinator decides.
#[derive(Clone, Copy)]
enum Occasion {
    /// A client asks.
    Client(Origin),
    /// The metadata have changed.
    Image,
    /// Its log has been read, or its time has come.
    Own,
}

enum Phase {
    /// The log is being read.
    Loading {
        next: Offset,
        end: Offset,
        job: Option<JobId>,
        /// Records of unknown kinds so far.
        skipped: u64,
    },
    Live,
}

impl AllCoordinators {
    pub(super) fn new(groups: Arc<GroupConfig>, transactions: TransactionConfig, seed: [u8; 32]) -> Self {
        Self {
            random: ChaCha12Rng::from_seed(seed),
            image: None,
            groups: Coordinators::new(groups),
            transactions: Coordinators::new(Arc::new(transactions)),
            deliveries: markers::Deliveries::default(),
            early: transactions::EarlyCalls::default(),
        }
    }

    /// Takes over the metadata that coordinators which begin now will know.
    pub(super) fn adopt(&mut self, image: &Arc<Image>) {
        self.image = Some(Arc::clone(image));
        self.groups.note_image();
    }

    pub(super) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        [
            self.groups.poll_timeout(),
            self.transactions.poll_timeout(),
            self.deliveries.poll_timeout(),
            self.early.poll_timeout(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    pub(super) fn check(&self, is_led: impl Fn(PartitionId) -> bool) {
        self.groups.check(&is_led);
        self.transactions.check(is_led);
    }

    /// Random bits for what a decision must draw.
    fn entropy(&mut self) -> u128 {
        u128::from(self.random.next_u64()) << 64 | u128::from(self.random.next_u64())
    }
}

impl<M: Coordinator> Coordinators<M> {
    fn new(config: Arc<M::Config>) -> Self {
        Self {
            config,
            by_partition: BTreeMap::new(),
            loads: BTreeMap::new(),
            #[cfg(planted)]
            deposed: BTreeMap::new(),
        }
    }

    fn note_image(&mut self) {
        self.by_partition.values_mut().for_each(|hosting| hosting.image_is_new = true);
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        let patience = M::patience(&self.config);
        self.by_partition.values().filter_map(|hosting| hosting.poll_timeout(patience)).min()
    }

    fn check(&self, is_led: impl Fn(PartitionId) -> bool) {
        for (&id, hosting) in &self.by_partition {
            assert!(is_led(id), "{id} has a coordinator because it is led");
            let is_live = hosting.is_live();
            hosting.hosted.check(|machine| {
                if is_live {
                    machine.check();
                }
            });
            let is_kept = |origin| hosting.unanswered.contains_key(&origin);
            assert!(hosting.hosted.parked_origins().all(is_kept), "an answer that is parked has not been given");
        }
    }
}

impl<M: Coordinator> Hosting<M> {
    fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live)
    }

    fn poll_timeout(&self, patience: Duration) -> Option<(Instant, Reason)> {
        let late = self.hosted.waiting_since().map(|since| (since + patience, "an answer that is not replicated"));
        let unconfirmed = self.unconfirmed.front().map(|read| (read.deadline, "a roll call of followers"));
        late.into_iter().chain(self.next_decision()).chain(unconfirmed).min()
    }

    /// When the machine has to decide something by itself.
    fn next_decision(&self) -> Option<(Instant, Reason)> {
        if !self.is_live() {
            return None;
        }
        if self.image_is_new {
            // Nothing is swept by metadata that is older than what commits go by.
            return Some((self.image_retry_at, "metadata for a coordinator"));
        }
        self.hosted.machine().poll_timeout().map(|(at, reason)| (at.max(self.retry_at), reason))
    }

    /// Whether its time has come so late that it must hear first what its clients have said.
    fn must_listen(&mut self, now: Instant) -> bool {
        let due = self.next_decision().map_or(now, |(due, _)| due);
        let must_listen = self.wakefulness.must_listen(due, now);
        if must_listen {
            self.retry_at = now + LISTENS_FOR;
        }
        must_listen
    }

    /// Answers what only looks, from what is committed; none if the request wants something else, or nothing is known to be
    /// committed yet.
    fn read(&self, request: &M::Request) -> Option<M::Response> {
        M::read(self.hosted.view()?, request)
    }

    /// Refuses what has waited for its replicas for too long: without them nobody would ever hear an answer. Who only looks is
    /// told what is committed.
    fn refuse_late(&mut self, now: Instant, patience: Duration, out: &mut Outbox) {
        while self.hosted.waiting_since().is_some_and(|since| since + patience <= now) {
            let origin = self.hosted.give_up().expect("one waits");
            let request = self.unanswered.remove(&origin).expect("an answer that is parked has not been given");
            let refusal = || M::error_response(&request, ErrorCode::CoordinatorNotAvailable);
            answer::<M>(origin, self.read(&request).unwrap_or_else(refusal), out);
        }
    }
}

impl Partitions {
    /// Takes a client's request to the coordinator in one partition. What only looks is answered from what is committed, unless the
    /// client `must_wait` for something that it has asked before.
    fn ask_coordinator<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        (origin, request): (Origin, M::Request),
        must_wait: bool,
        out: &mut Outbox,
    ) {
        #[cfg(planted)]
        if let Some(deposed) = M::hosted_mut(&mut self.coordinators).deposed.get_mut(&id) {
            return deposed.answer(now, &request, out);
        }
        // After a failed write the log's tail is unknown: nothing may follow it.
        let is_ending = self.is_stopping() || out.halt.is_some();
        let known = M::hosted(&self.coordinators).by_partition.get(&id);
        let error = match known {
            None => Some(ErrorCode::NotCoordinator),
            Some(_) if is_ending => Some(ErrorCode::NotCoordinator),
            Some(hosting) if refuses("a group that is being loaded", !hosting.is_live()) => {
                Some(ErrorCode::CoordinatorLoadInProgress)
            }
            Some(hosting) if hosting.unanswered.len() >= COORDINATOR_REQUESTS_MAX => {
                Some(ErrorCode::CoordinatorNotAvailable)
            }
            Some(_) => None,
        };
        let response = match error {
            Some(error) => Some(M::error_response(&request, error)),
            None => known.filter(|_| !must_wait).and_then(|hosting| hosting.read(&request)),
        };
        match response {
            Some(response) => answer::<M>(origin, response, out),
            None => self.decide::<M>(now, id, Occasion::Client(origin), request, out),
        }
    }

    /// Does what is due in coordinators, one thing in each.
    pub(super) fn run_coordinators(&mut self, now: Now, out: &mut Outbox) {
        if !self.is_stopping() && out.halt.is_none() {
            self.run_those::<GroupCoordinator>(now, out);
            self.run_those::<TxnCoordinator>(now, out);
            self.give_up_early_calls(now, out);
        }
    }

    fn run_those<M: Coordinator>(&mut self, now: Now, out: &mut Outbox) {
        let hosted = M::hosted_mut(&mut self.coordinators);
        let patience = M::patience(&hosted.config);
        for hosting in hosted.by_partition.values_mut() {
            hosting.refuse_late(now.mono, patience, out);
            hosting.refuse_unconfirmed(|deadline| deadline <= now.mono, out);
        }
        let is_due = |hosting: &Hosting<M>| hosting.next_decision().is_some_and(|(at, _)| at <= now.mono);
        let all = hosted.by_partition.iter();
        let due: Vec<PartitionId> = all.filter(|(_, hosting)| is_due(hosting)).map(|(&id, _)| id).collect();
        for id in due {
            let image = self.coordinators.image.clone();
            let hosting = M::hosted_mut(&mut self.coordinators).by_partition.get_mut(&id).expect("it was found due");
            let news = image.filter(|_| std::mem::take(&mut hosting.image_is_new)).and_then(M::image);
            let (occasion, request) = match news {
                Some(request) => (Occasion::Image, request),
                None if hosting.must_listen(now.mono) => continue,
                None => (Occasion::Own, M::TIMEOUT),
            };
            self.decide::<M>(now, id, occasion, request, out);
        }
    }

    /// Begins to coordinate from a partition that is led from now on, or in a new epoch, if it is a coordinator's log.
    pub(super) fn begin_coordinator(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.end_coordinator(id, out);
        let leader = self.replicas.leaders.get(&id).expect("coordinators begin with their leader");
        match &*leader.state().topic {
            GroupCoordinator::TOPIC => self.begin_this::<GroupCoordinator>(now, id, out),
            TxnCoordinator::TOPIC => self.begin_this::<TxnCoordinator>(now, id, out),
            _ => {}
        }
    }

    fn begin_this<M: Coordinator>(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let leader = self.replicas.leaders.get(&id).expect("the caller looked");
        let (next, end) = (leader.replica.log.start_offset(), leader.replica.log.end_offset());
        let image = self.coordinators.image.clone().expect("partitions are led by what an image says");
        let hosted = M::hosted_mut(&mut self.coordinators);
        let hosting = Hosting {
            hosted: Hosted::new(M::begin(&hosted.config, image), leader.high_watermark()),
            phase: Phase::Loading { next, end, job: None, skipped: 0 },
            unanswered: BTreeMap::new(),
            unconfirmed: VecDeque::new(),
            image_is_new: false,
            image_retry_at: Instant(0),
            retry_at: Instant(0),
            wakefulness: Wakefulness::default(),
        };
        hosted.by_partition.insert(id, hosting);
        self.go_on_loading::<M>(now, id, out);
    }

    /// Stops coordinating: nobody knows what becomes of requests that are not answered.
    pub(super) fn end_coordinator(&mut self, id: PartitionId, out: &mut Outbox) {
        self.end_this::<GroupCoordinator>(id, out);
        self.end_this::<TxnCoordinator>(id, out);
        self.coordinators.deliveries.call_off(id);
        self.coordinators.early.refuse(|partition| partition == id, out);
    }

    fn end_this<M: Coordinator>(&mut self, id: PartitionId, out: &mut Outbox) {
        #[cfg(planted)]
        self.maybe_coordinate_on::<M>(id);
        let Some(mut hosting) = M::hosted_mut(&mut self.coordinators).by_partition.remove(&id) else { return };
        hosting.refuse_unconfirmed(|_| true, out);
        for request in hosting.unanswered.values() {
            hosting.hosted.refuse(request, Refusal::Deposed);
        }
        hosting.hosted.take_released().into_iter().for_each(|(origin, response)| answer::<M>(origin, response, out));
    }

    /// Refuses what waits for other members: they will not come. What is decided is still answered.
    pub(super) fn stop_coordinators(&mut self, out: &mut Outbox) {
        self.stop_those::<GroupCoordinator>(out);
        self.stop_those::<TxnCoordinator>(out);
        self.coordinators.early.refuse(|_| true, out);
    }

    fn stop_those<M: Coordinator>(&mut self, out: &mut Outbox) {
        for hosting in M::hosted_mut(&mut self.coordinators).by_partition.values_mut() {
            hosting.refuse_unconfirmed(|_| true, out);
            let Hosting { hosted, unanswered, .. } = hosting;
            let parked: BTreeSet<Origin> = hosted.parked_origins().collect();
            for (_, request) in unanswered.extract_if(.., |origin, _| !parked.contains(origin)) {
                hosted.refuse(&request, Refusal::Stopping);
            }
            hosted.take_released().into_iter().for_each(|(origin, response)| answer::<M>(origin, response, out));
        }
    }

    /// Takes a part of the log that a job has read.
    pub(super) fn handle_loaded<M: Coordinator>(
        &mut self,
        now: Now,
        job: JobId,
        loaded: Result<Replay<M::Record>, ReplayError>,
        out: &mut Outbox,
    ) {
        let hosted = M::hosted_mut(&mut self.coordinators);
        let id = hosted.loads.remove(&job).expect("a job ends once");
        let Some(hosting) = hosted.by_partition.get_mut(&id) else { return };
        let Phase::Loading { next, job: expected, skipped, .. } = &mut hosting.phase else { return };
        if *expected != Some(job) {
            return;
        }
        let replay = match loaded {
            Ok(replay) => replay,
            Err(ReplayError::Io(error)) => return out.halt(self.replicas.halt_of_log("cannot read", id, error)),
            Err(ReplayError::Batch(error)) => {
                let damage = io::Error::new(io::ErrorKind::InvalidData, error);
                return out.halt(self.replicas.halt_of_log("cannot read", id, damage));
            }
            Err(unusable @ ReplayError::Record { .. }) => {
                return out.halt(Halt::Damaged(format!("cannot use partition {id} of {}: {unusable}", M::TOPIC)));
            }
        };
        assert!(replay.end > *next, "a read below the end finds a batch");
        (*next, *expected) = (replay.end, None);
        *skipped += replay.skipped;
        hosting.hosted.replay(&replay.records);
        self.go_on_loading::<M>(now, id, out);
    }

    /// Takes note of how far a partition is committed now.
    pub(super) fn release_coordinated(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.release_this::<GroupCoordinator>(id, out);
        self.release_confirmed::<GroupCoordinator>(now, id, out);
        self.release_this::<TxnCoordinator>(id, out);
        self.release_confirmed::<TxnCoordinator>(now, id, out);
    }

    fn release_this<M: Coordinator>(&mut self, id: PartitionId, out: &mut Outbox) {
        let Some(hosting) = M::hosted_mut(&mut self.coordinators).by_partition.get_mut(&id) else { return };
        let leader = self.replicas.leaders.get(&id).expect("only partitions that are led have a coordinator");
        let is_early = planted::is(Bug::CommitAnsweredBeforeDurable);
        hosting.hosted.commit(if is_early { leader.replica.log.end_offset() } else { leader.high_watermark() });
        for (origin, response) in hosting.hosted.take_released() {
            let request = hosting.unanswered.remove(&origin);
            assert!(request.is_some(), "a request is answered once");
            answer::<M>(origin, response, out);
        }
        M::note_commit(&mut self.coordinators, id);
    }

    fn go_on_loading<M: Coordinator>(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        let hosted = M::hosted_mut(&mut self.coordinators);
        let hosting = hosted.by_partition.get_mut(&id).expect("the caller has it");
        let Phase::Loading { next, end, job, skipped } = &mut hosting.phase else {
            unreachable!("only who loads goes on")
        };
        let skipped = *skipped;
        if *next >= *end || planted::is(Bug::ServeBeforeLoaded) {
            return self.go_live::<M>(now, id, skipped, out);
        }
        let leader = self.replicas.leaders.get(&id).expect("only partitions that are led have a coordinator");
        // The log may have lost its beginning to compaction or a deletion of records meanwhile.
        let from = (*next).max(leader.replica.log.start_offset());
        let read = match leader.replica.log.read(&self.replicas.disk, from, *end, LOAD_BYTES, true) {
            Ok(read) => read,
            Err(ReadError::OutOfRange { .. }) => unreachable!("a leader's log does not shrink"),
            Err(ReadError::Io(error)) => return out.halt(self.replicas.halt_of_log("cannot read", id, error)),
        };
        if read.slices.is_empty() {
            return self.go_live::<M>(now, id, skipped, out);
        }
        let load = self.jobs.issue();
        *job = Some(load);
        hosted.loads.insert(load, id);
        out.jobs.push((load, M::load(read.slices)));
    }

    fn go_live<M: Coordinator>(&mut self, now: Now, id: PartitionId, skipped: u64, out: &mut Outbox) {
        let hosting = M::hosted_mut(&mut self.coordinators).by_partition.get_mut(&id).expect("the caller has it");
        let leader = self.replicas.leaders.get(&id).expect("only partitions that are led have a coordinator");
        hosting.phase = Phase::Live;
        hosting.hosted.reach(leader.replica.log.end_offset());
        let log_end_offset = leader.replica.log.end_offset();
        out.events.push(Event::CoordinatorLoaded { partition: id, log_end_offset, skipped });
        self.decide::<M>(now, id, Occasion::Own, M::LOADED, out);
    }

    /// Lets a coordinator decide, and does what follows from its decision.
    fn decide<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        occasion: Occasion,
        request: M::Request,
        out: &mut Outbox,
    ) {
        // Offsets are forgotten by it, and some other coordinator may do that.
        let now = self.clocks.agreed(now);
        let hosting = M::hosted_mut(&mut self.coordinators).by_partition.get_mut(&id).expect("the caller looked");
        let Hosting { hosted, unanswered, .. } = hosting;
        let leader = self.replicas.leaders.get_mut(&id).expect("only partitions that are led have a coordinator");
        let mut log = LeaderLog { leader, disk: &mut self.replicas.disk, appended: 0, rolled: None };
        let decided = match occasion {
            Occasion::Client(origin) => {
                let Entry::Vacant(place) = unanswered.entry(origin) else { panic!("a ticket is used once") };
                hosted.handle(&mut log, now, place.insert(request))
            }
            Occasion::Image | Occasion::Own => hosted.handle(&mut log, now, &request),
        };
        let LeaderLog { appended, rolled, .. } = log;
        if let Some(base_offset) = rolled {
            out.events.push(Event::SegmentRolled { partition: id, base_offset });
        }
        out.events.append(&mut hosted.machine_mut().take_events());
        if let Err(unwritten) = decided {
            let retry_at = now.mono + COORDINATOR_RETRY;
            match occasion {
                Occasion::Image => (hosting.image_is_new, hosting.image_retry_at) = (true, retry_at),
                Occasion::Client(_) | Occasion::Own => hosting.retry_at = retry_at,
            }
            self.note_unwritten(id, unwritten, out);
        } else if appended > 0 {
            self.note_append(now, id, appended, out);
        }
        self.release_this::<M>(id, out);
    }

    fn note_unwritten(&mut self, id: PartitionId, unwritten: Unwritten, out: &mut Outbox) {
        match unwritten {
            Unwritten::Refused(Refusal::DiskFull) => {
                self.replicas.note_disk_full(id, &io::ErrorKind::StorageFull.into(), out);
            }
            Unwritten::Refused(_) => {}
            Unwritten::Io(error) => out.halt(self.replicas.halt_of_log("cannot append to", id, error)),
        }
    }
}

/// A partition's log, while its coordinator decides.
struct LeaderLog<'a> {
    leader: &'a mut Leader,
    disk: &'a mut DiskWithReserve,
    /// Bytes that were appended.
    appended: u64,
    /// The first offset of the segment that was opened for them.
    rolled: Option<Offset>,
}

impl MachineLog for LeaderLog<'_> {
    fn end_offset(&self) -> Offset {
        self.leader.replica.log.end_offset()
    }

    fn append(&mut self, batch: &Bytes, now: Now) -> Result<Offset, Unwritten> {
        match self.disk.growing(|disk| self.leader.append_internal(disk, batch, now)) {
            Ok(appended) => {
                (self.appended, self.rolled) = (batch.len() as u64, appended.rolled);
                Ok(appended.base_offset)
            }
            Err(AppendRefusal::NotEnoughReplicas) => Err(Unwritten::Refused(Refusal::TooFewReplicas)),
            Err(AppendRefusal::Log(error)) => Err(error.into()),
        }
    }
}

fn answer<M: Coordinator>(Origin { shard, asker }: Origin, response: M::Response, out: &mut Outbox) {
    let Asker::Gateway(ticket) = asker else { unreachable!("only clients ask coordinators") };
    out.shards.push((shard, M::message(ticket, response)));
}
