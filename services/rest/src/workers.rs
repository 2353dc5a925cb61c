//! Keeps slow work off the proxy's thread, which serves every HTTP request.
//!
//! A *lane* is a queue for jobs of one kind or size, so that a small job does not wait behind a large one.
//!
//! Invariants:
//! * Each lane runs one job of a user at a time, and three in all, which bounds the threads and their working memory.
//! * A job whose request is dropped before its turn never runs. One that has started keeps its lane until it ends.

use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_fair_pool::{FairPool, Holder, Share};
use tokio::sync::oneshot;

use crate::failure::Failure;
use crate::host::Host;
use crate::memory;
use crate::rejections::Resource;

/// The largest input that is converted on the proxy's thread, since a hand-over would cost as much.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// The largest input for [`Lane::Light`].
const LIGHT_BYTES_MAX: usize = 128 << 10;
/// How long a request works on the proxy's thread before the others get a turn.
const TIME_SLICE: Duration = Duration::from_millis(1);

/// The queues of slow jobs that run off the proxy's thread.
#[derive(Clone)]
pub(crate) struct Workers {
    host: Rc<dyn Host>,
    holder: Holder,
    decompression: FairPool,
    light: FairPool,
    heavy: FairPool,
    yield_at: Rc<Cell<Instant>>,
}

/// Where a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// On the proxy's thread.
    Inline,
    /// For batches of an ordinary size.
    Decompression,
    /// For small records and schemas.
    Light,
    /// For all that is large.
    Heavy,
}

/// The right to run one job now.
pub(crate) struct Turn<'a> {
    host: &'a dyn Host,
    /// `None` for [`Lane::Inline`].
    permit: Option<Share>,
}

impl Workers {
    pub(crate) fn new(host: Rc<dyn Host>) -> Self {
        let lane = || FairPool::new(1);
        let holder = Holder::anonymous();
        Self { host, holder, decompression: lane(), light: lane(), heavy: lane(), yield_at: Rc::default() }
    }

    /// The same workers, for another user.
    pub(crate) fn for_holder(&self, holder: &Holder) -> Self {
        Self { holder: holder.clone(), ..self.clone() }
    }

    /// Waits until a lane is free.
    pub(crate) async fn turn(&self, lane: Lane) -> Result<Turn<'_>, Failure> {
        let host = &*self.host;
        let pool = match lane {
            Lane::Inline => {
                self.maybe_yield().await;
                return Ok(Turn { host, permit: None });
            }
            Lane::Decompression => &self.decompression,
            Lane::Light => &self.light,
            Lane::Heavy => &self.heavy,
        };
        let Some(permit) = memory::acquire(host, pool, &self.holder, 1).await else {
            host.rejections().count(Resource::Workers);
            return Err(Failure::busy("The broker is busy with the records of other requests. Try again later."));
        };
        Ok(Turn { host, permit: Some(permit) })
    }

    /// Lets other tasks run if the time slice is over.
    pub(crate) async fn maybe_yield(&self) {
        if self.host.now().mono <= self.yield_at.get() {
            return;
        }
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        self.yield_at.set(self.host.now().mono + TIME_SLICE);
    }
}

impl Lane {
    /// The lane for work that is proportional to its input.
    pub(crate) fn for_linear(bytes: usize) -> Self {
        if bytes <= INLINE_BYTES_MAX { Self::Inline } else { Self::for_slow(bytes) }
    }

    /// The lane for work that can be slow even if its input is small.
    pub(crate) fn for_slow(bytes: usize) -> Self {
        if bytes <= LIGHT_BYTES_MAX { Self::Light } else { Self::Heavy }
    }
}

impl Turn<'_> {
    pub(crate) async fn run<T: Send + 'static>(self, job: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
        let Some(permit) = self.permit else { return Ok(job()) };

        // The permit travels with the result, which no budget covers until it is received.
        let (sender, receiver) = oneshot::channel();
        self.host.offload(Box::new(move || drop(sender.send((job(), permit)))));
        let panicked = |_| Failure::new(500, "A conversion has failed unexpectedly. See the broker's log.");
        receiver.await.map(|(result, _permit)| result).map_err(panicked)
    }
}
