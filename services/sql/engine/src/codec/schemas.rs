//! The formats with a schema: Avro, Protobuf and JSON Schema.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

use highwater_formats::avro::FieldAliases;
use highwater_formats::connect::{self, Decoding, Options};
use highwater_formats::framing::{Framed, SchemaRef, write_message_indexes};
use highwater_formats::model::Schema;
use highwater_formats::registry_client::{RulesCheck, encryption_refusal};
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_serdes::SerdeError;
use highwater_sql_expr::Value;
use highwater_sql_expr::logical::ConnectSchema;
use highwater_sql_syntax::Type;

use super::values::{self, Conversion, ReaderSchema};
use super::{Result, model};
use crate::Owner;
use crate::source::{Encoding, Format};

/// The most writers' schemas that one codec keeps.
const SCHEMAS_MAX: usize = 256;
const DEFAULT_SCHEMA_NAME: &str = "io.confluent.ksql.avro_schemas.KsqlDataSourceSchema";

/// A schema registry. An error is transient unless the schema does not exist, so no record is skipped for an outage.
#[expect(clippy::missing_errors_doc, reason = "see above")]
pub trait Registry: Send + Sync {
    /// The schema that a record of a subject names. The subject selects the context of an id, and may be empty.
    fn schema(&self, schema: SchemaRef, subject: &str) -> Result<ParsedSchema>;
    /// The id of a subject's latest version.
    fn latest(&self, subject: &str) -> Result<Option<i32>>;
    /// Whether the schema with this id, or the subject's latest, asks its writers to encrypt.
    fn has_encryption_rules(&self, _subject: &str, _id: Option<i32>) -> Result<bool> {
        Ok(false)
    }
    /// The ids of a subject's live versions, from the first to the latest.
    fn ids(&self, subject: &str) -> Result<Vec<i32>>;
    /// Registers a schema, and returns its id.
    fn register(&self, subject: &str, schema: &ParsedSchema) -> Result<i32>;
    /// Deletes a subject, if it exists. Its schemas keep their ids.
    fn delete(&self, subject: &str) -> Result<()>;
    /// The registry for the persistent queries of an owner, if they may use less of it than the server.
    fn restricted_to(&self, _owner: &Owner) -> Option<Arc<dyn Registry>> {
        None
    }
}

/// The schemas of one codec. Each is fetched or registered at its first use.
pub(super) struct Schemas {
    format: Format,
    written: Type,
    read: Type,
    /// Whether `read` has a type whose JSON depends on the schema.
    has_logical_types: bool,
    subject: String,
    registry: Arc<dyn Registry>,
    writer: OnceLock<Writer>,
    rules_check: RulesCheck,
    created: Instant,
    /// See [`encode_null`](Self::encode_null).
    null: OnceLock<Vec<u8>>,
    readers: Cache<WrittenWith, Reader>,
    logical_types: Cache<SchemaRef, ConnectSchema>,
}

/// The schema that a record names, and its Protobuf message.
type WrittenWith = (Option<SchemaRef>, Vec<usize>);
type Cache<K, V> = Mutex<BTreeMap<K, Arc<V>>>;

struct Writer {
    prefix: Vec<u8>,
    view: Arc<Schema>,
    encoding: connect::Encoding,
}

struct Reader {
    decoding: Decoding,
    /// The reader's schema, if the writer's lacks a column or has field numbers.
    defaults: Option<ReaderSchema>,
    former_names: FieldAliases,
    /// The fields that it lacks because they were dropped or renamed, rather than added later.
    dropped_fields: Vec<String>,
}

impl Schemas {
    pub fn new(format: &Format, written: &Type, read: &Type, subject: String, registry: &Arc<dyn Registry>) -> Self {
        Self {
            format: format.clone(),
            written: written.clone(),
            read: read.clone(),
            has_logical_types: has_logical_types(read),
            subject,
            registry: Arc::clone(registry),
            writer: OnceLock::new(),
            rules_check: RulesCheck::default(),
            created: Instant::now(),
            null: OnceLock::new(),
            readers: Cache::default(),
            logical_types: Cache::default(),
        }
    }

    pub fn decode(&self, bytes: &[u8]) -> Result<Value> {
        let (reader, payload) = self.reader(bytes)?;
        let value = reader.decoding.decode(payload).map_err(SerdeError::new)?;

        let is_exact = self.format.inferred.is_some();
        let conversion = Conversion {
            writer: reader.decoding.schema(),
            reader: reader.defaults.as_ref(),
            former_names: &reader.former_names,
            is_exact,
            dropped_fields: &reader.dropped_fields,
        };
        conversion.read(value, &self.read)
    }

    /// The fields of the schema that a record was written with, if that is available.
    pub fn field_names(&self, bytes: &[u8]) -> Option<Vec<String>> {
        model::field_names(self.reader(bytes).ok()?.0.decoding.schema())
    }

