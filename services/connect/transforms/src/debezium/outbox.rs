//! `outbox.EventRouter`, which turns the rows inserted into an outbox table into events.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{
    Config, Data, Description, Error, Header, Key, KeyType, Plugin, Problem, Record, Result, Setup, Transform, Warnings,
};

use super::payload::{Expansion, Shape};
use super::{envelope, is_blank, string};
use crate::cache::SchemaCache;
use crate::fields::{Layout, Nulls, REPLACE_NULL, Row, plain, struct_type};
use crate::routers::Renamer;

const PLACEMENT: &str = "table.fields.additional.placement";

pub(crate) const EVENT_ROUTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["io.debezium.transforms.outbox.EventRouter"],
        summary: "Turns each row that is inserted into an outbox table into an event, and drops its deletion.",
        keys: &[
            Key::new("table.field.event.id", KeyType::String, "The column for the header `id`.").default("id"),
            Key::new("table.field.event.key", KeyType::String, "The column for the key.").default("aggregateid"),
            Key::new("table.field.event.payload", KeyType::String, "The column for the value.").default("payload"),
            Key::new(
                "table.field.event.timestamp",
                KeyType::String,
                "A `timestamp` column for the record's timestamp, instead of the event's `ts_ms`.",
            ),
            Key::new(
                "table.field.event.schema.version",
                KeyType::String,
                "An `integer` column for the schema's version, if the value has additional columns.",
            ),
            Key::new(
                PLACEMENT,
                KeyType::List,
                "More columns, each as `column:place` or `column:place:name`. The place is `header`, `partition`, or \
                 `envelope`, which makes the value a struct with the field `payload`.",
            ),
            Key::new(
                "table.field.additional.missing",
                KeyType::Choice(&["error", "ignore"]),
                "What happens if the table lacks one of those columns.",
            )
            .default("error"),
            Key::new(
                "table.op.invalid.behavior",
                KeyType::Choice(&["warn", "error", "fatal"]),
                "Whether an update of the table is skipped and counted, or fails.",
            )
            .default("warn"),
            Key::new(
                "table.expand.json.payload",
                KeyType::Boolean,
                "Whether a payload that is a JSON object becomes a struct.",
            )
            .default("false"),
            Key::new(
                "table.json.payload.null.behavior",
                KeyType::Choice(&["ignore", "optional_bytes"]),
                "Whether a null in that JSON is left out, or becomes a field of bytes.",
            )
            .default("ignore"),
            Key::new(
                "table.json.payload.empty.array.behavior",
                KeyType::Choice(&["ignore", "optional_string"]),
                "Whether an empty array in that JSON is left out, or becomes an array of strings.",
            )
            .default("ignore"),
            Key::new(
                "field.name.adjustment.mode",
                KeyType::Choice(&["none"]),
                "Names in that JSON cannot be adjusted.",
            ),
            Key::new("route.by.field", KeyType::String, "The column that names the topic.").default("aggregatetype"),
            Key::new("route.topic.regex", KeyType::String, "A regular expression for that column.")
                .default("(?<routedByValue>.*)"),
            Key::new(
                "route.topic.replacement",
                KeyType::String,
                "The topic, if the column matches; otherwise it is the column.",
            )
            .default("outbox.event.${routedByValue}"),
            Key::new(
                "route.tombstone.on.empty.payload",
                KeyType::Boolean,
                "Whether a null or blank payload becomes a tombstone.",
            )
            .default("false"),
            REPLACE_NULL,
            Key::ignored("table.field.event.type", "Debezium does not read it either."),
            Key::ignored("tracing.*", "There is no OpenTelemetry tracing."),
        ],
    },
    create: EventRouter::create,
};

struct EventRouter {
    config: Config,
    additions: Vec<Addition>,
    expansion: Option<Expansion>,
    topics: Renamer,
    nulls: Nulls,
    warnings: Warnings,
    plans: SchemaCache<Plan>,
    values: SchemaCache<Arc<Schema>, Variant>,
}

/// An item of [`PLACEMENT`].
struct Addition {
    column: String,
    place: Place,
    name: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Header,
    Envelope,
    Partition,
}

/// The columns of one table.
struct Plan {
    key: (usize, Arc<Schema>),
    payload: usize,
    headers: Vec<(String, usize, Arc<Schema>)>,
    /// The fields that follow `payload`, if the value is a struct around it.
    envelope: Option<Vec<(String, usize)>>,
    partition: Option<String>,
}

