//! What a record asks of a table, whatever columns the table has.
//!
//! A record is either a plain row or Debezium's envelope, with `op`, `before`, `after` and `source`. Hints are the
//! `__highwater.*` headers from change data capture. Their lineage identifies the source's columns across renames.

use highwater_connect_api::model::{Codec, Kind, Schema, Value};
use highwater_connect_api::{Data, Error, Origin, Record, Result, repair};
use highwater_formats::json::JsonCodec;

use super::datum::Datum;
use super::hints::{Hints, Lineage};
use super::queue::origin;
use super::settings::{Action, KeyMode, Settings};
use crate::dialect::TableName;

/// The most fields of a row: PostgreSQL's limit of columns.
const FIELDS_MAX: usize = 1600;
/// What `ByLogicalTableRouter` adds to keys. A table that was made without it does not merge several sources.
pub const ROUTER_FIELD: &str = "__dbz__physicalTableIdentifier";

/// Named values.
pub type Fields<'a> = Vec<(&'a str, Datum<'a>)>;

/// One record's effect.
pub struct Change<'a> {
    pub table: TableName,
    pub action: Action,
    pub key: Fields<'a>,
    /// The fields that are not in the key.
    pub values: Fields<'a>,
    /// If the source row's key has changed: for the delete its new key, and for the insert its old one.
    pub other_key: Option<Fields<'a>>,
    /// Whether the other half of that change may be in another partition.
    pub is_split: bool,
    pub is_envelope: bool,
    pub hints: &'a Hints,
    /// The source's columns, if the table may be altered to follow them.
    pub lineage: Option<&'a Lineage>,
    /// The position in the source's log, or 0.
    pub lsn: u64,
}

/// The values that a [`Change`] borrows and that its record does not have in that form.
pub struct Extras {
    /// Topic, partition and offset, if they are the key.
    coordinates: Vec<Value>,
    other_key: Option<Data>,
    hints: Hints,
}

/// A record without Debezium's envelope.
struct Event<'a> {
    action: Action,
    /// For a delete, the row before it.
    row: Option<Datum<'a>>,
    source: Option<Datum<'a>>,
}

impl<'a> Change<'a> {
    /// The record's effect, if it has one.
    pub fn new(record: &'a Record, extras: &'a Extras, settings: &'a Settings) -> Result<Option<Self>> {
        let Some(event) = Event::new(record, settings) else { return Ok(None) };
        let table = settings.table(&record.topic, event.source)?;

        // An insert without the unchanged values could violate NOT NULL.
        let is_partial = extras.hints.is_refilling && !extras.hints.unchanged.is_empty();
        let action = if is_partial && event.action == Action::Upsert { Action::Update } else { event.action };
        let is_envelope = event.source.is_some();
        let lsn = event.source.and_then(|source| source.field("lsn")?.integer()).map_or(0, i64::cast_unsigned);
        let lineage = extras.hints.lineage.as_ref().filter(|_| settings.evolves);
        let mut change = Self {
            table,
            action,
            key: Vec::new(),
            values: Vec::new(),
            other_key: None,
            is_split: false,
            is_envelope,
            hints: &extras.hints,
            lineage,
            lsn,
        };
        if action == Action::Truncate {
            return Ok(Some(change));
        }

        let row = event.row.and_then(Datum::fields);
        if row.is_none() && action != Action::Delete {
            return Err(Error::data("the value has no fields")
                .with_remedy("Use a converter that yields structs or objects, or the HoistField transform."));
        }
        change.values = row.unwrap_or_default();
        change.key = key(record, extras, &change.values, settings)?;
        if change.values.len() + change.key.len() > FIELDS_MAX {
            return Err(Error::data(format_args!("the record has more than {FIELDS_MAX} fields")));
        }

        let is_in_key = |name: &str| change.key.iter().any(|(own, _)| *own == name);
        change.values.retain(|(name, _)| action != Action::Delete && !is_in_key(name));
        change.values.retain(|(name, _)| settings.includes(&record.topic, name));
        change.other_key = extras.other_key.as_ref().and_then(|other| with_values_of(&change.key, Datum::of(other)));
        Ok(Some(change))
    }

