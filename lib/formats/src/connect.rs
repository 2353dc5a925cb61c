//! Kafka Connect's view of the model, and its mapping to the schema languages as Confluent's converters define it.
//!
//! An [`Encoding`] writes values of a model schema, under a schema that it prints or one that it is given. A
//! [`Decoding`] reads payloads as Connect's types: an enum is a string, a union is a struct with an optional field for
//! each branch, and names, versions and parameters are restored from the annotations that the printers write.

mod metadata;
mod names;
mod projection;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;

pub use self::metadata::{Metadata, union_fields};
pub(crate) use self::names::{Definitions, scrub, scrub_fields, scrub_path};
pub(crate) use self::projection::{DATE_MESSAGE, TIME_MESSAGE, is_wrapper};
use self::projection::{Projection, Rules};
pub(crate) use self::view::{Annotated, MAP_ENTRIES};
use crate::json_schema::ConnectCodec;
use crate::model::{Codec, CodecError, Schema, Value};
use crate::{ParsedSchema, SchemaType, avro, json_schema, protobuf};

/// The error for [`Options::rejects_nanos`].
pub(crate) const BELOW_MILLISECOND: &str = "the time has digits below a millisecond, which Connect's types cannot hold. \
    To drop them, set truncate.timestamps=true on the converter";

/// How schemas are printed and values converted. The default changes no value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether a null is written as its type's default, if there is one.
    pub replaces_null_with_default: bool,
    /// The same, but only where the type is not optional.
    pub replaces_required_null: bool,
    /// Avro: whether the `connect.*` properties are left out.
    pub omits_metadata: bool,
    /// Avro: whether the field for a union's branch has the type's full name.
    pub qualifies_branches: bool,
    /// Protobuf: whether an optional scalar is a wrapper message, and not an `optional` field.
    pub wraps_optionals: bool,
    /// Protobuf: whether the field for a oneof has just its name, without its index.
    pub omits_oneof_index: bool,
    /// Protobuf: whether a time with digits below a millisecond is an error. Otherwise they are cut off.
    pub rejects_nanos: bool,
    /// JSON Schema: whether objects have `"additionalProperties": false`.
    pub closes_objects: bool,
    /// JSON Schema: whether every payload is validated.
    pub validates: bool,
}

/// Writes the values of one model schema as payloads of a schema language, without framing.
#[derive(Debug)]
pub struct Encoding {
    target: ParsedSchema,
    codec: Box<dyn Codec>,
    projection: Projection,
}

impl Encoding {
    /// Prints `schema` in a language. Characters that the language does not allow in a name are replaced.
    ///
    /// # Errors
    /// The language cannot express the schema, or the text would exceed its limits.
    pub fn derive(language: SchemaType, schema: &Schema, options: Options) -> Result<Self, CodecError> {
        let view = view::lower(schema, Annotated::plain(schema), options)?;
        let text = match language {
            SchemaType::Avro => avro::from_connect(&view, options)?,
            SchemaType::Json => json_schema::from_connect(&view, options)?,
            SchemaType::Protobuf => protobuf::from_connect(&view, options)?,
        };
        let target = ParsedSchema::parse(language, &text, &[])
            .map_err(|error| CodecError::new(format!("the schema has no valid form in {language}: {error}")))?;
        Self::new(schema, target, false, options)
    }

    /// Writes under an existing schema, and for Protobuf its first message. Fields are matched by name: those that
    /// `target` lacks are dropped, and those that `schema` lacks get their default.
    pub fn with_target(schema: &Schema, target: ParsedSchema, options: Options) -> Result<Self, CodecError> {
        Self::new(schema, target, true, options)
    }

    /// The schema of the payloads. Its [`canonical`](ParsedSchema::canonical) text is the one to register.
    pub fn target(&self) -> &ParsedSchema {
        &self.target
    }

    /// Appends the payload of a value. After an error, `out` may end in a part of it.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), CodecError> {
        if self.projection.is_identity() {
            return self.codec.encode(value, out);
        }
        self.codec.encode(&self.projection.apply(value)?, out)
    }

    fn new(schema: &Schema, target: ParsedSchema, is_by_name: bool, options: Options) -> Result<Self, CodecError> {
        let codec = codec(&target, &[0], options)?;
        let rules = Rules {
            is_by_name,
            replaces_null_with_default: options.replaces_null_with_default,
            replaces_required_null: options.replaces_required_null,
            empties_null_collections: target.kind() == SchemaType::Protobuf,
            rejects_nanos: false,
        };
        Ok(Self { projection: Projection::new(schema, codec.schema(), rules), target, codec })
    }
}

/// Reads the payloads of one schema as Connect's types.
#[derive(Debug)]
pub struct Decoding {
    schema: Arc<Schema>,
    codec: Box<dyn Codec>,
    projection: Projection,
}

impl Decoding {
    /// For payloads that were written with `source`. Only Protobuf uses `message_indexes`.
    ///
    /// # Errors
    /// There is no such message, or the annotations are invalid.
    pub fn new(source: &ParsedSchema, message_indexes: &[usize], options: Options) -> Result<Self, CodecError> {
        let codec = codec(source, message_indexes, options)?;
        let annotated = match source {
            ParsedSchema::Avro(source) => avro::to_connect(source, codec.schema())?,
            ParsedSchema::Json(_) => Annotated::plain(codec.schema()),
            ParsedSchema::Protobuf(source) => protobuf::to_connect(source, codec.schema(), options)?,
        };
        let schema = Arc::new(view::lower(codec.schema(), annotated, options)?);
        let rules = Rules { rejects_nanos: options.rejects_nanos, ..Rules::default() };
        Ok(Self { projection: Projection::new(codec.schema(), &schema, rules), schema, codec })
    }

    /// The schema of the values. It has no enum and no union.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Reads one whole payload.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, CodecError> {
        self.project(self.codec.decode(payload)?)
    }

    /// Like [`decode`](Self::decode), with the name of the first property that was dropped because a JSON Schema does
    /// not declare it. A null does not count.
    pub fn decode_with_dropped(&self, payload: &[u8]) -> Result<(Value, Option<String>), CodecError> {
        let (value, dropped) = self.codec.decode_with_dropped(payload)?;
        Ok((self.project(value)?, dropped))
    }

    fn project(&self, value: Value) -> Result<Value, CodecError> {
        if self.projection.is_identity() { Ok(value) } else { self.projection.apply(&value) }
    }
}

fn codec(schema: &ParsedSchema, message_indexes: &[usize], options: Options) -> Result<Box<dyn Codec>, CodecError> {
    match schema {
        ParsedSchema::Json(schema) => Ok(Box::new(ConnectCodec::new(schema, options.validates)?)),
        ParsedSchema::Protobuf(schema) if options.rejects_nanos => Ok(Box::new(schema.strict_codec(message_indexes)?)),
        ParsedSchema::Avro(_) | ParsedSchema::Protobuf(_) => schema.codec(message_indexes),
    }
}
