//! The workers' state in three compacted topics, and every worker's copy of it.
//!
//! Invariants:
//! * The copy has only committed records.
//! * After [`catch_up`] it has everything that was committed before the call. The end of a partition is found by
//!   writing a tombstone to it, because a deposed leader could answer ListOffsets with an old end.
//! * [`update`] is serializable across workers. All write with one transactional id, so starting a transaction fences
//!   any other writer, and a commit succeeds only if nobody has started since.
//!
//! A standalone worker keeps configurations and statuses only in its copy.

mod configs;
mod offsets;
mod statuses;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::{
    Command, Completion, Event, Operation, OutgoingRecord, Position, TopicPartition, TransactionStep,
};
use highwater_connect_api::{Error, ErrorKind, Result};

pub(crate) use self::configs::{Configs, RestartRequest, Stored, TASK_CLASS};
pub(crate) use self::offsets::{ConnectorOffsets, OffsetStore};
pub(crate) use self::statuses::Statuses;
use crate::admin::Admin;
use crate::node::Node;
use crate::session::{Producer, Session};
use crate::waiting::{Backoff, sleep, timeout};
use crate::{Level, Mode, Rejection, Settings, StorageTopic};

/// How long an update may take, with its retries.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(60);
/// The transaction of a writer that has vanished blocks readers of the configuration topic for this long.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
const UPDATE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
const LOAD_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
const REREAD_DELAY: Duration = Duration::from_secs(1);

/// One of the three topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Store {
    Configs,
    Offsets,
    Statuses,
}

/// A record of one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub store: Store,
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A worker's copy of the three topics.
#[derive(Default)]
pub(crate) struct Stores {
    pub configs: Configs,
    pub offsets: OffsetStore,
    pub statuses: Statuses,
    /// The next offset to read in each partition.
    positions: BTreeMap<TopicPartition, i64>,
    /// The last record of an update whose commit is under way, and whether it has been read.
    awaited: Option<(TopicPartition, i64, bool)>,
}

impl Store {
    const ALL: [Self; 3] = [Self::Configs, Self::Offsets, Self::Statuses];

    fn topic(self, settings: &Settings) -> &StorageTopic {
        match self {
            Self::Configs => &settings.config_topic,
            Self::Offsets => &settings.offset_topic,
            Self::Statuses => &settings.status_topic,
        }
    }

    fn is_in_memory(self, settings: &Settings) -> bool {
        settings.mode == Mode::Standalone && self != Self::Offsets
    }

    /// A key of the connector whose name is empty, which cannot exist. Java reads its tombstone without complaint.
    fn barrier_key(self) -> &'static str {
        match self {
            Self::Configs => "connector-",
            Self::Offsets => r#"["",{}]"#,
            Self::Statuses => "status-connector-",
        }
    }
}

impl Entry {
    fn json(store: Store, key: String, value: &impl serde::Serialize) -> Self {
        let value = serde_json::to_vec(value).expect("the keys of its maps are strings");
        Self { store, key: key.into(), value: Some(value.into()) }
    }

    fn tombstone(store: Store, key: String) -> Self {
        Self { store, key: key.into(), value: None }
    }

    pub fn into_record(self, settings: &Settings) -> OutgoingRecord {
        let (topic, key) = (self.store.topic(settings).name.as_str().into(), Some(self.key));
        OutgoingRecord { topic, partition: None, timestamp: None, key, value: self.value, headers: Vec::new() }
    }
}

impl Stores {
    fn apply(&mut self, offset: i64, wall_ms: i64, entry: Entry) -> serde_json::Result<()> {
        let key = String::from_utf8_lossy(&entry.key);
        match entry.store {
            Store::Configs => self.configs.apply(offset, wall_ms, &key, entry.value.as_deref()),
            Store::Offsets => self.offsets.apply(&entry.key, entry.value.as_deref()),
            Store::Statuses => self.statuses.apply(&key, entry.value.as_deref()),
        }
    }

    fn has_reached(&self, ends: &BTreeMap<TopicPartition, Offset>) -> bool {
        ends.iter().all(|(partition, end)| self.positions.get(partition).is_some_and(|position| *position >= end.0))
    }
}

/// Creates the topics and follows them for as long as it is polled.
pub(crate) async fn follow(node: Rc<Node>, reader: Session) {
    let load = async {
        let mut backoff = LOAD_BACKOFF;
        while let Err(error) = load(&node, &reader).await {
            node.note_obstacle(error.to_string());
            sleep(&*node.host, backoff.next(&*node.host)).await;
        }
        node.change(|shared| (shared.is_loaded, shared.obstacle) = (true, None));
    };
    let read = async {
        loop {
            if let Event::Completion(completion) = reader.next().await {
                handle_fetched(&node, &reader, completion).await;
            }
        }
    };
    tokio::join!(biased; load, read);
}

