//! The consumer instances of one broker, and the queues that bring requests to their tasks.
//!
//! Each instance is a task that serves one request at a time. An HTTP handler puts a [`Job`] into the instance's
//! [`Mailbox`] and waits. The task takes the job from its [`Inbox`], and ends it through the job's [`Responder`].
//!
//! Instances are named within their creator's principal, so nobody else can use one or learn that it exists.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::net::IpAddr;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use highwater_fair_pool::{FairPool, Holder, Share};
use highwater_security::Principal;

use super::instance::Action;
use super::partition::Readers;
use crate::call::Outcome;
use crate::failure::Failure;
use crate::records::Format;

/// The most instances of one user on one broker.
const INSTANCES_MAX: usize = 512;
/// The most requests that wait for one instance.
const QUEUED_MAX: usize = 16;

type Table = RefCell<BTreeMap<Key, Rc<Mailbox>>>;

/// The consumer instances of one broker.
pub(crate) struct Instances {
    shares: FairPool,
    table: Rc<Table>,
    /// The requests that read a partition directly, without a consumer instance.
    pub(super) readers: Readers,
}

/// Identifies an instance.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) principal: Principal,
    pub(super) group: String,
    pub(super) name: String,
}

/// The handlers' side of an instance.
pub(super) struct Mailbox {
    pub(super) format: Format,
    /// The creator's address, for which the brokers authorize the instance.
    pub(super) address: IpAddr,
    jobs: RefCell<VecDeque<Job>>,
    task_waker: RefCell<Option<Waker>>,
}

/// The task's side of an instance. Dropping it removes the instance, and fails the requests that wait.
pub(super) struct Inbox {
    table: Rc<Table>,
    key: Key,
    mailbox: Rc<Mailbox>,
    _share: Share,
}

/// A request to an instance.
pub(super) struct Job {
    pub(super) action: Action,
    /// The media type of the response.
    pub(super) media_type: &'static str,
    /// Whether the request was already queued when the latest records were handed out. A request for more records, or
    /// to delete the instance, acknowledges those for automatic commits. An early one does not: its client had not
    /// seen them.
    pub(super) is_early: bool,
    pub(super) responder: Responder,
}

/// Ends a request. If it is dropped unused, the instance is reported as not found.
pub(super) struct Responder(Rc<Slot>);

/// Lets the task notice that a request was cancelled.
struct WakeOnDrop<'a>(&'a Mailbox);

/// A one-shot channel for a response. Its only owners are the waiting handler and the [`Responder`].
#[derive(Default)]
struct Slot {
    outcome: Cell<Option<Outcome>>,
    handler_waker: Cell<Option<Waker>>,
}

impl Instances {
    pub(super) fn add(&self, key: Key, holder: &Holder, format: Format, address: IpAddr) -> Result<Inbox, Failure> {
        let mut table = self.table.borrow_mut();
        if table.contains_key(&key) {
            return Err(Failure::new(40902, "A consumer instance with this name exists already."));
        }
        let Some(share) = self.shares.try_take(holder, 1) else {
            let problem = format!("This user has its share of the broker's {INSTANCES_MAX} consumer instances.");
            return Err(Failure::new(429, format_args!("{problem} Delete those that are no longer used.")));
        };

        let mailbox = Rc::new(Mailbox { format, address, jobs: RefCell::default(), task_waker: RefCell::default() });
        table.insert(key.clone(), Rc::clone(&mailbox));
        Ok(Inbox { table: Rc::clone(&self.table), key, mailbox, _share: share })
    }

    pub(super) fn find(&self, key: &Key) -> Result<Rc<Mailbox>, Failure> {
        self.table.borrow().get(key).cloned().ok_or_else(not_found)
    }
}

impl Default for Instances {
    fn default() -> Self {
        Self { shares: FairPool::new(INSTANCES_MAX), table: Rc::default(), readers: Readers::default() }
    }
}

