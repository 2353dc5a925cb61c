//! A source for an executor outside this crate, with the permissions, seeks, lookups and formats of a plain SELECT.
//!
//! Invariant: all scans of one [`Relation`] end at the same offsets, so both sides of a self-join have the same rows.
//! Only a slow scan of a table reads on: see `ranges`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use highwater_sql_expr::Value;
use highwater_sql_expr::json::Cell;
use highwater_sql_syntax::ast::{Name, SourceKind};
use highwater_sql_syntax::{Result, Span, Type};
use highwater_streams_engine::RawRecord;

use super::conditions::{Conditions, Restriction};
use super::events::{ChangeEvents, CompletedRow};
use super::lookup::look_up;
use super::ranges::{RangeReader, Ranges, ranges};
use super::{Ends, identity};
use crate::codec::Coverage;
use crate::inference::{Gaps, Mapping};
use crate::records::{Reader, RecordError};
use crate::source::Slot;
use crate::{Catalog, Observer, Platform, Source, inference};

/// A stream, a table or a topic, for one statement.
#[derive(Debug)]
pub struct Relation {
    source: Arc<Source>,
    /// The catalog that has declared it.
    catalog: Option<Arc<Catalog>>,
    ends: Arc<Ends>,
    /// Whether the statement has a `*` for it.
    needs_all_fields: AtomicBool,
    began_ms: i64,
    gaps: Gaps,
}

/// A column of a source.
#[derive(Clone, Debug)]
pub struct Attribute {
    /// Its name.
    pub name: String,
    /// Its type. The nested fields of an undeclared topic have the names that its records have. Without a schema,
    /// a nested value is decoded as a string with its JSON.
    pub ty: Type,
    /// Where its values come from.
    pub origin: Origin,
}

/// Where the values of a column come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A record's key.
    Key,
    /// A bound of the key's window, in milliseconds.
    Window,
    /// A record's value or headers.
    Value,
    /// The pseudocolumn with a record's time, in milliseconds.
    Time,
    /// The pseudocolumn with a record's partition or offset.
    Position,
}

/// Decodes some columns of a relation, and reports the records that are unreadable.
pub struct Decoder<'a> {
    topic: &'a str,
    reader: Reader,
    conditions: Conditions<'a>,
    observer: &'a Observer,
}

impl Source {
    /// All its columns. The pseudocolumns come last.
    pub fn attributes(&self) -> Vec<Attribute> {
        let key_width = self.key_types().len() - self.window.map_or(0, |_| 2);
        let attribute = |(name, ty, slot): (&str, &Type, Slot<'_>)| {
            let ty = match (slot, &self.value.inferred) {
                (Slot::Value(at), Some(fields)) if fields[at].1.is_nested() => &fields[at].1,
                _ => ty,
            };
            let origin = match slot {
                Slot::Key(at) if at < key_width => Origin::Key,
                Slot::Key(_) => Origin::Window,
                Slot::Value(_) | Slot::Headers | Slot::Header(_) => Origin::Value,
                Slot::Time => Origin::Time,
                Slot::Partition | Slot::Offset => Origin::Position,
            };
            Attribute { name: name.to_owned(), ty: ty.clone(), origin }
        };
        self.layout().into_iter().map(attribute).collect()
    }

    /// Whether its columns come from a sample of its topic.
    pub fn is_inferred(&self) -> bool {
        self.value.inferred.is_some()
    }
}

#[expect(clippy::missing_errors_doc, reason = "each fails if the platform is unavailable or rejects the caller")]
impl Relation {
    /// A source of the catalog, if the caller may see it.
    pub fn declared(platform: &dyn Platform, catalog: &Arc<Catalog>, name: &str) -> Result<Self> {
        let source = catalog.visible_source(platform, &Name { text: name.to_owned(), span: Span::default() })?;
        Ok(Self::new(platform, Arc::clone(source), Some(Arc::clone(catalog))))
    }

    /// A topic, with columns from the registry or from its last records.
    pub fn inferred(platform: &dyn Platform, topic: &str, partitions: i32) -> Result<Self> {
        let (source, gaps) = inference::of_sample(platform, topic, topic, partitions, Mapping::Documents)?;
        Ok(Self { gaps, ..Self::new(platform, Arc::new(source), None) })
    }

    fn new(platform: &dyn Platform, source: Arc<Source>, catalog: Option<Arc<Catalog>>) -> Self {
        Self {
            source,
            catalog,
            ends: Arc::default(),
            needs_all_fields: AtomicBool::new(false),
            began_ms: platform.services().environment.now_ms(),
            gaps: Gaps::default(),
        }
    }

    /// Makes its scans end together with those of other relations.
    pub fn share_ends(&mut self, ends: Arc<Ends>) {
        ends.expect(&self.source.topic);
        self.ends = ends;
    }

    /// Makes a scan of all columns of an undeclared topic fail for a field that the sample has lacked.
    pub fn require_all_fields(&self) {
        self.needs_all_fields.store(self.source.is_inferred(), Relaxed);
    }

    /// Its source.
    pub fn source(&self) -> &Source {
        &self.source
    }

