//! A consuming session whose fetched batches count against the proxy's memory.
//!
//! The size of a fetch is unknown until it arrives. If there is no memory for it then, it is dropped, and repeated once
//! that much is reserved.
//!
//! While a partition is behind its end, fetches are likely to be full and need *slots*: permits that limit how many
//! such fetches the whole proxy has in flight.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use highwater_base::ids::Offset;
use highwater_base::time::Instant;
use highwater_client_machine::{Client, ClientConfig, Event, Operation, TopicPartition};
use highwater_client_session::{Session, Task};
use highwater_http::{Caller, Stream, StreamError};
use highwater_wire::records::Record;

use super::backlog::Backlog;
use super::slots::FetchSlots;
use crate::Proxy;
use crate::failure::Failure;
use crate::memory::{Reservation, SHORTAGE_INTERVAL};
use crate::session::{self, FETCH_BYTES_MAX};

/// How long memory stays reserved for a fetch whose broker does not respond.
const GRANT_AGE_MAX: Duration = Duration::from_secs(5);

/// A consumer within the memory budget. It sends a fetch only while it is polled and has nothing to deliver.
pub struct Fetcher {
    proxy: Rc<Proxy>,
    session: Session,
    is_paused: bool,
    retry: Option<Retry>,
    /// The assigned partitions whose end has not been reached.
    behind: BTreeSet<TopicPartition>,
    slots: FetchSlots,
}

/// What a [`Fetcher`] delivers.
pub enum FetchEvent {
    /// The next records of a partition.
    Records(Backlog),
    /// There is no memory for the next records. Nothing is skipped.
    Rejected(Failure),
    /// Any event but [`Event::Fetched`].
    Other(Event),
}

/// The memory for repeating a fetch.
enum Retry {
    Waiting(Task<'static, Result<Reservation, Failure>>),
    Granted { reservation: Reservation, expiry: Instant },
}

impl Fetcher {
    /// A consumer that acts as the caller. It connects with its first operation.
    pub fn new(proxy: &Rc<Proxy>, caller: &Caller, config: &ClientConfig) -> Self {
        let session = session::open(&proxy.host, caller, config);
        Self {
            proxy: Rc::clone(proxy),
            session,
            is_paused: false,
            retry: None,
            behind: BTreeSet::new(),
            slots: FetchSlots::None,
        }
    }

    /// Passes operations to the client.
    pub fn submit(&mut self, operations: impl IntoIterator<Item = Operation>) {
        let operations: Vec<_> = operations.into_iter().collect();
        for operation in &operations {
            if let Operation::Assign { partition, .. } = operation {
                self.behind.insert(partition.clone());
            } else if let Operation::Unassign(partition) = operation {
                self.behind.remove(partition);
            }
        }
        // Only `poll_session` turns fetching on, after it has checked the retry and the slots.
        self.session.set_fetching(false);
        self.session.submit(operations);
    }

    /// Drives the client until it has an event.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<FetchEvent> {
        loop {
            if let Err(failure) = self.drive_retry(context) {
                return Poll::Ready(FetchEvent::Rejected(failure));
            }
            let event = ready!(self.poll_session(context));
            self.track_ends(&event);
            let Event::Fetched { partition, records, .. } = event else {
                return Poll::Ready(FetchEvent::Other(event));
            };
            if let Some(backlog) = self.admit(partition, &records) {
                return Poll::Ready(FetchEvent::Records(backlog));
            }
        }
    }

