//! The memory for records, shared by all requests to the proxy and the console.
//!
//! Invariants:
//! * Each stage of a record has its own budget, so a full stage never blocks the later one that would relieve it.
//! * Small and large reservations have separate capacities, so large records do not delay ordinary ones.
//! * Each user has a share of every budget. Waiting for more ends in an error after [`WAIT_MAX`].
//! * Records that can be fetched again are dropped if they wait for a client while memory is short.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use highwater_fair_pool::{FairPool, Holder, Share};

use crate::failure::Failure;
use crate::host::Host;
use crate::rejections::Resource;

/// The largest reservation that counts as small.
pub(crate) const SMALL_BYTES_MAX: usize = 2 << 20;
/// How often a holder of records that wait for a client checks whether memory is short.
pub(crate) const SHORTAGE_INTERVAL: Duration = Duration::from_millis(250);
/// The most fetches in flight for partitions whose end has not been reached.
pub(crate) const FETCHES_MAX: usize = 96;
/// The longest wait for memory or for a worker.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The memory budgets for records, one for each stage.
pub(crate) struct Memory {
    /// A permit for each of [`FETCHES_MAX`].
    pub(crate) fetch_slots: FairPool,
    /// Batches as they were fetched.
    pub(crate) fetched: Budget,
    pub(crate) decompressed: Budget,
    /// Keys and values as JSON.
    pub(crate) converted: Budget,
    /// Responses with records, until they are sent.
    pub(crate) responses: Budget,
    /// Records to produce, until they are acknowledged.
    pub(crate) produced: Budget,
}

/// The memory of one stage. Clones share it.
#[derive(Clone)]
pub(crate) struct Budget {
    host: Rc<dyn Host>,
    resource: Resource,
    /// What it holds, for messages.
    contents: &'static str,
    holder: Holder,
    small: FairPool,
    large: FairPool,
}

/// A part of a budget, which is released on drop. The default is empty.
#[derive(Debug, Default)]
pub struct Reservation(Option<Share>);

struct ReservedBytes {
    bytes: Vec<u8>,
    _reservation: Reservation,
}

impl Memory {
    pub(crate) fn new(host: &Rc<dyn Host>) -> Self {
        let capacity = |mib: usize| FairPool::new(mib << 20);
        let budget = |resource, contents, small_mib, large_mib| Budget {
            host: Rc::clone(host),
            resource,
            contents,
            holder: Holder::anonymous(),
            small: capacity(small_mib),
            large: capacity(large_mib),
        };
        Self {
            fetch_slots: FairPool::new(FETCHES_MAX),
            fetched: budget(Resource::Fetched, "fetched batches", 48, 48),
            decompressed: budget(Resource::Decompressed, "decompressed batches", 32, 96),
            converted: budget(Resource::Converted, "converted records", 16, 48),
            responses: budget(Resource::Responses, "unsent responses", 32, 64),
            produced: budget(Resource::Produced, "unacknowledged records", 64, 64),
        }
    }

    /// The same memory, with another user's shares.
    pub(crate) fn for_holder(&self, holder: &Holder) -> Self {
        let budget = |budget: &Budget| Budget { holder: holder.clone(), ..budget.clone() };
        Self {
            fetch_slots: self.fetch_slots.clone(),
            fetched: budget(&self.fetched),
            decompressed: budget(&self.decompressed),
            converted: budget(&self.converted),
            responses: budget(&self.responses),
            produced: budget(&self.produced),
        }
    }

    /// Whether a reader waits for memory.
    pub(crate) fn is_short(&self) -> bool {
        [&self.fetched, &self.decompressed, &self.converted, &self.responses].into_iter().any(Budget::is_exhausted)
    }
}

impl Budget {
    /// Waits for this many bytes.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Reservation, Failure> {
        if bytes > self.large.limit() {
            return Err(too_large(self.contents, bytes, self.large.limit()));
        }
        let share = acquire(&*self.host, self.pool_for(bytes), &self.holder, bytes).await;
        share.map(|share| Reservation(Some(share))).ok_or_else(|| self.reject())
    }

    /// Changes the size of a reservation of this budget. Returns false, and leaves it as it is, if that needs a wait.
    pub(crate) fn try_resize(&self, reservation: &mut Reservation, bytes: usize) -> bool {
        if bytes <= reservation.bytes() {
            reservation.shrink_to(bytes);
            return true;
        }

        let pool = self.pool_for(bytes);
        if let Some(held) = reservation.0.as_mut().filter(|held| held.is_of(pool)) {
            return held.try_grow(bytes - held.amount());
        }
        let Some(whole) = pool.try_take(&self.holder, bytes) else { return false };
        reservation.0 = Some(whole);
        true
    }

    pub(crate) fn is_half_used(&self) -> bool {
        [&self.small, &self.large].iter().any(|pool| pool.total() > pool.limit() / 2)
    }

    /// Counts a request that fails for lack of memory, and returns its error.
    pub(crate) fn reject(&self) -> Failure {
        self.host.rejections().count(self.resource);
        self.exhausted()
    }

    /// The error for a lack of memory. It is not counted, since a request that has records already still succeeds.
    pub(crate) fn exhausted(&self) -> Failure {
        let contents = self.contents;
        Failure::busy(format_args!("Other requests use all of the memory for {contents}. Try again later."))
    }

    fn is_exhausted(&self) -> bool {
        self.small.is_exhausted() || self.large.is_exhausted()
    }

    fn pool_for(&self, bytes: usize) -> &FairPool {
        if bytes <= SMALL_BYTES_MAX { &self.small } else { &self.large }
    }
}

impl Reservation {
    /// Keeps the reservation until the last slice of these bytes is dropped.
    pub fn attach(self, bytes: Vec<u8>) -> Bytes {
        Bytes::from_owner(ReservedBytes { bytes, _reservation: self })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, Share::amount)
    }

    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        if let Some(held) = &mut self.0 {
            held.shrink_to(bytes);
        }
    }
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The error for a record that no wait would make room for.
pub(crate) fn too_large(purpose: &str, bytes: usize, bytes_max: usize) -> Failure {
    let reason = format!("it needs up to {bytes} bytes for {purpose}, and the limit is {bytes_max}");
    Failure::new(422, format_args!("The record is too large for HTTP: {reason}. Use a Kafka client."))
}

/// Waits for a part of a pool; `None` after [`WAIT_MAX`].
pub(crate) async fn acquire(host: &dyn Host, pool: &FairPool, holder: &Holder, amount: usize) -> Option<Share> {
    if let Some(share) = pool.try_take(holder, amount) {
        return Some(share);
    }
    let mut acquisition = pin!(pool.take(holder, amount));
    let mut timer = host.sleep_until(host.now().mono + WAIT_MAX);
    poll_fn(|context| match acquisition.as_mut().poll(context) {
        Poll::Ready(share) => Poll::Ready(Some(share)),
        Poll::Pending => timer.as_mut().poll(context).map(|()| None),
    })
    .await
}
