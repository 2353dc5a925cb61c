//! A connector's job: it splits the work into tasks, stores them, and fences the tasks that they replace.
//!
//! A *plan* is the list of task configurations, and its *generation* is the offset of its commit in the configuration
//! topic. The *fencing record* says that all earlier tasks are fenced, and how many producers the next plan must fence.
//!
//! New tasks wait for the fencing record. An old task either has started its producer before the new tasks were
//! committed, and is fenced here, or finds them when it checks its generation, and does not start (KIP-618).

use std::time::Duration;

use highwater_connect_api::{Direction, Error, Properties, Result};

use super::{Job, note_started};
use crate::node::Node;
use crate::recipe::Order;
use crate::store::{self, Entry, Stored, Stores, TASK_CLASS};
use crate::waiting::{isolate, sleep, timeout};
use crate::{Bug, State, Target};

/// How long a connector may take to plan.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the tasks of a stopped or paused connector are compared with what they should be.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// Returns only when it fails.
pub(super) async fn plan_forever(node: &Node, job: &Job, order: Order) -> Error {
    loop {
        match plan_once(node, job, &order).await {
            Ok(interval) => {
                // A former owner may still write its own plan, and vanish before it has fenced.
                let is_unfenced = |stored: &Stored| stored.generation.is_some() && !stored.is_fenced();
                let unfenced =
                    node.until(|shared| shared.stores.configs.connector(&job.connector).is_some_and(is_unfenced));
                timeout(&*node.host, interval, unfenced).await;
            }
            Err(error) => return error,
        }
    }
}

/// Returns the time until the next plan.
async fn plan_once(node: &Node, job: &Job, order: &Order) -> Result<Duration> {
    let name = &job.connector;
    let Some(stored) = node.read().stores.configs.connector(name).cloned() else { return Ok(IDLE_INTERVAL) };
    let (tasks, interval, state) = match stored.target {
        Target::Stopped => (Vec::new(), IDLE_INTERVAL, State::Stopped),
        Target::Paused => (stored.tasks.clone(), IDLE_INTERVAL, State::Paused),
        Target::Started => {
            let (tasks, interval) = plan(node, job, order.clone()).await?;
            (tasks, interval, State::Running)
        }
    };

    // The plan is discarded if the connector has changed in the meantime.
    let is_due = |current: &Stored| {
        (current.version, current.target) == (stored.version, stored.target) && current.target != Target::Paused
    };
    let is_outdated = |current: &Stored| is_due(current) && (current.tasks != tasks || !current.has_current_tasks());
    update_if(node, name, is_outdated, |current| Entry::tasks(name, &tasks, current.tasks.len())).await?;

    fence(node, name).await?;
    note_started(node, job, state);
    Ok(interval)
}

async fn plan(node: &Node, job: &Job, order: Order) -> Result<(Vec<Properties>, Duration)> {
    let planned = isolate(&*node.host, &job.to_string(), move |host| async move {
        let recipe = order.recipe(&*host)?.checked()?;
        recipe.require(recipe.needs()).await?;

        let tasks_max: usize = recipe.common.integer("tasks.max");
        let additions = recipe.connector.plan(&recipe.context, tasks_max).await?;
        if additions.len() > tasks_max {
            return Err(Error::failed(format_args!("it has planned {} tasks, more than tasks.max", additions.len())));
        }

        let task = |additions: Properties| {
            let identity = [("name", recipe.name()), ("task.class", TASK_CLASS)];
            let identity = identity.map(|(key, value)| (key.to_owned(), value.to_owned()));
            order.config.clone().into_iter().chain(additions).chain(identity).collect()
        };
        let interval = Duration::from_millis(recipe.common.integer("plan.interval.ms"));
        Ok((additions.into_iter().map(task).collect(), interval))
    });

    tokio::select! {
        biased;
        planned = planned => planned,
        () = sleep(&*node.host, PLAN_TIMEOUT) => Err(Error::unavailable("it has not planned its tasks in time")),
    }
}

/// Fences the producers of the previous tasks and writes the fencing record, unless the current tasks have one.
async fn fence(node: &Node, name: &str) -> Result<()> {
    let stored = node.read().stores.configs.connector(name).filter(|stored| !stored.is_fenced()).cloned();
    let Some(stored) = stored.filter(|stored| stored.generation.is_some()) else { return Ok(()) };

    let previous = stored.fenced.filter(|_| !node.host.is_planted(Bug::OldTasksNotFenced));
    for task in 0..previous.map_or(0, |(count, _)| count) {
        store::fence(node, node.settings.transactional_id(name, task)).await?;
    }

    let is_source = |class: &String| {
        node.plugins.connector(class).is_none_or(|connector| connector.direction() == Direction::Source)
    };
    let has_producers = node.settings.is_exactly_once && stored.config.get("connector.class").is_some_and(is_source);
    let count = if has_producers { stored.tasks.len() } else { 0 };
    let is_due = |current: &Stored| (current.generation, current.fenced) == (stored.generation, stored.fenced);
    update_if(node, name, is_due, |_| vec![Entry::fencing(name, count)]).await
}

/// Writes entries if a condition holds for the connector. The first check saves a transaction.
async fn update_if(
    node: &Node,
    name: &str,
    condition: impl Fn(&Stored) -> bool,
    entries: impl Fn(&Stored) -> Vec<Entry>,
) -> Result<()> {
    let decide = |stores: &Stores| stores.configs.connector(name).filter(|stored| condition(stored)).map(&entries);
    if decide(&node.read().stores).is_none() {
        return Ok(());
    }
    store::update(node, |stores| Ok((decide(stores).unwrap_or_default(), ()))).await.map_err(Error::unavailable)
}
