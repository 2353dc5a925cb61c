//! Our side of `tests/connect/transforms`: reads a case from each line, and prints a line with its results.
//!
//! `Judge.java` does the same with Java's classes, and describes the format.

#![expect(clippy::disallowed_macros, reason = "it is a program, unlike the library")]

use std::error::Error;
use std::io::{self, BufRead};
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::{Schema, Value};
use highwater_connect_api::{
    Access, Config, Data, Header, Origin, Plugin, Predicate, Record, Result, Setup, Side, TopicPartition, Transform,
    Warnings, find_plugin,
};
use highwater_connect_converters::json::{Options, Reader, Writer, java_string};
use highwater_connect_transforms::{predicates, transforms};
use serde_json::{Value as Json, json};

struct Step {
    predicate: Option<Box<dyn Predicate>>,
    transform: Box<dyn Transform>,
}

fn main() -> std::result::Result<(), Box<dyn Error>> {
    for line in io::stdin().lock().lines() {
        let case: Json = serde_json::from_str(&line?)?;
        let results = match items(&case["steps"]).map(step).collect() {
            Ok(steps) => run(steps, &case["records"])?,
            Err(error) => items(&case["records"]).map(|_| json!({ "refused": error.to_string() })).collect(),
        };
        println!("{}", Json::Array(results));
    }
    Ok(())
}

fn step(step: &Json) -> Result<Step> {
    let predicate = step.get("predicate").map(|predicate| create(&predicates(), predicate)).transpose()?;
    Ok(Step { predicate, transform: create(&transforms(), step)? })
}

fn create<T: ?Sized>(plugins: &[Plugin<T>], spec: &Json) -> Result<Box<T>> {
    let class = text(&spec["class"]);
    let plugin = find_plugin(plugins, class, |plugin| &plugin.description).expect("the class exists");
    let properties = serde_json::from_value(spec["config"].clone()).expect("a configuration has strings");
    let config = Config::new(properties, plugin.description.keys)?;
    let side = if class.ends_with("$Key") { Side::Key } else { Side::Value };
    (plugin.create)(&Setup {
        config,
        side,
        access: Arc::new(Access::OPERATOR),
        permit: Default::default(),
        is_trial: false,
        warnings: Warnings::default(),
    })
}

fn run(mut steps: Vec<Step>, records: &Json) -> Result<Vec<Json>> {
    let options = Options { replaces_null_with_default: false, ..Options::default() };
    let mut reader = Reader::new(options);
    let mut writer = Writer::new(options);
    let mut results = Vec::new();
    for record in items(records) {
        let record = read(record, &mut reader)?;
        let first = apply(&mut steps, record.clone());
        let again = apply(&mut steps, record);
        assert_eq!(addresses(&first), addresses(&again), "records of one shape must share their schemas");
        let printed = first.and_then(|record| record.map_or(Ok(Json::Null), |record| print(&record, &mut writer)));
        results.push(printed.unwrap_or_else(|error| json!({ "failed": error.to_string() })));
    }
    Ok(results)
}

fn apply(steps: &mut [Step], mut record: Record) -> Result<Option<Record>> {
    for Step { predicate, transform } in steps {
        if predicate.as_mut().map_or(Ok(true), |predicate| predicate.test(&record))? {
            let Some(changed) = transform.apply(record)? else { return Ok(None) };
            record = changed;
        }
    }
    Ok(Some(record))
}

fn addresses(result: &Result<Option<Record>>) -> Vec<*const Schema> {
    let records = result.iter().flatten();
    let parts = records.flat_map(|record| {
        let headers = record.headers.iter().map(|header| &header.data);
        [&record.key, &record.value].into_iter().chain(headers)
    });
    parts.filter_map(|data| data.schema.as_ref().map(Arc::as_ptr)).collect()
}

fn read(record: &Json, reader: &mut Reader) -> Result<Record> {
    let mut data = |envelope: &Json| reader.read_envelope(text(envelope).as_bytes());
    let topic = text(&record["topic"]);
    let partition = record["partition"].as_i64().map(|number| number as i32);
    let origin = |offset| Origin {
        partition: Arc::new(TopicPartition::new(topic, PartitionIndex(partition.unwrap_or(0)))),
        offset,
    };
    let header = |header: &Json| Ok(Header { key: text(&header[0]).to_owned(), data: data(&header[1])? });
    Ok(Record {
        partition,
        timestamp: record["timestamp"].as_i64(),
        origin: record["offset"].as_i64().map(origin),
        headers: items(&record["headers"]).map(header).collect::<Result<_>>()?,
        ..Record::new(topic.into(), data(&record["key"])?, data(&record["value"])?)
    })
}

fn print(record: &Record, writer: &mut Writer) -> Result<Json> {
    let mut data = |data: &Data| {
        if data.schema.is_none() {
            return Result::Ok(tagged(&data.value));
        }
        let mut envelope = Vec::new();
        writer.write_envelope(data, &mut envelope)?;
        Ok(serde_json::from_slice(&envelope).expect("the converter writes JSON"))
    };
    let headers =
        record.headers.iter().map(|header| Ok(json!([header.key, data(&header.data)?]))).collect::<Result<Vec<_>>>()?;
    Ok(json!({
        "topic": *record.topic, "partition": record.partition, "timestamp": record.timestamp,
        "key": data(&record.key)?, "value": data(&record.value)?, "headers": headers,
    }))
}

/// A value without a schema, with the type of each part.
fn tagged(value: &Value) -> Json {
    let string = |value: &Value| java_string(&Data::schemaless(value.clone())).into_owned();
    match value {
        Value::Null => Json::Null,
        Value::Array(items) => items.iter().map(tagged).collect(),
        Value::Map(entries) => entries.iter().map(|(key, value)| (string(key), tagged(value))).collect(),
        Value::Date(days) => format!("instant {}", i64::from(*days) * 86_400_000).into(),
        Value::Time(ms) => format!("instant {ms}").into(),
        Value::Timestamp(ms) => format!("instant {ms}").into(),
        _ => format!("{} {}", value.kind_name(), string(value)).into(),
    }
}

fn items(array: &Json) -> impl Iterator<Item = &Json> {
    array.as_array().expect("an array").iter()
}

fn text(string: &Json) -> &str {
    string.as_str().expect("a string")
}
