//! Takes a cluster's restore points, on data shard 1 of its lowest active broker.
//!
//! It does one [`Task`] at a time. Each change of the [`Bucket`] is a compare-and-set at the controller, so a second
//! coordinator can only make attempts fail. An attempt makes two: one after the cut, which yields the point's number
//! and an image that proves who led, and one that commits the stored point.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_base::Backoff;
use highwater_security::encryption::Seed;
use highwater_wire::AnyResponse;
use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::Rng as _;

use super::Host;
use super::attempt::Attempt;
use super::expiry::Expiry;
use super::kept::KeptPoints;
use super::plan::Layout;
use crate::config::RemoteConfig;
use crate::event::{Event, PointEvent};
use crate::ids::Ticket;
use crate::metadata::Image;
use crate::metadata::remote::{Bucket, BucketChange, PointId, RemoteChanges};
use crate::remote::names;
use crate::remote::point::{ClusterState, LogCopy, RestorePoint};
use crate::remote::store::{
    Operation, StoreClient, StoreError, StoreId, StoreResult, StoreUser, WHOLE_OBJECT_BYTES_MAX,
};
use crate::rpc::{BrokerRpc, StepId};
use crate::tiering::{self, Proof};
use crate::time::Instant;

/// Differs from tiering's ticket. The responses are ignored, since the image shows the outcome.
const TICKET: Ticket = Ticket(1);

/// The time that the controller has for a change.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after a failure. It doubles up to [`BACKOFF_MAX`], and never exceeds the interval.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// How often the coordinator looks whether the lease has been renewed.
const PROOF_PAUSE: Duration = Duration::from_millis(100);

/// So many failures in a row are not reported, since any election can cause them.
const QUIET_FAILURES: u32 = 3;

/// The most failed attempts that are remembered. The pieces of others stay until a later point expires them.
const ABANDONED_MAX: usize = 1024;

/// The state of a cluster's restore points.
pub(super) struct PointStatus {
    known_at: Instant,
    age_then: Duration,
    /// Why the next one is delayed.
    pub(super) problem: Option<String>,
}

/// Schedules, stores and expires the restore points of a cluster.
pub(super) struct Coordinator {
    random: ChaCha12Rng,
    store: StoreClient<Purpose>,
    pub(super) rpcs: Vec<BrokerRpc>,
    /// Whether this shard begins tasks.
    is_active: bool,
    status: Option<PointStatus>,
    task: Task,
    /// When the last attempt began.
    began: Instant,
    /// When the next attempt begins.
    due: Instant,
    failures: u32,
    has_stored: bool,
    attempt: Option<Attempt>,
    /// The bucket's token when the attempt last saw or changed it.
    token: u64,
    latest: Latest,
    expiry: Option<Expiry>,
    abandoned: BTreeSet<u64>,
    pub(super) kept: KeptPoints,
    /// The generation that all this belongs to.
    generation: u64,
}

/// The committed point that this coordinator knows.
#[derive(Default)]
struct Latest {
    number: u64,
    /// `None` if there is none, or it is unreadable.
    point: Option<RestorePoint>,
    /// Whether the expiry of its predecessors is scheduled or done.
    has_expiry: bool,
    /// Objects that have disappeared from the bucket.
    lost: BTreeSet<String>,
}

/// What the coordinator waits for.
enum Task {
    Idle,
    Brokers,
    Store,
    Controller { token: u64, deadline: Instant, proposal: Proposal },
}

/// The purposes of a change of the bucket's state.
enum Proposal {
    Retention,
    Number,
    Commit(Box<RestorePoint>),
    TurnOff,
}

/// The purposes of a request to the store.
enum Purpose {
    Load(PointId),
    Save(Box<RestorePoint>),
    Expire,
}

/// Its error says why the point is delayed.
type Progress = Result<(), String>;

/// Inputs.
impl Coordinator {
    pub(super) fn new(random: ChaCha12Rng, config: &RemoteConfig) -> Self {
        Self {
            random,
            store: StoreClient::new(StoreUser::Points, config.request_timeout),
            rpcs: Vec::new(),
            is_active: false,
            status: None,
            task: Task::Idle,
            began: Instant::default(),
            due: Instant::default(),
            failures: 0,
            has_stored: false,
            attempt: None,
            token: 0,
            latest: Latest::default(),
            expiry: None,
            abandoned: BTreeSet::new(),
            kept: KeptPoints::default(),
            generation: 0,
        }
    }

    pub(super) fn status(&self) -> Option<&PointStatus> {
        self.status.as_ref()
    }

