//! The main thread's side of one run of a task: it starts the task's thread and answers its requests.

use highwater_connect_api::{Direction, Error, Properties, Result};
use tokio::sync::{mpsc, watch};

use super::{Job, note_started};
use crate::node::{Node, Shared};
use crate::recipe::Order;
use crate::store::{self, ConnectorOffsets, Store};
use crate::task::{self, Link, Report, Request};
use crate::waiting::isolate;
use crate::{Bug, State};

/// The most requests of a task that wait for the main thread.
const REQUESTS_MAX: usize = 64;

/// Runs a task until it fails or obeys `stop`. `is_current` tells whether its configuration is still the one to run.
pub(super) async fn run(
    node: &Node,
    job: &Job,
    order: Order,
    report: watch::Sender<Report>,
    stop: watch::Receiver<bool>,
    is_current: impl Fn(&Shared) -> bool,
) -> Result<()> {
    let (requests, mut received) = mpsc::channel(REQUESTS_MAX);
    let secrets = order.secrets(&*node.host);
    let is_source = is_source(node, &order.config);
    let offsets_lost = node.find(|shared| shared.stores.loss(Store::Offsets));

    let task = isolate(&*node.host, &job.to_string(), |host| task::run(host, order, Link { requests, report, stop }));
    let answer = async {
        while let Some(request) = received.recv().await {
            match request {
                Request::Offsets(reply) => _ = reply.send(starting_offsets(node, job, &is_current).await),
                Request::HasOtherWriter(topic, reply) => _ = reply.send(has_other_writer(node, job, &topic)),
                Request::Started => note_started(node, job, State::Running),
                Request::Log(level, line) => {
                    node.log(level, Some(&job.connector), format_args!("{job}: {}", secrets.redact(&line)))
                }
            }
        }
        std::future::pending().await
    };
    tokio::select! {
        biased;
        never = answer => never,
        error = offsets_lost, if is_source => Err(error),
        outcome = task => outcome,
    }
}

fn is_source(node: &Node, config: &Properties) -> bool {
    let connector = config.get("connector.class").and_then(|class| node.plugins.connector(class));
    connector.is_some_and(|connector| connector.direction() == Direction::Source)
}

/// Whether another source connector of the group has used a topic.
fn has_other_writer(node: &Node, job: &Job, topic: &str) -> bool {
    let stores = &node.read().stores;
    let users =
        stores.statuses.topics.iter().filter(|(name, topics)| **name != job.connector && topics.contains(topic));
    users.filter_map(|(name, _)| stores.configs.connector(name)).any(|stored| is_source(node, &stored.config))
}

/// The offsets of a source task whose producer has fenced its predecessors.
async fn starting_offsets(node: &Node, job: &Job, is_current: impl Fn(&Shared) -> bool) -> Result<ConnectorOffsets> {
    let stores: &[_] =
        if node.host.is_planted(Bug::StaleOffsets) { &[Store::Configs] } else { &[Store::Configs, Store::Offsets] };
    // A predecessor may have written to a partition that was added a moment ago.
    store::check(node, Store::Offsets).await?;
    store::catch_up(node, stores).await?;
    if !is_current(&node.read()) {
        return Err(Error::unavailable("its configuration has changed while it was starting"));
    }

    let offsets = node.read().stores.offsets.of(&job.connector, node.settings.inherited_offsets.get(&job.connector));
    if node.settings.is_named_after_host && offsets.is_new() {
        store::check_other_hosts(node, &job.connector).await?;
    }
    Ok(offsets)
}
