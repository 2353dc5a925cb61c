//! The driver of the object store: each request travels to the [bucket](crate::bucket), and may meet a fault.

use std::time::Duration;

use highwater_core::ids::ShardId;
use highwater_core::remote::store::{
    BlockingStore, Operation, StoreError, StoreId, StoreRequest, StoreResponse, StoreResult,
};
use highwater_core::time::WallMs;
use xxhash_rust::xxh3::xxh3_64;

use super::triggered_faults::TriggeredFaults;
use super::{Environment, Event, Inside};
use crate::bucket::Bucket;
use crate::clock::SimTime;
use crate::faults::{StoreFault, Trigger};
use crate::options::Range;
use crate::rng::{Concern, Stream};

/// How long after its timeout a request may still take effect.
const LATE_MS_MAX: u64 = 4_000;

/// How far a stale list lags behind.
const LIST_LAG: Duration = Duration::from_secs(1);

/// Carries requests to the bucket and results back, under the active faults.
#[derive(Debug)]
pub(super) struct Store {
    pub faults: Vec<ActiveFault>,
    /// The bucket that the run restores, and when it was copied.
    pub copy: Option<(SimTime, Bucket)>,
    rng: Stream,
}

/// A fault that has begun.
#[derive(Debug)]
pub(super) struct ActiveFault {
    pub broker: usize,
    pub what: StoreFault,
    pub per_mille: u32,
    pub until: SimTime,
}

/// A request on its way to the bucket. It arrives even if its sender has died.
#[derive(Debug)]
pub(super) struct Transfer {
    sender: Sender,
    pub operation: Operation,
    fault: Option<StoreFault>,
    /// When the sender gets the result; `None` if it gets an error instead.
    returns_at: Option<SimTime>,
}

/// The store of an offline command, which takes no time. The function performs its requests.
pub(super) struct CommandStore<F>(pub WallMs, pub F);

#[derive(Clone, Copy, Debug)]
struct Sender {
    broker: usize,
    incarnation: u64,
    shard: ShardId,
    id: StoreId,
}

impl Store {
    pub fn new(seed: u64) -> Self {
        Self { faults: Vec::new(), copy: None, rng: Stream::new(seed, Concern::Tiers, 2) }
    }

    /// Sends a shard's request, which completes once and within its timeout.
    pub fn submit(&mut self, env: &mut Environment, broker: usize, shard: ShardId, request: StoreRequest) {
        let now = env.queue.now();
        let StoreRequest { id, operation, timeout } = request;
        let sender = Sender { broker, incarnation: env.brokers[broker].incarnation, shard, id };
        let latency = env.options.tiers.as_ref().expect("only brokers with a store send requests").latency;
        let fault = self.draw_fault(broker, &operation, now);
        if let Some(fault) = fault {
            env.outcome.branch(fault.describe());
        }
        env.trace.log(now, format_args!("broker {}/{shard}", broker + 1), || {
            format!("sends {} to the store, fault: {fault:?}", describe(&operation))
        });
        env.oracle.tiers.note_request(&operation, now);

        let lasts = self.draw_duration(fault, latency, timeout);
        let error = fault.and_then(error_of);
        let returns_at = error.is_none().then_some(now + lasts);
        if let Some(error) = error {
            return_from_store(env, sender, now + lasts, Err(error));
        }

        let arrives_at = if fault == Some(StoreFault::LateEffect) {
            let delay = Duration::from_millis(self.rng.skewed(50, LATE_MS_MAX));
            env.before_heal(now + timeout + delay)
        } else if returns_at.is_some() || fault == Some(StoreFault::LostResponse) {
            now + lasts / 2
        } else {
            return;
        };
        env.queue.schedule(arrives_at, Event::Store(Transfer { sender, operation, fault, returns_at }.into()));
    }

    /// A request takes effect.
    pub fn apply(&mut self, env: &mut Environment, triggers: &mut TriggeredFaults, transfer: &Transfer) {
        let now = env.queue.now();
        let Transfer { sender, operation, fault, .. } = transfer;
        env.trace.event(now, "store", sender.id.number);
        env.trace.log(now, "store", || format!("applies {}", describe(operation)));

        let lag = if *fault == Some(StoreFault::StaleList) { LIST_LAG } else { Duration::ZERO };
        let listed_at = SimTime(now.0.saturating_sub(lag.as_nanos() as u64));
        env.oracle.judge_store_operation(operation);
        let result = env.oracle.tiers.bucket.apply(operation, now, listed_at);
        self.maybe_copy_bucket(env);
        self.respond(env, transfer, result);
        if matches!(operation, Operation::Put { .. }) {
            triggers.maybe_trigger_fault(env, Trigger::Uploads, sender.broker);
        }
    }