    pub(super) fn adopt(&mut self, host: &mut Host<'_>) {
        let bucket = host.image.bucket();
        if std::mem::replace(&mut self.generation, bucket.generation) != bucket.generation {
            self.forget_generation(host);
        }

        let is_on = host.image.remote_config().restore_point_interval.is_some();
        let is_chosen = tiering::acts_for_cluster(host.config, host.image);
        self.is_active = is_chosen && (is_on || bucket.retained_since.is_some());
        if is_chosen && is_on {
            let age_ms = if bucket.point == 0 { 0 } else { host.now.wall.0.saturating_sub(bucket.point_taken_ms) };
            let age_then = Duration::from_millis(age_ms.try_into().unwrap_or(0));
            self.status.get_or_insert(PointStatus { known_at: host.now.mono, age_then, problem: None });
        } else {
            self.status = None;
        }

        let progress = self.maybe_resolve(host);
        self.conclude(host, progress);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        match &self.task {
            Task::Idle if !self.is_active => None,
            Task::Idle => Some(self.expiry.as_ref().map_or(self.due, |expiry| expiry.due.min(self.due))),
            Task::Brokers => self.attempt.as_ref().map(Attempt::poll_timeout),
            Task::Store => self.store.poll_timeout(),
            Task::Controller { deadline, .. } => Some(*deadline),
        }
    }

    pub(super) fn handle_timeout(&mut self, host: &mut Host<'_>) {
        if self.poll_timeout().is_none_or(|due| due > host.now.mono) {
            return;
        }
        let progress = match self.task {
            Task::Idle => self.begin_task(host),
            Task::Brokers => self.advance_attempt(host),
            Task::Store => Ok(()),
            Task::Controller { .. } => Err("the controller does not respond".into()),
        };
        self.store.send_due(host.now.mono, &mut host.out.store);
        self.conclude(host, progress);
    }

    pub(super) fn handle_response(&mut self, host: &mut Host<'_>, id: StepId, response: Option<AnyResponse>) {
        let Some(attempt) = &mut self.attempt else { return };
        let progress = attempt.handle_response(host.now.mono, id, response);
        self.conclude(host, progress);
    }

    pub(super) fn handle_stored(&mut self, host: &mut Host<'_>, id: StoreId, result: StoreResult) {
        let Some((purpose, result)) = self.store.complete(host.now.mono, id, result) else { return };
        self.task = Task::Idle;
        let progress = match purpose {
            Purpose::Load(id) => self.handle_loaded(host, id, result),
            Purpose::Save(point) => self.handle_saved(host, point, result),
            Purpose::Expire => self.continue_expiry(host, result),
        };
        self.conclude(host, progress);
    }

    fn forget_generation(&mut self, host: &Host<'_>) {
        self.end_attempt(host);
        self.store.cancel_all();
        self.latest = Latest::default();
        self.expiry = None;
        self.abandoned.clear();
        self.kept = KeptPoints::default();
    }

    fn conclude(&mut self, host: &mut Host<'_>, progress: Progress) {
        if let Err(reason) = progress {
            self.fail(host, reason);
            self.maybe_release_all(host);
        }
        self.maybe_schedule_expiry(host);
    }
}

/// Attempts.
impl Coordinator {
    fn begin_task(&mut self, host: &mut Host<'_>) -> Progress {
        let now = host.now.mono;
        let bucket = host.image.bucket();
        self.token = bucket.token;
        if !self.may_use_bucket(host)? {
            return Ok(());
        }

        // With a short delete delay, an expiry may always be due.
        if let Some(expiry) = self.expiry.as_mut().filter(|expiry| expiry.due <= now.min(self.due)) {
            let operation = expiry.begin(&mut self.kept);
            self.request(now, Purpose::Expire, operation);
            return Ok(());
        }

        let Some(interval) = host.image.remote_config().restore_point_interval else { return self.turn_off(host) };
        if bucket.retained_since.is_none() {
            // Nothing is retained for a point that cannot be taken.
            cluster_state(host.image)?;
            return self.retain_since(host, Some(host.image.offset().0));
        }
        if self.latest.number != bucket.point {
            let id = PointId { generation: bucket.generation, number: bucket.point };
            self.request(now, Purpose::Load(id), Operation::Get { name: names::point(id), range: None });
            return Ok(());
        }
        self.began = now;
        self.due = now + interval;
        self.begin_attempt(host)
    }

