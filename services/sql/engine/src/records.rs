//! Between the records of a source's topic and rows.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use highwater_client_machine::partition_of_key;
use highwater_serdes::SerdeError;
use highwater_sql_expr::json::Cell;
use highwater_sql_expr::value::{self, is_null};
use highwater_sql_expr::{DateFormat, Value};
use highwater_sql_syntax::ast::{Role, SourceKind};
use highwater_sql_syntax::{Error, fail};
use highwater_streams_engine::RawRecord;

use crate::codec::Codec;
use crate::codec::debezium::{self, ColumnNames, Presence};
use crate::selection::Selection;
use crate::source::{KeyWindow, Part, Slot};
use crate::{Registry, Source};

/// A record's key, value and timestamp.
pub(crate) type Encoded = (Option<Vec<u8>>, Option<Vec<u8>>, i64);

type Result<T, E = RecordError> = std::result::Result<T, E>;

/// Why a record cannot be read or written.
#[derive(Debug)]
pub(crate) struct RecordError {
    /// `None` if the error is about the record's time.
    pub part: Option<Part>,
    cause: SerdeError,
    /// Whether the record is well-formed, and the columns that were inferred from others are wrong.
    refutes_inference: bool,
}

/// Reads the columns that a query uses.
pub(crate) struct Reader {
    key: Codec,
    key_width: usize,
    window: Option<KeyWindow>,
    value: Codec,
    /// If `value` decodes Debezium's events, the table's columns.
    debezium_columns: Option<Arc<ColumnNames>>,
    fields: Vec<Field>,
    /// Stands for `fields` if all of them are in the value.
    selection: Option<Selection>,
    /// Whether a row is exactly the values in use, in their order.
    is_plain: bool,
    time: Option<(Field, Option<DateFormat>)>,
}

/// A [`Slot`], with a position among the values in use.
enum Field {
    Key(usize),
    Value(usize),
    Headers,
    Header(String),
    Time,
    Partition,
    Offset,
}

pub(crate) struct Decoded {
    /// The key's columns, and the bounds of its window.
    pub key: Vec<Value>,
    /// `None` if the record's value is null.
    pub row: Option<Vec<Value>>,
    pub timestamp: i64,
}

/// Writes all columns.
pub(crate) struct Writer {
    is_table: bool,
    key: Codec,
    key_width: usize,
    window: Option<KeyWindow>,
    value: Codec,
    /// A position among the key's parts and then the values.
    time: Option<(usize, Option<DateFormat>)>,
}

impl Reader {
    /// `columns` are distinct positions in the source's layout. Without `needs_time`, records keep their own
    /// timestamps.
    pub fn new(
        source: &Source,
        columns: &[usize],
        needs_time: bool,
        registry: &Arc<dyn Registry>,
    ) -> crate::Result<Self> {
        let layout = source.layout();
        let Some(slots) = columns.iter().map(|at| Some(layout.get(*at)?.2)).collect::<Option<Vec<_>>>() else {
            fail!("the plan reads a column that {} does not have", source.name)
        };
        let time = source.time_column()?.filter(|_| needs_time || slots.contains(&Slot::Time));

        let mut used = Vec::new();
        for slot in slots.iter().chain(time.iter().map(|(at, _)| &layout[*at].2)) {
            if let Slot::Value(at) = slot {
                used.push(*at);
            }
        }
        used.sort_unstable();
        used.dedup();

        let fields: Vec<_> = slots.into_iter().map(|slot| Field::of(slot, &used)).collect();
        let in_value = |field: &Field| if let Field::Value(at) = field { Some(*at) } else { None };
        let positions: Option<Vec<_>> = fields.iter().map(in_value).collect();

        let is_debezium = source.value.encoding.is_debezium();
        let value = if is_debezium {
            Codec::new(&debezium::events_of(source, &used), Part::Value, None, registry)
        } else {
            Codec::new(source, Part::Value, Some(&used), registry)
        };

        Ok(Self {
            key: Codec::new(source, Part::Key, None, registry)?,
            key_width: source.columns_in(&Role::Key).len(),
            window: source.window,
            value: value?,
            debezium_columns: is_debezium.then(|| Arc::new(ColumnNames::of(source, &used))),
            fields,
            selection: positions.as_deref().and_then(Selection::new),
            is_plain: !is_debezium && time.is_none() && positions.is_some_and(|positions| positions.is_sorted()),
            time: time.map(|(at, pattern)| (Field::of(layout[at].2, &used), pattern)),
        })
    }

