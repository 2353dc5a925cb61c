//! `ExtractNewRecordState`, which replaces a Debezium change event with the changed row.
//!
//! The event's value is the *envelope*: a struct with the row's *images* `before` and `after`, and with metadata such
//! as `op` and `source`. A delete has no `after`.

use std::sync::Arc;

use highwater_connect_api::model::{Field, Kind, Schema, Type, Value};
use highwater_connect_api::{
    Config, Data, Description, Error, Header, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup,
    Transform,
};

use super::{envelope, is_blank, string};
use crate::fields::{Layout, Nulls, REPLACE_NULL, Row};

const MODE: &str = "delete.tombstone.handling.mode";

pub(crate) const EXTRACT_NEW_RECORD_STATE: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["io.debezium.transforms.ExtractNewRecordState"],
        summary: "Replaces a Debezium change event with the row after the change.",
        keys: &[
            Key::new(
                MODE,
                KeyType::Choice(&["drop", "tombstone", "delete-to-tombstone", "rewrite", "rewrite-with-tombstone"]),
                "What a delete becomes: nothing, a null value with or without a schema, or the old row with `__deleted` \
                 set to `true`. Only `rewrite-with-tombstone` keeps the tombstone that follows a delete.",
            )
            .default("tombstone"),
            Key::new(
                "delete.handling.mode",
                KeyType::Choice(&["drop", "none", "rewrite"]),
                "The older key for deletes, in which `none` means `tombstone`. It applies if the newer key is not set.",
            ),
            Key::new("drop.tombstones", KeyType::Boolean, "Whether tombstones are dropped, if `delete.handling.mode` applies.")
                .default("true"),
            Key::new(
                "add.fields",
                KeyType::List,
                "Metadata to add to the row, such as `op`, `table`, `source.ts_ms`, or `lsn:name` for another name.",
            ),
            Key::new("add.fields.prefix", KeyType::String, "The prefix of the added fields.").default("__"),
            Key::new("add.headers", KeyType::List, "Metadata to add as headers, written as in `add.fields`."),
            Key::new("add.headers.prefix", KeyType::String, "The prefix of the added headers.").default("__"),
            Key::new("route.by.field", KeyType::String, "A column whose value becomes the topic, unless it is empty."),
            Key { doc: "Whether a column that is null gets its default when rows are rewritten.", ..REPLACE_NULL },
            Key::new("drop.fields.header.name", KeyType::String, "Not supported: setting it is an error."),
            Key::ignored("drop.fields.from.key", "It only modifies `drop.fields.header.name`."),
            Key::ignored("drop.fields.keep.schema.compatible", "It only modifies `drop.fields.header.name`."),
        ],
    },
    create: |setup| NewRecordState::create(setup, None),
};

pub(crate) const UNWRAP_FROM_ENVELOPE: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["io.debezium.transforms.UnwrapFromEnvelope"],
        summary: "The name of `ExtractNewRecordState` before Debezium 1.0. It drops deletes by default.",
        ..EXTRACT_NEW_RECORD_STATE.description
    },
    create: NewRecordState::create_older,
};

struct NewRecordState {
    settings: Settings,
    plans: SchemaCache<Plan>,
    /// The schema of the header `op` of a tombstone.
    text: Arc<Schema>,
}

struct Settings {
    deletes: Deletes,
    keeps_tombstones: bool,
    fields: Vec<Reference>,
    headers: Vec<Reference>,
    route_by: Option<String>,
    nulls: Nulls,
}

/// What a delete becomes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deletes {
    Nothing,
    Null,
    NullWithoutSchema,
    OldRow,
}

/// An item of `add.fields` or `add.headers`.
struct Reference {
    /// The struct of the envelope that has the field.
    parent: Option<String>,
    field: String,
    new_name: String,
}

/// What is needed for the events of one schema.
struct Plan {
    fields: Vec<Metadatum>,
    headers: Vec<Metadatum>,
    before: Image,
    after: Image,
    /// The schema of a delete that has become null.
    null: Arc<Schema>,
}

/// A row in the envelope.
struct Image {
    position: usize,
    /// Its schema in the result. An error counts only if a record needs it.
    schema: Result<Arc<Schema>>,
}

