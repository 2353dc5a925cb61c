//! A running worker, and the requests that it takes.

mod offsets;
mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use highwater_connect_api::{Delivery, Direction, Error, Plugins, Problem, Properties, WarningKind};

pub use self::owners::{Basis, Review};
use crate::job::Job;
use crate::node::{Node, ROOT_LOGGER, Shared};
use crate::recipe::Order;
use crate::store::{self, Entry, RestartRequest, Store, Stored, Stores};
use crate::waiting::{sleep, timeout};
use crate::{
    ConnectorInfo, ConnectorStatus, Host, Level, Mode, Rejection, Settings, State, Status, StatusWarning, Target,
};
use crate::{membership, reporter};

/// The most connectors of a group.
const CONNECTORS_MAX: usize = 10_000;
/// How long a request waits for a worker that is starting.
const LOAD_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
/// The wait before the operator's connectors are submitted again.
const SUBMIT_DELAY: std::time::Duration = std::time::Duration::from_secs(1);

/// A handle of a running worker. Reads return this worker's copy of the group's state, which has its own writes.
#[derive(Clone)]
pub struct Worker(Rc<Node>);

/// Which jobs of a connector to restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// The connector (KIP-745).
    Connector {
        /// Whether its tasks are restarted too.
        include_tasks: bool,
        /// Whether only those that have failed are restarted.
        only_failed: bool,
    },
    /// One task.
    Task(u32),
}

/// The level of the logger `root`, or of the one that has a connector's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logger {
    /// The least severe level that is logged.
    pub level: Level,
    /// When it was set, in milliseconds since the Unix epoch.
    pub modified_ms: Option<i64>,
}

/// Why a worker is not ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// The worker has not joined its group yet, and nothing has failed.
    #[error("the worker is starting")]
    Starting,
    /// The last connection to a broker has failed, for this reason.
    #[error("cannot reach a broker: {0}")]
    Unreachable(String),
    /// The worker cannot read its topics or join its group, for this reason.
    #[error("{0}")]
    Blocked(String),
    /// One of the worker's topics is damaged.
    #[error("{0}")]
    Damaged(Error),
    /// The worker is shutting down.
    #[error("the worker is shutting down")]
    Stopping,
}

impl Worker {
    /// Starts a worker in the background of `host`. It retries by itself until it can reach the brokers.
    ///
    /// # Errors
    /// The client keys are invalid.
    pub fn start(host: Rc<dyn Host>, settings: Settings, plugins: Plugins) -> Result<Self, Error> {
        let node = Rc::new(Node::new(Rc::clone(&host), settings, plugins)?);
        let member = node.open("member")?;
        host.spawn(Box::pin(store::follow(Rc::clone(&node))));
        host.spawn(Box::pin(membership::participate(Rc::clone(&node), member)));
        host.spawn(Box::pin(reporter::keep_reporting(Rc::clone(&node))));
        host.spawn(Box::pin(Self(Rc::clone(&node)).submit_operator_connectors()));
        Ok(Self(node))
    }

    /// Stops its tasks in order and leaves its group, so that the others take over at once. It takes bounded time.
    pub async fn shut_down(&self) {
        self.0.change(|shared| shared.is_stopping = true);
        self.0.until(|shared| shared.has_stopped).await;
    }

    /// Its configuration.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Its plug-ins.
    pub fn plugins(&self) -> &Plugins {
        &self.0.plugins
    }

    /// The id of the Kafka cluster, once it is known.
    pub fn cluster_id(&self) -> Option<String> {
        self.0.read().cluster_id.clone()
    }

    /// Whether it has read the group's state. Until then, reads find nothing.
    pub fn is_loaded(&self) -> bool {
        self.0.read().is_loaded
    }

    /// Waits a few seconds until the worker has read the group's state. The error says why it has not.
    pub async fn wait_until_loaded(&self) -> Result<(), Rejection> {
        let loaded = timeout(&*self.0.host, LOAD_TIMEOUT, self.0.until(|shared| shared.is_loaded)).await;
        loaded.ok_or_else(|| {
            let reason = self.readiness().err().map(|why| why.to_string()).unwrap_or_default();
            Error::unavailable(format_args!("The worker has not read its topics yet: {reason}")).into()
        })
    }