    /// Whether the cluster has proved that it owns its generation. If not, the next task is postponed.
    fn may_use_bucket(&mut self, host: &Host<'_>) -> Result<bool, String> {
        let outcome = match host.tiering.proof() {
            _ if !host.tiering.is_claim_verified() => {
                Err(format!("broker {} has not found the cluster's claim in the bucket", host.config.broker))
            }
            Proof::Given => return Ok(true),
            Proof::Pending => Ok(false),
            Proof::Failed(reason) => Err(format!("cannot write to the bucket: {reason}")),
        };

        let retry_at = host.now.mono + PROOF_PAUSE;
        self.due = self.due.max(retry_at);
        if let Some(expiry) = &mut self.expiry {
            expiry.due = expiry.due.max(retry_at);
        }
        outcome
    }

    fn handle_loaded(&mut self, host: &Host<'_>, id: PointId, result: StoreResult) -> Progress {
        let masters = &host.image.broker_config().encryption.master_keys;
        // Without a readable predecessor, the next point is uploaded whole.
        let point = match result {
            Ok(response) => RestorePoint::from_object(id, &response.body, masters).ok(),
            Err(StoreError::NotFound) => None,
            Err(error) => return Err(format!("cannot read from the bucket: {error}")),
        };
        self.latest = Latest { number: id.number, point, ..Latest::default() };
        Ok(())
    }

    fn begin_attempt(&mut self, host: &Host<'_>) -> Progress {
        let bucket = host.image.bucket();
        let point = RestorePoint {
            generation: bucket.generation,
            taken_ms: host.now.wall.0,
            metadata_offset: host.image.offset().0,
            origin: bucket.origin,
            cluster: cluster_state(host.image)?,
            ..RestorePoint::default()
        };

        let Latest { point: previous, lost, .. } = &self.latest;
        let is_intact = |log: &&LogCopy| lost.is_empty() || log.piece_names().all(|name| !lost.contains(&name));
        let layout = Layout::of(host.image);
        let plans = layout.plans(host.image, |id| previous.as_ref()?.log(id).filter(is_intact).cloned())?;

        // A failed attempt may have stored a point, which must not stay the newest.
        let is_settled = bucket.attempt == bucket.point && lost.is_empty();
        let is_same = is_settled && previous.as_ref().is_some_and(|previous| previous.cluster == point.cluster);
        let attempt = self.attempt.insert(Attempt::new(host.now.mono, self.random.next_u64(), point, layout, plans));
        attempt.is_changed = !is_same;
        self.task = Task::Brokers;
        Ok(())
    }

    fn advance_attempt(&mut self, host: &mut Host<'_>) -> Progress {
        let attempt = self.attempt.as_mut().expect("brokers are asked only in an attempt");
        if !attempt.advance(host.now.mono, host.image, &mut self.rpcs)? {
            return Ok(());
        }
        if attempt.is_numbered() {
            attempt.complete()?;
            return self.save(host);
        }
        if attempt.is_changed {
            let bucket = host.image.bucket();
            return self.propose(host, Proposal::Number, Bucket { attempt: bucket.attempt + 1, ..bucket });
        }

        // The committed point still equals the cluster, so its pointers are the current ones.
        let unchanged = self.end_attempt(host).expect("it was just advanced");
        self.note_current();
        if self.expiry.is_some() { Ok(()) } else { self.retain_since(host, Some(unchanged.metadata_offset)) }
    }

    fn begin_upload(&mut self, host: &Host<'_>) -> Progress {
        let attempt = self.attempt.as_mut().expect("only an attempt asks for a number");
        // Records in the cut may need a data key or a topic's setting from after the attempt began.
        attempt.point.cluster = cluster_state(host.image)?;
        attempt.begin_upload(host.image)?;
        self.task = Task::Brokers;
        Ok(())
    }

    fn save(&mut self, host: &Host<'_>) -> Progress {
        let seed = self.draw_seed();
        let point = &self.attempt.as_ref().expect("its upload has just ended").point;
        let bytes = point.to_object(&host.image.broker_config().encryption.master_keys, &seed);
        if bytes.len() as u64 > WHOLE_OBJECT_BYTES_MAX {
            return Err(format!("the restore point would exceed {} MiB", WHOLE_OBJECT_BYTES_MAX >> 20));
        }

        // From here on the attempt is never abandoned: a failed request may still store the point.
        let point = self.end_attempt(host).expect("its upload has just ended");
        let operation = Operation::Put { name: names::point(point.id()), parts: vec![bytes] };
        self.request(host.now.mono, Purpose::Save(Box::new(point)), operation);
        Ok(())
    }