/// A [`Reference`] that was found in an envelope.
struct Metadatum {
    name: String,
    schema: Arc<Schema>,
    parent: Option<usize>,
    /// Whether `position` is within `parent`, and not within the envelope.
    is_nested: bool,
    position: usize,
}

impl NewRecordState {
    fn create_older(setup: &Setup) -> Result<Box<dyn Transform>> {
        for (key, successor) in [
            ("drop.deletes", "delete.handling.mode"),
            ("operation.header", "add.headers"),
            ("add.source.fields", "add.fields"),
        ] {
            if setup.config.properties().contains_key(key) {
                return Err(Problem::new(key, format!("is not supported; use {successor}")).into());
            }
        }
        Self::create(setup, Some("drop"))
    }

    /// `older_mode` is the default of `delete.handling.mode`.
    fn create(Setup { config, .. }: &Setup, older_mode: Option<&str>) -> Result<Box<dyn Transform>> {
        if config.optional("drop.fields.header.name").is_some_and(|name| !name.is_empty()) {
            return Err(Problem::new("drop.fields.header.name", "is not supported; ReplaceField removes fields").into());
        }

        let (mode, keeps_tombstones) = match config.optional("delete.handling.mode").or(older_mode) {
            Some(older) if !config.is_set(MODE) => (older, !config.boolean("drop.tombstones")),
            _ => (config.string(MODE), config.string(MODE) == "rewrite-with-tombstone"),
        };
        let deletes = match mode {
            "drop" => Deletes::Nothing,
            "tombstone" | "none" => Deletes::Null,
            "delete-to-tombstone" => Deletes::NullWithoutSchema,
            _ => Deletes::OldRow,
        };

        let settings = Settings {
            deletes,
            keeps_tombstones,
            fields: Reference::list(config, "add.fields")?,
            headers: Reference::list(config, "add.headers")?,
            route_by: config.optional("route.by.field").filter(|name| !name.is_empty()).map(str::to_owned),
            nulls: Nulls::new(config),
        };
        let text = Arc::new(Schema::new(Kind::String));
        Ok(Box::new(Self { settings, plans: SchemaCache::default(), text }))
    }

    fn tombstone(&self, mut record: Record) -> Option<Record> {
        for reference in self.settings.headers.iter().filter(|reference| reference.field == "op") {
            let data = Data::new(&self.text, Value::String("d".to_owned()));
            record.headers.push(Header { key: reference.new_name.clone(), data });
        }
        self.settings.keeps_tombstones.then_some(record)
    }
}

impl Transform for NewRecordState {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        if record.value.is_null() {
            return Ok(self.tombstone(record));
        }
        let Some(layout) = envelope(record.value.schema.as_ref()) else { return Ok(Some(record)) };
        let settings = &self.settings;
        let plan = self.plans.get(layout.schema, || Plan::new(layout, settings))?;
        let mut event = layout.row(&mut record.value.value)?;

        for metadatum in &plan.headers {
            let data = Data::new(&metadatum.schema, metadatum.value(&event));
            record.headers.push(Header { key: metadatum.name.clone(), data });
        }
        let added: Vec<_> = plan.fields.iter().map(|metadatum| metadatum.value(&event)).collect();

        let is_delete = event.values[plan.after.position] == Value::Null;
        let image = if is_delete { &plan.before } else { &plan.after };
        let mut value = event.take(image.position, Nulls::Null);
        if is_delete && settings.deletes == Deletes::Nothing {
            return Ok(None);
        }
        if value == Value::Null {
            return check_rowless(&event).map(|()| None);
        }

        let mut row = layout.nested(image.position)?.row(&mut value)?;
        let topic = match &settings.route_by {
            Some(column) => string(&row, column)?,
            None => None,
        };
        if settings.deletes == Deletes::OldRow {
            row.resolve_nulls(settings.nulls);
            row.values.push(Value::String(is_delete.to_string()));
        }
        row.values.extend(added);

        record.value = match (is_delete, settings.deletes) {
            (true, Deletes::Null) => Data::new(&plan.null, Value::Null),
            (true, Deletes::NullWithoutSchema) => Data::NULL,
            _ => Data { schema: Some(image.schema.clone()?), value },
        };
        if let Some(topic) = topic
            && !is_blank(&topic)
        {
            record.topic = topic.into();
        }
        Ok(Some(record))
    }

    fn scatters_rows(&self) -> bool {
        self.settings.route_by.is_some()
    }
}

