//! The coordinators of this shard: one for each partition of an internal topic that it leads.
//!
//! A coordinator is a [state machine](Coordinator) over its partition's log. It starts with the partition's leadership:
//! jobs load the log a slice at a time, and until they finish every request gets COORDINATOR_LOAD_IN_PROGRESS. A new
//! epoch, or the end of the leadership, ends the coordinator and fails all its pending requests.
//!
//! A read is served at once from the committed state, unless it must be [`confirmed`]. A write waits for replication,
//! up to a timeout.
//!
//! Invariants, asserted by [`HostedCoordinators::check`]:
//! * Only partitions that are led here have a coordinator.
//! * A request gets exactly one response, and its coordinator keeps it until then.
//!
//! Source: Kafka's coordinator runtime, KIP-848.

mod confirmed;
#[cfg(planted)]
mod deposed;
mod groups;
mod hold;
mod loading;
mod machine;
mod markers;
mod share_starts;
mod transactions;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::ErrorCode;
use machine::Coordinator;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
pub(crate) use share_starts::MissingStarts;
use transactions::EarlyCall;

use crate::config::{GroupConfig, TransactionConfig};
use crate::group::GroupCoordinator;
use crate::ids::{JobId, Offset, PartitionId};
use crate::limits::{COORDINATOR_REQUESTS_MAX, COORDINATOR_RETRY};
use crate::metadata::{Image, Memoized};
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::planted::{self, Bug, refuses};
use crate::replicated::{Asker, Hosted, Origin, Refusal};
use crate::time::{Instant, Now, PauseDetector, Reason};
use crate::timeouts::earliest;
use crate::txn::TxnCoordinator;

/// How long a coordinator delays its timeouts after a pause of the process, so that queued heartbeats arrive first.
const PAUSE_GRACE: Duration = Duration::from_millis(100);

/// The coordinators of one shard, of every kind.
pub(crate) struct HostedCoordinators {
    random: ChaCha12Rng,
    is_stopping: bool,
    image: Option<Arc<Image>>,
    groups: Coordinators<GroupCoordinator>,
    transactions: Coordinators<TxnCoordinator>,
    deliveries: markers::Deliveries,
    early: transactions::EarlyCalls,
    hold: hold::CommitHold,
}

type EarliestTimeout = Option<(Instant, Reason)>;

/// The coordinators of one kind.
pub(crate) struct Coordinators<M: Coordinator> {
    config: Arc<M::Config>,
    /// Their timeout is cached, since it is polled after every turn.
    by_partition: Memoized<BTreeMap<PartitionId, Hosting<M>>, EarliestTimeout>,
    loads: BTreeMap<JobId, PartitionId>,
    #[cfg(planted)]
    deposed: BTreeMap<PartitionId, deposed::Deposed<M>>,
}

/// One coordinator and its pending requests.
struct Hosting<M: Coordinator> {
    hosted: Hosted<M>,
    phase: Phase,
    /// Requests that have no response yet.
    pending: BTreeMap<Origin, M::Request>,
    unconfirmed: VecDeque<confirmed::Unconfirmed<M>>,
    /// Whether the state machine has yet to receive the newest image.
    image_is_new: bool,
    /// When to pass it the image again, after a failed append.
    image_retry_at: Instant,
    /// Timeouts are delayed until then: after a failed append, or after a pause of the process.
    retry_at: Instant,
    pause_detector: PauseDetector,
}

/// What makes a coordinator decide.
#[derive(Clone, Copy)]
enum Trigger {
    /// A client's request.
    Client(Origin),
    /// A new metadata image.
    Image,
    /// An internal event, such as the end of loading or a timeout.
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

impl HostedCoordinators {
    pub(crate) fn new(groups: Arc<GroupConfig>, transactions: TransactionConfig, seed: [u8; 32]) -> Self {
        Self {
            random: ChaCha12Rng::from_seed(seed),
            is_stopping: false,
            image: None,
            groups: Coordinators::new(groups),
            transactions: Coordinators::new(Arc::new(transactions)),
            deliveries: markers::Deliveries::default(),
            early: transactions::EarlyCalls::default(),
            hold: hold::CommitHold::default(),
        }
    }

