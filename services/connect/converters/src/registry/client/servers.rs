//! Hedged requests: while a URL does not respond, the next one gets the same request, and the first response counts.
//!
//! A frozen process still accepts connections, so no timeout can tell it from a slow one. It executes their requests
//! when it resumes, and a late registration would undo a deletion. So only reads are hedged, and one precedes a write.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use highwater_connect_api::Result;
use highwater_connect_net::http::{Response, is_transient};

/// The wait for a response before another URL gets the request too.
const HEDGE_DELAY: Duration = Duration::from_secs(1);

/// The lists of URLs that the converters of this process use.
static IN_USE: Mutex<Vec<Weak<Servers>>> = Mutex::new(Vec::new());

/// The URLs of one registry.
pub(super) struct Servers {
    /// At least one, without user information and the last slash.
    urls: Vec<String>,
    /// The index of the URL that has responded last.
    current: AtomicUsize,
}

impl Servers {
    /// Converters with the same URLs share one value, so that only one of them waits for a server that hangs.
    pub(super) fn shared(urls: Vec<String>) -> Arc<Self> {
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        in_use.retain(|servers| servers.strong_count() > 0);
        if let Some(servers) = in_use.iter().filter_map(Weak::upgrade).find(|servers| servers.urls == urls) {
            return servers;
        }

        let servers = Arc::new(Self { urls, current: AtomicUsize::new(0) });
        in_use.push(Arc::downgrade(&servers));
        servers
    }

    pub(super) fn is_single(&self) -> bool {
        self.urls.len() == 1
    }

    /// Like [`hedge`](Self::hedge), but a URL gets the request only after the previous one has failed.
    pub(super) async fn try_in_turn(
        &self,
        send: impl AsyncFn(&str) -> Result<Response<Bytes>>,
    ) -> Result<Response<Bytes>> {
        let mut index = self.current.load(Ordering::Relaxed);
        let mut outcome = send(&self.urls[index]).await;
        for _ in 1..self.urls.len() {
            if is_conclusive(&outcome) {
                break;
            }
            index = (index + 1) % self.urls.len();
            self.current.store(index, Ordering::Relaxed);
            outcome = send(&self.urls[index]).await;
        }
        outcome
    }

    /// The first response that is not a transient error, or the last failure once every URL has failed.
    pub(super) async fn hedge(&self, send: impl AsyncFn(&str) -> Result<Response<Bytes>>) -> Result<Response<Bytes>> {
        let first = self.current.load(Ordering::Relaxed);
        let mut idle: VecDeque<_> = (first..self.urls.len()).chain(0..first).collect();
        let mut attempts = FuturesUnordered::new();
        let mut failed = BTreeSet::new();
        let mut may_repeat = false;

        loop {
            // A server that has failed may recover while another hangs, so it is asked again after a delay.
            if let Some(index) = idle.front().copied().filter(|index| may_repeat || !failed.contains(index)) {
                idle.pop_front();
                let response = send(self.urls[index].as_str());
                attempts.push(async move { (index, response.await) });
            }

            let received = tokio::time::timeout(HEDGE_DELAY, attempts.next()).await;
            may_repeat = received.is_err();
            let Ok(attempt) = received else { continue };
            let (index, outcome) = attempt.expect("a URL that has not failed has an attempt in progress");
            if is_conclusive(&outcome) {
                self.current.store(index, Ordering::Relaxed);
                return outcome;
            }

            idle.push_back(index);
            failed.insert(index);
            if failed.len() == self.urls.len() {
                return outcome;
            }
        }
    }
}

/// Whether another server would respond in the same way.
fn is_conclusive(outcome: &Result<Response<Bytes>>) -> bool {
    outcome.as_ref().is_ok_and(|response| !is_transient(response.status()))
}