async fn load(node: &Node, reader: &Session) -> Result<()> {
    let admin = Admin { host: Rc::clone(&node.host), session: node.session.clone() };
    let cluster_id = admin.cluster_id().await?;
    node.change(|shared| shared.cluster_id = cluster_id);
    for store in Store::ALL.into_iter().filter(|store| !store.is_in_memory(&node.settings)) {
        let topic = store.topic(&node.settings);
        for index in 0..ensure(&admin, store, topic).await? {
            let partition = TopicPartition::new(&topic.name, PartitionIndex(index));
            node.change(|shared| _ = shared.stores.positions.entry(partition).or_default());
        }
    }
    // Reading begins last, or a fetch from one empty partition would keep the others waiting until it times out.
    let ends = write_barriers(node, &Store::ALL).await?;
    let positions = node.read().stores.positions.clone();
    positions.into_iter().for_each(|(partition, next)| read_from(reader, partition, next));
    node.until(|shared| shared.stores.has_reached(&ends)).await;
    Ok(())
}

/// Returns the number of partitions.
async fn ensure(admin: &Admin, store: Store, topic: &StorageTopic) -> Result<i32> {
    let mut compacted = topic.clone();
    compacted.configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
    let (name, partitions) = (&topic.name, admin.ensure_topic(&compacted).await?);
    if store == Store::Configs && partitions != 1 {
        return Err(Error::config(format_args!("topic {name} has {partitions} partitions, so its order is undefined"))
            .with_remedy("Set config.storage.topic to a topic with one partition."));
    }
    match admin.cleanup_policy(name).await? {
        Some(policy) if policy != "compact" => Err(Error::config(format_args!(
            "topic {name} has cleanup.policy={policy}, which deletes the workers' state"
        ))
        .with_remedy("Set it to compact.")),
        _ => Ok(partitions.try_into().expect("a partition's number has 32 bits")),
    }
}

fn read_from(reader: &Session, partition: TopicPartition, next: i64) {
    let from = if next == 0 { Position::Earliest } else { Position::Offset(Offset(next)) };
    reader.operate(Operation::Command(Command::Assign { partition, from }));
}

async fn handle_fetched(node: &Node, reader: &Session, completion: Completion) {
    match completion {
        Completion::Fetched { partition, records, .. } => {
            let is_its = |store: &Store| store.topic(&node.settings).name == partition.topic;
            let store = Store::ALL.into_iter().find(is_its).expect("only these topics are read");
            for record in records {
                let entry = Entry { store, key: record.key.unwrap_or_default(), value: record.value };
                apply_fetched(node, &partition, record.offset, record.timestamp, entry);
            }
        }
        Completion::ReachedEnd { partition, offset } => node.change(|shared| {
            shared.stores.positions.entry(partition).and_modify(|position| *position = offset.0.max(*position));
        }),
        Completion::ConsumeFailed { partition, error } => {
            node.note_obstacle(format!("cannot read {partition}: {error}"));
            sleep(&*node.host, REREAD_DELAY).await;
            let next = node.read().stores.positions[&partition];
            read_from(reader, partition, next);
        }
        _ => {}
    }
}

fn apply_fetched(node: &Node, partition: &TopicPartition, offset: i64, wall_ms: i64, entry: Entry) {
    let applied = node.change(|shared| {
        let stores = &mut shared.stores;
        let position = stores.positions.get_mut(partition).expect("a partition has a position before it is read");
        if offset < *position {
            return Ok(());
        }
        *position = offset + 1;
        if let Some((awaited, at, is_read)) = &mut stores.awaited {
            *is_read |= awaited == partition && *at == offset;
        }
        stores.apply(offset, wall_ms, entry)
    });
    // The parser's message could quote a secret.
    if applied.is_err() {
        node.log(Level::Warn, None, format_args!("skipped the malformed record at offset {offset} of {partition}"));
    }
}

/// Waits until the copy has all that is committed in these stores now. An open transaction in one delays it.
pub(crate) async fn catch_up(node: &Node, stores: &[Store]) -> Result<()> {
    let ends = write_barriers(node, stores).await?;
    node.until(|shared| shared.stores.has_reached(&ends)).await;
    Ok(())
}

