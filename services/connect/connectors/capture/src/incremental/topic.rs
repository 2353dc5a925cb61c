//! The Kafka channel for signals. It is read in the background, so that an outage of its cluster delays no change.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::{ConsumeError, Event, Isolation, Operation, OutOfRange, Position, Target, admin};
use highwater_connect_api::{
    Access, AclOperation, Context, Error, Need, Properties, Result, TopicPartition, WarningKind, Warnings, with_prefix,
};
use highwater_connect_net::kafka;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, sleep, timeout_at};

use super::signal::Signal;

/// The most signals that wait for the task.
const DELIVERIES_MAX: usize = 4;
const FETCH_BYTES_MAX: i32 = 1 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// How often the topic is checked for new partitions, and for having been created again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
const SUBJECT: &str = "signal.kafka.topic";

/// The task's end of the channel.
pub struct SignalTopic {
    deliveries: mpsc::Receiver<Delivery>,
    reader: JoinHandle<()>,
}

/// A record whose key is this connector's prefix, or that has none.
pub struct Delivery {
    pub id: String,
    pub signal: Result<Option<Signal>>,
    /// The positions after it.
    pub positions: Positions,
}

/// How far the topic is read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Positions {
    /// The topic's name and id.
    identity: String,
    /// The next offset, by partition.
    next: BTreeMap<i32, i64>,
    /// Signals up to this time were sent to a predecessor, which has run or ignored them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub taken_over_ms: Option<i64>,
}

struct Reader {
    name: String,
    prefix: String,
    access: Access,
    keys: Properties,
    positions: Positions,
    deliveries: mpsc::Sender<Delivery>,
    warnings: Warnings,
}

impl SignalTopic {
    /// Starts reading. The worker's credentials are used only for its own cluster, and if the owner may read the topic.
    pub async fn open(context: &Context, name: &str, prefix: &str, positions: Positions) -> Result<Self> {
        let own_servers = context.cluster.get("bootstrap.servers").map_or("", String::as_str);
        let servers = context.config.optional("signal.kafka.bootstrap.servers").filter(|servers| !servers.is_empty());
        let servers = servers.unwrap_or(own_servers);

        let mut keys = with_prefix(context.config.properties(), "signal.consumer.");
        let access = if keys.is_empty() && servers == own_servers {
            context.permit.require(Need::topic(AclOperation::Read, name)).await?;
            keys = Properties::clone(&context.cluster);
            Access::OPERATOR
        } else {
            keys.entry("bootstrap.servers".to_owned()).or_insert_with(|| servers.to_owned());
            Access::clone(&context.access)
        };

        let (sender, deliveries) = mpsc::channel(DELIVERIES_MAX);
        let reader = Reader {
            name: name.to_owned(),
            prefix: prefix.to_owned(),
            access,
            keys,
            positions,
            deliveries: sender,
            warnings: context.warnings.clone(),
        };
        Ok(Self { deliveries, reader: tokio::spawn(reader.run()) })
    }

    /// The signals that have arrived.
    pub async fn take(&mut self) -> Vec<Delivery> {
        // The reader shares its thread with a stream that may never have to wait.
        yield_now().await;
        std::iter::from_fn(|| self.deliveries.try_recv().ok()).take(DELIVERIES_MAX).collect()
    }
}

impl Drop for SignalTopic {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl Reader {
    async fn run(mut self) {
        loop {
            let Err(error) = self.read().await;
            let problem = error.about(format_args!("cannot read signals from topic {}", self.name));
            self.warnings.raise(WarningKind::StalledInput, SUBJECT, problem);
            sleep(RETRY_DELAY).await;
        }
    }

    async fn read(&mut self) -> Result<Infallible> {
        let (mut config, connector) = kafka::client(&self.access, &self.keys)?;
        config.create_topics = false;
        config.consumer.isolation = Isolation::ReadCommitted;
        config.consumer.fetch_bytes_max = FETCH_BYTES_MAX;
        config.consumer.out_of_range = OutOfRange::Fail;
        let mut session = Session::with_connector(&config, connector);

        let mut assigned = BTreeSet::new();
        loop {
            self.refresh(&mut session, &mut assigned).await?;
            let deadline = Instant::now() + REFRESH_INTERVAL;
            while let Ok(event) = timeout_at(deadline, session.next_event()).await {
                self.handle(event.map_err(Error::unavailable)?).await?;
            }
        }
    }

    /// Assigns the partitions that are new.
    async fn refresh(&mut self, session: &mut Session, assigned: &mut BTreeSet<i32>) -> Result<()> {
        let listing = session.call(Target::Any, admin::topics::list()).await.map_err(Error::unavailable)?;
        let Some(topic) = listing.topics.into_iter().find(|topic| topic.name.as_ref() == Some(&self.name)) else {
            return Err(Error::config("the cluster does not list it").with_remedy("Create it, or check its ACLs."));
        };

        let identity = format!("{} {:032x}", self.name, topic.topic_id.0);
        if identity != self.positions.identity {
            self.positions = Positions { identity, next: BTreeMap::new(), ..self.positions };
            if !assigned.is_empty() {
                return Err(Error::unavailable("it was created again"));
            }
        }

        for index in topic.partitions.iter().map(|partition| partition.partition_index) {
            if assigned.insert(index) {
                let partition = TopicPartition::new(self.name.as_str(), PartitionIndex(index));
                let from =
                    self.positions.next.get(&index).map_or(Position::Earliest, |next| Position::Offset(Offset(*next)));
                session.operate([Operation::Assign { partition, from }]);
            }
        }
        Ok(())
    }

    async fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Fetched { partition, records, .. } => {
                for record in records {
                    self.positions.next.insert(partition.index.0, record.offset.saturating_add(1));
                    if Some(record.timestamp) <= self.positions.taken_over_ms {
                        continue;
                    }
                    let id = format!("{partition}@{}", record.offset);
                    self.deliver(id, record.key.as_deref(), record.value.as_deref()).await?;
                }
            }
            Event::ReachedEnd { .. } => self.warnings.clear(WarningKind::StalledInput, SUBJECT),
            Event::ConsumeFailed { partition, error } => {
                if matches!(error, ConsumeError::OutOfRange(_)) {
                    self.positions.next.remove(&partition.index.0);
                }
                return Err(Error::failed(error));
            }
            // The client retries unreachable brokers itself. The others belong to producers and groups.
            _ => {}
        }
        Ok(())
    }

    async fn deliver(&self, id: String, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<()> {
        let signal = match (key, value) {
            (Some(key), Some(value)) if key == self.prefix.as_bytes() => Signal::of_message(value),
            (None, _) => {
                Err(Error::config("it has no key").with_remedy("Use the connector's topic.prefix as the key."))
            }
            (Some(_), _) => return Ok(()),
        };
        let delivery = Delivery { id, signal, positions: self.positions.clone() };
        self.deliveries.send(delivery).await.map_err(Error::failed)
    }
}
