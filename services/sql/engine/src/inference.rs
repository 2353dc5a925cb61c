//! What can be queried without a declaration: a topic, whose columns are inferred, and the information schema.

use std::collections::BTreeMap;

use highwater_client_machine::Position;
use highwater_formats::SchemaType;
use highwater_formats::connect::{Decoding, Options};
use highwater_formats::framing::SchemaRef;
use highwater_formats::json::Json;
use highwater_sql_expr::{Expr, Value, common_type};
use highwater_sql_syntax::ast::{Name, Role};
use highwater_sql_syntax::{Error, Result, Type, fail};
use highwater_streams_engine::RawRecord;

use crate::source::{COLUMNS_MAX, Column, Encoding, Format, ROWOFFSET, ROWPARTITION, ROWTIME};
use crate::{Catalog, Columns, Platform, Polled, Registry, Source, catalog, codec};

/// The records that columns are inferred from, the partitions that they are taken from, and the fetches that this may
/// wait for.
const SAMPLE_RECORDS: i64 = 1000;
const SAMPLE_PARTITIONS: usize = 8;
const SAMPLE_POLLS_MAX: usize = 100;
/// What is deeper stays JSON text.
const DEPTH_MAX: usize = 8;
const KEY: &str = "ROWKEY";
const VALUE: &str = "ROWVAL";

/// A stream over the topic of this name, if there is one. Its columns come from the registry, or from its last records.
pub(crate) fn of_topic(platform: &dyn Platform, name: &Name) -> Result<Option<Source>> {
    let topics: BTreeMap<_, _> =
        platform.topics(None)?.into_iter().map(|(name, info)| (name.clone(), (name, info))).collect();
    let Ok((topic, info)) = catalog::find(&topics, name, "topic") else { return Ok(None) };
    let (sample, mut source) =
        (sample(platform, topic, info.partitions)?, Source::new(&name.text, topic, info.partitions));
    let values: Vec<_> = sample.iter().filter_map(|it| it.value.as_deref()).collect();
    let schema = values.last().and_then(|it| SchemaRef::split(it).ok()).map(|(schema, _)| schema);
    let documents: Vec<_> = values
        .iter()
        .filter_map(|it| Json::parse(str::from_utf8(it).ok()?.trim_start_matches('\u{feff}')).ok())
        .collect();
    let objects = documents.iter().filter(|it| it.as_object().is_some());
    let columns = match (
        schema.map(|it| of_schema(&*platform.services().registry, it, VALUE, false)),
        objects.map(|it| of_json(it, 0)).reduce(widen),
    ) {
        (Some(Ok((format, columns))), _) => (source.value = format, columns).1,
        (_, Some(Type::Struct(fields))) if !fields.is_empty() => {
            fields.into_iter().map(|(name, ty)| (name, settled(&ty))).collect()
        }
        _ => (source.value.encoding = Encoding::Kafka, vec![(VALUE.to_owned(), text_or_bytes(values))]).1,
    };
    let keys: Vec<_> = sample.iter().filter_map(|it| it.key.as_deref()).collect();
    let key = (!keys.is_empty()).then(|| Column { name: KEY.to_owned(), ty: text_or_bytes(keys), role: Role::Key });
    let columns = columns.into_iter().filter(|(name, _)| ![KEY, ROWTIME, ROWPARTITION, ROWOFFSET].contains(&&**name));
    source.columns = key.into_iter().chain(columns.map(|(name, ty)| Column { name, ty, role: Role::Value })).collect();
    Ok(Some(source))
}

/// The format and the columns of a registered schema.
pub(crate) fn of_schema(
    registry: &dyn Registry,
    schema: SchemaRef,
    single_name: &str,
    keeps_case: bool,
) -> Result<(Format, Columns)> {
    let parsed = registry.schema(schema).map_err(Error::new)?;
    let decoding = Decoding::new(&parsed, &[0], Options::default()).map_err(Error::new)?;
    let (columns, wraps) = codec::columns_of(decoding.schema(), single_name, keeps_case);
    let encoding = match parsed.kind() {
        SchemaType::Avro => Encoding::Avro,
        SchemaType::Protobuf => Encoding::Protobuf,
        SchemaType::Json => Encoding::JsonSr,
    };
    Ok((Format::new(encoding, wraps), columns))
}