    /// Succeeds if it has read the group's state, is a member and finds its topics in order; otherwise says why not.
    pub fn readiness(&self) -> Result<(), NotReady> {
        let shared = self.0.read();
        if shared.is_stopping {
            return Err(NotReady::Stopping);
        }
        if shared.is_member {
            return match shared.stores.damage() {
                Some(error) => Err(NotReady::Damaged(error.clone())),
                None => shared.stores.unreadable.values().next().cloned().map(NotReady::Blocked).map_or(Ok(()), Err),
            };
        }

        if let Some(obstacle) = &shared.obstacle {
            return Err(NotReady::Blocked(obstacle.clone()));
        }
        Err(self.0.session.last_failure().map_or(NotReady::Starting, NotReady::Unreachable))
    }

    /// The names of all connectors.
    pub fn connectors(&self) -> Vec<String> {
        self.0.read().stores.configs.connectors().map(|(name, _)| name.clone()).collect()
    }

    /// A connector's configuration and tasks.
    pub fn info(&self, name: &str) -> Result<ConnectorInfo, Rejection> {
        let shared = self.0.read();
        let stored = existing(&shared.stores, name)?;
        let config = stored.config.clone();
        let tasks = stored.tasks.clone();
        Ok(ConnectorInfo {
            name: name.to_owned(),
            direction: self.direction(stored),
            config,
            ownership: stored.ownership.clone(),
            version: stored.version,
            tasks,
        })
    }

    /// The status of a connector and of its tasks.
    pub fn status(&self, name: &str) -> Result<ConnectorStatus, Rejection> {
        let shared = self.0.read();
        let stored = existing(&shared.stores, name)?;
        Ok(ConnectorStatus {
            direction: self.direction(stored),
            connector: status_of(&shared, &Job::connector(name)),
            tasks: (0..).zip(&stored.tasks).map(|(task, _)| status_of(&shared, &Job::task(name, task))).collect(),
        })
    }

    /// What a connector guarantees on this worker, unless its configuration is invalid here.
    pub fn delivery(&self, name: &str) -> Option<Delivery> {
        let recipe = self.order(name).ok()?.recipe(&*self.0.host).ok()?;
        if recipe.connector.direction() == Direction::Source && !self.0.settings.is_exactly_once {
            return Some(Delivery::AtLeastOnce);
        }

        let mut warnings = self.status(name).ok()?.tasks.into_iter().flat_map(|task| task.warnings);
        if warnings.any(|warning| warning.kind == WarningKind::WeakDelivery.name()) {
            return Some(Delivery::AtLeastOnce);
        }
        Some(recipe.connector.delivery(&recipe.context.config))
    }

    /// The jobs of this worker: the connector's name, the number if it is a task, and the status.
    pub fn own_jobs(&self) -> Vec<(String, Option<u32>, Status)> {
        let shared = self.0.read();
        shared.owned.keys().map(|job| (job.connector.clone(), job.task, status_of(&shared, job))).collect()
    }

    /// What is wrong with a configuration, as far as it shows without connecting to the connector's system.
    pub fn validate(&self, config: &Properties) -> Vec<Problem> {
        self.0.order(config, None).problems(&*self.0.host)
    }

    /// Creates or changes a connector, and returns whether it is new. `configure` derives the configuration from the
    /// current one, if there is any, and may be called again. `initial` applies to a new connector.
    ///
    /// It acts for the operator, so a configuration that it changes has no owner.
    pub async fn put(
        &self,
        name: &str,
        initial: Target,
        configure: impl Fn(Option<&Properties>) -> Result<Properties, Rejection>,
    ) -> Result<bool, Rejection> {
        let decide = |stores: &Stores| {
            let current = stores.configs.connector(name).map(|stored| &stored.config);
            let mut config = configure(current)?;
            config.insert("name".to_owned(), name.to_owned());
            let problems = self.validate(&config);
            match current {
                _ if !problems.is_empty() => Err(Rejection::Invalid(problems)),
                Some(current) if *current == config => Ok((Vec::new(), false)),
                Some(_) => Ok((vec![Entry::connector(name, &config, None)], false)),
                None => Ok((
                    vec![creation(stores, name, initial, CONNECTORS_MAX)?, Entry::connector(name, &config, None)],
                    true,
                )),
            }
        };
        store::update(&self.0, decide).await
    }