/// What the value's schema depends on besides the table.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Variant {
    payload: Option<Shape>,
    /// The column that names the topic, and the version, if the value is a struct around the payload.
    envelope: Option<(String, Option<i32>)>,
}

impl EventRouter {
    fn create(Setup { config, warnings, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let expansion = Expansion {
            keeps_nulls: config.string("table.json.payload.null.behavior") != "ignore",
            keeps_empty_arrays: config.string("table.json.payload.empty.array.behavior") != "ignore",
        };
        Ok(Box::new(Self {
            config: config.clone(),
            nulls: Nulls::new(config),
            warnings: warnings.clone(),
            additions: config.list(PLACEMENT).into_iter().map(Addition::new).collect::<Result<_>>()?,
            expansion: config.boolean("table.expand.json.payload").then_some(expansion),
            topics: Renamer::new(config, "route.topic.regex", "route.topic.replacement")?,
            plans: SchemaCache::default(),
            values: SchemaCache::default(),
        }))
    }

    fn skip_update(&self, topic: &str) -> Result<()> {
        match self.config.string("table.op.invalid.behavior") {
            "warn" | "error" => self.warnings.skip(1, &format!("updates in {topic}, by table.op.invalid.behavior")),
            _ => {
                return Err(
                    Error::data("a row of the outbox table was updated").with_remedy("Only insert and delete rows.")
                );
            }
        }
        Ok(())
    }

    /// The event in an inserted row. It has only its own headers, and a timestamp only if the row has one.
    fn event(&mut self, row: &mut Row<'_>) -> Result<Record> {
        let (config, layout) = (&self.config, row.layout);
        let plan = self.plans.get(layout.schema, || Plan::new(layout, config, &self.additions))?;
        let copy = |position, schema| Data::new(schema, row.copy(position, self.nulls));
        let route_by = config.string("route.by.field");
        let route =
            string(row, route_by)?.ok_or_else(|| Error::data(format_args!("the column '{route_by}' is null")))?;
        let topic = self.topics.rename(&route)?.unwrap_or_else(|| route.as_str().into());
        let mut event = Record {
            partition: int32(row, plan.partition.as_deref())?,
            timestamp: config.optional("table.field.event.timestamp").map_or(Ok(None), |name| timestamp(row, name))?,
            headers: plan
                .headers
                .iter()
                .map(|(key, at, schema)| Header { key: key.clone(), data: copy(*at, schema) })
                .collect(),
            ..Record::new(topic, copy(plan.key.0, &plan.key.1), Data::NULL)
        };

        let version_column = config.optional("table.field.event.schema.version");
        let envelope = plan.envelope.as_ref().map(|_| int32(row, version_column).map(|it| (route, it))).transpose()?;
        let added: Vec<_> = plan.envelope.iter().flatten().map(|(_, at)| row.copy(*at, self.nulls)).collect();
        let payload = row.take(plan.payload, self.nulls);
        let is_empty = payload == Value::Null || matches!(&payload, Value::String(text) if is_blank(text));
        if is_empty && config.boolean("route.tombstone.on.empty.payload") {
            return Ok(event);
        }
        let (shape, payload) =
            self.expansion.and_then(|it| it.expand(&payload)).map_or((None, payload), |(shape, it)| (Some(shape), it));
        let value =
            if envelope.is_some() { Value::Struct([payload].into_iter().chain(added).collect()) } else { payload };
        let variant = Variant { payload: shape, envelope };
        event.value =
            Data::new(self.values.variant(layout.schema, variant, |it| plan.value_schema(layout, it))?, value);
        Ok(event)
    }
}

impl Transform for EventRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if record.value.is_null() {
            return Ok(None);
        }
        let Some(layout) = envelope(record.value.schema.as_ref()) else { return Ok(Some(record)) };
        let change = layout.row(&mut record.value.value)?;
        match string(&change, "op")?.as_deref() {
            Some("d") => return Ok(None),
            Some("u") => return self.skip_update(&record.topic).map(|()| None),
            _ => {}
        }
        let changed_ms = if let Value::Int64(ms) = change.values[layout.position("ts_ms")?] { Some(ms) } else { None };
        let after = layout.position("after")?;
        let event = self.event(&mut layout.nested(after)?.row(&mut change.values[after])?)?;
        record.headers.extend(event.headers);
        Ok(Some(Record {
            timestamp: event.timestamp.or(changed_ms),
            headers: record.headers,
            origin: record.origin,
            ..event
        }))
    }
}

