//! What the parts of one worker share. They all run on its main thread.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Weak};

use highwater_connect_api::{Access, Error, Plugins, Properties, Result, Warnings};
use highwater_security::Principal;
use highwater_wire::Isolation;
use tokio::sync::{Mutex, Notify};

use crate::job::{Job, Owned};
use crate::owner::Checker;
use crate::recipe::Order;
use crate::session::{Producer, Session};
use crate::store::Stores;
use crate::{Host, Level, Scope, Settings};

/// The name of the logger that applies where a connector has no level of its own.
pub(crate) const ROOT_LOGGER: &str = "root";

/// The state that all parts of one worker share.
pub(crate) struct Node {
    pub host: Rc<dyn Host>,
    pub settings: Arc<Settings>,
    pub plugins: Arc<Plugins>,
    /// For everything but fetches and the group, whose requests wait at the broker.
    pub session: Session,
    /// Fetches the configuration, offsets and status topics.
    pub reader: Session,
    /// For records that need no transaction.
    pub producer: Producer,
    /// Held while this worker changes the configuration topic, so that it does not fence itself.
    pub writing: Mutex<()>,
    /// For each user with a change under way, the queue of its changes.
    pub turns: RefCell<BTreeMap<Principal, Weak<Mutex<()>>>>,
    /// Checks the owners of running jobs.
    pub job_checker: Checker,
    /// Checks users for the REST API, on connections of its own, so that a flood of requests pauses no job.
    pub request_checker: Checker,
    /// What kept connectors from getting owners at the last check.
    pub obstacle_to_owners: RefCell<Option<Error>>,
    shared: RefCell<Shared>,
    changed: Notify,
}

/// The worker's mutable state.
#[derive(Default)]
pub(crate) struct Shared {
    pub stores: Stores,
    /// The jobs that this worker runs.
    pub owned: BTreeMap<Job, Owned>,
    pub cluster_id: Option<String>,
    /// Why it is not ready, once it knows a reason.
    pub obstacle: Option<String>,
    /// Whether it has read the configurations and statuses to their ends once.
    pub is_loaded: bool,
    /// Whether it has an assignment.
    pub is_member: bool,
    pub is_stopping: bool,
    pub has_stopped: bool,
}

impl Node {
    pub fn new(host: Rc<dyn Host>, settings: Settings, plugins: Plugins) -> Result<Self> {
        let settings = Arc::new(settings);
        let session = open(&host, &settings, "writer")?;
        Ok(Self {
            reader: open(&host, &settings, "reader")?,
            job_checker: Checker::new(&host, &settings, "owners"),
            request_checker: Checker::new(&host, &settings, "callers"),
            obstacle_to_owners: RefCell::default(),
            turns: RefCell::default(),
            host,
            settings,
            plugins: Arc::new(plugins),
            producer: session.producer(None),
            session,
            writing: Mutex::new(()),
            shared: RefCell::default(),
            changed: Notify::new(),
        })
    }

    /// Another client with the worker's own keys.
    pub fn open(&self, purpose: &str) -> Result<Session> {
        open(&self.host, &self.settings, purpose)
    }

    /// Borrows the state. The borrow must not be held across an await.
    pub fn read(&self) -> Ref<'_, Shared> {
        self.shared.borrow()
    }

    /// Changes the state, and wakes whoever waits for a change.
    pub fn change<T>(&self, change: impl FnOnce(&mut Shared) -> T) -> T {
        let result = change(&mut self.shared.borrow_mut());
        self.changed.notify_waiters();
        result
    }

    /// Waits until `find` finds something in the state.
    pub async fn find<T>(&self, mut find: impl FnMut(&Shared) -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = find(&self.shared.borrow()) {
                return found;
            }
            changed.await;
        }
    }

    /// Waits until a condition holds.
    pub async fn until(&self, condition: impl Fn(&Shared) -> bool) {
        self.find(|shared| condition(shared).then_some(())).await;
    }

    /// What it takes to run a connector's configuration, or with `planned` that of one of its tasks. For a connector
    /// with an owner, it must be limited with [`Order::within`] before it runs.
    pub fn order(&self, config: &Properties, planned: Option<(u32, &Properties)>) -> Order {
        let mut additions = planned.map(|(_, of_task)| of_task.clone()).unwrap_or_default();
        // A task's stored configuration repeats the connector's. Only what differs was planned for the task.
        additions.retain(|key, value| config.get(key) != Some(value));
        let is_operators = config.get("name").is_some_and(|name| self.settings.is_operators(name, config));
        Order {
            settings: Arc::clone(&self.settings),
            plugins: Arc::clone(&self.plugins),
            config: config.clone(),
            planned: additions,
            scope: if is_operators { Scope::Operator } else { Scope::Shared },
            needs_listed_hosts: false,
            gate: None,
            task: planned.map_or(0, |(task, _)| task),
            warnings: Warnings::default(),
        }
    }

    /// Logs a line, if the level of the connector that it concerns, or of the root logger, permits it.
    pub fn log(&self, level: Level, connector: Option<&str>, message: std::fmt::Arguments<'_>) {
        if level <= self.read().stores.configs.log_level(connector.unwrap_or(ROOT_LOGGER)) {
            self.host.log(level, &message.to_string());
        }
    }

    /// Records why the worker is not ready, and logs it if that is new.
    pub fn note_obstacle(&self, obstacle: String) {
        if self.change(|shared| shared.obstacle.replace(obstacle.clone())).as_ref() != Some(&obstacle) {
            self.log(Level::Warn, None, format_args!("not ready: {obstacle}"));
        }
    }
}

/// A client with the worker's own keys.
pub(crate) fn open(host: &Rc<dyn Host>, settings: &Settings, purpose: &str) -> Result<Session> {
    // A storage topic that has been deleted must not come back without compaction.
    let defaults = [("allow.auto.create.topics", "false")];
    let mut keys = Session::default_keys(&format!("connect-{purpose}-{}", settings.worker_id), &defaults);
    keys.extend(settings.client.clone());
    Session::open(host, &keys, &Properties::new(), &Access::OPERATOR, Isolation::ReadCommitted)
}