    /// Deletes a connector. Its offsets stay, as in Java, and so do its lasting warnings.
    pub async fn delete(&self, name: &str) -> Result<(), Rejection> {
        let order = self.order(name);
        let topics = self.topics(name);
        self.update(name, |stored| Ok(Entry::deletion(name, stored.tasks.len()))).await?;
        if let Ok(order) = order
            && let Err(error) = self.write_final_records(&order, &topics).await
        {
            self.0.log(Level::Warn, None, format_args!("the final records of {name} were not written: {error}"));
        }

        // The worker that has written a status may be gone, and would otherwise never delete it.
        let jobs: Vec<_> =
            self.0.read().stores.statuses.jobs.keys().filter(|job| job.connector == name).cloned().collect();
        self.in_time(store::append(&self.0, jobs.iter().map(|job| Entry::status(job, None)).collect())).await?;
        self.reset_topics(name).await
    }

    async fn write_final_records(&self, order: &Order, topics: &BTreeSet<String>) -> Result<(), Error> {
        let class = order.config.get("connector.class");
        let Some(connector) = class.and_then(|class| order.plugins.connector(class)) else { return Ok(()) };

        let records: Vec<_> = topics.iter().filter_map(|topic| connector.final_record(topic)).collect();
        if !records.is_empty() {
            self.in_time(self.0.producer.produce(records)).await?;
        }
        Ok(())
    }

    /// Resumes, pauses or stops a connector. The tasks follow in the background.
    pub async fn set_target(&self, name: &str, target: Target) -> Result<(), Rejection> {
        let decide = |stored: &Stored| {
            if stored.target == target {
                return Ok(Vec::new());
            }

            let mut entries = Vec::new();
            if target == Target::Stopped {
                entries.extend(Entry::tasks(name, &[], stored.tasks.len()));
            }
            entries.push(Entry::target(name, target));
            Ok(entries)
        };
        self.update(name, decide).await
    }

    /// Requests a restart, which happens in the background. Returns the status with the affected jobs as restarting.
    pub async fn restart(&self, name: &str, restart: Restart) -> Result<ConnectorStatus, Rejection> {
        let request = match restart {
            Restart::Connector { include_tasks, only_failed } => {
                RestartRequest { only_failed, include_tasks, task: None }
            }
            Restart::Task(task) => RestartRequest { task: Some(task), ..RestartRequest::default() },
        };

        let before = self.status(name);
        let decide = |stored: &Stored| match request.task {
            Some(task) if task as usize >= stored.tasks.len() => {
                Err(Rejection::NotFound(format!("Task {name}-{task}")))
            }
            _ => Ok(vec![Entry::restart(name, request)]),
        };
        self.update(name, decide).await?;

        let mut status = before.or_else(|_| self.status(name))?;
        let tasks = status.tasks.iter_mut().zip((0..).map(Some));
        for (status, task) in tasks.chain([(&mut status.connector, None)]) {
            if request.applies_to(task, status.state) {
                status.state = State::Restarting;
                status.trace = None;
            }
        }
        Ok(status)
    }

    /// Ends the lasting warnings of a connector that have this kind and subject, where given. Returns their number.
    pub async fn acknowledge(&self, name: &str, kind: Option<&str>, subject: Option<&str>) -> Result<usize, Rejection> {
        existing(&self.0.read().stores, name)?;
        self.in_time(store::catch_up(&self.0, &[Store::Offsets])).await?;

        let mut entries = Vec::new();
        for (key, _) in self.0.read().stores.warnings.of(name) {
            if kind.is_none_or(|kind| key.kind == kind) && subject.is_none_or(|subject| key.subject == subject) {
                entries.push(Entry::warning(key, None));
            }
        }

        let count = entries.len();
        self.in_time(store::append_warnings(&self.0, entries)).await?;
        Ok(count)
    }

    /// The topics that a connector has used since they were last reset (KIP-558).
    pub fn topics(&self, name: &str) -> BTreeSet<String> {
        self.0.read().stores.statuses.topics.get(name).cloned().unwrap_or_default()
    }