impl Reference {
    fn list(config: &Config, key: &str) -> Result<Vec<Self>> {
        let prefix = config.string(&format!("{key}.prefix"));
        let problem = || Problem::new(key, "an item must be field, struct.field, or either with :name").into();
        config.list(key).into_iter().map(|item| Self::new(item, prefix).ok_or_else(problem)).collect()
    }

    fn new(item: &str, prefix: &str) -> Option<Self> {
        let (path, name) = match item.split_once(':') {
            Some((path, name)) => (path, name.to_owned()),
            None => (item, item.replace('.', "_")),
        };
        let (parent, field) = match (path.split_once('.'), path) {
            (Some((parent, field)), _) => (Some(parent), field),
            (None, "op" | "ts_ms" | "ts_us" | "ts_ns") => (None, path),
            (None, "id" | "total_order" | "data_collection_order") => (Some("transaction"), path),
            (None, _) => (Some("source"), path),
        };

        if name.is_empty() || name.contains(':') || field.contains('.') {
            return None;
        }
        Some(Self { parent: parent.map(str::to_owned), field: field.to_owned(), new_name: [prefix, &name].concat() })
    }

    /// Looks in the parent and then in the envelope. Connectors differ in their metadata, so it may be in neither.
    fn find(&self, envelope: Layout<'_>) -> Result<Option<Metadatum>> {
        let parent = self.parent.as_ref().map(|name| envelope.position(name)).transpose()?;
        let parent_layout = parent.map(|position| envelope.nested(position)).transpose()?;
        let nested = parent_layout.filter(|layout| layout.find(&self.field).is_some());
        let layout = nested.unwrap_or(envelope);
        let Some(position) = layout.find(&self.field) else { return Ok(None) };

        let ty = Type { optional: true, default: None, ..layout.fields()[position].ty.clone() };
        let schema = Arc::new(layout.schema.with_root(ty));
        Ok(Some(Metadatum { name: self.new_name.clone(), schema, parent, is_nested: nested.is_some(), position }))
    }

    fn find_all(references: &[Self], envelope: Layout<'_>) -> Result<Vec<Metadatum>> {
        references.iter().filter_map(|reference| reference.find(envelope).transpose()).collect()
    }
}

impl Plan {
    fn new(envelope: Layout<'_>, settings: &Settings) -> Result<Self> {
        let fields = Reference::find_all(&settings.fields, envelope)?;
        let headers = Reference::find_all(&settings.headers, envelope)?;

        let mut added = Vec::new();
        if settings.deletes == Deletes::OldRow {
            added.push(Field::new("__deleted", Type::optional(Kind::String)));
        }
        for metadatum in &fields {
            added.push(Field::new(&metadatum.name, metadatum.schema.root().clone()));
        }
        let mut before = Image::new(envelope, "before", &added)?;
        let after = Image::new(envelope, "after", &added)?;

        // Equal rows share a schema, so that a rewritten delete does not look like a change of the schema.
        let old = envelope.nested(before.position)?;
        let new = envelope.nested(after.position)?;
        if (old.name(), old.fields()) == (new.name(), new.fields()) {
            before.schema = after.schema.clone();
        }
        Ok(Self { null: envelope.field_schema(after.position), fields, headers, before, after })
    }
}

impl Image {
    fn new(envelope: Layout<'_>, name: &str, added: &[Field]) -> Result<Self> {
        let position = envelope.position(name)?;
        let row = envelope.nested(position)?;
        Ok(Self { position, schema: row.with_fields([row.fields(), added].concat()) })
    }
}

impl Metadatum {
    fn value(&self, event: &Row<'_>) -> Value {
        match self.parent.map(|parent| &event.values[parent]) {
            Some(Value::Struct(values)) if self.is_nested => values.get(self.position).cloned().unwrap_or(Value::Null),
            Some(Value::Struct(_)) | None => event.values[self.position].clone(),
            Some(_) => Value::Null,
        }
    }
}

/// Fails if an event that has neither row is a delete. Truncations and messages are dropped.
fn check_rowless(event: &Row<'_>) -> Result<()> {
    if string(event, "op").ok().flatten().as_deref() != Some("d") {
        return Ok(());
    }
    Err(Error::data("the delete has no old row in before")
        .with_remedy("Let the source send the old row, or skip with errors.tolerance=all."))
}