    /// Stores a new image, and schedules its delivery to the group coordinators.
    pub(crate) fn adopt(&mut self, image: &Arc<Image>) {
        self.image = Some(Arc::clone(image));
        self.groups.note_image();
    }

    pub(crate) fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        earliest(&[
            self.groups.poll_timeout(),
            self.transactions.poll_timeout(),
            self.deliveries.poll_timeout(),
            self.early.poll_timeout(),
        ])
    }

    pub(crate) fn check(&self, is_led: impl Fn(PartitionId) -> bool) {
        self.groups.check(&is_led);
        self.transactions.check(is_led);
    }

    /// Random bits for a decision.
    fn entropy(&mut self) -> u128 {
        u128::from(self.random.next_u64()) << 64 | u128::from(self.random.next_u64())
    }
}

impl<M: Coordinator> Coordinators<M> {
    fn new(config: Arc<M::Config>) -> Self {
        Self {
            config,
            by_partition: Memoized::default(),
            loads: BTreeMap::new(),
            #[cfg(planted)]
            deposed: BTreeMap::new(),
        }
    }

    fn note_image(&mut self) {
        for hosting in self.by_partition.values_mut() {
            hosting.image_is_new = true;
        }
    }

    fn poll_timeout(&self) -> Option<(Instant, Reason)> {
        self.by_partition.memoized(|all| {
            let timeout = M::timeout(&self.config);
            all.values().filter_map(|hosting| hosting.poll_timeout(timeout)).min()
        })
    }

    fn check(&self, is_led: impl Fn(PartitionId) -> bool) {
        for (&id, hosting) in self.by_partition.iter() {
            assert!(is_led(id), "{id} has a coordinator because it is led");
            let is_live = hosting.is_live();
            hosting.hosted.check(|machine| {
                if is_live {
                    machine.check();
                }
            });
            let is_kept = |origin| hosting.pending.contains_key(&origin);
            assert!(hosting.hosted.parked_origins().all(is_kept), "a parked response belongs to a pending request");
        }
    }
}

impl<M: Coordinator> Hosting<M> {
    fn is_live(&self) -> bool {
        matches!(self.phase, Phase::Live)
    }

    fn poll_timeout(&self, timeout: Duration) -> Option<(Instant, Reason)> {
        let late = self.hosted.waiting_since().map(|since| (since + timeout, "uncommitted coordinator write"));
        let unconfirmed = self.unconfirmed.front().map(|read| (read.deadline, "coordinator leadership check"));
        // Most coordinators have no request in progress.
        if late.is_none() && unconfirmed.is_none() {
            return self.next_decision();
        }
        late.into_iter().chain(self.next_decision()).chain(unconfirmed).min()
    }

    /// When the state machine must next decide without a request.
    fn next_decision(&self) -> Option<(Instant, Reason)> {
        if !self.is_live() {
            return None;
        }
        if self.image_is_new {
            // The image comes first, so that no cleanup uses older metadata than offset commits do.
            return Some((self.image_retry_at, "metadata for a coordinator"));
        }
        self.hosted.machine().poll_timeout().map(|(at, reason)| (at.max(self.retry_at), reason))
    }

    /// Whether a timeout fires so late that the clients' queued requests must be handled first.
    fn should_defer(&mut self, now: Instant) -> bool {
        let due = self.next_decision().map_or(now, |(due, _)| due);
        let should_defer = self.pause_detector.should_defer(due, now);
        if should_defer {
            self.retry_at = now + PAUSE_GRACE;
        }
        should_defer
    }

    /// Serves a read-only request from the committed state. `None` for other requests, and while nothing is known to be
    /// committed.
    fn read(&self, request: &M::Request) -> Option<M::Response> {
        M::read(self.hosted.view()?, request)
    }

    /// Fails the requests whose records were not committed in time. Read-only requests get the committed state instead.
    fn expire_uncommitted(&mut self, now: Instant, timeout: Duration, out: &mut Outbox) {
        while self.hosted.waiting_since().is_some_and(|since| since + timeout <= now) {
            let origin = self.hosted.give_up().expect("one waits");
            let request = self.pending.remove(&origin).expect("a parked response belongs to a pending request");
            let rejection = || M::error_response(&request, ErrorCode::CoordinatorNotAvailable);
            respond::<M>(origin, self.read(&request).unwrap_or_else(rejection), out);
        }
    }
}