    fn handle_saved(&mut self, host: &mut Host<'_>, point: Box<RestorePoint>, result: StoreResult) -> Progress {
        result.map_err(|error| format!("cannot write to the bucket: {error}"))?;
        let mut bucket = Bucket { point: point.number, point_taken_ms: point.taken_ms, ..host.image.bucket() };
        bucket.had_clear_secrets |=
            self.latest.point.iter().chain([&*point]).any(|point| point.has_clear_secrets(host.image));
        self.propose(host, Proposal::Commit(point), bucket)
    }

    fn handle_committed(&mut self, host: &mut Host<'_>, point: RestorePoint) {
        let PointId { generation, number } = point.id();
        let is_first = !self.has_stored || self.failures > QUIET_FAILURES;
        host.out.events.push(Event::RestorePoint(PointEvent::Stored { generation, number, is_first }));
        self.has_stored = true;
        self.note_current();
        self.latest = Latest { number, point: Some(point), ..Latest::default() };
    }

    fn note_current(&mut self) {
        self.failures = 0;
        if let Some(status) = &mut self.status {
            *status = PointStatus { known_at: self.began, age_then: Duration::ZERO, problem: None };
        }
    }

    fn fail(&mut self, host: &mut Host<'_>, mut reason: String) {
        if host.image.bucket().point != 0 {
            reason.push_str("; deletions in the bucket wait for it");
        }
        if let Some(point) = self.end_attempt(host).filter(|point| point.number != 0)
            && self.abandoned.len() < ABANDONED_MAX
        {
            self.abandoned.insert(point.number);
        }

        let backoff = Backoff::new(BACKOFF_MIN, backoff_max(host.image));
        self.due = host.now.mono + backoff.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        if let Some(status) = self.status.as_mut().filter(|status| status.problem.as_ref() != Some(&reason))
            && self.failures > QUIET_FAILURES
        {
            host.out.events.push(Event::RestorePoint(PointEvent::Delayed(reason.clone())));
            status.problem = Some(reason);
        }
    }

    fn end_attempt(&mut self, host: &Host<'_>) -> Option<RestorePoint> {
        self.task = Task::Idle;
        Some(self.attempt.take()?.end(host.image, &mut self.rpcs))
    }
}

/// Expiry.
impl Coordinator {
    fn maybe_schedule_expiry(&mut self, host: &Host<'_>) {
        // A pass with a request in flight cannot be postponed.
        let is_idle = matches!(self.task, Task::Idle);
        let is_rewrapping = self.expiry.as_ref().is_some_and(|expiry| expiry.rewraps_all);
        if !self.is_active || !host.is_retiring_key() {
            self.kept.is_rewrapped = false;
            if is_rewrapping && is_idle {
                self.expiry = self.expiry.take().and_then(|expiry| expiry.postponed).map(|postponed| *postponed);
            }
        } else if !self.kept.is_rewrapped && !is_rewrapping && is_idle {
            self.expiry = Some(Expiry::of_rotation(host.now.mono, self.generation, self.expiry.take()));
        }
        if self.expiry.is_some() {
            return;
        }

        // Kept points expire also while the cluster is idle.
        let has_superseded = self.latest.point.is_some() && (!self.latest.has_expiry || self.kept.oldest().is_some());
        if !has_superseded && self.abandoned.is_empty() {
            return;
        }
        let delay = host.image.remote_config().delete_delay;
        let due = host.now.mono + if self.latest.has_expiry { delay.max(BACKOFF_MIN) } else { delay };
        let abandoned = std::mem::take(&mut self.abandoned);
        self.expiry = Some(Expiry::new(due, self.generation, self.latest.point.as_ref(), abandoned));
        self.latest.has_expiry = true;
    }

    fn continue_expiry(&mut self, host: &mut Host<'_>, result: StoreResult) -> Progress {
        let now = host.now.mono;
        let seed = self.draw_seed();
        let expiry = self.expiry.as_mut().expect("an expiry outlasts its requests");
        let result = result.map_err(|error| error.to_string());
        match result.and_then(|response| expiry.handle_response(host, &mut self.kept, response, &seed)) {
            Ok(Some(operation)) => self.request(now, Purpose::Expire, operation),
            Ok(None) => return self.finish_expiry(host),
            Err(reason) => {
                expiry.due = now + backoff_max(host.image);
                let event = PointEvent::NotDeleted(reason);
                self.kept.failure = Some(event.to_string());
                host.out.events.push(Event::RestorePoint(event));
            }
        }
        Ok(())
    }