    #[inline]
    pub fn read(&self, partition: i32, record: &RawRecord) -> Result<Decoded> {
        if has_connector_config(record) {
            return Err(RecordError::new(Some(Part::Value), SerdeError::new("it has Connect's secrets")));
        }

        let key = if self.has_key() { self.key(record.key.as_deref())? } else { Vec::new() };
        let Some(mut values) = self.values(record)? else {
            return Ok(Decoded { key, row: None, timestamp: record.timestamp });
        };

        let timestamp = match &self.time {
            Some((Field::Key(at), pattern)) => time_of(&key[*at], pattern.as_ref())?,
            Some((Field::Value(at), pattern)) => time_of(&values[*at], pattern.as_ref())?,
            _ => record.timestamp,
        };

        if let Some(selection) = &self.selection {
            selection.apply(&mut values);
            return Ok(Decoded { row: Some(values), key, timestamp });
        }

        let row = self.fields.iter().map(|field| match field {
            Field::Key(at) => key[*at].clone(),
            Field::Value(at) => std::mem::replace(&mut values[*at], Value::Null),
            Field::Headers => all_headers(record),
            Field::Header(name) => last_header(record, name),
            Field::Time => Value::Int64(timestamp),
            Field::Partition => Value::Int32(partition),
            Field::Offset => Value::Int64(record.offset),
        });
        Ok(Decoded { row: Some(row.collect()), key, timestamp })
    }

    /// Like [`read`](Self::read), but plain JSON needs no allocation. The cells must be NULL, and stay so unless the
    /// result is true.
    pub fn read_cells<'a>(&self, partition: i32, record: &'a RawRecord, cells: &mut [Cell<'a>]) -> Result<bool> {
        if self.is_plain
            && let Some(bytes) = &record.value
            && let Some(reader) = self.value.flat_reader_for(bytes)
        {
            if self.has_key() {
                self.key(record.key.as_deref())?;
            }
            if reader.visit(bytes, |position, cell| cells[position] = cell).is_some() {
                return Ok(true);
            }
            cells.fill_with(Cell::default);
        }

        let Some(row) = self.read(partition, record)?.row else { return Ok(false) };
        for (cell, value) in cells.iter_mut().zip(row) {
            *cell = Cell::Owned(value);
        }
        Ok(true)
    }

    /// The value's columns in use, or `None` for a deletion.
    #[inline]
    fn values(&self, record: &RawRecord) -> Result<Option<Vec<Value>>> {
        let Some(bytes) = &record.value else { return Ok(None) };
        let values = decode(&self.value, Part::Value, bytes)?;
        let Some(columns) = &self.debezium_columns else { return Ok(Some(values)) };
        debezium::row_after(values, columns.used.len(), self.value.has_schema(bytes))
            .map_err(|cause| RecordError::new(Some(Part::Value), cause))
    }

    /// Whether a record is one of Debezium's truncations, which [`read`](Self::read) rejects.
    #[inline]
    pub fn is_truncation(&self, record: &RawRecord) -> bool {
        let event = record.value.as_ref().filter(|_| self.debezium_columns.is_some() && record.key.is_none());
        event.is_some_and(|bytes| self.value.decode(bytes).is_ok_and(|event| debezium::is_truncation(&event)))
    }

    /// Which columns one of Debezium's events with this row has, if it says so.
    pub fn presence(&self, record: &RawRecord, row: &[Value]) -> Option<Presence> {
        Presence::of(self.debezium_columns.as_ref()?, &self.value, record.value.as_ref()?, row)
    }

    fn has_key(&self) -> bool {
        self.key_width > 0 || self.window.is_some()
    }

    /// The key of a table's record. Only a deletion may have none: this fails for a row, and for Debezium's truncation.
    pub fn table_key(&self, record: &RawRecord) -> Result<Option<Vec<Value>>> {
        let key = self.key(record.key.as_deref())?;
        if !key.iter().all(is_null) || self.has_null_group(record) {
            return Ok(Some(key));
        }
        if self.debezium_columns.is_some() {
            self.values(record)?;
        }
        check_keyless(record).map(|()| None)
    }

    /// For a table's record whose key's columns are all NULL: whether it is the row for NULL, or just lacks a key.
    pub fn has_null_group(&self, record: &RawRecord) -> bool {
        self.debezium_columns.is_none() && record.key.as_ref().is_some_and(|bytes| self.key.spells_null(bytes))
    }

