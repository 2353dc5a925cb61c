//! Reads request bodies within one budget for all connections.
//!
//! * A small body needs no budget, since the limits on connections and streams bound those. So nothing that other
//!   clients do can delay it.
//! * A body that outgrows that size reserves all it may need in one step, so bodies cannot deadlock on the budget.
//! * A slow sender loses its reservation when another body waits.

use std::time::Duration;

use bytes::Bytes;
use highwater_fair_pool::{FairPool, Holder, Share};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::{Config, Failure};

/// The largest body that needs no budget.
pub(crate) const SMALL_BODY_BYTES_MAX: u32 = 32 << 10;

pub(crate) struct BodyReader {
    bytes_max: u32,
    timeout: Duration,
    contended_timeout: Duration,
    budget: FairPool,
    /// How many bodies wait for the budget.
    waiting: watch::Sender<usize>,
}

impl BodyReader {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            bytes_max: config.body_bytes_max,
            timeout: config.body_timeout,
            contended_timeout: config.contended_body_timeout,
            budget: FairPool::new(config.body_bytes_total_max.max(config.body_bytes_max) as usize),
            waiting: watch::Sender::new(0),
        }
    }

    /// A complete body, with its share of the budget.
    pub(crate) async fn read(&self, body: &mut Incoming, holder: &Holder) -> Result<(Bytes, Option<Share>), Failure> {
        let declared = body.size_hint().exact().unwrap_or(self.bytes_max.into());
        let needed = u32::try_from(declared).ok().filter(|&bytes| bytes <= self.bytes_max);
        let needed = needed.ok_or_else(|| self.too_large())?;

        let deadline = Instant::now() + self.timeout;
        let mut bytes = Vec::new();
        if receive(body, &mut bytes, SMALL_BODY_BYTES_MAX.min(needed), deadline).await? {
            return Ok((bytes.into(), None));
        }

        // The body is not small, so the rest is read only with a share of the budget.
        let busy = |_| Failure::new(503, "the server is busy with other large requests");
        let share = timeout_at(deadline, self.reserve(holder, needed as usize)).await.map_err(busy)?;
        bytes.reserve_exact((needed as usize).saturating_sub(bytes.len()));

        let is_complete = tokio::select! {
            biased;
            received = receive(body, &mut bytes, needed, deadline) => received?,
            () = self.contention() => return Err(too_slow()),
        };
        if is_complete { Ok((bytes.into(), Some(share))) } else { Err(self.too_large()) }
    }

    async fn reserve(&self, holder: &Holder, bytes: usize) -> Share {
        if let Some(share) = self.budget.try_take(holder, bytes) {
            return share;
        }
        self.waiting.send_modify(|count| *count += 1);
        let _waiting = Waiting(&self.waiting);
        self.budget.take(holder, bytes).await
    }

    /// Completes when a reservation that starts now has had its time, and another body waits.
    async fn contention(&self) {
        sleep(self.contended_timeout).await;
        self.waiting.subscribe().wait_for(|&count| count > 0).await.expect("the reader owns the sender");
    }

    fn too_large(&self) -> Failure {
        Failure::new(413, format!("the request body is larger than {} bytes", self.bytes_max))
    }
}

/// Ends a wait for the budget, also one that times out.
struct Waiting<'a>(&'a watch::Sender<usize>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

/// Reads and drops the rest of a rejected body. Closing with unread input would reset the connection, and a client
/// that sends its whole body before it reads would never see the response.
pub(crate) async fn discard(mut body: Incoming, timeout: Duration) {
    // The response goes first, or hyper would ask for the body with `100 Continue`.
    tokio::task::yield_now().await;
    let deadline = Instant::now() + timeout;
    while let Ok(Some(Ok(_))) = timeout_at(deadline, body.frame()).await {
        if Instant::now() >= deadline {
            return;
        }
    }
}

/// Appends to `bytes` until the body ends (true) or they exceed `limit` (false).
async fn receive(body: &mut Incoming, bytes: &mut Vec<u8>, limit: u32, deadline: Instant) -> Result<bool, Failure> {
    while bytes.len() <= limit as usize {
        let Some(frame) = timeout_at(deadline, body.frame()).await.map_err(|_| too_slow())? else { return Ok(true) };
        let broken = |_| Failure::new(400, format!("the request body is cut off or malformed at byte {}", bytes.len()));
        if let Ok(data) = frame.map_err(broken)?.into_data() {
            bytes.extend_from_slice(&data);
        }
    }
    Ok(false)
}

fn too_slow() -> Failure {
    Failure::new(408, "the request body did not arrive in time")
}