/// Finds the end of each partition of these stores.
async fn write_barriers(node: &Node, stores: &[Store]) -> Result<BTreeMap<TopicPartition, Offset>> {
    let mut barriers = Vec::new();
    for store in stores.iter().filter(|store| !store.is_in_memory(&node.settings)) {
        let barrier = Entry::tombstone(*store, store.barrier_key().to_owned()).into_record(&node.settings);
        let shared = node.read();
        let partitions = shared.stores.positions.keys().filter(|partition| *partition.topic == *barrier.topic);
        barriers.extend(partitions.map(|it| OutgoingRecord { partition: Some(it.index), ..barrier.clone() }));
    }
    let count = barriers.len();
    let ends = node.producer.produce(barriers).await?;
    if ends.len() != count {
        return Err(Error::unavailable("a broker has not reported the offset of a record"));
    }
    Ok(ends)
}

/// Writes entries that need no order among workers, and waits until the copy has them.
pub(crate) async fn append(node: &Node, entries: Vec<Entry>) -> Result<()> {
    let ends = node.producer.produce(keep_in_memory(node, entries)).await?;
    node.until(|shared| shared.stores.has_reached(&ends)).await;
    Ok(())
}

/// Applies the entries of stores that are only in memory, and returns the others as records.
fn keep_in_memory(node: &Node, entries: Vec<Entry>) -> Vec<OutgoingRecord> {
    let (local, durable): (Vec<_>, Vec<_>) = entries.into_iter().partition(|it| it.store.is_in_memory(&node.settings));
    let wall_ms = node.host.now().wall.0;
    node.change(|shared| {
        for entry in local {
            let offset = shared.stores.configs.end();
            shared.stores.apply(offset, wall_ms, entry).expect("a worker reads what it writes");
        }
    });
    durable.into_iter().map(|entry| entry.into_record(&node.settings)).collect()
}

/// Writes, atomically, the entries that `decide` derives from the current state, and waits until the copy has them.
/// `decide` is called again if another worker has written meanwhile.
pub(crate) async fn update<T>(
    node: &Node,
    decide: impl Fn(&Stores) -> std::result::Result<(Vec<Entry>, T), Rejection>,
) -> std::result::Result<T, Rejection> {
    let (host, mut last_error) = (&*node.host, None);
    let attempts = async {
        node.until(|shared| shared.is_loaded).await;
        let _writing = node.writing.lock().await;
        node.change(|shared| shared.stores.awaited = None);
        let (mut backoff, mut in_doubt) = (UPDATE_BACKOFF, None);
        loop {
            match attempt_update(node, &decide, &mut in_doubt).await {
                Err(Rejection::Failed(error)) if error.kind == ErrorKind::Unavailable => last_error = Some(error.cause),
                outcome => return outcome,
            }
            sleep(host, backoff.next(host)).await;
        }
    };
    timeout(host, UPDATE_TIMEOUT, attempts).await.unwrap_or_else(|| {
        let reason = node.read().obstacle.clone().or(last_error).or_else(|| node.session.last_failure());
        let reason = reason.unwrap_or_else(|| "the brokers do not respond".to_owned());
        Err(Error::unavailable(format_args!("the configuration topic could not be written in time: {reason}")).into())
    })
}

/// `in_doubt` holds the result of an attempt whose commit may have succeeded although it has returned an error.
async fn attempt_update<T>(
    node: &Node,
    decide: &impl Fn(&Stores) -> std::result::Result<(Vec<Entry>, T), Rejection>,
    in_doubt: &mut Option<T>,
) -> std::result::Result<T, Rejection> {
    if node.settings.mode == Mode::Standalone {
        let (entries, result) = decide(&node.read().stores)?;
        append(node, entries).await?;
        return Ok(result);
    }
    let producer = fence(node, format!("connect-cluster-{}", node.settings.group)).await?;
    catch_up(node, &[Store::Configs]).await?;
    let was_committed = node.change(|shared| shared.stores.awaited.take()).is_some_and(|(.., is_read)| is_read);
    if let Some(result) = in_doubt.take().filter(|_| was_committed) {
        return Ok(result);
    }
    let (entries, result) = decide(&node.read().stores)?;
    if entries.is_empty() {
        return Ok(result);
    }
    let ends = producer.produce(entries.into_iter().map(|entry| entry.into_record(&node.settings)).collect()).await?;
    let last = ends.iter().find(|(partition, _)| partition.topic == node.settings.config_topic.name);
    node.change(|shared| shared.stores.awaited = last.map(|(partition, end)| (partition.clone(), end.0 - 1, false)));
    if let Err(error) = producer.transact(TransactionStep::Commit(None)).await {
        *in_doubt = Some(result);
        return Err(error.into());
    }
    node.until(|shared| shared.stores.has_reached(&ends)).await;
    Ok(result)
}

/// Fences all producers that have this transactional id so far, and ends their transaction.
pub(crate) async fn fence(node: &Node, transactional_id: String) -> Result<Producer> {
    let producer = node.session.producer(Some((transactional_id, TRANSACTION_TIMEOUT)));
    producer.transact(TransactionStep::Start).await?;
    Ok(producer)
}