    /// The key's columns, and the bounds of its window.
    pub fn key(&self, bytes: Option<&[u8]>) -> Result<Vec<Value>> {
        let Some(mut bytes) = bytes else {
            return Ok(vec![Value::Null; self.key_width + self.window.map_or(0, |_| 2)]);
        };

        // Rows whose keys differ only in a field without a column would be merged.
        if self.debezium_columns.is_some() {
            self.key.check_fields(bytes).map_err(|cause| RecordError::new(Some(Part::Key), cause))?;
        }

        let bounds = match self.window {
            Some(KeyWindow::Tumbling { size } | KeyWindow::Hopping { size }) => {
                let start = split_off_time(&mut bytes)?;
                Some([start, start.saturating_add(size)])
            }
            Some(KeyWindow::Session) => Some([split_off_time(&mut bytes)?, split_off_time(&mut bytes)?]),
            None => None,
        };

        let mut key = decode(&self.key, Part::Key, bytes)?;
        key.extend(bounds.into_iter().flatten().map(Value::Int64));
        Ok(key)
    }
}

impl Field {
    /// `used` has the positions of the value's columns in use, in order.
    fn of(slot: Slot<'_>, used: &[usize]) -> Self {
        match slot {
            Slot::Key(at) => Self::Key(at),
            Slot::Value(at) => Self::Value(used.partition_point(|position| *position < at)),
            Slot::Headers => Self::Headers,
            Slot::Header(name) => Self::Header(name.to_owned()),
            Slot::Time => Self::Time,
            Slot::Partition => Self::Partition,
            Slot::Offset => Self::Offset,
        }
    }
}

impl Writer {
    pub fn new(source: &Source, registry: &Arc<dyn Registry>) -> crate::Result<Self> {
        let time = source.time_column()?.and_then(|(at, pattern)| match source.layout()[at].2 {
            Slot::Key(at) => Some((at, pattern)),
            Slot::Value(at) => Some((source.key_types().len() + at, pattern)),
            Slot::Headers | Slot::Header(_) | Slot::Time | Slot::Partition | Slot::Offset => None,
        });

        let key = Codec::new(source, Part::Key, None, registry)?;
        let value = Codec::new(source, Part::Value, None, registry)?;
        let is_table = source.kind == SourceKind::Table;
        Ok(Self { is_table, key, key_width: source.columns_in(&Role::Key).len(), window: source.window, value, time })
    }

    pub fn register(&self) -> crate::Result<()> {
        self.key.register().map_err(Error::new)?;
        self.value.register().map_err(Error::new)
    }

    /// `key` ends in the bounds of its window. Without `values` it is a tombstone.
    pub fn write(&self, key: Vec<Value>, values: Option<Vec<Value>>, mut timestamp: i64) -> Result<Encoded> {
        if let Some((at, pattern)) = &self.time
            && let Some(values) = &values
            && let Some(column) = key.iter().chain(values).nth(*at)
        {
            timestamp = time_of(column, pattern.as_ref())?;
        }

        let value = values.map_or(Ok(None), |values| self.value.encode(values));
        let value = value.map_err(|cause| RecordError::new(Some(Part::Value), cause))?;
        let key = self.key(key).map_err(|cause| RecordError::new(Some(Part::Key), cause))?;
        Ok((key, value, timestamp))
    }

    /// A record for a producer, and its partition among `partitions`.
    pub fn record(
        &self,
        key: Vec<Value>,
        values: Option<Vec<Value>>,
        timestamp: i64,
        partitions: i32,
    ) -> Result<(i32, RawRecord)> {
        let (key, value, timestamp) = self.write(key, values, timestamp)?;
        let hashed = key.as_ref().map(|key| &key[..key.len() - self.window_bytes()]);
        let partition = hashed.map_or(0, |key| partition_of_key(key, partitions as usize));

        let record =
            RawRecord { timestamp, key: key.map(Bytes::from), value: value.map(Bytes::from), ..RawRecord::default() };
        Ok((partition as i32, record))
    }

    /// The bytes at the end of a key that do not count for its partition.
    pub fn window_bytes(&self) -> usize {
        self.window.map_or(0, |window| if window == KeyWindow::Session { 16 } else { 8 })
    }

    fn key(&self, mut key: Vec<Value>) -> Result<Option<Vec<u8>>, SerdeError> {
        let bounds = key.split_off(self.key_width.min(key.len()));
        let is_of_group = self.is_table || !bounds.iter().all(is_null);
        if key.is_empty() || !is_of_group && key.iter().all(is_null) {
            return Ok(None);
        }
        // Both zeros are one key, so they belong in one partition.
        if let [Value::Float64(number)] = &mut key[..] {
            *number += 0.0;
        }

        let mut bytes = if is_of_group && key.iter().any(is_null) {
            self.key.encode_key_with_null(key)?
        } else {
            self.key.encode(key)?.unwrap_or_default()
        };
        // A session's key ends in its end and then its start. Other windows have only their start.
        for bound in bounds.iter().take(self.window_bytes() / 8).rev() {
            bytes.extend(value::integer(bound).unwrap_or(0).to_be_bytes());
        }
        Ok(Some(bytes))
    }
}