impl Addition {
    fn new(item: &str) -> Result<Self> {
        let problem = || {
            Problem::new(
                PLACEMENT,
                "an item must be column:place or column:place:name, where the place is header, envelope or partition",
            )
        };
        let (column, place, name) = match item.split(':').map(str::trim).collect::<Vec<_>>()[..] {
            [column, place] => (column, place, column),
            [column, place, name] => (column, place, name),
            _ => return Err(problem().into()),
        };
        let places = [("header", Place::Header), ("envelope", Place::Envelope), ("partition", Place::Partition)];
        let (_, place) = places.into_iter().find(|(word, _)| word.eq_ignore_ascii_case(place)).ok_or_else(problem)?;
        Ok(Self { column: column.to_owned(), place, name: name.to_owned() })
    }
}

impl Plan {
    fn new(table: Layout<'_>, config: &Config, additions: &[Addition]) -> Result<Self> {
        let column = |key| table.position(config.string(key));
        let (id, key) = (column("table.field.event.id")?, column("table.field.event.key")?);
        let mut plan = Self {
            key: (key, table.field_schema(key)),
            payload: column("table.field.event.payload")?,
            headers: vec![("id".to_owned(), id, table.field_schema(id))],
            envelope: additions.iter().any(|addition| addition.place == Place::Envelope).then(Vec::new),
            partition: None,
        };
        let may_be_missing = config.string("table.field.additional.missing") == "ignore";
        for Addition { column, place, name } in
            additions.iter().filter(|it| !may_be_missing || table.find(&it.column).is_some())
        {
            let position = table.position(column)?;
            match place {
                Place::Header => plan.headers.push((name.clone(), position, table.field_schema(position))),
                Place::Envelope => plan.envelope.get_or_insert_default().push((name.clone(), position)),
                Place::Partition => plan.partition = Some(column.clone()),
            }
        }
        Ok(plan)
    }

    fn value_schema(&self, table: Layout<'_>, variant: &Variant) -> Result<Arc<Schema>> {
        let (mut builder, column) = (SchemaBuilder::extending(table.schema), &table.fields()[self.payload]);
        let payload =
            variant.payload.as_ref().map_or(Ok(column.ty.clone()), |shape| shape.ty(&mut builder, &column.name))?;
        let Some((route, version)) = &variant.envelope else { return Ok(Arc::new(builder.finish(payload))) };
        let name = match table.name().rsplit_once('.') {
            Some((start, last)) => format!("{start}.{route}.{last}"),
            None if table.name().is_empty() => route.clone(),
            None => format!("{route}.{}", table.name()),
        };
        let added = self.envelope.iter().flatten().map(|(name, at)| Field::new(name, table.fields()[*at].ty.clone()));
        let fields = [Field::new("payload", payload)].into_iter().chain(added).collect();
        let root = struct_type(&mut builder, &name, Type { version: *version, ..plain() }, fields)?;
        Ok(Arc::new(builder.finish(root)))
    }
}

fn int32(row: &Row<'_>, column: Option<&str>) -> Result<Option<i32>> {
    let Some(column) = column else { return Ok(None) };
    let position = row.layout.position(column)?;
    match (row.copy(position, Nulls::Null), &row.layout.fields()[position].ty.kind) {
        (Value::Int32(number), _) => Ok(Some(number)),
        (Value::Null, Kind::Int32) => Ok(None),
        _ => Err(Error::data(format_args!("the column '{column}' is not an integer of 32 bits"))),
    }
}

fn timestamp(row: &Row<'_>, column: &str) -> Result<Option<i64>> {
    let position = row.layout.position(column)?;
    let Type { kind, name, .. } = &row.layout.fields()[position].ty;
    match (row.copy(position, Nulls::Null), name.as_deref()) {
        (Value::Null, _) if *kind == Kind::Int64 => Ok(None),
        (Value::Int64(ms), Some("io.debezium.time.Timestamp")) => Ok(Some(ms)),
        (Value::Int64(us), Some("io.debezium.time.MicroTimestamp")) => Ok(Some(us / 1000)),
        (Value::Int64(ns), Some("io.debezium.time.NanoTimestamp")) => Ok(Some(ns / 1_000_000)),
        _ => Err(Error::data(format_args!("the column '{column}' is not a timestamp without a time zone"))),
    }
}
