//! The sink's offsets, in a table of the target.
//!
//! * A row has a partition's next offset and an epoch. Taking the partition over increments the epoch.
//! * A transaction first locks the rows of its partitions and compares their epochs. So either it commits before a
//!   successor reads the offset, or it writes nothing. That also settles a commit whose outcome its task never learned.
//! * Rows are never deleted, so an epoch never repeats.
//! * An offset counts only for the topic whose id is beside it. One without an id is adopted at the next takeover.
//! * A topic's row for the partition -1 has the id of the last repair that was applied, in place of an offset. That for
//!   -2 has the id of one for which a blocked row waits.
//! * The *leader epoch* is Kafka's. It shows whether the cluster was restored after the offset was stored.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::{
    Context, Error, ErrorKind, LeaderEpochs, OffsetChange, Result, SinkOffsets, TopicIds, TopicPartition, WarningKind,
    Warnings,
};

use super::settings::Settings;
use super::tables;
use crate::database::{Column, Connection, find_column};
use crate::dialect::{Dialect, TableName};

/// After this long without a statement the server ends a transaction, so that a frozen task releases its locks.
const IDLE_SECONDS_MAX: u32 = 20;
const TOPIC_ID: &str = "topic_id varchar(36)";
const LEADER_EPOCH: &str = "leader_epoch integer";
const KEY: [&str; 4] = ["group_id", "connector", "topic", "partition_id"];

/// The rows of one connector.
pub struct OffsetTable {
    dialect: Dialect,
    name: TableName,
    /// Quoted.
    table: String,
    /// The literals of the group and the connector.
    owner: [String; 2],
    /// The epochs of the partitions that this task has taken over.
    epochs: BTreeMap<TopicPartition, i64>,
    /// The stored leader epochs; `None` if the table lacks their column.
    leader_epochs: Option<LeaderEpochs>,
    warnings: Warnings,
}

/// Which columns a table has of those that earlier releases did not create.
struct Columns {
    has_topic_ids: bool,
    has_leader_epochs: bool,
}

/// What all tasks have committed for one topic.
pub struct TopicProgress {
    pub offsets: SinkOffsets,
    /// The id of the last repair that was applied.
    pub repair: Option<i64>,
    /// Whether a row has since been blocked by one that may be stale.
    pub has_conflict: bool,
}

/// A partition's epoch and offset.
type Stored = BTreeMap<TopicPartition, (i64, Option<i64>)>;

impl OffsetTable {
    pub fn new(context: &Context, settings: &Settings) -> Self {
        let dialect = settings.dialect;
        let name = settings.offsets_table.clone();
        let owner = [&context.group, &context.connector].map(|text| dialect.text(text));
        Self {
            dialect,
            table: dialect.table(&name),
            name,
            owner,
            epochs: BTreeMap::new(),
            leader_epochs: None,
            warnings: context.warnings.clone(),
        }
    }

    /// Fences the earlier owners of partitions, and returns the offsets that they have committed.
    pub async fn take_over(
        &mut self,
        connection: &mut Connection,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
    ) -> Result<SinkOffsets> {
        if partitions.is_empty() {
            return Ok(SinkOffsets::new());
        }

        let Columns { has_topic_ids, has_leader_epochs } = self.create(connection).await?;
        self.begin(connection).await?;
        if has_topic_ids {
            self.report_recreated(connection, partitions, topic_ids).await?;
        }

        let mut statements = vec![self.fence(partitions.iter())];
        for partition in partitions {
            if has_topic_ids && let Some(id) = topic_ids.get(&partition.topic) {
                statements.push(self.bind(partition, Some(id)));
            }
        }
        connection.execute(&statements.join("; ")).await?;
        let stored = self.lock(connection, partitions.iter()).await?;
        if has_leader_epochs {
            self.leader_epochs = Some(self.read_leader_epochs(connection).await?);
        }
        self.end(connection, "COMMIT").await?;

        self.epochs.extend(stored.iter().map(|(partition, (epoch, _))| (partition.clone(), *epoch)));
        Ok(stored.into_iter().filter_map(|(partition, (_, offset))| Some((partition, offset?))).collect())
    }

    /// The leader epochs that the last takeover has read.
    pub fn leader_epochs(&self) -> LeaderEpochs {
        self.leader_epochs.clone().unwrap_or_default()
    }

