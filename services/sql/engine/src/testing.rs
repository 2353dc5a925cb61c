//! `highwater sql test`: statements in a [`Sandbox`], against their expected output.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use highwater_sql_expr::Value;
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::{Text, compare};
use highwater_sql_syntax::ast::{Role, Statement};
use highwater_sql_syntax::{Error, Result, Type, fail, split};
use highwater_streams_engine::RawRecord;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::records::{Reader, Writer};
use crate::source::{Encoding, Slot, With};
use crate::{NewTopic, Outcome, Output, Platform, Sandbox, Session, Settings, Source};

/// Starts a line of expected output. To SQL it is a comment.
const MARK: &str = "-->";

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

#[derive(Default)]
struct Lines {
    types: Vec<Type>,
    lines: Vec<String>,
}

/// The script with each statement's output in lines that start with `-->`, in the place of those that it had. A test
/// passes if that changes nothing. Push queries start at the beginning.
///
/// # Errors
/// The script cannot be divided into statements.
pub fn transcript(script: &str) -> Result<String> {
    let script = script
        .trim_start_matches('\u{feff}')
        .lines()
        .filter(|it| !it.starts_with(MARK))
        .fold(String::new(), |all, it| all + it + "\n");
    let (sandbox, mut session, mut done, mut copied) =
        (Sandbox::default(), Session::new(Settings::default()), String::new(), 0);
    session.set("auto.offset.reset", Some("earliest"))?;
    for piece in split(&script)? {
        let mut output = Lines::default();
        match session.execute(&sandbox, crate::Piece { line: 1, ..piece }, &[], &mut output) {
            Ok(Outcome::Entity(entity)) if entity.0["@type"] != "currentStatus" => {
                output.lines.push(entity.text());
                output.lines.extend(entity.table().into_iter().flat_map(|(_, rows)| rows).map(|row| row.join(" | ")));
            }
            Ok(Outcome::Entity(_) | Outcome::Rows(_)) => {}
            Err(error) => output.lines.push(format!("error: {error}")),
        }
        let end = (piece.text.as_ptr().addr() - script.as_ptr().addr() + piece.text.len()).max(copied.max(1) - 1);
        let end = script[end..].find('\n').map_or(script.len(), |at| end + at + 1);
        done += &script[std::mem::replace(&mut copied, end)..end];
        output.lines.iter().flat_map(|it| it.lines()).for_each(|line| _ = writeln!(done, "{MARK} {}", line.trim_end()));
    }
    Ok(done + &script[copied..])
}

/// Runs a script, writes the records of `inputs`, and compares each topic of `outputs` with its records. Both are in
/// the JSON of ksqlDB's test runner.
///
/// # Errors
/// A statement fails, a file is malformed, or a record differs.
pub fn check_records(script: &str, inputs: &str, outputs: &str) -> Result<()> {
    let (sandbox, mut session) = (Sandbox::default(), Session::new(Settings::default()));
    for piece in split(script)? {
        if let (_, Statement::Create(create)) = session.parse(piece)?
            && let Ok(with) = With::new(&create.properties)
            && create.query.is_none()
            && with.text("PARTITIONS").is_none()
        {
            let name = with.text("KAFKA_TOPIC").unwrap_or(&create.name.text).to_owned();
            sandbox.create_topic(&NewTopic { name, partitions: 1, replicas: None, configs: Vec::new() })?;
        }
        session.execute(&sandbox, piece, &[], &mut Lines::default())?;
    }
    for (record, number) in records(inputs, "inputs")?.iter().zip(1..) {
        write(&sandbox, record).map_err(|error| Error::new(format_args!("input {number}: {error}")))?;
    }
    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    records(outputs, "outputs")?.into_iter().for_each(|it| by_topic.entry(it.topic.clone()).or_default().push(it));
    by_topic.iter().try_for_each(|(topic, expected)| check_topic(&sandbox, topic, expected))
}

fn records(file: &str, field: &str) -> Result<Vec<Record>> {
    let malformed = |error: &dyn std::fmt::Display| Error::new(format_args!("the file of {field}: {error}"));
    let fields: BTreeMap<String, &RawValue> =
        serde_json::from_str(file.trim_start_matches('\u{feff}')).map_err(|it| malformed(&it))?;
    serde_json::from_str(fields.get(field).ok_or_else(|| malformed(&format_args!("it has no array {field}")))?.get())
        .map_err(|it| malformed(&it))
}

/// That of the query that writes the topic, if there is one.
fn source_of(sandbox: &Sandbox, topic: &str) -> Result<Source> {
    let catalog = sandbox.catalog();
    let found =
        catalog.sources.values().filter(|it| it.topic == topic).min_by_key(|it| catalog.owner(&it.name).is_none());
    found
        .map(|it| Source::clone(it))
        .ok_or_else(|| Error::new(format_args!("no stream or table has the topic {topic}")))
}

