//! Between the records of a source's topic and rows.

use std::sync::Arc;

use bytes::Bytes;
use highwater_client_machine::partition_of_key;
use highwater_serdes::SerdeError;
use highwater_sql_expr::value::{self, is_null};
use highwater_sql_expr::{TimePattern, Value};
use highwater_sql_syntax::ast::Role;
use highwater_sql_syntax::{Error, fail};
use highwater_streams_engine::RawRecord;

use crate::codec::Codec;
use crate::source::{KeyWindow, Slot};
use crate::{Registry, Source};

/// A record's key, value and timestamp.
pub(crate) type Encoded = (Option<Vec<u8>>, Option<Vec<u8>>, i64);

type Result<T> = std::result::Result<T, SerdeError>;

/// Reads the columns that a query uses.
pub(crate) struct Reader {
    key: Codec,
    key_width: usize,
    window: Option<KeyWindow>,
    value: Codec,
    parts: Vec<Part>,
    time: Option<(Part, Option<TimePattern>)>,
}

/// A [`Slot`], with a position among the values in use.
enum Part {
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
    key: Codec,
    key_width: usize,
    window: Option<KeyWindow>,
    value: Codec,
    /// A position among the key's parts and then the values.
    time: Option<(usize, Option<TimePattern>)>,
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
        let wanted = slots.iter().chain(time.iter().map(|(at, _)| &layout[*at].2));
        let mut used: Vec<_> =
            wanted.filter_map(|slot| if let Slot::Value(at) = slot { Some(*at) } else { None }).collect();
        used.sort_unstable();
        used.dedup();
        let part = |slot: Slot<'_>| match slot {
            Slot::Key(at) => Part::Key(at),
            Slot::Value(at) => Part::Value(used.partition_point(|it| *it < at)),
            Slot::Headers => Part::Headers,
            Slot::Header(name) => Part::Header(name.to_owned()),
            Slot::Time => Part::Time,
            Slot::Partition => Part::Partition,
            Slot::Offset => Part::Offset,
        };
        let (parts, time) =
            (slots.into_iter().map(part).collect(), time.map(|(at, pattern)| (part(layout[at].2), pattern)));
        let (key, value) =
            (codec(source, &Role::Key, None, registry)?, codec(source, &Role::Value, Some(used), registry)?);
        Ok(Self { key, key_width: source.columns_in(&Role::Key).len(), window: source.window, value, parts, time })
    }

    pub fn read(&self, partition: i32, record: &RawRecord) -> Result<Decoded> {
        let key = self.key(record.key.as_deref()).map_err(|error| about("key", &error))?;
        let Some(bytes) = &record.value else { return Ok(Decoded { key, row: None, timestamp: record.timestamp }) };
        let mut values = self.value.decode(bytes).map_err(|error| about("value", &error))?;
        let timestamp = match &self.time {
            Some((Part::Key(at), pattern)) => time_of(&key[*at], pattern.as_ref())?,
            Some((Part::Value(at), pattern)) => time_of(&values[*at], pattern.as_ref())?,
            _ => record.timestamp,
        };
        let bytes =
            |it: &Option<Bytes>| it.as_deref().map_or(Value::Null, |it| Value::Bytes(Bytes::copy_from_slice(it)));
        let header = |(name, it): &(String, _)| Value::Struct(vec![Value::String(name.clone()), bytes(it)]);
        let row = self.parts.iter().map(|part| match part {
            Part::Key(at) => key[*at].clone(),
            Part::Value(at) => std::mem::replace(&mut values[*at], Value::Null),
            Part::Headers => Value::Array(record.headers.iter().map(header).collect()),
            Part::Header(wanted) => {
                record.headers.iter().rfind(|(name, _)| name == wanted).map_or(Value::Null, |(_, it)| bytes(it))
            }
            Part::Time => Value::Int64(timestamp),
            Part::Partition => Value::Int32(partition),
            Part::Offset => Value::Int64(record.offset),
        });
        Ok(Decoded { row: Some(row.collect()), key, timestamp })
    }

    pub fn key(&self, bytes: Option<&[u8]>) -> Result<Vec<Value>> {
        let Some(mut bytes) = bytes else {
            return Ok(vec![Value::Null; self.key_width + self.window.map_or(0, |_| 2)]);
        };
        let mut take_time = || {
            let (rest, time) = bytes.split_last_chunk().ok_or_else(|| SerdeError::new("it has no window"))?;
            bytes = rest;
            Ok::<_, SerdeError>(i64::from_be_bytes(*time))
        };
        let bounds = match self.window {
            Some(KeyWindow::Tumbling { size } | KeyWindow::Hopping { size }) => {
                Some(take_time().map(|it| [it, it.saturating_add(size)])?)
            }
            Some(KeyWindow::Session) => Some([take_time()?, take_time()?]),
            None => None,
        };
        let mut key = self.key.decode(bytes)?;
        key.extend(bounds.into_iter().flatten().map(Value::Int64));
        Ok(key)
    }
}

