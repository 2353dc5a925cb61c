//! Writes this node's audit records to the audit topic, which it creates when the first one is due.
//!
//! A batch is retried for as long as it takes, while later records wait in the journal. The producer is idempotent, so
//! a record is written twice only after an outage that outlasts its delivery timeout.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use highwater_audit::Record;
use highwater_audit_shared::SharedJournal;
use highwater_client_machine::{Client, Event, Operation, OutgoingRecord, ProduceError, ProducerHandle, Target, admin};
use highwater_client_session::{RequestError, Session};
use highwater_core::config::AUDIT_PARTITIONS;
use highwater_core::ids::PartitionIndex;
use highwater_core::metadata::Image;
use highwater_rest::Host as _;
use highwater_rest::reading::client_config;
use highwater_security::acl::reserved::AUDIT_TOPIC;
use highwater_wire::ErrorCode;
use slog::{info, warn};
use tokio::time::Instant;

use super::audit_attempts;
use super::rest::ProxyHost;
use crate::host;

/// The only producer of the session.
const PRODUCER: ProducerHandle = ProducerHandle(0);
/// The pause after a failed attempt.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The time between warnings while the topic is unavailable.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// How long the controller may take to create the topic.
const CREATION_TIMEOUT_MS: i32 = 10_000;

struct Writer {
    host: Rc<ProxyHost>,
    session: Session,
}

#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("it cannot be created: {0}")]
    NotCreated(ErrorCode),
    #[error("it cannot be created: {0}")]
    Request(#[from] RequestError),
    #[error(transparent)]
    Produce(#[from] ProduceError),
}

/// Starts the writer on a thread of its own, so that no HTTP request delays it.
pub(super) fn start(mut host: ProxyHost, journal: SharedJournal) -> io::Result<()> {
    host::start_thread("audit", move || async move {
        if host.brokers.images.wait_for(Option::is_some).await.is_ok() {
            let host = Rc::new(host);
            let aging = audit_attempts::keep_aging(Rc::clone(&host), journal.clone());
            tokio::join!(aging, Writer::new(host).run(journal));
        }
    })
}

impl Writer {
    fn new(host: Rc<ProxyHost>) -> Self {
        let mut config = client_config(&*host);
        config.client_id = "audit".to_owned();
        let mut session = Session::new(host.clone(), Client::new(&config), host.transport());
        session.submit([Operation::AddProducer { producer: PRODUCER, config: config.producer }]);
        Self { session, host }
    }

    async fn run(mut self, journal: SharedJournal) {
        loop {
            // An idle session is polled too, so that it notices closed connections.
            let batch = tokio::select! {
                biased;
                batch = journal.next_batch() => batch,
                _ = self.session.next() => continue,
            };
            self.deliver(batch).await;
        }
    }

    async fn deliver(&mut self, mut batch: Vec<Record>) {
        let log = self.host.brokers.log.clone();
        let mut warned_at: Option<Instant> = None;
        while let Err(error) = self.write(&mut batch).await {
            if warned_at.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
                warn!(log, "audit records are waiting for the topic {}: {}", AUDIT_TOPIC, error);
                warned_at = Some(Instant::now());
            }

            // A producer may stay failed after a fatal error.
            *self = Self::new(Rc::clone(&self.host));
            tokio::time::sleep(RETRY_BACKOFF).await;
        }

        if warned_at.is_some() {
            info!(log, "the topic {} takes audit records again", AUDIT_TOPIC);
        }
    }

    /// Leaves in `batch` what is not acknowledged.
    async fn write(&mut self, batch: &mut Vec<Record>) -> Result<(), WriteError> {
        let image = self.host.image();
        if image.topic(AUDIT_TOPIC).is_none() {
            self.create(&image).await?;
        }

        let mut unacknowledged = BTreeMap::new();
        for mut record in batch.drain(..) {
            record.node = Some(image.broker_config().node_id.0);
            unacknowledged.insert(self.session.next_id(), record);
        }
        self.session.submit(unacknowledged.iter().map(|(id, record)| Operation::ProduceRecord {
            producer: PRODUCER,
            id: *id,
            record: encode(record),
        }));

        let mut result = Ok(());
        while !self.session.is_settled() {
            let Event::RecordProduced { id, outcome } = self.session.next().await else { continue };
            match outcome {
                Ok(_) => drop(unacknowledged.remove(&id)),
                Err(error) => result = Err(error.into()),
            }
        }

        batch.extend(unacknowledged.into_values());
        result
    }

    /// The controller adds replicas as brokers join.
    async fn create(&mut self, image: &Image) -> Result<(), WriteError> {
        let config = image.broker_config();
        let brokers = image.brokers().filter(|broker| image.is_active(broker.id) && !broker.is_drained).count();
        let replicas = config.offsets_topic.replication_factor.min(brokers.try_into().unwrap_or(i16::MAX)).max(1);
        let configs = config.audit.topic_configs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        let topic = admin::topics::new_topic(AUDIT_TOPIC, AUDIT_PARTITIONS.into(), replicas, configs);

        let response = self.session.call(Target::Any, admin::topics::create(vec![topic], CREATION_TIMEOUT_MS)).await?;
        match response.topics.first().and_then(|topic| admin::error_of(topic.error_code)) {
            None | Some(ErrorCode::TopicAlreadyExists) => Ok(()),
            Some(code) => Err(WriteError::NotCreated(code)),
        }
    }
}

fn encode(record: &Record) -> OutgoingRecord {
    OutgoingRecord {
        topic: AUDIT_TOPIC.into(),
        partition: Some(PartitionIndex(record.outcome.partition())),
        value: Some(record.to_json().into()),
        ..OutgoingRecord::default()
    }
}
