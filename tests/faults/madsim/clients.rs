//! Those who write and read, with the node's own client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_client::Session;
use highwater_client_machine::{
    Address, ClientConfig, Event, Operation, OutgoingRecord, Position, ProducerConfig, ProducerHandle, Target,
    TopicPartition,
};
use highwater_core::ids::PartitionIndex;
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
use madsim::runtime::NodeHandle;
use madsim::task::JoinHandle;
use madsim::time::{Instant, sleep, sleep_until};

use super::cluster::{BROKERS, client_address};

const TOPIC: &str = "written";
const PARTITIONS: i32 = 3;
const PRODUCER: ProducerHandle = ProducerHandle(0);

/// What is read and written, by partition: numbers that rise.
pub type Values = BTreeMap<i32, Vec<u64>>;

/// How soon one record follows another.
const PAUSE: Duration = Duration::from_millis(2);

/// Writes until it is told to finish.
pub struct Writer {
    is_over: Arc<AtomicBool>,
    task: JoinHandle<Values>,
}

/// Reads everything.
pub struct Reader(JoinHandle<Values>);

fn session() -> Session {
    let bootstrap = (0..BROKERS).map(client_address);
    let bootstrap = bootstrap.map(|at| Address { host: at.ip().to_string(), port: at.port() }).collect();
    let mut config = ClientConfig::new(bootstrap);
    config.request_timeout = Duration::from_secs(5);
    config.connect_timeout = Duration::from_secs(2);
    config.metadata_age_max = Duration::from_secs(5);
    Session::new(&config)
}

impl Writer {
    /// Creates the topic and begins to write.
    pub async fn start(node: &NodeHandle) -> Self {
        node.spawn(create_topic()).await.unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let task = node.spawn(write(Arc::clone(&is_over)));
        Self { is_over, task }
    }

    /// Waits for what was given, and tells what was acknowledged.
    pub async fn finish(self) -> Values {
        self.is_over.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

impl Reader {
    /// Begins at the first record.
    pub fn start(node: &NodeHandle) -> Self {
        Self(node.spawn(read()))
    }

    /// Tells what there is.
    pub async fn finish(self) -> Values {
        self.0.await.unwrap()
    }
}

/// Asks until the topic is there with all its replicas.
async fn create_topic() {
    loop {
        let topic = CreatableTopic {
            name: TOPIC.to_owned(),
            num_partitions: PARTITIONS,
            replication_factor: BROKERS as i16,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 5_000, validate_only: false };
        // Where a broker does not listen yet, a new session asks again.
        if let Ok(answer) = session().call(Target::Controller, request).await {
            let code = ErrorCode::try_from(answer.topics[0].error_code).unwrap();
            if matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
                return;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

async fn write(is_over: Arc<AtomicBool>) -> Values {
    let mut session = session();
    session.operate([Operation::AddProducer { producer: PRODUCER, config: ProducerConfig::default() }]);
    let (mut given, mut open) = (0_u64, BTreeMap::new());
    let mut acknowledged: Values = (0..PARTITIONS).map(|partition| (partition, Vec::new())).collect();
    let mut next_at = Instant::now();
    loop {
        let goes_on = !is_over.load(Ordering::Relaxed);
        if !goes_on && open.is_empty() {
            return acknowledged;
        }
        tokio::select! {
            biased;
            event = session.next_event() => match event {
                Ok(Event::RecordProduced { id, outcome }) => {
                    let (partition, value) = open.remove(&id).unwrap();
                    if outcome.is_ok() {
                        acknowledged.get_mut(&partition).unwrap().push(value);
                    }
                }
                Ok(_) => {}
                Err(error) => panic!("a client has known brokers for long: {error}"),
            },
            () = sleep_until(next_at) => {
                next_at = Instant::now() + PAUSE;
                if goes_on {
                    given += 1;
                    let (id, partition) = (session.next_id(), (given % PARTITIONS as u64) as i32);
                    open.insert(id, (partition, given));
                    let record = record(partition, given);
                    session.operate([Operation::ProduceRecord { producer: PRODUCER, id, record }]);
                }
            }
        }
    }
}

fn record(partition: i32, value: u64) -> OutgoingRecord {
    OutgoingRecord {
        topic: TOPIC.into(),
        partition: Some(PartitionIndex(partition)),
        value: Some(Bytes::copy_from_slice(&value.to_be_bytes())),
        ..Default::default()
    }
}

async fn read() -> Values {
    let mut session = session();
    let partitions = (0..PARTITIONS).map(|index| TopicPartition::new(TOPIC, PartitionIndex(index)));
    let mut unfinished: Vec<_> = partitions.collect();
    for partition in &unfinished {
        session.operate([Operation::Assign { partition: partition.clone(), from: Position::Earliest }]);
    }
    let mut values: Values = (0..PARTITIONS).map(|partition| (partition, Vec::new())).collect();
    while !unfinished.is_empty() {
        match session.next_event().await.unwrap() {
            Event::Fetched { partition, records, .. } => {
                let read = records
                    .iter()
                    .map(|record| u64::from_be_bytes(record.value.as_deref().unwrap().try_into().unwrap()));
                values.get_mut(&partition.index.0).unwrap().extend(read);
            }
            Event::ReachedEnd { partition, .. } => unfinished.retain(|known| *known != partition),
            _ => {}
        }
    }
    values
}