    /// Fails for a record without an effect, if it removes rows and no key says whether the table is to keep them.
    pub fn check_skipped(record: &Record, settings: &Settings) -> Result<()> {
        if !settings.mirrors_rows() {
            return Ok(());
        }

        let value = Datum::of(&record.value).branch();
        let op = value.field("op").and_then(Datum::text);
        let is_delete = op == Some("d") || (value.is_null() && settings.tombstones_name_rows(&record.topic));
        let (event, key) = if is_delete && !settings.deletes {
            ("a delete", "delete.enabled")
        } else if op == Some("t") && settings.follows_repairs() && !repair::is_announced(record) {
            ("a truncation", "truncate.enabled")
        } else {
            return Ok(());
        };

        let Origin { partition, offset } = origin(record);
        Err(Error::config(format_args!("offset {offset} of {partition} is {event}, and {key} is not set"))
            .with_remedy("Set it to true to delete rows, or to false to keep them."))
    }

    /// Whether its key has to find existing rows.
    pub fn selects_rows(&self) -> bool {
        matches!(self.action, Action::Upsert | Action::Update | Action::Delete)
    }

    /// A column of a captured row's key that `pk.fields` leaves out, so that different rows may share the rest.
    pub fn omitted_key_field(&self, record: &'a Record) -> Option<&'a str> {
        let is_captured = self.is_envelope || self.hints.lineage.is_some();
        if !is_captured || !self.selects_rows() {
            return None;
        }

        let source_key = Datum::of(&record.key).branch().fields()?;
        let has = |fields: &Fields<'_>, name: &str| fields.iter().any(|(own, _)| *own == name);
        let is_part = self.key.iter().all(|(name, _)| has(&source_key, name));
        source_key.iter().map(|(name, _)| *name).find(|name| is_part && *name != ROUTER_FIELD && !has(&self.key, name))
    }

    /// Whether the source has not sent a field's value, because it is large and has not changed.
    pub fn keeps(&self, field: &str) -> bool {
        self.hints.unchanged.iter().any(|name| name == field)
    }

    /// Whether the source's row has a null in this field.
    pub fn sets_null(&self, field: &str) -> bool {
        let is_null = self.values.iter().any(|(name, datum)| datum.is_null() && *name == field);
        is_null && !self.keeps(field) && !self.hints.exact.contains_key(field)
    }

    /// The key's fields, then the others.
    pub fn fields(&self) -> impl Iterator<Item = (&'a str, Datum<'a>)> {
        self.key.iter().chain(&self.values).copied()
    }
}

impl Extras {
    pub fn new(record: &Record, settings: &Settings) -> Result<Self> {
        let coordinates = record.origin.iter().filter(|_| settings.key_mode == KeyMode::Kafka).flat_map(|origin| {
            let topic = Value::String(origin.partition.topic.to_string());
            [topic, Value::Int32(origin.partition.index.0), Value::Int64(origin.offset)]
        });

        let header =
            record.headers.iter().find(|header| matches!(&*header.key, "__debezium.newkey" | "__debezium.oldkey"));
        let parse = |json: &[u8]| JsonCodec::new(Schema::new(Kind::Any)).decode(json).ok().map(Data::schemaless);
        let other_key = header.and_then(|header| match &header.data.value {
            Value::String(json) => parse(json.as_bytes()),
            Value::Bytes(json) => parse(json),
            _ => Some(header.data.clone()),
        });
        Ok(Self { coordinates: coordinates.collect(), other_key, hints: Hints::of(record)? })
    }
}

impl<'a> Event<'a> {
    /// `None` if the settings skip the record.
    fn new(record: &'a Record, settings: &Settings) -> Option<Self> {
        let value = Datum::of(&record.value).branch();
        if value.is_null() {
            let delete = Self { action: Action::Delete, row: None, source: None };
            return (settings.deletes && settings.tombstones_name_rows(&record.topic)).then_some(delete);
        }

        // A plain row may have fields called `source` and `op`, so an envelope needs the fields of its operation too.
        let source = value.field("source").filter(|source| matches!(source.value, Value::Struct(_) | Value::Map(_)));
        let event = |action, row| Self { action, row: value.field(row), source };
        let has = |name| value.field(name).is_some();
        match source.and(value.field("op")).and_then(Datum::text) {
            Some("c" | "r" | "u") if has("after") => Some(event(settings.action, "after")),
            Some("d") if has("before") || has("after") => settings.deletes.then(|| event(Action::Delete, "before")),
            Some("t") if has("ts_ms") => settings.truncates.then(|| event(Action::Truncate, "before")),
            Some("m") if has("message") => None,
            _ => Some(Self { action: settings.action, row: Some(value), source: None }),
        }
    }
}

/// The fields of the primary key, as `pk.mode` and `pk.fields` choose them.
fn key<'a>(record: &'a Record, extras: &'a Extras, row: &Fields<'a>, settings: &'a Settings) -> Result<Fields<'a>> {
    let names = settings.key_fields.iter().map(String::as_str);
    let (part, candidates) = match settings.key_mode {
        KeyMode::None => return Ok(Vec::new()),
        KeyMode::Kafka => return Ok(names.zip(extras.coordinates.iter().map(Datum::schemaless)).collect()),
        KeyMode::Key => ("key", key_fields(Datum::of(&record.key).branch(), settings)?),
        KeyMode::Value => ("value", row.clone()),
        KeyMode::Header => {
            ("headers", record.headers.iter().map(|header| (&*header.key, Datum::of(&header.data))).collect())
        }
    };

    let missing = |what: &str| {
        let is_captured = record.headers.iter().any(|header| header.key == repair::COLUMNS_HEADER);
        let remedy = match is_captured && record.key.is_null() && settings.key_mode == KeyMode::Key {
            true => {
                "Its table had no primary key. Once it has one, skip such records, and run `highwater connect snapshot \
                 SOURCE TABLE --repair`."
            }
            false => "Check pk.mode and pk.fields.",
        };
        Error::data(format_args!("the record's {part} has no {what} for the primary key")).with_remedy(remedy)
    };
    let find = |name| candidates.iter().copied().rfind(|(own, _)| *own == name).ok_or_else(|| missing(name));
    let key =
        if settings.key_fields.is_empty() { candidates.clone() } else { names.map(find).collect::<Result<_>>()? };

    match key.iter().find(|(_, datum)| datum.is_null() || datum.is_placeholder(&settings.placeholder)) {
        Some((name, _)) => Err(missing(&format!("value in {name}"))),
        None if key.is_empty() => Err(missing("field")),
        None => Ok(key),
    }
}

fn key_fields<'a>(key: Datum<'a>, settings: &'a Settings) -> Result<Fields<'a>> {
    match (key.fields(), settings.key_fields.as_slice()) {
        (Some(fields), _) => Ok(fields),
        (None, _) if key.is_null() => Ok(Vec::new()),
        (None, [name]) => Ok(vec![(name, key)]),
        (None, _) => Err(Error::data("the record's key has no fields").with_remedy("Name its column in pk.fields.")),
    }
}

/// The fields of `key` with the values that a header has for them. A header's own types are guessed from its text.
fn with_values_of<'a>(key: &Fields<'a>, header: Datum<'a>) -> Option<Fields<'a>> {
    let header = header.field("schema").and(header.field("payload")).unwrap_or(header);
    let other = |&(name, datum): &(&'a str, Datum<'a>)| match header.field(name) {
        Some(other) => Some((name, datum.with_value(other.value))),
        // The router leaves headers as they are.
        None => (name == ROUTER_FIELD).then_some((name, datum)),
    };
    key.iter().map(other).collect()
}
