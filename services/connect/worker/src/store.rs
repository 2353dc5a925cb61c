//! The workers' state in three compacted topics, and every worker's copy of it.
//!
//! The topics, or *stores*, hold configurations, source offsets and statuses. A *barrier* is a tombstone that is
//! written only to learn where its partition ends. A *receipt* is a tombstone that shows that an update was committed.
//!
//! Invariants:
//! * The copy has only committed records.
//! * After [`catch_up`] it has everything that was committed before the call. The end of a partition is found by
//!   writing a tombstone to it, because a deposed leader could answer ListOffsets with an old end.
//! * Source offsets are used only after a [`catch_up`], so a worker may run jobs before it has loaded them.
//! * [`update`] is serializable across workers. All write with one transactional id, so starting a transaction fences
//!   any other writer, and a commit succeeds only if nobody has started since.
//!
//! A standalone worker keeps configurations and statuses only in its copy, and stores its [`edits`].

mod configs;
mod edits;
mod offsets;
mod other_hosts;
mod scan;
mod statuses;
mod topics;
mod warnings;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client_machine::{Event, Operation, OutgoingRecord, Position, TopicPartition, TransactionStep};
use highwater_connect_api::{Error, ErrorKind, Result};

pub(crate) use self::configs::{Configs, RestartRequest, Stored, TASK_CLASS};
use self::edits::Edits;
pub(crate) use self::offsets::{ConnectorOffsets, OffsetStore};
pub(crate) use self::other_hosts::check_other_hosts;
pub(crate) use self::statuses::Statuses;
use self::topics::Damage;
pub(crate) use self::topics::check;
pub(crate) use self::warnings::{StoredWarning, WarningKey, WarningStore};
use crate::admin::{Admin, Layout};
use crate::node::Node;
use crate::session::{Producer, Session};
use crate::waiting::{Backoff, sleep, timeout};
use crate::{Host, Level, Mode, Rejection, Settings, StorageTopic};

/// How long an update may take, with its retries.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(60);
/// The transaction of a writer that has vanished blocks readers of the configuration topic for this long.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
const UPDATE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
const LOAD_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
/// How long a starting worker waits for the offsets topic before it takes jobs.
const OFFSETS_LOAD_TIMEOUT: Duration = Duration::from_secs(3);
const REREAD_DELAY: Duration = Duration::from_secs(1);

/// One of the three topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Store {
    Configs,
    Offsets,
    Statuses,
}

/// A record of one of the three topics.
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
    pub warnings: WarningStore,
    /// The partitions whose last fetch has failed, and why.
    pub unreadable: BTreeMap<TopicPartition, String>,
    edits: Edits,
    /// The next offset to read in each partition.
    positions: BTreeMap<TopicPartition, i64>,
    /// Of the update that is under way.
    receipt: Option<Receipt>,
    /// Each topic as it was when it was loaded.
    layouts: BTreeMap<Store, Layout>,
    damage: BTreeMap<Store, Damage>,
    /// Whether the offsets topic has been read to its end once.
    has_loaded_offsets: bool,
    /// While loading, the partition and the timestamp of the record that holds for each key of the offsets topic.
    newest_offsets: BTreeMap<Bytes, (PartitionIndex, i64)>,
}

/// A tombstone with a random key, which is written in the transaction of an update.
///
/// The update's own records cannot show that it was committed: other workers may overwrite their keys, and compaction
/// may then remove them before this worker reads them. A tombstone stays for `delete.retention.ms`.
struct Receipt {
    key: String,
    /// Only committed records are read, so this shows that the commit has succeeded.
    is_read: bool,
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

impl Receipt {
    /// The key names the target state of a connector that does not exist, so Java's workers ignore it.
    const KEY_PREFIX: &str = "target-state-receipt-";

    fn new(host: &dyn Host) -> Self {
        Self { key: format!("{}{:016x}", Self::KEY_PREFIX, host.random()), is_read: false }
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
        let topic = self.store.topic(settings).name.as_str().into();
        let key = Some(self.key);
        // Configurations stay in order even if somebody has added partitions.
        let partition = (self.store == Store::Configs).then_some(PartitionIndex(0));
        OutgoingRecord { topic, partition, timestamp: None, key, value: self.value, headers: Vec::new() }
    }
}

impl Stores {
    /// What is wrong with one of the topics, if anything.
    pub fn damage(&self) -> Option<&Error> {
        self.damage.values().next().map(|damage| &damage.error)
    }

    /// The error for a store whose topic has been deleted or restored.
    pub fn loss(&self, store: Store) -> Option<Error> {
        self.damage.get(&store).filter(|damage| damage.is_lost).map(|damage| damage.error.clone())
    }

    /// Whether the offsets topic may have this lasting warning. Sinks run before that topic is loaded.
    pub fn may_have_warning(&self, key: &WarningKey) -> bool {
        !self.has_loaded_offsets || self.warnings.has(key)
    }