    /// The fields that some sampled records have in their schemas, and that are not among its columns.
    pub fn omitted_fields(&self) -> Vec<&str> {
        self.gaps.omitted.iter().map(String::as_str).collect()
    }

    /// The names of the fields that are read as text only because they are null in the sample, by their columns.
    pub fn untyped_fields(&self) -> BTreeMap<usize, &str> {
        let mut untyped = BTreeMap::new();
        for (position, (_, _, slot)) in self.source.layout().into_iter().enumerate() {
            if let (Slot::Value(at), Some(fields)) = (slot, &self.source.value.inferred)
                && self.gaps.untyped.contains(&fields[at].0)
            {
                untyped.insert(position, fields[at].0.as_str());
            }
        }
        untyped
    }

    /// Whether a record has numbers in one of the [`untyped_fields`](Self::untyped_fields). It parses the whole record.
    pub fn has_number(record: &RawRecord, field: &str) -> bool {
        record.value.as_ref().is_some_and(|document| inference::has_number(document, field))
    }

    /// The partitions that its topic had when it was declared or sampled.
    pub fn partition_count(&self) -> i32 {
        self.source.partitions
    }

    /// Whether only the last record of each key is a row.
    pub fn is_table(&self) -> bool {
        self.source.kind == SourceKind::Table
    }

    /// The rows of some keys, from the state of the query that writes it. `None` if its topic must be read.
    pub fn look_up(
        &self,
        platform: &dyn Platform,
        columns: &[usize],
        restrictions: &[Restriction],
    ) -> Result<Option<Vec<Vec<Value>>>> {
        let Some(catalog) = &self.catalog else { return Ok(None) };
        // The state lacks the windows that are past their retention.
        if restrictions.is_empty() || self.source.window.is_some() {
            return Ok(None);
        }

        let layout = self.source.layout();
        let slots: Vec<_> = columns.iter().map(|at| layout[*at].2).collect();
        look_up(platform, catalog, &self.source, &slots, &Conditions::of_restrictions(restrictions, &self.source))
    }

    /// The offsets that may have rows within the restrictions.
    pub fn ranges(&self, platform: &dyn Platform, restrictions: &[Restriction]) -> Result<Ranges> {
        // A record of any partition can replace a table's row.
        let restrictions = if self.is_table() { &[] } else { restrictions };
        ranges(platform, &self.source, &Conditions::of_restrictions(restrictions, &self.source), &self.ends)
    }

    /// Starts to fetch some of those ranges.
    pub fn reader<'a>(&'a self, platform: &'a dyn Platform, ranges: Ranges) -> Result<RangeReader<'a>> {
        RangeReader::new(platform, &self.source, ranges, self.began_ms)
    }

    /// What a scan of these columns needs if its records are Debezium's events.
    pub fn change_events<'a>(
        &'a self,
        platform: &'a dyn Platform,
        columns: &[usize],
        ranges: &Ranges,
    ) -> Result<Option<ChangeEvents<'a>>> {
        ChangeEvents::of(platform, &self.source, columns, ranges)
    }

    /// A decoder for the columns at some distinct positions.
    pub fn decoder<'a>(
        &'a self,
        platform: &dyn Platform,
        columns: &[usize],
        restrictions: &[Restriction],
        observer: &'a Observer,
    ) -> Result<Decoder<'a>> {
        let mut source = Source::clone(&self.source);
        if self.needs_all_fields.load(Relaxed) {
            source.value.coverage = Coverage::Records;
        }
        Ok(Decoder {
            topic: &self.source.topic,
            reader: Reader::new(&source, columns, false, &platform.services().registry)?,
            conditions: Conditions::of_restrictions(restrictions, &self.source),
            observer,
        })
    }
}

#[expect(clippy::missing_errors_doc, reason = "each fails if a record is unreadable, and is not skipped")]
impl Decoder<'_> {
    /// Fills cells that are NULL, and returns whether the record has a row. `None` if it is unreadable, and so skipped.
    #[inline]
    pub fn row<'a>(&self, partition: i32, record: &'a RawRecord, cells: &mut [Cell<'a>]) -> Result<Option<bool>> {
        let outcome = self.reader.read_cells(partition, record, cells);
        outcome.map(Some).or_else(|error| self.skip(partition, record, &error).and(Ok(None)))
    }

    /// Bytes that are equal for equal keys. `None` if the key is missing, unreadable or outside the restrictions.
    pub fn key(&self, partition: i32, record: &RawRecord) -> Result<Option<Vec<u8>>> {
        match self.reader.table_key(record) {
            Ok(key) => Ok(key.filter(|key| self.conditions.admit_key(key)).map(|key| identity(&key))),
            Err(error) => self.skip(partition, record, &error).and(Ok(None)),
        }
    }

    /// The rows within the restrictions that `events` has taken care of, once it has had all records of its partitions.
    pub fn complete(&self, events: ChangeEvents<'_>) -> Result<Vec<CompletedRow>> {
        events.complete(&self.conditions)
    }

    fn skip(&self, partition: i32, record: &RawRecord, error: &RecordError) -> Result<()> {
        self.observer.skip(0, self.topic, partition, record.offset, error)
    }
}
