//! `connect try`: a connector's first records, before and after its transforms, without writing anything.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::{Event, Operation, Position, Target, TopicPartition, Topics, admin};
use highwater_connect_api::{
    Direction, Error, Origin, Plugins, Properties, Record, Result, SourceOffsets, Task, Warnings,
};

use crate::pipeline::{Fault, Pipeline};
use crate::recipe::{Order, Recipe, Role};
use crate::task::wrong_direction;
use crate::waiting::timeout;
use crate::{Host, Level, Scope, Settings};

/// One record on its way through a connector.
#[derive(Clone, Debug)]
pub struct Sample {
    /// As the source has returned it, or as the converters have read it; `None` if they could not.
    pub before: Option<Record>,
    /// After the transforms; `None` if one has dropped it. A source's record must also pass the converters.
    pub after: Result<Option<Record>>,
}

/// Returns up to `count` of the first records of a configuration that the operator has written. It waits at most
/// `patience` for them. A source needs no broker, and a sink is not started.
pub async fn try_connector(
    host: Rc<dyn Host>,
    settings: Settings,
    plugins: Plugins,
    config: Properties,
    count: usize,
    patience: Duration,
) -> Result<Vec<Sample>> {
    let order = Order {
        settings: Arc::new(settings),
        plugins: Arc::new(plugins),
        config,
        planned: Properties::new(),
        scope: Scope::Operator,
        needs_listed_hosts: false,
        gate: None,
        task: 0,
        warnings: Warnings::default(),
    };
    let secrets = order.secrets(&*host);
    let mut recipe = order.recipe(&*host)?;
    recipe.context.is_trial = true;
    let recipe = recipe.checked()?;

    let mut trial = Trial { host: &host, pipeline: Pipeline::new(&recipe)?, samples: Vec::new(), count };
    let sampling = async {
        match recipe.connector.direction() {
            Direction::Source => trial.sample_source(order, &recipe).await,
            Direction::Sink => trial.sample_topics(&recipe).await,
        }
    };
    let outcome = timeout(&*host, patience, sampling).await;

    for line in recipe.context.warnings.take_unlogged() {
        host.log(Level::Warn, &secrets.redact(&line));
    }
    outcome.unwrap_or(Ok(()))?;
    Ok(trial.samples)
}

struct Trial<'a> {
    host: &'a Rc<dyn Host>,
    pipeline: Pipeline,
    samples: Vec<Sample>,
    count: usize,
}

impl Trial<'_> {
    async fn sample_source(&mut self, mut order: Order, recipe: &Recipe) -> Result<()> {
        let Some(additions) = recipe.connector.plan(&recipe.context, 1).await?.pop() else { return Ok(()) };
        order.planned = additions;
        let mut context = order.recipe(&**self.host)?.context;
        context.is_trial = true;
        let task = recipe.connector.start(context, SourceOffsets::new()).await?;
        let Task::Source(mut source) = task else { return Err(wrong_direction()) };

        while self.samples.len() < self.count {
            let batch = source.poll().await?;
            let is_idle = batch.records.is_empty() && batch.offsets.is_empty() && !batch.has_more;
            if is_idle && !self.samples.is_empty() {
                break;
            }

            for before in batch.records.into_iter().take(self.count - self.samples.len()) {
                let mut after = self.pipeline.transform(before.clone());
                if let Ok(Some(record)) = &after {
                    after = self.pipeline.encode(self.host, record).await.and(after);
                }
                let after = after.map_err(|fault| fault.into_error("this record"));
                self.samples.push(Sample { before: Some(before), after });
            }
            for error in batch.unreadable.into_iter().take(self.count - self.samples.len()) {
                let after = Err(Fault::unreadable(recipe, error).into_error("this record"));
                self.samples.push(Sample { before: None, after });
            }
        }
        Ok(())
    }

    async fn sample_topics(&mut self, recipe: &Recipe) -> Result<()> {
        let session = recipe.session(self.host, Role::Consumer, &[("allow.auto.create.topics", "false")])?;
        let request = admin::topics::list();
        let partitions = subscribed(&recipe.topics()?, session.call(Target::Any, request).await?.topics);
        recipe.check_subscribed(partitions.iter().map(|partition| partition.topic.as_str()))?;
        let mut unfinished: std::collections::BTreeSet<_> = partitions.iter().cloned().collect();
        if partitions.is_empty() {
            return Err(Error::config("none of the connector's topics exists"));
        }

        for partition in partitions {
            session.operate(Operation::Assign { partition, from: Position::Earliest });
        }

        while self.samples.len() < self.count && !unfinished.is_empty() {
            match session.next().await {
                Event::Fetched { partition, records, .. } => {
                    self.add_consumed(partition, &records).await;
                }
                Event::ReachedEnd { partition, .. } => _ = unfinished.remove(&partition),
                Event::ConsumeFailed { partition, error } => {
                    return Err(Error::failed(format_args!("cannot read {partition}: {error}")));
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn add_consumed(&mut self, partition: TopicPartition, records: &[highwater_wire::records::Record]) {
        let topic = partition.topic.as_str().into();
        let partition = Arc::new(partition);
        for raw in records.iter().take(self.count - self.samples.len()) {
            let origin = Origin { partition: Arc::clone(&partition), offset: raw.offset };
            let decoded = self.pipeline.decode(self.host, &topic, &origin, raw).await;
            let before = decoded.as_ref().ok().cloned();
            let after = decoded.and_then(|record| self.pipeline.transform(record));
            let after = after.map_err(|fault| fault.into_error(format_args!("offset {} of {partition}", raw.offset)));
            self.samples.push(Sample { before, after });
        }
    }
}

fn subscribed(topics: &Topics, known: Vec<highwater_wire::metadata::MetadataResponseTopic>) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for topic in known {
        let Some(name) = topic.name else { continue };
        let is_subscribed = match topics {
            Topics::Named(names) => names.contains(&name),
            Topics::Matching(matches) => !topic.is_internal && matches(&name),
        };
        if !is_subscribed {
            continue;
        }

        for partition in &topic.partitions {
            partitions.push(TopicPartition::new(&name, PartitionIndex(partition.partition_index)));
        }
    }
    partitions
}
