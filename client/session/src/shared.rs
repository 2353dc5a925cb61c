//! A client that a background task drives, so that heartbeats go on while its owners wait for something else.
//!
//! The result of an operation goes to the future that waits for it. All other events are queued for one reader, and
//! fetching is suspended while that queue holds records.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use highwater_base::ids::CommandId;
use highwater_client_machine::{Client, Event, Input, Operation, Target};
use highwater_wire::{AnyRequest, RequestMessage};
use tokio::sync::oneshot;

use crate::driver::{Driver, RequestError};
use crate::runtime::{Runtime, Task, Transport};

/// A client that runs in the background. Clones share it, and it ends with the last of them.
#[derive(Clone)]
pub struct SharedSession(Rc<RefCell<State>>);

struct State {
    driver: Driver,
    /// The futures that wait for a result, by the id of its command or the handle of its producer.
    waiting: BTreeMap<u64, oneshot::Sender<Event>>,
    /// The events of the consumer and the group member.
    events: VecDeque<Event>,
    is_fetching_suspended: bool,
    background_task: Option<Waker>,
    reader: Option<Waker>,
    last_failure: Option<String>,
}

impl SharedSession {
    /// Starts the task that drives a client.
    pub fn spawn(runtime: Rc<dyn Runtime>, client: Client, transport: Box<dyn Transport>) -> Self {
        let state = Rc::new(RefCell::new(State {
            driver: Driver::new(Rc::clone(&runtime), client, transport),
            waiting: BTreeMap::new(),
            events: VecDeque::new(),
            is_fetching_suspended: false,
            background_task: None,
            reader: None,
            last_failure: None,
        }));

        let weak = Rc::downgrade(&state);
        runtime.spawn(Box::pin(poll_fn(move |context| {
            let Some(state) = weak.upgrade() else { return Poll::Ready(()) };
            state.borrow_mut().drive(context);
            Poll::Pending
        })));
        Self(state)
    }

    /// The client, for its positions and metadata. The borrow must end before any other use of the session.
    pub fn client(&self) -> Ref<'_, Client> {
        Ref::map(self.0.borrow(), |state| state.driver.client())
    }

    /// Why the last connection has failed, unless a broker has responded since.
    pub fn last_failure(&self) -> Option<String> {
        self.0.borrow().last_failure.clone()
    }

    /// A new id for a command. Producer handles must take their numbers from here too.
    pub fn next_id(&self) -> CommandId {
        self.0.borrow_mut().driver.next_id()
    }

    /// Submits an operation without waiting for a result.
    pub fn operate(&self, operation: Operation) {
        self.0.borrow_mut().operate(operation);
    }

    /// Submits a call, records, an offset commit or a transaction's step at once, and returns a future of its result.
    ///
    /// `id` is the command's id, or the handle of the transaction's producer. Only one future may wait for each.
    pub fn submit(&self, id: u64, operation: Operation) -> Task<'static, Event> {
        let (sender, receiver) = oneshot::channel();
        let mut state = self.0.borrow_mut();
        state.waiting.retain(|_, sender| !sender.is_closed());
        state.waiting.insert(id, sender);
        state.operate(operation);

        // The client must outlive the wait.
        let session = self.clone();
        Box::pin(async move {
            let event = receiver.await.expect("the session is alive, and one step is taken at a time");
            drop(session);
            event
        })
    }

    /// Sends a request once, and waits for its response.
    ///
    /// # Errors
    /// There is no response, or it is malformed.
    pub async fn call<R>(&self, target: Target, request: R) -> Result<R::Response, RequestError>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        let id = self.next_id();
        let call = Operation::Call { id, target, request: Box::new(request.into()) };
        let Event::Answered { outcome, .. } = self.submit(id.0, call).await else {
            unreachable!("a call ends in its response")
        };
        Ok(outcome?.decode::<R>()?)
    }

    /// The next event of the consumer or the group member. Cancel-safe.
    pub async fn next(&self) -> Event {
        poll_fn(|context| {
            let event = self.take_if(|_| true);
            self.0.borrow_mut().reader = event.is_none().then(|| context.waker().clone());
            event.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The event that [`next`](Self::next) would return, if it has arrived and is wanted.
    pub fn take_if(&self, is_wanted: impl FnOnce(&Event) -> bool) -> Option<Event> {
        let mut state = self.0.borrow_mut();
        let event = state.events.pop_front_if(|event| is_wanted(event));

        if state.events.is_empty() && state.is_fetching_suspended {
            state.is_fetching_suspended = false;
            state.operate(Operation::SuspendFetching(false));
        }
        event
    }
}

impl State {
    fn operate(&mut self, operation: Operation) {
        self.driver.operate([operation]);
        self.deliver();

        // The client's next timeout may have moved.
        wake(&mut self.background_task);
    }

    /// Handles all inputs that have arrived.
    fn drive(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(input) = self.driver.poll_input(context) {
            if matches!(input, Input::Frame(..)) {
                self.last_failure = None;
            }

            // A response that arrives while an earlier one is still queued is the last until the queue is read.
            if !self.is_fetching_suspended && self.events.iter().any(has_records) {
                self.is_fetching_suspended = true;
                self.driver.operate([Operation::SuspendFetching(true)]);
            }

            self.driver.receive(input);
            self.deliver();
        }
        self.background_task = Some(context.waker().clone());
    }

    fn deliver(&mut self) {
        for event in self.driver.flush() {
            if let Some(id) = result_id(&event) {
                if let Some(sender) = self.waiting.remove(&id) {
                    _ = sender.send(event);
                }
            } else if let Event::Unreachable { address, reason, .. } = &event {
                self.last_failure = Some(format!("{address}: {reason}"));
            } else {
                self.events.push_back(event);
                wake(&mut self.reader);
            }
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        wake(&mut self.background_task);
    }
}

/// The id that was passed to [`SharedSession::submit`], if the event is the result of such an operation.
fn result_id(event: &Event) -> Option<u64> {
    match event {
        Event::Produced { id, .. }
        | Event::RecordProduced { id, .. }
        | Event::OffsetsCommitted { id, .. }
        | Event::Answered { id, .. } => Some(id.0),
        Event::Transacted { producer, .. } => Some(producer.0),
        _ => None,
    }
}

fn has_records(event: &Event) -> bool {
    matches!(event, Event::Fetched { .. })
}

fn wake(task: &mut Option<Waker>) {
    if let Some(waker) = task.take() {
        waker.wake();
    }
}
