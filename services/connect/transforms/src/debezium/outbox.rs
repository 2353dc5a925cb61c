//! `outbox.EventRouter`, which turns the rows inserted into an outbox table into events.
//!
//! "Envelope" has two meanings, both Debezium's. The function `envelope` recognizes the incoming change event. The
//! placement `envelope` makes the outgoing value a struct of the payload and additional columns.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{
    Config, Data, Description, Error, Header, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup,
    Transform, Warnings,
};

use super::payload::{Expansion, Shape};
use super::{envelope, is_blank, string};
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
    key: Column,
    payload: usize,
    headers: Vec<(String, Column)>,
    /// The fields that follow `payload`, if the value is a struct around it.
    envelope: Option<Vec<(String, usize)>>,
    partition: Option<String>,
}

/// A column that is copied into the key or a header.
struct Column {
    position: usize,
    schema: Arc<Schema>,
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
        if !matches!(self.config.string("table.op.invalid.behavior"), "warn" | "error") {
            return Err(
                Error::data("a row of the outbox table was updated").with_remedy("Only insert and delete rows.")
            );
        }
        self.warnings.skip(1, &format!("updates in {topic}, by table.op.invalid.behavior"));
        Ok(())
    }

    /// The event in an inserted row. It has only its own headers, and a timestamp only if the row has one.
    fn event(&mut self, row: &mut Row<'_>) -> Result<Record> {
        let config = &self.config;
        let layout = row.layout;
        let plan = self.plans.get(layout.schema, || Plan::new(layout, config, &self.additions))?;

        let route_by = config.string("route.by.field");
        let route =
            string(row, route_by)?.ok_or_else(|| Error::data(format_args!("the column '{route_by}' is null")))?;
        let topic = self.topics.rename(&route)?.unwrap_or_else(|| route.as_str().into());
        let mut event = plan.event_without_value(topic, row, config, self.nulls)?;

        let version_column = config.optional("table.field.event.schema.version");
        let envelope = if plan.envelope.is_some() { Some((route, int32(row, version_column)?)) } else { None };
        // These are copied before the payload is moved out, since its column may be among them.
        let added: Vec<_> =
            plan.envelope.iter().flatten().map(|(_, position)| row.copy(*position, self.nulls)).collect();

        let payload = row.take(plan.payload, self.nulls);
        let is_empty = payload == Value::Null || matches!(&payload, Value::String(text) if is_blank(text));
        if is_empty && config.boolean("route.tombstone.on.empty.payload") {
            return Ok(event);
        }

        let (shape, payload) = match self.expansion.and_then(|expansion| expansion.expand(&payload)) {
            Some((shape, expanded)) => (Some(shape), expanded),
            None => (None, payload),
        };
        let value =
            if envelope.is_some() { Value::Struct([payload].into_iter().chain(added).collect()) } else { payload };

        let variant = Variant { payload: shape, envelope };
        let schema = self.values.variant(layout.schema, variant, |variant| plan.value_schema(layout, variant))?;
        event.value = Data::new(schema, value);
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
            Some("d" | "t") => return Ok(None),
            Some("u") => return self.skip_update(&record.topic).map(|()| None),
            _ => {}
        }

        let changed_ms = if let Value::Int64(ms) = change.values[layout.position("ts_ms")?] { Some(ms) } else { None };
        let after = layout.position("after")?;
        let mut inserted = layout.nested(after)?.row(&mut change.values[after])?;
        let event = self.event(&mut inserted)?;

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
        let id = column("table.field.event.id")?;
        let key = column("table.field.event.key")?;
        let mut plan = Self {
            key: Column::new(table, key),
            payload: column("table.field.event.payload")?,
            headers: vec![("id".to_owned(), Column::new(table, id))],
            envelope: additions.iter().any(|addition| addition.place == Place::Envelope).then(Vec::new),
            partition: None,
        };

        let may_be_missing = config.string("table.field.additional.missing") == "ignore";
        for Addition { column, place, name } in additions {
            if may_be_missing && table.find(column).is_none() {
                continue;
            }
            let position = table.position(column)?;
            match place {
                Place::Header => plan.headers.push((name.clone(), Column::new(table, position))),
                Place::Envelope => plan.envelope.get_or_insert_default().push((name.clone(), position)),
                Place::Partition => plan.partition = Some(column.clone()),
            }
        }
        Ok(plan)
    }

    fn event_without_value(&self, topic: Arc<str>, row: &Row<'_>, config: &Config, nulls: Nulls) -> Result<Record> {
        let mut event = Record::new(topic, self.key.copy(row, nulls), Data::NULL);
        event.partition = int32(row, self.partition.as_deref())?;
        if let Some(column) = config.optional("table.field.event.timestamp") {
            event.timestamp = timestamp(row, column)?;
        }

        for (name, column) in &self.headers {
            event.headers.push(Header { key: name.clone(), data: column.copy(row, nulls) });
        }
        Ok(event)
    }

    fn value_schema(&self, table: Layout<'_>, variant: &Variant) -> Result<Arc<Schema>> {
        let mut builder = SchemaBuilder::extending(table.schema);
        let column = &table.fields()[self.payload];
        let payload = match &variant.payload {
            Some(shape) => shape.ty(&mut builder, &column.name)?,
            None => column.ty.clone(),
        };
        let Some((route, version)) = &variant.envelope else { return Ok(Arc::new(builder.finish(payload))) };

        // The route goes before the last part of the name of the table's schema.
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

impl Column {
    fn new(table: Layout<'_>, position: usize) -> Self {
        Self { position, schema: table.field_schema(position) }
    }

    fn copy(&self, row: &Row<'_>, nulls: Nulls) -> Data {
        Data::new(&self.schema, row.copy(self.position, nulls))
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
