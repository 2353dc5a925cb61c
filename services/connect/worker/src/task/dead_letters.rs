//! What becomes of the records that a sink task skips (KIP-298, KIP-610).
//!
//! A dead letter is acknowledged before any later offset of its partition can become durable, so it is written at least
//! once.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use highwater_base::time::WallMs;
use highwater_client_machine::{OutgoingRecord, TopicPartition};
use highwater_connect_api::{AclOperation, Backlog, Error, Need, Origin, Pending, Properties, Rejections, Result};
use highwater_wire::records::Record;

use super::Run;
use crate::StorageTopic;
use crate::admin::Admin;
use crate::pipeline::Fault;
use crate::recipe::Role;
use crate::session::Producer;

/// The exception that Java reports for a record that cannot be converted or transformed.
const EXCEPTION_CLASS: &str = "org.apache.kafka.connect.errors.DataException";

/// The writer of a sink task's dead letters.
pub(super) struct DeadLetters<'a> {
    run: &'a Run,
    /// The producer and the dead-letter topic; `None` if the connector has no such topic.
    producer: Option<(Producer, Arc<str>)>,
    unsent: Vec<OutgoingRecord>,
    /// The raw records that the sink may still reject: those of the current batch, and of its backlogs, which are the
    /// records that it has neither written nor rejected yet.
    batch: BTreeMap<(i64, Arc<TopicPartition>), Record>,
}

impl<'a> DeadLetters<'a> {
    /// Creates the topic, if the connector has one.
    pub async fn open(run: &'a Run) -> Result<Self> {
        let Run { host, recipe, .. } = run;
        let mut dead_letters = Self { run, producer: None, unsent: Vec::new(), batch: BTreeMap::new() };
        let Some(name) = recipe.dead_letter_topic() else { return Ok(dead_letters) };
        let topic = StorageTopic {
            name: name.to_owned(),
            partitions: 1,
            replication_factor: recipe.directed.integer("errors.deadletterqueue.topic.replication.factor"),
            configs: Properties::new(),
        };
        recipe.context.permit.require(Need::topic(AclOperation::Create, name)).await?;
        Admin { host: Rc::clone(host), session: recipe.session(host, Role::Admin, &[])? }.ensure_topic(&topic).await?;
        dead_letters.producer = Some((recipe.session(host, Role::Producer, &[])?.producer(None), name.into()));
        Ok(dead_letters)
    }

    /// Keeps a record of the current batch until [`forget`](Self::forget).
    pub fn remember(&mut self, origin: &Origin, record: Record) {
        if self.producer.is_some() {
            self.batch.insert((origin.offset, Arc::clone(&origin.partition)), record);
        }
    }

    /// Drops the records that the sink can no longer reject.
    pub fn forget(&mut self, backlogs: &[Backlog]) {
        self.batch.retain(|(offset, partition), _| {
            backlogs.iter().any(|backlog| backlog.offset <= *offset && backlog.partition == **partition)
        });
    }

    /// Skips a record, or fails if the connector does not tolerate that. The next [`flush`](Self::flush) writes it.
    pub async fn add(&mut self, origin: &Origin, record: Record, fault: &Fault) -> Result<()> {
        self.tolerate(origin, fault).await?;
        self.queue(origin, record, fault);
        Ok(())
    }

    pub async fn flush(&mut self) -> Result<()> {
        let Some((producer, _)) = self.producer.as_ref().filter(|_| !self.unsent.is_empty()) else { return Ok(()) };
        let written = producer.produce(std::mem::take(&mut self.unsent)).await;
        written.map(drop).map_err(|error| error.about("the dead-letter topic"))
    }

    async fn tolerate(&self, origin: &Origin, fault: &Fault) -> Result<()> {
        self.run.tolerate(fault, format_args!("offset {} of {}", origin.offset, origin.partition)).await
    }

    fn queue(&mut self, origin: &Origin, record: Record, fault: &Fault) {
        let Some((_, topic)) = &self.producer else { return };
        let Record { key, value, mut headers, timestamp, .. } = record;
        if self.run.recipe.directed.boolean("errors.deadletterqueue.context.headers.enable") {
            headers.extend(self.context_headers(origin, fault));
        }
        let topic = Arc::clone(topic);
        let timestamp = (timestamp >= 0).then_some(WallMs(timestamp));
        self.unsent.push(OutgoingRecord { topic, partition: None, timestamp, key, value, headers });
    }

    fn context_headers(&self, origin: &Origin, fault: &Fault) -> [(String, Option<Bytes>); 10] {
        let context = &self.run.recipe.context;
        [
            ("topic", origin.partition.topic.clone()),
            ("partition", origin.partition.index.0.to_string()),
            ("offset", origin.offset.to_string()),
            ("connector.name", context.connector.clone()),
            ("task.id", context.task.to_string()),
            ("stage", fault.stage.to_owned()),
            ("class.name", fault.class.to_owned()),
            ("exception.class.name", EXCEPTION_CLASS.to_owned()),
            ("exception.message", fault.error.cause.clone()),
            ("exception.stacktrace", format!("{EXCEPTION_CLASS}: {}", fault.error)),
        ]
        .map(|(name, value)| (format!("__connect.errors.{name}"), Some(value.into())))
    }
}

impl Rejections for DeadLetters<'_> {
    fn reject<'a>(&'a mut self, origin: &'a Origin, error: Error) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let fault = Fault { stage: "TASK_PUT", class: self.run.recipe.connector.description().class(), error };
            self.tolerate(origin, &fault).await?;
            match self.batch.remove(&(origin.offset, Arc::clone(&origin.partition))) {
                Some(record) => self.queue(origin, record, &fault),
                None if self.producer.is_some() => return Err(fault.into_error("a record of an earlier batch")),
                None => {}
            }
            self.flush().await
        })
    }
}