    /// Stores leader epochs and rewound offsets in one transaction, unless nothing changes.
    pub async fn set_positions(
        &self,
        connection: &mut Connection,
        leader_epochs: &LeaderEpochs,
        rewound: &SinkOffsets,
    ) -> Result<()> {
        let mut statements = Vec::new();
        for (partition, epoch) in leader_epochs {
            if self.leader_epochs.as_ref().is_some_and(|stored| stored.get(partition) != Some(epoch)) {
                statements.push(self.update(partition, &format!("leader_epoch = {epoch}")));
            }
        }
        for (partition, offset) in rewound {
            statements.push(self.update(partition, &format!("next_offset = {offset}")));
        }
        if statements.is_empty() {
            return Ok(());
        }

        self.begin_for(connection, leader_epochs).await?;
        self.end(connection, &format!("{}; COMMIT", statements.join("; "))).await
    }

    pub fn release(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.epochs.remove(partition);
        }
    }

    /// Begins a transaction that writes records of these partitions, if the task still owns them.
    pub async fn begin_for<T>(
        &self,
        connection: &mut Connection,
        partitions: &BTreeMap<TopicPartition, T>,
    ) -> Result<()> {
        self.begin(connection).await?;
        let stored = self.lock(connection, partitions.keys()).await?;
        let is_owned =
            |partition| stored.get(partition).is_some_and(|(epoch, _)| self.epochs.get(partition) == Some(epoch));
        let Some(lost) = partitions.keys().find(|partition| !is_owned(partition)) else { return Ok(()) };

        self.roll_back(connection).await?;
        Err(Error::failed(format_args!("fenced: another task has taken over {}-{}", lost.topic, lost.index))
            .with_remedy("If this repeats, give each cluster of workers that writes here its own group.id."))
    }

    /// Stores the offsets and commits.
    pub async fn commit(&self, connection: &mut Connection, ends: &SinkOffsets) -> Result<()> {
        let store = self.store(ends.iter().map(|(partition, offset)| (partition, Some(*offset))));
        self.end(connection, &format!("{store}; COMMIT")).await
    }

    pub async fn roll_back(&self, connection: &mut Connection) -> Result<()> {
        self.end(connection, "ROLLBACK").await
    }

    /// A query for `partition_id` and `next_offset` of a topic's partitions, whichever tasks have them.
    pub fn query_of_topic(&self, topic: &str) -> String {
        let topic = self.dialect.text(topic);
        format!("SELECT partition_id, next_offset FROM {} WHERE {} AND topic = {topic}", self.table, self.is_own())
    }

    /// Reads the rows of a topic. With `locks`, no task commits until the transaction ends.
    pub async fn read_topic(&self, connection: &mut Connection, topic: &str, locks: bool) -> Result<TopicProgress> {
        let query = format!("{}{}", self.query_of_topic(topic), if locks { " FOR UPDATE" } else { "" });
        let rows = connection.query(&query).await?;
        let offsets = rows.iter().filter_map(|row| {
            Some((TopicPartition::new(topic, PartitionIndex(row.integer(0)?.try_into().ok()?)), row.integer(1)?))
        });

        let mut offsets: SinkOffsets = offsets.collect();
        let repair = offsets.remove(&repair_row(topic));
        let has_conflict = offsets.remove(&conflict_row(topic)).is_some_and(|awaited| repair != Some(awaited));
        Ok(TopicProgress { offsets, repair, has_conflict })
    }

    /// Tells the task that applies a topic's repairs that a blocked row waits for this one. Needs no transaction.
    pub async fn report_conflict(&self, connection: &mut Connection, topic: &str, id: i64) -> Result<()> {
        connection.execute(&self.store([(&conflict_row(topic), Some(id))].into_iter())).await
    }

    /// Notes that a repair is applied, and commits.
    pub async fn commit_repair(&self, connection: &mut Connection, topic: &str, id: i64) -> Result<()> {
        connection.execute(&self.update(&conflict_row(topic), "next_offset = NULL")).await?;
        self.commit(connection, &SinkOffsets::from([(repair_row(topic), id)])).await
    }

    /// Applies a user's change, and fences any task that still runs.
    pub async fn alter(&self, connection: &mut Connection, change: &OffsetChange) -> Result<()> {
        let mut statements = match change {
            OffsetChange::Sink(offsets) if !offsets.is_empty() => {
                let store = self.store(offsets.iter().map(|(partition, offset)| (partition, *offset)));
                format!("{}; {store}", self.fence(offsets.iter().map(|(partition, _)| partition)))
            }
            OffsetChange::SinkReset => {
                format!("UPDATE {} SET next_offset = NULL, epoch = epoch + 1 WHERE {}", self.table, self.is_own())
            }
            OffsetChange::Sink(_) | OffsetChange::Source(_) => return Ok(()),
        };

        let Columns { has_topic_ids, has_leader_epochs } = self.create(connection).await?;
        if let OffsetChange::Sink(offsets) = change {
            // The user means the topic that has the name now, with the records that it has now.
            for (partition, _) in offsets {
                // A replay brings back the rows that a repair has deleted.
                statements += &format!("; {}", self.update(&repair_row(&partition.topic), "next_offset = NULL"));
                if has_topic_ids {
                    statements += &format!("; {}", self.bind(partition, None));
                }
                if has_leader_epochs {
                    statements += &format!("; {}", self.update(partition, "leader_epoch = NULL"));
                }
            }
        }

        self.begin(connection).await?;
        self.end(connection, &format!("{statements}; COMMIT")).await
    }

    async fn report_recreated(
        &self,
        connection: &mut Connection,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
    ) -> Result<()> {
        let names = partitions.iter().map(|partition| (partition.topic.as_str(), i64::from(partition.index.0)));
        let opened: BTreeSet<_> = names.collect();

        let query = format!("SELECT topic, topic_id, partition_id FROM {} WHERE {}", self.table, self.is_own());
        for row in connection.query(&query).await? {
            let Some((topic, stored_id)) = row.text(0).zip(row.text(1)) else { continue };
            let is_opened = row.integer(2).is_some_and(|index| opened.contains(&(topic, index)));
            if is_opened && topic_ids.get(topic).is_some_and(|id| id != stored_id) {
                let message = format_args!("topic {topic} was deleted and created again; any unread records are lost");
                self.warnings.raise(WarningKind::LostInput, topic, message);
            }
        }
        Ok(())
    }

    async fn read_leader_epochs(&self, connection: &mut Connection) -> Result<LeaderEpochs> {
        let query = format!("SELECT topic, partition_id, leader_epoch FROM {} WHERE {}", self.table, self.is_own());
        let rows = connection.query(&query).await?;
        let epochs = rows.iter().filter_map(|row| {
            let partition = TopicPartition::new(row.text(0)?, PartitionIndex(row.integer(1)?.try_into().ok()?));
            Some((partition, row.integer(2)?.try_into().ok()?))
        });
        Ok(epochs.collect())
    }

    /// Creates or extends the table.
    async fn create(&self, connection: &mut Connection) -> Result<Columns> {
        let text = if self.dialect == Dialect::Postgres { "text" } else { "varbinary(1000)" };
        let definition = format!(
            "group_id {text} NOT NULL, connector {text} NOT NULL, topic {text} NOT NULL, partition_id integer NOT NULL, \
             next_offset bigint, epoch bigint NOT NULL, {TOPIC_ID}, {LEADER_EPOCH}, PRIMARY KEY ({})",
            KEY.join(", ")
        );
        let columns = &tables::ensure(connection, &self.name, &definition).await?.columns;

        let has_topic_ids = self.ensure_column(connection, columns, TOPIC_ID).await?;
        if !has_topic_ids {
            let statement = self.add_column(TOPIC_ID);
            let message =
                format!("the start of a re-created topic would be skipped. As the table's owner, run {statement}.");
            self.warnings.raise(WarningKind::WeakDelivery, &self.table, message);
        }
        // Without leader epochs, the worker recognizes a restore by the group's offsets.
        Ok(Columns { has_topic_ids, has_leader_epochs: self.ensure_column(connection, columns, LEADER_EPOCH).await? })
    }

    /// Adds a column unless it is among `columns`, and returns whether the table has it then.
    async fn ensure_column(&self, connection: &mut Connection, columns: &[Column], definition: &str) -> Result<bool> {
        let (name, _) = definition.split_once(' ').expect("a type follows the name");
        if find_column(columns, name).is_some() {
            return Ok(true);
        }

        // Another task may be faster, and a user who does not own the table keeps working without the column.
        match connection.execute(&self.add_column(definition)).await {
            Ok(()) => Ok(true),
            Err(error) if error.kind == ErrorKind::Config => Ok(false),
            Err(error) => {
                let columns = connection.describe_table(&self.name).await?.unwrap_or_default();
                if find_column(&columns, name).is_some() { Ok(true) } else { Err(error) }
            }
        }
    }

    fn add_column(&self, definition: &str) -> String {
        format!("ALTER TABLE {} ADD COLUMN {definition}", self.table)
    }

    async fn begin(&self, connection: &mut Connection) -> Result<()> {
        let statements = match self.dialect {
            Dialect::Postgres => {
                format!("BEGIN; SET LOCAL idle_in_transaction_session_timeout = '{IDLE_SECONDS_MAX}s'")
            }
            Dialect::MySql => format!("SET SESSION wait_timeout = {IDLE_SECONDS_MAX}; BEGIN"),
        };
        connection.begin(&statements).await
    }

    async fn end(&self, connection: &mut Connection, statements: &str) -> Result<()> {
        match self.dialect {
            Dialect::Postgres => connection.end(statements).await,
            Dialect::MySql => connection.end(&format!("{statements}; SET SESSION wait_timeout = DEFAULT")).await,
        }
    }

    /// Reads the rows of these partitions, and locks them until the transaction ends.
    async fn lock(
        &self,
        connection: &mut Connection,
        partitions: impl Iterator<Item = &TopicPartition>,
    ) -> Result<Stored> {
        let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for partition in partitions {
            by_topic.entry(&partition.topic).or_default().push(partition.index.to_string());
        }

        let condition = |(topic, indexes): (&str, Vec<String>)| {
            format!("(topic = {} AND partition_id IN ({}))", self.dialect.text(topic), indexes.join(", "))
        };
        let query = format!(
            "SELECT topic, partition_id, epoch, next_offset FROM {} WHERE {} AND ({}) FOR UPDATE",
            self.table,
            self.is_own(),
            by_topic.into_iter().map(condition).collect::<Vec<_>>().join(" OR ")
        );

        let rows = connection.query(&query).await?;
        let stored = rows.iter().filter_map(|row| {
            let partition = TopicPartition::new(row.text(0)?, PartitionIndex(row.integer(1)?.try_into().ok()?));
            Some((partition, (row.integer(2)?, row.integer(3))))
        });
        Ok(stored.collect())
    }

    /// The statement that increments epochs, and adds the rows that are missing.
    fn fence<'a>(&self, partitions: impl Iterator<Item = &'a TopicPartition>) -> String {
        let conflict = match self.dialect {
            Dialect::Postgres => {
                format!("ON CONFLICT ({}) DO UPDATE SET epoch = {}.epoch + 1", KEY.join(", "), self.table)
            }
            Dialect::MySql => "ON DUPLICATE KEY UPDATE epoch = epoch + 1".to_owned(),
        };
        format!("{} {conflict}", self.insert(partitions.map(|partition| (partition, None))))
    }

    /// The statement that sets a row's topic id, and discards an offset that was stored with another.
    fn bind(&self, partition: &TopicPartition, topic_id: Option<&str>) -> String {
        let id = topic_id.map_or("NULL".to_owned(), |id| self.dialect.text(id));
        let offset = format!("CASE WHEN topic_id <> {id} THEN NULL ELSE next_offset END");
        self.update(partition, &format!("next_offset = {offset}, topic_id = {id}"))
    }

    /// An UPDATE of a partition's row.
    fn update(&self, partition: &TopicPartition, assignments: &str) -> String {
        format!(
            "UPDATE {} SET {assignments} WHERE {} AND topic = {} AND partition_id = {}",
            self.table,
            self.is_own(),
            self.dialect.text(&partition.topic),
            partition.index
        )
    }

    /// The statement that sets the offsets of existing rows.
    fn store<'a>(&self, offsets: impl Iterator<Item = (&'a TopicPartition, Option<i64>)>) -> String {
        self.insert(offsets) + &self.dialect.on_conflict(&KEY, &["next_offset"], false)
    }

    /// An INSERT of these offsets. Its rows are sorted, so that tasks take their locks in one order.
    fn insert<'a>(&self, offsets: impl Iterator<Item = (&'a TopicPartition, Option<i64>)>) -> String {
        let [group, connector] = &self.owner;
        let row = |(partition, offset): (&TopicPartition, Option<i64>)| {
            let offset = offset.map_or("NULL".to_owned(), |offset| offset.to_string());
            format!("({group}, {connector}, {}, {}, {offset}, 1)", self.dialect.text(&partition.topic), partition.index)
        };
        let rows: Vec<_> = offsets.collect::<BTreeMap<_, _>>().into_iter().map(row).collect();
        format!("INSERT INTO {} ({}, next_offset, epoch) VALUES {}", self.table, KEY.join(", "), rows.join(", "))
    }

    /// The SQL condition that selects this connector's rows.
    fn is_own(&self) -> String {
        format!("group_id = {} AND connector = {}", self.owner[0], self.owner[1])
    }
}

fn repair_row(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(-1))
}

fn conflict_row(topic: &str) -> TopicPartition {
    TopicPartition::new(topic, PartitionIndex(-2))
}