impl Writer {
    pub fn new(source: &Source, registry: &Arc<dyn Registry>) -> crate::Result<Self> {
        let (layout, key_parts) = (source.layout(), source.key_types().len());
        let time = source.time_column()?.and_then(|(at, pattern)| match layout[at].2 {
            Slot::Key(at) => Some((at, pattern)),
            Slot::Value(at) => Some((key_parts + at, pattern)),
            Slot::Headers | Slot::Header(_) | Slot::Time | Slot::Partition | Slot::Offset => None,
        });
        let (key, value) = (codec(source, &Role::Key, None, registry)?, codec(source, &Role::Value, None, registry)?);
        Ok(Self { key, key_width: source.columns_in(&Role::Key).len(), window: source.window, value, time })
    }

    pub fn register(&self) -> crate::Result<()> {
        self.key.register().and_then(|()| self.value.register()).map_err(Error::new)
    }

    /// `key` ends in the bounds of its window. Without `values` it is a tombstone.
    pub fn write(&self, key: Vec<Value>, values: Option<Vec<Value>>, timestamp: i64) -> Result<Encoded> {
        let time = self.time.as_ref().zip(values.as_ref()).and_then(|((at, pattern), values)| {
            key.iter().chain(values).nth(*at).map(|it| time_of(it, pattern.as_ref()))
        });
        let timestamp = time.transpose()?.unwrap_or(timestamp);
        let value = values.map(|it| self.value.encode(it)).transpose().map_err(|error| about("value", &error))?;
        Ok((self.key(key).map_err(|error| about("key", &error))?, value.flatten(), timestamp))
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
        let partition = key
            .as_ref()
            .map_or(0, |key| partition_of_key(&key[..key.len() - self.window_bytes()], partitions as usize));
        Ok((
            partition as i32,
            RawRecord { timestamp, key: key.map(Bytes::from), value: value.map(Bytes::from), ..RawRecord::default() },
        ))
    }

    /// The bytes at the end of a key that do not count for its partition.
    pub fn window_bytes(&self) -> usize {
        self.window.map_or(0, |window| if window == KeyWindow::Session { 16 } else { 8 })
    }

    fn key(&self, mut key: Vec<Value>) -> Result<Option<Vec<u8>>> {
        let bounds = key.split_off(self.key_width.min(key.len()));
        if key.iter().all(is_null) {
            return Ok(None);
        }
        let times = bounds
            .iter()
            .take(self.window_bytes() / 8)
            .rev()
            .flat_map(|it| value::integer(it).unwrap_or(0).to_be_bytes());
        Ok(self.key.encode(key)?.map(|bytes| bytes.into_iter().chain(times).collect()))
    }
}

fn codec(source: &Source, role: &Role, used: Option<Vec<usize>>, registry: &Arc<dyn Registry>) -> crate::Result<Codec> {
    let (columns, (format, part)) =
        (source.columns_in(role), if *role == Role::Key { (&source.key, "key") } else { (&source.value, "value") });
    let used = used.unwrap_or_else(|| (0..columns.len()).collect());
    Codec::new(format, &columns, used, format!("{}-{part}", source.topic), registry)
        .map_err(|error| Error::new(format_args!("the {part} of {}: {error}", source.name)))
}

fn time_of(value: &Value, pattern: Option<&TimePattern>) -> Result<i64> {
    let time = match (value, pattern) {
        (Value::String(text), Some(pattern)) => Some(pattern.parse(text).map_err(SerdeError::new)?),
        (other, _) => value::integer(other),
    };
    time.filter(|it| *it >= 0).ok_or_else(|| SerdeError::new("its TIMESTAMP column is NULL or negative"))
}

fn about(part: &str, error: &SerdeError) -> SerdeError {
    let message = format!("the {part}: {error}");
    if error.is_transient() { SerdeError::transient(message) } else { SerdeError::new(message) }
}
