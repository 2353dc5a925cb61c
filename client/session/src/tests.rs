use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_base::Address;
use highwater_base::ids::{CommandId, ConnectionId};
use highwater_base::time::{Instant, Now};
use highwater_client_machine::admin::cluster;
use highwater_client_machine::{CallError, Client, ClientConfig, Effect, PeerInput, Target};
use highwater_fair_pool::Holder;
use highwater_wire::Uuid;

use super::pool::{IDLE_MAX, SESSIONS_MAX};
use super::*;

/// A runtime whose clock and tasks move only in [`advance`](Self::advance).
#[derive(Default)]
struct Manual {
    now: Rc<Cell<Instant>>,
    tasks: RefCell<Vec<Task<'static, ()>>>,
}

impl Manual {
    fn advance(&self, time: Duration) {
        self.now.update(|now| now + time);
        self.tasks.borrow_mut().retain_mut(|task| poll_once(task).is_pending());
    }
}

impl Runtime for Manual {
    fn now(&self) -> Now {
        Now { mono: self.now.get(), ..Now::default() }
    }

    fn random(&self) -> u64 {
        0
    }

    fn sleep_until(&self, at: Instant) -> Task<'static, ()> {
        let now = Rc::clone(&self.now);
        Box::pin(poll_fn(move |_| if now.get() < at { Poll::Pending } else { Poll::Ready(()) }))
    }

    fn spawn(&self, task: Task<'static, ()>) {
        self.tasks.borrow_mut().push(task);
    }
}

/// A transport on which every connection fails.
#[derive(Default)]
struct Refusing(VecDeque<ConnectionId>);

impl Transport for Refusing {
    fn perform(&mut self, effect: Effect) {
        if let Effect::Connect { connection, .. } = effect {
            self.0.push_back(connection);
        }
    }

    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<(ConnectionId, PeerInput)> {
        let Some(connection) = self.0.pop_front() else { return Poll::Pending };
        Poll::Ready((connection, PeerInput::Disconnected("refused".to_owned())))
    }
}

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

fn config() -> ClientConfig {
    ClientConfig::new(vec![Address { host: "broker".to_owned(), port: 9092 }])
}

fn pool(runtime: &Rc<Manual>) -> Rc<Pool<&'static str>> {
    let runtime = Rc::clone(runtime);
    Pool::new(runtime.clone(), move |_| {
        Session::new(runtime.clone(), Client::new(&config()), Box::new(Refusing::default()))
    })
}

/// Whether a session has never given out an id. Asking takes one.
fn is_new(session: &mut Session) -> bool {
    session.next_id() == CommandId(1)
}

fn assert_times_out<T>(runtime: &Manual, call: impl Future<Output = Result<T, RequestError>>) {
    let mut call = pin!(call);
    assert!(poll_once(&mut call).is_pending());
    runtime.advance(config().call_timeout);
    assert!(matches!(poll_once(call), Poll::Ready(Err(RequestError::Call(CallError::NotSent(_))))));
}

#[test]
fn a_call_ends_at_its_timeout() {
    let runtime = Rc::default();
    let mut session = pool(&runtime).lease(&"alice", &Holder::anonymous()).unwrap();
    assert_times_out(&runtime, session.call(Target::Any, cluster::metadata()));
    assert!(session.is_settled());
}

#[test]
fn a_shared_session_runs_in_the_background_until_it_is_dropped() {
    let runtime = Rc::new(Manual::default());
    let session = SharedSession::spawn(runtime.clone(), Client::new(&config()), Box::new(Refusing::default()));
    assert_times_out(&runtime, session.call(Target::Any, cluster::metadata()));
    assert_eq!(session.last_failure().unwrap(), "broker:9092: refused");

    drop(session);
    runtime.advance(Duration::ZERO);
    assert!(runtime.tasks.borrow().is_empty());
}

#[test]
fn a_session_is_reused_by_its_owner_until_it_expires() {
    let runtime = Rc::default();
    let pool = pool(&runtime);
    assert!(is_new(&mut pool.lease(&"alice", &Holder::anonymous()).unwrap()));
    assert!(is_new(&mut pool.lease(&"bob", &Holder::anonymous()).unwrap()));
    assert!(!is_new(&mut pool.lease(&"alice", &Holder::anonymous()).unwrap()));

    runtime.advance(IDLE_MAX);
    assert!(is_new(&mut pool.lease(&"alice", &Holder::anonymous()).unwrap()));
}

#[test]
fn a_session_with_an_abandoned_call_is_not_reused() {
    let pool = pool(&Rc::default());
    assert!(
        poll_once(pool.lease(&"alice", &Holder::anonymous()).unwrap().call(Target::Any, cluster::metadata()))
            .is_pending()
    );
    assert!(is_new(&mut pool.lease(&"alice", &Holder::anonymous()).unwrap()));
}

#[test]
fn a_topic_that_has_grown_or_was_recreated_gets_a_new_session() {
    let mut session = pool(&Rc::default()).lease(&"alice", &Holder::anonymous()).unwrap();
    for (topic_id, partition_count, expected) in [(1, 3, true), (1, 3, false), (1, 4, true), (2, 4, true)] {
        session.prepare_to_produce("orders", Uuid(topic_id), partition_count);
        assert_eq!(is_new(&mut session), expected);
    }
}

#[test]
fn leases_are_bounded() {
    let pool = pool(&Rc::default());
    let mut leases: Vec<_> = (0..SESSIONS_MAX).map(|_| pool.lease(&"alice", &Holder::anonymous()).unwrap()).collect();
    assert!(pool.lease(&"bob", &Holder::anonymous()).is_err());

    leases.pop();
    assert!(pool.lease(&"bob", &Holder::anonymous()).is_ok());
}
