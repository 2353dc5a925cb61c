//! Timeouts, backoff, and waiting for work on another thread.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use highwater_connect_api::{Error, Result};
use tokio::sync::oneshot;

use crate::Host;

pub(crate) async fn sleep(host: &dyn Host, duration: Duration) {
    host.sleep_until(host.now().mono + duration).await;
}

/// `None` if the future has not completed in time. It is dropped then.
pub(crate) async fn timeout<T>(host: &dyn Host, duration: Duration, future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = sleep(host, duration) => None,
    }
}

/// Delays that double up to a maximum, each shortened at random by up to a half.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    delays: highwater_base::Backoff,
    retries: u32,
}

impl Backoff {
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { delays: highwater_base::Backoff::new(first, max), retries: 0 }
    }

    pub fn next(&mut self, host: &dyn Host) -> Duration {
        let delay = self.delays.delay(self.retries);
        self.retries = self.retries.saturating_add(1);
        delay - delay / 512 * u32::from(host.random() as u8)
    }
}

/// Starts work that calls a plug-in, and returns its result. Dropping the future drops the work at its next await.
pub(crate) fn isolate<T, F, W>(host: &dyn Host, name: &str, work: W) -> impl Future<Output = Result<T>> + use<T, F, W>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + 'static,
    W: FnOnce(Rc<dyn Host>) -> F + Send + 'static,
{
    let (mut sender, receiver) = oneshot::channel();
    host.isolate(
        name,
        Box::new(move |host| {
            Box::pin(async move {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    outcome = catching(work(host)) => drop(sender.send(outcome)),
                }
            })
        }),
    );
    async { receiver.await.unwrap_or_else(|_| Err(Error::failed("its thread has ended or could not be started"))) }
}

/// The start of the cause of a failure that is a panic.
pub const PANICKED: &str = "it has panicked, which is a bug";

async fn catching<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let mut future = Box::pin(future);
    poll_fn(|context| {
        catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context))).unwrap_or_else(|panic| {
            let message = panic.downcast_ref::<String>().map(String::as_str).or(panic.downcast_ref::<&str>().copied());
            Poll::Ready(Err(Error::failed(format_args!("{PANICKED}: {}", message.unwrap_or_default()))))
        })
    })
    .await
}