/// The columns of a key or a value. One that is not wrapped is written by itself.
fn columns(source: &Source, role: &Role, text: Option<&RawValue>) -> Result<Option<Vec<Value>>> {
    let (Some(text), all) = (text.map(RawValue::get), source.columns_in(role)) else { return Ok(None) };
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
    let (source, text) = (source_of(sandbox, &record.topic)?, record.value.as_deref().map(RawValue::get));
    let raw = match source.value.encoding {
        Encoding::Json => text.map(str::to_owned),
        Encoding::Delimited => text.and_then(|it| serde_json::from_str(it).ok()),
        _ => None,
    };
    let values = if raw.is_some() { None } else { columns(&source, &Role::Value, record.value.as_deref())? };
    let mut key = columns(&source, &Role::Key, record.key.as_deref())?.unwrap_or_default();
    key.extend(record.window.iter().flat_map(|it| [it.start, it.end]).map(Value::Int64));
    let writer = Writer::new(&Source { timestamp: None, ..source.clone() }, &sandbox.services().registry)?;
    let (partition, written) =
        writer.record(key, values, record.timestamp.unwrap_or(0), source.partitions).map_err(Error::new)?;
    sandbox.produce(
        &record.topic,
        vec![(partition, RawRecord { value: raw.map(Into::into).or(written.value), ..written })],
    )
}

fn check_topic(sandbox: &Sandbox, topic: &str, expected: &[Record]) -> Result<()> {
    let (source, found) = (source_of(sandbox, topic)?, sandbox.records(topic));
    let (layout, fields) = (source.layout(), source.columns_in(&Role::Value));
    let positions: Vec<_> = (0..layout.len()).filter(|at| matches!(layout[*at].2, Slot::Value(_))).collect();
    let (reader, key_type) = (
        Reader::new(&source, &positions, false, &sandbox.services().registry)?,
        Type::Struct(source.columns_in(&Role::Key)),
    );
    for ((wanted, record), number) in expected.iter().zip(&found).zip(1..) {
        let mut decoded = reader.read(0, record).map_err(Error::new)?;
        let bounds = decoded.key.split_off(key_type.parts().len());
        let value = |row: Option<Vec<Value>>| row.map_or(Value::Null, Value::Struct);
        let wanted_key =
            columns(&source, &Role::Key, wanted.key.as_deref())?.unwrap_or(vec![Value::Null; decoded.key.len()]);
        let times = |bounds: Option<&Bounds>| bounds.map(|it| vec![Value::Int64(it.start), Value::Int64(it.end)]);
        let parts = [
            ("key", Value::Struct(decoded.key), Value::Struct(wanted_key), key_type.clone()),
            (
                "value",
                value(decoded.row),
                value(columns(&source, &Role::Value, wanted.value.as_deref())?),
                Type::Struct(fields.clone()),
            ),
            (
                "window",
                Value::Array(bounds.clone()),
                Value::Array(times(wanted.window.as_ref()).unwrap_or(bounds)),
                Type::Array(Type::BigInt.into()),
            ),
            (
                "timestamp",
                Value::Int64(record.timestamp),
                Value::Int64(wanted.timestamp.unwrap_or(record.timestamp)),
                Type::BigInt,
            ),
        ];
        if let Some((part, found, wanted, ty)) =
            parts.iter().find(|(_, found, wanted, _)| compare(found, wanted).is_ne())
        {
            let [found, wanted] = [found, wanted].map(|it| json::to_string(it, ty, Times::Numbers));
            fail!("record {number} of {topic} has the {part} {found}, and the file {wanted}");
        }
        let named: BTreeMap<String, &RawValue> =
            wanted.value.as_ref().and_then(|it| serde_json::from_str(it.get()).ok()).unwrap_or_default();
        if let Some(name) =
            named.keys().find(|name| source.value.wraps && !fields.iter().any(|it| it.0.eq_ignore_ascii_case(name)))
        {
            fail!("record {number} of {topic} has no field {name}");
        }
    }
    if found.len() != expected.len() {
        fail!("{topic} has {} records, and the file {}", found.len(), expected.len());
    }
    Ok(())
}

impl Output for Lines {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.types = columns.iter().map(|(_, ty)| ty.clone()).collect();
        let names: Vec<_> = columns.iter().map(|(name, _)| name.as_str()).collect();
        self.lines.extend(names.iter().any(|it| !it.starts_with("KSQL_COL_")).then(|| names.join(" | ")));
        Ok(())
    }

    fn row(&mut self, row: &[Value], is_deletion: bool) -> Result<()> {
        let cell = |(value, ty): (&Value, &Type)| {
            if ty.is_nested() { json::to_string(value, ty, Times::Text) } else { Text(value, ty).to_string() }
        };
        let cells: Vec<_> = row.iter().zip(&self.types).map(cell).collect();
        self.lines.push(cells.join(" | ") + if is_deletion { " (deleted)" } else { "" });
        Ok(())
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        self.lines.push(format!("warning: {message}"));
    }
}
