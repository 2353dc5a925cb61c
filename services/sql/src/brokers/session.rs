//! Blocking requests to the brokers, on a session that is kept between statements, and their retries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use highwater_client::{Clock, Connector, Session, SessionError};
use highwater_client_machine::{Acks, ClientConfig, Isolation, Operation, OutOfRange, ProducerHandle, Target};
use highwater_client_session::Retry;
use highwater_sql_engine::{Error, Result};
use highwater_sql_postgres::check_planning;
use highwater_sql_syntax::fail;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};

use super::Brokers;

/// The only producer of a session.
pub(super) const PRODUCER: ProducerHandle = ProducerHandle(0);
/// How long a retriable error is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How often a wait checks whether its statement is cancelled.
const CANCEL_INTERVAL: Duration = Duration::from_millis(100);

/// A caller's session while it is not in use.
#[derive(Default)]
pub(super) struct SessionCache {
    idle: RefCell<Option<Session>>,
    /// The number of partitions that each topic had when it was last described.
    partition_counts: RefCell<BTreeMap<String, i32>>,
}

/// A broker's response to one attempt at a request.
pub(super) enum Attempt<T> {
    Done(T),
    /// The error code, and the broker's message if it has sent one.
    Rejected(ErrorCode, Option<String>),
}

impl SessionCache {
    /// Drops the session if a topic's partition count has changed, since it rejects partitions that its metadata lacks.
    pub fn update_partition_count(&self, topic: &str, count: i32) {
        let before = self.partition_counts.borrow_mut().insert(topic.to_owned(), count);
        if before.is_some_and(|before| before != count) {
            self.idle.take();
        }
    }
}

impl Brokers {
    /// Sends a request, and waits for its response.
    pub fn call<R: RequestMessage + Into<AnyRequest>>(&self, target: Target, request: R) -> Result<R::Response> {
        self.with_session(async |session| session.call(target, request).await.map_err(session_error))
    }

    /// Runs `work` to its end on the cached session, or on a new one.
    pub(super) fn with_session<T>(&self, work: impl AsyncFnOnce(&mut Session) -> Result<T>) -> Result<T> {
        let mut session = match self.session.idle.take().and_then(|session| self.catch_up(session)) {
            Some(session) => session,
            None => self.connect_with_producer()?,
        };

        // After an error the session may have requests under way, so it is dropped.
        let result = self.context.runtime.block_on(interruptible(work(&mut session)))?;
        self.session.idle.replace(Some(session));
        Ok(result)
    }

    /// Lets an idle session notice the connections that brokers have closed meanwhile, or else its next request would be
    /// sent on one of them. Returns `None` if the session has failed.
    fn catch_up(&self, mut session: Session) -> Option<Session> {
        let _runtime = self.context.runtime.enter();
        loop {
            let event = pin!(session.next_event()).poll(&mut Context::from_waker(Waker::noop()));
            match event {
                Poll::Ready(Ok(_)) => {}
                Poll::Ready(Err(_)) => return None,
                Poll::Pending => return Some(session),
            }
        }
    }

    /// Creates a session with the caller's credentials.
    pub(super) fn connect(&self) -> Result<Session> {
        let (config, connector) = self.client()?;
        let _runtime = self.context.runtime.enter();
        Ok(Session::with_connector(&config, connector))
    }

    /// Like [`connect`](Self::connect), with [`PRODUCER`]. Such a session needs further connections to fetch.
    fn connect_with_producer(&self) -> Result<Session> {
        let (config, connector) = self.client()?;
        let _runtime = self.context.runtime.enter();
        let mut session = Session::with_connector(&config, connector);
        session.operate([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
        Ok(session)
    }

    fn client(&self) -> Result<(ClientConfig, Connector)> {
        let (mut config, connector) = self.identity.client()?;
        config.create_topics = false;
        config.producer.acks = Acks::All;
        config.producer.delivery_timeout = 2 * RETRY_TIMEOUT;
        config.consumer.isolation = Isolation::ReadCommitted;
        config.consumer.out_of_range = OutOfRange::Fail;
        Ok((config, connector))
    }
}

/// A user can be deleted after the server has checked its password.
pub(super) fn session_error(error: SessionError) -> Error {
    if matches!(error, SessionError::Refused(_)) { Error::unauthenticated(error) } else { Error::new(error) }
}

/// Waits for `work`, unless the statement that this thread plans is cancelled first.
async fn interruptible<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = pin!(work);
    loop {
        check_planning().map_err(Error::new)?;
        if let Ok(outcome) = tokio::time::timeout(CANCEL_INTERVAL, &mut work).await {
            return outcome;
        }
    }
}

/// Repeats an attempt while it is rejected with a retriable error. `about` starts the message of the final rejection.
pub(super) fn retry<T>(about: &str, mut attempt: impl FnMut() -> Result<Attempt<T>>) -> Result<T> {
    let clock = Clock::start();
    let mut attempts = Retry { timeout: RETRY_TIMEOUT, backoff: RETRY_PAUSE }.start(&clock);
    let (code, message) = loop {
        match attempt()? {
            Attempt::Done(result) => return Ok(result),
            Attempt::Rejected(code, message) => match attempts.next_pause(&clock) {
                Some(pause) if code.retriable() => std::thread::sleep(pause),
                Some(_) | None => break (code, message),
            },
        }
    };

    let message = message.unwrap_or_else(|| code.to_string());
    match code {
        ErrorCode::TopicAuthorizationFailed => Err(Error::denied(format_args!("{about}: {message}"))),
        _ => fail!("{about}: {message}"),
    }
}
