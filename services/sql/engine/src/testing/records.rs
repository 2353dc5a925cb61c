//! Runs a script over the files of ksqlDB's test runner.

use std::collections::BTreeMap;

use highwater_sql_expr::Value;
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::compare;
use highwater_sql_syntax::ast::{Role, Statement};
use highwater_sql_syntax::{Error, Result, Type, fail, split};
use highwater_streams_engine::RawRecord;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::records::{Reader, Writer};
use crate::source::{Encoding, Slot, With};
use crate::{Discard, NewTopic, Platform, Sandbox, Session, Source};

/// A record in the files of ksqlDB's test runner.
#[derive(Deserialize)]
struct Record {
    topic: String,
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    timestamp: Option<i64>,
    window: Option<Bounds>,
}

#[derive(Deserialize)]
struct Bounds {
    start: i64,
    end: i64,
}

/// Runs a script, writes the records of `inputs`, and compares each topic of `outputs` with its records. Both are in
/// the JSON of ksqlDB's test runner.
///
/// # Errors
/// A statement fails, a file is malformed, or a record differs.
pub fn check_records(session: Session, script: &str, inputs: &str, outputs: &str) -> Result<()> {
    let sandbox = Sandbox::default();
    run_script(session, &sandbox, script)?;
    for (record, number) in records(inputs, "inputs")?.iter().zip(1..) {
        write(&sandbox, record).map_err(|error| Error::new(format_args!("input {number}: {error}")))?;
        if let Some(stop) = sandbox.take_stops().first() {
            fail!("input {number}: {stop}");
        }
    }

    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for record in records(outputs, "outputs")? {
        by_topic.entry(record.topic.clone()).or_default().push(record);
    }
    for (topic, expected) in &by_topic {
        check_topic(&sandbox, topic, expected)?;
    }
    Ok(())
}

/// Also creates the topics that the script takes to exist.
fn run_script(mut session: Session, sandbox: &Sandbox, script: &str) -> Result<()> {
    for piece in split(script)? {
        if let (_, Statement::Create(create)) = session.parse(piece)?
            && let Ok(with) = With::new(&create.properties)
            && create.query.is_none()
            && with.text("PARTITIONS").is_none()
        {
            let name = with.text("KAFKA_TOPIC").unwrap_or(&create.name.text).to_owned();
            sandbox.create_topic(&NewTopic { name, partitions: 1, replicas: None, configs: Vec::new() })?;
        }
        session.execute(sandbox, piece, &[], &mut Discard(None))?;
    }
    Ok(())
}

fn records(file: &str, field: &str) -> Result<Vec<Record>> {
    let malformed = |error: &dyn std::fmt::Display| Error::new(format_args!("the file of {field}: {error}"));
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(file).map_err(|error| malformed(&error))?;
    let array = fields.get(field).ok_or_else(|| malformed(&format_args!("it has no array {field}")))?;
    serde_json::from_str(array.get()).map_err(|error| malformed(&error))
}

/// A stream or table over this topic, preferably one that a query has created.
fn source_of(sandbox: &Sandbox, topic: &str) -> Result<Source> {
    let catalog = sandbox.catalog();
    let sources = catalog.sources.values().filter(|source| source.topic == topic);
    match sources.min_by_key(|source| catalog.creating_query(&source.name).is_none()) {
        Some(source) => Ok(Source::clone(source)),
        None => fail!("no stream or table has the topic {topic}"),
    }
}

/// The columns of a key or a value. One that is not wrapped is written by itself.
fn columns(source: &Source, role: &Role, text: Option<&RawValue>) -> Result<Option<Vec<Value>>> {
    let Some(text) = text.map(RawValue::get) else { return Ok(None) };
    let all = source.columns_in(role);

    let is_single = *role == Role::Key || !source.value.wraps || source.value.encoding == Encoding::Kafka;
    Ok(Some(match &all[..] {
        [] => Vec::new(),
        [(_, ty)] if is_single => vec![json::read(text.as_bytes(), ty)?],
        _ if let Value::Struct(values) = json::read(text.as_bytes(), &Type::Struct(all.clone()))? => values,
        _ => return Ok(None),
    }))
}