    /// Notes a record of the offsets topic, and returns whether it is the newest of its key so far. Adding partitions
    /// moves keys, and partitions are loaded in any order.
    fn note_offset_record(&mut self, key: &Bytes, partition: PartitionIndex, wall_ms: i64) -> bool {
        let newest = self.newest_offsets.entry(Bytes::copy_from_slice(key)).or_insert((partition, wall_ms));
        let is_newest = newest.0 == partition || newest.1 <= wall_ms;
        if is_newest {
            *newest = (partition, wall_ms);
        }
        is_newest
    }

    fn apply(&mut self, offset: i64, wall_ms: i64, entry: Entry) -> serde_json::Result<()> {
        let key = String::from_utf8_lossy(&entry.key);
        match entry.store {
            Store::Configs => self.configs.apply(offset, wall_ms, &key, entry.value.as_deref()),
            Store::Offsets if WarningStore::is_key(&key) => self.warnings.apply(&entry.key, entry.value.as_deref()),
            Store::Offsets => self.offsets.apply(&entry.key, entry.value.as_deref()),
            Store::Statuses => self.statuses.apply(&key, entry.value.as_deref()),
        }
    }

    fn has_reached(&self, ends: &BTreeMap<TopicPartition, Offset>) -> bool {
        ends.iter().all(|(partition, end)| self.positions.get(partition).is_some_and(|position| *position >= end.0))
    }
}

/// Creates the topics, and follows and checks them for as long as it is polled.
pub(crate) async fn follow(node: Rc<Node>) {
    let reader = &node.reader;
    let load = async {
        let mut backoff = LOAD_BACKOFF;
        let ends = loop {
            match start_loading(&node, reader).await {
                Ok(ends) => break ends,
                Err(error) => node.note_obstacle(error.to_string()),
            }
            sleep(&*node.host, backoff.next(&*node.host)).await;
        };

        wait_until_jobs_can_run(&node, &ends).await;
        node.change(|shared| {
            shared.is_loaded = true;
            shared.obstacle = None;
        });
        tokio::join!(biased; finish_loading_offsets(&node, &ends), topics::keep_checking(&node));
    };

    let read = async {
        loop {
            handle_fetched(&node, reader, reader.next().await).await;
        }
    };

    // Loading waits for records, so reading must run alongside it.
    tokio::join!(biased; load, read);
}

/// Begins to read the topics, and returns their ends.
async fn start_loading(node: &Node, reader: &Session) -> Result<BTreeMap<TopicPartition, Offset>> {
    let admin = Admin { host: Rc::clone(&node.host), session: node.session.clone() };
    let cluster_id = admin.cluster_id().await?;
    node.change(|shared| shared.cluster_id = cluster_id);
    for store in Store::ALL.into_iter().filter(|store| !store.is_in_memory(&node.settings)) {
        topics::ensure(node, store).await?;
    }
    if node.settings.mode == Mode::Standalone {
        edits::load(node).await?;
    }

    // Reading begins last, or a fetch from one empty partition would keep the others waiting until it times out.
    let ends = write_barriers(node, &Store::ALL).await?;
    node.change(|shared| shared.obstacle = None);
    let positions = node.read().stores.positions.clone();
    for (partition, next) in positions {
        read_from(reader, partition, next);
    }
    Ok(ends)
}

/// Waits until the topics are read, but not long for the offsets. A crashed task may have left a transaction open
/// there, which only its successor ends before the timeout.
async fn wait_until_jobs_can_run(node: &Node, ends: &BTreeMap<TopicPartition, Offset>) {
    timeout(&*node.host, OFFSETS_LOAD_TIMEOUT, node.until(|shared| shared.stores.has_reached(ends))).await;

    let offsets_topic = &node.settings.offset_topic.name;
    let mut other_ends = ends.clone();
    other_ends.retain(|partition, _| partition.topic != *offsets_topic);

    // A worker whose reads fail must not take jobs from the others.
    node.until(|shared| shared.stores.has_reached(if shared.obstacle.is_some() { ends } else { &other_ends })).await;

    if !node.read().stores.has_reached(ends) {
        let reason = "it is long, or has an open transaction";
        node.log(Level::Info, None, format_args!("sources wait until topic {offsets_topic} is read: {reason}"));
    }
}

async fn finish_loading_offsets(node: &Node, ends: &BTreeMap<TopicPartition, Offset>) {
    node.until(|shared| shared.stores.has_reached(ends)).await;
    node.change(|shared| {
        shared.stores.has_loaded_offsets = true;
        shared.stores.newest_offsets.clear();
    });
}

fn read_from(reader: &Session, partition: TopicPartition, next: i64) {
    let from = if next == 0 { Position::Earliest } else { Position::Offset(Offset(next)) };
    reader.operate(Operation::Assign { partition, from });
}

async fn handle_fetched(node: &Node, reader: &Session, event: Event) {
    match event {
        Event::Fetched { partition, records, .. } => {
            let is_its = |store: &Store| store.topic(&node.settings).name == partition.topic;
            let store = Store::ALL.into_iter().find(is_its).expect("only these topics are read");
            for record in records {
                let entry = Entry { store, key: record.key.unwrap_or_default(), value: record.value };
                apply_fetched(node, &partition, record.offset, record.timestamp, entry);
            }
        }
        Event::ReachedEnd { partition, offset } => node.change(|shared| {
            shared.stores.unreadable.remove(&partition);
            if let Some(position) = shared.stores.positions.get_mut(&partition) {
                *position = offset.0.max(*position);
            }
        }),
        Event::ConsumeFailed { partition, error } => {
            let reason = format!("cannot read {partition}: {error}");
            node.change(|shared| shared.stores.unreadable.insert(partition.clone(), reason.clone()));
            node.note_obstacle(reason);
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

        if let Some(receipt) = &mut stores.receipt {
            receipt.is_read |= receipt.key == entry.key;
        }

        let is_loading_offsets = !stores.has_loaded_offsets && entry.store == Store::Offsets;
        if is_loading_offsets && !stores.note_offset_record(&entry.key, partition.index, wall_ms) {
            return Ok(());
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
        if let Some(error) = node.read().stores.loss(*store) {
            return Err(error);
        }
        let barrier = Entry::tombstone(*store, store.barrier_key().to_owned()).into_record(&node.settings);
        let shared = node.read();
        let partitions = shared.stores.positions.keys().filter(|partition| *partition.topic == *barrier.topic);
        for partition in partitions {
            barriers.push(OutgoingRecord { partition: Some(partition.index), ..barrier.clone() });
        }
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

/// Writes entries of lasting warnings. The copy gets them without a read, which an open transaction could delay.
pub(crate) async fn append_warnings(node: &Node, entries: Vec<Entry>) -> Result<()> {
    if entries.is_empty() {
        return Ok(());
    }
    if let Some(error) = node.read().stores.loss(Store::Offsets) {
        return Err(error);
    }

    let produce = |entry: &Entry| node.producer.produce(vec![entry.clone().into_record(&node.settings)]);
    let writes: Vec<_> = entries.iter().map(produce).collect();
    for (entry, write) in entries.iter().zip(writes) {
        let ends = write.await?;

        // A copy that has read the entry may also have read a later one of another worker.
        if !node.read().stores.has_reached(&ends) {
            let applied = node.change(|shared| shared.stores.warnings.apply(&entry.key, entry.value.as_deref()));
            applied.expect("a worker reads what it writes");
        }
    }
    Ok(())
}

/// Applies the entries of stores that are only in memory, and returns the others as records.
fn keep_in_memory(node: &Node, entries: Vec<Entry>) -> Vec<OutgoingRecord> {
    let (local, durable): (Vec<_>, Vec<_>) =
        entries.into_iter().partition(|entry| entry.store.is_in_memory(&node.settings));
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
    let host = &*node.host;
    let mut last_error = None;
    let attempts = async {
        node.until(|shared| shared.is_loaded).await;
        if let Some(damage) = node.read().stores.damage.get(&Store::Configs) {
            return Err(damage.error.clone().into());
        }

        let _writing = node.writing.lock().await;
        let mut backoff = UPDATE_BACKOFF;
        let mut in_doubt = None;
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
        edits::save(node, &entries).await?;
        append(node, entries).await?;
        return Ok(result);
    }

    // All workers share this transactional id, so the commit below fails if another has begun an update since.
    let producer = fence(node, format!("connect-cluster-{}", node.settings.group)).await?;
    catch_up(node, &[Store::Configs]).await?;

    let was_committed = node.change(|shared| shared.stores.receipt.take()).is_some_and(|receipt| receipt.is_read);
    if let Some(result) = in_doubt.take().filter(|_| was_committed) {
        return Ok(result);
    }

    let (entries, result) = decide(&node.read().stores)?;
    if entries.is_empty() {
        return Ok(result);
    }

    // If the commit returns an error, the next attempt learns its outcome from the receipt.
    let receipt = Receipt::new(&*node.host);
    let entries = [Entry::tombstone(Store::Configs, receipt.key.clone())].into_iter().chain(entries);
    node.change(|shared| shared.stores.receipt = Some(receipt));

    let ends = producer.produce(entries.map(|entry| entry.into_record(&node.settings)).collect()).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_order_the_records_of_a_key_only_across_partitions() {
        let mut stores = Stores::default();
        for (partition, wall_ms, expected) in [(1, 50, true), (0, 10, false), (1, 40, true), (2, 60, true)] {
            assert_eq!(stores.note_offset_record(&"key".into(), PartitionIndex(partition), wall_ms), expected);
        }
    }
}