    pub fn respond(&mut self, env: &mut Environment, transfer: &Transfer, result: StoreResult) {
        if let Some(at) = transfer.returns_at {
            let result = result.map(|response| self.maybe_damage(response, transfer.fault));
            return_from_store(env, transfer.sender, at, result);
        }
    }

    /// Copies the bucket, if the moment of the run's restore has come.
    fn maybe_copy_bucket(&mut self, env: &mut Environment) {
        let now = env.queue.now();
        let is_due = env.options.tiers.as_ref().and_then(|tiers| tiers.restore_at).is_some_and(|at| at <= now);
        if is_due && self.copy.is_none() && env.oracle.has_restore_point() {
            env.trace.log(now, "operator", || "will restore the bucket as it is now".to_owned());
            self.copy = Some((now, env.oracle.tiers.bucket.for_new_run()));
        }
    }

    fn draw_fault(&mut self, broker: usize, operation: &Operation, now: SimTime) -> Option<StoreFault> {
        use StoreFault::{CorruptBody, LostObject, ShortBody, StaleList};
        self.faults.retain(|fault| fault.until > now);
        let hits = |fault: &&ActiveFault| match (fault.what, operation) {
            (LostObject, Operation::Get { name, .. }) => xxh3_64(name.as_bytes()) % 1_000 < fault.per_mille.into(),
            (ShortBody | CorruptBody, Operation::Get { .. }) | (StaleList, Operation::List { .. }) => {
                self.rng.chance(fault.per_mille)
            }
            (LostObject | ShortBody | CorruptBody | StaleList, _) => false,
            (_, _) => self.rng.chance(fault.per_mille),
        };
        self.faults.iter().filter(|fault| fault.broker == broker).find(hits).map(|fault| fault.what)
    }

    fn draw_duration(&mut self, fault: Option<StoreFault>, latency: Range, timeout: Duration) -> Duration {
        match fault {
            Some(StoreFault::Hang | StoreFault::LateEffect) => timeout,
            Some(StoreFault::Slow) => Range { from: timeout / 4, to: timeout }.pick(&mut self.rng),
            Some(_) | None => latency.pick(&mut self.rng).min(timeout),
        }
    }

    fn maybe_damage(&mut self, mut response: StoreResponse, fault: Option<StoreFault>) -> StoreResponse {
        let len = response.body.len();
        if len > 0 && fault == Some(StoreFault::ShortBody) {
            response.body.truncate(self.rng.index(len));
        } else if len > 0 && fault == Some(StoreFault::CorruptBody) {
            let mut body = response.body.to_vec();
            body[self.rng.index(len)] ^= 1 << self.rng.below(8);
            response.body = body.into();
        }
        response
    }
}

impl<F: FnMut(&Operation) -> StoreResult> BlockingStore for CommandStore<F> {
    fn execute_all(&mut self, operations: Vec<Operation>) -> Vec<StoreResult> {
        operations.iter().map(&mut self.1).collect()
    }

    fn now(&self) -> WallMs {
        self.0
    }

    fn sleep(&mut self, _: Duration) {}
}

fn return_from_store(env: &mut Environment, sender: Sender, at: SimTime, result: StoreResult) {
    let Sender { broker, incarnation, shard, id } = sender;
    env.queue.schedule(at, Event::Inside { broker, incarnation, shard, what: Inside::Stored(id, result.into()) });
}

/// The error that a driver reports for a fault, if it notices one.
fn error_of(fault: StoreFault) -> Option<StoreError> {
    let unavailable = |cause: &str| Some(StoreError::Unavailable(cause.to_owned()));
    match fault {
        StoreFault::Hang | StoreFault::LateEffect => unavailable("the request timed out"),
        StoreFault::Overload => Some(StoreError::Throttled("503 Slow Down".to_owned())),
        StoreFault::Outage => unavailable("connection refused"),
        StoreFault::LostResponse => unavailable("connection reset"),
        StoreFault::ExpiredCredentials => Some(StoreError::Rejected("the credentials have expired".to_owned())),
        StoreFault::LostObject => Some(StoreError::NotFound),
        StoreFault::Slow | StoreFault::ShortBody | StoreFault::CorruptBody | StoreFault::StaleList => None,
    }
}

pub(super) fn describe(operation: &Operation) -> String {
    match operation {
        Operation::Put { name, .. } => format!("PUT {name}"),
        Operation::Swap { name, .. } => format!("PUT {name} if it is unchanged"),
        Operation::Get { name, range } => format!("GET {name} {range:?}"),
        Operation::Delete(names) => format!("DELETE {}", names.join(" ")),
        Operation::List { prefix, .. } => format!("LIST {prefix}"),
    }
}