/// Fails for a table's record without a key, unless it is a deletion, which has no row to delete.
pub(crate) fn check_keyless(record: &RawRecord) -> Result<()> {
    if record.value.is_none() {
        return Ok(());
    }
    Err(RecordError::new(Some(Part::Key), SerdeError::new("it is NULL, and a table's row needs one")))
}

impl RecordError {
    pub fn new(part: Option<Part>, cause: SerdeError) -> Self {
        Self { part, cause, refutes_inference: false }
    }

    /// Whether the record itself is at fault, so that a query may go on without it.
    pub fn is_skippable(&self) -> bool {
        !self.cause.is_transient() && !self.refutes_inference
    }

    /// As the error of a statement, with the place of the record.
    pub fn at(&self, topic: &str, partition: i32, offset: i64) -> highwater_sql_syntax::Error {
        use highwater_sql_syntax::{Error, ErrorKind};

        let kind = if self.is_skippable() { ErrorKind::Unreadable } else { ErrorKind::Failed };
        Error { kind, ..Error::new(format_args!("offset {offset} of {topic}-{partition}: {self}")) }
    }
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(part) = self.part {
            write!(f, "the {}: ", part.name())?;
        }
        write!(f, "{}", self.cause)?;
        if self.refutes_inference {
            f.write_str(". The columns were inferred from the topic's last records: declare them with CREATE STREAM")?;
        }
        Ok(())
    }
}

impl From<RecordError> for SerdeError {
    fn from(error: RecordError) -> Self {
        if error.cause.is_transient() { Self::transient(error) } else { Self::new(error) }
    }
}

#[inline]
fn decode(codec: &Codec, part: Part, bytes: &[u8]) -> Result<Vec<Value>> {
    codec.decode(bytes).map_err(|cause| RecordError {
        part: Some(part),
        cause,
        refutes_inference: codec.is_refuted_by(bytes),
    })
}

/// Takes a bound of a window from the end of a key.
fn split_off_time(key: &mut &[u8]) -> Result<i64> {
    let Some((rest, time)) = key.split_last_chunk() else {
        return Err(RecordError::new(Some(Part::Key), SerdeError::new("it has no window")));
    };
    *key = rest;
    Ok(i64::from_be_bytes(*time))
}

#[inline]
fn time_of(value: &Value, pattern: Option<&DateFormat>) -> Result<i64> {
    let invalid = |why: &str| RecordError::new(None, SerdeError::new(why));
    let time = match (value, pattern) {
        (Value::String(text), Some(pattern)) => {
            Some(pattern.parse(text).map_err(|error| invalid(&format!("'{text:.60}': {error}")))?)
        }
        (other, _) => value::integer(other),
    };
    time.filter(|time| *time >= 0).ok_or_else(|| invalid("its TIMESTAMP column is NULL or negative"))
}

fn all_headers(record: &RawRecord) -> Value {
    let headers = record.headers.iter().map(|(name, value)| vec![Value::String(name.clone()), copy(value.as_deref())]);
    Value::Array(headers.map(Value::Struct).collect())
}

fn last_header(record: &RawRecord, wanted: &str) -> Value {
    copy(record.headers.iter().rfind(|(name, _)| name == wanted).and_then(|(_, value)| value.as_deref()))
}

/// A value that does not keep its whole fetch in memory.
fn copy(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| Value::Bytes(Bytes::copy_from_slice(bytes)))
}

/// Whether a record is a configuration as Connect stores it. Its topic can have any name.
pub fn has_connector_config(record: &RawRecord) -> bool {
    const CLASS: &[u8] = b".class\"";
    let Some((key, value)) = record.key.as_ref().zip(record.value.as_ref()) else { return false };
    let has_its_key = key.starts_with(b"connector-") || key.starts_with(b"task-");
    if !has_its_key || !value.windows(CLASS.len()).any(|bytes| bytes == CLASS) {
        return false;
    }
    let value: serde_json::Value = serde_json::from_slice(value).unwrap_or_default();
    ["connector.class", "task.class"].iter().any(|class| value["properties"].get(class).is_some())
}