    /// Clears the record of the topics that a connector has used.
    pub async fn reset_topics(&self, name: &str) -> Result<(), Rejection> {
        let entries = self.topics(name).iter().map(|topic| Entry::topic(name, topic, None)).collect();
        Ok(self.in_time(store::append(&self.0, entries)).await?)
    }

    /// The logger `root`, one for each connector, and any other that has been set.
    pub fn loggers(&self) -> BTreeMap<String, Logger> {
        let configs = &self.0.read().stores.configs;
        let names = configs.connectors().map(|(name, _)| name.as_str()).chain([ROOT_LOGGER]);
        let implied = names.map(|name| (name.to_owned(), Logger { level: configs.log_level(name), modified_ms: None }));
        implied.chain(configs.loggers.clone()).collect()
    }

    /// Sets the level of a logger, on this worker or on all.
    pub async fn set_log_level(&self, name: &str, level: Level, is_for_all: bool) -> Result<(), Rejection> {
        let loggers = self.loggers();
        if loggers.len() > 2 * CONNECTORS_MAX && !loggers.contains_key(name) {
            return Err(Rejection::BadRequest("There are too many loggers".to_owned()));
        }
        if is_for_all {
            return store::update(&self.0, |_| Ok((vec![Entry::logger(name, level)], ()))).await;
        }
        let logger = Logger { level, modified_ms: Some(self.0.host.now().wall.0) };
        self.0.change(|shared| shared.stores.configs.loggers.insert(name.to_owned(), logger));
        Ok(())
    }

    async fn update(
        &self,
        name: &str,
        decide: impl Fn(&Stored) -> Result<Vec<Entry>, Rejection>,
    ) -> Result<(), Rejection> {
        store::update(&self.0, |stores| Ok((decide(existing(stores, name)?)?, ()))).await
    }

    async fn submit_operator_connectors(self) {
        // A standalone worker has already compared the connectors that it has loaded with their files.
        let is_standalone = self.0.settings.mode == Mode::Standalone;
        for (name, config) in &self.0.settings.operator_connectors {
            let configure =
                |current: Option<&Properties>| Ok(current.filter(|_| is_standalone).unwrap_or(config).clone());
            while let Err(rejection) = self.put(name, Target::Started, configure).await {
                self.0.log(Level::Error, Some(name), format_args!("cannot create connector {name}: {rejection}"));
                if !matches!(rejection, Rejection::Failed(_)) {
                    break;
                }
                sleep(&*self.0.host, SUBMIT_DELAY).await;
            }
        }
    }

    fn direction(&self, stored: &Stored) -> Option<Direction> {
        Some(self.0.plugins.connector(stored.config.get("connector.class")?)?.direction())
    }
}

/// The entry that precedes a new connector's configuration, unless the group has `connectors_max` already.
fn creation(stores: &Stores, name: &str, initial: Target, connectors_max: usize) -> Result<Entry, Rejection> {
    if stores.configs.connectors().count() >= connectors_max {
        return Err(Rejection::BadRequest(format!("A group has at most {connectors_max} connectors")));
    }
    Ok(Entry::target(name, initial))
}

fn existing<'a>(stores: &'a Stores, name: &str) -> Result<&'a Stored, Rejection> {
    stores.configs.connector(name).ok_or_else(|| Rejection::no_connector(name))
}

fn status_of(shared: &Shared, job: &Job) -> Status {
    let own = shared.owned.get(job).map(|owned| owned.status());
    let mut status = own.or_else(|| shared.stores.statuses.jobs.get(job).cloned()).unwrap_or_default();

    for (key, stored) in shared.stores.warnings.of(&job.connector) {
        // The connector shows the warnings of a task that no longer exists.
        let task = stored.task.filter(|task| shared.stores.configs.has(&Job::task(&job.connector, *task)));
        if task != job.task {
            continue;
        }
        status.warnings.retain(|unstored| unstored.kind != key.kind || unstored.subject != key.subject);
        status.warnings.push(StatusWarning {
            kind: key.kind.clone(),
            subject: key.subject.clone(),
            message: stored.message.clone(),
            is_lasting: true,
        });
    }
    status
}