    pub fn is_well_formed(&self, bytes: &[u8]) -> bool {
        self.reader(bytes).is_ok_and(|(reader, payload)| reader.decoding.decode(payload).is_ok())
    }

    /// What a record's JSON Schema says about its decimals and times. JSON is readable without a usable schema too.
    pub fn logical_types(&self, bytes: &[u8]) -> Result<Option<Arc<ConnectSchema>>> {
        if !self.has_logical_types {
            return Ok(None);
        }
        let Ok((schema, _)) = SchemaRef::split(bytes) else { return Ok(None) };

        let fetch = |schema: &SchemaRef| match self.fetch(*schema).and_then(|parsed| view_of(&parsed)) {
            Ok(view) => Ok(model::logical_types(&view, view.root(), &self.read)),
            Err(error) if error.is_transient() => Err(error),
            Err(_) => Ok(ConnectSchema::default()),
        };
        cached(&self.logical_types, schema, fetch).map(Some)
    }

    pub fn encode(&self, value: Value, out: &mut Vec<u8>) -> Result<()> {
        let Writer { prefix, view, encoding } = self.writer()?;
        if self.format.encoding.language().is_some() && self.rules_check.is_due(self.created.elapsed()) {
            self.check_rules()?;
        }
        out.extend(prefix);
        encoding.encode(&values::write(value, &self.written, view, view.root())?, out).map_err(SerdeError::new)
    }

    /// A bare NULL. Unless the schema is given, it gets a nullable one, and all other values keep their bytes.
    pub fn encode_null(&self) -> Result<Vec<u8>> {
        if let Some(known) = self.null.get() {
            return Ok(known.clone());
        }
        let Writer { prefix: mut bytes, encoding, .. } = match self.format.schema_id {
            Some(id) => self.writer_of_id(id)?,
            None => self.writer_of_columns(model::nullable_schema_of)?,
        };
        encoding.encode(&Value::Null, &mut bytes).map_err(SerdeError::new)?;
        Ok(self.null.get_or_init(|| bytes).clone())
    }

    pub fn register(&self) -> Result<()> {
        self.writer().map(drop)
    }

    /// The error is transient, so that a query waits and skips no record.
    fn check_rules(&self) -> Result<()> {
        let response = self.registry.has_encryption_rules(&self.subject, self.format.schema_id);
        if self.rules_check.conclude(self.created.elapsed(), response)? {
            return Err(SerdeError::transient(encryption_refusal(&self.subject)));
        }
        Ok(())
    }

    fn fetch(&self, schema: SchemaRef) -> Result<ParsedSchema> {
        self.registry.schema(schema, &self.subject)
    }

    fn writer(&self) -> Result<&Writer> {
        if let Some(writer) = self.writer.get() {
            return Ok(writer);
        }
        let writer = match self.format.schema_id {
            Some(id) => self.writer_of_id(id)?,
            None => self.writer_of_columns(model::schema_of)?,
        };
        Ok(self.writer.get_or_init(|| writer))
    }

    fn writer_of_id(&self, id: i32) -> Result<Writer> {
        let target = self.fetch(SchemaRef::Id(id))?;
        let view = view_of(&target)?;
        let encoding = connect::Encoding::with_target(&view, target, Options::default()).map_err(SerdeError::new)?;
        Ok(Writer { prefix: self.prefix(id), view, encoding })
    }

    fn writer_of_columns(&self, schema_of: fn(&Type, &str) -> Schema) -> Result<Writer> {
        let name = self.format.schema_name.as_deref().unwrap_or(DEFAULT_SCHEMA_NAME);
        let view = Arc::new(schema_of(&self.written, name));
        let language = self.format.encoding.language();
        let encoding = connect::Encoding::derive(language.unwrap_or(SchemaType::Protobuf), &view, Options::default())
            .map_err(SerdeError::new)?;

        let prefix = match language {
            Some(_) => self.prefix(self.registry.register(&self.subject, encoding.target())?),
            None => Vec::new(),
        };
        Ok(Writer { prefix, view, encoding })
    }

    fn prefix(&self, id: i32) -> Vec<u8> {
        let mut prefix = Vec::new();
        SchemaRef::Id(id).write(&mut prefix);
        if self.format.encoding == Encoding::Protobuf {
            write_message_indexes(&[0], &mut prefix);
        }
        prefix
    }