    fn finish_expiry(&mut self, host: &mut Host<'_>) -> Progress {
        let mut expiry = self.expiry.take().expect("an expiry outlasts its requests");
        self.expiry = expiry.postponed.take().map(|postponed| *postponed);
        if expiry.rewraps_all && host.is_retiring_key() {
            self.kept.is_rewrapped = true;
            let event = match std::mem::take(&mut expiry.unreadable) {
                numbers if numbers.is_empty() => PointEvent::Rewrapped,
                numbers => PointEvent::NotRewrapped(numbers),
            };
            host.out.events.push(Event::RestorePoint(event));
        }

        self.kept.failure = None;
        let since = expiry.retained_since(host.image.bucket(), &self.kept);
        self.latest.lost.append(&mut expiry.unseen);
        self.retain_since(host, since)
    }

    /// Lets tiering delete its garbage while attempts fail and there has never been a point.
    fn maybe_release_all(&mut self, host: &mut Host<'_>) {
        let bucket = host.image.bucket();
        if self.is_active && bucket.attempt == 0 && bucket.retained_since.is_some() {
            self.token = bucket.token;
            self.retain_since(host, Some(host.image.offset().0)).expect("the proposal is based on this image");
        }
    }

    /// Withdraws the committed point, so that no later one builds on what is about to be deleted.
    fn turn_off(&mut self, host: &mut Host<'_>) -> Progress {
        if let Some(expiry) = &self.expiry {
            self.due = expiry.due;
            return Ok(());
        }
        let bucket = host.image.bucket();
        self.propose(host, Proposal::TurnOff, Bucket { attempt: bucket.attempt + 1, point: 0, ..bucket })
    }

    fn retain_since(&mut self, host: &mut Host<'_>, retained_since: Option<i64>) -> Progress {
        let bucket = host.image.bucket();
        if bucket.retained_since == retained_since {
            return Ok(());
        }
        self.propose(host, Proposal::Retention, Bucket { retained_since, ..bucket })
    }
}

/// Requests.
impl Coordinator {
    fn draw_seed(&mut self) -> Seed {
        let mut seed = Seed::default();
        self.random.fill_bytes(&mut seed.0);
        seed
    }

    fn request(&mut self, now: Instant, purpose: Purpose, operation: Operation) {
        self.store.submit(now, purpose, operation);
        self.task = Task::Store;
    }

    /// Asks the controller to replace the state that the current task is based on.
    fn propose(&mut self, host: &mut Host<'_>, proposal: Proposal, bucket: Bucket) -> Progress {
        let token = self.random.next_u64();
        let change = BucketChange { token: self.token, bucket: Bucket { token, ..bucket } };
        let changes = RemoteChanges { points: Some(change), ..RemoteChanges::default() };
        tiering::propose(host.config, host.image, TICKET, &changes, host.out);

        self.task = Task::Controller { token, deadline: host.now.mono + PROPOSAL_TIMEOUT, proposal };
        self.maybe_resolve(host)
    }

    /// Continues if the image shows the outcome of a proposal.
    fn maybe_resolve(&mut self, host: &mut Host<'_>) -> Progress {
        let bucket = host.image.bucket();
        let proposal = match std::mem::replace(&mut self.task, Task::Idle) {
            Task::Controller { token, proposal, .. } if token == bucket.token => proposal,
            Task::Controller { .. } if self.token != bucket.token || !self.is_active => {
                return Err("the coordinator of restore points has changed".into());
            }
            task => {
                self.task = task;
                return Ok(());
            }
        };

        self.token = bucket.token;
        match proposal {
            Proposal::Retention => {}
            Proposal::Number => self.begin_upload(host)?,
            Proposal::Commit(point) => self.handle_committed(host, *point),
            Proposal::TurnOff => {
                self.expiry = Some(Expiry::of_all(host.now.mono + host.image.remote_config().delete_delay, bucket));
            }
        }
        Ok(())
    }
}

impl PointStatus {
    /// The time since the newest point last equalled the cluster. Without a point, since the coordinator has begun.
    pub(super) fn age(&self, now: Instant) -> Duration {
        self.age_then + (now - self.known_at)
    }
}

fn cluster_state(image: &Image) -> Result<ClusterState, String> {
    let reason = "the metadata has credentials, and no master key encrypts them; set encryption.master.keys on every \
         node, or turn restore points off with remote.storage.restore.point.interval.ms=0";
    ClusterState::of(image).ok_or_else(|| reason.into())
}

fn backoff_max(image: &Image) -> Duration {
    image.remote_config().restore_point_interval.map_or(BACKOFF_MAX, |interval| interval.min(BACKOFF_MAX))
}
