//! `ByLogicalTableRouter`, which sends the changes of several tables to one topic.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, SchemaBuilder, Type, Value};
use highwater_connect_api::{
    Data, Description, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Transform,
};

use super::envelope;
use crate::fields::{Layout, Nulls, needs_fields, struct_schema, struct_type};
use crate::routers::Renamer;

pub(crate) const BY_LOGICAL_TABLE_ROUTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["io.debezium.transforms.ByLogicalTableRouter"],
        summary: "Changes the topic of Debezium change events, and renames their schemas after it.",
        keys: &[
            Key::new("topic.regex", KeyType::String, "A regular expression that the whole topic must match.").required(),
            Key::new("topic.replacement", KeyType::String, "The new topic, in which `$1` stands for a group.").required(),
            Key::new("key.enforce.uniqueness", KeyType::Boolean, "Whether the key gets a field with the old topic.")
                .default("true"),
            Key::new("key.field.name", KeyType::String, "The name of that field.").default("__dbz__physicalTableIdentifier"),
            Key::new("key.field.regex", KeyType::String, "If the old topic matches it, the field has `key.field.replacement`."),
            Key::new("key.field.replacement", KeyType::String, "The field's value, in which `$1` stands for a group."),
            Key::new(
                "schema.name.adjustment.mode",
                KeyType::Choice(&["none", "avro", "avro_unicode"]),
                "What replaces a character that Avro does not allow in a name: `avro` writes `_`, and `avro_unicode` its code.",
            )
            .default("none"),
            Key::ignored("logical.table.cache.size", "The cache has a fixed bound.").aliases(&["logical.destination.cache.size"]),
        ],
    },
    create: TableRouter::create,
};

struct TableRouter {
    topics: Renamer,
    /// The name of the field that tells the tables apart.
    key_field: Option<String>,
    key_values: Option<Renamer>,
    adjust: fn(&str) -> String,
    keys: SchemaCache<Arc<Schema>, Arc<str>>,
    envelopes: SchemaCache<Arc<Schema>, Arc<str>>,
}

impl TableRouter {
    fn create(Setup { config, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let has = |key| config.optional(key).is_some_and(|value| !value.is_empty());
        if has("key.field.regex") && !has("key.field.replacement") {
            return Err(Problem::new("key.field.replacement", "is required with key.field.regex").into());
        }

        let key_values =
            has("key.field.regex").then(|| Renamer::new(config, "key.field.regex", "key.field.replacement"));
        Ok(Box::new(Self {
            topics: Renamer::new(config, "topic.regex", "topic.replacement")?,
            key_field: config.boolean("key.enforce.uniqueness").then(|| config.string("key.field.name").to_owned()),
            key_values: key_values.transpose()?,
            adjust: match config.string("schema.name.adjustment.mode") {
                "avro" => with_underscores,
                "avro_unicode" => with_codes,
                _ => str::to_owned,
            },
            keys: SchemaCache::default(),
            envelopes: SchemaCache::default(),
        }))
    }

    fn route_key(&mut self, key: &mut Data, old_topic: &str, topic: &Arc<str>) -> Result<()> {
        if key.is_null() {
            *key = Data::NULL;
            return Ok(());
        }

        let layout = Layout::root(key.schema.as_ref().ok_or_else(|| needs_fields(&key.value))?)?;
        let row = layout.row(&mut key.value)?;
        if self.key_field.is_some() {
            let renamed = match &mut self.key_values {
                Some(values) => values.rename(old_topic)?,
                None => None,
            };
            row.values.push(Value::String(renamed.as_deref().unwrap_or(old_topic).to_owned()));
        }

        let derive = |topic: &Arc<str>| {
            let added = self.key_field.iter().map(|name| Field::new(name, Kind::String));
            let fields = layout.fields().iter().cloned().chain(added).collect();
            struct_schema(layout.schema, &(self.adjust)(&format!("{topic}.Key")), without_default(layout), fields)
        };
        key.schema = Some(self.keys.variant(layout.schema, Arc::clone(topic), derive)?.clone());
        Ok(())
    }
}

impl Transform for TableRouter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let Some(topic) = self.topics.rename(&record.topic)?.filter(|topic| !topic.is_empty()) else {
            return Ok(Some(record));
        };
        self.route_key(&mut record.key, &record.topic, &topic)?;

        if let Some(layout) = envelope(record.value.schema.as_ref()).filter(|_| !record.value.is_null()) {
            layout.row(&mut record.value.value)?.resolve_nulls(Nulls::Default);
            let derive =
                |topic: &Arc<str>| envelope_schema(layout, |suffix| (self.adjust)(&format!("{topic}.{suffix}")));
            record.value.schema = Some(self.envelopes.variant(layout.schema, Arc::clone(&topic), derive)?.clone());
        }
        Ok(Some(Record { topic, ..record }))
    }
}

fn envelope_schema(envelope: Layout<'_>, name: impl Fn(&str) -> String) -> Result<Arc<Schema>> {
    let mut builder = SchemaBuilder::extending(envelope.schema);
    let mut fields = envelope.fields().to_vec();

    let mut defined: Option<(&[Field], Type)> = None;
    for position in ["before", "after"].into_iter().filter_map(|name| envelope.find(name)) {
        let row = envelope.nested(position)?;
        // Avro allows one definition of a name, so both rows share a struct.
        let ty = match defined.filter(|(fields, _)| *fields == row.fields()) {
            Some((_, ty)) => ty,
            None => struct_type(&mut builder, &name("Value"), without_default(row), row.fields().to_vec())?,
        };
        fields[position].ty = ty.clone();
        defined = Some((row.fields(), ty));
    }

    let root = struct_type(&mut builder, &name("Envelope"), without_default(envelope), fields)?;
    Ok(Arc::new(builder.finish(root)))
}

fn without_default(layout: Layout<'_>) -> Type {
    Type { default: None, ..layout.ty.clone() }
}

fn with_underscores(name: &str) -> String {
    let start = if name.starts_with(|first: char| first.is_ascii_digit()) { "_" } else { "" };
    adjusted(&[start, name].concat(), |_| "_".to_owned())
}

fn with_codes(name: &str) -> String {
    adjusted(name, |unit| format!("_u{}{unit:x}", if unit < 0x100 { "00" } else { "" }))
}

/// Replaces each UTF-16 unit that is not a letter, or after the start a digit or a dot.
fn adjusted(name: &str, replace: fn(u16) -> String) -> String {
    let mut adjusted = String::new();
    for (index, unit) in name.encode_utf16().enumerate() {
        match u8::try_from(unit).map(char::from) {
            Ok(letter @ ('A'..='Z' | 'a'..='z')) => adjusted.push(letter),
            Ok(character @ ('0'..='9' | '.')) if index > 0 => adjusted.push(character),
            _ => adjusted.push_str(&replace(unit)),
        }
    }
    adjusted
}