    /// Also returns the record's payload.
    fn reader<'a>(&self, bytes: &'a [u8]) -> Result<(Arc<Reader>, &'a [u8])> {
        let (written_with, payload) = match self.format.encoding.language() {
            Some(language) => {
                let framed = Framed::with_header(None, bytes).map_err(SerdeError::new)?;
                let (indexes, payload) = framed.payload(language).map_err(SerdeError::new)?;
                ((Some(framed.schema), indexes), payload)
            }
            None => ((None, vec![0]), bytes),
        };
        Ok((cached(&self.readers, written_with, |written_with| self.new_reader(written_with))?, payload))
    }

    fn new_reader(&self, (written_with, indexes): &WrittenWith) -> Result<Reader> {
        let schema = match written_with {
            Some(schema) => self.fetch(*schema)?,
            None => self.writer()?.encoding.target().clone(),
        };
        let decoding = Decoding::new(&schema, indexes, Options::default()).map_err(SerdeError::new)?;

        let view = decoding.schema();
        // Only a schema's first message supplies columns. Declared ones have no field numbers, but a missing one may be
        // a `oneof` that the latest schema has renamed.
        let has_numbers = self.format.encoding == Encoding::Protobuf
            && indexes == &[0]
            && (self.format.schema_id.is_some() || model::lacks_field(view, view.root(), &self.read));
        let lacks_field = self.format.encoding == Encoding::Avro && model::lacks_field(view, view.root(), &self.read);
        let defaults = if has_numbers || lacks_field { self.reader_schema(&schema, *written_with)? } else { None };

        let former_names = match &schema {
            ParsedSchema::Avro(written) if lacks_field => written.field_aliases(),
            _ => FieldAliases::new(),
        };
        let dropped_fields = match written_with {
            // Inferred columns are those of any record, so others may lack them.
            _ if self.format.inferred.is_some() => Vec::new(),
            Some(SchemaRef::Id(id)) if model::lacks_field(view, view.root(), &self.read) => {
                self.dropped_fields(view, *id)?
            }
            _ => Vec::new(),
        };
        Ok(Reader { decoding, defaults, former_names, dropped_fields })
    }

    /// The fields in use that a schema lacks, and that an earlier version of the subject has.
    fn dropped_fields(&self, written: &Schema, written_id: i32) -> Result<Vec<String>> {
        // Subjects share ids, so these give the order only of schemas that are no versions of this subject.
        let ids = self.registry.ids(&self.subject)?;
        let version_of = |id: i32| ids.iter().position(|other| *other == id);
        let is_earlier = |id: &i32| {
            let versions = version_of(*id).zip(version_of(written_id));
            versions.map_or(*id < written_id, |(version, written_version)| version < written_version)
        };

        let mut dropped = Vec::new();
        for id in ids.iter().copied().chain(self.format.schema_id).filter(is_earlier) {
            // A version without a view has supplied no column.
            let Ok(earlier) = view_of(&self.fetch(SchemaRef::Id(id))?) else { continue };
            model::find_dropped(
                (earlier.as_ref(), earlier.root()),
                (written, written.root()),
                &self.read,
                &mut dropped,
            );
        }
        Ok(dropped)
    }

    /// The schema that the columns come from, or for declared columns the subject's latest.
    fn reader_id(&self) -> Result<Option<i32>> {
        match self.format.schema_id {
            Some(id) => Ok(Some(id)),
            None => self.registry.latest(&self.subject),
        }
    }

    fn reader_schema(&self, written: &ParsedSchema, written_with: Option<SchemaRef>) -> Result<Option<ReaderSchema>> {
        let Some(id) = self.reader_id()? else { return Ok(None) };

        let parsed = self.fetch(SchemaRef::Id(id))?;
        let aliases = match (&parsed, written) {
            (ParsedSchema::Avro(schema), _) => with_own_names(schema.field_aliases()),
            (ParsedSchema::Protobuf(schema), ParsedSchema::Protobuf(written)) => {
                let is_older = matches!(written_with, Some(SchemaRef::Id(written_id)) if written_id < id);
                schema.field_aliases(written, is_older)
            }
            _ => BTreeMap::new(),
        };
        let is_only_for_oneofs = self.format.encoding == Encoding::Protobuf && self.format.schema_id.is_none();
        Ok(Some(ReaderSchema { view: view_of(&parsed)?, aliases, is_only_for_oneofs }))
    }
}

/// In Avro, a field's own name takes precedence over its aliases.
fn with_own_names(mut aliases: FieldAliases) -> FieldAliases {
    for (name, others) in aliases.values_mut().flatten() {
        others.insert(0, name.clone());
    }
    aliases
}

fn cached<K: Ord, V>(cache: &Cache<K, V>, key: K, make: impl FnOnce(&K) -> Result<V>) -> Result<Arc<V>> {
    let mut entries = cache.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(known) = entries.get(&key) {
        return Ok(Arc::clone(known));
    }

    let value = Arc::new(make(&key)?);
    if entries.len() == SCHEMAS_MAX {
        entries.clear();
    }
    entries.insert(key, Arc::clone(&value));
    Ok(value)
}

/// Connect's view of a schema.
fn view_of(schema: &ParsedSchema) -> Result<Arc<Schema>> {
    let decoding = Decoding::new(schema, &[0], Options::default()).map_err(SerdeError::new)?;
    Ok(Arc::clone(decoding.schema()))
}

fn has_logical_types(ty: &Type) -> bool {
    matches!(ty, Type::Decimal(..) | Type::Time | Type::Timestamp) || ty.parts().into_iter().any(has_logical_types)
}
