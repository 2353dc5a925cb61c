//! Keeps sessions between requests, so that a request rarely has to connect.
//!
//! A request has its session to itself. A session is reused only for the same principal from the same address.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_http::Caller;
use highwater_wire::Uuid;

use crate::failure::Failure;
use crate::host::Host;
use crate::session::Session;

/// The most sessions in the pool, leased or idle.
const SESSIONS_MAX: usize = 256;
/// The most topics that one session produces to. Its client never forgets a topic.
const TOPICS_MAX: usize = 64;
/// How long an idle session is kept.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// See the [module](self).
pub(crate) struct Pool {
    host: Rc<dyn Host>,
    /// The longest idle first, each with its expiry.
    idle: RefCell<VecDeque<(Caller, Session, Instant)>>,
    leased: Cell<usize>,
    is_expiring: Cell<bool>,
}

/// A session that returns to its pool. Its holder must not leave it consuming.
pub struct Lease {
    pool: Rc<Pool>,
    held: Option<(Caller, Session)>,
}

impl Pool {
    pub(crate) fn new(host: Rc<dyn Host>) -> Rc<Self> {
        Rc::new(Self { host, idle: RefCell::default(), leased: Cell::new(0), is_expiring: Cell::new(false) })
    }

    pub(crate) fn lease(self: &Rc<Self>, caller: &Caller) -> Result<Lease, Failure> {
        if self.leased.get() >= SESSIONS_MAX {
            return Err(Failure::new(429, format_args!("{SESSIONS_MAX} requests are in progress already")));
        }
        let mut idle = self.idle.borrow_mut();
        let reused = idle.iter().rposition(|(owner, ..)| owner == caller).and_then(|at| idle.remove(at));
        let mut session = reused.map_or_else(
            || Session::new(Rc::clone(&self.host), caller, &Session::config(&*self.host)),
            |(_, session, _)| session,
        );
        session.catch_up();
        self.leased.update(|leased| leased + 1);
        if self.leased.get() + idle.len() > SESSIONS_MAX {
            idle.pop_front();
        }
        Ok(Lease { pool: Rc::clone(self), held: Some((caller.clone(), session)) })
    }

    /// Closes idle sessions as they expire, until there is none.
    async fn expire(self: Rc<Self>) {
        let next_expiry = || self.idle.borrow().front().map(|(.., expiry)| *expiry);
        while let Some(due) = next_expiry() {
            self.host.sleep_until(due).await;
            self.idle.borrow_mut().retain(|(.., expiry)| *expiry > due);
        }
        self.is_expiring.set(false);
    }
}

impl Lease {
    /// Replaces the session if its client may have outdated metadata of a topic, whose current id and partition count
    /// are `shape`. Such a client would send keys to the wrong partitions.
    pub(crate) fn prepare_to_produce(&mut self, topic: &str, shape: (Uuid, usize)) {
        let (caller, session) = self.held.as_mut().expect("it is held until the drop");
        assert!(session.is_settled(), "a replaced session would lose its outcomes");
        let topics = &session.produced_to;
        if topics.get(topic).map_or(topics.len() == TOPICS_MAX, |known| *known != shape) {
            *session = Session::new(Rc::clone(&self.pool.host), caller, &Session::config(&*self.pool.host));
        }
        session.produced_to.insert(topic.to_owned(), shape);
    }
}

impl Deref for Lease {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.held.as_ref().expect("it is held until the drop").1
    }
}

impl DerefMut for Lease {
    fn deref_mut(&mut self) -> &mut Session {
        &mut self.held.as_mut().expect("it is held until the drop").1
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let pool = &self.pool;
        pool.leased.update(|leased| leased - 1);
        let is_sound = |(_, session): &(Caller, Session)| session.is_settled() && !std::thread::panicking();
        let Some((caller, session)) = self.held.take().filter(is_sound) else { return };
        pool.idle.borrow_mut().push_back((caller, session, pool.host.now().mono + IDLE_MAX));
        if !pool.is_expiring.replace(true) {
            pool.host.spawn(Box::pin(Rc::clone(pool).expire()));
        }
    }
}
