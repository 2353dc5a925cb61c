//! Keeps sessions between requests, so that a request rarely has to connect.
//!
//! Invariants:
//! * A request has its session to itself.
//! * A session is reused only for the same owner, and only if all its records and calls have ended.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use highwater_base::time::Instant;
use highwater_fair_pool::{FairPool, Holder, Share};
use highwater_wire::Uuid;

use crate::runtime::Runtime;
use crate::session::Session;

/// The most sessions that one user leases. Idle ones are closed when the pool has more than this.
pub(crate) const SESSIONS_MAX: usize = 256;
/// The most topics that one session produces to. Its client never forgets a topic.
const TOPICS_MAX: usize = 64;
/// How long an idle session is kept.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(60);

/// Sessions by owner. An `Owner` identifies whose permissions a session has.
pub struct Pool<Owner> {
    runtime: Rc<dyn Runtime>,
    open: Box<dyn Fn(&Owner) -> Session>,
    /// The longest idle first, each with its expiry.
    idle: RefCell<VecDeque<(Entry<Owner>, Instant)>>,
    leased: FairPool,
    is_expiring: Cell<bool>,
}

/// A session that returns to its pool. Its holder must not leave it consuming.
pub struct Lease<Owner: 'static> {
    pool: Rc<Pool<Owner>>,
    entry: Option<Entry<Owner>>,
    _share: Share,
}

/// A user has leased its share of a pool's sessions.
#[derive(Debug, thiserror::Error)]
#[error("This user's share of {SESSIONS_MAX} requests is in progress already")]
pub struct PoolExhausted;

struct Entry<Owner> {
    owner: Owner,
    session: Session,
    /// The id and the partition count of each topic that the session has produced to.
    produced_to: BTreeMap<String, (Uuid, usize)>,
}

impl<Owner: 'static> Pool<Owner> {
    /// An empty pool that creates its sessions with `open`.
    pub fn new(runtime: Rc<dyn Runtime>, open: impl Fn(&Owner) -> Session + 'static) -> Rc<Self> {
        Rc::new(Self {
            runtime,
            open: Box::new(open),
            idle: RefCell::default(),
            leased: FairPool::new(SESSIONS_MAX),
            is_expiring: Cell::new(false),
        })
    }

    /// The owner's most recently used idle session, or a new one.
    ///
    /// # Errors
    /// `holder` has leased its share of the sessions.
    pub fn lease(self: &Rc<Self>, owner: &Owner, holder: &Holder) -> Result<Lease<Owner>, PoolExhausted>
    where
        Owner: Clone + PartialEq,
    {
        let share = self.leased.try_take(holder, 1).ok_or(PoolExhausted)?;

        let mut idle = self.idle.borrow_mut();
        let position = idle.iter().rposition(|(entry, _)| entry.owner == *owner);
        let mut entry = match position.and_then(|position| idle.remove(position)) {
            Some((entry, _)) => entry,
            None => Entry { owner: owner.clone(), session: (self.open)(owner), produced_to: BTreeMap::new() },
        };
        entry.session.catch_up();

        if self.leased.total() + idle.len() > SESSIONS_MAX {
            idle.pop_front();
        }
        Ok(Lease { pool: Rc::clone(self), entry: Some(entry), _share: share })
    }

    fn release(self: &Rc<Self>, entry: Entry<Owner>) {
        if !entry.session.is_settled() || std::thread::panicking() {
            return;
        }

        self.idle.borrow_mut().push_back((entry, self.runtime.now().mono + IDLE_MAX));
        if !self.is_expiring.replace(true) {
            self.runtime.spawn(Box::pin(Rc::clone(self).expire()));
        }
    }

    /// Closes idle sessions as they expire, until there is none.
    async fn expire(self: Rc<Self>) {
        let next_expiry = || self.idle.borrow().front().map(|(_, expiry)| *expiry);
        while let Some(due) = next_expiry() {
            self.runtime.sleep_until(due).await;
            self.idle.borrow_mut().retain(|(_, expiry)| *expiry > due);
        }
        self.is_expiring.set(false);
    }
}

impl<Owner> Lease<Owner> {
    /// Replaces the session if its client may know a topic with another id or partition count than these. Such a client
    /// would send keys to the wrong partitions.
    ///
    /// # Panics
    /// If a record or a call has not ended.
    pub fn prepare_to_produce(&mut self, topic: &str, topic_id: Uuid, partition_count: usize) {
        let entry = self.entry.as_mut().expect("it is held until the drop");
        assert!(entry.session.is_settled(), "a replaced session would lose its outcomes");

        let current = (topic_id, partition_count);
        let needs_new_session = match entry.produced_to.get(topic) {
            Some(known) => *known != current,
            None => entry.produced_to.len() == TOPICS_MAX,
        };
        if needs_new_session {
            entry.session = (self.pool.open)(&entry.owner);
            entry.produced_to.clear();
        }
        entry.produced_to.insert(topic.to_owned(), current);
    }
}

impl<Owner> Deref for Lease<Owner> {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.entry.as_ref().expect("it is held until the drop").session
    }
}

impl<Owner> DerefMut for Lease<Owner> {
    fn deref_mut(&mut self) -> &mut Session {
        &mut self.entry.as_mut().expect("it is held until the drop").session
    }
}

impl<Owner> Drop for Lease<Owner> {
    fn drop(&mut self) {
        if let Some(entry) = self.entry.take() {
            self.pool.release(entry);
        }
    }
}