fn sample(platform: &dyn Platform, topic: &str, partitions: i32) -> Result<Vec<RawRecord>> {
    let partitions: Vec<_> = (0..partitions).collect();
    let (starts, ends) = (
        platform.offsets(topic, &partitions, Position::Earliest)?,
        platform.offsets(topic, &partitions, Position::Latest)?,
    );
    let filled =
        partitions.into_iter().zip(starts).zip(ends).filter(|((_, start), end)| start < end).take(SAMPLE_PARTITIONS);
    let (starts, mut ends): (Vec<_>, Vec<_>) =
        filled.map(|((it, start), end)| ((topic, it, start.max(end - SAMPLE_RECORDS)), Some(end))).unzip();
    let (mut feed, mut sample) = (platform.consume(&starts)?, Vec::new());
    for _ in 0..SAMPLE_POLLS_MAX {
        if ends.iter().all(Option::is_none) || sample.len() as i64 >= SAMPLE_RECORDS {
            break;
        }
        if let Polled::Records(index, records, next) = feed.poll()? {
            sample.extend(records);
            feed.pause(index, ends[index].take_if(|end| next >= *end).is_some());
        }
    }
    Ok(sample)
}

fn text_or_bytes(all: Vec<&[u8]>) -> Type {
    if all.iter().all(|it| str::from_utf8(it).is_ok_and(|it| !it.contains('\0'))) { Type::String } else { Type::Bytes }
}

fn of_json(json: &Json, depth: usize) -> Type {
    match json {
        Json::Null => Type::Null,
        Json::Bool(_) => Type::Boolean,
        Json::Number(number) if number.as_str().parse::<i64>().is_ok() => Type::BigInt,
        Json::Number(_) => Type::Double,
        Json::Array(items) if depth < DEPTH_MAX => {
            Type::Array(items.iter().map(|it| of_json(it, depth + 1)).fold(Type::Null, widen).into())
        }
        Json::Object(object) if depth < DEPTH_MAX => {
            let fields =
                object.iter().take(COLUMNS_MAX).map(|(name, it)| (name.to_uppercase(), of_json(it, depth + 1)));
            widen(Type::Struct(Vec::new()), Type::Struct(fields.collect()))
        }
        Json::String(_) | Json::Array(_) | Json::Object(_) => Type::String,
    }
}

/// Anything can be read as a string.
fn widen(one: Type, other: Type) -> Type {
    match (one, other) {
        (Type::Struct(mut fields), Type::Struct(more)) => {
            let mut positions: BTreeMap<_, _> = fields.iter().map(|(name, _)| name.clone()).zip(0..).collect();
            for (name, ty) in more {
                match positions.get(&name) {
                    Some(&at) => fields[at].1 = widen(std::mem::replace(&mut fields[at].1, Type::Null), ty),
                    None if fields.len() < COLUMNS_MAX - 1 => {
                        _ = (positions.insert(name.clone(), fields.len()), fields.push((name, ty)))
                    }
                    None => {}
                }
            }
            Type::Struct(fields)
        }
        (Type::Array(one), Type::Array(other)) => Type::Array(widen(*one, *other).into()),
        (one, other) => common_type(&one, &other).unwrap_or(Type::String),
    }
}

/// What has only been NULL is a string.
fn settled(ty: &Type) -> Type {
    let Ok(settled) = ty.map_parts(|part| Ok::<_, std::convert::Infallible>(settled(part)));
    if settled == Type::Null { Type::String } else { settled }
}

/// The views `TABLES` and `COLUMNS` of the SQL standard.
pub(crate) fn information_schema(catalog: &Catalog, schema: &Name, view: &Name) -> Result<(Columns, Vec<Vec<Expr>>)> {
    let (text, mut rows) = (|text: &str| Expr::literal(&Value::String(text.to_owned()), Type::String), Vec::new());
    let names: &[_] = match (&*schema.text.to_uppercase(), &*view.text.to_uppercase()) {
        ("INFORMATION_SCHEMA", "TABLES") => {
            let row = |it: &Source| [&it.name, &it.kind.noun().to_uppercase(), &it.topic].map(|it| text(it));
            rows.extend(catalog.sources.values().map(|it| [text("public")].into_iter().chain(row(it)).collect()));
            &["TABLE_SCHEMA", "TABLE_NAME", "TABLE_TYPE", "TOPIC"]
        }
        ("INFORMATION_SCHEMA", "COLUMNS") => {
            for source in catalog.sources.values() {
                rows.extend(source.visible_columns().into_iter().zip(1..).map(|((name, ty), number)| {
                    vec![
                        text("public"),
                        text(&source.name),
                        text(&name),
                        text(&ty.to_string()),
                        Expr::literal(&Value::Int32(number), Type::Int),
                    ]
                }));
            }
            &["TABLE_SCHEMA", "TABLE_NAME", "COLUMN_NAME", "DATA_TYPE", "ORDINAL_POSITION"]
        }
        _ => {
            fail!(schema.span.to(view.span) => "the only schemas are public, and information_schema with TABLES and COLUMNS")
        }
    };
    Ok((
        names
            .iter()
            .map(|it| ((*it).to_owned(), if *it == "ORDINAL_POSITION" { Type::Int } else { Type::String }))
            .collect(),
        rows,
    ))
}