    /// Waits until the stream to the HTTP client is writable. If memory is short meanwhile, `backlog` is emptied, and
    /// its records are fetched again later.
    pub async fn wait_for_client(&mut self, stream: &mut dyn Stream, backlog: &mut Backlog) -> Result<(), StreamError> {
        let host = Rc::clone(&self.proxy.host);
        let mut timer = None;
        poll_fn(|context| {
            while stream.poll_writable(context)?.is_pending() {
                let check = timer.get_or_insert_with(|| host.sleep_until(host.now().mono + SHORTAGE_INTERVAL));
                ready!(check.as_mut().poll(context));
                timer = None;
                if self.proxy.memory.is_short() && !backlog.is_empty() {
                    self.rewind(backlog.partition(), backlog.position());
                    backlog.clear();
                }
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    pub(super) fn client(&self) -> &Client {
        self.session.client()
    }

    /// Stops or resumes fetching. Fetches in flight still deliver their records.
    pub(super) fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Makes later polls fetch a partition again from `offset`, unless it has failed or been revoked.
    pub(super) fn rewind(&mut self, partition: &TopicPartition, offset: Offset) {
        self.behind.insert(partition.clone());
        self.session.set_fetching(false);
        self.session.rewind(partition, offset);
    }

    fn poll_session(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        let mut may_fetch = !self.is_paused && !matches!(self.retry, Some(Retry::Waiting(_)));
        let needs_slots = may_fetch && !self.behind.is_empty();
        if needs_slots {
            let fetches = self.behind.len().min(self.client().brokers().count());
            may_fetch = self.slots.poll_acquire(context, &self.proxy, fetches).is_ready();
        }
        let event = self.session.poll_consuming(context, may_fetch);

        // Slots are held only for a fetch in flight. An event also ends the wait for slots, since the next poll may
        // be a long time away.
        self.slots.maybe_release(context, self.session.has_fetch_in_flight(), needs_slots && event.is_pending());
        event
    }

    fn track_ends(&mut self, event: &Event) {
        match event {
            Event::Fetched { partition, .. } => _ = self.behind.insert(partition.clone()),
            Event::ReachedEnd { partition, .. } | Event::ConsumeFailed { partition, .. } => {
                self.behind.remove(partition);
            }
            Event::Revoking { .. } | Event::Lost { .. } | Event::Left(_) => self.behind.clear(),
            _ => {}
        }
    }

    /// Advances the wait for memory. A pause or an expired grant drops the retry, which frees its memory.
    fn drive_retry(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        let Some(retry) = self.retry.take().filter(|_| !self.is_paused) else { return Ok(()) };
        let now = self.proxy.host.now().mono;
        self.retry = match retry {
            Retry::Waiting(mut wait) => match wait.as_mut().poll(context)? {
                Poll::Ready(reservation) => Some(Retry::Granted { reservation, expiry: now + GRANT_AGE_MAX }),
                Poll::Pending => Some(Retry::Waiting(wait)),
            },
            Retry::Granted { expiry, .. } => (now < expiry).then_some(retry),
        };
        Ok(())
    }

    /// Keeps batches if there is memory for them, and otherwise begins to wait for it.
    fn admit(&mut self, partition: TopicPartition, fetched: &[Record]) -> Option<Backlog> {
        let start = Offset(fetched.first()?.offset);

        // The session does not decode batches: the value of each `Record` is a whole batch.
        let batches: Vec<&[u8]> = fetched.iter().filter_map(|batch| batch.value.as_deref()).collect();
        let bytes: usize = batches.iter().map(|batch| batch.len()).sum();

        let budget = self.proxy.memory.fetched.clone();
        let mut reservation = match self.retry.take() {
            Some(Retry::Granted { reservation, .. }) => reservation,
            Some(Retry::Waiting(_)) | None => Reservation::default(),
        };
        if budget.try_resize(&mut reservation, bytes) {
            // A copy, since a slice would keep the whole response in memory.
            return Some(Backlog::new(partition, start, reservation.attach(batches.concat())));
        }

        self.rewind(&partition, start);
        self.retry = Some(Retry::Waiting(Box::pin(async move {
            // The partition may grow meanwhile.
            let reserved = budget.reserve(bytes.max(FETCH_BYTES_MAX as usize)).await;
            reserved.map_err(|failure| failure.at_record(&partition, start.0))
        })));
        None
    }
}