impl Mailbox {
    /// Queues a request and waits for its response.
    ///
    /// Nothing may be awaited between [`Instances::find`] and this call. If the instance ended in between, the request
    /// would never get a response.
    pub(super) async fn send(&self, action: Action, media_type: &'static str) -> Outcome {
        if self.jobs.borrow().len() >= QUEUED_MAX {
            return Err(Failure::new(429, format_args!("{QUEUED_MAX} requests wait for this instance already.")));
        }

        let slot = Rc::new(Slot::default());
        let responder = Responder(Rc::clone(&slot));
        self.jobs.borrow_mut().push_back(Job { action, media_type, is_early: false, responder });
        self.wake();

        let _cancellation = WakeOnDrop(self);
        poll_fn(|context| {
            slot.handler_waker.set(Some(context.waker().clone()));
            slot.outcome.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    fn wake(&self) {
        if let Some(waker) = &*self.task_waker.borrow() {
            waker.wake_by_ref();
        }
    }
}

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl Inbox {
    pub(super) fn pop(&self) -> Option<Job> {
        self.mailbox.jobs.borrow_mut().pop_front()
    }

    pub(super) fn has_jobs(&self) -> bool {
        !self.mailbox.jobs.borrow().is_empty()
    }

    /// Wakes the task when a request arrives or is cancelled.
    pub(super) fn watch(&self, context: &Context<'_>) {
        self.mailbox.task_waker.replace(Some(context.waker().clone()));
    }

    /// Marks the queued requests as [early](Job::is_early), because records are being handed out.
    pub(super) fn note_delivery(&self) {
        for job in self.mailbox.jobs.borrow_mut().iter_mut() {
            job.is_early = true;
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.table.borrow_mut().remove(&self.key);
        self.mailbox.jobs.take();
    }
}

impl Responder {
    /// Whether the request was cancelled, because its caller has gone.
    pub(super) fn is_abandoned(&self) -> bool {
        // A cancelled handler has dropped its reference to the slot.
        Rc::strong_count(&self.0) == 1
    }

    /// Stores the response. The drop of `self` then wakes the handler.
    pub(super) fn respond(self, outcome: Outcome) {
        self.0.outcome.set(Some(outcome));
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        let slot = &self.0;
        let outcome = slot.outcome.take().unwrap_or_else(|| Err(not_found()));
        slot.outcome.set(Some(outcome));

        if let Some(waker) = slot.handler_waker.take() {
            waker.wake();
        }
    }
}

fn not_found() -> Failure {
    Failure::new(40403, "Consumer instance not found.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: usize) -> Key {
        Key { principal: Principal::anonymous(), group: "g".to_owned(), name: name.to_string() }
    }

    #[test]
    fn an_instance_that_ends_frees_its_place() {
        let instances = Instances::default();
        let add = |name| instances.add(key(name), &Holder::anonymous(), Format::Binary, [127, 0, 0, 1].into());
        let mut inboxes: Vec<_> = (0..INSTANCES_MAX).map(|name| add(name).unwrap()).collect();
        assert_eq!(add(INSTANCES_MAX).err().unwrap().status, 429);
        inboxes.pop();
        assert!(add(INSTANCES_MAX).is_ok());
    }

    #[test]
    fn the_queue_is_bounded_and_fails_when_the_instance_ends() {
        let instances = Instances::default();
        let inbox = instances.add(key(0), &Holder::anonymous(), Format::Binary, [127, 0, 0, 1].into()).unwrap();
        let mailbox = instances.find(&key(0)).unwrap();
        let mut requests: Vec<_> = (0..=QUEUED_MAX).map(|_| Box::pin(mailbox.send(Action::Delete, ""))).collect();
        let mut poll = |at: usize| {
            let outcome = requests[at].as_mut().poll(&mut Context::from_waker(Waker::noop()));
            outcome.map(|outcome| outcome.unwrap_err().error_code)
        };
        assert!((0..QUEUED_MAX).all(|at| poll(at).is_pending()));
        assert_eq!(poll(QUEUED_MAX), Poll::Ready(429));
        drop(inbox);
        assert!((0..QUEUED_MAX).all(|at| poll(at) == Poll::Ready(40403)));
    }
}