impl HostedCoordinators {
    /// Handles a client's request. A read-only request is served from the committed state, unless it `must_wait` for an
    /// earlier request of the same client.
    fn handle_call<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        (origin, request): (Origin, M::Request),
        must_wait: bool,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        #[cfg(planted)]
        if let Some(deposed) = M::hosted_mut(self).deposed.get_mut(&id) {
            return deposed.respond(now, &request, out);
        }

        // After a failed write the log's tail is unknown, so nothing may be appended to it.
        let is_ending = self.is_stopping || out.halt.is_some();
        let known = M::hosted(self).by_partition.get(&id);
        let error = match known {
            None => Some(ErrorCode::NotCoordinator),
            Some(_) if is_ending => Some(ErrorCode::NotCoordinator),
            Some(hosting) if refuses("Request to a loading coordinator", !hosting.is_live()) => {
                Some(ErrorCode::CoordinatorLoadInProgress)
            }
            Some(hosting) if hosting.pending.len() >= COORDINATOR_REQUESTS_MAX => {
                Some(ErrorCode::CoordinatorNotAvailable)
            }
            Some(_) => None,
        };

        let response = match error {
            Some(error) => Some(M::error_response(&request, error)),
            None => known.filter(|_| !must_wait).and_then(|hosting| hosting.read(&request)),
        };
        match response {
            Some(response) => respond::<M>(origin, response, out),
            None => self.decide::<M>(now, id, Trigger::Client(origin), request, replicas, out),
        }
    }

    /// Handles at most one due timeout or image in each coordinator.
    pub(crate) fn handle_timeout(&mut self, now: Now, replicas: &mut dyn LocalReplicas, out: &mut Outbox) {
        self.handle_timeout_of::<GroupCoordinator>(now, replicas, out);
        self.handle_timeout_of::<TxnCoordinator>(now, replicas, out);
    }

    fn handle_timeout_of<M: Coordinator>(&mut self, now: Now, replicas: &mut dyn LocalReplicas, out: &mut Outbox) {
        let hosted = M::hosted_mut(self);
        if hosted.poll_timeout().is_none_or(|(at, _)| at > now.mono) {
            return;
        }

        let timeout = M::timeout(&hosted.config);
        for hosting in hosted.by_partition.values_mut() {
            hosting.expire_uncommitted(now.mono, timeout, out);
            hosting.reject_unconfirmed(|deadline| deadline <= now.mono, out);
        }

        let is_due = |hosting: &Hosting<M>| hosting.next_decision().is_some_and(|(at, _)| at <= now.mono);
        let all = hosted.by_partition.iter();
        let due: Vec<PartitionId> = all.filter(|(_, hosting)| is_due(hosting)).map(|(&id, _)| id).collect();
        for id in due {
            let image = self.image.clone();
            let hosting = M::hosted_mut(self).by_partition.get_mut(&id).expect("it was found due");
            let update = image.filter(|_| std::mem::take(&mut hosting.image_is_new)).and_then(M::image);
            let (trigger, request) = match update {
                Some(request) => (Trigger::Image, request),
                None if hosting.should_defer(now.mono) => continue,
                None => {
                    hosting.hosted.machine_mut().note_leaps(replicas.leaps());
                    (Trigger::Own, M::TIMEOUT)
                }
            };
            self.decide::<M>(now, id, trigger, request, replicas, out);
        }
    }

    /// Ends a partition's coordinator. Its pending requests fail, because their outcome is unknown.
    pub(crate) fn end(&mut self, id: PartitionId, out: &mut Outbox) {
        self.end_one::<GroupCoordinator>(id, out);
        self.end_one::<TxnCoordinator>(id, out);
        self.deliveries.cancel(id);
        self.early.reject(|partition| partition == id, out);
    }

    fn end_one<M: Coordinator>(&mut self, id: PartitionId, out: &mut Outbox) {
        let Some(mut hosting) = M::hosted_mut(self).by_partition.remove(&id) else { return };
        hosting.reject_unconfirmed(|_| true, out);
        for request in hosting.pending.values() {
            hosting.hosted.refuse(request, Refusal::Deposed);
        }
        for (origin, response) in hosting.hosted.take_released() {
            respond::<M>(origin, response, out);
        }
    }

    /// Begins shutdown. Requests that wait for other group members fail; those that are decided still get their
    /// responses.
    pub(crate) fn stop(&mut self, out: &mut Outbox) {
        self.is_stopping = true;
        self.stop_all::<GroupCoordinator>(out);
        self.stop_all::<TxnCoordinator>(out);
        self.early.reject(|_| true, out);
    }

    fn stop_all<M: Coordinator>(&mut self, out: &mut Outbox) {
        for hosting in M::hosted_mut(self).by_partition.values_mut() {
            hosting.reject_unconfirmed(|_| true, out);
            let Hosting { hosted, pending, .. } = hosting;
            let parked: BTreeSet<Origin> = hosted.parked_origins().collect();
            for (_, request) in pending.extract_if(.., |origin, _| !parked.contains(origin)) {
                hosted.refuse(&request, Refusal::Stopping);
            }
            for (origin, response) in hosted.take_released() {
                respond::<M>(origin, response, out);
            }
        }
    }

    /// Releases the requests that waited for a partition's high watermark or for a leadership check.
    pub(crate) fn handle_commit(
        &mut self,
        now: Now,
        id: PartitionId,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        if !self.groups.by_partition.contains_key(&id) && !self.transactions.by_partition.contains_key(&id) {
            return;
        }
        self.release_committed::<GroupCoordinator>(id, replicas, out);
        self.release_confirmed::<GroupCoordinator>(now, id, replicas, out);
        self.release_committed::<TxnCoordinator>(id, replicas, out);
        self.release_confirmed::<TxnCoordinator>(now, id, replicas, out);
    }

    fn release_committed<M: Coordinator>(&mut self, id: PartitionId, replicas: &dyn LocalReplicas, out: &mut Outbox) {
        let Some(hosting) = M::hosted_mut(self).by_partition.get_mut(&id) else { return };
        let leader = replicas.expect_leader(id);
        let is_early = planted::is(Bug::CommitAnsweredBeforeDurable);
        hosting.hosted.commit(if is_early { leader.replica.log.end_offset() } else { leader.high_watermark() });
        for (origin, response) in hosting.hosted.take_released() {
            let request = hosting.pending.remove(&origin);
            assert!(request.is_some(), "a request gets one response");
            respond::<M>(origin, response, out);
        }
        M::note_commit(self, id);
    }

    /// Runs one decision of a coordinator, and starts to commit its records.
    fn decide<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        trigger: Trigger,
        request: M::Request,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        // Offsets expire by this time, so one wrong clock must not determine it.
        let now = replicas.agreed_time(now);
        let hosting = M::hosted_mut(self).by_partition.get_mut(&id).expect("checked by the caller");
        let Hosting { hosted, pending, .. } = hosting;

        let mut log = replicas.leader_log(id);
        let decided = match trigger {
            Trigger::Client(origin) => {
                let Entry::Vacant(place) = pending.entry(origin) else { panic!("a ticket is used once") };
                hosted.handle(&mut log, now, place.insert(request))
            }
            Trigger::Image | Trigger::Own => hosted.handle(&mut log, now, &request),
        };

        let appended = log.finish(out);
        out.events.append(&mut hosted.machine_mut().take_events());

        if let Err(unwritten) = decided {
            let retry_at = now.mono + COORDINATOR_RETRY;
            match trigger {
                Trigger::Image => {
                    hosting.image_is_new = true;
                    hosting.image_retry_at = retry_at;
                }
                Trigger::Client(_) | Trigger::Own => hosting.retry_at = retry_at,
            }
            replicas.handle_append_failure(id, unwritten, out);
        } else if appended > 0 && replicas.begin_commit(now, id, appended, out) {
            self.handle_commit(now, id, replicas, out);
        }

        self.release_committed::<M>(id, replicas, out);
    }
}

fn respond<M: Coordinator>(Origin { shard, asker }: Origin, response: M::Response, out: &mut Outbox) {
    let Asker::Gateway(ticket) = asker else { unreachable!("only clients ask coordinators") };
    out.shards.push((shard, M::message(ticket, response)));
}
