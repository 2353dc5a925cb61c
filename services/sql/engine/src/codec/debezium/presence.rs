//! Finds the columns that the database has renamed or dropped, in events of JSON. Avro has the registry for that.
//!
//! An event from before a column was added lacks it too, and there NULL is right. So a missing column is an error only
//! in two cases:
//! * An earlier event of the partition had it.
//! * The topic's newest event lacks it, and has an *undeclared* field, which may be its new name. This needs no earlier
//!   event, which compaction may have removed. A streaming query checks that at its start, and at each later event.
//!
//! Other writers than Debezium omit nulls. So without a schema, the first case needs an undeclared field too.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_sql_expr::Value;
use highwater_sql_expr::value::is_null;
use highwater_sql_syntax::ast::Role;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{self as streams, RawRecord};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::codec::{Codec, unframed};
use crate::records::Reader;
use crate::source::Encoding;
use crate::topics::{self, Edge};
use crate::{Plan, Platform, Source};

const IF_RENAMED: &str =
    "If it was renamed, declare the new name for a new query, and let Debezium's own connector take a snapshot";

/// The columns of a table on Debezium's topic.
pub(crate) struct ColumnNames {
    /// The values that a query reads.
    pub used: Vec<String>,
    declared: Vec<String>,
}

/// Which of the columns in use an event has.
#[derive(Clone)]
pub(crate) struct Presence {
    names: Arc<ColumnNames>,
    /// For each column in use, 1 if the event has it, and else 0.
    flags: Vec<u8>,
    /// The first field of its row that the table does not declare, if it lacks a column.
    undeclared: Option<String>,
    has_schema: bool,
}

/// The last event with a row in each partition: its timestamp, its offset and its columns.
#[derive(Default)]
pub(crate) struct LastEvents(BTreeMap<i32, (i64, i64, Presence)>);

#[derive(Deserialize)]
struct EventWithoutSchema {
    after: BTreeMap<String, IgnoredAny>,
}

impl ColumnNames {
    /// `used` has positions among the table's values.
    pub fn of(table: &Source, used: &[usize]) -> Self {
        let values = table.columns_in(&Role::Value);
        Self {
            used: used.iter().map(|at| values[*at].0.clone()).collect(),
            declared: table.columns.iter().map(|column| column.name.clone()).collect(),
        }
    }
}

impl Presence {
    /// That of an event whose bytes have given this row.
    pub fn of(names: &Arc<ColumnNames>, codec: &Codec, bytes: &[u8], row: &[Value]) -> Option<Self> {
        if codec.encoding != Encoding::Json {
            return None;
        }
        // A missing column is read as NULL, so most events need no second look.
        if !row.iter().any(is_null) {
            return Some(Self::of_fields(names, &names.used, false));
        }

        if let Some(envelope) = codec.envelope_schema(bytes) {
            let after = envelope.fields.first()?.field("after")?;
            let fields: Vec<_> = after.fields.iter().map(|schema| &schema.field).collect();
            return Some(Self::of_fields(names, &fields, true));
        }
        let event: EventWithoutSchema = serde_json::from_slice(unframed(bytes)).ok()?;
        Some(Self::of_fields(names, &Vec::from_iter(event.after.keys()), false))
    }

    fn of_fields(names: &Arc<ColumnNames>, fields: &[impl AsRef<str>], has_schema: bool) -> Self {
        let is_field = |name: &String| fields.iter().any(|field| field.as_ref().eq_ignore_ascii_case(name));
        let is_declared = |field: &str| names.declared.iter().any(|name| name.eq_ignore_ascii_case(field));

        let flags: Vec<_> = names.used.iter().map(|name| u8::from(is_field(name))).collect();
        let mut undeclared = None;
        if flags.contains(&0) {
            undeclared = fields.iter().map(AsRef::as_ref).find(|field| !is_declared(field)).map(str::to_owned);
        }
        Self { names: Arc::clone(names), flags, undeclared, has_schema }
    }

    /// Fails if a column was dropped or renamed. `earlier` has the columns of the partition's earlier events, starts
    /// empty, and gets those that were added.
    pub fn follow(&self, earlier: &mut Vec<u8>) -> streams::Result<()> {
        earlier.resize(self.flags.len(), 0);

        // A query that reads both names of a column loses nothing.
        let changes = || self.flags.iter().zip(earlier.iter());
        let gains = changes().filter(|(has, had)| has > had).count();
        let losses = changes().filter(|(has, had)| has < had).count();
        if gains >= losses {
            earlier.clone_from(&self.flags);
            return Ok(());
        }

        let lost = changes().position(|(has, had)| has < had);
        match lost.filter(|_| self.has_schema || self.undeclared.is_some()) {
            Some(at) => Err(streams::Error::record(format_args!(
                "it no longer has the field {}. If the column was dropped, create the query again without it. \
                 {IF_RENAMED}",
                self.names.used[at]
            ))),
            None => Ok(()),
        }
    }

    /// The error for the newest event of a topic, if it seems to have a column under another name.
    pub fn renamed_column(&self) -> Option<String> {
        let undeclared = self.undeclared.as_ref()?;
        let missing = &self.names.used[self.flags.iter().position(|has| *has == 0)?];
        Some(format!(
            "it lacks the field {missing}, and has the undeclared field {undeclared:.60}. If the column has yet to \
             be added, declare all fields of the event. {IF_RENAMED}"
        ))
    }
}

impl LastEvents {
    pub fn insert(&mut self, partition: i32, record: &RawRecord, presence: Presence) {
        self.0.insert(partition, (record.timestamp, record.offset, presence));
    }

    /// Fails if the newest event seems to have a column under another name. Of several that are as new, all must.
    /// Otherwise returns its timestamp.
    pub fn check(&self, topic: &str) -> Result<Option<i64>> {
        let newest =
            self.0.iter().max_by_key(|(_, (timestamp, _, presence))| (timestamp, presence.undeclared.is_none()));
        let Some((partition, (timestamp, offset, presence))) = newest else { return Ok(None) };
        if let Some(problem) = presence.renamed_column() {
            fail!("offset {offset} of {topic}-{partition}: {problem}");
        }
        Ok(Some(*timestamp))
    }
}

/// Fails if a query that is about to start would read NULL in a renamed column. Otherwise returns
/// [`Layout::checked_events`](crate::plan::Layout::checked_events).
pub(crate) fn check_newest_events(plan: &Plan, platform: &dyn Platform) -> Result<BTreeMap<String, i64>> {
    let mut checked = BTreeMap::new();
    let sources = plan.root.sources();
    for source in sources.into_iter().filter(|source| source.value.encoding == Encoding::DebeziumJson) {
        let topic = &source.topic;
        let reader = Reader::new(source, &plan.root.scanned_columns(topic), false, &platform.services().registry)?;
        let partitions = topics::partition_count(platform, topic)?;

        let mut last_events = LastEvents::default();
        for (partition, record) in topics::sample(platform, topic, partitions, Edge::Newest)? {
            let row = reader.read(partition, &record).ok().and_then(|decoded| decoded.row);
            if let Some(presence) = row.and_then(|row| reader.presence(&record, &row)) {
                last_events.insert(partition, &record, presence);
            }
        }
        checked.extend(last_events.check(topic)?.map(|timestamp| (topic.clone(), timestamp)));
    }
    Ok(checked)
}