/// JSON and delimited text are written as they are, so that an input may be unreadable.
fn write(sandbox: &Sandbox, record: &Record) -> Result<()> {
    let source = source_of(sandbox, &record.topic)?;
    let text = record.value.as_deref().map(RawValue::get);
    let raw = match source.value.encoding {
        Encoding::Json => text.map(str::to_owned),
        Encoding::Delimited => text.and_then(|text| serde_json::from_str(text).ok()),
        _ => None,
    };

    let values = if raw.is_some() { None } else { columns(&source, &Role::Value, record.value.as_deref())? };
    let mut key = columns(&source, &Role::Key, record.key.as_deref())?.unwrap_or_default();
    key.extend(record.window.iter().flat_map(|window| [window.start, window.end]).map(Value::Int64));

    let writer = Writer::new(&Source { timestamp: None, ..source.clone() }, &sandbox.services().registry)?;
    let (partition, written) =
        writer.record(key, values, record.timestamp.unwrap_or(0), source.partitions).map_err(Error::new)?;
    sandbox.produce(
        &record.topic,
        vec![(partition, RawRecord { value: raw.map(Into::into).or(written.value), ..written })],
    )
}

fn check_topic(sandbox: &Sandbox, topic: &str, expected: &[Record]) -> Result<()> {
    let source = source_of(sandbox, topic)?;
    let layout = source.layout();
    let positions: Vec<_> = (0..layout.len()).filter(|at| matches!(layout[*at].2, Slot::Value(_))).collect();
    let reader = Reader::new(&source, &positions, false, &sandbox.services().registry)?;

    let found = sandbox.records(topic);
    for ((wanted, record), number) in expected.iter().zip(&found).zip(1..) {
        if let Some(difference) = first_difference(&source, &reader, record, wanted)? {
            fail!("record {number} of {topic} has {difference}");
        }
        if let Some(name) = unknown_field(&source, wanted) {
            fail!("record {number} of {topic} has no field {name}");
        }
    }

    if found.len() != expected.len() {
        fail!("{topic} has {} records, and the file {}", found.len(), expected.len());
    }
    Ok(())
}

/// The window and the timestamp count only if the file has them.
fn first_difference(source: &Source, reader: &Reader, record: &RawRecord, wanted: &Record) -> Result<Option<String>> {
    let mut decoded = reader.read(0, record).map_err(Error::new)?;
    let key_columns = source.columns_in(&Role::Key);
    let bounds = Value::Array(decoded.key.split_off(key_columns.len()));

    let wanted_key = columns(source, &Role::Key, wanted.key.as_deref())?;
    let wanted_key = Value::Struct(wanted_key.unwrap_or(vec![Value::Null; key_columns.len()]));
    let key = difference("key", &Value::Struct(decoded.key), &wanted_key, &Type::Struct(key_columns));

    let row = decoded.row.map_or(Value::Null, Value::Struct);
    let wanted_row = columns(source, &Role::Value, wanted.value.as_deref())?.map_or(Value::Null, Value::Struct);
    let value = difference("value", &row, &wanted_row, &Type::Struct(source.columns_in(&Role::Value)));

    let window = wanted.window.as_ref().and_then(|window| {
        let wanted = Value::Array(vec![Value::Int64(window.start), Value::Int64(window.end)]);
        difference("window", &bounds, &wanted, &Type::Array(Type::BigInt.into()))
    });
    let wanted_time = Value::Int64(wanted.timestamp.unwrap_or(record.timestamp));
    let time = difference("timestamp", &Value::Int64(record.timestamp), &wanted_time, &Type::BigInt);
    Ok(key.or(value).or(window).or(time))
}

fn difference(part: &str, found: &Value, wanted: &Value, ty: &Type) -> Option<String> {
    let text = |value| json::to_string(value, ty, Times::Numbers);
    compare(found, wanted).is_ne().then(|| format!("the {part} {}, and the file {}", text(found), text(wanted)))
}

/// A field of an expected value that the source has no column for.
fn unknown_field(source: &Source, wanted: &Record) -> Option<String> {
    let value = wanted.value.as_ref().filter(|_| source.value.wraps)?;
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(value.get()).ok()?;
    let columns = source.columns_in(&Role::Value);
    fields.into_keys().find(|field| !columns.iter().any(|(name, _)| name.eq_ignore_ascii_case(field)))
}
